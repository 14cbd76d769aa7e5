//! Decides how large the datagrams of a conn are: only as large as the path has proved (RFC 8899). Pure.
//!
//! | event | consequence |
//! |---|---|
//! | the conn has more to send than fits a safe packet | It probes the largest size that the system does not fragment. |
//! | that probe is acked | The conn uses that size. |
//! | it is not | Nothing, since it is no [sent frame](super::sent_frames). The next probe waits longer. |
//! | a large frame is lost, and no later one of its length is acked | The conn returns to the safe size. |
//! | the system begins to fragment that size | The same. |
//!
//! A loss by chance may look like a narrower path. That costs one probe, so no rule tells the two apart.
//!
//! The frames in flight are then too long, and need [fragments](crate::frame::fragment). So a conn to a peer without
//! that feature keeps to the safe size.

use rumormill_transport_api::backoff_delay;
use tokio::time::{Duration, Instant};
use tracing::debug;

use crate::{ack::AnyAck, frame::Lane};

/// The length of the longest new frame of a conn of datagrams.
#[derive(Debug)]
pub(crate) struct PacketSize {
    safe: usize,
    current: usize,
    /// From when on a large frame has the limit of the system checked; `None` if the size is fixed.
    next_check: Option<Instant>,
    /// The latest probe, until it is acked.
    probe: Option<Probe>,
    /// The probes since one was acked.
    probes: u32,
    /// The latest packet beyond the safe size that is acked.
    passed: Option<Packet>,
}

/// A datagram that was sent.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Packet {
    pub(crate) len: usize,
    pub(crate) sent: Instant,
}

#[derive(Debug)]
struct Probe {
    lane: Lane,
    counter: u64,
    packet: Packet,
}

impl PacketSize {
    /// Returns a size that never changes.
    pub(crate) fn fixed(size: usize) -> Self {
        Self { safe: size, current: size, next_check: None, probe: None, probes: 0, passed: None }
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
    pub(crate) fn check(&mut self, limit: usize, now: Instant) -> bool {
        self.next_check = Some(now + CHECK_INTERVAL);
        // The system may have sent that probe in fragments.
        self.probe.take_if(|probe| probe.packet.len > limit);
        if limit < self.current {
            self.reset("the system would fragment them", now);
        }
        limit > self.current
    }

    /// Notes the frame with a probe, which is padded to the length of `packet`.
    pub(crate) fn on_probe_sent(
        &mut self,
        lane: Lane,
        counter: u64,
        packet: Packet,
        round_trip: Duration,
    ) {
        debug_assert!(packet.len > self.current);
        debug!(len = packet.len, earlier = self.probes, "probing a larger packet size");
        let first = (2 * round_trip).clamp(MIN_PROBE_INTERVAL, MAX_PROBE_INTERVAL);
        self.next_check = Some(packet.sent + backoff_delay(first, MAX_PROBE_INTERVAL, self.probes));
        self.probes = self.probes.saturating_add(1);
        self.probe = Some(Probe { lane, counter, packet });
    }

    /// Uses the size of the probe if this ack of the conn names it.
    pub(crate) fn on_ack(&mut self, ack: &AnyAck, now: Instant) {
        let is_named = |probe: &mut Probe| probe.lane == ack.lane() && ack.names(probe.counter);
        let Some(Probe { packet, .. }) = self.probe.take_if(is_named) else { return };
        debug!(len = packet.len, "the path carries larger packets");
        self.current = packet.len;
        self.probes = 0;
        self.next_check = Some(now + CHECK_INTERVAL);
        self.on_passed(packet);
    }

    /// Notes a packet that is acked.
    pub(crate) fn on_passed(&mut self, packet: Packet) {
        let is_later = |passed: Packet| (packet.sent, packet.len) > (passed.sent, passed.len);
        if packet.len > self.safe && self.passed.is_none_or(is_later) {
            self.passed = Some(packet);
        }
    }

    /// Whether a packet may be missing because the path has become too narrow for it.
    pub(crate) fn may_be_too_long(&self, packet: Packet) -> bool {
        let refutes = |passed: Packet| passed.sent >= packet.sent && passed.len >= packet.len;
        self.next_check.is_some() && packet.len > self.safe && !self.passed.is_some_and(refutes)
    }

    /// Notes a packet that is lost.
    pub(crate) fn on_lost(&mut self, packet: Packet, now: Instant) {
        if packet.len <= self.current && self.may_be_too_long(packet) {
            self.reset("a large packet is lost", now);
        }
    }

    fn reset(&mut self, reason: &str, now: Instant) {
        if self.current > self.safe {
            debug!(from = self.current, to = self.safe, reason, "returning to small packets");
            self.current = self.safe;
            self.next_check = Some(now);
        }
    }
}

/// How often a conn that sends large packets asks whether the system has learned of a narrower path.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The time between two probes doubles from two round trips, within these bounds.
const MIN_PROBE_INTERVAL: Duration = Duration::from_millis(25);
const MAX_PROBE_INTERVAL: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ack::RangeAck;

    const MS: Duration = Duration::from_millis(1);

    fn ack(lane: Lane, counter: u64) -> AnyAck {
        AnyAck::Ranges(RangeAck::new(lane, counter))
    }

    fn probing(now: Instant) -> PacketSize {
        let mut size = PacketSize::probed(1200, now);
        assert!(size.check(1472, now));
        size.on_probe_sent(Lane::Urgent, 7, Packet { len: 1472, sent: now }, MS);
        size
    }

    #[test]
    fn only_the_ack_of_the_probe_raises_the_size() {
        let now = Instant::now();
        let mut size = probing(now);
        for (lane, counter, expected) in
            [(Lane::Bulk, 7, 1200), (Lane::Urgent, 99, 1200), (Lane::Urgent, 7, 1472)]
        {
            size.on_ack(&ack(lane, counter), now);
            assert_eq!(size.current(), expected, "{lane:?} {counter}");
        }
    }

    #[test]
    fn a_size_that_the_system_fragments_is_not_used() {
        let now = Instant::now();
        for is_acked_before in [true, false] {
            let mut size = probing(now);
            if is_acked_before {
                size.on_ack(&ack(Lane::Urgent, 7), now);
            }
            assert!(!size.check(1200, now));
            size.on_ack(&ack(Lane::Urgent, 7), now);
            assert_eq!(size.current(), 1200);
        }
    }

    #[test]
    fn a_loss_resets_the_size_unless_a_later_packet_of_its_length_has_passed() {
        let now = Instant::now();
        for (lost_len, passed_len, passed_after, expected) in [
            (1200, 100, 3, 1472),
            (1400, 1400, 3, 1472),
            (1400, 1399, 3, 1200),
            (1400, 1472, 1, 1200),
        ] {
            let mut size = probing(now);
            size.on_ack(&ack(Lane::Urgent, 7), now);
            size.on_passed(Packet { len: passed_len, sent: now + passed_after * MS });
            size.on_lost(Packet { len: lost_len, sent: now + 2 * MS }, now);
            assert_eq!(size.current(), expected, "{lost_len} {passed_len} {passed_after}");
        }
    }
}
