//! Decides which peers get a conn at a listener.

use std::net::SocketAddr;

/// Decides whether the first datagram of a peer opens a conn at a listener.
///
/// Any host can send datagrams from any address, so a gate keeps nothing for a peer that has not
/// proven its address. It is called by the task that reads the socket, and must not block.
pub trait Gate: Send + Sync + 'static {
    /// Checks the first datagram of a peer that has no conn.
    fn check(&self, from: SocketAddr, datagram: &[u8]) -> Verdict;
}

/// What happens to a datagram of a peer that has no conn.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// It opens a conn, and is its first message.
    Open,
    /// It is dropped, and counted as rejected.
    Reject,
    /// It is dropped, and these bytes are sent to the peer. They may be lost.
    Reply(Vec<u8>),
}
