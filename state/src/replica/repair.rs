//! Brings what pushes have missed.
//!
//! A round sends a child the sum of all heads. If that differs, the two compare the sums of 64 ranges,
//! and then the versions in the ranges that differ. Rounds follow a change after a second, and then become
//! rare. A node that holds no state and misses none starts no round. It is brought up to date by the
//! member before it in the ring, which starts a round whenever it has a new successor.

use std::{collections::BTreeSet, time::Duration};

use bytes::Bytes;
use rand::{
    RngExt,
    seq::{IndexedRandom, IteratorRandom},
};
use rumormill_transport_api::NodeId;
use tracing::warn;

use super::{Call, Replica, Step, entry::Held, push::Refusal};
use crate::wire::{Contents, Head, MAX_STATES, MAX_VERSIONS, Message, RANGES, Version, range_of};

/// When rounds and requests for missing states are due.
#[derive(Debug, Default)]
pub(super) struct Repair {
    is_round_open: bool,
    next_round: Duration,
    /// When a round with a new successor may begin.
    earliest_round: Duration,
    /// The time from the end of the next round to the one after it.
    interval: Duration,
    /// The last successor with which a round was started, and its epoch.
    successor: Option<(NodeId, u64)>,
    /// The members that were asked for their own state, and have not replied yet.
    asked: BTreeSet<NodeId>,
    next_asks: Option<Duration>,
    is_fetch_open: bool,
}

impl Repair {
    /// Notes a change, which other nodes may have missed, or may have been followed by one that this
    /// node has missed.
    pub(super) fn hurry(&mut self, now: Duration) {
        self.interval = MIN_INTERVAL;
        self.next_round = self.next_round.min(now + MIN_INTERVAL);
    }

    #[cfg(test)]
    pub(super) fn suspend(&mut self) {
        self.is_round_open = true;
    }
}

impl Replica {
    pub(super) fn round_due(&self) -> Option<Duration> {
        let has_reason = self.store.bytes() > 0 || (self.is_wanted && !self.is_synced());
        let successor = self.successor().filter(|_| has_reason && !self.repair.is_round_open)?;
        let is_new = self.repair.successor != Some(successor);
        Some(if is_new { self.repair.earliest_round } else { self.repair.next_round })
    }

    pub(super) fn start_round(&mut self) {
        let successor = self.successor();
        let is_new = std::mem::replace(&mut self.repair.successor, successor) != successor;
        // Children only, since this node has conns to them already.
        let children = self.ring.children(self.own);
        let child = if is_new { children.first() } else { children.choose(&mut self.rng) };
        if let Some((to, _)) = child {
            self.send_sum(*to);
        }
    }

    pub(super) fn on_sum(&self, sum: u64) -> Message {
        let sums = self.store.sums();
        if total(&sums) == sum { Message::Done } else { Message::Ranges(Box::new(sums)) }
    }

    /// Sends the versions of the ranges that differ, from a random one on, as far as they fit.
    pub(super) fn on_ranges(&mut self, now: Duration, to: NodeId, theirs: &[u64; RANGES]) {
        let ours = self.store.sums();
        let mut counts = [0; RANGES];
        self.store.listed().for_each(|entry| counts[range_of(entry.head.node)] += 1);
        let first = self.rng.random_range(0..RANGES);
        let mut ranges = 0_u64;
        let mut room = MAX_VERSIONS;
        for range in (first..RANGES).chain(0..first).filter(|range| ours[*range] != theirs[*range])
        {
            if counts[range] <= room || ranges == 0 {
                ranges |= 1 << range;
                room = room.saturating_sub(counts[range]);
            }
        }
        if ranges == 0 {
            return self.end_round(now);
        }
        let heads = self.store.listed().map(|entry| (entry.head.node, entry.head.version));
        let versions = heads.filter(|(node, _)| has(ranges, *node)).take(MAX_VERSIONS).collect();
        self.calls
            .push((Call { to, step: Step::Versions }, Message::Versions { ranges, versions }));
    }

    /// Returns the states that the other node lacks, and fetches those that this one lacks.
    pub(super) fn on_versions(
        &mut self,
        from: NodeId,
        ranges: u64,
        versions: &[(NodeId, Version)],
    ) -> Message {
        let newer = versions.iter().filter(|(node, version)| self.lacks(*node, *version));
        let nodes: Vec<_> = newer.map(|(node, _)| *node).take(MAX_STATES).collect();
        if !nodes.is_empty() && !std::mem::replace(&mut self.repair.is_fetch_open, true) {
            self.calls.push((Call { to: from, step: Step::Fetch }, Message::Fetch(nodes)));
        }
        let is_known = |head: &Head| {
            let index = versions.binary_search_by_key(&head.node, |(node, _)| *node);
            index.is_ok_and(|index| versions[index].1 >= head.version)
        };
        let heads = self.store.listed().map(|entry| &entry.head);
        self.page(
            heads.filter(|head| has(ranges, head.node) && !is_known(head)).map(|head| head.node),
        )
    }

    /// Returns states. A node that is asked for its own signs it, even if it is empty.
    pub(super) fn on_fetch(&mut self, now: Duration, nodes: Vec<NodeId>) -> Message {
        if nodes.contains(&self.own) {
            self.has_unsigned |= self.store.get(self.own).is_none();
            self.sign_if_due(now);
        }
        self.page(nodes.into_iter())
    }

    pub(super) fn on_states(
        &mut self,
        now: Duration,
        call: Call,
        has_more: bool,
        states: Vec<(Head, Bytes)>,
    ) {
        let mut has_news = false;
        for (head, state) in states {
            let is_live = self.view.get(head.node).is_some();
            match self.take(now, head, Contents::Whole(state)) {
                Ok(()) => has_news |= is_live,
                Err(Refusal::Forged) => break,
                Err(_) => (),
            }
        }
        self.on_no_states(now, call, true);
        if has_news && has_more && !self.repair.is_round_open {
            self.send_sum(call.to);
        } else if has_news && call.step != Step::Ask {
            // Other children probably lack the same.
            self.repair.next_round = self.repair.next_round.min(now + INTERVAL_AFTER_NEWS);
        }
    }

    /// Ends a step of repair.
    pub(super) fn on_no_states(&mut self, now: Duration, call: Call, has_reply: bool) {
        match call.step {
            Step::Sum | Step::Versions => {
                if !has_reply {
                    self.repair.interval = self.repair.interval.min(INTERVAL_AFTER_FAILURE);
                }
                self.end_round(now);
            }
            Step::Fetch => self.repair.is_fetch_open = false,
            Step::Ask => {
                self.repair.asked.remove(&call.to);
                let pause = self.count_failed_ask(call.to);
                self.repair.next_asks = self.repair.next_asks.max(Some(now + pause));
            }
            Step::Push(_) | Step::Pull { .. } => (),
        }
    }

    /// Waits a random time before members are asked, since a push usually brings the state first. It
    /// grows with the cluster, so that a new member is not asked by all at once.
    pub(super) fn schedule_asks(&mut self, now: Duration) {
        if self.is_synced() {
            let spread = ASK_DELAY_PER_MEMBER * self.view.len() as u32;
            self.repair.next_asks = Some(now + MIN_ASK_DELAY + spread.mul_f64(self.rng.random()));
        }
    }

    pub(super) fn asks_due(&self) -> Option<Duration> {
        let Repair { asked, next_asks, .. } = &self.repair;
        let due =
            next_asks.filter(|_| self.is_wanted && !self.missing.is_empty() && asked.is_empty());
        // An open round may bring them all.
        due.map(|due| if self.repair.is_round_open { due + ASK_RETRY } else { due })
    }

    pub(super) fn ask_members(&mut self) {
        for to in self.missing.keys().copied().sample(&mut self.rng, MAX_ASKS) {
            self.repair.asked.insert(to);
            self.calls.push((Call { to, step: Step::Ask }, Message::Fetch(vec![to])));
        }
    }

    /// Counts a request that has not brought the member's state, if it is one. Returns the pause before the
    /// next requests.
    fn count_failed_ask(&mut self, member: NodeId) -> Duration {
        let Some(failures) = self.missing.get_mut(&member) else { return Duration::ZERO };
        *failures = failures.saturating_add(1);
        if *failures == MAX_FAILED_ASKS {
            warn!(%member, "a live member does not send its state; it counts as not ready");
            self.has_view_changed = true;
        }
        if self.is_synced() { MAX_INTERVAL } else { ASK_RETRY }
    }

    fn send_sum(&mut self, to: NodeId) {
        self.repair.is_round_open = true;
        self.calls.push((Call { to, step: Step::Sum }, Message::Sum(total(&self.store.sums()))));
    }

    fn end_round(&mut self, now: Duration) {
        let max = MAX_INTERVAL + MAX_INTERVAL_PER_MEMBER * self.ring.len().min(2000) as u32;
        let repair = &mut self.repair;
        repair.is_round_open = false;
        repair.earliest_round = now + MIN_ROUND_GAP;
        repair.next_round = now + repair.interval.mul_f64(self.rng.random_range(0.75..1.25));
        repair.interval = (repair.interval * 4).clamp(MIN_INTERVAL, max);
        self.store.unskip().into_iter().for_each(|node| self.reconcile(now, node));
    }

    fn successor(&self) -> Option<(NodeId, u64)> {
        self.view.get(self.ring.successor()?).map(|member| (member.id(), member.epoch()))
    }

    /// Whether this node would show a version that it does not have.
    fn lacks(&self, node: NodeId, version: Version) -> bool {
        let is_live = self.view.get(node).is_some_and(|member| member.epoch() == version.epoch);
        let is_newer = self.store.get(node).is_none_or(|known| {
            version > known.head.version
                || (version == known.head.version && known.held == Held::Dropped)
        });
        node != self.own && is_live && is_newer && !self.store.is_before_forgotten(node, version)
    }

    /// Returns the states of these members, as far as they are held and fit one message.
    fn page(&self, nodes: impl Iterator<Item = NodeId>) -> Message {
        let entries =
            nodes.filter_map(|node| self.store.get(node)).filter(|entry| entry.is_current);
        let mut held = entries.filter_map(|entry| Some((&entry.head, entry.state()?)));
        let mut states = Vec::new();
        let mut bytes = 0;
        while states.len() < MAX_STATES
            && bytes < MAX_PAGE
            && let Some((head, state)) = held.next()
        {
            bytes += state.encoded_len();
            states.push((head.clone(), state.encoded().into()));
        }
        Message::States { has_more: held.next().is_some(), states }
    }
}

fn total(sums: &[u64; RANGES]) -> u64 {
    sums.iter().fold(0, |total, sum| total.wrapping_add(*sum))
}

fn has(ranges: u64, node: NodeId) -> bool {
    ranges >> range_of(node) & 1 == 1
}

/// The time between rounds after a change. It then grows fourfold with each round.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
/// The time between rounds at rest: 30 s in a small cluster, and 130 s among 1,000 members.
const MAX_INTERVAL: Duration = Duration::from_secs(30);
const MAX_INTERVAL_PER_MEMBER: Duration = Duration::from_millis(100);
const INTERVAL_AFTER_NEWS: Duration = Duration::from_millis(200);
const INTERVAL_AFTER_FAILURE: Duration = Duration::from_secs(4);
/// The least time before a round with a new successor.
const MIN_ROUND_GAP: Duration = Duration::from_millis(20);
const MIN_ASK_DELAY: Duration = Duration::from_millis(20);
const ASK_DELAY_PER_MEMBER: Duration = Duration::from_millis(5);
const ASK_RETRY: Duration = Duration::from_millis(500);
/// How often a member is asked before it no longer keeps this node from being synced. It may run gossip
/// without a node around it.
pub(super) const MAX_FAILED_ASKS: u8 = 10;
/// The members that are asked at a time.
const MAX_ASKS: usize = 32;
/// The bytes of states from which a reply takes no further one.
const MAX_PAGE: usize = 256 << 10;
