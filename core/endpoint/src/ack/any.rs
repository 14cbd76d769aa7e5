//! An ack in either of its formats.

use super::{
    Ack,
    ranges::{self, RangeAck},
};
use crate::frame::{ACK_LEN, Class, Kind, Lane, Malformed, encoded_payloads::EncodedPayloads};

#[derive(Clone, Debug)]
pub(crate) enum AnyAck {
    /// Made for a stream. A frame that is handed over may carry it on in datagrams.
    Bitmap(Ack),
    /// Made for datagrams.
    Ranges(RangeAck),
}

impl AnyAck {
    /// Reads an ack, and the time at which its highest frame has arrived if it has one.
    pub(crate) fn parse(bytes: &[u8]) -> Result<(Self, Option<u32>), Malformed> {
        if RangeAck::is_encoded_in(bytes) {
            let (ack, arrival) = RangeAck::parse(bytes)?;
            // Only the lanes that have a window measure with it.
            let arrival = (ack.lane != Lane::Urgent).then_some(arrival);
            Ok((Self::Ranges(ack), arrival))
        } else {
            Ack::parse_timed(bytes).map(|(ack, arrival)| (Self::Bitmap(ack), arrival))
        }
    }

    pub(crate) fn lane(&self) -> Lane {
        match self {
            Self::Bitmap(ack) => ack.lane,
            Self::Ranges(ack) => ack.lane,
        }
    }

    pub(crate) fn highest(&self) -> u64 {
        match self {
            Self::Bitmap(ack) => ack.highest,
            Self::Ranges(ack) => ack.highest(),
        }
    }

    /// Whether the frame with this counter has arrived, or is [too far back](Self::is_far_back) to tell.
    pub(crate) fn acks(&self, counter: u64) -> bool {
        match self {
            Self::Bitmap(ack) => ack.acks(counter),
            Self::Ranges(ack) => ack.acks(counter),
        }
    }

    /// Whether the ack itself reports that the frame with this counter has arrived.
    pub(crate) fn names(&self, counter: u64) -> bool {
        self.acks(counter) && !self.is_far_back(counter)
    }

    /// Whether a counter is below a bitmap. Only a stream is sure to have delivered that frame.
    fn is_far_back(&self, counter: u64) -> bool {
        matches!(self, Self::Bitmap(ack) if ack.highest.saturating_sub(counter) > u64::BITS.into())
    }

    pub(super) fn mark(&mut self, counter: u64) {
        match self {
            Self::Bitmap(ack) => ack.mark(counter),
            Self::Ranges(ack) => ack.mark(counter),
        }
    }

    pub(super) fn max_len(&self) -> usize {
        match self {
            Self::Bitmap(_) => ACK_LEN + size_of::<u32>(),
            Self::Ranges(ack) => ack.encoded_len(),
        }
    }

    /// Appends the ack to a frame.
    pub(super) fn put(&mut self, arrival: u32, class: Class, into: &mut EncodedPayloads) {
        match self {
            Self::Bitmap(ack) => {
                let is_timed = ack.lane != Lane::Urgent;
                let time = if is_timed { &arrival.to_be_bytes()[..] } else { &[] };
                into.push_slices(
                    class,
                    Kind::Echo,
                    ACK_LEN + time.len(),
                    [&ack.to_bytes()[..], time],
                );
            }
            Self::Ranges(ack) => {
                let mut bytes = [0; ranges::MAX_LEN];
                ack.encode(arrival, &mut &mut bytes[..]);
                into.push(class, Kind::Echo, &bytes[..ack.encoded_len()]);
                ack.on_sent();
            }
        }
    }
}
