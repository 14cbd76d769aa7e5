//! The configuration of faults.

use std::time::Duration;

use rumormill_transport_api::{Caps, Delivery};

/// The faults of the conns of a [`Faulty`](crate::Faulty) transport. By default there are none.
///
/// Shares are between 0 and 1. Lower values mean never, higher ones always. A message suffers at
/// most one of cut, drop, duplicate and reorder, which are drawn in this order: of the messages
/// that are not dropped, the share `duplicate` arrives twice.
///
/// Later versions may add fields, so build it from another value: `Faults { field, ..base }`.
// Complete: programs build it with `..base`, which `#[non_exhaustive]` forbids.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Faults {
    /// The seed of all random numbers: see [`Faulty`](crate::Faulty).
    pub seed: u64,
    /// The share of messages that are dropped.
    pub drop: f64,
    /// The share of messages that arrive twice, the copy directly after the original.
    pub duplicate: f64,
    /// The share of messages that swap places with the next one.
    ///
    /// A message that overtakes another is not held back itself, so even a share of 1 swaps pairs.
    /// A message keeps its place if no other overtakes it: a reader holds it for 5 ms or until the
    /// peer's end, and a writer does not hold the last message of a batch.
    pub reorder: f64,
    /// The delay of each message and of the end of the conn, at most a day.
    ///
    /// The delay starts when the reader, while it is called, receives the message from the inner
    /// transport. A reader holds up to 8,192 messages or 16 MiB and then stops reading. Then the
    /// backpressure or loss of the inner transport sets in, so a delay limits the throughput.
    pub delay: Duration,
    /// The maximum random addition to the delay of a message, at most a day. On a stream no message
    /// arrives before one that was sent earlier. On datagrams it may.
    pub jitter: Duration,
    /// The probability, at each message of either half, that the conn is cut there. Earlier
    /// messages pass, and this and all later ones are lost.
    pub cut: f64,
    /// The number of messages that each half lets pass, including dropped ones. It cuts the conn at
    /// the next one.
    pub cut_after: Option<u64>,
}

impl Faults {
    /// Returns the capabilities with these faults. A stream that may lose, repeat or reorder
    /// messages becomes a datagram transport.
    pub(super) fn caps(&self, inner: Caps) -> Caps {
        let unreliable = [self.drop, self.duplicate, self.reorder].iter().any(|share| *share > 0.0);
        let delivery = if unreliable { Delivery::Datagram } else { inner.delivery };
        Caps { delivery, ..inner }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn delivery(faults: Faults) -> Delivery {
        faults.caps(Caps::STREAM).delivery
    }

    #[test]
    fn a_stream_that_is_late_or_cut_is_a_stream() {
        let late = Duration::from_millis(1);
        let faults = Faults { delay: late, jitter: late, cut: 1.0, ..Faults::default() };
        assert_eq!(delivery(faults), Delivery::Stream);
    }

    #[test]
    fn a_stream_that_loses_repeats_or_reorders_is_none() {
        let none = Faults::default();
        assert_eq!(delivery(Faults { drop: 0.1, ..none }), Delivery::Datagram);
        assert_eq!(delivery(Faults { duplicate: 0.1, ..none }), Delivery::Datagram);
        assert_eq!(delivery(Faults { reorder: 0.1, ..none }), Delivery::Datagram);
    }
}
