//! The states that this node has requested, so that it gets no second copy of them.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bytes::Bytes;
use rumormill_transport_api::NodeId;

use super::{Call, Step};
use crate::wire::{Head, range_of};

#[derive(Debug, Default)]
pub(super) struct Incoming {
    /// A bit for each range in the open request with versions, and when that began.
    ranges: Option<(u64, Duration)>,
    /// The members in the open fetch, and when that began.
    fetched: Option<(BTreeSet<NodeId>, Duration)>,
    /// The members that were asked for their own state, and when.
    asked: BTreeMap<NodeId, Duration>,
    /// The deltas that have overtaken a requested state, with their senders, in the order of their arrival.
    deltas: Vec<(NodeId, Head, Bytes)>,
}

impl Incoming {
    /// Whether a reply may bring the state of a member.
    pub(super) fn has(&self, node: NodeId) -> bool {
        self.ranges.is_some_and(|(ranges, _)| is_in(ranges, node))
            || self.fetched.as_ref().is_some_and(|(nodes, _)| nodes.contains(&node))
            || self.asked.contains_key(&node)
    }

    /// Returns a bit for each range in which a state is fetched or asked for.
    pub(super) fn busy_ranges(&self) -> u64 {
        let fetched = self.fetched.iter().flat_map(|(nodes, _)| nodes);
        let nodes = fetched.chain(self.asked.keys());
        nodes.fold(0, |ranges, node| ranges | 1 << range_of(*node))
    }

    pub(super) fn is_fetching(&self) -> bool {
        self.fetched.is_some()
    }

    pub(super) fn is_asking(&self) -> bool {
        !self.asked.is_empty()
    }

    pub(super) fn start_ranges(&mut self, now: Duration, ranges: u64) {
        self.ranges = Some((ranges, now));
    }

    pub(super) fn start_fetch(&mut self, now: Duration, nodes: &[NodeId]) {
        self.fetched = Some((nodes.iter().copied().collect(), now));
    }

    pub(super) fn start_ask(&mut self, now: Duration, node: NodeId) {
        self.asked.insert(node, now);
    }

    /// Notes the end of a request. Returns when it began, if it was one for states.
    pub(super) fn end(&mut self, call: Call) -> Option<Duration> {
        match call.step {
            Step::Versions => self.ranges.take().map(|(_, start)| start),
            Step::Fetch => self.fetched.take().map(|(_, start)| start),
            Step::Ask => self.asked.remove(&call.to),
            Step::Sum | Step::Push(_) | Step::Pull { .. } | Step::Look { .. } => None,
        }
    }

    pub(super) fn keep_delta(&mut self, from: NodeId, head: Head, delta: &[u8]) {
        if self.deltas.len() < MAX_DELTAS {
            // Copied, or the delta would keep the whole frame in which it arrived.
            self.deltas.push((from, head, Bytes::copy_from_slice(delta)));
        }
    }

    /// Returns the deltas for whose state no request is open any more.
    pub(super) fn take_deltas(&mut self) -> Vec<(NodeId, Head, Bytes)> {
        let all = std::mem::take(&mut self.deltas).into_iter();
        let (waiting, due) = all.partition(|(_, head, _)| self.has(head.node));
        self.deltas = waiting;
        due
    }
}

/// Whether the range of a member is among the bits of `ranges`.
pub(super) fn is_in(ranges: u64, node: NodeId) -> bool {
    ranges >> range_of(node) & 1 == 1
}

/// The deltas that are remembered. Beyond that, a state may arrive twice.
const MAX_DELTAS: usize = 1024;
