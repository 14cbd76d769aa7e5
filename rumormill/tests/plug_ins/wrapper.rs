//! A transport that wraps another one, as docs/guide/transports.md shows it.

use rumormill::transport::{Error, Factory, Result, Wrapper, bytes::Bytes};
use rumormill_transport_ws::FACTORY as INNER;

pub(super) const FACTORY: Factory = Factory {
    scheme: "x+ws",
    provider: "my-wrapper 1",
    build: |context| INNER.build_wrapped(FACTORY.scheme, Versioned, context),
    ..INNER
};

#[derive(Clone)]
pub(super) struct Versioned;

impl Wrapper for Versioned {
    const OVERHEAD: usize = 1;

    fn encode(&mut self, message: Bytes) -> Bytes {
        [&[1], &message[..]].concat().into()
    }

    fn decode(&mut self, message: Bytes, _max_len: usize) -> Result<Bytes> {
        match message.first() {
            Some(1) => Ok(message.slice(1..)),
            _ => Err(Error::protocol("messages have version 1")),
        }
    }
}
