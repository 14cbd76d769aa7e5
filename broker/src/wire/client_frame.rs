//! The frames that a client sends.

use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use rumormill_identity::SIGNATURE_LEN;
use rumormill_transport_api::NodeId;

use super::{
    Block, MAGIC, Malformed, NONCE,
    cursor::{array, end, name, take},
    features,
};

// Complete: the wire format fixes it.
/// A frame from a client. Names are borrowed from its bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientFrame<'a> {
    /// The first frame of a conn.
    Hello(Hello),
    /// The second frame, if the Hello named a node that the transport has not proven.
    Prove {
        /// The signature of [`proof_digest`](crate::proof_digest).
        signature: [u8; SIGNATURE_LEN],
    },
    /// Messages for a topic.
    Publish(Publish<'a>),
    /// Subscribes to a topic.
    Subscribe(Subscribe<'a>),
    /// Ends a subscription.
    Unsubscribe {
        /// The topic.
        topic: &'a str,
    },
    /// Acks all messages of a fanout topic up to this one, so that the broker may send more.
    Seen {
        /// The topic.
        topic: &'a str,
        /// The sequence number of the last acked message.
        through: u64,
    },
    /// Acks or nacks messages of a queue.
    Settle {
        /// The topic.
        topic: &'a str,
        /// Whether the messages are acked or nacked.
        verdict: AckKind,
        /// The first sequence number and the length of each run of messages. At most
        /// [`ClientFrame::MAX_RUNS`].
        runs: Vec<(u64, u32)>,
    },
    /// Shows that the client is alive. The broker replies with a Pong.
    Ping {
        /// Any number. The Pong has the same.
        token: u64,
    },
}

// Complete: the wire format fixes it.
/// The first frame of a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    /// Random bytes, of which the first eight may [ask for headers](Self::with_headers). If the broker
    /// has a key, it signs them.
    pub nonce: [u8; NONCE],
    /// The node that the client claims to be. With `None`, it has the identity that the transport
    /// proves, if any.
    pub node: Option<NodeId>,
}

// Complete: the wire format fixes it.
/// Messages for a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Publish<'a> {
    /// The topic.
    pub topic: &'a str,
    /// The number of the receipt that the client asks for. With `None`, it gets no receipt.
    pub receipt: Option<u64>,
    /// The messages.
    pub block: Block,
}

// Complete: the wire format fixes it.
/// A request for the messages of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subscribe<'a> {
    /// The topic.
    pub topic: &'a str,
    /// Bytes of blocks that may be sent and not acked.
    pub window: u32,
    /// Where an earlier subscription ended. The broker reports the messages since then as a gap.
    pub resume: Option<Resume>,
}

// Complete: the wire format fixes it.
/// Where an earlier subscription ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Resume {
    /// The [`Subscribed::epoch`](super::Subscribed::epoch) of the earlier subscription.
    pub epoch: u64,
    /// The sequence number of the last message that arrived. If none did, the one before the first
    /// expected message.
    pub after: u64,
}

/// Where a subscription to a fanout topic starts that did not exist before. It takes the place of the
/// number after which an earlier one resumes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StartAt {
    /// With the last message.
    Last,
    /// With the message of this number. With 0 or 1, with the first one.
    Message(u64),
    /// With the first message that is not older, up to 292 million years.
    Ago(Duration),
}

impl StartAt {
    /// The epoch of a `Resume` that has such a start. No topic has this epoch.
    pub const EPOCH: u64 = 0;

    /// Returns the start from the field `after`.
    pub fn of(after: u64) -> Self {
        match after {
            u64::MAX => Self::Last,
            _ if AGO <= after => Self::Ago(Duration::from_millis(after - AGO)),
            _ => Self::Message(after.saturating_add(1)),
        }
    }
}

impl From<StartAt> for Resume {
    fn from(start: StartAt) -> Self {
        let after = match start {
            StartAt::Last => u64::MAX,
            StartAt::Message(seq) => seq.saturating_sub(1).min(AGO - 1),
            StartAt::Ago(age) => {
                AGO + u64::try_from(age.as_millis()).unwrap_or(u64::MAX).min(AGO - 2)
            }
        };
        Self { epoch: StartAt::EPOCH, after }
    }
}

// Complete: the wire format fixes it.
/// Whether a message of a queue is acked or nacked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AckKind {
    /// Acked: the message is done.
    Done,
    /// Nacked: the message is redelivered, to another consumer if there is one.
    GiveBack,
}

impl<'a> ClientFrame<'a> {
    /// The maximum number of runs in one [`Settle`](Self::Settle).
    pub const MAX_RUNS: usize = 4_096;

    /// Decodes a frame. Only runs and fixed fields are copied.
    ///
    /// # Errors
    /// [`Malformed`].
    pub fn decode(frame: &'a Bytes) -> Result<Self, Malformed> {
        let mut rest = frame.clone();
        let rest = &mut rest;
        let decoded = match rest.try_get_u8()? {
            HELLO => Self::Hello(Hello::decode(rest)?),
            PROVE => Self::Prove { signature: array(rest)? },
            PUBLISH => Self::Publish(Publish::decode(frame, rest)?),
            SUBSCRIBE => Self::Subscribe(Subscribe::decode(frame, rest)?),
            UNSUBSCRIBE => Self::Unsubscribe { topic: name(frame, rest)? },
            SEEN => Self::Seen { topic: name(frame, rest)?, through: rest.try_get_u64()? },
            SETTLE => {
                let topic = name(frame, rest)?;
                let verdict = AckKind::of(rest.try_get_u8()?)?;
                Self::Settle { topic, verdict, runs: runs(rest)? }
            }
            PING => Self::Ping { token: rest.try_get_u64()? },
            value => return Err(Malformed::Value { what: KIND, value }),
        };
        end(decoded, rest)
    }

    /// Encodes the frame. Names longer than 255 bytes are cut. No [`TopicName`](crate::TopicName)
    /// is as long.
    pub fn encode(&self) -> Bytes {
        let mut into = BytesMut::new();
        match self {
            Self::Hello(hello) => hello.encode(&mut into),
            Self::Prove { signature } => {
                into.put_u8(PROVE);
                into.put_slice(signature);
            }
            Self::Publish(publish) => {
                Publish::head(publish.topic, publish.receipt, &mut into);
                into.put_slice(publish.block.bytes());
            }
            Self::Subscribe(subscribe) => subscribe.encode(&mut into),
            Self::Unsubscribe { topic } => named(UNSUBSCRIBE, topic, &mut into),
            Self::Seen { topic, through } => {
                named(SEEN, topic, &mut into);
                into.put_u64(*through);
            }
            Self::Settle { topic, verdict, runs } => {
                named(SETTLE, topic, &mut into);
                into.put_u8(*verdict as u8);
                put_runs(runs, &mut into);
            }
            Self::Ping { token } => {
                into.put_u8(PING);
                into.put_u64(*token);
            }
        }
        into.freeze()
    }
}

impl Hello {
    /// Asks for messages with their headers and their topics for replies, in all subscriptions.
    ///
    /// This is said in the nonce.
    #[must_use]
    pub fn with_headers(self) -> Self {
        self.with_feature(HEADERS_FEATURE)
    }

    /// Returns whether the client has asked for that.
    pub fn wants_headers(&self) -> bool {
        features::of(&self.nonce) & HEADERS_FEATURE != 0
    }

    /// Asks that queues send only the messages that the client [pulls](super::Pull).
    #[must_use]
    pub fn with_pulls(self) -> Self {
        self.with_feature(PULLS_FEATURE)
    }

    /// Returns whether the client has asked for that.
    pub fn wants_pulls(&self) -> bool {
        features::of(&self.nonce) & PULLS_FEATURE != 0
    }

    fn with_feature(mut self, feature: u8) -> Self {
        features::add(&mut self.nonce, feature);
        self
    }

    fn decode(rest: &mut Bytes) -> Result<Self, Malformed> {
        if array(rest)? != MAGIC {
            return Err(Malformed::Value { what: "the magic of a Hello", value: 0 });
        }
        let has_node = flag(rest, "the flags of a Hello")?;
        let nonce = array(rest)?;
        let node = if has_node { Some(NodeId(array(rest)?)) } else { None };
        Ok(Self { nonce, node })
    }

    fn encode(&self, into: &mut BytesMut) {
        into.put_u8(HELLO);
        into.put_slice(&MAGIC);
        into.put_u8(self.node.is_some().into());
        into.put_slice(&self.nonce);
        if let Some(node) = self.node {
            into.put_slice(&node.0);
        }
    }
}

impl<'a> Publish<'a> {
    fn decode(frame: &'a Bytes, rest: &mut Bytes) -> Result<Self, Malformed> {
        let wants_receipt = flag(rest, "the flags of a Publish")?;
        let topic = name(frame, rest)?;
        let receipt = if wants_receipt { Some(rest.try_get_u64()?) } else { None };
        let len = rest.len();
        Ok(Self { topic, receipt, block: Block::parse(take(rest, len)?)? })
    }

    /// Appends to `into` what comes before the block of the frame.
    pub fn head(topic: &str, receipt: Option<u64>, into: &mut BytesMut) {
        into.put_u8(PUBLISH);
        into.put_u8(receipt.is_some().into());
        put_name(topic, into);
        if let Some(receipt) = receipt {
            into.put_u64(receipt);
        }
    }
}

impl<'a> Subscribe<'a> {
    fn decode(frame: &'a Bytes, rest: &mut Bytes) -> Result<Self, Malformed> {
        let resumes = flag(rest, "the flags of a Subscribe")?;
        let topic = name(frame, rest)?;
        let window = rest.try_get_u32()?;
        let resume = if resumes {
            Some(Resume { epoch: rest.try_get_u64()?, after: rest.try_get_u64()? })
        } else {
            None
        };
        Ok(Self { topic, window, resume })
    }

    fn encode(&self, into: &mut BytesMut) {
        into.put_u8(SUBSCRIBE);
        into.put_u8(self.resume.is_some().into());
        put_name(self.topic, into);
        into.put_u32(self.window);
        if let Some(Resume { epoch, after }) = self.resume {
            into.put_u64(epoch);
            into.put_u64(after);
        }
    }
}

impl AckKind {
    fn of(byte: u8) -> Result<Self, Malformed> {
        match byte {
            0 => Ok(Self::Done),
            1 => Ok(Self::GiveBack),
            value => Err(Malformed::Value { what: "a verdict", value }),
        }
    }
}

/// Reads the runs of a Settle: at least one, and at most [`ClientFrame::MAX_RUNS`].
pub(super) fn runs(rest: &mut Bytes) -> Result<Vec<(u64, u32)>, Malformed> {
    let count = rest.len() / RUN_LEN;
    if count == 0 || !rest.len().is_multiple_of(RUN_LEN) {
        return Err(Malformed::Short);
    }
    if ClientFrame::MAX_RUNS < count {
        return Err(Malformed::Long);
    }
    (0..count).map(|_| Ok((rest.try_get_u64()?, rest.try_get_u32()?))).collect()
}

pub(super) fn put_runs(runs: &[(u64, u32)], into: &mut BytesMut) {
    for (first, count) in runs.iter().take(ClientFrame::MAX_RUNS) {
        into.put_u64(*first);
        into.put_u32(*count);
    }
}

pub(super) fn flag(rest: &mut Bytes, what: &'static str) -> Result<bool, Malformed> {
    match rest.try_get_u8()? {
        0 => Ok(false),
        1 => Ok(true),
        value => Err(Malformed::Value { what, value }),
    }
}

pub(super) fn named(kind: u8, topic: &str, into: &mut BytesMut) {
    into.put_u8(kind);
    put_name(topic, into);
}

pub(super) fn put_name(name: &str, into: &mut impl BufMut) {
    let name = cut(name, u8::MAX.into());
    into.put_u8(name.len() as u8);
    into.put_slice(name.as_bytes());
}

/// Returns the longest prefix of a text that has at most `max_len` bytes.
pub(super) fn cut(text: &str, max_len: usize) -> &str {
    let ends = (0..=max_len.min(text.len())).rev();
    ends.filter_map(|end| text.get(..end)).next().unwrap_or_default()
}

pub(super) const KIND: &str = "the kind of a frame";
const RUN_LEN: usize = 12;
const HEADERS_FEATURE: u8 = 1;
const PULLS_FEATURE: u8 = 2;

const HELLO: u8 = 0x01;
const PROVE: u8 = 0x02;
const PUBLISH: u8 = 0x03;
const SUBSCRIBE: u8 = 0x04;
const UNSUBSCRIBE: u8 = 0x05;
const SEEN: u8 = 0x06;
const SETTLE: u8 = 0x07;
const PING: u8 = 0x08;
/// From here on, the field has an age in milliseconds.
const AGO: u64 = 1 << 63;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_start_is_read_as_it_was_written() {
        let age = Duration::from_millis(1_500);
        for start in [StartAt::Last, StartAt::Message(1), StartAt::Message(7), StartAt::Ago(age)] {
            assert_eq!(StartAt::of(Resume::from(start).after), start);
        }
        assert_eq!(StartAt::of(Resume::from(StartAt::Message(0)).after), StartAt::Message(1));
    }
}
