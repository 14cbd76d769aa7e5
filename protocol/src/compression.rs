//! The compression of replies, and the expansion of what a node receives.
//!
//! The sender alone decides, for each message and peer. So no state has to survive a restart of either node.

use bytes::Bytes;
use rumormill_compression::{Compression, ExpandError, expand, expanded_len};
use tracing::debug;

use crate::{
    error::{Cause, ErrorKind, Failure},
    wire::Status,
};

/// The body of a call that waits for its handler.
#[derive(Default)]
pub(crate) struct Body {
    pub(crate) bytes: Bytes,
    /// The length that the bytes state, if they are compressed.
    expanded_len: Option<usize>,
}

impl Body {
    /// Checks only the stated length. A call that is refused later costs no expansion, and none holds up the read loop.
    /// The error is the reply.
    pub(crate) fn new(bytes: Bytes, is_compressed: bool, max: usize) -> Result<Self, Bytes> {
        let stated = is_compressed.then(|| expanded_len(&bytes, max));
        Ok(Self { expanded_len: stated.transpose().map_err(refusal)?, bytes })
    }

    pub(crate) fn is_compressed(&self) -> bool {
        self.expanded_len.is_some()
    }

    /// Returns what the caller has sent. The error is the reply.
    pub(crate) fn expand(self) -> Result<Bytes, Bytes> {
        let Some(len) = self.expanded_len else { return Ok(self.bytes) };
        let mut expanded = Vec::new();
        expand(&self.bytes, len, &mut expanded).map_err(refusal)?;
        Ok(expanded.into())
    }
}

/// Returns a reply, which is compressed if that pays.
pub(crate) fn compress_reply(reply: Bytes, compression: Compression) -> Bytes {
    compression.compress(&[Status::Compressed as u8], &reply).map_or(reply, Bytes::from)
}

/// Returns the status and the body in a compressed reply or item, which have at most `max` bytes together.
pub(crate) fn expand_reply(compressed: &[u8], max: usize) -> Result<(Status, Bytes), Failure> {
    let mut reply = Vec::new();
    expand(compressed, max, &mut reply).map_err(|error| {
        Failure::new(ErrorKind::InvalidReply, format_args!("the reply is refused: {error}"))
    })?;
    Ok(Status::decode(reply.into()).ok_or(ErrorKind::InvalidReply)?)
}

fn refusal(error: ExpandError) -> Bytes {
    debug!(%error, "refused a compressed request");
    let cause = Cause::new(format_args!("the request is refused: {error}"));
    Status::InvalidRequest.with_body(cause.as_bytes())
}
