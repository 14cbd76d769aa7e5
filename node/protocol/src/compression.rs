//! Which protocols a node compresses, and the expansion of what it receives.
//!
//! The sender alone decides, for each message and peer. So no state has to survive a restart of either node.

use std::{collections::BTreeMap, sync::OnceLock};

use bytes::Bytes;
use rumormill_compression::{Compression, ExpandError, expand, expanded_len};
use rumormill_primitives::sync::RwLock;
use tracing::debug;

use crate::{
    error::{Cause, ErrorKind, Failure},
    protocols::Protocols,
    wire::Status,
};

/// What the program has chosen by the names of protocols. Most programs choose nothing, and their calls take no lock.
#[derive(Default)]
pub(crate) struct CompressionTable(OnceLock<RwLock<BTreeMap<Box<str>, Compression>>>);

/// The body of a call that waits for its handler.
#[derive(Default)]
pub(crate) struct Body {
    pub(crate) bytes: Bytes,
    /// The length that the bytes state, if they are compressed.
    expanded_len: Option<usize>,
}

impl Protocols {
    /// Sets whether this node compresses what it sends in the protocol `name`: its requests as a caller, and its
    /// replies and items as a server. That applies to the calls that begin from now on, however they are made.
    ///
    /// It is for protocols of bytes, and for a choice at run time. A typed call has the constant `COMPRESSION`, which
    /// this overrides.
    ///
    /// The name is not checked, since a caller does not know which protocols others serve. A misspelt one has no effect.
    ///
    /// Other nodes need no setting. [`Compression`] says why it is off by default.
    ///
    /// ```
    /// # mod rumormill { pub use rumormill_protocol::Compression; }
    /// # #[cfg(feature = "compression")]
    /// # fn example(protocols: rumormill_protocol::Protocols) {
    /// use rumormill::Compression;
    ///
    /// protocols.set_compression("reports/1", Compression::Lz4);
    /// # }
    /// ```
    pub fn set_compression(&self, name: &str, compression: Compression) {
        debug!(protocol = name, ?compression, "set the compression of a protocol");
        let table = self.0.tasks.compression.0.get_or_init(RwLock::default);
        table.write().insert(name.into(), compression);
    }
}

impl CompressionTable {
    /// Returns what the program has chosen for a protocol, or else the choice of its type.
    pub(crate) fn get(&self, name: &str, of_type: Compression) -> Compression {
        self.0.get().and_then(|table| table.read().get(name).copied()).unwrap_or(of_type)
    }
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
