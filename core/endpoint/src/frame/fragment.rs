//! The fragments of a sealed frame that is too long for the packets of its conn.
//!
//! Such a frame was sealed for a stream, or for a path that has become narrower. It may have arrived, so its messages
//! cannot be put into new frames. IP fragments would not help: the system does not know of the narrow path, and many
//! paths drop them. Only the whole frame is authenticated and acked.

use bytes::{Buf, BufMut, Bytes};

use super::{Malformed, VERSION};

/// A part of a frame, which is a datagram of its own.
// Complete: these are the fields on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fragment<'a> {
    /// Identifies the frame on its conn.
    pub id: u64,
    /// Its position among the fragments of that frame.
    pub index: u8,
    /// The number of fragments of the frame, which is above `index`.
    pub count: u8,
    /// The bytes of the frame at that position.
    pub bytes: &'a [u8],
}

impl<'a> Fragment<'a> {
    /// Reads a datagram; `None` if it is of another kind.
    ///
    /// # Errors
    /// [`Malformed`].
    pub fn parse(datagram: &'a [u8]) -> Result<Option<Self>, Malformed> {
        let Some(mut rest) = datagram.strip_prefix(&[VERSION, FRAGMENT]) else { return Ok(None) };
        let id = rest.try_get_u64()?;
        let index = rest.try_get_u8()?;
        let count = rest.try_get_u8()?;
        if index >= count || rest.is_empty() {
            return Err(Malformed::Unknown);
        }
        Ok(Some(Self { id, index, count, bytes: rest }))
    }

    /// Returns the datagram.
    pub fn encode(&self) -> Bytes {
        let mut datagram = Vec::with_capacity(FRAGMENT_HEAD + self.bytes.len());
        datagram.put_slice(&[VERSION, FRAGMENT]);
        datagram.put_u64(self.id);
        datagram.put_slice(&[self.index, self.count]);
        datagram.put_slice(self.bytes);
        datagram.into()
    }

    /// Returns the fragments of a frame for datagrams of `packet` bytes; `None` if it would need too many.
    pub(crate) fn split(frame: &'a [u8], id: u64, packet: usize) -> Option<Vec<Bytes>> {
        // The peer's limit of frames bounds `packet`.
        let room = packet.checked_sub(FRAGMENT_HEAD).filter(|room| *room > 0)?;
        let parts = frame.chunks(room);
        let count = u8::try_from(parts.len()).ok()?;
        let encode = |(index, bytes)| Self { id, index, count, bytes }.encode();
        Some((0..count).zip(parts).map(encode).collect())
    }
}

pub(crate) fn is_fragment(datagram: &[u8]) -> bool {
    matches!(Fragment::parse(datagram), Ok(Some(_)))
}

const FRAGMENT: u8 = 0x13;
const FRAGMENT_HEAD: usize = 12;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_frame_is_split_into_at_most_255_packets() {
        let fragments = Fragment::split(b"rumor", 7, FRAGMENT_HEAD + 3).expect("two are enough");
        let documented = b"\x01\x13\0\0\0\0\0\0\0\x07\x01\x02or";
        assert_eq!((fragments[0].len(), &*fragments[1]), (FRAGMENT_HEAD + 3, &documented[..]));
        let last = Fragment { id: 7, index: 1, count: 2, bytes: b"or" };
        assert_eq!(Fragment::parse(documented), Ok(Some(last)));
        let count = |len| Fragment::split(&vec![0; len], 7, FRAGMENT_HEAD + 1).map(|all| all.len());
        assert_eq!([count(255), count(256)], [Some(255), None]);
        assert_eq!(
            [0, FRAGMENT_HEAD].map(|packet| Fragment::split(b"or", 7, packet)),
            [None, None]
        );
    }

    #[test]
    fn an_empty_fragment_and_one_behind_the_last_are_malformed() {
        for (index, bytes) in [(2, &b"or"[..]), (1, b"")] {
            let datagram = Fragment { id: 7, index, count: 2, bytes }.encode();
            assert_eq!(Fragment::parse(&datagram), Err(Malformed::Unknown));
        }
    }
}
