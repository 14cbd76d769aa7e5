//! The lists of entries in messages about rumors.

use bytes::{Buf, BufMut, BytesMut};
use rumormill_primitives::cursor::{array, slice};

use crate::{encoding::Malformed, signed::accusation::ShortId};

/// Which rumors of an origin a node has received in one epoch. It is not signed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DigestEntry {
    pub(crate) by: ShortId,
    pub(crate) epoch: u64,
    /// Up to this number, the node lacks none.
    pub(crate) prefix: u64,
    /// The highest number that it has received.
    pub(crate) highest: u64,
}

/// The highest number of an origin when a node joined.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Watermark {
    pub(crate) by: ShortId,
    pub(crate) epoch: u64,
    pub(crate) highest: u64,
}

/// An entry of a list in a message.
pub(crate) trait ListItem: Copy {
    /// How many entries a message has, at most.
    const MAX_COUNT: usize;
    /// Bytes of an entry.
    const LEN: usize;
    fn put(self, buf: &mut BytesMut);
    fn read(rest: &mut &[u8]) -> Result<Self, Malformed>;
}

pub(crate) fn put_all<T: ListItem>(buf: &mut BytesMut, items: &[T]) {
    let items = items.get(..T::MAX_COUNT).unwrap_or(items);
    buf.put_u16(items.len() as u16);
    items.iter().for_each(|item| item.put(buf));
}

/// Reads a list. It allocates by the bytes that arrived, never by the length that they claim.
pub(crate) fn read_all<T: ListItem>(rest: &mut &[u8]) -> Result<Vec<T>, Malformed> {
    let count = usize::from(rest.try_get_u16()?);
    if T::MAX_COUNT < count {
        return Err(Malformed::Long);
    }
    let mut all = slice(rest, count * T::LEN)?;
    (0..count).map(|_| T::read(&mut all)).collect()
}

impl ListItem for DigestEntry {
    const MAX_COUNT: usize = 64;
    const LEN: usize = 32;

    fn put(self, buf: &mut BytesMut) {
        buf.put_slice(&self.by);
        buf.put_u64(self.epoch);
        buf.put_u64(self.prefix);
        buf.put_u64(self.highest);
    }

    fn read(rest: &mut &[u8]) -> Result<Self, Malformed> {
        let by = array(rest)?;
        let epoch = rest.try_get_u64()?;
        Ok(Self { by, epoch, prefix: rest.try_get_u64()?, highest: rest.try_get_u64()? })
    }
}

impl ListItem for Watermark {
    const MAX_COUNT: usize = 2048;
    const LEN: usize = 24;

    fn put(self, buf: &mut BytesMut) {
        buf.put_slice(&self.by);
        buf.put_u64(self.epoch);
        buf.put_u64(self.highest);
    }

    fn read(rest: &mut &[u8]) -> Result<Self, Malformed> {
        Ok(Self { by: array(rest)?, epoch: rest.try_get_u64()?, highest: rest.try_get_u64()? })
    }
}
