//! Errors of conns to a peer that echoes.

use rumormill_transport_api::Addr;

use crate::error::CommandError;

/// Why messages cannot go to a peer and back.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// An address names a node id, but the command names no cluster.
    #[error(
        "{addr} names a node, which needs its cluster; add --cluster NAME, or remove the node id"
    )]
    NoCluster { addr: String },
    /// The peer sent a message that is no echo.
    #[error("{addr} does not echo; run `rumormill serve` there")]
    NoEcho { addr: Addr },
    /// The conn cannot carry messages of this size.
    #[error("messages of {size} bytes are too long for {addr}; the limit is {max}")]
    TooLong { addr: Addr, max: usize, size: usize },
}

impl CommandError for Error {
    fn is_usage(&self) -> bool {
        matches!(self, Self::NoCluster { .. } | Self::TooLong { .. })
    }
}
