//! Why a call or a stream has failed.

use std::fmt;

use bytes::Bytes;
#[cfg(feature = "typed")]
use rumormill_codec::CodecError;
use rumormill_endpoint::{RequestError, SendError};
use rumormill_transport_api::{NodeId, excerpt};

use crate::{
    metadata::MetadataError,
    wire::{LEAVING, LINK_FULL, MAX_NAME, Status},
};

/// Why a call has no reply. `E` is the error of the handler.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CallError<E = Bytes> {
    /// The handler has run, and has returned this error.
    #[error("the handler failed: {0:?}")]
    Failed(E),
    /// The call has failed for another reason.
    #[error(transparent)]
    Other(#[from] Error),
}

rumormill_primitives::readable_debug!(CallError<E>);

/// Why a call or a stream has failed, with the node and the protocol.
#[derive(Clone, PartialEq, Eq)]
pub struct Error {
    kind: ErrorKind,
    node: NodeId,
    protocol: Box<str>,
    cause: Option<Cause>,
}

rumormill_primitives::readable_debug!(Error);

/// The reason of an [`Error`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The call would wait too long for a handler or for the link, the protocol or this node has as many streams there
    /// as it may, or its node is [leaving](Error::is_leaving). The [reason](Error::reason) says which limit was reached, and at
    /// which node. The handler has not run.
    #[error("it is busy; try again later, or try another node")]
    Busy,
    /// This node has left. The handler may have run.
    #[error("this node has left, or its last Node or Client was dropped")]
    Closed,
    /// The protocol does not allow this node, or an [`Interceptor`](crate::Interceptor) has refused the request.
    /// A query also fails in this way while the cluster does not admit this node. The handler has not run.
    #[error("it does not allow this node")]
    Denied,
    /// The handler has run, and its reply is too long, has no encoding, or does not have the expected type.
    #[error("the reply is too long, or of another type; a changed type needs a new name")]
    InvalidReply,
    /// The request has no encoding, its metadata are not allowed, or it does not have the type that the handler
    /// takes. The handler has not run.
    #[error(
        "the request is of another type than the handler takes; a changed type needs a new name"
    )]
    InvalidRequest,
    /// The request or its reply was lost with a connection or a datagram, or the other node has taken this one
    /// for failed and has dropped the handler. The handler may have run.
    #[error("the request was not acked, its reply was lost, or its handler was dropped")]
    Lost,
    /// A stream from a shard's key has ended, since the key has moved, was removed or will be loaded again. The items
    /// before this error are valid. Open the stream again to go on.
    #[error("the key has moved, was removed or will be loaded again; open the stream again")]
    Moved,
    /// No ready member has matched the service, or has owned the key, until the deadline. Or the cluster does not
    /// admit this node. Nothing was sent.
    #[error("no member was ready for it in time; check the members' tags and readiness")]
    NoMember,
    /// The handler of a shard's key has run, and the key could not be saved afterwards. The store may have the change
    /// nevertheless, so the call counts as one that may have run.
    #[error("the key could not be saved; read it before you repeat the call")]
    NotSaved,
    /// The deadline passed while the request waited in this node. The handler has not run.
    #[error("the deadline passed before the request could be sent")]
    NotSent,
    /// The handler has panicked, or the process that serves the protocol through the admin API has ended.
    #[error("the handler panicked, or its process has ended")]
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
    #[error(
        "the request is longer than the routes carry or endpoint.max_message allows; use a stream"
    )]
    TooLarge,
    /// The handler cannot serve calls now, and [has said](crate::Caller::unavailable) that this one has had no
    /// effect. So it counts as not run.
    #[error("its handler is unavailable; try again later, or try another node")]
    Unavailable,
    /// The other node does not serve this name for calls, or not for streams. No handler has run.
    #[error("the node does not serve this protocol")]
    UnknownProtocol,
    /// The other node is unknown or has left, or no route leads to it. The request was not sent.
    #[error("the node is unknown or has left, or no route leads to it")]
    Unreachable,
    /// The other node runs a version that lacks a feature which the request needs. The request was not sent.
    #[error("the node runs a version that does not support the request; upgrade it")]
    Unsupported,
}

/// Why a node does not serve a protocol. Nothing has changed.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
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

rumormill_primitives::readable_debug!(ServeError);

/// An [`Error`] without its node and its protocol.
#[derive(Clone, Debug)]
pub(crate) struct Failure {
    pub(crate) kind: ErrorKind,
    cause: Option<Cause>,
}

/// A text that says more than the kind of an error, and is shown in its place. It is short and printable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Cause(Box<str>);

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

    /// See [`Error::is_leaving`].
    pub fn is_leaving(&self) -> bool {
        matches!(self, Self::Other(error) if error.is_leaving())
    }
}

impl Error {
    pub(crate) fn new(kind: ErrorKind, node: NodeId, protocol: &str) -> Self {
        Failure::from(kind).at(node, protocol)
    }

    /// Returns an error that a layer above the protocols has found.
    #[doc(hidden)]
    pub fn with_reason(kind: ErrorKind, node: NodeId, protocol: &str, reason: &str) -> Self {
        Failure::new(kind, reason).at(node, protocol)
    }

    /// The reason.
    pub fn kind(&self) -> ErrorKind {
        self.kind
    }

    /// The node that was called; this node if a call to a service has reached no member.
    pub fn node(&self) -> NodeId {
        self.node
    }

    /// The name of the protocol.
    pub fn protocol(&self) -> &str {
        &self.protocol
    }

    /// What has gone wrong and what to do, without the node and the protocol.
    pub fn reason(&self) -> &dyn fmt::Display {
        match &self.cause {
            Some(_) if self.is_leaving() => &"it is leaving, or has no worker for this protocol",
            Some(cause) => cause,
            None => &self.kind,
        }
    }

    /// Whether the handler may have run. If not, it is safe to repeat the call.
    pub fn may_have_run(&self) -> bool {
        self.kind.may_have_run()
    }

    /// Whether an interceptor has refused this very request. `Denied` without a reason concerns the caller.
    pub(crate) fn is_denial(&self) -> bool {
        self.kind == ErrorKind::Denied && self.cause.is_some()
    }

    /// Whether the node is [`Busy`](ErrorKind::Busy) because it is leaving, and not for overload. Then there is
    /// no need to back off, and no use in trying that node again.
    ///
    /// A node that waits for a worker of its admin API refuses calls in the same way, until that worker connects.
    pub fn is_leaving(&self) -> bool {
        is_leaving(self.kind, self.cause.as_ref())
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
                | Self::Unavailable
                | Self::UnknownProtocol
                | Self::Unreachable
                | Self::Unsupported
        )
    }

    /// Returns the `kind` that the admin API reports. Its clients compare it, so it never changes.
    #[doc(hidden)]
    pub fn label(self) -> &'static str {
        match self {
            Self::Busy => "busy",
            Self::Closed => "closed",
            Self::Denied => "denied",
            Self::InvalidReply => "invalid_reply",
            Self::InvalidRequest => "invalid_request",
            Self::Lost => "lost",
            Self::Moved => "moved",
            Self::NoMember => "no_member",
            Self::NotSaved => "not_saved",
            Self::NotSent => "not_sent",
            Self::Panicked => "panicked",
            Self::PeerGone => "peer_gone",
            Self::PeerRestarted => "peer_restarted",
            Self::Reset => "reset",
            Self::Timeout => "timeout",
            Self::TooLarge => "too_large",
            Self::Unavailable => "unavailable",
            Self::UnknownProtocol => "unknown_protocol",
            Self::Unreachable => "unreachable",
            Self::Unsupported => "unsupported",
        }
    }

    /// Returns the error of a reply that has no body.
    pub(crate) fn of_status(status: Status) -> Self {
        match status {
            Status::Aborted => Self::Reset,
            Status::Busy => Self::Busy,
            Status::Denied => Self::Denied,
            Status::InvalidRequest => Self::InvalidRequest,
            Status::Moved => Self::Moved,
            Status::Panicked => Self::Panicked,
            Status::Unavailable => Self::Unavailable,
            Status::UnknownProtocol => Self::UnknownProtocol,
            Status::Ok | Status::Failed | Status::InvalidReply | Status::Compressed => {
                Self::InvalidReply
            }
        }
    }

    /// Returns the kind of an error of a [`Stream`](crate::Stream).
    #[cfg(feature = "typed")]
    pub(crate) fn of_stream(error: &std::io::Error) -> Self {
        let inner = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>());
        inner.map_or(Self::Reset, Error::kind)
    }

    pub(crate) fn of_send(error: SendError) -> Self {
        match error {
            SendError::Closed => Self::Closed,
            SendError::TooLarge { .. } => Self::TooLarge,
            SendError::UnknownPeer => Self::Unreachable,
            _ => Self::NotSent,
        }
    }

    pub(crate) fn of_request(failure: RequestError) -> Self {
        match failure {
            RequestError::Closed => Self::Closed,
            RequestError::NotSent(error) => Self::of_send(error),
            RequestError::PeerFailed | RequestError::PeerLeft | RequestError::PeerRemoved => {
                Self::PeerGone
            }
            RequestError::PeerRestarted => Self::PeerRestarted,
            RequestError::Timeout => Self::Timeout,
            RequestError::Unreachable => Self::Unreachable,
            _ => Self::Lost,
        }
    }
}

impl Failure {
    #[cold]
    pub(crate) fn new(kind: ErrorKind, cause: impl fmt::Display) -> Self {
        Self { kind, cause: Some(Cause::new(cause)) }
    }

    /// Returns the failure that a reply reports. Its body is the cause, if it has one.
    pub(crate) fn of_reply(status: Status, body: &[u8]) -> Self {
        let text = match (status, body) {
            (Status::Busy, b"") => HANDLERS_BUSY.into(),
            (Status::Busy, LINK_FULL) => REPLIES_BUSY.into(),
            _ => String::from_utf8_lossy(&body[..body.len().min(MAX_CAUSE)]),
        };
        let cause = (!text.is_empty()).then(|| Cause::new(text));
        Self { kind: ErrorKind::of_status(status), cause }
    }

    #[cfg(feature = "typed")]
    pub(crate) fn of_unencodable_request(error: CodecError) -> Self {
        Self::new(ErrorKind::InvalidRequest, format_args!("the request cannot be encoded: {error}"))
    }

    pub(crate) fn at(self, node: NodeId, protocol: &str) -> Error {
        Error { kind: self.kind, node, protocol: protocol.into(), cause: self.cause }
    }
}

impl Cause {
    #[cold]
    pub(crate) fn new(text: impl fmt::Display) -> Self {
        let text = text.to_string().replace(char::is_control, " ");
        let fitting =
            text.char_indices().take_while(|(at, char)| at + char.len_utf8() <= MAX_CAUSE);
        Self(fitting.map(|(_, char)| char).collect())
    }

    #[cfg(feature = "typed")]
    pub(crate) fn of_undecodable_request(error: CodecError) -> Self {
        Self::new(format_args!("the handler cannot decode the request: {error}"))
    }

    #[cfg(feature = "typed")]
    pub(crate) fn of_unencodable_reply(error: CodecError) -> Self {
        Self::new(format_args!("the handler cannot encode its reply: {error}"))
    }

    pub(crate) fn of_unavailable(error: impl fmt::Display) -> Self {
        Self::new(format_args!("its handler is unavailable: {error}"))
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        self.0.as_bytes()
    }
}

impl From<ErrorKind> for Failure {
    fn from(kind: ErrorKind) -> Self {
        Self { kind, cause: None }
    }
}

impl From<MetadataError> for Failure {
    fn from(error: MetadataError) -> Self {
        Self::new(ErrorKind::InvalidRequest, error)
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let protocol = excerpt(&self.protocol);
        if self.kind == ErrorKind::NoMember {
            write!(f, "'{protocol}': {}", self.reason())
        } else {
            write!(f, "'{protocol}' at {}: {}", self.node, self.reason())
        }
    }
}

impl std::error::Error for Error {}

fn is_leaving(kind: ErrorKind, cause: Option<&Cause>) -> bool {
    kind == ErrorKind::Busy && cause.is_some_and(|cause| cause.as_bytes() == LEAVING)
}

const HANDLERS_BUSY: &str = "it is busy: the queue for its handlers is full; try again later, try another node, \
    or raise the concurrency of the protocol";
const REPLIES_BUSY: &str = "it is busy: its send queue is full, since its link does not carry the replies in time; \
    try again later, or try another node";

/// The bytes of a cause, which has to fit a datagram. The rest is cut off.
const MAX_CAUSE: usize = 400;
