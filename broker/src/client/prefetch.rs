//! Decides how many messages a consumer of a queue asks for, and when it returns them.
//!
//! It asks for as many as its program takes in a short time, the *horizon*, and for one more when
//! the program waits. If the program slows down, the rest goes back to the queue for other consumers.
//!
//! A program that polls finds only what is here already. So it also gets *spare* messages, up to its
//! window, until another consumer asks for any and the broker recalls them.
//!
//! A stream does not show that a wait was cancelled. So a wait counts as over when the program *misses*
//! its message: that has arrived, and is not taken.

use std::time::Duration;

use tokio::time::Instant;

use super::rounds::Rounds;
use crate::wire::{Pull, PullState};

/// The prefetching of one subscription over one conn.
#[derive(Debug)]
pub(super) struct Prefetch {
    mode: ReadMode,
    rounds: Rounds,
    horizon: Duration,
    /// How long the broker may take to send a message that it has.
    reply_time: Duration,
    /// How many limits in a row it has not reached promptly, as in a queue without a backlog.
    late_replies: u8,
    /// How long the program has last worked on a batch of one message.
    batch_time: Duration,
    /// Whether a batch has ended at its first message because another consumer got the second.
    is_interleaved: bool,
    /// Half of the time after which the broker takes messages back by itself.
    max_hold: Duration,
    /// How many messages should be here or in flight.
    target: u64,
    /// The messages that were taken, received and asked for, as a [`Pull`] counts them.
    taken: u64,
    received: u64,
    limit: u64,
    wait: Option<Wait>,
    /// A limit that the broker was told and has not reached. If that was long ago, the queue is empty.
    unfilled: Option<Mark>,
    /// Whether the program has missed a message, and has not waited long enough for one since.
    has_missed: bool,
    is_returning: bool,
    /// Where the measurement of the program's speed began. Waits are left out.
    sample: Option<Mark>,
    /// The messages that have been here since a time.
    held: Option<Mark>,
    /// What the broker knows.
    reported: Pull<'static>,
}

/// How a program reads. If it mixes the calls, the last of these counts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ReadMode {
    /// It has not read yet, and may begin with a poll.
    #[default]
    Unknown,
    Single,
    Batches,
    Polls,
}

/// The program has asked for a message, and has not taken one since.
#[derive(Clone, Copy, Debug)]
struct Wait {
    since: Instant,
    /// Whether it has gone on with a message of another queue.
    is_passed_over: bool,
}

/// A number of messages at a time.
#[derive(Clone, Copy, Debug)]
struct Mark {
    at: Instant,
    count: u64,
}

impl Prefetch {
    pub(super) fn new(round_trip: Duration, hold_timeout: Duration, now: Instant) -> Self {
        let max_hold = hold_timeout / 2;
        let horizon = (MIN_HORIZON + round_trip * HORIZON_ROUND_TRIPS).min(MAX_HORIZON);
        let horizon = horizon.min(max_hold / HOLD_HORIZONS);
        Self {
            mode: ReadMode::Unknown,
            rounds: Rounds::new(horizon, now),
            horizon,
            reply_time: (MIN_HORIZON + round_trip * REPLY_ROUND_TRIPS).min(horizon),
            late_replies: 0,
            batch_time: Duration::ZERO,
            is_interleaved: false,
            max_hold,
            target: 0,
            taken: 0,
            received: 0,
            limit: 0,
            wait: None,
            unfilled: None,
            has_missed: false,
            is_returning: false,
            sample: None,
            held: None,
            reported: Pull {
                topic: "",
                state: PullState::Working,
                taken: 0,
                limit: 0,
                wants_spare: false,
            },
        }
    }

    pub(super) fn set_mode(&mut self, mode: ReadMode, now: Instant) {
        // Spare messages may stay for a shorter time from now on.
        if !self.is_overdue(now) {
            self.restart_hold(now);
        }
        self.mode = mode;
        self.sample = None;
        self.follow_rounds(now);
    }

    /// Notes that the broker has got the returned messages.
    pub(super) fn on_start(&mut self, now: Instant) {
        self.is_returning = false;
        self.reported.state = PullState::Working;
        self.follow_rounds(now);
        self.raise_limit();
    }

    /// Counts messages that have arrived. Returns false if they were returned while in flight.
    pub(super) fn on_received(&mut self, count: u32, now: Instant) -> bool {
        if !self.is_returning {
            self.received += u64::from(count);
            if let Some(limit) = self.unfilled.take_if(|limit| self.received >= limit.count) {
                let is_late = now - limit.at > self.prompt_reply_time();
                self.late_replies = if is_late { self.late_replies.saturating_add(1) } else { 0 };
            }
            self.held.get_or_insert(Mark { at: now, count: self.received });
        }
        !self.is_returning
    }

    /// Counts messages that the program takes. Returns false instead if they have to be returned.
    ///
    /// The clock is read only now and then, since it costs more than a short message.
    #[inline]
    pub(super) fn on_take(&mut self, count: u32, clock: impl FnOnce() -> Instant) -> bool {
        let sample_len = (self.target / 4).min(MAX_SAMPLE_LEN);
        if self.sample.is_none_or(|sample| self.taken - sample.count >= sample_len) {
            let now = clock();
            // The write loop checks the time, too, but a program that never yields may keep it from running.
            if self.wait.take().is_some() {
                let held_for = self.held.map_or(Duration::ZERO, |held| now - held.at);
                if held_for > self.max_hold {
                    return false;
                }
                self.has_missed &= held_for > self.miss_timeout();
                self.restart_hold(now);
            } else if self.is_overdue(now) {
                return false;
            }
            self.measure(count, now);
        }
        self.taken += u64::from(count);
        debug_assert!(self.taken <= self.received, "only received messages are taken");
        if self.mode != ReadMode::Batches {
            self.raise_limit();
        } else if self.is_interleaved && self.batch_time > self.horizon {
            // New messages stay consecutive if they wait in the queue. That is worth a round trip.
            self.limit = self.limit.min(self.received);
            self.unfilled = None;
        } else if self.limit < self.taken + self.target.div_ceil(2) {
            // A batch is no longer than the step by which the limit has risen.
            self.raise_limit();
        }
        true
    }

    /// Notes that the program has asked for a message, and there is none.
    pub(super) fn on_wait(&mut self, now: Instant) {
        self.measure(0, now);
        let since = self.wait.map_or(now, |wait| wait.since);
        self.wait = Some(Wait { since, is_passed_over: false });
        self.held = None;
        self.raise_limit();
    }

    /// Notes that the program has taken a message of another queue instead. If it is back soon, the wait
    /// goes on: otherwise the broker would never learn of it, and never send a message that must not be prefetched.
    pub(super) fn on_passed_over(&mut self, is_back_soon: bool) {
        self.has_missed = false;
        if let Some(wait) = &mut self.wait {
            wait.is_passed_over = !is_back_soon;
        }
    }

    pub(super) fn on_interleaved(&mut self) {
        self.is_interleaved = true;
    }

    /// Returns whether the program may take its next message without a wait.
    pub(super) fn is_prefetching(&self) -> bool {
        self.target > 0 || self.is_holding()
    }

    pub(super) fn has_missed(&self) -> bool {
        self.has_missed
    }

    /// Returns by when the message should arrive that the program waits for, if the queue has one.
    pub(super) fn expected_by(&self) -> Option<Instant> {
        let since = self.wait?.since;
        // Otherwise the pauses of a steady flow would pass in waiting, and other queues would starve.
        let has_backlog = self.late_replies <= MAX_LATE_REPLIES;
        let reply_time = if has_backlog { self.reply_time } else { self.prompt_reply_time() };
        Some(self.unfilled.map_or(since, |limit| limit.at) + reply_time)
    }

    /// Returns the reply time on a machine that is not busy.
    fn prompt_reply_time(&self) -> Duration {
        self.reply_time.saturating_sub(MIN_HORIZON) + PROMPT_REPLY_MARGIN
    }

    /// Returns as many messages as a program that waits asks for. Spare ones would make a batch too slow.
    pub(super) fn max_batch_len(&self) -> u64 {
        self.target + 1
    }

    /// Updates the target when the program reads, and finds `count` messages.
    fn measure(&mut self, count: u32, now: Instant) {
        if self.mode == ReadMode::Polls {
            self.rounds.on_poll(count, now);
            self.follow_rounds(now);
        } else {
            self.end_sample(now);
            self.sample = (count > 0).then_some(Mark { at: now, count: self.taken });
        }
    }

    fn follow_rounds(&mut self, now: Instant) {
        if self.mode == ReadMode::Polls {
            self.target = self.rounds.target(now).min(MAX_TARGET);
        }
    }

    /// Returns the time for which messages are prefetched. A batch may have a fixed cost, such as a
    /// commit, so batches grow until they take twice as long as one of a single message.
    fn horizon(&self) -> Duration {
        (self.horizon + self.batch_time * 2).min(self.max_hold / HOLD_HORIZONS)
    }

    fn end_sample(&mut self, now: Instant) {
        let Some(sample) = self.sample.take() else { return };
        let count = self.taken - sample.count;
        let elapsed = (now - sample.at).max(Duration::from_nanos(1));
        if self.mode == ReadMode::Batches && count == 1 {
            self.batch_time = elapsed;
        }
        let in_horizon = (count as f64 * self.horizon().div_duration_f64(elapsed)) as u64;
        // It grows in steps: a program that takes a few messages at once may then work on them for long.
        self.target = in_horizon.min(self.target + GROWTH * count).min(MAX_TARGET);
    }

    fn raise_limit(&mut self) {
        if !self.is_returning {
            self.limit = self.limit.max(self.taken + self.target + u64::from(self.wait.is_some()));
        }
    }

    /// Returns whether there are messages that the program has not taken.
    pub(super) fn is_holding(&self) -> bool {
        self.taken < self.received
    }

    /// Returns whether those have been here for too long.
    pub(super) fn is_overdue(&mut self, now: Instant) -> bool {
        let Some(held) = self.held.filter(|held| self.taken < held.count) else {
            self.restart_hold(now);
            return false;
        };
        // A program that polls comes back later for what it has asked for.
        let is_for_next_round = self.mode == ReadMode::Polls
            && (self.wait.is_some() || self.received - self.taken <= self.target * Rounds::GROWTH);
        let hold = if is_for_next_round || self.has_spare() {
            self.max_hold
        } else if let Some(wait) = self.wait {
            // A program whose waits are all shorter than a round trip would never get a message.
            let waits_briefly = self.has_missed && held.at - wait.since <= self.miss_timeout();
            if waits_briefly { self.max_hold } else { self.miss_timeout() }
        } else {
            MIN_HOLD + self.horizon() * HOLD_HORIZONS
        };
        now - held.at > hold.min(self.max_hold)
    }

    /// Returns how soon a program that waits takes its message. It may wait for another queue first.
    fn miss_timeout(&self) -> Duration {
        MIN_HOLD + self.reply_time
    }

    fn restart_hold(&mut self, now: Instant) {
        self.held = self.is_holding().then_some(Mark { at: now, count: self.received });
    }

    fn wants_spare(&self) -> bool {
        !self.is_returning && matches!(self.mode, ReadMode::Unknown | ReadMode::Polls)
    }

    fn has_spare(&self) -> bool {
        self.wants_spare() && self.received > self.limit
    }

    /// Returns all messages that the program has not taken to the broker. The caller drops them.
    pub(super) fn return_all(&mut self) {
        // A program that still waits is woken by the next PullStart, and asks again.
        if self.mode != ReadMode::Polls && self.wait.take().is_some() {
            self.has_missed |= self.is_holding();
        }
        self.unfilled = None;
        self.is_returning = true;
        self.received = self.taken;
        self.limit = self.taken;
        self.target = 0;
        self.sample = None;
        self.held = None;
    }

    /// Returns whether there is a Pull that should not wait for other frames.
    #[inline]
    pub(super) fn is_urgent(&self) -> bool {
        // Most programs wait for a message right after they subscribe, and need no spare ones.
        if self.mode == ReadMode::Unknown && !self.is_returning {
            return false;
        }
        if self.limit < self.reported.limit {
            return true;
        }
        // The end of a wait can go with the next acks.
        if self.wait.is_some_and(|wait| wait.is_passed_over) && self.limit == self.reported.limit {
            return false;
        }
        let is_running_low = self.reported.limit <= self.taken + self.target / 2;
        // A slow program reports each message, so that the broker knows what it had in a crash.
        let is_slow = self.target < MAX_SAMPLE_LEN;
        (self.wait.is_some() || is_running_low || is_slow) && self.current() != self.reported
    }

    /// Returns the Pull to send, if anything has changed since the last one. After nacks, it also shows the
    /// broker that they are not meant for redeliveries that the program has not taken.
    pub(super) fn next_pull<'a>(
        &mut self,
        topic: &'a str,
        follows_nacks: bool,
        now: Instant,
    ) -> Option<Pull<'a>> {
        let pull = self.current();
        // Messages are returned only once, and the broker has sent none since.
        let is_repeated = follows_nacks && !self.is_returning;
        if std::mem::replace(&mut self.reported, pull) == pull && !is_repeated {
            return None;
        }
        if self.limit > self.received {
            self.unfilled.get_or_insert(Mark { at: now, count: self.limit });
        }
        // No other consumer wants them, and the broker's timeout starts again with each Pull.
        if self.has_spare() {
            self.restart_hold(now);
        }
        Some(Pull { topic, ..pull })
    }

    fn current(&self) -> Pull<'static> {
        let is_waiting = self.wait.is_some_and(|wait| !wait.is_passed_over);
        let state = match (self.is_returning, is_waiting) {
            (true, _) => PullState::Returning,
            (false, true) => PullState::Waiting,
            (false, false) => PullState::Working,
        };
        Pull {
            topic: "",
            state,
            taken: self.taken,
            limit: self.limit,
            wants_spare: self.wants_spare(),
        }
    }
}

/// The horizon without latency. It covers the delays of schedulers.
const MIN_HORIZON: Duration = Duration::from_millis(10);
const MAX_HORIZON: Duration = Duration::from_secs(2);
/// So a program whose messages are too slow for any prefetching waits for at most a tenth of its time.
const HORIZON_ROUND_TRIPS: u32 = 9;
/// A reply takes two round trips after messages were returned, and the third is a margin.
const REPLY_ROUND_TRIPS: u32 = 3;
const PROMPT_REPLY_MARGIN: Duration = Duration::from_millis(1);
/// After more late replies in a row, a queue counts as having no backlog.
const MAX_LATE_REPLIES: u8 = 3;
/// Messages are returned after `MIN_HOLD` and so many horizons.
const HOLD_HORIZONS: u32 = 3;
const MIN_HOLD: Duration = Duration::from_millis(50);
/// The target grows by at most this for each message that is taken.
const GROWTH: u64 = 3;
/// More messages than a default window holds.
const MAX_TARGET: u64 = 1 << 20;
/// The program's speed is measured after so many messages at the latest.
const MAX_SAMPLE_LEN: u64 = 16;
