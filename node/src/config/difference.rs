//! A difference between two configurations.

use super::value::Value;

/// A key whose value has changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// The key.
    pub key: Box<str>,
    /// The old value; `None` if there was none.
    pub from: Option<Value>,
    /// The new value; `None` if there is none.
    pub to: Option<Value>,
}
