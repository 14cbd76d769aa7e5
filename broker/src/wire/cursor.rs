//! Readers for the parts of a frame. Each removes what it reads from the front of `rest`.

use bytes::{Buf, Bytes, TryGetError};
pub(super) use rumormill_primitives::cursor::{array, take};

/// Why bytes are not a valid frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Malformed {
    /// There are bytes after the end of the frame.
    #[error("there are bytes behind the end of the frame")]
    Long,
    /// The frame ends too early.
    #[error("the frame is cut short")]
    Short,
    /// A text is not UTF-8.
    #[error("a text is not UTF-8")]
    Text,
    /// A byte has a value that is not allowed there.
    #[error("{what} cannot be {value}")]
    Value {
        /// What the byte stands for.
        what: &'static str,
        /// Its value.
        value: u8,
    },
}

impl From<TryGetError> for Malformed {
    fn from(_: TryGetError) -> Self {
        Self::Short
    }
}

/// Reads a name: one byte of length and that many bytes of UTF-8. It is borrowed from `whole`, of
/// which `rest` is the end.
pub(super) fn name<'a>(whole: &'a Bytes, rest: &mut Bytes) -> Result<&'a str, Malformed> {
    let len = rest.try_get_u8()? as usize;
    let at = whole.len() - rest.len();
    take(rest, len)?;
    let bytes = whole.get(at..at + len).ok_or(Malformed::Short)?;
    str::from_utf8(bytes).map_err(|_| Malformed::Text)
}

/// Reads a text: two bytes of length and that many bytes of UTF-8.
pub(super) fn text(rest: &mut Bytes) -> Result<Box<str>, Malformed> {
    let len = rest.try_get_u16()? as usize;
    let bytes = take(rest, len)?;
    str::from_utf8(&bytes).map(Into::into).map_err(|_| Malformed::Text)
}

pub(super) fn end<T>(value: T, rest: &Bytes) -> Result<T, Malformed> {
    if rest.is_empty() { Ok(value) } else { Err(Malformed::Long) }
}
