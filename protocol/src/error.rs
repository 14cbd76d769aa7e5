//! Why a call or a stream has failed.

use std::fmt;

use bytes::Bytes;
use rumormill_endpoint::{RequestFailure, SendError};
use rumormill_transport_api::{NodeId, excerpt};

use crate::wire::{MAX_NAME, Status};

/// Why a call has no reply. `E` is the error of the handler.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CallError<E = Bytes> {
    /// The handler has run, and has returned this error.
    #[error("the handler failed: {0:?}")]
    Failed(E),
    /// The call has failed for another reason.
    #[error(transparent)]
    Other(#[from] Error),
}

/// Why a call or a stream has failed, with the node and the protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    kind: ErrorKind,
    node: NodeId,
    protocol: Box<str>,
}

/// The reason of an [`Error`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The queue of the protocol is full, it has as many streams as it may, or its node is leaving. The
    /// handler has not run.
    #[error("it is busy; try again later, or try another node")]
    Busy,
    /// This node has left. The handler may have run.
    #[error("this node has left")]
    Closed,
    /// The protocol does not allow this node. The handler has not run.
    #[error("it does not allow this node")]
    Denied,
    /// The handler has run, and its reply is too long or does not have the expected type.
    #[error("the reply is too long, or of another type; a changed type needs a new name")]
    InvalidReply,
    /// The request does not have the type that the handler takes. The handler has not run.
    #[error(
        "the request is of another type than the handler takes; a changed type needs a new name"
    )]
    InvalidRequest,
    /// The request was lost with its connection or datagram, or the other node has taken this one for failed
    /// and has dropped the handler. The handler may have run.
    #[error("the request was not acked, or its handler was dropped")]
    Lost,
    /// No ready member has matched the service, or has owned the key, until the deadline. Nothing was sent.
    #[error("no member was ready for it in time; check the members' tags and readiness")]
    NoMember,
    /// The deadline passed while the request waited in this node. The handler has not run.
    #[error("the deadline passed before the request could be sent")]
    NotSent,
    /// The handler has panicked.
    #[error("the handler panicked")]
    Panicked,
    /// The other node has failed, has left or was removed. The handler may have run.
    #[error("the node has failed or left")]
    PeerGone,
    /// The other node has restarted. The handler may have run.
    #[error("the node has restarted")]
    PeerRestarted,
    /// The other side has dropped the stream before its end.
    #[error("the stream was reset")]
    Reset,
    /// The deadline has passed, or a stream's peer was silent for a minute. The handler may have run.
    #[error("no reply came in time")]
    Timeout,
    /// The request is longer than `endpoint.max_message`, or than the routes carry. It was not sent.
    #[error("the request is too long; use a stream, or raise endpoint.max_message")]
    TooLarge,
    /// The other node does not serve this name for calls, or not for streams. No handler has run.
    #[error("the node does not serve this protocol")]
    UnknownProtocol,
    /// The other node is unknown or has left, or no route leads to it. The request was not sent.
    #[error("the node is unknown or has left, or no route leads to it")]
    Unreachable,
    /// The other node runs a version without named protocols. The request was not sent.
    #[error("the node runs a version without named protocols; upgrade it")]
    Unsupported,
}

/// Why a node does not serve a protocol. Nothing has changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ServeError {
    /// The node has left.
    #[error("the node has left")]
    Closed,
    /// The node serves a protocol with this name already.
    #[error(
        "the protocol '{name}' is served already; choose another name, or stop serving it first"
    )]
    Duplicate {
        /// The name.
        name: Box<str>,
    },
    /// The name is not allowed.
    #[error(
        "'{name}' is no name of a protocol; write 1 to {MAX_NAME} ASCII characters without spaces, as in \
         'orders/1', that do not begin with 'rumormill/'"
    )]
    InvalidName {
        /// The name, shortened and escaped.
        name: Box<str>,
    },
}

impl<E> CallError<E> {
    /// The reason, unless it is the handler's own error.
    pub fn kind(&self) -> Option<ErrorKind> {
        match self {
            Self::Failed(_) => None,
            Self::Other(error) => Some(error.kind),
        }
    }

    /// Whether the handler may have run. If not, it is safe to repeat the call.
    pub fn may_have_run(&self) -> bool {
        self.kind().is_none_or(ErrorKind::may_have_run)
    }
}

impl Error {
    pub(crate) fn new(kind: ErrorKind, node: NodeId, protocol: &str) -> Self {
        Self { kind, node, protocol: protocol.into() }
    }

    /// The reason.
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// The node that was called; this node if a service has had no member.
    pub fn node(&self) -> NodeId {
        self.node
    }

    /// The name of the protocol.
    pub fn protocol(&self) -> &str {
        &self.protocol
    }

    /// Whether the handler may have run. If not, it is safe to repeat the call.
    pub fn may_have_run(&self) -> bool {
        self.kind.may_have_run()
    }
}

impl ErrorKind {
    /// Whether the handler may have run. If not, it is safe to repeat the call.
    pub fn may_have_run(self) -> bool {
        !matches!(
            self,
            Self::Busy
                | Self::Denied
                | Self::InvalidRequest
                | Self::NoMember
                | Self::NotSent
                | Self::TooLarge
                | Self::UnknownProtocol
                | Self::Unreachable
                | Self::Unsupported
        )
    }

    /// Returns the error of a reply that has no body.
    pub(crate) fn of_status(status: Status) -> Self {
        match status {
            Status::Busy => Self::Busy,
            Status::Denied => Self::Denied,
            Status::InvalidRequest => Self::InvalidRequest,
            Status::Panicked => Self::Panicked,
            Status::UnknownProtocol => Self::UnknownProtocol,
            Status::Ok | Status::Failed | Status::InvalidReply => Self::InvalidReply,
        }
    }

    pub(crate) fn of_send(error: SendError) -> Self {
        match error {
            SendError::Closed => Self::Closed,
            SendError::Full => Self::NotSent,
            SendError::TooLarge { .. } => Self::TooLarge,
            SendError::UnknownPeer => Self::Unreachable,
        }
    }

    pub(crate) fn of_request(failure: RequestFailure) -> Self {
        match failure {
            RequestFailure::Closed => Self::Closed,
            RequestFailure::NotSent(error) => Self::of_send(error),
            RequestFailure::PeerFailed | RequestFailure::PeerLeft | RequestFailure::PeerRemoved => {
                Self::PeerGone
            }
            RequestFailure::PeerRestarted => Self::PeerRestarted,
            RequestFailure::Timeout => Self::Timeout,
            RequestFailure::Unreachable => Self::Unreachable,
            _ => Self::Lost,
        }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "'{}' at {}: {}", excerpt(&self.protocol), self.node, self.kind)
    }
}

impl std::error::Error for Error {}
