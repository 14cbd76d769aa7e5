//! The entries of a request for single rumors.

use bytes::{Buf, BufMut, BytesMut};
use rumormill_primitives::cursor::array;

use crate::{encoding::Malformed, message::lists::ListItem, signed::accusation::ShortId};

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
    /// Returns the entries that request the numbers of a range, including both ends.
    pub(crate) fn of(
        by: ShortId,
        epoch: u64,
        (from, to): (u64, u64),
    ) -> impl Iterator<Item = Self> {
        let entry = move |first: u64| {
            let map = u64::MAX >> 63_u64.saturating_sub(to - first);
            Self { by, epoch, first, map }
        };
        (from..=to).step_by(64).map(entry)
    }

    /// The lowest and the highest of the requested numbers.
    pub(crate) fn range(self) -> Option<(u64, u64)> {
        let number = |bit: u32| self.first.saturating_add(bit.into());
        Some((number(self.map.trailing_zeros()), number(self.map.checked_ilog2()?)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wanted_numbers_cover_exactly_their_range() {
        let entries = |range| WantedNumbers::of([1; 8], 1, range);
        let ranges = |range| entries(range).filter_map(WantedNumbers::range).collect::<Vec<_>>();
        assert_eq!(ranges((5, 5)), [(5, 5)]);
        assert_eq!(ranges((1, 130)), [(1, 64), (65, 128), (129, 130)]);
        let last = entries((u64::MAX, u64::MAX)).next().unwrap();
        assert_eq!(WantedNumbers { map: u64::MAX, ..last }.range(), Some((u64::MAX, u64::MAX)));
        assert_eq!(WantedNumbers { first: 1, map: 0b1010, ..last }.range(), Some((2, 4)));
        assert_eq!(WantedNumbers { map: 0, ..last }.range(), None);
    }
}
