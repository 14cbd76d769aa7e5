//! A QUIC connection that the halves of all its conns share.

use std::{
    future::Future,
    io,
    pin::pin,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::{Context, Poll, Waker},
    time::Duration,
};

use quinn::{Connection, ConnectionError, RecvStream, SendStream};
use rumormill_identity::tls::{CertificateWatch, WatchGuard};
use rumormill_primitives::sync::Mutex;
use rumormill_transport_api::{self as api, Addr, PeerIdentity, Renewal};
use rustls::pki_types::CertificateDer;
use tokio::{sync::Notify, time::timeout};

use crate::{
    failure::{GONE, UNPROVEN},
    full_mtu_hosts::FullMtuHosts,
    initial_conns::INITIAL_CONNS,
    silence::Silence,
    sockets::SocketLease,
};

/// A QUIC connection. The halves of its conns share it in an `Arc`. [`Origin`] says what happens
/// when the last of them is dropped.
pub(crate) struct SharedConnection {
    connection: Connection,
    local: Addr,
    origin: Origin,
    /// The identity of the peer, once a dial has verified it.
    proof: OnceLock<PeerIdentity>,
    /// The number of conns that were ever dialled on it, without those that had to wait.
    opened: Mutex<u64>,
    silence: Silence,
    /// Whether one of its streams was read since the last write.
    has_read: AtomicBool,
    /// That of an accepted connection is in its task.
    watch: WatchGuard,
}

/// The streams of a new conn, or why there are none.
type Opened = Result<(SendStream, RecvStream), ConnectionError>;

/// What happens to a connection without conns.
enum Origin {
    /// Its driver is notified, which may accept further conns on it.
    Accepted(Arc<Notify>),
    /// It is closed. `maximum` is its [`Settings::mtu`](crate::Settings::mtu).
    Dialled { full_mtu_hosts: Arc<FullMtuHosts>, maximum: u16, _lease: Option<SocketLease> },
}

impl SharedConnection {
    pub(crate) fn accepted(connection: Connection, local: Addr, idle: Arc<Notify>) -> Self {
        Self::new(connection, local, Origin::Accepted(idle))
    }

    pub(crate) fn dialled(
        connection: Connection,
        local: Addr,
        lease: Option<SocketLease>,
        full_mtu_hosts: Arc<FullMtuHosts>,
        maximum: u16,
        watch: CertificateWatch,
    ) -> Self {
        let watch = watch.dialled(&peer_certificates(&connection), refuse(connection.clone()));
        let origin = Origin::Dialled { full_mtu_hosts, maximum, _lease: lease };
        let mut shared = Self::new(connection, local, origin);
        shared.watch = watch;
        shared
    }

    fn new(connection: Connection, local: Addr, origin: Origin) -> Self {
        Self {
            connection,
            local,
            origin,
            proof: OnceLock::new(),
            opened: Mutex::default(),
            silence: Silence::default(),
            has_read: AtomicBool::new(false),
            watch: WatchGuard::default(),
        }
    }

    pub(crate) fn local(&self) -> &Addr {
        &self.local
    }

    /// Returns an id that no other open connection of this process has.
    pub(crate) fn id(&self) -> usize {
        self.connection.stable_id()
    }

    pub(crate) fn renewal(&self) -> Option<Renewal> {
        self.watch.renewal()
    }

    /// Whether new conns should be opened on it: it is open, its certificates are current, and its peer has not
    /// fallen silent.
    pub(crate) fn is_usable(&self) -> bool {
        if self.connection.close_reason().is_some() || self.renewal().is_some_and(|it| it.is_due())
        {
            return false;
        }
        let is_silent = self.silence.is_too_long(&self.connection);
        if is_silent {
            let remote = self.connection.remote_address();
            tracing::debug!(%remote, "a connection is silent, so a dial opens another");
        }
        !is_silent
    }

    pub(crate) fn note_read(&self) {
        self.has_read.store(true, Relaxed);
    }

    /// Returns whether this is the first write after a read. That one is probably a reply or the next request,
    /// for which the peer waits. To send each write at once would cost a packet for each message of a series.
    pub(crate) fn take_read(&self) -> bool {
        self.has_read.swap(false, Relaxed)
    }

    /// Polls a write to one of its streams.
    pub(crate) fn poll_write<T>(
        &self,
        write: impl FnOnce() -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        if matches!(self.origin, Origin::Accepted(_)) {
            return write();
        }
        let sample = self.silence.before_write(&self.connection);
        let written = write();
        if let (Some(sample), Poll::Ready(Ok(_))) = (sample, &written) {
            self.silence.after_write(sample);
        }
        written
    }

    /// Returns the identity of the peer, which the first dial verifies with `verify`. Later dials have the
    /// same expectation, or they would have another connection.
    pub(crate) fn proof(
        &self,
        verify: impl FnOnce(&[CertificateDer<'_>]) -> api::Result<PeerIdentity>,
    ) -> api::Result<PeerIdentity> {
        if let Some(proof) = self.proof.get() {
            return Ok(proof.clone());
        }
        let proof = verify(&peer_certificates(&self.connection))?;
        Ok(self.proof.get_or_init(|| proof).clone())
    }

    /// Opens the streams of a further conn. Returns `None` if the peer currently allows no more.
    ///
    /// It does not wait until conns end, which may never happen. But a peer that still has its first
    /// limit raises it soon, for which this waits at most `raise_timeout`.
    pub(crate) async fn open_bi(&self, raise_timeout: Duration) -> Option<Opened> {
        match self.try_open_bi() {
            Err(count) if count == INITIAL_CONNS.into() => {
                timeout(raise_timeout, self.connection.open_bi()).await.ok()
            }
            Err(_) => None,
            Ok(opened) => Some(opened),
        }
    }

    /// Returns how many conns this connection ever had if the peer allows no more.
    fn try_open_bi(&self) -> Result<Opened, u64> {
        let mut count = self.opened.lock();
        let mut context = Context::from_waker(Waker::noop());
        match pin!(self.connection.open_bi()).poll(&mut context) {
            Poll::Ready(opened) => {
                if let Ok((send, _)) = &opened {
                    *count = send.id().index() + 1;
                }
                Ok(opened)
            }
            Poll::Pending => Err(*count),
        }
    }
}

impl Drop for SharedConnection {
    fn drop(&mut self) {
        match &self.origin {
            Origin::Accepted(idle) => idle.notify_one(),
            // This loses nothing: a closed writer has waited for the peer's acknowledgement, and
            // any other is cut.
            Origin::Dialled { full_mtu_hosts, maximum, .. } => {
                full_mtu_hosts.learn(&self.connection, *maximum);
                self.connection.close(GONE, b"");
            }
        }
    }
}

/// Returns what closes a connection whose peer is no longer trusted.
pub(crate) fn refuse(connection: Connection) -> impl FnOnce() {
    move || connection.close(UNPROVEN, b"")
}

/// Returns the certificates of the peer of `connection`.
pub(crate) fn peer_certificates(connection: &Connection) -> Vec<CertificateDer<'static>> {
    let identity = connection.peer_identity().map(|identity| identity.downcast());
    identity.and_then(Result::ok).map(|certificates| *certificates).unwrap_or_default()
}
