//! Errors of the contract: what they leave behind, and whether a retry can help.

use std::{fmt, io, time::Duration};

use rumormill_primitives::passwords::{hide_login, hide_password, hide_passwords};

use crate::{Addr, LocalFault};

/// The result of a call of the contract.
pub type Result<T> = std::result::Result<T, Error>;

/// Why a call of the contract failed.
///
/// What a failure leaves behind depends on the method that returned it.
/// [`TooLarge`](Self::TooLarge) is the only exception:
///
/// | returned by | afterwards |
/// |---|---|
/// | `dial`, `listen` | the transport is as before; nothing was opened |
/// | `accept` | the listener is as before, unless the error is [`Finished`](Self::Finished) |
/// | `recv`, `send`, `close` | that half is finished; the other half is not touched |
///
/// A finished half returns [`Closed`](Self::Closed) to every further call.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// No transport, or not this one, can parse or use the address. Nothing was opened.
    #[error("address '{addr}' {problem}")]
    Address {
        /// The given address, shortened and escaped.
        addr: Box<str>,
        /// What is wrong, and what to write instead.
        problem: Box<str>,
    },
    /// The peer or a bounded table has no room at the moment. Nothing was opened, and a retry can
    /// succeed.
    #[error("{what} is busy, try again later")]
    Busy {
        /// What has no room.
        what: Box<str>,
    },
    /// The peer closed the conn, or this half was finished before.
    #[error("the conn is closed")]
    Closed,
    /// The conn broke before the peer closed it. Messages may be missing.
    #[error("the conn was cut off")]
    Cut {
        /// The underlying error, if there is one.
        source: Option<io::Error>,
    },
    /// The listener will never return another conn, because its endpoint is closed or used up.
    #[error("the listener is finished")]
    Finished,
    /// Another listener or conn holds the address. It was not disturbed. The system may hold a port
    /// for a minute after its last conn has ended (`TIME_WAIT`).
    #[error(
        "{} is in use; choose another address, stop the process that uses it, or wait a minute \
         if it has just ended",
        .addr.redacted()
    )]
    InUse {
        /// The requested address.
        addr: Addr,
    },
    /// The operating system reported an error.
    #[error("{doing} failed")]
    Io {
        /// The failed operation, as in "binding 127.0.0.1:80".
        doing: Box<str>,
        /// The error of the operating system.
        source: io::Error,
    },
    /// The peer's machine has reported that nothing listens at the address. A later dial can succeed.
    ///
    /// [`Error::no_listener`] creates it, and says when to return it.
    #[error("no peer answers at {}", .addr.redacted())]
    NoListener {
        /// Where it was dialled.
        addr: Addr,
        /// The underlying error.
        source: io::Error,
    },
    /// A text that is not a valid node ID.
    #[error("node id '{node}' {problem}")]
    Node {
        /// The given text, shortened and escaped.
        node: Box<str>,
        /// What is wrong, and what would be right.
        problem: Box<str>,
    },
    /// An option is unknown, malformed or out of range. Nothing was built or opened.
    #[error("option '{key}' {problem}")]
    Option {
        /// The key of the option.
        key: Box<str>,
        /// What is wrong, and what would be right.
        problem: Box<str>,
    },
    /// The peer violated the protocol. Everything that it sent from there on is lost.
    #[error("the peer broke the protocol: {what}")]
    Protocol {
        /// The violated rule, as in "a line consists of pairs of digits".
        what: Box<str>,
    },
    /// The peer refused the conn. Nothing was opened, or the half that reports it is finished.
    #[error("the peer refused: {problem}")]
    Refused {
        /// The reason, as far as the protocol reports it.
        problem: Box<str>,
    },
    /// A deadline passed. Callers create this error for their own deadlines, transports only for
    /// timers of their protocol.
    #[error("{doing} took longer than {after:?}")]
    Timeout {
        /// The operation that took too long.
        doing: Box<str>,
        /// The timeout.
        after: Duration,
    },
    /// A message exceeds the limit.
    ///
    /// From `send`: no message was taken, the batch is unchanged, and the writer stays usable. From
    /// `recv`: the peer announced such a message, or sent more than an allowed message can have. No
    /// memory was allocated beyond the limit, and the reader is finished.
    #[error("message of {len} bytes exceeds {max}")]
    TooLarge {
        /// The length of the message.
        len: usize,
        /// The maximum length.
        max: usize,
    },
    /// The peer did not prove the expected identity. The conn was dropped before any message.
    #[error("the peer at {} is not the one expected: {problem}", .addr.redacted())]
    Unproven {
        /// Where it was dialled.
        addr: Addr,
        /// The identity that the peer proved instead, or why it proved none.
        problem: Box<str>,
    },
    /// No peer answers at the address. Nothing was opened, and a later dial can succeed.
    ///
    /// A transport that knows that nothing listens there returns [`NoListener`](Self::NoListener).
    #[error("no peer answers at {}", .addr.redacted())]
    Unreachable {
        /// Where it was dialled.
        addr: Addr,
        /// The underlying error.
        source: io::Error,
    },
    /// The transport does not support the request and never will. Nothing was opened.
    #[error("{what} is not supported; {instead}")]
    Unsupported {
        /// The request, as in "proving who answers at tcp://".
        what: Box<str>,
        /// What to request instead, as in "expect any peer".
        instead: Box<str>,
    },
    /// A client has no way to verify its server, which is not on the loopback. No message was sent.
    #[error("cannot verify the server; add its id to the address (?expect=NODEID), or {remedy}")]
    Unverified {
        /// The other way that the transport has.
        remedy: &'static str,
        /// Why the authorities of the system did not verify it, if they were tried.
        source: Option<Box<Self>>,
    },
}

rumormill_primitives::readable_debug!(Error);

impl Error {
    /// Whether the same call can succeed later without a change to an address, an option or a
    /// message. If the error ended a conn, the call needs a new conn.
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Busy { .. }
            | Self::Cut { .. }
            | Self::NoListener { .. }
            | Self::Timeout { .. }
            | Self::Unreachable { .. } => true,
            Self::Io { source, .. } => !is_permanent(source.kind()),
            // The peer may close a conn for reasons of its own, and a new conn can succeed.
            Self::Closed => true,
            Self::Address { .. }
            | Self::Finished
            | Self::InUse { .. }
            | Self::Node { .. }
            | Self::Option { .. }
            | Self::Protocol { .. }
            | Self::Refused { .. }
            | Self::TooLarge { .. }
            | Self::Unproven { .. }
            | Self::Unsupported { .. }
            | Self::Unverified { .. } => false,
        }
    }

    /// Whether the peer's machine has reported that nothing listens at the address. That is not so
    /// for silence, a missing route or an unknown name, behind which a peer may still run.
    ///
    /// It holds for [`NoListener`](Self::NoListener), and for an
    /// [`Unreachable`](Self::Unreachable) or a [`Cut`](Self::Cut) whose source has the kind
    /// [`ConnectionRefused`](io::ErrorKind::ConnectionRefused), by which the system reports that.
    pub fn is_no_listener(&self) -> bool {
        match self {
            Self::Cut { source: Some(source) } | Self::Unreachable { source, .. } => {
                source.kind() == io::ErrorKind::ConnectionRefused
            }
            Self::NoListener { .. } => true,
            _ => false,
        }
    }

    /// Whether this host cannot send now: a link is down, a route or an address is missing, a rule of its
    /// firewall drops the packet, or it is out of buffers or descriptors. That says nothing about the peer, and
    /// is often soon over. Nodes and pools therefore keep dialling for a few seconds.
    ///
    /// It looks at the source of an [`Unreachable`](Self::Unreachable), a [`Cut`](Self::Cut) or a retryable
    /// [`Io`](Self::Io), so a transport only has to pass the system's error on. A dead neighbor can cause the
    /// same error as a missing route, though only after seconds.
    ///
    /// ```
    /// # mod rumormill { pub use {rumormill_transport_api::Addr, rumormill_transport_api as transport}; }
    /// use std::io;
    /// use rumormill::{Addr, transport::Error};
    ///
    /// let addr: Addr = "tcp://10.0.0.1:7946".parse()?;
    /// let error = Error::Unreachable { addr, source: io::ErrorKind::NetworkDown.into() };
    /// assert!(error.is_local_fault() && error.is_retryable());
    /// # Ok::<(), Error>(())
    /// ```
    pub fn is_local_fault(&self) -> bool {
        match self {
            Self::Cut { source: Some(source) }
            | Self::Io { source, .. }
            | Self::Unreachable { source, .. } => {
                // The denied access to a file has the same code as the rule of a firewall.
                self.is_retryable() && LocalFault::of(source).is_some()
            }
            _ => false,
        }
    }

    /// Creates the error of a dial over IP from that of its connect, or of its look-up of the route.
    pub fn of_dial(addr: &Addr, source: io::Error) -> Self {
        if source.kind() == io::ErrorKind::ConnectionRefused {
            return Self::no_listener(addr, source);
        }
        let is_unreachable = match LocalFault::of(&source) {
            Some(fault) => fault == LocalFault::NoRoute,
            None => !is_permanent(source.kind()),
        };
        if is_unreachable {
            Self::Unreachable { addr: addr.clone(), source }
        } else {
            Self::io(format!("dialling {}", addr.redacted()), source)
        }
    }

    /// Creates an [`Error::NoListener`]: the port of `addr` is closed, for example, or its socket file is missing.
    ///
    /// Return it from `dial`. If a dial sends nothing, as with UDP, return it from the halves of the
    /// conn. Nodes take it as evidence that the process of a member has ended, and then drop the member
    /// without the full suspicion. So never return it for a timeout, a full queue or a proxy that is down.
    ///
    /// ```
    /// # mod rumormill { pub use {rumormill_transport_api::Addr, rumormill_transport_api as transport}; }
    /// use std::io;
    /// use rumormill::{Addr, transport::Error};
    ///
    /// let addr: Addr = "radio://7".parse()?;
    /// let error = Error::no_listener(&addr, io::Error::other("channel 7 is closed"));
    /// assert!(error.is_no_listener() && error.is_retryable());
    ///
    /// let error = Error::Unreachable { addr, source: io::Error::other("no signal") };
    /// assert!(!error.is_no_listener());
    /// # Ok::<(), Error>(())
    /// ```
    pub fn no_listener(addr: &Addr, source: io::Error) -> Self {
        Self::NoListener { addr: addr.clone(), source }
    }

    /// Creates an [`Error::Address`] about `addr`, which is shortened and escaped because it may
    /// come from a peer.
    pub fn address(addr: impl AsRef<str>, problem: impl Into<String>) -> Self {
        let addr = excerpt(&hide_login(addr.as_ref())).into();
        Self::Address { addr, problem: problem.into().into() }
    }

    /// Creates an [`Error::Option`] about `key`.
    pub fn option(key: impl AsRef<str>, problem: impl Into<String>) -> Self {
        Self::Option { key: excerpt(key.as_ref()).into(), problem: problem.into().into() }
    }

    /// Creates an [`Error::Io`] about the operation `doing`.
    pub fn io(doing: impl fmt::Display, source: io::Error) -> Self {
        Self::Io { doing: hide_passwords(&doing.to_string()).into(), source }
    }

    /// Creates an [`Error::Protocol`]. `what` must not contain anything that the peer sent.
    pub fn protocol(what: impl Into<Box<str>>) -> Self {
        Self::Protocol { what: what.into() }
    }

    /// Creates an [`Error::Unsupported`] that says what to request instead.
    pub fn unsupported(what: impl Into<Box<str>>, instead: impl Into<Box<str>>) -> Self {
        Self::Unsupported { what: what.into(), instead: instead.into() }
    }
}

/// Converts an I/O error of an open half to a [`Cut`](Error::Cut), as distinct from a clean end.
/// `dial` and `listen` convert their errors themselves, since no conn was cut.
///
/// A byte stream can return a more precise error as an `io::Error::other` around an [`Error`],
/// which is unwrapped here. For example, it can report [`Refused`](Error::Refused) through
/// [`FrameReader`](crate::FrameReader).
impl From<io::Error> for Error {
    fn from(source: io::Error) -> Self {
        source.downcast::<Self>().unwrap_or_else(|source| Self::Cut { source: Some(source) })
    }
}

fn is_permanent(kind: io::ErrorKind) -> bool {
    use io::ErrorKind as Kind;
    matches!(
        kind,
        Kind::AddrInUse
            | Kind::AddrNotAvailable
            | Kind::InvalidData
            | Kind::InvalidInput
            | Kind::NotFound
            | Kind::PermissionDenied
            | Kind::Unsupported
    )
}

/// Returns the first 80 characters of an untrusted text, with unprintable characters escaped, for
/// use in errors and logs. The password of a URL is hidden.
pub fn excerpt(text: &str) -> String {
    // First, since the cut may remove the `@` by which a password is found.
    let text = hide_password(text);
    let mut shown: String =
        text.chars().take(MAX_EXCERPT_CHARS).flat_map(char::escape_debug).collect();
    if text.chars().nth(MAX_EXCERPT_CHARS).is_some() {
        shown.push('…');
    }
    shown
}

const MAX_EXCERPT_CHARS: usize = 80;
