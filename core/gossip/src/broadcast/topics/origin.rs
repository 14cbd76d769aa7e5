//! The starts of one origin. Only the earliest open one delivers, so each ends before the next begins.

use std::time::Duration;

use rumormill_transport_api::NodeId;

use crate::{
    broadcast::{
        quota::QuotaUsage,
        topics::{
            Delivery, Presence, Standing,
            gap_reason::GapReason,
            marker::Marker,
            start::{Phase, Sink, Start},
        },
    },
    signed::rumor::Gap,
    time::Time,
};

/// What a node knows of the topic messages of one origin.
#[derive(Debug)]
pub(super) struct Origin {
    pub(super) node: NodeId,
    /// By epoch.
    pub(super) starts: Vec<Start>,
    /// The epoch of the latest start that has delivered. Messages of an earlier one come too late.
    pub(super) front: u64,
    /// Unknown starts below this epoch are not owed.
    pub(super) floor: u64,
    pub(super) inquiry: Option<Inquiry>,
    /// Whether the table of members has dropped it.
    pub(super) is_removed: bool,
    /// The epoch of its live record while that start cannot deliver, and when the record is believed.
    overtaken: Option<(u64, Time)>,
    pub(super) usage: QuotaUsage,
    pub(super) last_received: Time,
    /// The time under which its timer is set.
    pub(super) due: Option<Time>,
}

/// A request to members for the starts that they know of an origin. Meanwhile no start begins or ends.
#[derive(Debug)]
pub(super) struct Inquiry {
    /// The members that have not replied.
    pub(super) pending: Vec<NodeId>,
    pub(super) replies: usize,
    pub(super) deadline: Time,
    /// The deadline while nothing shows that an earlier start has further messages.
    pub(super) early_deadline: Time,
}

/// The times that topics wait.
#[derive(Clone, Copy, Debug)]
pub(super) struct Timeouts {
    /// For the replies to an inquiry.
    pub(super) inquiry: Duration,
    /// For missing messages, if repair brings nothing.
    pub(super) gap: Duration,
    /// For a failed origin. Until then it keeps what it has published meanwhile.
    pub(super) silence: Duration,
}

/// The starts that are remembered of an origin. Beyond it, the one that has ended first is dropped.
const MAX_STARTS: usize = 8;

impl Origin {
    pub(super) fn new(node: NodeId, now: Time) -> Self {
        Self {
            node,
            starts: Vec::new(),
            front: 0,
            floor: 0,
            inquiry: None,
            is_removed: false,
            overtaken: None,
            usage: QuotaUsage::default(),
            last_received: now,
            due: None,
        }
    }

    pub(super) fn start(&self, epoch: u64) -> Option<&Start> {
        self.starts.iter().find(|start| start.epoch == epoch)
    }

    pub(super) fn start_mut(&mut self, epoch: u64) -> Option<&mut Start> {
        self.starts.iter_mut().find(|start| start.epoch == epoch)
    }

    /// The latest start that is known to have published.
    pub(super) fn latest(&self) -> Option<&Start> {
        let is_current = |start: &&Start| start.is_open() || start.epoch <= self.front;
        let mut current = self.starts.iter().rev().filter(is_current);
        current.find(|start| start.highest() > 0)
    }

    /// Adds a start. One that comes too late for its place in the order is a gap.
    pub(super) fn insert(&mut self, mut start: Start, now: Time, sink: &mut Sink) {
        while self.starts.len() >= MAX_STARTS {
            self.drop_oldest(now, sink);
        }
        if start.epoch < self.front && start.is_open() {
            start.phase = Phase::Abandoned;
            sink.emit(Delivery::Uncertain(Some(self.node), GapReason::LateStart));
        }
        self.place(start);
    }

    /// Delivers what is in order, and ends the starts of which nothing more can come.
    pub(super) fn advance(&mut self, now: Time, sink: &mut Sink) {
        while let Some(index) = self.active() {
            let moved = self.report_moved(index, now, sink);
            let start = &mut self.starts[index];
            start.deliver(now, sink);
            if start.phase == Phase::Ending && self.inquiry.is_none() && start.is_exhausted() {
                start.abandon(GapReason::OriginEnded, sink);
            }
            if start.settled > 0 || !start.is_open() {
                self.front = start.epoch;
            }
            let is_open = start.is_open();
            moved.into_iter().for_each(|moved| self.place(moved));
            if is_open {
                return;
            }
        }
    }

    /// Stops waiting for the first thing that holds batches back. Returns whether any were held.
    pub(super) fn force(&mut self, now: Time, sink: &mut Sink) -> bool {
        if !self.starts.iter().any(Start::has_held) {
            return false;
        }
        if self.inquiry.is_some() {
            self.finish_inquiry(now);
        } else {
            self.give_up(GapReason::Overflow, sink);
        }
        self.advance(now, sink);
        true
    }

    pub(super) fn finish_inquiry(&mut self, now: Time) {
        self.inquiry = None;
        for start in self.starts.iter_mut().filter(|start| start.is_open()) {
            start.is_inquired = true;
            // What the replies have named is requested only now.
            start.last_progress = now;
        }
    }

    /// Sets the phase of each start by what the table says of the origin.
    pub(super) fn review(
        &mut self,
        standing: Option<Standing>,
        timeouts: Timeouts,
        now: Time,
        sink: &mut Sink,
    ) {
        let was_removed = std::mem::replace(&mut self.is_removed, standing.is_none());
        match standing {
            Some(standing) => {
                if was_removed {
                    self.rewind(standing.epoch, sink);
                }
                self.follow(standing, timeouts, now, sink);
            }
            None => self.starts.iter_mut().for_each(|start| {
                // No member can request or verify it any more.
                start.keep_last(None, sink);
                if matches!(start.phase, Phase::Running | Phase::Silent { .. }) {
                    start.phase = Phase::Silent { due: now };
                }
            }),
        }
        let live = standing.filter(|it| it.presence == Presence::Live).map(|it| it.epoch);
        self.overtaken = live.filter(|epoch| self.is_overtaken(*epoch)).map(|epoch| {
            let earlier = self.overtaken.filter(|(earlier, _)| *earlier == epoch);
            earlier.unwrap_or((epoch, now + timeouts.gap))
        });
    }

    /// Does what is due. Returns whether members have to be asked before a start can end.
    pub(super) fn on_timer(&mut self, timeouts: Timeouts, now: Time, sink: &mut Sink) -> bool {
        if let Some((epoch, _)) = self.overtaken.take_if(|(_, due)| *due <= now) {
            self.rewind(epoch, sink);
            self.start_mut(epoch).into_iter().for_each(Start::resume);
        }
        if self.inquiry_due().is_some_and(|due| due <= now) {
            self.finish_inquiry(now);
            self.advance(now, sink);
        }
        for start in &mut self.starts {
            if start.silence_due(timeouts.gap).is_some_and(|due| due <= now) {
                start.report_silence(GapReason::OriginSilent, sink);
            }
        }
        let is_overdue = |start: &&Start| start.wait_ends(timeouts.gap).is_some_and(|at| at <= now);
        let Some(start) = self.waiting().filter(is_overdue) else { return false };
        if !start.has_held() && !start.is_inquired {
            return true;
        }
        let reason = if start.has_held() { GapReason::Unrepaired } else { GapReason::OriginEnded };
        self.give_up(reason, sink);
        false
    }

    pub(super) fn next_due(&self, timeouts: Timeouts) -> Option<Time> {
        let silences = self.starts.iter().filter_map(|start| start.silence_due(timeouts.gap));
        let wait = self.waiting().and_then(|start| start.wait_ends(timeouts.gap));
        let inquiry = self.inquiry_due();
        silences.chain(wait).chain(inquiry).chain(self.overtaken.map(|(_, due)| due)).min()
    }

    /// Checks what holds after [`advance`](Self::advance), once the timer is set.
    pub(super) fn assert_invariants(&self) {
        assert!(self.starts.is_sorted_by_key(|start| start.epoch), "invariant: starts are sorted");
        self.starts.iter().for_each(Start::assert_invariants);
        let can_deliver = self.active().is_some_and(|index| self.starts[index].can_deliver());
        assert!(!can_deliver, "invariant: what is in order is delivered");
        let waits = self.inquiry.is_some() || self.waiting().is_some_and(Start::has_held);
        assert!(!waits || self.due.is_some(), "invariant: each wait has a deadline");
    }

    /// When the missing replies are given up. If all earlier starts have ended, a reply can only name one that this
    /// node has missed as a whole, and half of the members are enough to find that.
    fn inquiry_due(&self) -> Option<Time> {
        let inquiry = self.inquiry.as_ref()?;
        let is_orderly = self.starts.iter().all(|start| {
            !start.is_open() || start.phase == Phase::Running || start.holds_end_marker()
        });
        let has_half = inquiry.replies >= inquiry.pending.len();
        Some(if is_orderly && has_half { inquiry.early_deadline } else { inquiry.deadline })
    }

    fn place(&mut self, start: Start) {
        let index = self.starts.partition_point(|other| other.epoch < start.epoch);
        self.starts.reserve_exact(1);
        self.starts.insert(index, start);
    }

    /// The index of the start that may deliver.
    fn active(&self) -> Option<usize> {
        let index = self.starts.iter().position(Start::is_open)?;
        (self.inquiry.is_none() || self.starts[index].epoch == self.front).then_some(index)
    }

    /// The start whose missing messages may be given up.
    fn waiting(&self) -> Option<&Start> {
        self.starts.iter().find(|start| start.is_open()).filter(|_| self.inquiry.is_none())
    }

    /// Gives up the first missing messages of the earliest open start, or its end.
    fn give_up(&mut self, reason: GapReason, sink: &mut Sink) {
        let Some(start) = self.starts.iter_mut().find(|start| start.is_open()) else { return };
        self.front = start.epoch;
        if start.has_held() { start.skip(reason, sink) } else { start.abandon(reason, sink) }
    }

    fn follow(&mut self, standing: Standing, timeouts: Timeouts, now: Time, sink: &mut Sink) {
        let is_heard = |start: &&Start| start.is_open() && start.received > 0;
        let signed = self.starts.iter().filter(is_heard).map(|start| start.epoch);
        let newest = signed.fold(standing.epoch, u64::max);
        let is_accounted = |start: &Start| {
            start.epoch == standing.epoch && !matches!(standing.presence, Presence::Failed { .. })
        };
        let is_empty =
            |start: &mut Start| start.is_open() && start.is_unheard() && is_accounted(start);
        // One that was withdrawn and has resumed may still have its last batch.
        self.starts.extract_if(.., is_empty).for_each(|mut start| start.keep_last(None, sink));
        for start in self.starts.iter_mut().filter(|start| start.is_open()) {
            if is_accounted(start) {
                start.has_crashed = false;
                start.final_gap = None;
            }
            let phase = match (standing.presence, start.phase) {
                (_, Phase::Ending) => continue,
                _ if start.epoch < newest => Phase::Ending,
                // The record is late.
                _ if start.epoch > standing.epoch => continue,
                (Presence::Left, _) => Phase::Ending,
                (Presence::Live, _) => Phase::Running,
                (Presence::Failed { since }, Phase::Running) => {
                    Phase::Silent { due: (since + timeouts.silence).max(now + timeouts.gap) }
                }
                (Presence::Failed { .. }, _) => continue,
            };
            if phase == Phase::Ending {
                start.is_inquired = false;
                start.last_progress = now;
            }
            start.phase = phase;
        }
    }

    /// Whether a start with a higher epoch has ended this one, or is about to. Usually the record of that
    /// start follows at once. If it does not, that start was an earlier one, with a clock that was ahead.
    fn is_overtaken(&self, epoch: u64) -> bool {
        self.front > epoch
            || self.starts.iter().any(|start| start.epoch > epoch && start.is_open())
            || self.start(epoch).is_some_and(|start| start.phase == Phase::Abandoned)
    }

    /// Continues at the epoch of the record. If a member was removed and its clock was set back, that is lower
    /// than those of its earlier starts, and no record is left to correct it. A member that fetched their
    /// messages would take them for the successors of the present start, and end that.
    fn rewind(&mut self, epoch: u64, sink: &mut Sink) {
        if epoch < self.starts.last().map_or(0, |start| start.epoch) {
            let others = self.starts.iter_mut().filter(|start| start.epoch != epoch);
            others.for_each(|start| start.withdraw(sink));
            self.front = self.front.min(epoch);
        }
    }

    /// Reports the messages that the process of a start has published in another epoch, and that have
    /// not arrived. Returns that epoch as an ended start if it is unknown, so that it is reported once.
    fn report_moved(&self, index: usize, now: Time, sink: &mut Sink) -> Option<Start> {
        let Marker::Moved { epoch, last } = self.starts[index].first_marker()? else { return None };
        let known = self.start(epoch);
        let settled = known.map_or(0, |start| start.settled);
        if settled < last {
            let gap = Gap { origin: self.node, epoch, from: settled + 1, to: last };
            sink.report(gap, GapReason::EpochMoved);
        }
        let mut start = Start::new(self.node, epoch, 1, now);
        start.phase = Phase::Abandoned;
        known.is_none().then_some(start)
    }

    fn drop_oldest(&mut self, now: Time, sink: &mut Sink) {
        while self.starts.iter().all(Start::is_open) {
            self.give_up(GapReason::Overflow, sink);
            self.advance(now, sink);
        }
        let ended = self.starts.iter().enumerate().filter(|(_, start)| !start.is_open());
        if let Some((index, _)) = ended.min_by_key(|(_, start)| start.last_progress) {
            let mut oldest = self.starts.remove(index);
            oldest.keep_last(None, sink);
            self.floor = self.floor.max(oldest.epoch.saturating_add(1));
        }
    }
}
