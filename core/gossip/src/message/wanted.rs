//! The entries of a request for single rumors.
//!
//! This version only serves it. Version 0.13 sends it to a forwarder whose record it has not received yet.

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
    fn a_range_covers_all_wanted_numbers() {
        let last = WantedNumbers { by: [1; 8], epoch: 1, first: u64::MAX, map: 1 };
        assert_eq!(WantedNumbers { map: u64::MAX, ..last }.range(), Some((u64::MAX, u64::MAX)));
        assert_eq!(WantedNumbers { first: 1, map: 0b1010, ..last }.range(), Some((2, 4)));
        assert_eq!(WantedNumbers { map: 0, ..last }.range(), None);
    }
}
