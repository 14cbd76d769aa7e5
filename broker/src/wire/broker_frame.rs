//! The frames that a broker sends.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use rumormill_identity::SIGNATURE_LEN;
use rumormill_transport_api::NodeId;

use super::{
    Annotation, Block, EndReason, GapReason, MAX_TEXT_LEN, Malformed, NONCE, RefusedWhy,
    client_frame::{KIND, cut, flag, named, put_name},
    cursor::{array, end, name, take, text},
};
use crate::{Routing, TopicName};

// Complete: the wire format fixes it.
/// A frame from a broker. Names are borrowed from its bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BrokerFrame<'a> {
    /// The reply to a Hello.
    Welcome(Welcome),
    /// Messages for a subscriber.
    Deliver(Deliver<'a>),
    /// The reply to a Publish that asked for a receipt. Its messages are queued for all
    /// subscribers.
    Receipt {
        /// The receipt's number, from the Publish.
        receipt: u64,
        /// The sequence number of the first message in the topic. The others follow without a gap,
        /// except in a topic that blocks publishers: there, messages of other publishers may come
        /// between them.
        first: u64,
        /// The number of messages.
        count: u32,
        /// The number of subscribers that they were queued for. In a queue, the number of
        /// consumers. At least 1 for a request that a later subscriber may get.
        subscribers: u32,
    },
    /// The broker has refused a request.
    Refused {
        /// The reason.
        why: RefusedWhy,
        /// The topic of the request, or empty if there is none.
        topic: &'a str,
        /// The receipt that the refused Publish asked for, if any.
        receipt: Option<u64>,
        /// The number of messages that are lost. It is 0 if none were published.
        messages: u32,
        /// An explanation for people.
        text: Box<str>,
    },
    /// Messages that a subscriber does not get.
    Gap {
        /// The topic.
        topic: &'a str,
        /// The sequence number of the first missing message.
        from: u64,
        /// The sequence number of the last missing message.
        to: u64,
        /// The reason.
        reason: GapReason,
    },
    /// The reply to a Subscribe.
    Subscribed(Subscribed<'a>),
    /// The subscription has ended.
    Ended {
        /// The topic.
        topic: &'a str,
        /// The reason.
        reason: EndReason,
    },
    /// More credit for a publisher.
    Credit {
        /// The topic.
        topic: &'a str,
        /// Bytes of blocks that this conn may publish to the topic in all, counted from its start.
        /// It never decreases.
        through: u64,
    },
    /// The reply to a Ping.
    Pong {
        /// The token of the Ping.
        token: u64,
    },
}

// Complete: the wire format fixes it.
/// The reply of a broker to a Hello.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Welcome {
    /// Random bytes. If the Hello named a node, the client signs them.
    pub nonce: [u8; NONCE],
    /// The length of the longest frame that the broker accepts, in bytes.
    pub max_frame: u32,
    /// Bytes of blocks that the conn may publish to each topic before the first Credit.
    pub publish_window: u32,
    /// How long the client may send nothing, in milliseconds.
    pub idle_ms: u32,
    /// The broker's node id and its signature of [`proof_digest`](crate::proof_digest).
    pub broker: Option<(NodeId, [u8; SIGNATURE_LEN])>,
}

// Complete: the wire format fixes it.
/// Messages for a subscriber.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Deliver<'a> {
    /// The topic.
    pub topic: &'a str,
    /// The sequence number of the first message. The others follow without a gap.
    pub first: u64,
    /// How often the messages were delivered before, to any consumer. Always 0 in a fanout topic.
    pub redelivered: u8,
    /// The messages.
    pub block: Block,
}

// Complete: the wire format fixes it.
/// The reply of a broker to a Subscribe.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Subscribed<'a> {
    /// The topic.
    pub topic: &'a str,
    /// Identifies the numbering of the topic. It changes when the topic starts again from the first
    /// number.
    pub epoch: u64,
    /// The sequence number of the next message.
    pub next: u64,
    /// Whether a message goes to all subscribers or to one.
    pub routing: Routing,
    /// The length of the longest message that the topic accepts, in bytes.
    pub max_message: u32,
}

impl<'a> BrokerFrame<'a> {
    /// Decodes a frame. Messages are not copied.
    ///
    /// # Errors
    /// [`Malformed`].
    pub fn decode(frame: &'a Bytes) -> Result<Self, Malformed> {
        let mut rest = frame.clone();
        let rest = &mut rest;
        let decoded = match rest.try_get_u8()? {
            WELCOME => Self::Welcome(Welcome::decode(rest)?),
            DELIVER => Self::Deliver(Deliver::decode(frame, rest)?),
            RECEIPT => Self::Receipt {
                receipt: rest.try_get_u64()?,
                first: rest.try_get_u64()?,
                count: rest.try_get_u32()?,
                subscribers: rest.try_get_u32()?,
            },
            REFUSED => Self::refused(frame, rest)?,
            GAP => Self::Gap {
                topic: name(frame, rest)?,
                from: rest.try_get_u64()?,
                to: rest.try_get_u64()?,
                reason: GapReason::of(rest.try_get_u8()?)?,
            },
            SUBSCRIBED => Self::Subscribed(Subscribed::decode(frame, rest)?),
            ENDED => Self::Ended {
                topic: name(frame, rest)?,
                reason: EndReason::of(rest.try_get_u8()?)?,
            },
            CREDIT => Self::Credit { topic: name(frame, rest)?, through: rest.try_get_u64()? },
            PONG => Self::Pong { token: rest.try_get_u64()? },
            value => return Err(Malformed::Value { what: KIND, value }),
        };
        end(decoded, rest)
    }

    /// Returns whether an encoded frame is a Gap.
    pub(crate) fn is_gap(frame: &[u8]) -> bool {
        frame.first() == Some(&GAP)
    }

    /// Returns whether an encoded frame is a Deliver.
    pub(crate) fn is_deliver(frame: &[u8]) -> bool {
        frame.first() == Some(&DELIVER)
    }

    fn refused(frame: &'a Bytes, rest: &mut Bytes) -> Result<Self, Malformed> {
        let why = RefusedWhy::of(rest.try_get_u8()?)?;
        let topic = name(frame, rest)?;
        let has_receipt = flag(rest, "a flag of a Refused")?;
        let receipt = rest.try_get_u64()?;
        let receipt = has_receipt.then_some(receipt);
        Ok(Self::Refused { why, topic, receipt, messages: rest.try_get_u32()?, text: text(rest)? })
    }

    /// Encodes the frame.
    pub fn encode(&self) -> Bytes {
        let mut into = BytesMut::new();
        match self {
            Self::Welcome(welcome) => welcome.encode(&mut into),
            Self::Deliver(deliver) => {
                Deliver::head(deliver.topic, deliver.first, deliver.redelivered, &mut into);
                into.put_slice(deliver.block.bytes());
            }
            Self::Receipt { receipt, first, count, subscribers } => {
                into.put_u8(RECEIPT);
                into.put_u64(*receipt);
                into.put_u64(*first);
                into.put_u32(*count);
                into.put_u32(*subscribers);
            }
            Self::Refused { why, topic, receipt, messages, text } => {
                into.put_u8(REFUSED);
                into.put_u8(why.code());
                put_name(topic, &mut into);
                into.put_u8(receipt.is_some().into());
                into.put_u64(receipt.unwrap_or(0));
                into.put_u32(*messages);
                put_text(text, &mut into);
            }
            Self::Gap { topic, from, to, reason } => {
                named(GAP, topic, &mut into);
                into.put_u64(*from);
                into.put_u64(*to);
                into.put_u8(reason.code());
            }
            Self::Subscribed(subscribed) => subscribed.encode(&mut into),
            Self::Ended { topic, reason } => {
                named(ENDED, topic, &mut into);
                into.put_u8(reason.code());
            }
            Self::Credit { topic, through } => {
                named(CREDIT, topic, &mut into);
                into.put_u64(*through);
            }
            Self::Pong { token } => {
                into.put_u8(PONG);
                into.put_u64(*token);
            }
        }
        into.freeze()
    }
}

impl Welcome {
    fn decode(rest: &mut Bytes) -> Result<Self, Malformed> {
        let has_broker = flag(rest, "the flags of a Welcome")?;
        let nonce = array(rest)?;
        let max_frame = rest.try_get_u32()?;
        let publish_window = rest.try_get_u32()?;
        let idle_ms = rest.try_get_u32()?;
        let broker = if has_broker { Some((NodeId(array(rest)?), array(rest)?)) } else { None };
        Ok(Self { nonce, max_frame, publish_window, idle_ms, broker })
    }

    fn encode(&self, into: &mut BytesMut) {
        into.put_u8(WELCOME);
        into.put_u8(self.broker.is_some().into());
        into.put_slice(&self.nonce);
        into.put_u32(self.max_frame);
        into.put_u32(self.publish_window);
        into.put_u32(self.idle_ms);
        if let Some((node, signature)) = &self.broker {
            into.put_slice(&node.0);
            into.put_slice(signature);
        }
    }
}

impl<'a> Deliver<'a> {
    fn decode(frame: &'a Bytes, rest: &mut Bytes) -> Result<Self, Malformed> {
        let redelivered = rest.try_get_u8()?;
        let topic = name(frame, rest)?;
        let first = rest.try_get_u64()?;
        let len = rest.len();
        Ok(Self { topic, first, redelivered, block: Block::parse(take(rest, len)?)? })
    }

    /// Appends to `into` what comes before the block of the frame.
    pub fn head(topic: &str, first: u64, redelivered: u8, into: &mut BytesMut) {
        Self::put_head(topic, first, redelivered, into);
    }

    /// Appends the same to any buffer.
    pub(crate) fn put_head(topic: &str, first: u64, redelivered: u8, into: &mut impl BufMut) {
        into.put_u8(DELIVER);
        into.put_u8(redelivered);
        put_name(topic, into);
        into.put_u64(first);
    }

    /// Appends what comes before the block of a message with headers or a topic for replies. What a
    /// name has no room for is left out.
    pub(crate) fn put_annotated_head(
        topic: &str,
        (first, redelivered): (u64, u8),
        annotation: Option<&Annotation>,
        into: &mut impl BufMut,
    ) {
        let has_room = |len: usize| topic.len() + len < TopicName::MAX_LEN;
        let Some(Annotation { reply_to, headers, .. }) = annotation.filter(|_| has_room(0)) else {
            return Self::put_head(topic, first, redelivered, into);
        };
        let reply_to = if has_room(reply_to.len()) { reply_to } else { "" };
        Self::put_head(&format!("{topic} {reply_to}"), first, redelivered, into);
        into.put_u32(headers.len() as u32);
        into.put_slice(headers);
    }

    /// Moves the topic for replies out of the name, and the headers out of the block, if there are any.
    pub(crate) fn annotated(self) -> Result<Self, Malformed> {
        let Some((topic, reply_to)) = self.topic.split_once(' ') else { return Ok(self) };
        let block = self.block.annotated(reply_to).ok_or(Malformed::Short)?;
        Ok(Self { topic, block, ..self })
    }

    /// Returns the length of what [`head`](Self::head) appends, in bytes.
    pub fn head_len(topic: &str) -> usize {
        11 + topic.len()
    }
}

impl<'a> Subscribed<'a> {
    fn decode(frame: &'a Bytes, rest: &mut Bytes) -> Result<Self, Malformed> {
        let routing = match rest.try_get_u8()? {
            0 => Routing::Fanout,
            1 => Routing::Queue,
            value => return Err(Malformed::Value { what: "a routing", value }),
        };
        let topic = name(frame, rest)?;
        let epoch = rest.try_get_u64()?;
        let next = rest.try_get_u64()?;
        Ok(Self { topic, epoch, next, routing, max_message: rest.try_get_u32()? })
    }

    fn encode(&self, into: &mut BytesMut) {
        into.put_u8(SUBSCRIBED);
        into.put_u8(self.routing as u8);
        put_name(self.topic, into);
        into.put_u64(self.epoch);
        into.put_u64(self.next);
        into.put_u32(self.max_message);
    }
}

fn put_text(text: &str, into: &mut BytesMut) {
    let text = cut(text, MAX_TEXT_LEN);
    into.put_u16(text.len() as u16);
    into.put_slice(text.as_bytes());
}

const WELCOME: u8 = 0x81;
const DELIVER: u8 = 0x82;
const RECEIPT: u8 = 0x83;
const REFUSED: u8 = 0x84;
const GAP: u8 = 0x85;
const SUBSCRIBED: u8 = 0x86;
const ENDED: u8 = 0x87;
const CREDIT: u8 = 0x88;
const PONG: u8 = 0x89;
