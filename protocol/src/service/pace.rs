//! How fast a protocol serves its calls, and what another one therefore has to expect. Pure.

use std::time::Duration;

use rumormill_endpoint::frame::piece::MAX_SHORT_MESSAGE;
use tokio::time::Instant;

use crate::{overload::Forecast, send_queue::Backlog};

/// The moving averages of a protocol's calls.
#[derive(Debug, Default)]
pub(super) struct Pace {
    /// The time that a handler takes.
    pub(super) handling_time: Duration,
    /// The time of the last handler that has replied. The average needs dozens of calls to follow a change.
    pub(super) last_handling_time: Duration,
    /// The length of a reply. Short ones pass long ones, so those count only while there are no others.
    pub(super) reply_len: usize,
    /// For how many more replies the last short one counts as recent.
    short_for: u32,
    /// The samples so far, up to [`SAMPLES`].
    samples: u32,
    /// The time between two starts while calls wait for a thread, and the last of these starts.
    turn_interval: Duration,
    last_turn: Option<Instant>,
}

impl Pace {
    /// Notes the end of a handler, with the length of its reply unless it was dropped.
    pub(super) fn on_handled(&mut self, time: Duration, reply_len: Option<usize>) {
        // A handler that was dropped would have taken longer.
        if reply_len.is_none() && time <= self.handling_time {
            return;
        }
        self.samples = SAMPLES.min(self.samples + 1);
        // The first call may fill a cache, so it counts fully only if the second one is as slow.
        self.handling_time = match self.samples {
            1 => time / SAMPLES,
            2 => time.min(self.handling_time * SAMPLES),
            samples => (self.handling_time * (samples - 1) + time) / samples,
        };
        if let Some(len) = reply_len {
            self.last_handling_time = time;
            self.on_reply(len);
        }
    }

    fn on_reply(&mut self, len: usize) {
        let is_short = len <= MAX_SHORT_MESSAGE;
        self.short_for = if is_short { SAMPLES } else { self.short_for.saturating_sub(1) };
        let samples = self.samples as usize;
        if is_short == (self.reply_len <= MAX_SHORT_MESSAGE) {
            self.reply_len = self.reply_len - self.reply_len / samples + len / samples;
        } else if is_short || self.short_for == 0 {
            self.reply_len = len;
        }
    }

    /// Notes that a queued call starts, and whether the next one waits for a thread.
    pub(super) fn on_dequeued(&mut self, is_held_back: bool, now: Instant) {
        if let Some(last) = self.last_turn {
            self.turn_interval = (self.turn_interval * (SAMPLES - 1) + (now - last)) / SAMPLES;
        }
        self.last_turn = is_held_back.then_some(now);
    }

    /// Notes that no call waits for a thread.
    pub(super) fn on_drained(&mut self) {
        self.last_turn = None;
    }

    /// Returns the forecast of a call behind `ahead` others.
    pub(super) fn of_handlers(&self, ahead: usize, concurrency: usize) -> Forecast {
        let count = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
        let of_threads = self.last_turn.map_or(Duration::ZERO, |_| self.turn_interval);
        let step = of_threads.max(self.handling_time / count(concurrency));
        // After a stall, the average is far too long for a while.
        let work = self.handling_time.min(self.last_handling_time);
        Forecast { wait: step.saturating_mul(count(ahead)), transit: Duration::ZERO, work, step }
    }

    /// Returns the forecast of a call whose reply follows the backlog, and the replies to `ahead` other calls.
    pub(super) fn of_link(&self, backlog: Backlog, ahead: usize) -> Forecast {
        // One call may find out whether its reply is a short one.
        if ahead == 0 && !backlog.has_waiting && self.reply_len > MAX_SHORT_MESSAGE {
            return Forecast::default();
        }
        let Forecast { wait, transit, work, step } =
            backlog.forecast(ahead.saturating_mul(self.reply_len), self.reply_len);
        // The link goes on while the handler runs.
        Forecast {
            wait: wait.saturating_sub(self.handling_time),
            transit,
            work: work + self.handling_time,
            step,
        }
    }
}

const SAMPLES: u32 = 16;
