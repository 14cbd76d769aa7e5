//! How long the handlers of a protocol take, and how long their replies are. Pure.

use std::time::Duration;

use rumormill_endpoint::frame::piece::MAX_SHORT_MESSAGE;

use crate::{overload::Remaining, send_queue::Backlog};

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

    /// Returns the time of a call that starts now. Its reply follows the backlog, and those of `running` handlers.
    pub(super) fn remaining(
        &self,
        round_trip: Duration,
        backlog: Option<Backlog>,
        running: usize,
    ) -> Remaining {
        // After a stall, the average is far too long for a while.
        let handling = self.handling_time.min(self.last_handling_time);
        let reply = backlog
            .map(|backlog| {
                backlog.remaining(running.saturating_mul(self.reply_len), self.reply_len)
            })
            .unwrap_or(Remaining { wait: Duration::ZERO, work: round_trip });
        // The link goes on while the handler runs.
        Remaining { wait: reply.wait.saturating_sub(handling), work: reply.work + handling }
    }
}

const SAMPLES: u32 = 16;
