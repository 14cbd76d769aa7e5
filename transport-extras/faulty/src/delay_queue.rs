//! A queue that holds received messages until their delay is over.
//!
//! Sent messages are not delayed: a writer works only while it is called, so a delay there would
//! limit the throughput.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use bytes::Bytes;
use rumormill_transport_api::{Delivery, MAX_RECV};
use tokio::time::Instant;

use super::Shared;

/// Received messages that are delayed.
#[derive(Debug)]
pub(super) struct DelayQueue {
    shared: Arc<Shared>,
    delivery: Delivery,
    /// The messages by due time, then by order of arrival.
    waiting: BTreeMap<(Instant, u64), Bytes>,
    bytes: usize,
    arrivals: u64,
    latest: Option<Instant>,
}

impl DelayQueue {
    pub(super) fn new(shared: Arc<Shared>, delivery: Delivery) -> Self {
        Self { shared, delivery, waiting: BTreeMap::new(), bytes: 0, arrivals: 0, latest: None }
    }

    /// Adds a message that is due `delay` after `from`.
    pub(super) fn push(&mut self, from: Instant, delay: Duration, message: Bytes) {
        if !delay.is_zero() {
            self.shared.counts.delayed.add_one();
        }
        let earliest = from + delay;
        let due = match self.delivery {
            Delivery::Datagram => earliest,
            Delivery::Stream => self.latest.map_or(earliest, |before| before.max(earliest)),
        };
        self.latest = Some(due);
        self.bytes += message.len();
        self.waiting.insert((due, self.arrivals), message);
        self.arrivals += 1;
    }

    /// Moves messages that are due at `now` to `into`, at most [`MAX_RECV`], and returns their
    /// number.
    pub(super) fn pop_due(&mut self, now: Instant, into: &mut Vec<Bytes>) -> usize {
        for count in 0..MAX_RECV {
            let Some(first) = self.waiting.first_entry().filter(|first| first.key().0 <= now)
            else {
                return count;
            };
            let message = first.remove();
            self.bytes -= message.len();
            into.push(message);
        }
        MAX_RECV
    }

    /// Returns the time at which the first message is due.
    pub(super) fn first_due(&self) -> Option<Instant> {
        self.waiting.first_key_value().map(|((due, _), _)| *due)
    }

    /// Whether more messages may be read from the inner transport. One more read can exceed the
    /// limits by twice what a single `recv` returns.
    pub(super) fn has_room(&self) -> bool {
        self.waiting.len() < MAX_QUEUED_MESSAGES && self.bytes < MAX_QUEUED_BYTES
    }
}

/// The number of delayed messages at which reading stops. The docs of `Faults::delay` name it.
const MAX_QUEUED_MESSAGES: usize = 8192;
/// The number of delayed bytes at which reading stops. The docs of `Faults::delay` name it.
const MAX_QUEUED_BYTES: usize = 16 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the order in which messages with these delays leave the queue.
    fn order(delivery: Delivery, delays: &[u64]) -> Vec<usize> {
        let (mut queue, now) = (DelayQueue::new(Arc::default(), delivery), Instant::now());
        for (index, delay) in delays.iter().enumerate() {
            queue.push(now, Duration::from_secs(*delay), vec![0; index].into());
        }
        let mut into = Vec::new();
        queue.pop_due(now + Duration::from_secs(1000), &mut into);
        assert_eq!(queue.bytes, 0);
        into.iter().map(Bytes::len).collect()
    }

    #[test]
    fn a_stream_keeps_its_order_whatever_the_delays() {
        assert_eq!(order(Delivery::Stream, &[3, 1, 2, 2]), [0, 1, 2, 3]);
    }

    #[test]
    fn datagrams_overtake() {
        assert_eq!(order(Delivery::Datagram, &[3, 1, 2, 2]), [1, 2, 3, 0]);
    }

    #[test]
    fn it_is_full_of_messages_or_of_bytes() {
        let (mut queue, now) = (DelayQueue::new(Arc::default(), Delivery::Stream), Instant::now());
        let mut fill = |count, message: &'static [u8]| {
            (0..count).for_each(|_| queue.push(now, Duration::ZERO, message.into()));
            let room = queue.has_room();
            while 0 < queue.pop_due(now, &mut Vec::new()) {}
            room
        };
        assert_eq!(
            (fill(MAX_QUEUED_MESSAGES - 1, b""), fill(MAX_QUEUED_MESSAGES, b"")),
            (true, false)
        );
        assert_eq!((fill(15, &[0; 1 << 20]), fill(16, &[0; 1 << 20])), (true, false));
    }
}
