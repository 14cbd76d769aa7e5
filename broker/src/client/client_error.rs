//! The error of the calls that take addresses and names as text.

use rumormill_registry::Error as RegistryError;
use rumormill_transport_api::Error as TransportError;

use super::{ConnectError, HeaderError, PublishError, RequestError, SubscribeError};
use crate::{NameError, TopicName};

/// Why a call of a client has failed.
#[derive(Debug, thiserror::Error)]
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
