//! How fast a protocol serves its calls, and what another one therefore has to expect. Pure.

use std::time::Duration;

use tokio::time::Instant;

use crate::{overload::Forecast, send_queue::Backlog};

/// The moving averages of a protocol's calls.
#[derive(Debug, Default)]
pub(super) struct Pace {
    /// The time that a handler takes.
    pub(super) handling_time: Duration,
    /// The time of the last handler that has replied. The average needs dozens of calls to follow a change.
    pub(super) last_handling_time: Duration,
    pub(super) reply_len: usize,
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
        let samples = self.samples;
        self.handling_time = (self.handling_time * (samples - 1) + time) / samples;
        if let Some(len) = reply_len {
            self.last_handling_time = time;
            self.reply_len =
                self.reply_len - self.reply_len / samples as usize + len / samples as usize;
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
        Forecast { wait: step.saturating_mul(count(ahead)), work: self.handling_time, step }
    }

    /// Returns the forecast of a call whose reply follows the backlog, and the replies to `ahead` other calls.
    pub(super) fn of_link(&self, backlog: Backlog, ahead: usize) -> Forecast {
        let Forecast { wait, work, step } =
            backlog.forecast(ahead.saturating_mul(self.reply_len), self.reply_len);
        // The link goes on while the handler runs.
        Forecast {
            wait: wait.saturating_sub(self.handling_time),
            work: work + self.handling_time,
            step,
        }
    }
}

const SAMPLES: u32 = 16;
