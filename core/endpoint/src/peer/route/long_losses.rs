//! Notices a path that drops long packets and passes short ones, as one with a wrong MTU does.
//!
//! Handshakes and probes are short, so such a peer looks healthy. A stream stalls at its first long frame,
//! and so does the one that replaces it. A long datagram is lost however often it is sent.

use std::time::Duration;

use rumormill_primitives::Rate;
use rumormill_transport_api::Delivery;
use tokio::time::Instant;

use crate::link::{ETHERNET_MTU, Stuck};

/// The long frames that a route has not delivered, since it last delivered one.
#[derive(Clone, Debug, Default)]
pub(crate) struct LongLosses {
    /// The sum of their weights.
    weight: u32,
    /// The length of a frame whose ack shows that long packets pass; 0 without a loss.
    proving_len: usize,
    /// When the ack of the last stream that was counted became overdue.
    last_overdue: Option<Instant>,
}

/// The warnings about all peers together.
pub(crate) const MAX_WARNINGS: Rate = Rate::new(1, Duration::from_secs(60), 8);

impl LongLosses {
    pub(crate) fn is_empty(&self) -> bool {
        self.weight == 0
    }

    /// Whether the losses are too many for chance.
    pub(crate) fn are_systematic(&self) -> bool {
        self.weight >= SYSTEMATIC_WEIGHT
    }

    /// Whether a stream has carried short packets after the last one got stuck. An outage or a pause stops all
    /// streams to a peer at once, and must count as one loss.
    pub(crate) fn is_new_evidence(&mut self, stuck: Stuck) -> bool {
        let is_new = stuck.len > MAX_SHORT_LEN && self.last_overdue <= Some(stuck.worked_at);
        if is_new {
            self.last_overdue = Some(stuck.overdue_at);
        }
        is_new
    }

    /// Notes that a conn has failed to carry a frame. Returns whether that makes the losses systematic.
    pub(crate) fn on_lost(&mut self, len: usize, delivery: Delivery) -> bool {
        if len <= MAX_SHORT_LEN || self.are_systematic() {
            return false;
        }
        self.proving_len = self.proving_len.max(len.min(ETHERNET_MTU));
        self.weight += match delivery {
            Delivery::Stream => SYSTEMATIC_WEIGHT / 2,
            Delivery::Datagram => 1,
        };
        self.are_systematic()
    }

    /// Notes that a path probe was lost, which is evidence enough.
    pub(crate) fn on_probe_lost(&mut self) {
        self.weight = SYSTEMATIC_WEIGHT;
        self.proving_len = ETHERNET_MTU;
    }

    /// Notes an acked frame. Returns whether that ends systematic losses.
    pub(crate) fn on_acked(&mut self, len: usize) -> bool {
        if !(1..=len).contains(&self.proving_len) {
            return false;
        }
        self.proving_len = 0;
        std::mem::take(&mut self.weight) >= SYSTEMATIC_WEIGHT
    }
}

/// The longest frame that fits a packet on any path.
pub(super) const MAX_SHORT_LEN: usize = 1200;
/// Two streams in a row, of which the second has completed its handshake after the first had stalled; or six
/// datagrams, which are also lost by chance.
const SYSTEMATIC_WEIGHT: u32 = 6;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_losses_of_long_frames_in_a_row_are_systematic() {
        let mut losses = LongLosses::default();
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
