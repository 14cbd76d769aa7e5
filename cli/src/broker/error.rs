//! Errors of the commands that are clients of a broker.

use std::{io, path::PathBuf};

use rumormill_broker::{
    ClientError, ConnectAttemptError, ConnectError, PublishError, RequestError, SubscribeError,
    TopicName,
};
use rumormill_transport_api::Addr;

use crate::error::{CommandError, is_registry_usage};

/// Why a command could not publish or subscribe.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// A signal came before a broker had answered.
    #[error("interrupted; nothing was {undone}")]
    InterruptedConnect { undone: &'static str },
    /// The file of a message could not be read.
    #[error("reading {} failed", .path.display())]
    MessageFile { path: PathBuf, source: io::Error },
    /// A command was given an address for NATS clients.
    #[error(
        "{addr} is for NATS clients; name another address of the broker, as in tcp://127.0.0.1:4322"
    )]
    NatsAddress { addr: Addr },
    /// A topic does not admit the command.
    #[error("cannot subscribe to {topic} with the key of --identity or --admin: {refusal}")]
    NoAccess { topic: TopicName, refusal: SubscribeError },
    /// No live member of a node's cluster announces a broker that this program can dial.
    #[cfg(feature = "admin")]
    #[error(
        "the node at {addr} knows no member with a broker; set broker.listen of one to a tcp:// address"
    )]
    NoClusterBroker { addr: rumormill_host::admin::AdminAddr },
    /// A topic has no groups, since it is a queue or not there.
    #[error(
        "the broker has no fanout topic {topic}; the subscribers of a queue share its messages without --group"
    )]
    NoGroups { topic: TopicName },
    /// A subscription to a pattern was to begin with earlier messages.
    #[error(
        "{topic} is a pattern, which begins with new messages; name a topic, or leave --start out"
    )]
    PatternStart { topic: TopicName },
    /// A message was not published.
    #[error("the message was not published")]
    Publish(#[from] PublishError),
    /// The command line has a topic twice.
    #[error("{topic} is named twice; name each topic once")]
    RepeatedTopic { topic: TopicName },
    /// The broker has no topics for replies.
    #[error(
        "cannot receive replies; the broker needs a topic with the name '_INBOX.>' or '>' that admits this client"
    )]
    Replies { source: SubscribeError },
    /// The broker refused a subscription.
    #[error("cannot subscribe to {topic}")]
    Subscribe { topic: TopicName, source: Box<ClientError> },
    /// Standard output does not show whether its reader has taken a job. None was taken from the queue.
    #[error(
        "{topic} is a queue, and a pipe or a socket does not show whether its reader has begun a job; \
         take one with --count 1, or accept the loss of unread jobs with --ack-on-write"
    )]
    UnknownReader { topic: TopicName },
}

impl CommandError for Error {
    fn is_usage(&self) -> bool {
        matches!(
            self,
            Self::NatsAddress { .. }
                | Self::PatternStart { .. }
                | Self::RepeatedTopic { .. }
                | Self::UnknownReader { .. }
        )
    }
}

impl From<PublishError> for crate::Error {
    fn from(error: PublishError) -> Self {
        Error::Publish(error).into()
    }
}

/// No broker could be reached.
impl CommandError for ConnectError {
    /// Whether that is because the addresses are invalid.
    fn is_usage(&self) -> bool {
        let is_usage = |error: &ConnectAttemptError| match error {
            ConnectAttemptError::Datagrams { .. } => true,
            ConnectAttemptError::Dial(error) => is_registry_usage(error),
            _ => false,
        };
        match self {
            Self::NoAddress => true,
            Self::Nobody(tried) => tried.iter().all(|(_, error)| is_usage(error)),
            _ => false,
        }
    }

    fn peer(&self) -> &'static str {
        "the broker"
    }
}

/// There is no reply to a message.
impl CommandError for RequestError {}
