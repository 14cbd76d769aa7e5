//! How a peer is reached now, or why it is not.

use std::time::Duration;

use rumormill_transport_api::Addr;

/// How a peer is reached now, or why it is not.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct PeerStatus {
    /// The remote address of the best open conn; `None` if there is none.
    pub route: Option<Addr>,
    /// Whether another member relays that conn.
    pub is_relayed: bool,
    /// The latest measured time from a frame to its ack.
    pub round_trip: Option<Duration>,
    /// How long ago anything was received from the peer; `None` if nothing was.
    pub last_heard: Option<Duration>,
    /// The addresses that do not lead to the peer now, each with the reason: why the last dial has
    /// failed, or which setting would allow the address. Those that were not tried are missing.
    pub failures: Vec<(Addr, Box<str>)>,
    /// Whether the peer did not admit this node in the last dial of one of its addresses.
    pub is_refused: bool,
    /// Whether an ack is overdue, and the peer answers on none of its conns.
    pub is_stalled: bool,
    /// Whether the last dials of all its addresses for streams have failed, and no stream is open.
    /// Datagrams may reach it all the same, but longer messages do not.
    pub lacks_streams: bool,
    /// Whether long messages are lost again and again while short ones arrive, as on a path with a wrong MTU.
    pub drops_long_packets: bool,
}
