//! The frames and features with which a client moves to another conn.

use bytes::Bytes;

use super::{Hello, NONCE, Welcome, features};

/// What the conn of a Hello has to do with handovers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Succession {
    /// The client may move on to another conn later.
    First = 4,
    /// The conn takes over from another one. A Continue follows the handshake.
    Later = 8,
}

impl Succession {
    pub(crate) fn request(self, hello: &mut Hello) {
        features::add(&mut hello.nonce, self as u8);
    }

    pub(crate) fn of(hello: &Hello) -> Option<Self> {
        let features = features::of(&hello.nonce);
        [Self::Later, Self::First].into_iter().find(|it| features & *it as u8 != 0)
    }
}

/// Names the client that a conn takes over, by the nonce of its first Welcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Continue([u8; NONCE]);

impl Continue {
    /// Promises in the nonce of a Welcome that the client can move.
    pub(crate) fn offer(nonce: &mut [u8; NONCE]) {
        features::add(nonce, HANDOVER_FEATURE);
    }

    pub(crate) fn offered_in(welcome: &Welcome) -> Option<Self> {
        (features::of(&welcome.nonce) & HANDOVER_FEATURE != 0).then_some(Self(welcome.nonce))
    }

    pub(crate) fn decode(frame: &[u8]) -> Option<Self> {
        frame.strip_prefix(&[CONTINUE])?.try_into().ok().map(Self)
    }

    pub(crate) fn encode(self) -> Bytes {
        [&[CONTINUE], &self.0[..]].concat().into()
    }
}

/// The last frame of either side on a conn that it leaves, and its first one after a Continue.
pub(crate) const MOVED: &[u8] = &[0x0c];
const CONTINUE: u8 = 0x0b;
const HANDOVER_FEATURE: u8 = 4;
