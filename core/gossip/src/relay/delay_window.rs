//! Estimates how many bytes a relayed conn can have in flight without a queue.
//!
//! The link of a relay also carries its own calls and probes, which would wait in such a queue. As in TCP Vegas, a
//! round trip that is longer than the shortest one shows the queue.

use std::time::Duration;

use crate::relay::message::MAX_DATA;

/// The bytes that the path carries in its shortest round trip plus [`MAX_DELAY`].
#[derive(Debug)]
pub(super) struct DelayWindow {
    size: usize,
    min_round_trip: Duration,
}

impl DelayWindow {
    pub(super) fn new() -> Self {
        Self { size: MAX_DATA, min_round_trip: Duration::MAX }
    }

    pub(super) fn size(&self) -> usize {
        self.size
    }

    /// Handles the ack of a message of `len` bytes, with which `in_flight` bytes were unacked.
    pub(super) fn on_ack(&mut self, len: usize, in_flight: usize, round_trip: Duration) {
        // A small message is transmitted so much faster that large ones would seem to have waited. But it bounds
        // their shortest round trip, which a load that begins behind a queue would never show.
        if len < MAX_DATA / 2 {
            self.min_round_trip = self.min_round_trip.min(round_trip + TRANSMISSION_TIME);
            return;
        }
        self.min_round_trip = self.min_round_trip.min(round_trip);
        let target = self.min_round_trip + MAX_DELAY;
        let size = (in_flight as f64 * target.div_duration_f64(round_trip)) as usize;
        // Without a queue, the path may carry more than the sender had for it.
        self.size = if round_trip > target { size } else { size.max(self.size) };
    }
}

/// How long messages may wait in queues. Beyond it, the window shrinks.
const MAX_DELAY: Duration = Duration::from_millis(1);
/// What a large message adds to a round trip over two links of 100 Mbit/s.
const TRANSMISSION_TIME: Duration = Duration::from_micros(2600);
