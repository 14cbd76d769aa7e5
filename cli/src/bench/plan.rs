//! What a benchmark sends, and how much of it may be in flight.

use std::time::Duration;

use rumormill_primitives::Histogram;
use rumormill_transport_api::{Caps, Delivery, Timeouts};

/// What a benchmark sends. Memory at both ends grows with `window`, never with the time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct BenchPlan {
    /// Bytes of a message.
    pub(super) size: usize,
    /// Messages of a batch, at least 1.
    pub(super) batch: usize,
    /// Batches that may be in flight, at least 2, so that both directions are busy.
    pub(super) window: u64,
    pub(super) delivery: Delivery,
}

impl BenchPlan {
    /// Makes batches of `batch` messages, or smaller ones if two of them exceed the limit in
    /// flight.
    pub(super) fn new(size: usize, batch: usize, caps: Caps) -> Self {
        let max_bytes = match caps.delivery {
            Delivery::Datagram => MAX_IN_FLIGHT_DATAGRAM_BYTES,
            Delivery::Stream => MAX_IN_FLIGHT_STREAM_BYTES,
        };
        let messages = (max_bytes / size.saturating_add(MESSAGE_OVERHEAD_BYTES)).max(2);
        let batch = batch.clamp(1, messages / 2);
        Self { size, batch, window: (messages / batch) as u64, delivery: caps.delivery }
    }

    /// Returns how long to wait for the next echo.
    ///
    /// A stream loses nothing, so its timeout is that of reading. Datagrams get lost, and are given
    /// up after four times the longest round trip so far.
    pub(super) fn echo_timeout(&self, timeouts: Timeouts, round_trips: &Histogram) -> Duration {
        match self.delivery {
            Delivery::Datagram if round_trips.count() > 0 => {
                (4 * round_trips.max()).clamp(MIN_ECHO_TIMEOUT, timeouts.read.max(MIN_ECHO_TIMEOUT))
            }
            Delivery::Datagram | Delivery::Stream => timeouts.read,
        }
    }
}

/// More than the buffers of a fast network hold.
const MAX_IN_FLIGHT_STREAM_BYTES: usize = 4 << 20;
/// What fits into the default buffer of a socket, so that the benchmark does not cause the losses
/// that it measures.
const MAX_IN_FLIGHT_DATAGRAM_BYTES: usize = 256 << 10;
/// What the kernel counts for a datagram beyond its length.
const MESSAGE_OVERHEAD_BYTES: usize = 1 << 10;
/// Shorter pauses happen on a busy machine.
const MIN_ECHO_TIMEOUT: Duration = Duration::from_millis(50);

#[cfg(test)]
mod tests {
    use super::*;

    fn plan(size: usize, batch: usize, caps: Caps) -> (usize, u64) {
        let BenchPlan { batch, window, .. } = BenchPlan::new(size, batch, caps);
        (batch, window)
    }

    #[test]
    fn bytes_in_flight_are_bounded() {
        assert_eq!(plan(1 << 10, 64, Caps::STREAM), (64, 32));
        assert_eq!(plan(1 << 10, 64, Caps::DATAGRAM), (64, 2));
        assert_eq!(plan(10 << 20, 64, Caps::STREAM), (1, 2));
        assert_eq!(plan(usize::MAX, usize::MAX, Caps::STREAM), (1, 2));
        assert_eq!(plan(8, 0, Caps::DATAGRAM), (1, 254));
    }

    #[test]
    fn lost_datagrams_are_given_up_after_some_round_trips() {
        let (mut round_trips, timeouts) = (Histogram::default(), Timeouts::lan());
        let echo_timeout = |caps, round_trips: &_| {
            BenchPlan::new(64, 64, caps).echo_timeout(timeouts, round_trips)
        };
        assert_eq!(echo_timeout(Caps::DATAGRAM, &round_trips), timeouts.read);
        round_trips.record(Duration::from_micros(50));
        assert_eq!(echo_timeout(Caps::DATAGRAM, &round_trips), MIN_ECHO_TIMEOUT);
        round_trips.record(Duration::from_millis(300));
        assert_eq!(echo_timeout(Caps::DATAGRAM, &round_trips), Duration::from_millis(1200));
        assert_eq!(echo_timeout(Caps::STREAM, &round_trips), timeouts.read);
    }
}
