//! The messages in flight to a fanout subscriber.

use std::collections::VecDeque;

/// Messages that were sent to a subscriber and not acked.
#[derive(Debug)]
pub(super) struct InFlight {
    window: u32,
    sent: VecDeque<SentRange>,
    bytes: u64,
    /// The number of the last message that was sent or reported in a gap.
    last: u64,
    /// The number of the last message that was sent.
    last_sent: u64,
}

/// Consecutive frames, merged.
#[derive(Clone, Copy, Debug)]
pub(super) struct SentRange {
    pub(super) from: u64,
    pub(super) to: u64,
    pub(super) messages: u64,
    bytes: u64,
}

impl InFlight {
    /// Creates the state of a subscriber that gets the messages after `last`.
    pub(super) fn new(window: u32, last: u64) -> Self {
        Self { window, sent: VecDeque::new(), bytes: 0, last, last_sent: last }
    }

    /// Returns the number of the last message that was sent.
    pub(super) fn last_sent(&self) -> u64 {
        self.last_sent
    }

    pub(super) fn is_empty(&self) -> bool {
        self.sent.is_empty()
    }

    /// Returns whether a block of `bytes` may be sent. One block may always be in flight.
    pub(super) fn admits(&self, bytes: usize) -> bool {
        self.bytes == 0 || self.bytes + bytes as u64 <= self.window.into()
    }

    /// Notes that messages were sent, in a block of `bytes`.
    pub(super) fn on_sent(&mut self, from: u64, to: u64, bytes: usize) {
        let messages = to + 1 - from;
        let bytes = bytes as u64;
        self.bytes += bytes;
        self.last = to;
        let before = std::mem::replace(&mut self.last_sent, to);
        // Merged, so that many empty messages do not take more memory here than their window.
        let max_range_bytes = u64::from(self.window) / MERGE_DIVISOR;
        match self.sent.back_mut() {
            Some(back) if back.to == before && back.bytes + bytes <= max_range_bytes => {
                back.to = to;
                back.messages += messages;
                back.bytes += bytes;
            }
            _ => self.sent.push_back(SentRange { from, to, messages, bytes }),
        }
    }

    /// Notes that messages up to this one were sent that need no ack.
    pub(super) fn on_handed_over(&mut self, to: u64) {
        self.last = to;
        self.last_sent = to;
    }

    /// Notes that a gap up to this message was sent.
    pub(super) fn skip_through(&mut self, through: u64) {
        self.last = through;
    }

    /// Acks all messages from `from` to `through`. Returns how many there were, or `None` if some of
    /// them were not sent yet.
    ///
    /// Within merged frames the numbers are proportional. They are exact once the whole range is
    /// acked.
    pub(super) fn ack(&mut self, from: u64, through: u64) -> Option<u64> {
        if self.last < through {
            return None;
        }
        let mut index = self.sent.partition_point(|range| range.to < from);
        let mut acked = 0;
        while let Some(range) = self.sent.get_mut(index)
            && range.from <= through
        {
            if range.from < from {
                let before = range.split_front(from - 1);
                self.sent.insert(index, before);
                index += 1;
                continue;
            }
            let share = range.split_front(through);
            acked += share.messages;
            self.bytes -= share.bytes;
            if range.from <= range.to {
                break;
            }
            self.sent.remove(index);
        }
        Some(acked)
    }

    /// Returns the unacked messages.
    pub(super) fn sent(&self) -> impl Iterator<Item = &SentRange> {
        self.sent.iter()
    }
}

impl SentRange {
    /// Removes and returns everything up to `through`.
    fn split_front(&mut self, through: u64) -> Self {
        if self.to <= through {
            let all = *self;
            self.from = self.to + 1;
            return all;
        }
        let part = through + 1 - self.from;
        let whole = self.to + 1 - self.from;
        let of = |all: u64| (u128::from(all) * u128::from(part) / u128::from(whole)) as u64;
        let share =
            Self { to: through, messages: of(self.messages), bytes: of(self.bytes), ..*self };
        self.from = through + 1;
        self.messages -= share.messages;
        self.bytes -= share.bytes;
        share
    }
}

/// A merged range has at most this part of the window.
const MERGE_DIVISOR: u64 = 32;

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng, rngs::StdRng};

    use super::*;

    #[test]
    fn acks_in_any_order_leave_nothing() {
        let (mut rng, mut in_flight) = (StdRng::seed_from_u64(7), InFlight::new(u32::MAX, 0));
        let (mut unacked, mut sent, mut acked) = (Vec::new(), 0, 0);
        for _ in 0..2_000 {
            if rng.random_ratio(1, 2) {
                let before = in_flight.last_sent();
                // There may be a gap before them.
                let from = before + rng.random_range(1..4);
                let to = from + rng.random_range(0..5);
                in_flight.on_sent(from, to, 10);
                unacked.push((before + 1, to));
                sent += to + 1 - from;
            } else if !unacked.is_empty() {
                let (from, to) = unacked.swap_remove(rng.random_range(0..unacked.len()));
                acked += in_flight.ack(from, to).expect("sent");
            }
        }
        for (from, to) in unacked {
            acked += in_flight.ack(from, to).expect("sent");
        }
        assert_eq!((acked, in_flight.bytes, in_flight.is_empty()), (sent, 0, true));
    }
}
