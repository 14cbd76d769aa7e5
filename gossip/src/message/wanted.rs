//! The entries of a request for single rumors.

use bytes::{Buf, BufMut, BytesMut};
use rumormill_transport_api::cursor::array;

use crate::{
    encoding::Malformed,
    message::lists::ListItem,
    signed::{
        accusation::{ShortId, short_id},
        rumor::RumorId,
    },
};

/// Rumors of an origin in one epoch that a node requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct WantedNumbers {
    pub(crate) by: ShortId,
    pub(crate) epoch: u64,
    pub(crate) first: u64,
    /// Which of the numbers from `first` on, as a bitmap; the lowest bit is `first`.
    pub(crate) map: u64,
}

impl ListItem for WantedNumbers {
    const MAX_COUNT: usize = 64;
    const LEN: usize = 32;

    fn put(self, buf: &mut BytesMut) {
        buf.put_slice(&self.by);
        buf.put_u64(self.epoch);
        buf.put_u64(self.first);
        buf.put_u64(self.map);
    }

    fn read(rest: &mut &[u8]) -> Result<Self, Malformed> {
        let by = array(rest)?;
        let epoch = rest.try_get_u64()?;
        Ok(Self { by, epoch, first: rest.try_get_u64()?, map: rest.try_get_u64()? })
    }
}

impl WantedNumbers {
    /// Returns entries that request exactly these rumors, which are sorted.
    pub(crate) fn of(ids: &[RumorId]) -> Vec<Self> {
        let mut wanted: Vec<(RumorId, Self)> = Vec::new();
        for id in ids {
            let last = wanted.last_mut().and_then(|(first, want)| {
                let is_same = (first.origin, first.epoch) == (id.origin, id.epoch);
                let offset = id.number.checked_sub(first.number).filter(|offset| *offset < 64);
                offset.filter(|_| is_same).map(|offset| (want, offset))
            });
            match last {
                Some((want, offset)) => want.map |= 1 << offset,
                None => wanted.push((*id, Self::one(*id))),
            }
        }
        wanted.into_iter().map(|(_, want)| want).collect()
    }

    fn one(id: RumorId) -> Self {
        let RumorId { origin, epoch, number } = id;
        Self { by: short_id(origin), epoch, first: number, map: 1 }
    }

    /// The requested numbers.
    pub(crate) fn numbers(self) -> impl Iterator<Item = u64> {
        let bits = (0..64_u64).filter(move |bit| self.map >> bit & 1 == 1);
        bits.filter_map(move |bit| self.first.checked_add(bit))
    }
}

#[cfg(test)]
mod tests {
    use rumormill_transport_api::NodeId;

    use super::*;

    fn id(byte: u8, epoch: u64, number: u64) -> RumorId {
        RumorId { origin: NodeId([byte; 32]), epoch, number }
    }

    #[test]
    fn wanted_numbers_cover_exactly_the_requested_rumors() {
        let ids = [1, 2, 64, 65, 200, u64::MAX].map(|number| id(1, 1, number));
        let ids: Vec<_> = ids.into_iter().chain([id(1, 2, 201), id(2, 2, 202)]).collect();
        let wanted = WantedNumbers::of(&ids);
        let numbers: Vec<Vec<u64>> = wanted.iter().map(|want| want.numbers().collect()).collect();
        let expected: [&[u64]; 6] = [&[1, 2, 64], &[65], &[200], &[u64::MAX], &[201], &[202]];
        assert_eq!(numbers, expected);
        assert_eq!((wanted[4].epoch, wanted[5].by), (2, [2; 8]));
        let all = WantedNumbers { map: u64::MAX, ..wanted[3] };
        assert_eq!(all.numbers().count(), 1, "there is nothing above");
    }
}
