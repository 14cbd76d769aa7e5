//! The errors of a pool.

use std::time::Duration;

use rumormill_registry::Error as RegistryError;
use rumormill_transport_api::{Addr, Error as TransportError};

/// Why a checkout, or the use of a conn of the pool, has failed.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// An earlier use of the conn has failed or was cancelled. Nothing was sent.
    #[error("an earlier use of this conn failed or was cancelled; check out another")]
    Broken,
    /// The pool is closed. No conn was opened.
    #[error("the pool is closed")]
    Closed,
    /// The conn has failed. The message was not sent, or no further one will arrive. The conn is
    /// not usable any more.
    #[error("the conn to {} failed", .addr.redacted())]
    Conn {
        /// The address.
        addr: Box<Addr>,
        /// The error of the transport.
        source: TransportError,
    },
    /// The transport carries datagrams, which may be late, so that a reply could be taken for that
    /// of the next request. No conn was opened.
    #[error("{} carries datagrams, which a pool cannot reuse; use an endpoint, or dial it", .addr.redacted())]
    Datagram {
        /// The address.
        addr: Box<Addr>,
    },
    /// No conn could be opened.
    #[error("{} cannot be dialled", .addr.redacted())]
    Dial {
        /// The address.
        addr: Box<Addr>,
        /// The error of the registry or the transport.
        source: RegistryError,
    },
    /// A limit was reached, and no conn was released in time. No conn was opened.
    #[error(
        "no conn was returned within {waited:?}; drop conns sooner, or raise `{setting}`, which is \
         {limit}"
    )]
    Exhausted {
        /// The name of the field of [`Limits`](super::Limits).
        setting: &'static str,
        /// Its value.
        limit: usize,
        /// How long the checkout has waited.
        waited: Duration,
    },
    /// The deadline has passed before anything was sent.
    #[error("{} was not reached within {after:?}; nothing was sent", .addr.redacted())]
    Timeout {
        /// The address.
        addr: Box<Addr>,
        /// The timeout.
        after: Duration,
    },
    /// The request is longer than the conn carries. Nothing was sent, and the conn is still usable.
    #[error("message of {len} bytes exceeds {max}")]
    TooLarge {
        /// The length of the request.
        len: usize,
        /// The maximum length.
        max: usize,
    },
    /// No reply has arrived. The peer may have received the request and acted on it. The conn is
    /// not usable any more.
    #[error("no reply came from {}, which may have received the request", .addr.redacted())]
    Uncertain {
        /// The address.
        addr: Box<Addr>,
        /// The error of the transport, or a timeout.
        source: TransportError,
    },
    /// The peer has sent an unsolicited message, so its next reply could belong to an earlier
    /// request. Nothing was sent. The conn is not usable any more.
    #[error("{} has sent an unsolicited message; check out another conn", .addr.redacted())]
    Unsolicited {
        /// The address.
        addr: Box<Addr>,
    },
}

rumormill_primitives::readable_debug!(Error);

impl Error {
    /// Whether nothing was sent, and the same call may succeed later without any change of an
    /// address, a setting or the message.
    pub fn is_retryable(&self) -> bool {
        match self {
            Self::Conn { source, .. } => source.is_retryable(),
            Self::Dial { source, .. } => source.is_retryable(),
            Self::Exhausted { .. } | Self::Timeout { .. } => true,
            Self::Broken
            | Self::Closed
            | Self::Datagram { .. }
            | Self::TooLarge { .. }
            | Self::Uncertain { .. }
            | Self::Unsolicited { .. } => false,
        }
    }
}
