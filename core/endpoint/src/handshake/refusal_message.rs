//! The handshake messages by which nodes tell each other why one refuses the other.
//!
//! They are not authenticated, so they explain a failure and never cause one.

use bytes::{Buf, BufMut, Bytes, BytesMut};

use crate::{
    admission::refusal::RefusalReason,
    frame::{VERSION, array},
    handshake_message::Nonce,
};

/// A message about a refusal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RefusalMessage {
    /// The sender refuses the receiver.
    Refused {
        /// The random number of the Hello or Answer that is refused.
        nonce: Nonce,
        /// The reason.
        why: RefusalReason,
        /// The time of day at the sender, in seconds since 1970.
        unix_seconds: u64,
    },
    /// The reply of a refused node, if the reason is a date.
    Clock {
        /// The random number of the refusal.
        nonce: Nonce,
        /// The time of day at the sender, in seconds since 1970.
        unix_seconds: u64,
    },
}

impl RefusalMessage {
    /// Encodes the message, which is shorter than any that it replies to.
    pub fn encode(&self) -> Bytes {
        let mut into = BytesMut::with_capacity(MAX_LEN);
        into.put_u8(VERSION);
        match self {
            Self::Refused { nonce, why, unix_seconds } => {
                into.put_u8(REFUSED);
                into.put_slice(nonce);
                into.put_u64(*unix_seconds);
                into.put_u8(why.number());
            }
            Self::Clock { nonce, unix_seconds } => {
                into.put_u8(CLOCK);
                into.put_slice(nonce);
                into.put_u64(*unix_seconds);
            }
        }
        into.freeze()
    }

    /// Reads a message about a refusal; `None` if it is something else.
    pub fn parse(whole: &[u8]) -> Option<Self> {
        let mut rest = whole;
        if rest.try_get_u8().ok()? != VERSION {
            return None;
        }
        let kind = rest.try_get_u8().ok()?;
        let nonce = array(&mut rest).ok()?;
        let unix_seconds = rest.try_get_u64().ok()?;
        let message = match kind {
            REFUSED => Self::Refused {
                nonce,
                why: RefusalReason::of(rest.try_get_u8().ok()?),
                unix_seconds,
            },
            CLOCK => Self::Clock { nonce, unix_seconds },
            _ => return None,
        };
        rest.is_empty().then_some(message)
    }
}

const REFUSED: u8 = 5;
const CLOCK: u8 = 6;
const MAX_LEN: usize = 27;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{admission::Denied, handshake_message::HandshakeMessage};

    #[test]
    fn refusals_are_read_as_written_and_are_no_other_message() {
        let (nonce, unix_seconds) = ([3; 16], 7);
        for message in [
            RefusalMessage::Refused {
                nonce,
                why: RefusalReason::Denied(Denied::Expired),
                unix_seconds,
            },
            RefusalMessage::Refused { nonce, why: RefusalReason::Unknown(200), unix_seconds },
            RefusalMessage::Clock { nonce, unix_seconds },
        ] {
            let bytes = message.encode();
            assert!(bytes.len() <= MAX_LEN);
            assert_eq!(RefusalMessage::parse(&bytes), Some(message));
            assert_eq!(HandshakeMessage::parse(&bytes), Ok(None));
            for len in 0..bytes.len() {
                assert_eq!(RefusalMessage::parse(&bytes[..len]), None, "{len} bytes");
            }
            assert_eq!(RefusalMessage::parse(&[&bytes[..], &[0]].concat()), None);
        }
    }
}
