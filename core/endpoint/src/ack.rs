//! Selective acks: a receiver reports which frames have arrived.
//!
//! From them the sender detects a dead conn, and knows which frames may be lost with it.
//!
//! Without acks, a connection that delivers nothing looks like one that works: TCP takes minutes to
//! notice, and UDP never does. A node that cannot take more messages still sends acks, so
//! backpressure is not mistaken for silence.

mod any;
mod ranges;

use bytes::{Buf, Bytes};
use rumormill_transport_api::Delivery;
use tokio::time::{Duration, Instant};

pub(crate) use self::any::AnyAck;
pub use self::ranges::RangeAck;
use crate::frame::{
    ACK_LEN, Class, Lane, Malformed, PAYLOAD_HEAD, encoded_payloads::EncodedPayloads,
};

/// Which frames of one lane have arrived over a conn.
// Complete: the wire format fixes its fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ack {
    /// The lane.
    pub lane: Lane,
    /// The highest counter that has arrived.
    pub highest: u64,
    /// Which of the 64 counters below it have arrived: bit 0 stands for the next lower one.
    pub seen: u64,
}

impl Ack {
    /// Returns the contents of a payload of kind [`Kind::Echo`](crate::frame::Kind::Echo).
    pub fn encode(&self) -> Bytes {
        Bytes::copy_from_slice(&self.to_bytes())
    }

    fn to_bytes(self) -> [u8; ACK_LEN] {
        let mut bytes = [self.lane.byte(); ACK_LEN];
        bytes[1..9].copy_from_slice(&self.highest.to_be_bytes());
        bytes[9..].copy_from_slice(&self.seen.to_be_bytes());
        bytes
    }

    /// Reads an encoded ack.
    ///
    /// # Errors
    /// [`Malformed`].
    pub fn parse(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut rest = bytes;
        let ack = Self {
            lane: Lane::of(rest.try_get_u8()?)?,
            highest: rest.try_get_u64()?,
            seen: rest.try_get_u64()?,
        };
        if rest.is_empty() { Ok(ack) } else { Err(Malformed::Unknown) }
    }

    /// Reads an ack that may be followed by the time at which its highest frame has arrived.
    pub(crate) fn parse_timed(bytes: &[u8]) -> Result<(Self, Option<u32>), Malformed> {
        match bytes.split_last_chunk() {
            Some((ack, time)) if ack.len() == ACK_LEN => {
                Ok((Self::parse(ack)?, Some(u32::from_be_bytes(*time))))
            }
            _ => Ok((Self::parse(bytes)?, None)),
        }
    }

    /// Whether the frame with this counter has arrived. Counters too far below the highest one
    /// count as arrived: earlier acks have reported on them.
    pub fn acks(&self, counter: u64) -> bool {
        match self.highest.checked_sub(counter) {
            None => false,
            Some(0) => true,
            Some(below @ 1..=64) => self.seen >> (below - 1) & 1 == 1,
            Some(_) => true,
        }
    }

    fn mark(&mut self, counter: u64) {
        match counter.checked_sub(self.highest) {
            Some(0) => (),
            Some(above) => {
                let shifted = self.seen.checked_shl(u32::try_from(above).unwrap_or(64));
                let before = 1_u64.checked_shl(u32::try_from(above - 1).unwrap_or(64));
                self.seen = shifted.unwrap_or(0) | before.unwrap_or(0);
                self.highest = counter;
            }
            None => {
                let below = u32::try_from(self.highest - counter - 1).unwrap_or(64);
                self.seen |= 1_u64.checked_shl(below).unwrap_or(0);
            }
        }
    }
}

/// How urgently a frame has to be acked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AckUrgency {
    /// Not at all: the frame has no message, or it carries an ack itself over datagrams.
    No,
    /// With the next frame: it carries an ack itself, so its sender does not wait for another.
    Late,
    /// Within [`MAX_ACK_DELAY`], or with the next frame.
    Soon,
    /// Like `Soon`, for a frame that was received before. Over datagrams an attacker can replay it,
    /// so it is no sign of activity.
    Again,
    /// At once, in a frame of its own if necessary.
    Now,
}

/// The frames that have arrived over a conn, and the acks that were not sent yet.
#[derive(Debug)]
pub(crate) struct PendingAcks {
    lanes: [Option<AnyAck>; 3],
    has_ranges: bool,
    /// When the conn was opened, and when the highest frame of each lane has arrived.
    opened: Instant,
    arrived: [Instant; 3],
    is_pending: [bool; 3],
    since: Option<Instant>,
    frames: usize,
    bytes: usize,
    is_due: bool,
    /// When a frame arrived or was delivered that did not only carry acks.
    last_activity: Instant,
    last_received: Instant,
    /// The bytes of the last frames that arrived right after each other.
    burst: usize,
    last_busy: Instant,
    /// When the peer has last shown that it has more to send than the conn carries.
    last_backlog: Option<Instant>,
}

impl PendingAcks {
    pub(crate) fn new(delivery: Delivery, now: Instant) -> Self {
        Self {
            lanes: Default::default(),
            has_ranges: delivery == Delivery::Datagram,
            opened: now,
            arrived: [now; 3],
            is_pending: [false; 3],
            since: None,
            frames: 0,
            bytes: 0,
            is_due: false,
            last_activity: now,
            last_received: now,
            burst: 0,
            last_busy: now,
            last_backlog: None,
        }
    }

    /// Notes a received frame. Returns whether an ack has become due now.
    pub(crate) fn on_received(
        &mut self,
        lane: Lane,
        counter: u64,
        len: usize,
        urgency: AckUrgency,
        now: Instant,
    ) -> bool {
        let ack = self.lanes[lane as usize].get_or_insert_with(|| {
            if self.has_ranges {
                AnyAck::Ranges(RangeAck::new(lane, counter))
            } else {
                AnyAck::Bitmap(Ack { lane, highest: counter, seen: 0 })
            }
        });
        ack.mark(counter);
        if ack.highest() == counter {
            self.arrived[lane as usize] = now;
        }
        if urgency != AckUrgency::Again {
            let is_following = now - self.last_received < MAX_BUSY_INTERVAL;
            self.burst = len.saturating_add(if is_following { self.burst } else { 0 });
            if self.burst >= MIN_BUSY_BYTES {
                self.last_busy = now;
            }
            self.last_received = now;
        }
        if urgency == AckUrgency::No {
            return false;
        }
        if urgency != AckUrgency::Again {
            self.last_activity = now;
        }
        self.is_pending[lane as usize] = true;
        if urgency != AckUrgency::Late {
            self.since.get_or_insert(now);
        }
        self.frames += 1;
        self.bytes += len;
        let was_due = self.is_due;
        self.is_due |= urgency == AckUrgency::Now
            || self.frames >= MAX_UNACKED_FRAMES
            || self.bytes >= MAX_UNACKED_BYTES;
        self.is_due && !was_due
    }

    /// Whether the frame with this counter has arrived over the conn.
    pub(crate) fn has(&self, lane: Lane, counter: u64) -> bool {
        self.lanes[lane as usize].as_ref().is_some_and(|ack| ack.acks(counter))
    }

    /// Whether a frame with a higher counter has arrived over the conn.
    pub(crate) fn has_later(&self, lane: Lane, counter: u64) -> bool {
        self.lanes[lane as usize].as_ref().is_some_and(|ack| ack.highest() > counter)
    }

    /// Returns when an ack becomes due, unless one is due already.
    pub(crate) fn due(&self) -> Option<Instant> {
        self.since.filter(|_| !self.is_due).map(|since| since + MAX_ACK_DELAY)
    }

    /// Makes the pending acks due now. Returns whether there are any.
    pub(crate) fn make_due(&mut self) -> bool {
        self.is_due = self.is_pending.contains(&true);
        self.is_due
    }

    /// Repeats all acks, to show that this side is alive: received messages were not taken yet, or a
    /// long frame is arriving, so the conn is not idle.
    pub(crate) fn repeat_all(&mut self, now: Instant) {
        if self.lanes.iter().all(Option::is_none) {
            // No frame has this counter.
            self.lanes[Lane::Urgent as usize] =
                Some(AnyAck::Bitmap(Ack { lane: Lane::Urgent, highest: 0, seen: 0 }));
        }
        self.last_activity = now;
        for (lane, is_pending) in self.lanes.iter().zip(&mut self.is_pending) {
            *is_pending |= lane.is_some();
        }
        self.is_due = true;
    }

    /// Notes that a part of a long frame has arrived. The peer's acks are behind it.
    pub(crate) fn on_progress(&mut self, now: Instant) {
        self.last_backlog = Some(now);
        self.repeat_all(now);
    }

    /// Notes a frame behind which the peer has more.
    pub(crate) fn on_backlog(&mut self, now: Instant) {
        self.last_backlog = Some(now);
    }

    /// Notes a frame behind which the peer's acks may be queued.
    pub(crate) fn on_busy(&mut self, now: Instant) {
        self.last_busy = now;
    }

    pub(crate) fn last_backlog(&self) -> Option<Instant> {
        self.last_backlog
    }

    /// Whether a frame has arrived since the last acks were sent.
    pub(crate) fn has_new(&self) -> bool {
        self.frames > 0
    }

    pub(crate) fn is_due(&self) -> bool {
        self.is_due
    }

    pub(crate) fn last_activity(&self) -> Instant {
        self.last_activity
    }

    /// Returns when a frame arrived last that was not received before.
    pub(crate) fn last_received(&self) -> Instant {
        self.last_received
    }

    /// Returns when the conn was opened, or acks were last likely to be queued behind other frames: much arrived in
    /// a row, or the peer had a backlog. Its window lets that go on only while it gets this side's acks.
    pub(crate) fn last_busy(&self) -> Instant {
        self.last_backlog.map_or(self.last_busy, |backlog| backlog.max(self.last_busy))
    }

    /// Returns the room that the pending acks need in a frame.
    pub(crate) fn max_len(&self) -> usize {
        let pending =
            self.lanes.iter().flatten().filter(|ack| self.is_pending[ack.lane() as usize]);
        pending.map(|ack| PAYLOAD_HEAD + ack.max_len()).sum()
    }

    /// Appends the pending acks to a frame with payloads of `class`. Returns whether there were
    /// any.
    pub(crate) fn take(&mut self, class: Class, into: &mut EncodedPayloads) -> bool {
        let before = into.count();
        for ack in self.lanes.iter_mut().flatten() {
            let lane = ack.lane() as usize;
            if std::mem::take(&mut self.is_pending[lane]) {
                let arrival = (self.arrived[lane] - self.opened).as_millis() as u32;
                ack.put(arrival, class, into);
            }
        }
        self.since = None;
        self.frames = 0;
        self.bytes = 0;
        self.is_due = false;
        before < into.count()
    }
}

/// How long an ack waits for a frame to go with.
pub(crate) const MAX_ACK_DELAY: Duration = Duration::from_millis(250);
/// The frames and bytes after which an ack is due. An [`Ack`] must have more bits than this has
/// frames.
const MAX_UNACKED_FRAMES: usize = 32;
const MAX_UNACKED_BYTES: usize = 512 << 10;
/// A link of 128 kbit/s delivers queued frames that are shorter than this within that interval.
const MIN_BUSY_BYTES: usize = 1 << 10;
const MAX_BUSY_INTERVAL: Duration = Duration::from_millis(65);

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn an_ack_agrees_with_a_set_of_received_counters() {
        let mut state = 7_u64;
        for _ in 0..200 {
            let mut ack: Option<Ack> = None;
            let mut seen = BTreeSet::new();
            for at in 1..300_u64 {
                // Knuth's linear congruential generator (MMIX).
                state = state
                    .wrapping_mul(6_364_136_223_846_793_005)
                    .wrapping_add(1_442_695_040_888_963_407);
                let counter = at + (state >> 33) % 90;
                let lane = Lane::Bulk;
                ack.get_or_insert(Ack { lane, highest: counter, seen: 0 }).mark(counter);
                seen.insert(counter);
            }
            let ack = ack.expect("it was marked");
            assert_eq!(Some(&ack.highest), seen.last());
            for counter in ack.highest - 64..ack.highest + 99 {
                assert_eq!(ack.acks(counter), seen.contains(&counter), "{counter} {ack:?}");
            }
            assert_eq!(Ack::parse(&ack.encode()), Ok(ack));
        }
    }

    #[test]
    fn lowest_and_highest_counters_are_acked() {
        let mut ack = Ack { lane: Lane::Urgent, highest: 0, seen: 0 };
        for counter in [u64::MAX, 0, 1, u64::MAX - 1, u64::MAX] {
            ack.mark(counter);
            assert!(ack.acks(counter));
        }
        assert_eq!((ack.highest, ack.seen), (u64::MAX, 1));
    }

    #[test]
    fn pieces_and_noise_are_errors() {
        let bytes = Ack { lane: Lane::Heavy, highest: 5, seen: 6 }.encode();
        for len in 0..bytes.len() {
            assert!(Ack::parse(&bytes[..len]).is_err());
        }
        assert!(Ack::parse(&[bytes.as_ref(), &[0]].concat()).is_err());
        assert!(Ack::parse(&[&[3], &bytes[1..]].concat()).is_err(), "there is no such lane");
    }

    #[tokio::test(start_paused = true)]
    async fn an_ack_is_due_after_a_delay_or_many_frames() {
        let now = Instant::now();
        let mut pending = PendingAcks::new(Delivery::Stream, now);
        assert!(!pending.on_received(Lane::Bulk, 1, 10, AckUrgency::No, now));
        assert_eq!((pending.due(), pending.make_due()), (None, false));
        assert!(!pending.on_received(Lane::Bulk, 2, 10, AckUrgency::Soon, now));
        assert_eq!(pending.due(), Some(now + MAX_ACK_DELAY));
        assert!(pending.on_received(Lane::Bulk, 3, 10, AckUrgency::Now, now), "at once");
        assert!(!pending.on_received(Lane::Bulk, 4, 10, AckUrgency::Now, now), "it is due already");
        let mut payloads = EncodedPayloads::default();
        pending.take(Class::Bulk, &mut payloads);
        assert_eq!(payloads.count(), 1, "frames of one lane have arrived");
        let (ack, _) = Ack::parse_timed(&payloads.pop().unwrap().bytes).unwrap();
        assert_eq!(ack, Ack { lane: Lane::Bulk, highest: 4, seen: 7 });
        assert_eq!((pending.due(), pending.is_due()), (None, false));
        assert!(!pending.on_received(Lane::Urgent, 1, 10, AckUrgency::Late, now));
        assert_eq!(
            (pending.due(), pending.is_due()),
            (None, false),
            "it goes with the next message,"
        );
        assert!(pending.make_due(), "or with the close");
        pending.take(Class::Bulk, &mut payloads);
        let more =
            (5..).take_while(|at| !pending.on_received(Lane::Bulk, *at, 1, AckUrgency::Soon, now));
        assert_eq!(more.count() + 1, MAX_UNACKED_FRAMES);
    }
}
