//! Encoding and decoding of the messages between a member, a relay and another member.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use rumormill_transport_api::NodeId;

use crate::Malformed;
use rumormill_primitives::cursor::array;

/// A message of a relayed conn. A member sends it to a relay, which passes it on to the other one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RelayMessage {
    pub(super) step: Step,
    /// The member at the other end, as the receiver of the message sees it.
    pub(super) node: NodeId,
    /// The number of the conn, which its dialer has chosen.
    pub(super) conn: u64,
    pub(super) body: Body,
}

/// The part of its path that a message is on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// From a member to the relay, which passes it on to the given node.
    ToRelay,
    /// From the relay to a member; the given node has sent it.
    FromRelay,
}

/// The body of a message.
///
/// The two directions of a conn are byte streams. Offsets count the bytes since its beginning.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Body {
    /// Asks for a conn.
    Open,
    /// Agrees to a conn.
    Accept,
    /// Carries bytes of the stream.
    Data { offset: u64, bytes: Bytes },
    /// Ends the stream of its sender. It has an offset like a byte, so that it is acked like one.
    End { offset: u64 },
    /// Tells up to which offset everything has arrived, and up to which it was taken. The sender may
    /// send [`WINDOW`](super::window::WINDOW) bytes more than were taken.
    Ack {
        received: u64,
        taken: u64,
        /// Whether the relay is far from its limits. The relay sets this, whatever the member has sent.
        has_headroom: bool,
    },
    /// Ends the conn, or refuses it.
    Close(CloseReason),
    /// Something that only later versions know. It is passed on, and ignored by members.
    Unknown(Bytes),
}

/// Why a conn is refused or ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CloseReason {
    /// One side has finished or given up.
    Finished,
    /// The receiver does not relay, or uses no relays.
    Disabled,
    /// The relay has no conn of its own to the other member, or one of them is no live member.
    NotConnected,
    /// A limit is reached.
    Full,
    /// The receiver does not know the conn.
    UnknownConn,
    /// A reason that only later versions know.
    Other(u8),
}

/// Whether a message belongs to relays.
pub(super) fn is_relay_message(whole: &[u8]) -> bool {
    whole.first() == Some(&FORMAT)
}

impl RelayMessage {
    pub(super) fn read(whole: &Bytes) -> Result<Self, Malformed> {
        if whole.len() > MAX_LEN {
            return Err(Malformed::Long);
        }
        let mut rest = &whole[..];
        if rest.try_get_u8()? != FORMAT {
            return Err(Malformed::Version);
        }
        let step = match rest.try_get_u8()? {
            1 => Step::ToRelay,
            2 => Step::FromRelay,
            _ => return Err(Malformed::Unknown),
        };
        let node = NodeId(array(&mut rest)?);
        let conn = rest.try_get_u64()?;
        let body = Body::read(&whole.slice(whole.len() - rest.len()..))?;
        Ok(Self { step, node, conn, body })
    }

    pub(super) fn encode(&self) -> Bytes {
        let mut buf = BytesMut::with_capacity(HEAD + self.body.len());
        buf.put_u8(FORMAT);
        buf.put_u8(match self.step {
            Step::ToRelay => 1,
            Step::FromRelay => 2,
        });
        buf.put_slice(&self.node.0);
        buf.put_u64(self.conn);
        self.body.put(&mut buf);
        buf.freeze()
    }
}

impl Body {
    /// Returns the number of offsets that the body takes.
    pub(super) fn len(&self) -> usize {
        match self {
            Self::Data { bytes, .. } => bytes.len(),
            Self::End { .. } => 1,
            _ => 0,
        }
    }

    /// Reads the body. Bytes after the fields that this version knows are ignored.
    fn read(whole: &Bytes) -> Result<Self, Malformed> {
        let mut rest = &whole[..];
        Ok(match rest.try_get_u8()? {
            1 => Self::Open,
            2 => Self::Accept,
            3 => {
                let offset = rest.try_get_u64()?;
                Self::Data { offset, bytes: whole.slice(whole.len() - rest.len()..) }
            }
            4 => Self::End { offset: rest.try_get_u64()? },
            5 => Self::Ack {
                received: rest.try_get_u64()?,
                taken: rest.try_get_u64()?,
                has_headroom: rest.first() == Some(&1),
            },
            6 => Self::Close(CloseReason::of(rest.try_get_u8()?)),
            _ => Self::Unknown(whole.clone()),
        })
    }

    fn put(&self, buf: &mut BytesMut) {
        match self {
            Self::Open => buf.put_u8(1),
            Self::Accept => buf.put_u8(2),
            Self::Data { offset, bytes } => {
                buf.put_u8(3);
                buf.put_u64(*offset);
                buf.put_slice(bytes);
            }
            Self::End { offset } => {
                buf.put_u8(4);
                buf.put_u64(*offset);
            }
            Self::Ack { received, taken, has_headroom } => {
                buf.put_u8(5);
                buf.put_u64(*received);
                buf.put_u64(*taken);
                if *has_headroom {
                    buf.put_u8(1);
                }
            }
            Self::Close(why) => buf.put_slice(&[6, why.code()]),
            Self::Unknown(whole) => buf.put_slice(whole),
        }
    }
}

impl CloseReason {
    fn of(code: u8) -> Self {
        match code {
            0 => Self::Finished,
            1 => Self::Disabled,
            2 => Self::NotConnected,
            3 => Self::Full,
            4 => Self::UnknownConn,
            _ => Self::Other(code),
        }
    }

    fn code(self) -> u8 {
        match self {
            Self::Finished => 0,
            Self::Disabled => 1,
            Self::NotConnected => 2,
            Self::Full => 3,
            Self::UnknownConn => 4,
            Self::Other(code) => code,
        }
    }
}

/// The bytes of the stream in one message, at most.
pub(super) const MAX_DATA: usize = 16 << 10;
/// The first byte of each message. Those of the membership begin with 1, and members that do not
/// know relays count any other as malformed.
const FORMAT: u8 = b'R';
/// The length of a message without the bytes of the stream, at most.
const HEAD: usize = 1 + 1 + 32 + 8 + 1 + 17;
const MAX_LEN: usize = HEAD + MAX_DATA;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{encoding::tests::for_each_corruption, message::Message};

    fn messages() -> Vec<RelayMessage> {
        let bodies = [
            Body::Open,
            Body::Accept,
            Body::Data { offset: 1 << 40, bytes: "some bytes".into() },
            Body::End { offset: 7 },
            Body::Ack { received: 9, taken: 8, has_headroom: false },
            Body::Ack { received: 9, taken: 8, has_headroom: true },
            Body::Close(CloseReason::Full),
            Body::Close(CloseReason::Other(99)),
            Body::Unknown(Bytes::from_static(&[77, 1, 2])),
        ];
        let message = |body| {
            let step = if body == Body::Open { Step::ToRelay } else { Step::FromRelay };
            RelayMessage { step, node: NodeId([5; 32]), conn: 3, body }
        };
        bodies.into_iter().map(message).collect()
    }

    #[test]
    fn messages_are_read_as_written() {
        for message in messages() {
            let whole = message.encode();
            assert!(is_relay_message(&whole));
            assert_eq!(RelayMessage::read(&whole), Ok(message));
        }
    }

    #[test]
    fn corrupted_messages_cause_no_panic() {
        for message in messages() {
            for_each_corruption(&message.encode(), |bytes| {
                drop(RelayMessage::read(&Bytes::copy_from_slice(bytes)));
            });
        }
        let long = Body::Data { offset: 0, bytes: vec![0; MAX_LEN].into() };
        let long = RelayMessage { body: long, ..messages().remove(0) }.encode();
        assert_eq!(RelayMessage::read(&long), Err(Malformed::Long));
    }

    #[test]
    fn members_without_relays_take_no_message_for_theirs() {
        for message in messages() {
            assert_eq!(Message::read(&message.encode()), Err(Malformed::Version));
        }
    }
}
