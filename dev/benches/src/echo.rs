//! The call that the benchmarks make.

use bytes::Bytes;
use rumormill::{Call, Never};
use serde::{Deserialize, Serialize};

/// A request whose reply is its body.
#[derive(Serialize, Deserialize)]
pub struct Echo(pub Bytes);

impl Call for Echo {
    const NAME: &str = "echo/1";
    type Reply = Bytes;
    type Error = Never;
}
