//! The errors of an endpoint.

pub(crate) mod dial;

use std::time::Duration;

use rumormill_registry::Error as RegistryError;
use rumormill_transport_api::{Addr, Error as TransportError, NodeId};

use crate::admission::{
    Denied,
    refusal::{Refusal, RefusalReason},
};

/// Why an endpoint could not start, listen or connect. It keeps no new conn or listener.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The maximum number of conns is open, and none was closed in time.
    #[error("{limit} conns are open, and none was closed in time; raise max_conns")]
    Busy {
        /// The limit.
        limit: usize,
    },
    /// The endpoint is closed.
    #[error("the endpoint is closed")]
    Closed,
    /// Neither the transport nor the endpoint encrypts, and the endpoint is confidential.
    #[error(
        "{} is not encrypted, and the endpoint is confidential; use tls or quic, or do not sign always",
        .addr.redacted()
    )]
    Confidential {
        /// The address.
        addr: Addr,
    },
    /// A setting has an invalid value.
    #[error("{setting} {problem}")]
    Config {
        /// The setting.
        setting: &'static str,
        /// What is wrong, and what would be right.
        problem: &'static str,
    },
    /// This node does not admit the peer.
    #[error("this node does not admit {node}: {why}")]
    Denied {
        /// The peer.
        node: NodeId,
        /// The reason.
        why: Denied,
    },
    /// The transport has no mutual TLS, which the node requires. No handshake was begun.
    #[error("{} has no mutual TLS, and tls.required is set; use tls or quic", .addr.redacted())]
    NoMutualTls {
        /// The address.
        addr: Addr,
    },
    /// The node at this address is not the expected one, is of another cluster, or does not speak
    /// the protocol.
    #[error("{} is no peer: {reason}", .addr.redacted())]
    NoPeer {
        /// The address.
        addr: Addr,
        /// What was found instead.
        reason: NoPeer,
    },
    /// The peer at this address refuses this node.
    #[error("{} refuses this node: {refusal}", .addr.redacted())]
    Refused {
        /// The address.
        addr: Addr,
        /// The reason, and the clock of the peer.
        refusal: Refusal,
    },
    /// An error of the registry or a transport.
    #[error(transparent)]
    Registry(#[from] RegistryError),
    /// The peer did not reply in time.
    #[error(
        "{} did not answer within {after:?}; if dials take longer, raise endpoint.timeouts.dial",
        .addr.redacted()
    )]
    Timeout {
        /// The address.
        addr: Addr,
        /// The timeout.
        after: Duration,
    },
    /// The maximum number of peers is known.
    #[error("{limit} peers are known, which is the limit; raise max_peers or remove some")]
    TooManyPeers {
        /// The limit.
        limit: usize,
    },
}

rumormill_primitives::readable_debug!(Error);

/// The reason for an [`Error::NoPeer`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum NoPeer {
    /// The node has no post-quantum key exchange, and this endpoint requires one.
    #[error(
        "it has no post-quantum key exchange, which endpoint.require_post_quantum demands; remove its endpoint.signing"
    )]
    Classical,
    /// The peer was removed during the handshake.
    #[error("it was forgotten meanwhile")]
    Forgotten,
    /// The other side has closed the conn during the handshake.
    #[error(
        "it hung up: it may be of another cluster, not admit this node, be full, or use another transport; see its log"
    )]
    HungUp,
    /// A port for datagrams is closed.
    #[error("no node listens there")]
    NoListener,
    /// The node has another cluster name.
    #[error("it is of another cluster; compare the names of both clusters")]
    OtherCluster,
    /// The node has another key than the expected one.
    #[error("another node answers there than the expected one")]
    OtherNode,
    /// The other side does not speak the protocol of nodes.
    #[error("it does not speak the protocol of a node over this transport")]
    OtherProtocol,
    /// The node lacks a feature that each version since 0.14 has.
    #[error("it runs rumormill 0.13 or older; upgrade it to 0.14 first")]
    Outdated,
    /// The address leads to this node itself.
    #[error("it is this very node")]
    OwnNode,
    /// The peer has answered the dial, but not its path probe.
    #[error(
        "short messages pass and long ones do not, so the path seems to drop full packets; \
         check the MTU of tunnels, and that firewalls pass ICMP"
    )]
    ProbeLost,
    /// Another process has the key of this node.
    #[error("another process uses the key of this node; give each node its own")]
    SameKey,
    /// The messages of a handshake do not fit the datagrams of the transport.
    #[error(
        "its datagrams are too small for a handshake; raise the transport's max_message to 640, or use another transport"
    )]
    SmallDatagrams,
    /// One side accepts only frames that have no room for a piece of a message.
    #[error(
        "its transport carries too few bytes in a message; raise the transport's max_message to 256 on both sides"
    )]
    SmallFrames,
    /// The other side speaks TLS, and the dial does not.
    #[error("it speaks TLS; dial it by tls://, or give the source the option scheme=tls")]
    Tls,
    /// The node does not encrypt, and this endpoint is confidential.
    #[error(
        "it does not encrypt its messages, and this endpoint is confidential; remove its endpoint.signing, or use tls or quic"
    )]
    Unencrypted,
}

impl Error {
    /// Whether the address that was dialled leads to this node itself.
    #[must_use]
    pub fn is_own_node(&self) -> bool {
        self.is(NoPeer::OwnNode)
    }

    /// Whether the transport has reported that [nothing listens](TransportError::is_no_listener) at the
    /// address that was dialled.
    #[must_use]
    pub fn is_no_listener(&self) -> bool {
        match self {
            Self::Registry(RegistryError::Transport(error)) => error.is_no_listener(),
            _ => self.is(NoPeer::NoListener),
        }
    }

    /// Whether the node at the address does not admit this one.
    #[must_use]
    pub fn is_not_admitted(&self) -> bool {
        matches!(self, Self::Refused { refusal, .. } if matches!(refusal.why, RefusalReason::Denied(_)))
    }

    /// Whether one side has refused the certificate of the other, in the handshake of the transport.
    #[must_use]
    pub fn is_of_certificate(&self) -> bool {
        // A proxy or a web server refuses conns, too, and only the text tells that from an alert of TLS.
        matches!(
            self.of_transport(),
            Some(TransportError::Refused { problem } | TransportError::Unproven { problem, .. })
                if problem.contains("certificate")
        )
    }

    /// Whether this is an [`Error::NoPeer`] with that reason.
    #[must_use]
    pub fn is(&self, expected: NoPeer) -> bool {
        matches!(self, Self::NoPeer { reason, .. } if *reason == expected)
    }
}

impl From<TransportError> for Error {
    fn from(error: TransportError) -> Self {
        Self::Registry(error.into())
    }
}

/// Why a message was not queued. Nothing was sent, and nothing has changed.
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SendError {
    /// The endpoint is closed.
    #[error("the endpoint is closed")]
    Closed,
    /// The peer's queue is full. Send less, or wait.
    #[error("the peer's queue is full")]
    Full,
    /// The message is longer than any route or the configuration allows.
    #[error("message of {len} bytes exceeds {max}")]
    TooLarge {
        /// Its length.
        len: usize,
        /// The maximum length.
        max: usize,
    },
    /// The endpoint does not know this peer.
    #[error("the peer is not known; set its addresses with `set_peer_addrs`")]
    UnknownPeer,
}

rumormill_primitives::readable_debug!(SendError);

/// Why a message to an address was not queued. Nothing was sent, and nothing has changed.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum SendToError {
    /// The address has no transport in this program, or that transport cannot dial it.
    #[error(transparent)]
    Address(#[from] Error),
    /// The endpoint is closed, or the message is too long. [`SendError::UnknownPeer`] means that the node
    /// of a reply address was removed.
    #[error(transparent)]
    NotSent(#[from] SendError),
    /// The endpoint has [`max_peers`](crate::Config::max_peers) other addresses and peers in use.
    #[error("{limit} other addresses are in use; send to fewer, or raise max_peers")]
    TooManyAddresses {
        /// The limit.
        limit: usize,
    },
}

rumormill_primitives::readable_debug!(SendToError);

/// Why a [transfer](crate::Endpoint::transfer) is incomplete. Any of its messages may have arrived, or still arrive.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum TransferError {
    /// The address cannot be dialled, or the table of peers is full. Nothing was sent.
    #[error(transparent)]
    Address(#[from] Error),
    /// A bulk message to the peer was dropped, or given up without an ack.
    #[error("a message may be lost; the peer may have restarted, or have a lower max_message")]
    Lost,
    /// The peer has no inbox, or has dropped it, so its program does not get all messages.
    #[error(
        "the peer has no inbox; start it with one, or open a stream to a protocol that it serves"
    )]
    NoInbox,
    /// Only datagrams lead to the peer, and they keep no order.
    #[error("no stream leads to the peer; use an address of a reliable transport")]
    NoStream,
    /// The endpoint is closed, the peer is not known, or a message is too long.
    #[error(transparent)]
    NotSent(#[from] SendError),
    /// The peer has restarted.
    #[error("the peer restarted during the transfer")]
    PeerRestarted,
    /// The deadline has passed.
    #[error("the peer did not ack all messages in time")]
    Timeout,
    /// There is no conn, and all attempts to dial one have failed.
    #[error("no route leads to the peer")]
    Unreachable,
}

rumormill_primitives::readable_debug!(TransferError);

/// Why a request has no reply. [`may_have_run`](Self::may_have_run) says whether it is safe to send it again.
#[derive(Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RequestError {
    /// This node has left, or its endpoint was closed.
    #[error("this node was closed before a reply came; the peer may have received the request")]
    Closed,
    /// The request was sent, and the peer has not acked it.
    #[error("the request was not acked; the peer may have received it")]
    Lost,
    /// The peer has no inbox, or has dropped it. No code of its program has seen the request.
    #[error("the peer has no inbox; start it with one, or call a protocol that it serves")]
    NoInbox,
    /// The request was not queued.
    #[error(transparent)]
    NotSent(#[from] SendError),
    /// The peer was declared failed.
    #[error("the peer failed before it replied; it may have received the request")]
    PeerFailed,
    /// The peer has left its cluster.
    #[error("the peer left before it replied; it may have received the request")]
    PeerLeft,
    /// The peer was removed, or is not admitted any more.
    #[error("the peer was removed before it replied; it may have received the request")]
    PeerRemoved,
    /// The peer has restarted.
    #[error("the peer restarted before it replied; it may have received the request")]
    PeerRestarted,
    /// The peer has handled the request, and its reply was too long, found the queue to this node full, or was
    /// lost with its conn.
    #[error(
        "the peer could not send its reply: it was too long, too many others were queued, or it was lost"
    )]
    ReplyDropped,
    /// The deadline has passed.
    #[error("no reply came in time; the peer may have received the request")]
    Timeout,
    /// The request never left this node: no route leads to the peer. It is safe to send it again.
    #[error("no route leads to the peer")]
    Unreachable,
}

rumormill_primitives::readable_debug!(RequestError);

impl RequestError {
    /// Whether the peer's program may have received the request, and acted on it.
    #[must_use]
    pub fn may_have_run(self) -> bool {
        !matches!(self, Self::NoInbox | Self::NotSent(_) | Self::Unreachable)
    }
}
