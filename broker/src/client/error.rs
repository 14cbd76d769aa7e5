//! The errors of a client.

use std::{fmt, time::Duration};

use rumormill_primitives::with_causes;
use rumormill_registry::Error as RegistryError;
use rumormill_transport_api::{Addr, Error as TransportError, NodeId, excerpt};

use super::HeaderError;
use crate::{
    NameError, TopicName,
    wire::{EndReason, Malformed, RefusedWhy},
};

/// Why a call of a client has failed.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum ClientError {
    /// The text is not a valid address.
    #[error(transparent)]
    Address(TransportError),
    /// No broker was reached. Nothing is left open.
    #[error(transparent)]
    Connect(#[from] ConnectError),
    /// A header is not valid. Nothing was published.
    #[error(transparent)]
    Header(#[from] HeaderError),
    /// The text is not a valid name of a topic or a group. Nothing was sent.
    #[error(transparent)]
    Name(#[from] NameError),
    /// A message or its replies were to go to a pattern. Nothing was published.
    #[error("'{topic}' is a pattern, and a message goes to one topic")]
    Pattern {
        /// The pattern.
        topic: TopicName,
    },
    /// The message was not published, or it is not known whether it was.
    #[error(transparent)]
    Publish(#[from] PublishError),
    /// The transports that the program links contradict each other.
    #[error(transparent)]
    Registry(#[from] RegistryError),
    /// The client could not subscribe to the topics for replies. The request was not published.
    #[error("cannot subscribe to replies; the broker needs a topic that covers '_INBOX.>'")]
    Replies(#[source] SubscribeError),
    /// There is no reply to a request.
    #[error(transparent)]
    Request(#[from] RequestError),
    /// A subscription to a pattern or of a group was given a start. Nothing was sent.
    #[error("patterns and groups begin with new messages; a start needs one topic and no group")]
    Start,
    /// The subscription failed. None is left behind.
    #[error(transparent)]
    Subscribe(#[from] SubscribeError),
}

rumormill_primitives::readable_debug!(ClientError);

/// Why the client could not connect. Nothing is left open.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum ConnectError {
    /// No address was given.
    #[error("no address of a broker was given")]
    NoAddress,
    /// The attempts at all addresses failed, one at each.
    #[error("no broker could be reached: {}", Attempts(.0))]
    Nobody(Vec<(Addr, ConnectAttemptError)>),
}

rumormill_primitives::readable_debug!(ConnectError);

/// Why an attempt to connect to one address failed.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum ConnectAttemptError {
    /// The transport broke during the handshake. Perhaps the other end is not a broker.
    #[error("{}", broken_handshake(.0))]
    Carrier(#[from] TransportError),
    /// The transport sends datagrams, which can get lost or reordered.
    #[error("{scheme}:// is no stream; a broker is reached by one, such as tcp:// or unix://")]
    Datagrams {
        /// The scheme of the address.
        scheme: Box<str>,
    },
    /// The transport is missing, or the dial failed.
    #[error(transparent)]
    Dial(#[from] RegistryError),
    /// The other end is not a broker: its frame is malformed.
    #[error("no broker answers there: {0}")]
    Malformed(#[from] Malformed),
    /// The node for which the client acts has not signed for it.
    #[error(
        "the node has not signed the proof of its key; it has left, does not answer, or has just seen \
         this broker restart"
    )]
    NoProof,
    /// The broker refused the client.
    #[error("the broker refused: {why}{}", Details(.text))]
    Refused {
        /// The reason.
        why: RefusedWhy,
        /// The broker's explanation, escaped.
        text: Box<str>,
    },
    /// A step took too long.
    #[error("{doing} took longer than {after:?}")]
    Timeout {
        /// The step.
        doing: &'static str,
        /// Its timeout.
        after: Duration,
    },
    /// The other end replied to the Hello with something other than a Welcome.
    #[error("no broker answers there: the reply to a Hello is not a Welcome")]
    Unexpected,
    /// The broker has not proven that it is the expected node, or its signature is invalid.
    #[error("the broker is not proven to be {}", ExpectedNode(*.expected))]
    Unproven {
        /// The expected node, or `None` if the broker failed to prove the node that it named.
        expected: Option<NodeId>,
    },
}

rumormill_primitives::readable_debug!(ConnectAttemptError);

/// Why a conn was lost.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DisconnectReason {
    /// The transport broke, or the broker closed the conn.
    #[error(transparent)]
    Carrier(#[from] TransportError),
    /// The client was closed, and has sent everything.
    #[error("the client is closed")]
    Closed,
    /// The broker sent a malformed frame.
    #[error("the broker breaks the protocol: {0}")]
    Malformed(Malformed),
    /// The broker sent more than the window of a subscription.
    #[error("the broker sent more than the window of a subscription")]
    Overrun,
    /// A task of the client panicked.
    #[error("a task of the client panicked")]
    Panicked,
    /// The broker accepted no bytes for too long.
    #[error("the broker accepted no bytes for {0:?}")]
    Stalled(Duration),
    /// The broker sent nothing for too long.
    #[error("the broker sent nothing for {0:?}")]
    Silent(Duration),
    /// The broker sent a frame at the wrong moment.
    #[error("the broker sent a frame at the wrong moment")]
    Unexpected,
}

/// Why a message was not published.
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PublishError {
    /// The client is closed.
    #[error("the client is closed")]
    Closed,
    /// The buffer is full. The message was not accepted.
    #[error("the buffer of messages to send is full; wait for room, or publish less")]
    Full,
    /// The broker has refused the message, which is lost. As a result of
    /// [`publish`](crate::Publisher::publish): the broker has refused an earlier message to the
    /// topic within the last second, and this one was not accepted.
    #[error("the broker refused: {0}")]
    Refused(RefusedWhy),
    /// The message is longer than allowed. It was not accepted.
    #[error("message of {len} bytes exceeds the limit of {max} bytes")]
    TooLarge {
        /// The length of the message.
        len: usize,
        /// The maximum length.
        max: usize,
    },
    /// The message was sent, but it is not known whether the broker has it: the conn was lost, or
    /// no receipt came in time. Publishing it again may duplicate it.
    #[error("it is not known whether the broker has the message")]
    Uncertain,
    /// The client was closed before the message was sent.
    #[error("the client was closed before the message was sent")]
    Unsent,
}

rumormill_primitives::readable_debug!(PublishError);

/// Why there is no reply.
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RequestError {
    /// The conn was lost, the client is closed, or too many replies came at once.
    #[error("replies were missed: the conn to the broker was lost, or there were too many")]
    Missed,
    /// No client is subscribed to the topic of the request.
    #[error("no client is subscribed to the topic")]
    NoResponders,
    /// The request was not published.
    #[error(transparent)]
    Publish(#[from] PublishError),
    /// No reply came in time.
    #[error("no reply came within {0:?}")]
    Timeout(Duration),
}

rumormill_primitives::readable_debug!(RequestError);

/// Why a subscription failed. No subscription is left behind.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SubscribeError {
    /// This client is already subscribed to the topic. Share that subscription, or use another
    /// client.
    #[error("this client has a subscription to '{0}' already; share it, or use another client")]
    Already(TopicName),
    /// The client is closed.
    #[error("the client is closed")]
    Closed,
    /// The broker ended the subscription before it began.
    #[error("the broker ended it: {0}")]
    Ended(EndReason),
    /// The topic is a queue, and the subscription has no [`AckPolicy`](crate::AckPolicy). No job was taken.
    #[error("'{0}' is a queue; {NO_ACK_POLICY}")]
    NoAckPolicy(TopicName),
    /// The broker refused the subscription.
    #[error("the broker refused: {0}")]
    Refused(RefusedWhy),
    /// The broker did not reply, or there is no conn.
    #[error("the broker did not answer within {0:?}")]
    Timeout(Duration),
}

rumormill_primitives::readable_debug!(SubscribeError);

/// Why a subscription has ended.
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Ended {
    /// The broker has ended it.
    #[error(transparent)]
    Broker(#[from] EndReason),
    /// The client is closed.
    #[error("the client is closed")]
    Closed,
    /// The topic is a queue since its broker has restarted, and the subscription has no
    /// [`AckPolicy`](crate::AckPolicy).
    #[error("the topic has become a queue; {NO_ACK_POLICY}")]
    NoAckPolicy,
    /// The broker refused to resume it after a reconnect.
    #[error(transparent)]
    Refused(#[from] RefusedWhy),
}

rumormill_primitives::readable_debug!(Ended);

impl From<Malformed> for DisconnectReason {
    fn from(malformed: Malformed) -> Self {
        Self::Malformed(malformed)
    }
}

/// Formats what a broken handshake shows about the other end.
fn broken_handshake(error: &TransportError) -> &'static str {
    match error {
        TransportError::Closed
        | TransportError::Cut { .. }
        | TransportError::Protocol { .. }
        | TransportError::TooLarge { .. } => "what answers there may be no broker",
        _ => "the handshake with the broker failed",
    }
}

struct Attempts<'a>(&'a [(Addr, ConnectAttemptError)]);

impl fmt::Display for Attempts<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, (addr, error)) in self.0.iter().enumerate() {
            let comma = if index == 0 { "" } else { "; " };
            let reason = match error {
                ConnectAttemptError::Dial(RegistryError::Transport(
                    TransportError::NoListener { addr: at, source }
                    | TransportError::Unreachable { addr: at, source },
                )) if at == addr => format!("no peer answers: {}", with_causes(source)),
                _ => other_protocol(error).map_or_else(|| with_causes(error), String::from),
            };
            write!(f, "{comma}{}: {reason}", addr.redacted())?;
        }
        Ok(())
    }
}

/// Names the server that has replied, if the first four bytes of its text were taken for a length.
fn other_protocol(error: &ConnectAttemptError) -> Option<&'static str> {
    let ConnectAttemptError::Carrier(TransportError::TooLarge { len, .. }) = error else {
        return None;
    };
    match &u32::try_from(*len).ok()?.to_be_bytes() {
        b"INFO" => Some("this port is for NATS clients; use another address of the broker"),
        b"HTTP" => Some("an HTTP server answers there; for WebSocket, write ws://"),
        text if text.iter().all(|byte| (b' '..=b'~').contains(byte)) => {
            Some("the server there speaks another protocol, and is no broker")
        }
        _ => None,
    }
}

/// The broker's explanation, in parentheses.
struct Details<'a>(&'a str);

impl fmt::Display for Details<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            "" => Ok(()),
            text => write!(f, " ({})", excerpt(text)),
        }
    }
}

struct ExpectedNode(Option<NodeId>);

impl fmt::Display for ExpectedNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(node) => write!(f, "{node}"),
            None => f.write_str("the node that it says it is"),
        }
    }
}

const NO_ACK_POLICY: &str = "subscribe with ack_policy(AckPolicy::Manual) and ack each job, or with \
    AckPolicy::Auto if the program finishes each job before it asks for the next";
