//! How many bytes the streams to one peer may have in flight. Pure.
//!
//! Streams share a conn with calls, which cannot pass what is in the buffers of its transport. So the
//! window is, as in BBR, what the path carries at its best recent rate in its round trip without a
//! queue, and in the time for which a queue may make others wait.

use std::time::Duration;

use tokio::time::Instant;

use super::recv_buffer::INITIAL_WINDOW;

/// The congestion window of the streams to one peer.
#[derive(Debug)]
pub(super) struct Congestion {
    window: u64,
    /// Since when the window is as small as it can be.
    least_since: Option<Instant>,
    in_flight: u64,
    /// When bytes have last left the window.
    advanced_at: Instant,
    /// The bytes since the last piece that has ended its frame.
    unflushed: u64,
    /// The round trip without a queue of these streams. A shorter one shows only when they pause.
    base: Duration,
    /// The highest bytes per second of this period and of the last one, and when this one has begun.
    rates: [f64; 2],
    period: Instant,
    /// How many messages other than those of streams were sent to the peer, and when the last one was seen.
    others: (Option<u64>, Option<Instant>),
    /// The recent bytes of streams in each direction. Each period halves them.
    sent: u64,
    received: u64,
    /// The shortest delay of an ack in this period, which shows a standing queue on the way back.
    ack_delay: Duration,
}

/// The round trip of a piece, and the bytes that were in flight with it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sample {
    pub(super) round_trip: Duration,
    pub(super) in_flight: u64,
    /// The part of the round trip for which the ack was held up.
    pub(super) ack_delay: Duration,
}

impl Sample {
    pub(super) fn new(round_trip: Duration, in_flight: u64) -> Self {
        Self { round_trip, in_flight, ack_delay: Duration::ZERO }
    }
}

impl Congestion {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            window: INITIAL_WINDOW,
            least_since: None,
            in_flight: 0,
            advanced_at: now,
            unflushed: 0,
            base: Duration::MAX,
            rates: [0.0; 2],
            period: now,
            others: (None, None),
            sent: 0,
            received: 0,
            ack_delay: Duration::ZERO,
        }
    }

    pub(super) fn in_flight(&self) -> u64 {
        self.in_flight
    }

    /// The bytes that may be sent now. The last piece may exceed them.
    pub(super) fn room(&self) -> u64 {
        self.window.saturating_sub(self.in_flight)
    }

    /// The bytes for which the peer is asked for an ack, so that the window never runs empty. No piece is longer.
    pub(super) fn ack_interval(&self) -> u64 {
        (self.window / 8).max(MIN_WINDOW / 2)
    }

    /// Adds a piece. Returns the bytes that are in flight with it.
    pub(super) fn on_sent(&mut self, bytes: u64) -> u64 {
        self.sent += bytes;
        self.unflushed += bytes;
        self.in_flight += bytes;
        self.in_flight
    }

    /// Returns whether the last piece has to end its frame. A window that left as one frame would be acked at
    /// once, and the link would idle for a round trip.
    pub(super) fn take_flush(&mut self) -> bool {
        let is_due = self.unflushed >= self.window / 4;
        if is_due {
            self.unflushed = 0;
        }
        is_due
    }

    /// Removes bytes that were acked or given up.
    pub(super) fn on_removed(&mut self, bytes: u64, now: Instant) {
        self.in_flight -= bytes;
        if bytes > 0 {
            self.advanced_at = now;
        }
    }

    pub(super) fn advanced_at(&self) -> Instant {
        self.advanced_at
    }

    /// Takes the round trip of the endpoint before the first sample, whose piece has had a queue already.
    pub(super) fn begin(&mut self, round_trip: impl FnOnce() -> Option<Duration>) {
        if self.base == Duration::MAX {
            self.base = round_trip().unwrap_or(self.base).max(MIN_ROUND_TRIP);
        }
    }

    /// Notes how many other messages were sent to the peer so far. Those before the first ack, such as the
    /// open of the stream, say nothing of more to come.
    pub(super) fn observe(&mut self, others: u64, now: Instant) {
        if others > *self.others.0.get_or_insert(others) {
            self.others = (Some(others), Some(now));
        }
    }

    /// Notes that bytes of the peer's streams have arrived.
    pub(super) fn on_received(&mut self, bytes: u64) {
        self.received += bytes;
    }

    pub(super) fn on_sample(&mut self, sample: Sample, now: Instant) {
        let Sample { round_trip, in_flight, ack_delay } = sample;
        let round_trip = round_trip.max(MIN_ROUND_TRIP);
        self.base = self.base.min(round_trip);
        self.ack_delay = self.ack_delay.min(ack_delay);
        self.rates[0] = self.rates[0].max(in_flight as f64 / round_trip.as_secs_f64());
        // Writers that leave the window empty show nothing of the path.
        if in_flight < self.window / 2 {
            return;
        }
        let is_shared = self.others.1.is_some_and(|seen| now - seen < MAX_SHARED_INTERVAL);
        let delay = if is_shared {
            (self.base / 2).max(MIN_SHARED_DELAY)
        } else {
            self.base.max(UNSHARED_DELAY)
        };
        // Acks wait in the queue of the peer's streams. If that counted as the queue of this side, it would give way
        // for good. A call waits in both queues, so only a side that has fallen behind allows for the other one.
        let is_behind = !is_shared && self.sent < self.received * 2 / 3;
        let their_queue = if is_behind { self.ack_delay.min(delay) } else { Duration::ZERO };
        let target = self.base + delay + their_queue;
        let carried = (self.rates[0].max(self.rates[1]) * target.as_secs_f64()) as u64;
        self.window = carried.min(self.window.max(2 * in_flight)).clamp(MIN_WINDOW, MAX_WINDOW);
        if now - self.period > round_trip * ROUND_TRIPS_PER_PERIOD {
            self.rates = [0.0, self.rates[0]];
            self.ack_delay = ack_delay;
            self.sent /= 2;
            self.received /= 2;
            self.period = now;
        }
        self.least_since = (self.window == MIN_WINDOW).then(|| self.least_since.unwrap_or(now));
        // So little cannot have caused the delay. Other traffic or a new route has. A piece from before the window
        // was so small may have met a burst that is over, and a base that is too long would stay.
        let was_least = self.least_since.is_some_and(|since| now - since >= round_trip);
        if round_trip > target && was_least && in_flight <= 2 * MIN_WINDOW {
            self.base = round_trip;
        }
    }
}

const MIN_WINDOW: u64 = 16 << 10;
const MAX_WINDOW: u64 = 64 << 20;
const ROUND_TRIPS_PER_PERIOD: u32 = 4;
/// The queue that streams may keep while nothing else is sent. It covers the pauses of busy threads.
const UNSHARED_DELAY: Duration = Duration::from_millis(2);
/// The queue that they may keep beside other messages, however short the path is. With less, a stream in a fast
/// network spends most of its time waiting for threads to wake up.
const MIN_SHARED_DELAY: Duration = Duration::from_micros(500);
/// How long after another message more are expected.
const MAX_SHARED_INTERVAL: Duration = Duration::from_millis(100);
/// A clock may show the same time twice.
const MIN_ROUND_TRIP: Duration = Duration::from_micros(10);

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// Keeps the window full for 200 round trips on a path of 10 MB/s. Returns it.
    fn settle(
        congestion: &mut Congestion,
        now: &mut Instant,
        latency: Duration,
        is_shared: bool,
    ) -> u64 {
        for _ in 0..200 {
            let in_flight = congestion.window;
            let round_trip = latency.max(Duration::from_nanos(100 * in_flight));
            *now += round_trip;
            congestion.observe(congestion.others.0.unwrap_or(1) + u64::from(is_shared), *now);
            congestion.on_sample(Sample::new(round_trip, in_flight), *now);
        }
        (congestion.window + 500) / 1000
    }

    #[test]
    fn the_window_follows_the_path_and_shrinks_beside_other_messages() {
        let now = &mut Instant::now();
        let congestion = &mut Congestion::new(*now);
        congestion.on_sample(Sample::new(10 * MS, 100), *now);
        assert_eq!(congestion.window, INITIAL_WINDOW);
        assert_eq!(settle(congestion, now, 10 * MS, false), 200);
        assert_eq!(settle(congestion, now, 10 * MS, true), 150);
        assert_eq!(settle(congestion, now, 100 * MS, false), 2000, "a longer route");
    }

    #[test]
    fn a_short_path_keeps_half_a_millisecond_queued_beside_other_messages() {
        let mut now = Instant::now();
        let mut congestion = Congestion::new(now);
        congestion.begin(|| Some(MS / 20));
        for others in 0..100 {
            // The path carries 1 GB/s.
            let in_flight = congestion.window;
            let round_trip = Duration::from_nanos(in_flight).max(MS / 20);
            now += round_trip;
            congestion.observe(others, now);
            congestion.on_sample(Sample::new(round_trip, in_flight), now);
        }
        assert_eq!((congestion.window + 500) / 1000, 550);
    }

    #[test]
    fn only_a_side_that_is_behind_allows_for_the_queue_of_the_other() {
        for (received, window) in [(0, 200), (1000, 200), (2000, 250)] {
            let now = &mut Instant::now();
            let congestion = &mut Congestion::new(*now);
            congestion.begin(|| Some(10 * MS));
            for _ in 0..20 {
                *now += 25 * MS;
                congestion.on_sent(1000);
                congestion.on_received(received);
                let sample = Sample { round_trip: 25 * MS, in_flight: 250_000, ack_delay: 5 * MS };
                congestion.on_sample(sample, *now);
            }
            assert_eq!((congestion.window + 500) / 1000, window, "{received}");
        }
    }

    #[test]
    fn a_delay_that_ends_when_the_window_is_smallest_leaves_no_longer_queue() {
        let now = &mut Instant::now();
        let congestion = &mut Congestion::new(*now);
        congestion.begin(|| Some(10 * MS));
        congestion.window = 2 * MIN_WINDOW;
        congestion.on_sample(Sample::new(100 * MS, 2 * MIN_WINDOW), *now);
        assert_eq!((congestion.window, congestion.base), (MIN_WINDOW, 10 * MS));
        assert_eq!(settle(congestion, now, 10 * MS, false), 200);
    }
}
