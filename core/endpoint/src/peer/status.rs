//! How a peer is reached now, or why it is not.

use std::time::Duration;

use rumormill_transport_api::{Addr, Delivery};
use tokio::time::Instant;

use super::{Peer, PeerState};
use crate::link::Scope;
use crate::{
    admission::{Denied, refusal::RefusalReason},
    error::Error,
};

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
    /// Whether large messages are lost again and again while small ones arrive, as on a path with a wrong MTU.
    /// It is cleared once large messages arrive on that route again, even if that takes small TCP packets.
    pub drops_long_packets: bool,
    /// How a dial was rejected since the peer was last heard.
    #[doc(hidden)]
    pub rejection: Option<Rejection>,
    /// How long ago the peer's side has closed the last of its streams, as a host does for a process that ends. A reset
    /// does not count.
    #[doc(hidden)]
    pub since_close: Option<Duration>,
}

/// An answer to a dial that brings no conn. Unlike silence, it shows that a host or a firewall has answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Rejection {
    /// The peer does not admit this node.
    Denied(Denied),
    /// The host of the peer reports that nothing listens at the address.
    NoListener,
}

impl Rejection {
    pub(crate) fn of(error: &Error) -> Option<Self> {
        match error {
            Error::Refused { refusal, .. } => match refusal.why {
                RefusalReason::Denied(why) => Some(Self::Denied(why)),
                _ => None,
            },
            _ => error.is_no_listener().then_some(Self::NoListener),
        }
    }
}

impl Peer {
    /// Returns how the peer is reached now, or why it is not.
    pub(crate) fn status(&self) -> PeerStatus {
        let state = self.lock();
        let links: Vec<_> = state.conns.links().cloned().collect();
        let is_refused = state.routes.is_refused();
        let failures = state.routes.problems().chain(state.excluded.iter().cloned()).collect();
        let drops_long_packets = state.drops_long_packets(Instant::now());
        let earlier = state.last_heard;
        // A running peer closes a stream, too, when another one replaces it.
        let has_stream = links.iter().any(|link| link.delivery() == Delivery::Stream);
        let since_close =
            state.watch.last_end_of_file.filter(|_| !has_stream).map(|at| at.elapsed());
        drop(state);
        let health: Vec<_> = links.iter().map(|link| link.health()).collect();
        let last_heard = health.iter().map(|(heard, _)| *heard).max().max(earlier);
        let best = links.iter().min_by_key(|link| link.scope());
        PeerStatus {
            route: best.map(|link| link.remote().clone()),
            is_relayed: best.is_some_and(|link| link.scope() == Scope::Relayed),
            round_trip: health.iter().filter_map(|(_, round_trip)| *round_trip).min(),
            last_heard: last_heard.map(|heard| heard.elapsed()),
            failures,
            is_refused,
            is_stalled: links.iter().any(|link| link.is_stalled()),
            drops_long_packets,
            rejection: self.with_routes(|routes| routes.rejection(last_heard)),
            since_close,
        }
    }
}

/// The facts that the [verdict](super::verdict) shows when they last.
impl PeerState {
    /// Whether the last dials of all addresses for streams have failed, and no stream is open.
    pub(super) fn lacks_streams(&self) -> bool {
        let has_stream = self.conns.links().any(|link| link.delivery() == Delivery::Stream);
        !has_stream && self.routes.has(Delivery::Stream) && !self.routes.may_work(Delivery::Stream)
    }

    pub(super) fn drops_long_packets(&self, now: Instant) -> bool {
        self.routes.any(|health| health.loses_long_frames(now))
    }
}
