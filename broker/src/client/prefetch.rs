//! Decides how many messages a consumer of a queue asks for, and when it returns them.
//!
//! It asks for as many as its program takes in a short time, the *horizon*, and for one more when
//! the program waits. If the program slows down, the rest goes back to the queue for other consumers.

use std::time::Duration;

use tokio::time::Instant;

use crate::wire::{Pull, PullState};

/// The prefetching of one subscription over one conn.
#[derive(Debug)]
pub(super) struct Prefetch {
    horizon: Duration,
    /// Half of the time after which the broker takes messages back by itself.
    max_hold: Duration,
    /// How many messages should be here or in flight.
    target: u64,
    /// The messages that were taken, received and asked for, as a [`Pull`] counts them.
    taken: u64,
    received: u64,
    limit: u64,
    is_waiting: bool,
    is_returning: bool,
    /// Where the measurement of the program's speed began. Waits are left out.
    sample: Option<Mark>,
    /// The messages that have been here since a time.
    held: Option<Mark>,
    /// What the broker knows.
    reported: Pull<'static>,
}

/// A number of messages at a time.
#[derive(Clone, Copy, Debug)]
struct Mark {
    at: Instant,
    count: u64,
}

impl Prefetch {
    pub(super) fn new(round_trip: Duration, hold_timeout: Duration) -> Self {
        let max_hold = hold_timeout / 2;
        let horizon = (MIN_HORIZON + round_trip * HORIZON_ROUND_TRIPS).min(MAX_HORIZON);
        Self {
            horizon: horizon.min(max_hold / HOLD_HORIZONS),
            max_hold,
            target: 0,
            taken: 0,
            received: 0,
            limit: 0,
            is_waiting: false,
            is_returning: false,
            sample: None,
            held: None,
            reported: Pull { topic: "", state: PullState::Working, taken: 0, limit: 0 },
        }
    }

    /// Asks for a whole window, until messages are returned for the first time.
    pub(super) fn fill_window(&mut self) {
        self.limit = MAX_TARGET;
    }

    /// Notes that the broker has got the returned messages.
    pub(super) fn on_start(&mut self) {
        self.is_returning = false;
        self.reported.state = PullState::Working;
        self.raise_limit();
    }

    /// Counts messages that have arrived. Returns false if they were returned while in flight.
    pub(super) fn on_received(&mut self, count: u32, now: Instant) -> bool {
        if !self.is_returning {
            self.received += u64::from(count);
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
            // The write loop checks this, too, but a program that never yields may keep it from running.
            if self.is_overdue(now) {
                return false;
            }
            if std::mem::take(&mut self.is_waiting) {
                self.held = Some(Mark { at: now, count: self.received });
            }
            self.end_sample(now);
            self.sample = Some(Mark { at: now, count: self.taken });
        }
        self.taken += u64::from(count);
        debug_assert!(self.taken <= self.received, "only received messages are taken");
        self.raise_limit();
        true
    }

    /// Notes that the program has asked for a message, and there is none.
    pub(super) fn on_wait(&mut self, now: Instant) {
        self.end_sample(now);
        self.is_waiting = true;
        self.held = None;
        self.raise_limit();
    }

    fn end_sample(&mut self, now: Instant) {
        let Some(sample) = self.sample.take() else { return };
        let count = self.taken - sample.count;
        let elapsed = (now - sample.at).max(Duration::from_nanos(1));
        let in_horizon = (count as f64 * self.horizon.div_duration_f64(elapsed)) as u64;
        // It grows in steps: a program that takes a few messages at once may then work on them for long.
        self.target = in_horizon.min(self.target + GROWTH * count).min(MAX_TARGET);
    }

    fn raise_limit(&mut self) {
        if !self.is_returning {
            self.limit = self.limit.max(self.taken + self.target + u64::from(self.is_waiting));
        }
    }

    /// Returns whether there are messages that the program has not taken.
    pub(super) fn is_holding(&self) -> bool {
        self.taken < self.received
    }

    /// Returns whether those have been here for too long.
    pub(super) fn is_overdue(&mut self, now: Instant) -> bool {
        let Some(held) = self.held.filter(|held| self.taken < held.count) else {
            self.held = self.is_holding().then_some(Mark { at: now, count: self.received });
            return false;
        };
        // A program that polls comes back later for what it has asked for.
        let hold =
            if self.is_waiting { self.max_hold } else { MIN_HOLD + self.horizon * HOLD_HORIZONS };
        now - held.at > hold.min(self.max_hold)
    }

    /// Returns all messages that the program has not taken to the broker. The caller drops them.
    pub(super) fn return_all(&mut self) {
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
        let is_running_low = self.reported.limit <= self.taken + self.target / 2;
        // A slow program reports each message, so that the broker knows what it had in a crash.
        let is_slow = self.target < MAX_SAMPLE_LEN;
        (self.is_waiting || is_running_low || is_slow) && self.current() != self.reported
    }

    /// Returns the Pull to send, if anything has changed since the last one.
    pub(super) fn next_pull<'a>(&mut self, topic: &'a str) -> Option<Pull<'a>> {
        let pull = self.current();
        (std::mem::replace(&mut self.reported, pull) != pull).then_some(Pull { topic, ..pull })
    }

    fn current(&self) -> Pull<'static> {
        let state = match (self.is_returning, self.is_waiting) {
            (true, _) => PullState::Returning,
            (false, true) => PullState::Waiting,
            (false, false) => PullState::Working,
        };
        Pull { topic: "", state, taken: self.taken, limit: self.limit }
    }
}

/// The horizon without latency. It covers the delays of schedulers.
const MIN_HORIZON: Duration = Duration::from_millis(10);
const MAX_HORIZON: Duration = Duration::from_secs(2);
/// So a program whose messages are too slow for any prefetching waits for at most a tenth of its time.
const HORIZON_ROUND_TRIPS: u32 = 9;
/// Messages are returned after `MIN_HOLD` and so many horizons.
const HOLD_HORIZONS: u32 = 3;
const MIN_HOLD: Duration = Duration::from_millis(50);
/// The target grows by at most this for each message that is taken.
const GROWTH: u64 = 3;
/// More messages than a default window holds.
const MAX_TARGET: u64 = 1 << 20;
/// The program's speed is measured after so many messages at the latest.
const MAX_SAMPLE_LEN: u64 = 16;
