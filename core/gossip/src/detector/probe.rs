//! The choice of the member to probe next, and the state of probes.
//!
//! SWIM (Das, Gupta, Motivala 2002): one member is probed in each period, round-robin in a shuffled
//! order. Here a round has the [neighbors](super::neighbors) of a node, which in a small cluster are all
//! members. If there is no ack in time, helpers probe the target as well, until the period ends.
//!
//! Some members probe a suspected member next, which takes no further messages. Otherwise a crash
//! is sometimes reported late, because no member is due to confirm it.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    time::Duration,
};

use rand::{Rng, RngExt};
use rumormill_transport_api::NodeId;

use crate::{
    detector::neighbors::{MAX_NEIGHBORS, ProbeOrder},
    time::Time,
};

/// The probes of this node, for itself and for others.
#[derive(Debug)]
pub(crate) struct Prober {
    order: ProbeOrder,
    pub(crate) late_acks: LateAcks,
    /// A member that is probed before its turn, because it may have failed.
    urgent: Option<NodeId>,
    /// Whether the last probe was of an urgent member. The next one is not, so that a member that
    /// is urgent again and again does not keep others from being probed.
    was_urgent: bool,
    /// The members that were probed because no route led to them, and have not acked by themselves since.
    unreachable: BTreeSet<NodeId>,
    number: u32,
    /// The probe of this period.
    pub(crate) current: Option<Probe>,
    indirect: BTreeMap<u32, IndirectProbe>,
}

/// The probe of one period.
#[derive(Debug)]
pub(crate) struct Probe {
    pub(crate) target: NodeId,
    pub(crate) number: u32,
    /// When helpers are asked, unless they were.
    pub(crate) escalate_at: Option<Time>,
    pub(crate) is_acked: bool,
    helpers: Vec<NodeId>,
    /// Helpers that have sent a nack.
    nacks: Vec<NodeId>,
}

/// A probe on behalf of another node.
#[derive(Debug)]
struct IndirectProbe {
    requester: NodeId,
    target: NodeId,
    /// The number of the probe at the requester.
    number: u32,
    /// When to send a nack, unless it was sent.
    nack_at: Option<Time>,
    end: Time,
}

/// The probe that an ack belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AckMatch {
    /// The probe of this period.
    Own,
    /// A probe on behalf of `requester`, where it has this number.
    Indirect { requester: NodeId, number: u32 },
    /// No current probe.
    Nothing,
}

/// Watches the probes that had no ack in time.
///
/// A probe is repeated over a stream in case its packets are lost. If they are only late, as on a
/// starved machine, the stream is later still, and its handshake adds to the load.
#[derive(Debug, Default)]
pub(crate) struct LateAcks {
    overdue: VecDeque<Overdue>,
    /// When a packet was late last.
    last: Option<Time>,
    /// When a reply last came after its probe had ended, or this node was too slow to wait for one.
    last_straggler: Option<Time>,
}

#[derive(Debug)]
struct Overdue {
    target: NodeId,
    number: u32,
    /// Whether the next ack may be the one to a ping over a stream.
    awaits_stream: bool,
}

/// The local health score: the multiplier of timeouts, less one.
///
/// Lifeguard's local health multiplier (arXiv 1707.00788): a node that gets no acks, and no nacks
/// from its helpers either, is probably slow itself, and allows more time.
#[derive(Debug, Default)]
pub(crate) struct Awareness(u32);

/// Probes on behalf of others at a time, at most. Beyond it, one that got a nack already gives way;
/// if there is none, requests are dropped.
const MAX_INDIRECT: usize = 256;

/// The probes that are watched; the oldest gives way.
const MAX_OVERDUE: usize = 8;

/// How long packets count as late after one was.
const LATE_TIMEOUT: Duration = Duration::from_secs(30);

/// The paper's S: timeouts get up to nine times as long.
const MAX_SCORE: u32 = 8;

impl Prober {
    pub(crate) fn new(own: NodeId) -> Self {
        Self {
            order: ProbeOrder::new(own),
            late_acks: LateAcks::default(),
            urgent: None,
            was_urgent: false,
            unreachable: BTreeSet::new(),
            number: 0,
            current: None,
            indirect: BTreeMap::new(),
        }
    }

    /// All members that can be probed.
    pub(crate) fn order(&self) -> &[NodeId] {
        self.order.members()
    }

    pub(crate) fn neighbors(&self) -> &[NodeId] {
        self.order.neighbors()
    }

    /// Whether the cluster is so small that all members are neighbors.
    pub(crate) fn has_only_neighbors(&self) -> bool {
        self.order().len() <= MAX_NEIGHBORS
    }

    /// Sets whether all members are probed, or only the neighbors.
    pub(crate) fn set_probes_all(&mut self, probes_all: bool) {
        self.order.probes_all = probes_all;
    }

    /// Adds a joiner.
    pub(crate) fn add(&mut self, node: NodeId, rng: &mut dyn Rng) {
        self.order.add(node, rng);
    }

    /// Removes a member. Probes of it on behalf of others stay open.
    pub(crate) fn remove(&mut self, node: NodeId) {
        self.order.remove(node);
        self.unreachable.remove(&node);
        self.urgent = self.urgent.filter(|urgent| *urgent != node);
        self.current = self.current.take().filter(|probe| probe.target != node);
    }

    /// Probes a member before the others.
    pub(crate) fn prioritize(&mut self, node: NodeId) {
        if self.order().contains(&node) {
            self.urgent = Some(node);
        }
    }

    /// Probes a member to which no route leads before the others, but only once. The ping finds no route
    /// either, nor do those of the helpers, so that soon all members would probe it without end.
    pub(crate) fn on_unreachable(&mut self, node: NodeId) {
        if self.order().contains(&node) && self.unreachable.insert(node) {
            self.prioritize(node);
        }
    }

    /// Starts the probe of a period. Returns its target and number, or `None` without members.
    pub(crate) fn begin(&mut self, escalate_at: Time, rng: &mut dyn Rng) -> Option<(NodeId, u32)> {
        let urgent = self.urgent.take_if(|_| !self.was_urgent);
        self.was_urgent = urgent.is_some();
        let target = urgent.or_else(|| self.order.advance(rng))?;
        let number = self.new_number();
        self.current = Some(Probe {
            target,
            number,
            escalate_at: Some(escalate_at),
            is_acked: false,
            helpers: Vec::new(),
            nacks: Vec::new(),
        });
        Some((target, number))
    }

    /// Returns up to `count` distinct random members, without `except`. They are neighbors, unless
    /// more are asked for than a node has.
    pub(crate) fn random_members(
        &self,
        count: usize,
        except: NodeId,
        rng: &mut dyn Rng,
    ) -> Vec<NodeId> {
        self.random_members_where(count, |node| node != except, rng)
    }

    /// Like [`random_members`](Self::random_members), of those that meet a condition.
    pub(crate) fn random_members_where(
        &self,
        count: usize,
        is_wanted: impl Fn(NodeId) -> bool,
        rng: &mut dyn Rng,
    ) -> Vec<NodeId> {
        let from = if count <= MAX_NEIGHBORS { self.order.neighbors() } else { self.order() };
        let mut order = Draw::new(from);
        let mut chosen = Vec::new();
        while chosen.len() < count
            && let Some(node) = order.draw(rng)
        {
            if is_wanted(node) {
                chosen.push(node);
            }
        }
        chosen
    }

    /// Handles an ack.
    pub(crate) fn on_ack(&mut self, from: NodeId, number: u32) -> AckMatch {
        self.unreachable.remove(&from);
        if let Some(probe) = &mut self.current
            && probe.number == number
            && (probe.target == from || probe.helpers.contains(&from))
        {
            probe.is_acked = true;
            probe.escalate_at = None;
            return AckMatch::Own;
        }
        match self.indirect.get(&number) {
            Some(probe) if probe.target == from => {
                let IndirectProbe { requester, number: theirs, .. } = *probe;
                self.indirect.remove(&number);
                AckMatch::Indirect { requester, number: theirs }
            }
            _ => AckMatch::Nothing,
        }
    }

    /// Notes an ack or a nack, if the probe with this number has ended before it came.
    pub(crate) fn note_straggler(&mut self, number: u32, now: Time) {
        let has_ended = self.current.as_ref().is_none_or(|probe| probe.number != number);
        if has_ended && self.late_acks.overdue.iter().any(|probe| probe.number == number) {
            self.late_acks.on_straggler(now);
        }
    }

    /// Handles a nack of a helper.
    pub(crate) fn on_nack(&mut self, from: NodeId, number: u32) {
        if let Some(probe) = &mut self.current
            && probe.number == number
            && probe.helpers.contains(&from)
            && !probe.nacks.contains(&from)
        {
            probe.nacks.push(from);
        }
    }

    /// Starts a probe on behalf of `requester`. Returns its number, or `None` if there are too
    /// many.
    pub(crate) fn begin_indirect(
        &mut self,
        requester: NodeId,
        number: u32,
        target: NodeId,
        now: Time,
        nack_at: Option<Duration>,
        end: Duration,
    ) -> Option<u32> {
        if self.indirect.len() >= MAX_INDIRECT {
            // Without nacks, nothing shows which targets are silent.
            let is_nacked = |probe: &IndirectProbe| nack_at.is_some() && probe.nack_at.is_none();
            let (&nacked, _) = self.indirect.iter().find(|(_, probe)| is_nacked(probe))?;
            self.indirect.remove(&nacked);
        }
        let own = self.new_number();
        let nack_at = nack_at.map(|after| now + after);
        let end = now + end;
        self.indirect.insert(own, IndirectProbe { requester, target, number, nack_at, end });
        Some(own)
    }

    /// Returns the requester of a probe that is due for a nack, with the number there. Forgets the
    /// probes that have ended.
    pub(crate) fn take_due_nack(&mut self, now: Time) -> Option<(NodeId, u32)> {
        self.indirect.retain(|_, probe| now < probe.end);
        let is_due =
            |probe: &&mut IndirectProbe| probe.nack_at.is_some_and(|nack_at| nack_at <= now);
        let probe = self.indirect.values_mut().find(is_due)?;
        probe.nack_at = None;
        Some((probe.requester, probe.number))
    }

    /// When a probe on behalf of others is due.
    pub(crate) fn next_indirect_due(&self) -> Option<Time> {
        self.indirect.values().map(|probe| probe.nack_at.unwrap_or(probe.end)).min()
    }

    /// Returns a number that no recent probe has.
    pub(crate) fn new_number(&mut self) -> u32 {
        self.number = self.number.wrapping_add(1);
        self.number
    }
}

impl Probe {
    /// Stores which helpers were asked.
    pub(crate) fn escalate(&mut self, helpers: Vec<NodeId>) {
        self.helpers = helpers;
        self.escalate_at = None;
    }

    /// How many helpers were asked, and how many of them sent no nack.
    pub(crate) fn helper_counts(&self) -> (usize, usize) {
        (self.helpers.len(), self.helpers.len() - self.nacks.len())
    }
}

/// Random draws without replacement, without copying the slice.
struct Draw<'a> {
    from: &'a [NodeId],
    /// The index that took the place of each drawn one.
    moved: BTreeMap<usize, usize>,
    remaining: usize,
}

impl<'a> Draw<'a> {
    fn new(from: &'a [NodeId]) -> Self {
        Self { from, moved: BTreeMap::new(), remaining: from.len() }
    }

    fn draw(&mut self, rng: &mut dyn Rng) -> Option<NodeId> {
        self.remaining = self.remaining.checked_sub(1)?;
        let index = rng.random_range(0..=self.remaining);
        let last = self.moved.get(&self.remaining).copied().unwrap_or(self.remaining);
        let drawn = self.moved.insert(index, last).unwrap_or(index);
        self.from.get(drawn).copied()
    }
}

impl LateAcks {
    /// Whether a packet was late recently.
    pub(crate) fn is_recent(&self, now: Time) -> bool {
        self.last.is_some_and(|last| now.since(last) < LATE_TIMEOUT)
    }

    /// Whether a reply has recently missed the end of its probe.
    pub(crate) fn has_stragglers(&self, now: Time) -> bool {
        self.has_stragglers_within(LATE_TIMEOUT, now)
    }

    pub(crate) fn has_stragglers_within(&self, time: Duration, now: Time) -> bool {
        self.last_straggler.is_some_and(|last| now.since(last) < time)
    }

    pub(crate) fn on_straggler(&mut self, now: Time) {
        self.last_straggler = Some(now);
    }

    /// Notes that a probe had no ack in time, and whether it is repeated over a stream.
    pub(crate) fn on_timeout(&mut self, target: NodeId, number: u32, awaits_stream: bool) {
        if self.overdue.len() >= MAX_OVERDUE {
            self.overdue.pop_front();
        }
        self.overdue.push_back(Overdue { target, number, awaits_stream });
    }

    /// Notes an ack. One more than a stream explains has come as a packet.
    pub(crate) fn on_ack(&mut self, from: NodeId, number: u32, now: Time) {
        let probe = self.overdue.iter_mut().find(|it| (it.target, it.number) == (from, number));
        if probe.is_some_and(|probe| !std::mem::take(&mut probe.awaits_stream)) {
            self.last = Some(now);
        }
    }
}

impl Awareness {
    /// A probe was answered.
    pub(crate) fn probe_acked(&mut self) {
        self.0 = self.0.saturating_sub(1);
    }

    /// A probe was not answered. Of the `asked` helpers, `silent` did not even send a nack.
    ///
    /// The paper also adds one for the probe itself. Here, as in memberlist, a probe whose helpers
    /// all sent a nack adds nothing: the target is the silent node.
    pub(crate) fn probe_failed(&mut self, asked: usize, silent: usize) {
        self.worsen(if asked == 0 { 1 } else { silent });
    }

    /// This node was suspected, and had to refute that.
    pub(crate) fn suspected(&mut self) {
        self.worsen(1);
    }

    /// This node was paused for a while.
    pub(crate) fn paused(&mut self) {
        self.worsen(1);
    }

    pub(crate) fn score(&self) -> u32 {
        self.0
    }

    pub(crate) fn stretch(&self, time: Duration) -> Duration {
        time.saturating_mul(1 + self.0)
    }

    fn worsen(&mut self, by: usize) {
        self.0 = self.0.saturating_add(u32::try_from(by).unwrap_or(MAX_SCORE)).min(MAX_SCORE);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use rand::{SeedableRng, rngs::StdRng};

    use super::*;

    fn node(byte: u8) -> NodeId {
        NodeId([byte; 32])
    }

    fn at(millis: u64) -> Time {
        Time(Duration::from_millis(millis))
    }

    fn prober(nodes: u8) -> (Prober, StdRng) {
        let (mut prober, mut rng) = (Prober::new(node(255)), StdRng::seed_from_u64(7));
        (0..nodes).for_each(|byte| prober.add(node(byte), &mut rng));
        (prober, rng)
    }

    fn begin(prober: &mut Prober, rng: &mut StdRng) -> (NodeId, u32) {
        prober.begin(at(500), rng).unwrap()
    }

    #[test]
    fn each_member_is_probed_once_in_a_round() {
        let (mut prober, mut rng) = prober(9);
        let mut round =
            || -> Vec<NodeId> { (0..9).map(|_| begin(&mut prober, &mut rng).0).collect() };
        let (first, second) = (round(), round());
        assert_ne!(first, second, "rounds are shuffled");
        for round in [first, second] {
            assert_eq!(round.into_iter().collect::<BTreeSet<_>>().len(), 9);
        }
    }

    #[test]
    fn an_ack_counts_only_from_the_target_or_a_helper() {
        let (mut prober, mut rng) = prober(3);
        let (target, number) = begin(&mut prober, &mut rng);
        let other = node((target.0[0] + 1) % 3);
        assert_eq!(prober.on_ack(other, number), AckMatch::Nothing);
        assert_eq!(prober.on_ack(target, number + 1), AckMatch::Nothing);
        prober.current.as_mut().unwrap().escalate(vec![other]);
        prober.on_nack(target, number);
        assert_eq!(prober.current.as_ref().unwrap().helper_counts(), (1, 1));
        prober.on_nack(other, number);
        prober.on_nack(other, number);
        assert_eq!(prober.current.as_ref().unwrap().helper_counts(), (1, 0));
        assert_eq!(prober.on_ack(other, number), AckMatch::Own);
        assert!(prober.current.unwrap().is_acked);
    }

    #[test]
    fn ping_requests_get_a_nack_and_a_late_ack() {
        let (mut prober, _) = prober(3);
        let nack = Some(Duration::from_millis(400));
        let end = Duration::from_millis(1000);
        let own = prober.begin_indirect(node(0), 77, node(1), at(0), nack, end).unwrap();
        assert_eq!(
            (prober.take_due_nack(at(399)), prober.next_indirect_due()),
            (None, Some(at(400)))
        );
        assert_eq!(prober.take_due_nack(at(400)), Some((node(0), 77)));
        assert_eq!(
            (prober.take_due_nack(at(400)), prober.next_indirect_due()),
            (None, Some(at(1000)))
        );
        assert_eq!(prober.on_ack(node(2), own), AckMatch::Nothing);
        let indirect = AckMatch::Indirect { requester: node(0), number: 77 };
        assert_eq!(prober.on_ack(node(1), own), indirect, "late, and still good");
        let begun =
            (0..300).filter_map(|_| prober.begin_indirect(node(0), 7, node(1), at(0), nack, end));
        assert_eq!(begun.count(), MAX_INDIRECT);
        prober.take_due_nack(at(400));
        let mut begin = || prober.begin_indirect(node(2), 8, node(0), at(0), nack, end).is_some();
        assert_eq!([begin(), begin()], [true, false], "the one that got a nack gives way");
        prober.take_due_nack(at(1000));
        assert_eq!(prober.next_indirect_due(), None);
    }

    #[test]
    fn random_members_are_distinct_and_leave_out_the_excluded_one() {
        let (prober, mut rng) = prober(5);
        for count in 0..9 {
            let some = prober.random_members(count, node(2), &mut rng);
            assert_eq!(some.len(), count.min(4));
            assert_eq!(some.iter().collect::<BTreeSet<_>>().len(), some.len());
            assert!(!some.contains(&node(2)));
        }
        let mut seen = BTreeSet::new();
        (0..100).for_each(|_| seen.extend(prober.random_members(1, node(2), &mut rng)));
        assert_eq!(seen.len(), 4);
    }

    #[test]
    fn an_unreachable_member_is_prioritized_again_only_after_its_own_ack() {
        let (mut prober, _) = prober(9);
        let is_prioritized = |prober: &mut Prober| {
            prober.on_unreachable(node(1));
            prober.urgent.take().is_some()
        };
        assert!(is_prioritized(&mut prober) && !is_prioritized(&mut prober));
        prober.on_ack(node(1), 7);
        assert!(is_prioritized(&mut prober));
    }

    #[test]
    fn prioritized_members_are_probed_first() {
        let (mut prober, mut rng) = prober(9);
        prober.prioritize(node(5));
        prober.prioritize(node(77));
        assert_eq!(begin(&mut prober, &mut rng).0, node(5));
        prober.remove(node(5));
        assert!(prober.current.is_none(), "no probe waits for a removed member");
        prober.prioritize(node(6));
        let next = [begin(&mut prober, &mut rng).0, begin(&mut prober, &mut rng).0];
        assert_eq!(next[1], node(6), "every other turn is the others'");
    }

    #[test]
    fn health_stays_within_its_bounds() {
        let mut awareness = Awareness::default();
        awareness.probe_acked();
        assert_eq!(awareness.score(), 0);
        awareness.probe_failed(0, 0);
        awareness.suspected();
        assert_eq!(awareness.stretch(Duration::from_secs(1)), Duration::from_secs(3));
        awareness.probe_failed(3, 0);
        assert_eq!(awareness.score(), 2, "all helpers have replied");
        awareness.probe_failed(3, 2);
        assert_eq!(awareness.score(), 4);
        awareness.probe_failed(3, usize::MAX);
        assert_eq!(awareness.stretch(Duration::from_secs(1)), Duration::from_secs(9));
        (0..9).for_each(|_| awareness.probe_acked());
        assert_eq!(awareness.score(), 0);
    }
}
