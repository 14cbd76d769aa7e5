//! Acks that name ranges of counters, for datagrams.
//!
//! As with TCP's selective acks (RFC 2018), they have the ranges that have grown last. So every frame is reported soon
//! after it arrives, however many gaps there are. Some gaps never close, since their frames took another conn.

use std::iter::once;

use bytes::{Buf, BufMut};

use crate::frame::{Lane, Malformed};

/// Frames of one lane that have arrived over a conn. It says nothing of the others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangeAck {
    pub(super) lane: Lane,
    /// The range with the highest counter.
    top: Range,
    /// The one that has grown last is at the end.
    lower: Vec<Range>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Range {
    first: u64,
    last: u64,
    /// How many acks have had it since it has grown.
    reports: u8,
}

impl RangeAck {
    /// Reads an encoded ack, and the time at which its highest frame has arrived.
    ///
    /// # Errors
    /// [`Malformed`].
    pub fn parse(mut rest: &[u8]) -> Result<(Self, u32), Malformed> {
        let lane = Lane::of(rest.try_get_u8()? ^ FLAG)?;
        let highest = rest.try_get_u64()?;
        let arrival = rest.try_get_u32()?;
        let range = |to_last: u16, to_first: u16| {
            let first = highest.checked_sub(to_first.into()).filter(|_| to_first >= to_last);
            first
                .map(|first| Range::new(first, highest - u64::from(to_last)))
                .ok_or(Malformed::Unknown)
        };
        let mut ack = Self { lane, top: range(0, rest.try_get_u16()?)?, lower: Vec::new() };
        while !rest.is_empty() {
            if ack.lower.len() == MAX_LOWER {
                return Err(Malformed::Crowded);
            }
            ack.lower.push(range(rest.try_get_u16()?, rest.try_get_u16()?)?);
        }
        Ok((ack, arrival))
    }

    /// Writes the contents of a payload of kind [`Echo`](crate::frame::Kind::Echo).
    pub fn encode(&self, arrival: u32, into: &mut impl BufMut) {
        let distance = |counter| u16::try_from(self.highest() - counter).unwrap_or(u16::MAX);
        into.put_u8(self.lane.byte() | FLAG);
        into.put_u64(self.highest());
        into.put_u32(arrival);
        into.put_u16(distance(self.top.first));
        for range in &self.lower {
            into.put_u16(distance(range.last));
            into.put_u16(distance(range.first));
        }
    }

    pub(crate) fn new(lane: Lane, counter: u64) -> Self {
        Self { lane, top: Range::new(counter, counter), lower: Vec::new() }
    }

    pub(super) fn is_encoded_in(bytes: &[u8]) -> bool {
        bytes.first().is_some_and(|first| first & FLAG != 0)
    }

    pub(super) fn encoded_len(&self) -> usize {
        MIN_LEN + RANGE_LEN * self.lower.len()
    }

    pub(super) fn highest(&self) -> u64 {
        self.top.last
    }

    pub(super) fn acks(&self, counter: u64) -> bool {
        once(&self.top)
            .chain(&self.lower)
            .any(|range| (range.first..=range.last).contains(&counter))
    }

    /// Adds a frame that has arrived.
    pub(super) fn mark(&mut self, counter: u64) {
        let mut grown = Range::new(counter, counter);
        self.lower.retain(|range| !grown.absorb(*range));
        if !self.top.absorb(grown) {
            if grown.last > self.top.last {
                std::mem::swap(&mut grown, &mut self.top);
            }
            if self.lower.len() == MAX_LOWER {
                self.lower.remove(0);
            }
            self.lower.push(grown);
        }
        // The distance of any other range could not be encoded.
        self.lower.retain(|range| self.top.last - range.last <= u16::MAX.into());
    }

    /// Forgets the ranges that the peer has most likely learned by now.
    pub(super) fn on_sent(&mut self) {
        self.lower.iter_mut().for_each(|range| range.reports += 1);
        self.lower.retain(|range| range.reports < MAX_REPORTS);
    }
}

impl Range {
    fn new(first: u64, last: u64) -> Self {
        Self { first, last, reports: 0 }
    }

    /// Adds `other` and returns true, unless there is a gap between them.
    fn absorb(&mut self, other: Self) -> bool {
        let touches = other.first <= self.last.saturating_add(1)
            && self.first <= other.last.saturating_add(1);
        if touches {
            *self = Self::new(self.first.min(other.first), self.last.max(other.last));
        }
        touches
    }
}

/// The bit beside the lane that tells this ack from a bitmap.
const FLAG: u8 = 0x80;
const MIN_LEN: usize = 15;
const RANGE_LEN: usize = 4;
/// The ranges below the highest one. A further one displaces the oldest, whose frames may then be sent once more.
const MAX_LOWER: usize = 32;
/// The acks of all lanes fit the smallest datagram that a node uses.
pub(super) const MAX_LEN: usize = MIN_LEN + RANGE_LEN * MAX_LOWER;
const MAX_REPORTS: u8 = 16;

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use rand::{RngExt, SeedableRng, rngs::StdRng};

    use super::*;

    fn encoded(ack: &RangeAck) -> Vec<u8> {
        let mut bytes = Vec::new();
        ack.encode(5, &mut bytes);
        assert_eq!(bytes.len(), ack.encoded_len());
        bytes
    }

    #[test]
    fn an_ack_has_the_latest_frame_and_none_that_is_missing() {
        let mut rng = StdRng::seed_from_u64(7);
        for spread in [3, 50, 7000] {
            let mut ack = RangeAck::new(Lane::Bulk, 1);
            let mut arrived = BTreeSet::from([1]);
            for step in 0..2000 {
                let counter = step + step / 500 * 70_000 + rng.random_range(0..spread);
                ack.mark(counter);
                arrived.insert(counter);
                let (read, _) = RangeAck::parse(&encoded(&ack)).unwrap();
                assert!(read.acks(counter), "{counter} {read:?}");
                for range in once(&read.top).chain(&read.lower) {
                    assert!(
                        (range.first..=range.last).all(|it| arrived.contains(&it)),
                        "{range:?}"
                    );
                }
            }
        }
    }

    #[test]
    fn a_gap_that_never_closes_lengthens_only_a_few_acks() {
        let mut ack = RangeAck::new(Lane::Bulk, 1);
        (3..5000).for_each(|counter| ack.mark(counter));
        assert!(ack.acks(1) && !ack.acks(2));
        (0..MAX_REPORTS).for_each(|_| ack.on_sent());
        assert!(ack.acks(3) && encoded(&ack).len() <= crate::frame::ACK_LEN);
    }

    #[test]
    fn the_documented_vector_is_current_and_its_variations_are_malformed() {
        let mut ack = RangeAck::new(Lane::Bulk, 1);
        (2..=300).filter(|counter| *counter != 100).for_each(|counter| ack.mark(counter));
        let bytes = encoded(&ack);
        for tail in [&[0][..], &[0, 2, 0, 1], &[0, 0, 2, 0], &[0; RANGE_LEN * MAX_LOWER]] {
            assert!(RangeAck::parse(&[&bytes, tail].concat()).is_err(), "{tail:?}");
        }
        let hex: Vec<_> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        let row = format!("range-ack: {}", hex.concat());
        assert!(include_str!("../../../../docs/reference/wire.md").contains(&row), "{row}");
    }
}
