//! Markers: what an origin states about its own numbers.
//!
//! A marker is a topic message whose topic is empty, alone in its batch. So it is signed, forwarded and
//! repaired like any other, but no subscriber gets it.

use bytes::{Buf, BufMut, Bytes, BytesMut};

use crate::signed::batch::{Entry, unnamed_payload};

/// A statement of an origin among its topic messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Marker {
    /// No message follows in this epoch.
    End,
    /// The first entry of an epoch: the same process has published up to `last` in another epoch, which
    /// members may have refused.
    Moved { epoch: u64, last: u64 },
}

const END: u8 = 0;
const MOVED: u8 = 1;

impl Marker {
    /// Returns the marker in an encoded batch. Unknown kinds and further bytes are ignored.
    pub(crate) fn read(batch: &[u8]) -> Option<Self> {
        let mut rest = unnamed_payload(batch)?;
        match rest.try_get_u8().ok()? {
            END => Some(Self::End),
            MOVED => {
                let epoch = rest.try_get_u64().ok()?;
                Some(Self::Moved { epoch, last: rest.try_get_u64().ok()? })
            }
            _ => None,
        }
    }

    pub(crate) fn entry(self) -> Entry {
        let mut payload = BytesMut::new();
        match self {
            Self::End => payload.put_u8(END),
            Self::Moved { epoch, last } => {
                payload.put_u8(MOVED);
                payload.put_u64(epoch);
                payload.put_u64(last);
            }
        }
        Entry::new(Bytes::new(), payload.freeze())
    }
}
