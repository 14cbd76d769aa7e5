//! Decides how many bytes a conn may have in flight. Pure.

use tokio::time::{Duration, Instant};
use tracing::debug;

use super::{
    Flight, GRANULARITY, MIN_FRAME,
    rtt::{RttEstimator, RttSample},
};

/// Keeps the window at what the path carries in its round trip and a short queue.
///
/// | acks show | the window |
/// |---|---|
/// | no queue, in slow start | grows to twice what was in flight |
/// | at most a queue below the target | grows to what the path carries in the target time |
/// | a longer queue, once | stays: a pause of either node or a retransmission of the transport looks the same |
/// | a longer queue that stands | shrinks to what the path has carried meanwhile |
/// | a lost datagram behind a queue | is halved, and grows by a packet in each round trip, as in RFC 9002 |
/// | a lost datagram without a queue | the same, but shrinks only to 0.7 |
/// | the repair of an isolated loss, or seconds without one | goes by the delay again |
#[derive(Debug)]
pub(super) struct Controller {
    /// The bytes that may be unacked, going by the delay.
    window: usize,
    /// The same going by losses, and when it last shrank; `None` if they are no limit.
    loss_window: Option<(usize, Instant)>,
    losses: Option<Losses>,
    /// The bytes per second of the path while it had a queue, or more if it has carried that since.
    rate: f64,
    queue: Option<LongQueue>,
    /// Whether no queue of this conn has stood since the last idle time. On a long path, doubling the window after each shrink
    /// would bring that queue back again and again.
    is_slow_start: bool,
}

/// The latest losses that have followed each other within [`LOSS_TIMEOUT`].
#[derive(Debug)]
struct Losses {
    /// When the first and the last of them were noticed.
    first: Instant,
    last: Instant,
    count: usize,
    /// Whether they are few, and of one flight. That is no sign of a path that is full or lossy.
    is_isolated: bool,
}

/// A time in which all acks miss the target.
#[derive(Debug)]
struct LongQueue {
    /// When the first of them came or the window last shrank, and the bytes that were acked afterwards.
    since: Instant,
    acked: usize,
    /// When the last of them came.
    last: Instant,
    /// The most bytes in flight.
    max_flight: usize,
    /// About the shortest round trip, and since when it has not fallen.
    level: Duration,
    level_since: Instant,
}

impl Controller {
    pub(super) fn new(window: usize) -> Self {
        Self {
            window,
            loss_window: None,
            losses: None,
            rate: 0.0,
            queue: None,
            is_slow_start: true,
        }
    }

    pub(super) fn window(&self) -> usize {
        self.loss_window.map_or(self.window, |(window, _)| window.min(self.window))
    }

    pub(super) fn rate(&self) -> f64 {
        self.rate
    }

    pub(super) fn has_losses(&self) -> bool {
        self.loss_window.is_some()
    }

    /// Notes the round trip of the latest frame of an ack.
    pub(super) fn on_sample(
        &mut self,
        flight: Flight,
        sample: RttSample,
        rtt: &mut RttEstimator,
        now: Instant,
    ) {
        let rate = flight.unacked as f64 / sample.total.max(MIN_ROUND_TRIP).as_secs_f64();
        self.rate = self.rate.max(rate);
        if sample.adjusted > target(rtt) {
            if sample.is_exact {
                self.on_late(flight, sample, rate, rtt, now);
            }
            return;
        }
        self.queue = None;
        let mut grown = 2 * flight.unacked + MIN_WINDOW;
        let has_queue = shows_queue(sample, rtt);
        if has_queue || !self.is_slow_start {
            // Acks that queue on their way back need a larger window for the same speed.
            grown = grown.min((rate * (target(rtt) + rtt.ack_delay()).as_secs_f64()) as usize);
            // A short flight shows the latency of the path, and not its speed.
            if has_queue && sample.is_exact && flight.unacked >= self.window / 2 {
                self.rate = rate;
            }
        }
        self.window = grown.clamp(self.window, MAX_WINDOW);
    }

    /// Notes the bytes of an ack.
    pub(super) fn on_acked(&mut self, bytes: usize, now: Instant) {
        // The bytes of the first late ack have arrived at some time during the silence before it.
        if let Some(queue) = self.queue.as_mut().filter(|queue| now > queue.since) {
            queue.acked += bytes;
        }
        if let Some((window, _)) = &mut self.loss_window {
            *window += PACKET.saturating_mul(bytes.min(*window)).div_ceil(*window);
        }
        self.loss_window.take_if(|(window, _)| *window >= 2 * self.window);
    }

    /// Shrinks the window for a lost datagram, once for all that were in flight together.
    pub(super) fn on_lost(&mut self, sent: Instant, rtt: &RttEstimator, now: Instant) {
        self.losses.take_if(|losses| now - losses.last >= LOSS_TIMEOUT);
        let new = Losses { first: now, last: now, count: 0, is_isolated: true };
        let losses = self.losses.get_or_insert(new);
        losses.last = now;
        losses.count = losses.count.saturating_add(1);
        losses.is_isolated &= sent < losses.first && losses.count <= MAX_ISOLATED_LOSSES;
        if self.loss_window.is_none_or(|(_, shrunk)| sent >= shrunk) {
            // Without a queue, the loss is probably random, and halving would leave less throughput than TCP gets:
            // the last packet of each message is only partly filled. With one, other flows need their share.
            let has_queue = rtt.latest() > rtt.min() * 9 / 8 + GRANULARITY;
            let percent = if has_queue { 50 } else { 70 };
            let window = (self.window() * percent / 100).max(MIN_LOSS_WINDOW);
            debug!(window, "a datagram is lost, and the window shrinks");
            self.loss_window = Some((window, now));
        }
    }

    /// Notes that no datagram is missing any more. By a packet in each round trip, the window of a long path would
    /// need minutes to recover.
    pub(super) fn on_repaired(&mut self, now: Instant) {
        let is_over = |losses: &Losses| losses.is_isolated || now - losses.last >= LOSS_TIMEOUT;
        if self.losses.as_ref().is_some_and(is_over) {
            self.window = self.window();
            self.loss_window = None;
            debug!(window = self.window, "the losses are over, and no longer limit the window");
        }
    }

    /// Forgets the queue and the losses from before an idle time. The window keeps its size, and may double again.
    pub(super) fn on_idle(&mut self) {
        self.window = self.window();
        self.loss_window = None;
        self.is_slow_start = true;
        self.queue = None;
    }

    /// Forgets the part of the window beyond `max`, and the speed that it stood for.
    pub(super) fn limit(&mut self, max: usize) {
        let max = max.max(MIN_WINDOW);
        if self.window > max {
            self.rate *= max as f64 / self.window as f64;
            self.window = max;
        }
    }

    fn on_late(
        &mut self,
        flight: Flight,
        sample: RttSample,
        rate: f64,
        rtt: &mut RttEstimator,
        now: Instant,
    ) {
        let round_trip = sample.adjusted;
        // This frame is late only for the silence since the last ack, so that was another pause. Behind a full
        // window, a longer path looks the same, and has to be found out.
        self.queue.take_if(|queue| {
            let silence = now - queue.last;
            silence > target(rtt)
                && round_trip <= silence + target(rtt)
                && queue.max_flight < self.window
        });
        let new = LongQueue {
            since: now,
            acked: 0,
            last: now,
            max_flight: 0,
            level: round_trip,
            level_since: now,
        };
        let queue = self.queue.get_or_insert(new);
        queue.last = now;
        queue.max_flight = queue.max_flight.max(flight.unacked);
        if queue.is_foreign(flight, round_trip, now) {
            debug!(?round_trip, "the window of this conn is not the cause of its delay");
            rtt.raise_base(round_trip, now);
            self.is_slow_start = true;
            self.queue = None;
            return;
        }
        // After a pause, the late acks come all at once. From a slow link, they keep coming.
        let time = now - queue.since;
        if time < target(rtt) {
            return;
        }
        self.rate = rate.max(queue.acked as f64 / time.as_secs_f64());
        queue.since = now;
        queue.acked = 0;
        self.is_slow_start = false;
        // This aims below the target, so that all conns on the link see it met.
        let aim = (target(rtt) + rtt.ack_delay()) * 4 / 5;
        self.window = ((self.rate * aim.as_secs_f64()) as usize).clamp(MIN_WINDOW, self.window);
        debug!(?round_trip, window = self.window, "a queue stands, and the window shrinks");
    }
}

impl LongQueue {
    /// Whether half as many bytes in flight have not shortened the round trip, or there cannot be fewer.
    ///
    /// That needs several round trips. Other conns on the link back off in that time, and if each took the queue
    /// of the others for its base, they would lengthen it in turns.
    fn is_foreign(&mut self, flight: Flight, round_trip: Duration, now: Instant) -> bool {
        if round_trip < self.level * 7 / 8 {
            // The queue is draining.
            self.level = round_trip;
            self.level_since = now;
        }
        // The last frame exceeds the window, which can keep a few frames from ever becoming fewer.
        let is_least = flight.unacked < flight.len + 2 * PACKET;
        now - self.level_since >= round_trip * STEADY_ROUND_TRIPS
            && (is_least || flight.unacked <= self.max_flight / 2)
    }
}

/// Returns the round trip with the queue that keeps the link busy. A long path needs more to stay full.
pub(super) fn target(rtt: &RttEstimator) -> Duration {
    rtt.base() + (rtt.base() / 2).clamp(TARGET_QUEUE, 2 * TARGET_QUEUE)
}

/// Whether an ack is later than jitter explains.
pub(super) fn shows_queue(sample: RttSample, rtt: &RttEstimator) -> bool {
    sample.total >= rtt.base() + TARGET_QUEUE / 4
}

/// About that of TCP (RFC 6928).
pub(super) const INITIAL_WINDOW: usize = 16 << 10;
/// One frame, since many conns may share a slow link.
const MIN_WINDOW: usize = MIN_FRAME;
pub(crate) const MAX_WINDOW: usize = 32 << 20;
const MIN_LOSS_WINDOW: usize = 2 * PACKET;
/// The bytes by which a window grows in each round trip after a loss.
const PACKET: usize = 1200;
/// How long repeated losses limit the window after the last of them.
const LOSS_TIMEOUT: Duration = Duration::from_secs(3);
/// A flight that loses more datagrams has probably overflowed a queue.
const MAX_ISOLATED_LOSSES: usize = 8;

/// How long the frames in flight may make another one wait, as in LEDBAT (RFC 6817).
const TARGET_QUEUE: Duration = Duration::from_millis(100);
/// Shorter round trips count as this long: a slow link may let a burst pass at full speed.
pub(super) const MIN_ROUND_TRIP: Duration = Duration::from_millis(5);
/// For how many round trips a delay has to last without falling, to count as that of other traffic.
const STEADY_ROUND_TRIPS: u32 = 3;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::link::window::AckTiming;

    const MS: Duration = Duration::from_millis(1);

    /// Returns the window of 1 MB after 20 frames of 10 kB are acked, the first after 500 ms.
    fn window_after_late_acks(interval: Duration) -> usize {
        let start = Instant::now();
        let mut rtt = RttEstimator::new(10 * MS);
        let mut controller = Controller::new(1_000_000);
        for index in 0..20 {
            let total = 500 * MS + interval * index;
            let flight = Flight { len: 10_000, unacked: 10_000 * (index as usize + 1) };
            let sample = RttSample { total, adjusted: total, is_exact: true };
            controller.on_sample(flight, sample, &mut rtt, start + total);
            controller.on_acked(flight.len, start + total);
        }
        controller.window()
    }

    #[test]
    fn a_slow_link_shrinks_the_window_and_a_pause_does_not() {
        assert_eq!(window_after_late_acks(MS), 1_000_000);
        // That is 1 MB/s, for about the target of 110 ms.
        assert!((70_000..110_000).contains(&window_after_late_acks(10 * MS)));
    }

    #[test]
    fn only_repeated_losses_outlast_their_repair() {
        let start = Instant::now();
        let rtt = RttEstimator::new(10 * MS);
        let mut controller = Controller::new(INITIAL_WINDOW);
        controller.on_lost(start, &rtt, start + MS);
        controller.on_repaired(start + 2 * MS);
        assert!(!controller.has_losses());
        controller.on_lost(start + 3 * MS, &rtt, start + 4 * MS);
        controller.on_repaired(start + 5 * MS);
        assert!(controller.has_losses());
        controller.on_repaired(start + 4 * MS + LOSS_TIMEOUT);
        assert!(!controller.has_losses());
        assert_eq!(controller.window(), INITIAL_WINDOW * 7 / 10 * 7 / 10);
    }

    #[test]
    fn a_loss_behind_a_queue_halves_the_window() {
        let start = Instant::now();
        let mut rtt = RttEstimator::new(10 * MS);
        rtt.update(15 * MS, AckTiming::Prompt, None, start);
        let mut controller = Controller::new(INITIAL_WINDOW);
        controller.on_lost(start, &rtt, start + MS);
        assert_eq!(controller.window(), INITIAL_WINDOW / 2);
    }

    #[test]
    fn the_losses_of_one_flight_shrink_the_window_once() {
        let start = Instant::now();
        let rtt = RttEstimator::new(10 * MS);
        let mut controller = Controller::new(INITIAL_WINDOW);
        controller.on_lost(start, &rtt, start + MS);
        controller.on_lost(start, &rtt, start + 2 * MS);
        assert_eq!(controller.window(), INITIAL_WINDOW * 7 / 10);
        controller.on_acked(INITIAL_WINDOW * 7 / 10, start + 3 * MS);
        assert_eq!(controller.window(), INITIAL_WINDOW * 7 / 10 + PACKET);
    }
}
