//! What a request or a reply begins with if it travels as a message of gossip.

use bytes::{Buf, BufMut, Bytes};
use rumormill_gossip::STATE_FORMAT;

use crate::exchange::MAX_SHORT;

/// An encoded [`Message`](super::Message), and the id by which a reply finds its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Envelope<'a> {
    pub(crate) kind: Kind,
    pub(crate) id: u64,
    pub(crate) body: &'a [u8],
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Request = 0,
    /// The push of a joiner's state, which its receiver passes on over the conns that it has.
    Announcement = 1,
    Reply = 2,
}

impl<'a> Envelope<'a> {
    pub(crate) fn encode(self) -> Bytes {
        debug_assert!(self.body.len() <= MAX_SHORT, "invariant: longer messages take a stream");
        let mut bytes = vec![STATE_FORMAT, self.kind as u8];
        bytes.put_u64(self.id);
        bytes.put_slice(self.body);
        bytes.into()
    }

    /// Decodes what follows the first byte.
    pub(crate) fn decode(mut bytes: &'a [u8]) -> Option<Self> {
        let kind = match bytes.try_get_u8().ok()? {
            0 => Kind::Request,
            1 => Kind::Announcement,
            2 => Kind::Reply,
            _ => return None,
        };
        let id = bytes.try_get_u64().ok()?;
        (bytes.len() <= MAX_SHORT).then_some(Self { kind, id, body: bytes })
    }
}
