//! The last refusals between this node and its peers, which operators can read without a log.

use std::{collections::VecDeque, time::Duration};

use rumormill_transport_api::{Addr, NodeId, sync::Mutex};
use tokio::time::Instant;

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

/// The last refusals, the oldest first.
#[derive(Debug, Default)]
pub(crate) struct RecentRefusals(Mutex<VecDeque<Entry>>);

/// Refusals of one peer for one reason.
#[derive(Debug)]
struct Entry {
    refusal: RecentRefusal,
    last: Instant,
}

impl RecentRefusals {
    /// Records a refusal, whose `count` and `age` do not matter.
    pub(crate) fn record(&self, mut refusal: RecentRefusal, now: Instant) {
        let mut entries = self.0.lock();
        let known = entries.iter().position(|entry| entry.refusal.is_like(&refusal));
        let known = known.and_then(|index| entries.remove(index));
        refusal.count = known.map_or(0, |entry| entry.refusal.count) + 1;
        if MAX_REFUSALS <= entries.len() {
            entries.pop_front();
        }
        entries.push_back(Entry { refusal, last: now });
    }

    pub(crate) fn latest_first(&self, now: Instant) -> Vec<RecentRefusal> {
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
        let (addr, reason) = (addr.clone(), reason.into());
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
