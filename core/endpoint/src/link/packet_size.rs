//! Decides how large the datagrams of a conn are: only as large as the path keeps proving (RFC 8899). Pure.
//!
//! A conn probes the largest size that the system does not fragment, and keeps it while the path loses less than a
//! fifth of the large packets. Up to that, the loss may be random, and more packets for each message would only
//! meet more of it. quinn lets one later ack explain all losses, so it keeps a size of which every second packet passes.
//!
//! When the size falls, the frames in flight are too long, and need [fragments](crate::frame::fragment).

use rumormill_primitives::backoff_delay;
use tokio::time::{Duration, Instant};
use tracing::debug;

use crate::{ack::AnyAck, frame::Lane};

/// The length of the longest new frame of a conn of datagrams.
#[derive(Debug, Default)]
pub(crate) struct PacketSize {
    safe: usize,
    current: usize,
    /// From when on a large frame has the limit of the system checked; `None` if the size is fixed.
    next_check: Option<Instant>,
    /// The lane, counter and length of the latest probe, until it is acked.
    probe: Option<(Lane, u64, usize)>,
    /// The probes that were lost since a size has last held until its next check.
    lost_probes: u32,
    /// The probes that still have to pass in a row, after losses have ended a size.
    missing_probes: u32,
    /// The acks that would make up for the lost packets, and the length of the shortest of those.
    missing_acks: usize,
    lost_len: usize,
}

impl PacketSize {
    /// Returns a size that never changes.
    pub(crate) fn fixed(size: usize) -> Self {
        Self { safe: size, current: size, ..Self::default() }
    }

    /// Returns a size that begins at `safe`, and follows the path.
    pub(crate) fn probed(safe: usize, now: Instant) -> Self {
        Self { next_check: Some(now), ..Self::fixed(safe) }
    }

    pub(crate) fn safe(&self) -> usize {
        self.safe
    }

    pub(crate) fn current(&self) -> usize {
        self.current
    }

    /// Whether a conn that has more to send than fits a safe packet calls [`check`](Self::check).
    pub(crate) fn is_check_due(&self, now: Instant) -> bool {
        self.next_check.is_some_and(|due| due <= now)
    }

    /// Notes the longest datagram that the system does not fragment. Returns whether to probe that size.
    pub(crate) fn check(&mut self, limit: usize, round_trip: Duration, now: Instant) -> bool {
        if self.probe.take().is_some() {
            self.lost_probes = self.lost_probes.saturating_add(1);
            self.missing_probes = if self.missing_probes > 0 { PROBES_AFTER_LOSSES } else { 0 };
        }
        if limit < self.current {
            self.fall_back("the system would fragment larger ones", now);
        } else if limit == self.current {
            self.lost_probes = 0;
        }
        let first = (2 * round_trip).clamp(MIN_PROBE_INTERVAL, MAX_PROBE_INTERVAL);
        let backoff = backoff_delay(first, MAX_PROBE_INTERVAL, self.lost_probes);
        self.next_check = Some(now + if limit > self.current { backoff } else { CHECK_INTERVAL });
        limit > self.current
    }

    /// Notes the frame with a probe, which is padded to `len`.
    pub(crate) fn on_probe_sent(&mut self, lane: Lane, counter: u64, len: usize) {
        debug!(len, lost = self.lost_probes, "probing a larger packet size");
        self.probe = Some((lane, counter, len));
    }

    /// Uses the size of the probe if this ack of the conn names it, and no further probe has to pass.
    pub(crate) fn on_ack(&mut self, ack: &AnyAck, now: Instant) {
        let named =
            self.probe.take_if(|(lane, counter, _)| *lane == ack.lane() && ack.names(*counter));
        let Some((.., len)) = named else { return };
        self.missing_probes = self.missing_probes.saturating_sub(1);
        self.next_check = Some(now);
        if self.missing_probes == 0 {
            debug!(len, "the path carries larger packets");
            self.current = len;
            self.missing_acks = 0;
            self.next_check = Some(now + CHECK_INTERVAL);
        }
    }

    /// Notes a packet that is acked. It makes up for no longer one, since the path may end between their lengths.
    pub(crate) fn on_passed(&mut self, len: usize) {
        if len >= self.lost_len {
            self.missing_acks = self.missing_acks.saturating_sub(1);
        }
    }

    /// Notes a packet that is lost while `window` bytes may be in flight.
    pub(crate) fn on_lost(&mut self, len: usize, window: usize, now: Instant) {
        if len <= self.safe && self.missing_probes > 0 {
            // Half of the loss that has ended the size shows that its cause was not the size.
            self.missing_acks += 2 * ACKS_PER_LOSS;
            if self.missing_acks >= 2 * MIN_LOSSES * ACKS_PER_LOSS {
                debug!("small packets are lost, too, so one probe suffices");
                *self = Self::probed(self.safe, now);
            }
        }
        if len <= self.safe || len > self.current {
            return;
        }
        self.lost_len = if self.missing_acks == 0 { len } else { self.lost_len.min(len) };
        self.missing_acks += ACKS_PER_LOSS;
        // A full queue drops many packets of a large flight, and they are found only after the acks of the rest.
        if self.missing_acks >= (MIN_LOSSES * ACKS_PER_LOSS).max(window / self.current) {
            self.missing_probes = PROBES_AFTER_LOSSES;
            self.missing_acks = 0;
            self.lost_len = 0;
            self.fall_back("too many larger ones are lost", now);
        }
    }

    fn fall_back(&mut self, reason: &str, now: Instant) {
        debug!(from = self.current, to = self.safe, reason, "using small packets");
        self.current = self.safe;
        self.next_check = Some(now);
    }
}

const ACKS_PER_LOSS: usize = 4;
const MIN_LOSSES: usize = 4;
/// They pass in two of three attempts at 5 % loss, and in one of 256 if half of the large packets are lost.
const PROBES_AFTER_LOSSES: u32 = 8;
/// How often a conn that sends large packets asks whether the system has learned of a narrower path.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The time after a lost probe doubles from two round trips, within these bounds.
const MIN_PROBE_INTERVAL: Duration = Duration::from_millis(25);
const MAX_PROBE_INTERVAL: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ack::RangeAck;

    /// Sends a probe, and gets an ack of this frame. Returns the size.
    fn probe(size: &mut PacketSize, lane: Lane, counter: u64) -> usize {
        assert!(size.check(1472, Duration::ZERO, Instant::now()));
        size.on_probe_sent(Lane::Urgent, 7, 1472);
        size.on_ack(&AnyAck::Ranges(RangeAck::new(lane, counter)), Instant::now());
        size.current()
    }

    #[test]
    fn one_acked_probe_raises_the_size_and_after_losses_eight_in_a_row_do() {
        let mut size = PacketSize::probed(1200, Instant::now());
        let acks = [(Lane::Bulk, 7), (Lane::Urgent, 99), (Lane::Urgent, 7)];
        assert_eq!(acks.map(|(lane, counter)| probe(&mut size, lane, counter)), [1200, 1200, 1472]);
        (0..4).for_each(|_| size.on_lost(1472, 0, Instant::now()));
        let mut acked = [7; 7].into_iter().chain([99]).chain([7; 8]);
        assert_eq!(acked.position(|ack| probe(&mut size, Lane::Urgent, ack) > 1200), Some(15));
    }

    #[test]
    fn losses_end_a_size_unless_enough_packets_of_their_length_pass() {
        for (lost_len, passed_len, passed, window, expected) in [
            (1200, 100, 0, 0, 1472),
            (1400, 1400, 4, 0, 1472),
            (1400, 1400, 3, 0, 1200),
            (1400, 1399, 99, 0, 1200),
            (1400, 1400, 0, 1 << 20, 1472),
        ] {
            let mut size = PacketSize::probed(1200, Instant::now());
            probe(&mut size, Lane::Urgent, 7);
            for _ in 0..50 {
                size.on_lost(lost_len, window, Instant::now());
                (0..passed).for_each(|_| size.on_passed(passed_len));
            }
            assert_eq!(size.current(), expected, "{lost_len} {passed_len} {passed} {window}");
        }
    }
}
