//! Lets an origin send batches as quickly as its members take them. Pure.
//!
//! A member pays for each batch with a wake-up, a packet and often a signature, while further messages in it are
//! nearly free. So an origin *samples* some of its batches: it asks a few receivers for an ack. The time by which
//! half of those acks are later than the path explains is the *delay* in the queues of the members. The next batch
//! waits while a sample is overdue, and for a multiple of the delay, since other origins fill the same queues.
//!
//! A pause counts from the last batch, so an idle origin never waits.
//!
//! Acks are also late after a change of the path, on a full link, and beside paused members. Waiting helps in none
//! of these. But each node handles each batch, so an origin shares the load of its members. Unless it is *busy*
//! itself, it therefore tolerates [`MAX_NETWORK_DELAY`], and waits for no ack until one has been that late.

mod share;

use std::time::Duration;

use rumormill_transport_api::NodeId;
use tracing::debug;

use self::share::{BATCH_COST, Share};
use crate::{broadcast::tree::copies::MIN_LONG_FORWARD, time::Time};

/// The pause between the batches of this node, of rumors and topic messages together.
#[derive(Debug, Default)]
pub(crate) struct Pace {
    sample: Option<Sample>,
    /// The deliveries of this node's batches since the last sample.
    unsampled: usize,
    /// The delay of the last sample.
    latest: Duration,
    /// The smoothed delay of the samples before it.
    earlier: Duration,
    /// When the current pause began.
    since: Time,
    /// The smoothed time between the beginnings of pauses.
    interval: Duration,
    /// The bytes that this node has sent during the pause.
    sent: usize,
    /// The batches of other origins that have arrived during the pause.
    received: usize,
    share: Share,
    /// The smoothed time for which the work of this node waits for its processor.
    own_wait: Duration,
}

/// A batch whose acks are timed.
#[derive(Debug, Default)]
struct Sample {
    /// The members that have yet to ack, with their tokens.
    unacked: Vec<(NodeId, u32)>,
    acked: usize,
    has_timely_ack: bool,
    /// When idle members would have acked.
    due: Time,
    /// Whether a timer has fired since then.
    is_checked: bool,
    /// Whether its copies are still being sent.
    is_open: bool,
}

impl Pace {
    /// Returns when a batch may leave, if it is ready at this time and no ack comes before. It has had `len` bytes
    /// since `grown_at`.
    pub(crate) fn release(&self, ready: Time, len: usize, grown_at: Time) -> Time {
        // A long batch saves little by growing further.
        if len < MIN_LONG_FORWARD {
            self.pause_end(ready)
        } else if self.is_congested(grown_at) {
            self.pause_end(ready.max(grown_at))
        } else {
            ready
        }
    }

    /// Returns the bytes that this node accepts during one pause, if the members are congested.
    pub(crate) fn window(&self) -> usize {
        if !self.has_load() {
            return usize::MAX;
        }
        // The pause has a limit, so the window shrinks if the delay still grows.
        let excess = self.delay().div_duration_f64(MAX_DELAY).max(1.0) as usize;
        (WINDOW / self.share.origins() as usize / excess).max(MIN_LONG_FORWARD)
    }

    /// Returns how long no message is accepted, if `pending` bytes wait already; `None` if there is room.
    pub(crate) fn full_for(&self, pending: usize, now: Time) -> Option<Duration> {
        // Without a pending batch, no timer would end the wait.
        let is_full = pending > 0 && self.is_congested(now) && self.sent + pending >= self.window();
        is_full.then(|| self.pause_end(now).since(now)).filter(|wait| !wait.is_zero())
    }

    /// Whether the queues of the members explain that a forward of this time has no ack yet.
    pub(crate) fn explains_late_ack(&self, sent: Time, now: Time) -> bool {
        let delay = self.overdue(now).max(self.latest).max(self.earlier) + self.tolerance();
        self.has_load()
            && now.since(self.since) <= MAX_PAUSE
            && now.since(sent) < (delay * MAX_GAIN).min(MAX_PAUSE)
    }

    /// Notes that the copies of a batch for so many members are about to be sent.
    pub(crate) fn begin_batch(&mut self, len: usize, members: usize, now: Time) {
        if self.pause_end(now) > now {
            self.sent += len;
        } else {
            self.begin_pause(now);
        }
        self.share.add_own(len, members);
        // These never wait, so their acks would only cost time.
        if len >= MIN_LONG_FORWARD && self.share.origins() == 1 {
            return;
        }
        self.unsampled += members.max(MAX_ASKED) * (1 + len / BATCH_COST);
        if self.sample.is_none() && (self.was_late() || self.unsampled >= MAX_UNSAMPLED) {
            self.unsampled = 0;
            self.sample = Some(Sample { due: now, is_open: true, ..Sample::default() });
        }
    }

    /// Whether the next copy is to ask for an ack.
    pub(crate) fn wants_ack(&self) -> bool {
        self.sample
            .as_ref()
            .is_some_and(|sample| sample.is_open && sample.unacked.len() < MAX_ASKED)
    }

    /// Adds a copy to the sample.
    pub(crate) fn expect_ack(&mut self, from: NodeId, token: u32, round_trip: Duration, now: Time) {
        debug_assert!(self.wants_ack(), "invariant: only an open sample grows");
        if let Some(sample) = &mut self.sample {
            sample.unacked.push((from, token));
            // The round trip is the shortest one, and long paths have jitter.
            sample.due = sample.due.max(now + round_trip + round_trip / 2);
        }
    }

    /// Notes that all copies of a batch are sent, with so many bytes together.
    pub(crate) fn end_batch(&mut self, bytes: usize) {
        let Some(sample) = self.sample.as_mut().filter(|sample| sample.is_open) else { return };
        sample.is_open = false;
        sample.due = sample.due + MAX_IDLE_DELAY + BYTE_TIME * bytes as u32;
        if sample.unacked.is_empty() {
            // No conn makes progress. That may be the overload itself, so the delay fades and does not end.
            self.end_sample(self.latest / 2);
        }
    }

    pub(crate) fn on_ack(&mut self, from: NodeId, token: u32, now: Time) {
        let Some(sample) = &mut self.sample else { return };
        let Some(index) = sample.unacked.iter().position(|copy| *copy == (from, token)) else {
            return;
        };
        sample.unacked.swap_remove(index);
        sample.acked += 1;
        sample.has_timely_ack |= now <= sample.due;
        if sample.acked >= sample.unacked.len() {
            let delay = now.since(sample.due).saturating_sub(self.tolerance());
            self.end_sample(delay);
            if delay <= MAX_DELAY {
                self.share.end_congestion();
            }
        }
    }

    /// Notes a new batch of another origin.
    pub(crate) fn on_received(&mut self, len: usize) {
        self.received = self.received.saturating_add(1);
        self.share.add_other(len);
    }

    /// Notes how `late` a timer has fired, and for how long this node has had a `backlog` of messages.
    pub(crate) fn on_own_wait(&mut self, late: Duration, backlog: Duration) {
        if late > MAX_NETWORK_DELAY && !self.is_busy() {
            debug!(?late, "this node has stalled, so the acks of its sample show no load");
            self.sample = None;
            return;
        }
        // The limit keeps one long wait from counting for long.
        self.own_wait = (3 * self.own_wait + late.max(backlog).min(MAX_DELAY)) / 4;
    }

    /// Returns when the sample becomes overdue. A timer at that time shows whether this node is late, too.
    pub(crate) fn next_due(&self) -> Option<Time> {
        self.sample.as_ref().filter(|sample| !sample.is_checked).map(|sample| sample.due)
    }

    pub(crate) fn on_timer(&mut self, now: Time) {
        if let Some(sample) = &mut self.sample {
            sample.is_checked |= sample.due <= now;
        }
    }

    fn is_busy(&self) -> bool {
        // The timers of Windows have a resolution of 16 ms.
        self.own_wait > if cfg!(windows) { 6 * MAX_IDLE_DELAY } else { MAX_IDLE_DELAY }
    }

    fn was_late(&self) -> bool {
        !self.latest.is_zero() || self.earlier > MAX_IDLE_DELAY
    }

    /// Whether there is a sign of load, other than a missing ack.
    fn has_load(&self) -> bool {
        self.is_busy() || self.was_late()
    }

    fn tolerance(&self) -> Duration {
        if self.is_busy() { Duration::ZERO } else { MAX_NETWORK_DELAY }
    }

    /// Returns for how long load has held up the acks of the sample.
    fn overdue(&self, now: Time) -> Duration {
        // Beside a member that was in time, the others are more likely dead than busy. Then both signs are needed.
        let is_load = |sample: &&Sample| {
            if sample.has_timely_ack { self.is_busy() && self.was_late() } else { self.has_load() }
        };
        let sample = self.sample.as_ref().filter(is_load);
        sample.map_or(Duration::ZERO, |sample| now.since(sample.due + self.tolerance()))
    }

    /// Returns the first time from `now` on that is not in the pause.
    fn pause_end(&self, now: Time) -> Time {
        // The others send much more often. So the trouble is this node's own, or they keep no pace and would starve it.
        if self.received > (self.share.members() + 1) * 3 / 2 {
            return now;
        }
        let origins = self.share.origins();
        // Among many origins, samples that run into the limit raise it further. Among few, it stays low.
        let per_origin = MAX_DELAY + self.delay() / MAX_GAIN;
        let limit = self.since + (per_origin * origins).min(MAX_PAUSE);
        let pause = self.delay() * (origins / ORIGINS_PER_GAIN).clamp(1, MAX_GAIN);
        // An origin that stays far below its pace is not the cause, and may send some batches in a row.
        let end = now.max(self.since + pause.min((2 * pause).saturating_sub(self.interval)));
        now.max(if self.overdue(end).is_zero() { end.min(limit) } else { limit })
    }

    fn begin_pause(&mut self, now: Time) {
        if now.since(self.since) > 2 * MAX_PAUSE {
            // The queues that were measured are gone.
            self.sample = None;
            self.latest = Duration::ZERO;
            self.earlier = Duration::ZERO;
        } else if !self.overdue(now).is_zero() {
            // Its acks may never come.
            self.end_sample(self.overdue(now));
        } else if self.sample.as_ref().is_some_and(|sample| now.since(sample.due) > MAX_PAUSE) {
            self.end_sample(self.latest / 2);
        }
        self.interval = (self.interval + now.since(self.since).min(MAX_PAUSE)) / 2;
        self.since = now;
        self.sent = 0;
        self.received = 0;
    }

    fn end_sample(&mut self, delay: Duration) {
        self.sample = None;
        self.earlier = (self.earlier + self.latest) / 2;
        self.latest = delay.min(MAX_PAUSE);
        if self.delay() > MAX_DELAY {
            let origins = self.share.origins();
            debug!(?delay, origins, "members are late with their acks; batches wait");
        }
    }

    /// One late sample may be a hiccup, while one in time shows that the queues are empty.
    fn delay(&self) -> Duration {
        self.latest.min(2 * self.earlier)
    }

    fn is_congested(&self, now: Time) -> bool {
        // The windows of its conns slow a single origin down, and waste less time than pauses do.
        self.share.origins() > 1 && self.delay().max(self.overdue(now)) > MAX_DELAY
    }
}

/// The receivers that a sample asks for an ack, at most. Two of them may be slow or dead.
const MAX_ASKED: usize = 5;
/// The deliveries after which a batch is sampled, while acks are in time. Otherwise each batch is.
const MAX_UNSAMPLED: usize = 100;
/// How long an idle node may take for an ack or a timer.
const MAX_IDLE_DELAY: Duration = Duration::from_millis(3);
/// The time of a byte at 100 Mbit/s. What the copies take on such an uplink is no sign of load.
const BYTE_TIME: Duration = Duration::from_nanos(80);
/// The pause is the delay times a gain. A higher one keeps queues shorter, and pauses longer. Few origins cannot
/// make a queue long, so they only wait for their acks.
const ORIGINS_PER_GAIN: u32 = 4;
const MAX_GAIN: u32 = 6;
/// The delay of acks that the network of an ordinary day may add.
const MAX_NETWORK_DELAY: Duration = Duration::from_millis(250);
const MAX_PAUSE: Duration = Duration::from_secs(3);
/// Beyond this delay, the members are congested: long batches wait, too, and the [`WINDOW`] applies. Until a delay
/// is known, all origins together send one batch in this time.
const MAX_DELAY: Duration = Duration::from_millis(50);
/// The bytes that all origins together accept in one pause. Beyond its share, an origin refuses messages.
const WINDOW: usize = 1 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    const MEMBERS: usize = 100;
    const MILLI: Duration = Duration::from_millis(1);
    const MEMBER: NodeId = NodeId([1; 32]);

    /// An origin, and how many batches the others send for each of its own.
    struct Origin {
        pace: Pace,
        now: Time,
        others: usize,
    }

    impl Origin {
        /// Returns a busy origin.
        fn beside(others: usize) -> Self {
            let mut origin = Self::idle_beside(others);
            origin.pace.on_own_wait(MAX_DELAY, Duration::ZERO);
            origin.pace.on_own_wait(MAX_DELAY, Duration::ZERO);
            origin
        }

        fn idle_beside(others: usize) -> Self {
            let mut origin = Self { pace: Pace::default(), now: Time::default(), others };
            (0..20).for_each(|_| origin.send(MAX_ASKED, Duration::ZERO));
            origin
        }

        /// Sends a batch as soon as it may. So many members ack it with this delay.
        fn send(&mut self, acks: usize, delay: Duration) {
            self.now = self.now + self.wait(0);
            (0..self.others).for_each(|_| self.pace.on_received(0));
            self.pace.begin_batch(0, MEMBERS, self.now);
            while self.pace.wants_ack() {
                self.pace.expect_ack(MEMBER, 2, Duration::ZERO, self.now);
            }
            self.pace.end_batch(0);
            self.now = self.now + MAX_IDLE_DELAY + delay;
            (0..acks).for_each(|_| self.pace.on_ack(MEMBER, 2, self.now));
        }

        fn wait(&self, len: usize) -> Duration {
            self.pace.release(self.now, len, self.now).since(self.now)
        }
    }

    #[test]
    fn a_pause_begins_with_the_second_late_sample_and_ends_with_one_in_time() {
        let mut origin = Origin::beside(50);
        let waits = [40, 40, 0].map(|millis| {
            origin.send(3, millis * MILLI);
            origin.wait(0).as_millis()
        });
        assert_eq!(waits, [0, 197, 0]);
    }

    #[test]
    fn an_origin_that_is_not_busy_waits_only_after_very_late_acks() {
        for (acks, millis, waits) in [(3, 200, false), (0, 2000, false), (3, 400, true)] {
            let mut origin = Origin::idle_beside(50);
            (0..5).for_each(|_| origin.send(acks, millis * MILLI));
            assert_eq!(origin.wait(0) > Duration::ZERO, waits, "{millis}");
            assert_eq!(origin.pace.full_for(WINDOW, origin.now).is_some(), waits, "{millis}");
        }
    }

    #[test]
    fn stalls_of_the_origin_are_no_load() {
        let mut origin = Origin::idle_beside(50);
        for _ in 0..3 {
            origin.send(0, 500 * MILLI);
            origin.pace.on_own_wait(500 * MILLI, Duration::ZERO);
            assert_eq!(origin.pace.full_for(WINDOW, origin.now), None);
            (0..MAX_ASKED).for_each(|_| origin.pace.on_ack(MEMBER, 2, origin.now));
            assert_eq!(origin.wait(0), Duration::ZERO);
        }
    }

    #[test]
    fn members_that_pause_again_hold_up_no_quick_one() {
        let mut origin = Origin::idle_beside(50);
        origin.send(3, 1000 * MILLI);
        origin.send(1, Duration::ZERO);
        origin.now = origin.now + 500 * MILLI;
        assert_eq!(origin.wait(0), Duration::ZERO);
    }

    #[test]
    fn a_single_origin_waits_only_for_its_acks_and_not_for_long() {
        let mut origin = Origin::beside(0);
        (0..5).for_each(|_| origin.send(3, 20 * MILLI));
        assert_eq!(origin.wait(0), Duration::ZERO);
        origin.send(0, MILLI);
        assert_eq!(origin.wait(0), 46 * MILLI + 20 * MILLI / MAX_GAIN);
    }

    #[test]
    fn origins_that_keep_no_pace_do_not_starve_this_one() {
        let mut origin = Origin::beside(50);
        origin.send(0, MILLI);
        (0..MEMBERS).for_each(|_| origin.pace.on_received(0));
        assert!(origin.wait(0) > Duration::ZERO);
        (0..MEMBERS).for_each(|_| origin.pace.on_received(0));
        assert_eq!(origin.wait(0), Duration::ZERO);
    }

    #[test]
    fn only_a_congestion_holds_long_batches_and_refuses_messages() {
        for (delay, is_congested) in [(MAX_DELAY / 2, false), (MAX_DELAY * 2, true)] {
            let mut origin = Origin::beside(50);
            (0..5).for_each(|_| origin.send(3, delay));
            assert_eq!(origin.wait(WINDOW) > Duration::ZERO, is_congested);
            assert_eq!(origin.pace.full_for(WINDOW, origin.now).is_some(), is_congested);
            assert_eq!(origin.pace.full_for(1000, origin.now), None);
        }
    }

    #[test]
    fn dead_members_beside_a_quick_one_put_off_no_takeover() {
        for (acks, is_explained) in [(0, true), (1, false)] {
            let mut origin = Origin::beside(50);
            origin.send(acks, Duration::ZERO);
            let explains = |age| origin.pace.explains_late_ack(origin.now, origin.now + age);
            assert_eq!(explains(100 * MILLI), is_explained);
            assert!(!explains(MAX_PAUSE));
        }
    }
}
