//! Notices a path that drops long packets and passes short ones, as one with a wrong MTU does.
//!
//! Handshakes and probes are short, so such a peer looks healthy. A stream stalls at its first long frame,
//! and so does the one that replaces it. A long datagram is lost however often it is sent.

use std::{
    sync::atomic::{AtomicU32, AtomicUsize, Ordering::Relaxed},
    time::Duration,
};

use rumormill_transport_api::{Delivery, Rate, sync::Mutex};
use tokio::time::Instant;

/// The long frames that a peer has not acked, since it last acked one.
#[derive(Debug, Default)]
pub(crate) struct LongLosses {
    /// The sum of their weights.
    weight: AtomicU32,
    /// The length of a frame whose ack shows that long packets pass; 0 without a loss.
    proving_len: AtomicUsize,
    /// When the ack of the last stream that was counted became overdue.
    last_overdue: Mutex<Option<Instant>>,
}

/// A stream that ends while its ack is overdue.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stuck {
    /// The length of its longest unacked frame.
    pub(crate) len: usize,
    /// When its handshake or its last acked frame got through.
    pub(crate) worked_at: Instant,
    pub(crate) overdue_at: Instant,
}

/// The warnings about all peers together.
pub(crate) const MAX_WARNINGS: Rate = Rate::new(1, Duration::from_secs(60), 8);

impl LongLosses {
    /// Whether the losses are too many for chance.
    pub(crate) fn are_systematic(&self) -> bool {
        self.weight.load(Relaxed) >= SYSTEMATIC_WEIGHT
    }

    /// Whether a stream has carried short packets after the last one got stuck. An outage or a pause stops all
    /// streams to a peer at once, and must count as one loss.
    pub(crate) fn is_new_evidence(&self, stuck: Stuck) -> bool {
        let mut last_overdue = self.last_overdue.lock();
        let is_new = stuck.len > MAX_SHORT_LEN && *last_overdue <= Some(stuck.worked_at);
        if is_new {
            *last_overdue = Some(stuck.overdue_at);
        }
        is_new
    }

    /// Notes that a conn has failed to carry a frame. Returns whether that makes the losses systematic.
    pub(crate) fn on_lost(&self, len: usize, delivery: Delivery) -> bool {
        if len <= MAX_SHORT_LEN || self.are_systematic() {
            return false;
        }
        self.proving_len.fetch_max(len.min(ETHERNET_MTU), Relaxed);
        let weight = match delivery {
            Delivery::Stream => SYSTEMATIC_WEIGHT / 2,
            Delivery::Datagram => 1,
        };
        self.weight.fetch_add(weight, Relaxed);
        self.are_systematic()
    }

    /// Notes an acked frame. Returns whether that ends systematic losses.
    pub(crate) fn on_acked(&self, len: usize) -> bool {
        if !(1..=len).contains(&self.proving_len.load(Relaxed)) {
            return false;
        }
        self.proving_len.store(0, Relaxed);
        self.weight.swap(0, Relaxed) >= SYSTEMATIC_WEIGHT
    }
}

/// The longest frame that fits a packet on any path.
const MAX_SHORT_LEN: usize = 1200;
/// A frame of this length fills a packet on the usual paths.
const ETHERNET_MTU: usize = 1500;
/// Two streams in a row, of which the second has completed its handshake after the first had stalled; or six
/// datagrams, which are also lost by chance.
const SYSTEMATIC_WEIGHT: u32 = 6;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_losses_of_long_frames_in_a_row_are_systematic() {
        let losses = LongLosses::default();
        assert!((0..9).all(|_| !losses.on_lost(MAX_SHORT_LEN, Delivery::Stream)));
        assert!(!losses.on_lost(4000, Delivery::Stream));
        assert!(!losses.on_acked(ETHERNET_MTU), "that was an outage");
        assert!(!losses.on_lost(4000, Delivery::Stream));
        assert!(!losses.on_acked(1300));
        let warnings = [(); 3].map(|()| losses.on_lost(4000, Delivery::Stream));
        assert_eq!(warnings, [true, false, false]);
        assert!(losses.on_acked(4000) && !losses.are_systematic());
        assert_eq!((0..9).position(|_| losses.on_lost(4000, Delivery::Datagram)), Some(5));
    }
}
