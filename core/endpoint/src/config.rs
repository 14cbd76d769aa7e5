//! The configuration of an endpoint.

use std::time::Duration;

use bytes::Bytes;
use rumormill_pool::{DialPolicy, Limits as PoolLimits, Retry};
use rumormill_transport_api::Timeouts;

use crate::{
    admission::Admission,
    clock::Clock,
    limits::queue::{OVERHEAD, QueueLimits},
};

/// The configuration of an endpoint.
///
/// Later versions may add fields, so build it from another value: `Config { field, ..base }`.
// Complete: programs build it with `..base`, which `#[non_exhaustive]` forbids.
#[derive(Clone, Debug)]
pub struct Config {
    /// The name of the cluster. There is no default: two clusters that meet on recycled addresses
    /// must not merge.
    pub cluster: Box<str>,
    /// The initial admission rules. [`Endpoint::set_admission`](crate::Endpoint::set_admission)
    /// replaces them. When a ticket expires, the conns of its holder are closed.
    pub admission: Admission,
    /// The signed [`Ticket`](crate::Ticket) that this node presents to its peers; may be empty.
    pub ticket: Bytes,
    /// Which advertised addresses this node dials.
    pub reach: DialPolicy,
    /// Whether frames are signed one by one, or protected by session keys.
    pub signing: Signing,
    /// Whether no other host may read the messages. Peers that can only sign are then refused over
    /// transports that neither encrypt nor stay on this machine. With [`Signing::Always`], such
    /// transports are not used at all.
    pub confidential: bool,
    /// Whether to refuse peers without the post-quantum key exchange, such as those with [`Signing::Always`].
    pub require_post_quantum: bool,
    /// Whether only conns with mutual TLS reach the handshake. A node gives its transports the certificates.
    #[doc(hidden)]
    pub require_mutual_tls: bool,
    /// The length of the longest message in bytes, in both directions. Longer ones of a peer are dropped
    /// and counted.
    ///
    /// Raising it needs no other change: long messages travel over streams in pieces, whatever the limit
    /// of the transport is, and an outbox with the default limit grows to take one of them.
    pub max_message: usize,
    /// The limits of each queue of messages to a peer. There is one for each class. By default, only its bytes
    /// limit it.
    pub outbox: QueueLimits,
    /// The limits of each inbox, for all peers together. While that of bulk messages is full and slowly
    /// read, as many bytes again may wait before it, so that replies and named protocols pass.
    pub inbox: QueueLimits,
    /// The maximum number of known peers. Peers that this node has not asked for get at most half
    /// of it. To make room, members that have failed or left are
    /// removed, and peers without a conn that this node has not asked for.
    pub max_peers: usize,
    /// The maximum number of open conns, to and from peers and in the
    /// [pool](crate::Endpoint::pool).
    ///
    /// Idle conns to peers are closed so that a sixteenth of the limit stays free. At the limit, they
    /// are closed for each new conn: first those of the pool, then the conn to a peer that was idle
    /// longest. Dials wait for their turn in order. The pool never displaces a conn to a peer.
    ///
    /// An accepted conn displaces another only once its peer is authenticated. Until then, up to 16
    /// are open beyond the limit. Further ones, and those for which no conn becomes idle within the
    /// timeout of a dial, are dropped and counted as [`Rejected::Crowded`](crate::Rejected::Crowded).
    pub max_conns: usize,
    /// The limits and timeouts of the pool. Its `conns` has no effect here.
    pub pool: PoolLimits,
    /// The maximum number of accepted conns, of all listeners together; further ones wait to be
    /// accepted. A source (an IPv4 address, or 64 bits of an IPv6 address) gets at most half of
    /// them, and a quarter for conns whose peers are not authenticated yet; its further conns are
    /// dropped. Idle conns are closed so that a sixteenth of both limits stays free.
    pub max_accepted: usize,
    /// The timeouts of dials (handshake included), reads and writes.
    pub timeouts: Timeouts,
    /// How long an idle conn is kept.
    pub idle: Duration,
    /// How often dials and idempotent requests are retried, and the back-off of dials.
    pub retry: Retry,
    /// The time of day, which decides when tickets expire.
    pub clock: Clock,
    /// The seed of all random numbers: sessions, nonces and jitter. `None`, the default, takes the
    /// system's randomness. A fixed seed makes a run repeatable and its secrets predictable, so it
    /// is for simulations only.
    pub seed: Option<u64>,
}

/// Which frames are signed. Messages that nodes pass on are signed by their origin in any case.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Signing {
    /// All frames. They are not encrypted.
    Always,
    /// All frames except those that are protected otherwise. That is so with each peer that can
    /// agree on a session key, which encrypts the frames, unless the transport has
    /// authenticated the peer as this very node and encrypts them itself.
    UnlessSecure,
}

impl Config {
    /// Returns the defaults for a cluster with this name.
    pub fn new(cluster: &str, admission: Admission) -> Self {
        Self {
            cluster: cluster.into(),
            admission,
            ticket: Bytes::new(),
            reach: DialPolicy::default(),
            signing: Signing::UnlessSecure,
            confidential: false,
            require_post_quantum: false,
            require_mutual_tls: false,
            max_message: 10 << 20,
            outbox: QueueLimits { messages: OUTBOX_MESSAGES, bytes: OUTBOX_BYTES },
            inbox: QueueLimits { messages: 4096, bytes: 64 << 20 },
            max_peers: 16_384,
            max_conns: 1000,
            pool: PoolLimits::default(),
            max_accepted: 1000,
            timeouts: Timeouts::lan(),
            idle: Duration::from_secs(90),
            retry: Retry::default(),
            clock: Clock::monotonic(),
            seed: None,
        }
    }

    /// Raises the limit of the outbox to hold the longest message, unless the limit was set.
    pub(crate) fn with_room_for_max_message(mut self) -> Self {
        if self.outbox.bytes == OUTBOX_BYTES {
            self.outbox.bytes = OUTBOX_BYTES.max(self.max_message + OVERHEAD);
        }
        self
    }
}

/// The default limit of each queue to a peer.
const OUTBOX_BYTES: usize = 32 << 20;
/// As many empty messages as fit those bytes, so that this limit is never the first.
pub(crate) const OUTBOX_MESSAGES: usize = OUTBOX_BYTES / OVERHEAD;
