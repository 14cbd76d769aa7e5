//! The topic messages of one start of an origin: which are delivered, which are held, and how they end.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use rumormill_transport_api::NodeId;

use crate::{
    broadcast::{
        cost,
        rumors::delivery_window::NumberRange,
        topics::{Delivery, gap_reason::GapReason, marker::Marker},
    },
    message::lists::DigestEntry,
    signed::{
        accusation::short_id,
        batch::{Batch, unnamed_payload},
        rumor::Gap,
    },
    time::Time,
};

/// The messages of one epoch of an origin.
#[derive(Debug)]
pub(super) struct Start {
    origin: NodeId,
    pub(super) epoch: u64,
    pub(super) phase: Phase,
    /// Whether members were asked what they have of it, since it has ended.
    pub(super) is_inquired: bool,
    /// Whether refused dials have shown that it publishes no more.
    pub(super) has_crashed: bool,
    /// The number behind which its end needs no further gap.
    pub(super) final_gap: Option<u64>,
    /// The highest number that was delivered or given up.
    pub(super) settled: u64,
    /// Until a message is delivered, those below this number are not owed.
    promised: u64,
    /// Whether it began before this node, and no member has said how far it had come by then.
    pub(super) was_apart: bool,
    /// The highest number in a batch that has arrived.
    pub(super) received: u64,
    /// The highest number that a member says it has. It is not signed.
    pub(super) claimed: u64,
    /// The batches that wait for earlier ones, by their first number, with the time of their arrival.
    held: BTreeMap<u64, (Time, Batch)>,
    /// The batch with the highest number. It stays when the store drops it, and proves to a member that
    /// returns late how many messages it has missed.
    pub(super) last_batch: Option<Batch>,
    /// When a message was delivered or the phase has changed.
    pub(super) last_progress: Time,
    last_received: Time,
}

/// How far a start is from its end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Running,
    /// The origin has failed or was removed, and may return. A gap is reported at `due`.
    Silent {
        due: Time,
    },
    /// That gap was reported, behind the number `after`. If later messages arrive, another one follows them.
    Reported {
        after: u64,
    },
    /// The origin has left or started again. Members may still have messages.
    Ending,
    /// All messages up to the end marker are delivered or in a gap.
    Complete,
    /// The last number is not known, and no further message is delivered.
    Abandoned,
}

/// What all starts share: the queue for the subscribers, and the bounds of memory.
#[derive(Debug)]
pub(super) struct Sink {
    /// What the driver takes after each call; `None` without a driver.
    pub(super) deliveries: Option<VecDeque<Delivery>>,
    /// The numbers in all gaps whose size is known.
    pub(super) lost: u64,
    /// The bytes of all held batches. Beyond their limit, missing messages are given up at once.
    pub(super) held_bytes: usize,
    pub(super) max_held_bytes: usize,
    /// The bytes of all last batches. Beyond their limit, a start keeps none.
    pub(super) last_bytes: usize,
    pub(super) max_last_bytes: usize,
    /// The last batches that were not kept for that reason.
    pub(super) dropped_last: u64,
}

impl Start {
    pub(super) fn new(origin: NodeId, epoch: u64, promised: u64, now: Time) -> Self {
        Self {
            origin,
            epoch,
            phase: Phase::Running,
            is_inquired: false,
            has_crashed: false,
            final_gap: None,
            settled: 0,
            promised,
            was_apart: false,
            received: 0,
            claimed: 0,
            held: BTreeMap::new(),
            last_batch: None,
            last_progress: now,
            last_received: now,
        }
    }

    /// Applies the floor of its origin, unless a message is delivered. Returns whether anything of it may be owed.
    pub(super) fn skip_to(&mut self, floor: (u64, u64), sink: &mut Sink) -> bool {
        if self.epoch == floor.0 {
            self.promised = self.promised.max(floor.1.saturating_add(1));
            self.was_apart = false;
            self.drop_old_batches(sink);
        }
        let known = self.received.max(self.claimed);
        let is_old = self.phase == Phase::Ending
            && self.settled == 0
            && known > 0
            && (self.epoch, known) <= floor;
        if is_old {
            self.close(Phase::Complete, sink);
            self.keep_last(None, sink);
        }
        !is_old
    }

    /// Brings its gap forward, if it is silent.
    pub(super) fn note_crash(&mut self, due: Time) {
        if matches!(self.phase, Phase::Silent { .. }) {
            self.phase = Phase::Silent { due };
            self.has_crashed = true;
        }
    }

    /// Whether further messages can be delivered.
    pub(super) fn is_open(&self) -> bool {
        !matches!(self.phase, Phase::Complete | Phase::Abandoned)
    }

    pub(super) fn has_held(&self) -> bool {
        !self.held.is_empty()
    }

    /// Whether nothing shows that it has published.
    pub(super) fn is_unheard(&self) -> bool {
        self.highest() == 0 && self.claimed == 0
    }

    /// Whether all that members have is delivered.
    pub(super) fn is_exhausted(&self) -> bool {
        self.is_inquired && self.held.is_empty() && self.claimed < self.next()
    }

    /// Whether a batch with these numbers has anything new.
    pub(super) fn wants(&self, first: u64, last: u64) -> bool {
        self.is_open() && last > self.settled && !self.held.contains_key(&first)
    }

    /// The highest number that it is known to have reached.
    pub(super) fn highest(&self) -> u64 {
        self.received.max(self.next() - 1)
    }

    /// The marker that is its first entry, until that is delivered.
    pub(super) fn first_marker(&self) -> Option<Marker> {
        Marker::read(&self.held.get(&1)?.1.whole)
    }

    /// Whether its end marker has arrived, and waits for its delivery.
    pub(super) fn holds_end_marker(&self) -> bool {
        let last = self.held.values().next_back();
        last.is_some_and(|(_, batch)| Marker::read(&batch.whole) == Some(Marker::End))
    }

    /// Holds an accepted batch until it is delivered.
    pub(super) fn hold(&mut self, batch: Batch, now: Time, sink: &mut Sink) {
        self.last_received = now;
        if batch.last > self.received {
            self.received = batch.last;
            self.keep_last(Some(batch.clone()), sink);
        }
        if self.is_open() {
            sink.held_bytes += cost(&batch);
            self.held.insert(batch.id.first, (now, batch));
        }
    }

    /// Replaces the last batch, if there is room for the new one.
    pub(super) fn keep_last(&mut self, batch: Option<Batch>, sink: &mut Sink) {
        sink.last_bytes -= self.last_bytes();
        self.last_batch = batch;
        if sink.last_bytes + self.last_bytes() > sink.max_last_bytes {
            self.last_batch = None;
            sink.dropped_last += 1;
        }
        sink.last_bytes += self.last_bytes();
    }

    /// Whether the batch with this first number is held, and the message before it is missing.
    pub(super) fn is_early(&self, first: u64) -> bool {
        let before = self.held.range(..first).next_back();
        let follows = before.is_some_and(|(_, (_, batch))| batch.last + 1 >= first);
        first > self.next() && self.held.contains_key(&first) && !follows
    }

    /// Whether nothing is missing before the first held batch.
    pub(super) fn can_deliver(&self) -> bool {
        self.held.first_key_value().is_some_and(|(first, _)| *first <= self.next())
    }

    /// Delivers the held batches before which nothing is missing.
    pub(super) fn deliver(&mut self, now: Time, sink: &mut Sink) {
        while self.can_deliver()
            && let Some((_, (_, batch))) = self.held.pop_first()
        {
            sink.held_bytes -= cost(&batch);
            let after = self.settled;
            self.settled = after.max(batch.last);
            self.last_progress = now;
            if unnamed_payload(&batch.whole).is_none() {
                sink.emit(Delivery::Batch { batch, after });
            } else if Marker::read(&batch.whole) == Some(Marker::End) {
                self.close(Phase::Complete, sink);
            }
        }
    }

    /// Gives up the messages before the first held batch. That is no progress, so the next missing ones
    /// do not wait again.
    pub(super) fn skip(&mut self, reason: GapReason, sink: &mut Sink) {
        if let Some(&first) = self.held.keys().next().filter(|first| **first > self.next()) {
            let Self { origin, epoch, .. } = *self;
            if self.was_apart && self.settled == 0 {
                // A count would include what it has published before this process began.
                sink.emit(Delivery::Uncertain(Some(origin), GapReason::UnconfirmedJoin));
            } else {
                sink.report(Gap { origin, epoch, from: self.next(), to: first - 1 }, reason);
            }
            self.settled = first - 1;
        }
        self.deliver(self.last_progress, sink);
    }

    /// Ends it without its last number.
    pub(super) fn abandon(&mut self, reason: GapReason, sink: &mut Sink) {
        while self.has_held() {
            self.skip(reason, sink);
        }
        if self.is_open() {
            self.report_silence(reason, sink);
            self.close(Phase::Abandoned, sink);
        }
    }

    /// Ends it, and keeps it out of digests from now on.
    pub(super) fn withdraw(&mut self, sink: &mut Sink) {
        self.abandon(GapReason::ClockSetBack, sink);
        self.received = 0;
    }

    /// Lets it go on, unless its end marker was delivered.
    pub(super) fn resume(&mut self) {
        if self.phase != Phase::Complete {
            self.phase = Phase::Running;
        }
    }

    /// When [`report_silence`](Self::report_silence) is due. Repair has `timeout` to bring further messages.
    pub(super) fn silence_due(&self, timeout: Duration) -> Option<Time> {
        match self.phase {
            Phase::Silent { due } => Some(due),
            Phase::Reported { after } if self.settled > after => Some(self.last_progress + timeout),
            _ => None,
        }
    }

    /// Reports that the origin may have published more than has arrived.
    pub(super) fn report_silence(&mut self, reason: GapReason, sink: &mut Sink) {
        self.phase = Phase::Reported { after: self.settled };
        let is_reported = self.final_gap == Some(self.settled) && self.claimed < self.next();
        self.final_gap = self.has_crashed.then_some(self.settled);
        if !is_reported {
            sink.emit(Delivery::Uncertain(Some(self.origin), reason));
        }
    }

    /// The owed numbers up to `highest` that are missing.
    pub(super) fn missing(&self, highest: u64) -> Vec<NumberRange> {
        let mut ranges = Vec::new();
        let next = self.held.values().fold(self.next(), |next, (_, batch)| {
            ranges.push((next, highest.min(batch.id.first - 1)));
            next.max(batch.last + 1)
        });
        ranges.push((next, highest));
        ranges.retain(|(from, to)| self.is_open() && from <= to);
        ranges
    }

    /// Its entry in a digest with the time of its last batch, if one has arrived.
    pub(super) fn digest_entry(&self) -> Option<(Time, DigestEntry)> {
        let by = short_id(self.origin);
        let prefix = if self.is_open() { self.settled } else { u64::MAX };
        let entry = DigestEntry { by, epoch: self.epoch, prefix, highest: self.received };
        (self.received > 0).then_some((self.last_received, entry))
    }

    /// When it has waited long enough for missing messages, if it does wait.
    pub(super) fn wait_ends(&self, timeout: Duration) -> Option<Time> {
        match self.held.values().next() {
            Some((arrived, _)) => Some(self.last_progress.max(*arrived) + timeout),
            None => (self.phase == Phase::Ending).then(|| self.last_progress + timeout),
        }
    }

    pub(super) fn held_bytes(&self) -> usize {
        self.held.values().map(|(_, batch)| cost(batch)).sum()
    }

    pub(super) fn last_bytes(&self) -> usize {
        self.last_batch.as_ref().map_or(0, cost)
    }

    pub(super) fn assert_invariants(&self) {
        assert!(
            self.is_open() || !self.has_held(),
            "invariant: a start that has ended holds nothing"
        );
        let last_held = self.held.values().next_back().map_or(0, |(_, batch)| batch.last);
        assert!(last_held <= self.received, "invariant: what is held counts as received");
    }

    /// A member may have queued them for this node's former process. If one were delivered, all later ones would be owed.
    fn drop_old_batches(&mut self, sink: &mut Sink) {
        let next = self.next();
        sink.held_bytes -= self.held_bytes();
        self.held
            .retain(|_, (_, batch)| batch.last >= next || unnamed_payload(&batch.whole).is_some());
        sink.held_bytes += self.held_bytes();
    }

    fn close(&mut self, phase: Phase, sink: &mut Sink) {
        self.phase = phase;
        // Only a faulty origin signs messages behind its end marker.
        sink.held_bytes -= self.held_bytes();
        self.held.clear();
    }

    /// The lowest owed number that is not settled.
    pub(super) fn next(&self) -> u64 {
        if self.settled == 0 { self.promised } else { self.settled + 1 }
    }
}

impl Sink {
    pub(super) fn new(max_held_bytes: usize, max_last_bytes: usize) -> Self {
        Self {
            deliveries: None,
            lost: 0,
            held_bytes: 0,
            max_held_bytes,
            last_bytes: 0,
            max_last_bytes,
            dropped_last: 0,
        }
    }

    pub(super) fn emit(&mut self, delivery: Delivery) {
        if let Some(deliveries) = &mut self.deliveries {
            deliveries.push_back(delivery);
        }
    }

    pub(super) fn report(&mut self, gap: Gap, reason: GapReason) {
        debug_assert!(gap.from <= gap.to, "invariant: a gap has messages");
        self.lost = self.lost.saturating_add(gap.to - gap.from + 1);
        self.emit(Delivery::Gap(gap, reason));
    }
}
