//! Logs the peers that this node refuses and those that refuse it, and keeps the last refusals for operators.

use std::{collections::VecDeque, time::Duration};

use rumormill_identity::ClockDifference;
use rumormill_primitives::{LogLimiter, Unlogged, sync::Mutex};
use rumormill_transport_api::{Addr, NodeId};
use tokio::time::Instant;

use crate::admission::refusal::{Refusal, RefusalReason};

/// Why conns between this node and a peer were refused, and how often.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RecentRefusal {
    /// The address of the last such conn.
    pub addr: Addr,
    /// The node that the peer claims to be; `None` if it has not told that.
    pub node: Option<NodeId>,
    /// Whether the peer has refused this node. Otherwise this node has refused the peer.
    pub is_by_peer: bool,
    /// The reason.
    pub reason: Box<str>,
    /// The number of conns that were refused for this reason.
    pub count: u64,
    /// The time since the last of them.
    pub age: Duration,
}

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
    /// This node only signs, and was admitted all the same.
    Unencrypted(NodeId),
}

/// The last refusals, the oldest first.
#[derive(Debug, Default)]
struct RecentRefusals(Mutex<VecDeque<Entry>>);

/// Refusals of one peer for one reason.
#[derive(Debug)]
struct Entry {
    refusal: RecentRefusal,
    last: Instant,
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
        let details = match (why, clocks) {
            // An outdated node logs the remedy of its own version, and another implementation may log none.
            (RefusalReason::Classical | RefusalReason::Outdated, _) => {
                format!("; {}", why.remedy())
            }
            (_, Some(clocks)) if why.is_date() => format!("; {clocks}"),
            _ => String::new(),
        };
        if why != RefusalReason::SameNode {
            // Without the clocks, which differ each time.
            self.recent.record(RecentRefusal::new(addr, Some(node), why.to_string()), now);
        }
        match admitted {
            Some(unlogged) => {
                tracing::warn!(%node, %addr, "refused a node: {why}{details}{unlogged}");
            }
            None => tracing::debug!(%node, %addr, "refused a node: {why}{details}"),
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

    /// Logs a peer that only a confidential endpoint would have refused.
    pub(crate) fn unencrypted(&self, node: NodeId, addr: &Addr, now: Instant) {
        let Some(unlogged) = self.admit(Kind::Unencrypted(node), now) else { return };
        tracing::warn!(
            %node,
            %addr,
            "a peer only signs, so the network can read the messages to and from it; remove its \
             endpoint.signing, or use tls or quic{unlogged}"
        );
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

impl RecentRefusals {
    /// Records a refusal, whose `count` and `age` do not matter.
    fn record(&self, mut refusal: RecentRefusal, now: Instant) {
        let mut entries = self.0.lock();
        let known = entries.iter().position(|entry| entry.refusal.is_like(&refusal));
        let known = known.and_then(|index| entries.remove(index));
        refusal.count = known.map_or(0, |entry| entry.refusal.count) + 1;
        if entries.len() >= MAX_REFUSALS {
            entries.pop_front();
        }
        entries.push_back(Entry { refusal, last: now });
    }

    fn latest_first(&self, now: Instant) -> Vec<RecentRefusal> {
        let entries = self.0.lock();
        let aged = |Entry { refusal, last }: &Entry| RecentRefusal {
            age: now.saturating_duration_since(*last),
            ..refusal.clone()
        };
        entries.iter().rev().map(aged).collect()
    }
}

impl RecentRefusal {
    pub(crate) fn new(addr: &Addr, node: Option<NodeId>, reason: impl Into<Box<str>>) -> Self {
        let addr = addr.clone();
        let reason = reason.into();
        Self { addr, node, is_by_peer: false, reason, count: 0, age: Duration::ZERO }
    }

    /// Whether both are about the same peer and reason. Dialers have another port each time.
    fn is_like(&self, other: &Self) -> bool {
        let host = |addr: &Addr| {
            let rest = addr.rest();
            rest.rsplit_once(':').map_or(rest, |(host, _)| host).to_owned()
        };
        let is_same_peer = match (self.node, other.node) {
            (None, None) => host(&self.addr) == host(&other.addr),
            (node, other) => node == other,
        };
        is_same_peer && (self.is_by_peer, &self.reason) == (other.is_by_peer, &other.reason)
    }
}

/// The refused nodes and reasons that are remembered.
const MAX_KINDS: usize = 256;

/// The refusals that are kept.
const MAX_REFUSALS: usize = 64;

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(port: u16, node: Option<u8>, reason: &str) -> RecentRefusal {
        let addr = format!("tcp://10.0.0.1:{port}").parse().unwrap();
        RecentRefusal::new(&addr, node.map(|byte| NodeId([byte; 32])), reason)
    }

    #[test]
    fn refusals_of_one_peer_for_one_reason_are_counted_together() {
        let (refusals, start) = (RecentRefusals::default(), Instant::now());
        let second = |number| start + Duration::from_secs(number);
        refusals.record(refusal(1, Some(1), "a"), second(0));
        refusals.record(refusal(2, Some(2), "a"), second(1));
        refusals.record(refusal(3, Some(1), "a"), second(2));
        refusals.record(refusal(4, None, "a"), second(3));
        refusals.record(refusal(5, None, "a"), second(4));
        let latest = refusals.latest_first(second(5));
        let shown = latest.iter().map(|it| (it.addr.rest(), it.count, it.age.as_secs()));
        let expected = [("10.0.0.1:5", 2, 1), ("10.0.0.1:3", 2, 3), ("10.0.0.1:2", 1, 4)];
        assert!(shown.eq(expected), "{latest:?}");
    }

    #[test]
    fn a_flood_of_claimed_ids_is_bounded() {
        let (refusals, now) = (RecentRefusals::default(), Instant::now());
        (0..=u8::MAX).for_each(|byte| refusals.record(refusal(1, Some(byte), "a"), now));
        let latest = refusals.latest_first(now);
        assert_eq!((latest.len(), latest[0].node), (MAX_REFUSALS, Some(NodeId([u8::MAX; 32]))));
    }
}
