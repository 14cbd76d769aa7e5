//! A model of one link, without clocks and locks: it computes when messages arrive.

use std::{num::NonZeroU64, time::Duration};

use tokio::time::Instant;

use crate::{Link, rng::LinkRng};

/// The state of one direction between two hosts.
#[derive(Debug)]
pub(crate) struct LinkModel {
    pub(crate) link: Link,
    pub(crate) is_partitioned: bool,
    /// Whether stalled streams resume only at their next retransmission.
    pub(crate) has_backoff: bool,
    rng: LinkRng,
    /// When the last byte has left, if the bandwidth is limited.
    free_at: Option<Instant>,
}

/// The arrival time of a message. Held messages are ordered after all others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Arrival {
    At(Instant),
    /// Not before the link is open again.
    Held,
}

/// The transit of a message on a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct StreamTransit {
    pub(crate) arrival: Arrival,
    /// The part of the time that retransmissions take.
    pub(crate) delay: Duration,
}

/// The transit of a datagram that is not lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DatagramTransit {
    pub(crate) arrival: Instant,
    /// The additional delay of a reordered datagram.
    pub(crate) delay: Duration,
    /// The arrival of its copy, if it is duplicated.
    pub(crate) copy: Option<Instant>,
}

impl LinkModel {
    pub(crate) fn new(link: Link, rng: LinkRng) -> Self {
        Self { link, is_partitioned: false, has_backoff: false, rng, free_at: None }
    }

    /// Whether the link lets no message pass.
    pub(crate) fn is_blocked(&self) -> bool {
        self.is_partitioned || 1.0 <= self.link.loss
    }

    /// Sends `len` bytes of a stream.
    pub(crate) fn send_stream(&mut self, now: Instant, len: usize) -> StreamTransit {
        if self.is_blocked() {
            return StreamTransit { arrival: Arrival::Held, delay: Duration::ZERO };
        }
        let delay = self.retransmissions();
        let left = self.transmit(now, len);
        let arrival = later(self.propagate(left), delay);
        StreamTransit { arrival: Arrival::At(arrival), delay }
    }

    /// Sends `len` bytes of a stream that the link has blocked since `stalled_at`, if at all. Updates that time.
    pub(crate) fn resume_stream(
        &mut self,
        stalled_at: &mut Option<Instant>,
        now: Instant,
        len: usize,
    ) -> StreamTransit {
        let transit = self.send_stream(now, len);
        let Arrival::At(at) = transit.arrival else {
            stalled_at.get_or_insert(now);
            return transit;
        };
        let Some(since) = stalled_at.take() else { return transit };
        let timeout = self.link.latency.saturating_mul(2).saturating_add(MIN_RETRANSMIT_TIMEOUT);
        let wait = self.next_retransmission(since, timeout, now) - now;
        StreamTransit {
            arrival: Arrival::At(later(at, wait)),
            delay: transit.delay.saturating_add(wait),
        }
    }

    /// Returns when a dial that the link has blocked since `since` tries again.
    pub(crate) fn next_dial(&self, since: Instant, now: Instant) -> Instant {
        self.next_retransmission(since, DIAL_RETRANSMIT_TIMEOUT, now)
    }

    /// Sends a datagram of `len` bytes. Returns `None` if it is lost.
    pub(crate) fn send_datagram(&mut self, now: Instant, len: usize) -> Option<DatagramTransit> {
        if self.is_partitioned || MAX_QUEUEING_DELAY < self.queueing_delay(now) {
            return None;
        }
        let left = self.transmit(now, len);
        if self.rng.chance(self.link.loss) {
            return None;
        }
        let is_late = self.rng.chance(self.link.reorder);
        let delay = if is_late { self.link.latency.max(MIN_REORDER_DELAY) } else { Duration::ZERO };
        let arrival = later(self.propagate(left), delay);
        let is_doubled = self.rng.chance(self.link.duplicate);
        Some(DatagramTransit { arrival, delay, copy: is_doubled.then(|| self.propagate(left)) })
    }

    fn next_retransmission(&self, since: Instant, mut timeout: Duration, now: Instant) -> Instant {
        if !self.has_backoff {
            return now;
        }
        let mut at = since;
        loop {
            at += timeout.min(MAX_RETRANSMIT_TIMEOUT);
            if at >= now {
                return at;
            }
            timeout = timeout.saturating_mul(2);
        }
    }

    fn retransmissions(&mut self) -> Duration {
        let timeout = self.link.latency.saturating_mul(2).max(MIN_RETRANSMIT_TIMEOUT);
        let lost = (0..MAX_RETRANSMISSIONS).take_while(|_| self.rng.chance(self.link.loss));
        timeout.saturating_mul(lost.count() as u32)
    }

    /// Returns when the last of `len` bytes has left, after all earlier ones.
    fn transmit(&mut self, now: Instant, len: usize) -> Instant {
        let Some(bandwidth) = self.link.bandwidth else { return now };
        let left = later(now + self.queueing_delay(now), transmission(len, bandwidth));
        self.free_at = Some(left);
        left
    }

    /// Returns how long a message that is sent now waits for earlier ones.
    fn queueing_delay(&self, now: Instant) -> Duration {
        match (self.link.bandwidth, self.free_at) {
            (Some(_), Some(free_at)) => free_at.saturating_duration_since(now),
            _ => Duration::ZERO,
        }
    }

    fn propagate(&mut self, left: Instant) -> Instant {
        later(later(left, self.link.latency), self.rng.up_to(self.link.jitter))
    }
}

impl DatagramTransit {
    /// Returns the transit of the same datagram if it also waits in a queue.
    pub(crate) fn after(self, wait: Duration) -> Self {
        let copy = self.copy.map(|copy| later(copy, wait));
        Self { arrival: later(self.arrival, wait), copy, ..self }
    }

    /// Returns the arrival of the datagram, and that of its copy if there is one.
    pub(crate) fn arrivals(self) -> impl Iterator<Item = Instant> {
        [Some(self.arrival), self.copy].into_iter().flatten()
    }
}

fn transmission(len: usize, bandwidth: NonZeroU64) -> Duration {
    let nanos = (len as u128 * 1_000_000_000).div_ceil(u128::from(bandwidth.get()));
    Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
}

/// Adds a duration to an instant. Durations are limited to a year, to stay within the range of the
/// clock.
fn later(at: Instant, by: Duration) -> Instant {
    at.checked_add(by.min(YEAR)).unwrap_or(at)
}

const MAX_QUEUEING_DELAY: Duration = Duration::from_secs(1);
/// TCP closes the conn after so many. Here the message arrives, since a loss below 1 lets some
/// messages pass.
const MAX_RETRANSMISSIONS: u32 = 64;
const MIN_REORDER_DELAY: Duration = Duration::from_millis(10);
/// The minimum retransmission timeout of Linux.
const MIN_RETRANSMIT_TIMEOUT: Duration = Duration::from_millis(200);
/// The maximum retransmission timeout of Linux.
const MAX_RETRANSMIT_TIMEOUT: Duration = Duration::from_secs(120);
/// The retransmission timeout of TCP before it knows the round-trip time.
const DIAL_RETRANSMIT_TIMEOUT: Duration = Duration::from_secs(1);
const YEAR: Duration = Duration::from_secs(365 * 24 * 60 * 60);

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    fn model(link: Link) -> LinkModel {
        LinkModel::new(link, LinkRng::new(1, "a", "b"))
    }

    fn arrival(transit: StreamTransit) -> Instant {
        match transit.arrival {
            Arrival::At(at) => at,
            Arrival::Held => panic!("{transit:?}"),
        }
    }

    #[test]
    fn bytes_leave_one_after_the_other() {
        let mut model = model(Link { bandwidth: NonZeroU64::new(1000), ..Link::default() });
        let now = Instant::now();
        assert_eq!(arrival(model.send_stream(now, 500)), now + 500 * MS);
        assert_eq!(arrival(model.send_stream(now, 250)), now + 750 * MS);
        assert_eq!(arrival(model.send_stream(now + 900 * MS, 100)), now + 1000 * MS);
    }

    #[test]
    fn datagrams_that_queue_for_longer_than_a_second_are_lost() {
        let mut model = model(Link { bandwidth: NonZeroU64::new(1000), ..Link::default() });
        let now = Instant::now();
        let arrivals = |transit: Option<DatagramTransit>| transit.map(|transit| transit.arrival);
        assert_eq!(arrivals(model.send_datagram(now, 1001)), Some(now + 1001 * MS));
        assert_eq!(arrivals(model.send_datagram(now, 1)), None);
        assert_eq!(arrivals(model.send_datagram(now + MS, 1)), Some(now + 1002 * MS));
    }

    #[test]
    fn a_loss_on_a_stream_costs_a_timeout() {
        let now = Instant::now();
        for (latency, timeout) in [(10 * MS, 200 * MS), (300 * MS, 600 * MS)] {
            let mut model = model(Link { latency, loss: 0.5, ..Link::default() });
            let transits: Vec<_> = (0..1000).map(|_| model.send_stream(now, 1)).collect();
            for transit in &transits {
                assert_eq!(transit.delay.as_millis() % timeout.as_millis(), 0);
                assert_eq!(arrival(*transit), now + latency + transit.delay);
            }
            let lost: u128 =
                transits.iter().map(|c| c.delay.as_millis() / timeout.as_millis()).sum();
            // The mean of a geometric distribution of 1/2 is 1, its variance 2.
            assert!((850..1150).contains(&lost), "{lost}");
        }
    }

    #[test]
    fn a_loss_close_to_one_ends() {
        let mut model = model(Link { loss: 1.0 - f64::EPSILON, ..Link::default() });
        let transit = model.send_stream(Instant::now(), 1);
        assert_eq!(transit.delay, 64 * MIN_RETRANSMIT_TIMEOUT);
    }

    #[test]
    fn nothing_overflows() {
        let now = Instant::now();
        let mut model = model(Link {
            latency: Duration::MAX,
            jitter: Duration::MAX,
            loss: 0.5,
            reorder: 1.0,
            duplicate: 1.0,
            bandwidth: NonZeroU64::new(1),
        });
        for _ in 0..100 {
            assert!(now < arrival(model.send_stream(now, usize::MAX)));
        }
        model.free_at = None;
        model.link.loss = 0.0;
        assert!(model.send_datagram(now, usize::MAX).is_some());
    }
}
