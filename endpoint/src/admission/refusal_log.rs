//! Logs the peers that this node refuses, and those that refuse it.

use rumormill_identity::ClockDifference;
use rumormill_transport_api::{Addr, LogLimiter, NodeId, Unlogged, sync::Mutex};
use tokio::time::Instant;

use crate::admission::{
    recent_refusals::{RecentRefusal, RecentRefusals},
    refusal::{Refusal, RefusalReason},
};

/// Logs refusals: the first of each node and reason at once, and later ones ever more rarely. Peers
/// can choose the ids that they claim, so memory and lines are bounded whatever they do.
#[derive(Debug)]
pub(crate) struct RefusalLog {
    limiter: Mutex<LogLimiter<Kind>>,
    recent: RecentRefusals,
}

/// The kinds of events, each of which is limited by itself.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    /// This node has refused a node, for the reason with this number.
    Refused(NodeId, u8),
    /// Peers refuse this node for the reason with this number.
    RefusedBy(u8),
    /// This limit of conns is reached.
    Crowded(&'static str),
}

impl RefusalLog {
    /// Logs that this node refuses `node`, which is at `addr`. The clocks matter if the reason is a
    /// date, and are known if the node has told its own.
    pub(crate) fn refused(
        &self,
        node: NodeId,
        addr: &Addr,
        why: RefusalReason,
        clocks: Option<ClockDifference>,
        now: Instant,
    ) {
        // A node may be configured to dial an address of its own.
        let admitted = match why {
            RefusalReason::SameNode => None,
            _ => self.admit(Kind::Refused(node, why.number()), now),
        };
        let clocks = clocks.filter(|_| why.is_date()).map(|clocks| format!("; {clocks}"));
        let clocks = clocks.unwrap_or_default();
        if why != RefusalReason::SameNode {
            // Without the clocks, which differ each time.
            self.recent.record(RecentRefusal::new(addr, Some(node), why.to_string()), now);
        }
        match admitted {
            Some(unlogged) => {
                tracing::warn!(%node, %addr, "refused a node: {why}{clocks}{unlogged}");
            }
            None => tracing::debug!(%node, %addr, "refused a node: {why}{clocks}"),
        }
    }

    /// Logs that the peer at `addr` refuses this node.
    pub(crate) fn refused_by(&self, addr: &Addr, refusal: &Refusal, now: Instant) {
        // Machines may share an address, such as that of a bridge for containers.
        let admitted = match refusal.why {
            RefusalReason::SameNode => None,
            why => self.admit(Kind::RefusedBy(why.number()), now),
        };
        if refusal.why != RefusalReason::SameNode {
            let is_date = refusal.why.is_date();
            let reason = if is_date { refusal.why.to_string() } else { refusal.to_string() };
            let recent = RecentRefusal::new(addr, None, reason);
            self.recent.record(RecentRefusal { is_by_peer: true, ..recent }, now);
        }
        match admitted {
            Some(unlogged) => {
                tracing::warn!(%addr, "a peer refuses this node: {refusal}{unlogged}")
            }
            None => tracing::debug!(%addr, "a peer refuses this node: {refusal}"),
        }
    }

    /// Logs that a conn from `addr` was dropped because of a limit.
    pub(crate) fn crowded(&self, addr: &Addr, limit: &'static str, now: Instant) {
        self.recent.record(RecentRefusal::new(addr, None, limit), now);
        match self.admit(Kind::Crowded(limit), now) {
            Some(unlogged) => tracing::warn!(%addr, "dropped a conn: {limit}{unlogged}"),
            None => tracing::debug!(%addr, "dropped a conn: {limit}"),
        }
    }

    /// Returns the last refusals, the latest first.
    pub(crate) fn recent(&self, now: Instant) -> Vec<RecentRefusal> {
        self.recent.latest_first(now)
    }

    fn admit(&self, kind: Kind, now: Instant) -> Option<Unlogged> {
        self.limiter.lock().admit(kind, now)
    }
}

impl Default for RefusalLog {
    fn default() -> Self {
        let limiter = Mutex::new(LogLimiter::new(MAX_KINDS));
        Self { limiter, recent: RecentRefusals::default() }
    }
}

/// The refused nodes and reasons that are remembered.
const MAX_KINDS: usize = 256;
