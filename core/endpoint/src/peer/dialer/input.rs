//! What the dialer knows of a peer and its endpoint, for one role and at one moment.

use std::time::Duration;

use rand::rngs::StdRng;
use rumormill_pool::{Retry, internal::DialRetries};
use tokio::time::Instant;

use crate::peer::{conns::PeerConns, route::Routes};

/// All that a poll reads or uses up beside the dialer.
pub(crate) struct Input<'a> {
    pub(crate) facts: &'a Facts,
    pub(crate) routes: &'a Routes,
    pub(crate) conns: &'a PeerConns,
    pub(crate) now: Instant,
    pub(crate) rng: &'a mut StdRng,
    pub(crate) shared_retries: &'a mut DialRetries,
}

/// A copy of what the decisions of a job depend on, beside the routes and conns of its peer.
#[derive(Clone, Debug, Default)]
pub(crate) struct Facts {
    /// Whether the endpoint is closed.
    pub(crate) is_closed: bool,
    pub(crate) is_channel: bool,
    /// Whether the limit of conns leaves room for another one.
    pub(crate) has_room: bool,

    /// Whether anything is queued that a conn of the role is dialled for.
    pub(crate) has_waiting: bool,
    /// Whether a request, a bulk message or a transfer waits for the peer.
    pub(crate) has_bulk_work: bool,
    /// Whether the queued messages may be the program's.
    pub(crate) has_program_work: bool,

    /// Since when the role has a direct stream that is known to work.
    pub(crate) stream_since: Option<Instant>,

    /// Whether a dial has just failed on a fault of this host that may soon be over.
    pub(crate) has_passing_fault: bool,
    pub(crate) has_better_route: bool,

    pub(crate) retry: Retry,
    pub(crate) dial_timeout: Duration,
    /// How much longer dials take while this node is short of CPU time.
    pub(crate) slowdown: u32,
    /// How long messages wait for a dial while other conns are open.
    pub(crate) head_start: Duration,
    /// How long a dial may take before a peer without a conn is reported as stuck.
    pub(crate) unreported: Duration,
}

impl Facts {
    /// Whether the peer pays for its retries itself. Many members can fail at once, so their dials share a budget.
    /// But one reset of all conns uses that up, and must not cost the program its messages.
    pub(super) fn has_own_budget(&self) -> bool {
        self.is_channel || self.has_bulk_work
    }

    /// Whether the messages wait for the end of a fault of this host, which uses up no attempts.
    pub(super) fn awaits_route(&self) -> bool {
        let awaits_route = !self.is_closed && self.has_program_work && self.has_passing_fault;
        if awaits_route {
            tracing::debug!("this host cannot send now, so the messages wait for another dial");
        }
        awaits_route
    }
}
