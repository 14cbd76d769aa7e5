//! What the dialer knows of a peer and its endpoint, for one role and at one moment.

use std::time::Duration;

use tokio::time::Instant;

use crate::retry::Retry;

/// A copy of all that the decisions of a job depend on.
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

    pub(crate) is_connected: bool,
    /// Whether any conn carries the lane of the role.
    pub(crate) is_carried: bool,
    pub(crate) is_carried_by_datagrams: bool,
    /// Whether the role that would substitute for this one is substituted itself.
    pub(crate) is_other_substituted: bool,
    /// Since when the role has a direct stream that is known to work.
    pub(crate) stream_since: Option<Instant>,

    pub(crate) has_routes: bool,
    pub(crate) has_working_route: bool,
    /// Whether the peer did not admit this node.
    pub(crate) is_refused: bool,
    /// Whether a dial has just failed on a [fault of this host](crate::connect::local_faults) that may soon be over.
    pub(crate) has_passing_fault: bool,
    /// The routes that suit the role.
    pub(crate) own: RouteFacts,
    /// The routes that suit its substitute.
    pub(crate) other: RouteFacts,
    pub(crate) better: Better,

    pub(crate) retry: Retry,
    pub(crate) dial_timeout: Duration,
    /// How much longer dials take while this node is short of CPU time.
    pub(crate) slowdown: u32,
    /// How long messages wait for a dial while other conns are open.
    pub(crate) head_start: Duration,
    /// How long a dial may take before a peer without a conn is reported as stuck.
    pub(crate) unreported: Duration,
}

/// Whether any route for streams, or for datagrams, has each property.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RouteFacts {
    pub(crate) exists: bool,
    /// Its back-off is over.
    pub(crate) is_up: bool,
    /// It has never failed, or not since it worked.
    pub(crate) may_work: bool,
    pub(crate) has_worked: bool,
}

/// Whether there are better routes than that of the current conn.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Better {
    #[default]
    None,
    /// All of them are avoided for now.
    Avoided,
    Usable,
}

impl Facts {
    /// Whether the messages wait for the end of a fault of this host, which uses up no attempts.
    pub(super) fn awaits_route(&self) -> bool {
        let awaits_route = !self.is_closed && self.has_program_work && self.has_passing_fault;
        if awaits_route {
            tracing::debug!("this host cannot send now, so the messages wait for another dial");
        }
        awaits_route
    }

    /// Whether another role has a conn, or can get one.
    pub(super) fn can_substitute(&self, may_be_dialled: bool) -> bool {
        self.is_connected || (may_be_dialled && !self.is_other_substituted)
    }
}
