//! Brings what pushes have missed.
//!
//! A round sends a child the sum of all heads. If that differs, the two compare the sums of 64 ranges,
//! and then the versions in the ranges that differ. A node that holds no state and misses none starts no
//! round. It is brought up to date by the member before it in the ring, which starts a round whenever it has a
//! new successor. No request covers a state that is on its way already.

use std::time::Duration;

use bytes::Bytes;
use rand::{
    RngExt,
    seq::{IndexedRandom, IteratorRandom},
};
use rumormill_transport_api::NodeId;

use super::{
    Call, Replica, Step,
    entry::{Entry, Held, MAX_DELTA},
    incoming::is_in,
    push::Refusal,
};
use crate::{
    exchange::MAX_SHORT,
    schedule::{MAX_INTERVAL, MIN_INTERVAL, Schedule},
    wire::{Contents, Head, MAX_STATES, MAX_VERSIONS, Message, RANGES, Version, range_of},
};

/// When rounds and requests for missing states are due.
#[derive(Debug, Default)]
pub(super) struct Repair {
    is_round_open: bool,
    pub(super) schedule: Schedule,
    /// When a round with a new successor may begin.
    earliest_round: Duration,
    /// Until when any other round waits for a long push.
    deferred_until: Duration,
    /// The last successor with which a round was started, and its epoch.
    successor: Option<(NodeId, u64)>,
    /// A member that has shown newer versions of long states, and is the partner of the next round.
    partner: Option<NodeId>,
    next_asks: Option<Duration>,
    /// Whether the last reply with states was too long for a call, or has not arrived.
    expects_long: bool,
    has_fetched_first: bool,
}

#[cfg(test)]
impl Repair {
    pub(super) fn suspend(&mut self) {
        self.is_round_open = true;
    }
}

impl Replica {
    /// Whether requests for states should use a stream at once. A call would be wasted on a long reply.
    pub(crate) fn expects_long_states(&self) -> bool {
        self.repair.expects_long
    }

    /// Fetches the first states of a joiner from a member that it is known to reach. That takes no longer over
    /// a stream than the comparison of a round and a call would.
    pub(crate) fn fetch_first(&mut self, now: Duration, is_connected: impl Fn(NodeId) -> bool) {
        if !self.is_wanted || self.missing.len() < 2 || self.repair.has_fetched_first {
            return;
        }
        self.repair.has_fetched_first = true;
        let connected = self.missing.keys().copied().filter(|node| is_connected(*node));
        if let Some(from) = connected.choose(&mut self.rng) {
            self.repair.expects_long = true;
            self.fetch(now, from, self.missing.keys().copied().collect());
        }
    }

    pub(super) fn round_due(&self) -> Option<Duration> {
        let has_reason = self.store.bytes() > 0 || (self.is_wanted && !self.is_synced());
        let successor = self.successor().filter(|_| has_reason && !self.repair.is_round_open)?;
        let is_new = self.repair.successor != Some(successor);
        let scheduled = self.repair.schedule.due().max(self.repair.deferred_until);
        Some(if is_new { self.repair.earliest_round } else { scheduled })
    }

    /// Lets the next round wait a little, because a long push has been arriving since `began`. It is not known whose
    /// state that is, so the round would bring a second copy, over a link that is slow already.
    pub(crate) fn defer_round(&mut self, now: Duration, began: Duration) {
        let latest = self.repair.schedule.due().min(began) + MAX_DEFERRAL;
        self.repair.deferred_until = latest.min(now + DEFERRAL);
    }

    pub(super) fn start_round(&mut self) {
        let successor = self.successor();
        let is_new = std::mem::replace(&mut self.repair.successor, successor) != successor;
        // Children only, since this node has conns to them already.
        let mut children = self.ring.children(self.own);
        let is_suspected = |node| self.view.get(node).is_some_and(crate::Member::is_suspected);
        if !is_new && children.iter().any(|(child, _)| !is_suspected(*child)) {
            children.retain(|(child, _)| !is_suspected(*child));
        }
        let child = if is_new { children.first() } else { children.choose(&mut self.rng) };
        let partner = self.repair.partner.take_if(|_| !is_new);
        if let Some(to) = partner.or_else(|| Some(child?.0)) {
            self.send_sum(to);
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
        let busy = self.incoming.busy_ranges();
        let mut ranges = 0_u64;
        let mut room = MAX_VERSIONS;
        for range in (first..RANGES).chain(0..first).filter(|range| ours[*range] != theirs[*range])
        {
            if busy >> range & 1 == 1 {
                self.repair.schedule.on_incomplete();
            } else if counts[range] <= room || ranges == 0 {
                ranges |= 1 << range;
                room = room.saturating_sub(counts[range]);
            }
        }
        if ranges == 0 {
            return self.end_round(now);
        }
        let heads = self.store.listed().map(|entry| (entry.head.node, entry.head.version));
        let versions = heads.filter(|(node, _)| is_in(ranges, *node)).take(MAX_VERSIONS).collect();
        self.incoming.start_ranges(now, ranges);
        self.calls
            .push((Call { to, step: Step::Versions }, Message::Versions { ranges, versions }));
    }

    /// Returns the states that the other node lacks, and fetches those that this one lacks.
    pub(super) fn on_versions(
        &mut self,
        now: Duration,
        from: NodeId,
        ranges: u64,
        versions: &[(NodeId, Version)],
    ) -> Message {
        let newer = versions.iter().filter(|(node, version)| self.lacks(*node, *version));
        // A state that is still short may be the one whose long version is arriving.
        let may_be_long = |entry: &Entry| entry.is_long() || now < self.repair.deferred_until;
        let has_long = |node: &NodeId| self.store.get(*node).is_some_and(may_be_long);
        let (long, others): (Vec<_>, Vec<_>) = newer.map(|(node, _)| *node).partition(has_long);
        self.fetch(now, from, others);
        if !long.is_empty() {
            // A fetch would bring them whole, and a round only their changes.
            self.repair.partner = Some(from);
            self.repair.schedule.on_change(now);
        }
        let theirs = |node| {
            let index = versions.binary_search_by_key(&node, |(node, _)| *node).ok()?;
            Some(versions[index].1)
        };
        let heads = self.store.listed().map(|entry| &entry.head);
        let lacked =
            heads.filter(|head| is_in(ranges, head.node) && theirs(head.node) < Some(head.version));
        let mut nodes: Vec<_> = lacked.map(|head| head.node).collect();
        nodes.retain(|node| {
            !theirs(*node).is_some_and(|since| self.push_changes(from, *node, since))
        });
        self.page(nodes)
    }

    /// Returns states. A node that is asked for its own signs it, even if it is empty.
    pub(super) fn on_fetch(&mut self, now: Duration, nodes: Vec<NodeId>) -> Message {
        if nodes.contains(&self.own) {
            self.has_unsigned |= self.store.get(self.own).is_none();
            self.sign_if_due(now);
        }
        self.page(nodes)
    }

    pub(super) fn on_states(
        &mut self,
        now: Duration,
        call: Call,
        has_more: bool,
        states: Vec<(Head, Bytes)>,
    ) {
        let count = states.len();
        let bytes: usize = states.iter().map(|(_, state)| state.len()).sum();
        let is_slow = self.incoming.end(call).is_some_and(|start| now > start + MIN_INTERVAL)
            && bytes > MAX_DELTA;
        self.repair.expects_long = count >= MIN_FULL_FETCH || bytes > MAX_SHORT;
        let mut has_news = false;
        for (head, state) in states {
            let is_live = self.view.get(head.node).is_some();
            match self.take(now, head, Contents::Whole(state)) {
                Ok(()) => has_news |= is_live,
                Err(Refusal::Forged) => break,
                Err(_) => (),
            }
        }
        self.end_request(now, call, has_more);
        if !has_news || call.step == Step::Ask {
            return;
        }
        self.repair.schedule.on_news(now);
        // After a slow reply, the next round may find a member with a quicker link.
        if is_slow {
            return;
        }
        let may_have_more = has_more || count >= MIN_FULL_FETCH || bytes >= MAX_PAGE;
        if may_have_more && !self.repair.is_round_open {
            self.send_sum(call.to);
        }
        if may_have_more {
            // About one page, so that the round can bring another one meanwhile.
            let missing = self.missing.keys().copied().filter(|node| !self.incoming.has(*node));
            self.fetch(
                now,
                call.to,
                missing.take(if bytes < MAX_PAGE { MAX_STATES + 1 } else { count + 1 }).collect(),
            );
        }
    }

    /// Ends a step of repair that has brought no states.
    pub(super) fn on_no_states(&mut self, now: Duration, call: Call, has_reply: bool) {
        self.repair.expects_long |= self.incoming.end(call).is_some();
        if !has_reply && call.step != Step::Ask {
            self.repair.schedule.on_incomplete();
        }
        self.end_request(now, call, false);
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
        let can_ask = self.is_wanted
            && !self.incoming.is_asking()
            && self.missing.keys().any(|node| !self.incoming.has(*node));
        let due = self.repair.next_asks.filter(|_| can_ask);
        // An open round may bring them all.
        due.map(|due| if self.repair.is_round_open { due + ASK_RETRY } else { due })
    }

    pub(super) fn ask_members(&mut self, now: Duration) {
        let missing = self.missing.keys().copied().filter(|node| !self.incoming.has(*node));
        for to in missing.sample(&mut self.rng, MAX_ASKS) {
            self.incoming.start_ask(now, to);
            self.calls.push((Call { to, step: Step::Ask }, Message::Fetch(vec![to])));
        }
    }

    /// Fetches those of these states that are not on their way, unless a fetch is open.
    fn fetch(&mut self, now: Duration, from: NodeId, mut nodes: Vec<NodeId>) {
        let lacking = nodes.len();
        nodes.retain(|node| !self.incoming.is_fetching() && !self.incoming.has(*node));
        if nodes.len() < lacking {
            self.repair.schedule.on_change(now);
        }
        if let Some(next) = nodes.get(MAX_STATES) {
            // It ends with a whole range, since a round leaves out each range that it has a part of.
            let whole = nodes.partition_point(|node| range_of(*node) < range_of(*next));
            nodes.truncate(whole.clamp(MIN_FULL_FETCH, MAX_STATES));
        }
        if !nodes.is_empty() {
            self.incoming.start_fetch(now, &nodes);
            self.calls.push((Call { to: from, step: Step::Fetch }, Message::Fetch(nodes)));
        }
    }

    fn end_request(&mut self, now: Duration, call: Call, has_more: bool) {
        match call.step {
            Step::Sum | Step::Versions => self.end_round(now),
            Step::Ask => {
                let pause = self.count_failed_ask(now, call.to, has_more);
                self.repair.next_asks = self.repair.next_asks.max(Some(now + pause));
            }
            Step::Fetch | Step::Push(_) | Step::Pull { .. } | Step::Look { .. } => (),
        }
        for (from, head, delta) in self.incoming.take_deltas() {
            let node = head.node;
            if self.take(now, head, Contents::Delta(delta)) == Err(Refusal::Behind) {
                // The push was declined in vain.
                self.fetch(now, from, vec![node]);
            }
        }
    }

    /// Counts a request that has not brought the member's state, if it is one. Returns the pause before the
    /// next requests, which grows if the member is busy pushing its state.
    fn count_failed_ask(&mut self, now: Duration, member: NodeId, is_pushing: bool) -> Duration {
        let Some(failures) = self.missing.get_mut(&member) else { return Duration::ZERO };
        let pause = if is_pushing { ASK_RETRY * (1 << (*failures).min(5)) } else { ASK_RETRY };
        *failures = failures.saturating_add(1);
        if *failures == MAX_FAILED_ASKS {
            self.report_missing(
                now,
                member,
                "the state of a member does not arrive; it counts as not ready",
            );
            self.has_view_changed = true;
        }
        if self.is_synced() { MAX_INTERVAL } else { pause }
    }

    fn send_sum(&mut self, to: NodeId) {
        self.repair.is_round_open = true;
        self.calls.push((Call { to, step: Step::Sum }, Message::Sum(total(&self.store.sums()))));
    }

    fn end_round(&mut self, now: Duration) {
        let repair = &mut self.repair;
        repair.is_round_open = false;
        repair.earliest_round = now + MIN_ROUND_GAP;
        repair.schedule.end_round(now, self.ring.len(), &mut self.rng);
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
    fn page(&self, mut nodes: Vec<NodeId>) -> Message {
        let is_withheld = self.is_withholding() && nodes.contains(&self.own);
        nodes.retain(|node| !is_withheld || *node != self.own);
        let entries = nodes
            .into_iter()
            .filter_map(|node| self.store.get(node))
            .filter(|entry| entry.is_current);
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
        Message::States { has_more: is_withheld || held.next().is_some(), states }
    }
}

fn total(sums: &[u64; RANGES]) -> u64 {
    sums.iter().fold(0, |total, sum| total.wrapping_add(*sum))
}

/// The least time before a round with a new successor.
const MIN_ROUND_GAP: Duration = Duration::from_millis(20);
/// How long a round waits for a long push at a time, and in all. Neither steady pushes nor a dead one may stop repair.
const DEFERRAL: Duration = Duration::from_millis(200);
const MAX_DEFERRAL: Duration = Duration::from_secs(4);
const MIN_ASK_DELAY: Duration = Duration::from_millis(20);
const ASK_DELAY_PER_MEMBER: Duration = Duration::from_millis(5);
const ASK_RETRY: Duration = Duration::from_millis(500);
/// How often a member is asked before it no longer keeps this node from being synced. It may run gossip
/// without a node around it.
pub(super) const MAX_FAILED_ASKS: u8 = 10;
/// The most members that are asked at a time.
const MAX_ASKS: usize = 32;
/// The fewest states of a fetch that had no room for all.
const MIN_FULL_FETCH: usize = MAX_STATES * 3 / 4;
/// The bytes of states from which a reply takes no further one.
const MAX_PAGE: usize = 256 << 10;
