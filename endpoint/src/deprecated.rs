//! Names of version 0.1, for programs that were written with them.

use rumormill_transport_api::{Addr, NodeId};

use crate::{
    CloseReport, ConnFailure, DialDenied, DialFailure, DialPolicy, Endpoint, Error, IpNetworkError,
    PooledConn, QueueLimits, Snapshot, TransportSnapshot,
};

/// [`ConnFailure`].
#[doc(hidden)]
#[deprecated(note = "renamed to `ConnFailure`")]
pub type Broken = ConnFailure;

/// [`TransportSnapshot`].
#[doc(hidden)]
#[deprecated(note = "renamed to `TransportSnapshot`")]
pub type CarrierSnapshot = TransportSnapshot;

/// [`PooledConn`].
#[doc(hidden)]
#[deprecated(note = "renamed to `PooledConn`")]
pub type Lease = PooledConn;

/// [`QueueLimits`].
#[doc(hidden)]
#[deprecated(note = "renamed to `QueueLimits`")]
pub type Limits = QueueLimits;

/// [`IpNetworkError`].
#[doc(hidden)]
#[deprecated(note = "renamed to `IpNetworkError`")]
pub type NetworkError = IpNetworkError;

/// [`DialPolicy`].
#[doc(hidden)]
#[deprecated(note = "renamed to `DialPolicy`")]
pub type Reach = DialPolicy;

/// [`CloseReport`].
#[doc(hidden)]
#[deprecated(note = "renamed to `CloseReport`")]
pub type Report = CloseReport;

/// [`DialDenied`].
#[doc(hidden)]
#[deprecated(note = "renamed to `DialDenied`")]
pub type Unallowed = DialDenied;

/// [`DialFailure`].
#[doc(hidden)]
#[deprecated(note = "renamed to `DialFailure`")]
pub type Unopened = DialFailure;

impl Endpoint {
    /// [`connect`](Self::connect).
    ///
    /// # Errors
    /// As there.
    #[doc(hidden)]
    #[deprecated(note = "renamed to `connect`")]
    pub async fn contact(&self, addr: &Addr) -> Result<NodeId, Error> {
        self.connect(addr).await
    }

    /// [`remove_peer`](Self::remove_peer).
    #[doc(hidden)]
    #[deprecated(note = "renamed to `remove_peer`")]
    pub fn forget(&self, node: NodeId) -> bool {
        self.remove_peer(node)
    }

    /// [`set_advertised_addrs`](Self::set_advertised_addrs).
    ///
    /// # Errors
    /// As there.
    #[doc(hidden)]
    #[deprecated(note = "renamed to `set_advertised_addrs`")]
    pub fn hear_of(
        &self,
        node: NodeId,
        routes: Vec<Addr>,
    ) -> Result<Vec<(Addr, DialDenied)>, Error> {
        self.set_advertised_addrs(node, routes)
    }

    /// [`set_peer_addrs`](Self::set_peer_addrs).
    ///
    /// # Errors
    /// As there.
    #[doc(hidden)]
    #[deprecated(note = "renamed to `set_peer_addrs`")]
    pub fn learn(&self, node: NodeId, routes: Vec<Addr>) -> Result<(), Error> {
        self.set_peer_addrs(node, routes)
    }

    /// [`reset_backoff`](Self::reset_backoff).
    #[doc(hidden)]
    #[deprecated(note = "renamed to `reset_backoff`")]
    pub fn try_again(&self, node: NodeId) {
        self.reset_backoff(node);
    }
}

impl Snapshot {
    /// [`transport`](Self::transport).
    #[doc(hidden)]
    #[deprecated(note = "renamed to `transport`")]
    pub fn carrier(&self, scheme: &str) -> Option<&TransportSnapshot> {
        self.transport(scheme)
    }
}

/// [`ack`](crate::ack).
#[deprecated(note = "renamed to `ack`")]
#[doc(hidden)]
pub mod echo {
    pub use crate::ack::*;

    /// [`Ack`].
    #[doc(hidden)]
    #[deprecated(note = "renamed to `ack::Ack`")]
    pub type Echo = Ack;

    impl Ack {
        /// [`acks`](Self::acks).
        #[doc(hidden)]
        #[deprecated(note = "renamed to `acks`")]
        pub fn tells_of(&self, counter: u64) -> bool {
            self.acks(counter)
        }
    }
}

/// [`handshake::message`](crate::handshake::message).
#[deprecated(note = "renamed to `handshake::message`")]
#[doc(hidden)]
pub mod hello {
    pub use crate::handshake::message::*;

    /// [`HelloReply`].
    #[doc(hidden)]
    #[deprecated(note = "renamed to `handshake::message::HelloReply`")]
    pub type Answer = HelloReply;

    /// [`PeerClaims`].
    #[doc(hidden)]
    #[deprecated(note = "renamed to `handshake::message::PeerClaims`")]
    pub type Claim = PeerClaims;

    /// [`ResetToken`].
    #[doc(hidden)]
    #[deprecated(note = "renamed to `handshake::message::ResetToken`")]
    pub type Echo = ResetToken;

    /// [`HandshakeMessage`].
    #[doc(hidden)]
    #[deprecated(note = "renamed to `handshake::message::HandshakeMessage`")]
    pub type Greeting = HandshakeMessage;

    /// [`StatelessReset`].
    #[doc(hidden)]
    #[deprecated(note = "renamed to `handshake::message::StatelessReset`")]
    pub type Stale = StatelessReset;

    /// [`COOKIE_LIFETIME_SECONDS`].
    #[doc(hidden)]
    #[deprecated(note = "renamed to `handshake::message::COOKIE_LIFETIME_SECONDS`")]
    pub const LIFETIME: u64 = COOKIE_LIFETIME_SECONDS;

    /// [`MAX_HANDSHAKE_MESSAGE`].
    #[doc(hidden)]
    #[deprecated(note = "renamed to `handshake::message::MAX_HANDSHAKE_MESSAGE`")]
    pub const MAX_GREETING: usize = MAX_HANDSHAKE_MESSAGE;
}

/// What [`flow`](crate::flow) had before the crate's root got it.
pub(crate) mod flow {
    /// [`PeerReport`](crate::PeerReport).
    #[doc(hidden)]
    #[deprecated(note = "moved to the root of the crate")]
    pub type PeerReport = crate::PeerReport;
}

/// What [`pool`](crate::pool) had under other names.
pub(crate) mod pool {
    /// [`Idempotency`](crate::pool::Idempotency).
    #[doc(hidden)]
    #[deprecated(note = "renamed to `Idempotency`")]
    pub type Effect = crate::pool::Idempotency;

    /// [`PooledConn`](crate::pool::PooledConn).
    #[doc(hidden)]
    #[deprecated(note = "renamed to `PooledConn`")]
    pub type Lease = crate::pool::PooledConn;
}

/// What [`seal`](crate::seal) had under other names.
pub(crate) mod seal {
    use crate::{
        frame::Frame,
        seal::{NodeSession, OpenError, Opener, Require},
    };

    /// [`NodeSession`].
    #[doc(hidden)]
    #[deprecated(note = "renamed to `NodeSession`")]
    pub type Party = NodeSession;

    /// [`OpenError`].
    #[doc(hidden)]
    #[deprecated(note = "renamed to `OpenError`")]
    pub type Refused = OpenError;

    impl Opener {
        /// [`precheck`](Self::precheck).
        ///
        /// # Errors
        /// As there.
        #[doc(hidden)]
        #[deprecated(note = "renamed to `precheck`")]
        pub fn glance(&self, frame: &Frame, require: Require) -> Result<(), OpenError> {
            self.precheck(frame, require)
        }
    }
}
