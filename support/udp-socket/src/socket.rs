//! A bound socket, and the task that reads it.
//!
//! If the readers of connections read the socket, a future that is held and not polled would stall
//! all others. The task uses the socket only under a lock, from which the last user takes it, so
//! the port is free at that moment.

use std::{
    future::poll_fn,
    io,
    net::SocketAddr,
    sync::{Arc, LazyLock},
};

use quinn_udp::Transmit;
use rumormill_primitives::{LogLimiter, sync::Mutex};
use rumormill_transport_api::Counters;
use tokio::{
    task::{AbortHandle, yield_now},
    time::Instant,
};

use crate::{
    Settings,
    batch_socket::BatchSocket,
    demux::{AcceptState, Demux, WakeList},
    path::Path,
    recv_batch::RecvBatch,
};

/// A socket that is open as long as this value lives. Its users share it in an `Arc`.
///
/// A task reads the socket, so that no conn depends on the polls of another. The task waits only
/// for the socket. It ends when this value or the runtime is dropped, or when the socket fails. The
/// last two cut off all conns.
pub(crate) struct Socket {
    batch_socket: Arc<BatchSocket>,
    demux: Arc<Demux>,
    /// The configured packet size of its conns.
    pub(crate) packet: Option<usize>,
    driver: AbortHandle,
}

/// The result of sending datagrams.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum SendOutcome {
    /// They were sent, or lost at once.
    Gone,
    /// The system refused to take them together. It may accept each by itself.
    SendSingly,
}

impl Socket {
    pub(crate) fn open(
        at: SocketAddr,
        settings: Settings,
        counters: Arc<Counters>,
        accept: AcceptState,
    ) -> io::Result<Arc<Self>> {
        let batch_socket = Arc::new(BatchSocket::open(at, settings)?);
        let demux = Arc::new(Demux::new(batch_socket.clone(), settings, counters, accept));
        let driver = tokio::spawn(drive(Driver(demux.clone()))).abort_handle();
        Ok(Arc::new(Self { batch_socket, demux, packet: settings.packet, driver }))
    }

    pub(crate) fn local(&self) -> SocketAddr {
        self.batch_socket.local()
    }

    pub(crate) fn demux(&self) -> &Demux {
        &self.demux
    }

    /// Returns how many datagrams the system currently takes in one call.
    pub(crate) fn max_segments(&self) -> usize {
        self.batch_socket.max_segments()
    }

    /// Sends one datagram, or several if the system takes them together. A datagram that the system refuses
    /// counts as lost, even for a missing route, which may be back in a moment.
    ///
    /// Cancel-safe: datagrams whose future is dropped were not sent.
    pub(crate) async fn send(&self, transmit: &Transmit<'_>) -> SendOutcome {
        let Err(error) = self.batch_socket.send(transmit).await else {
            return SendOutcome::Gone;
        };
        if transmit.segment_size.is_some() {
            tracing::debug!(to = %transmit.destination, %error, "datagrams are not sent together");
            return SendOutcome::SendSingly;
        }
        self.report_unsent(transmit, &error);
        SendOutcome::Gone
    }

    /// Counts and logs a datagram that the system has not sent.
    fn report_unsent(&self, transmit: &Transmit<'_>, error: &io::Error) {
        self.demux.counters().messages_unsent.add(1);
        let to = transmit.destination;
        let len = transmit.contents.len();
        let mut failures = FAILURES.lock();
        let admitted = failures.admit(error.raw_os_error(), Instant::now());
        drop(failures);
        match admitted {
            Some(unlogged) => {
                tracing::warn!(%to, len, %error, "the system does not send a datagram{unlogged}");
            }
            None => tracing::debug!(%to, len, %error, "the system does not send a datagram"),
        }
    }

    /// Sends a datagram that may be lost, without waiting.
    pub(crate) fn send_now(&self, transmit: &Transmit<'_>) {
        if let Err(error) = self.batch_socket.try_send(transmit) {
            self.report_unsent(transmit, &error);
        }
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        self.demux.close();
        self.driver.abort();
    }
}

/// Ends all conns when the task of the driver ends, for whatever reason.
struct Driver(Arc<Demux>);

impl Drop for Driver {
    fn drop(&mut self) {
        self.0.close_all();
    }
}

/// Reads until the socket is closed.
async fn drive(driver: Driver) {
    let mut batch = RecvBatch::new();
    let mut wakes = WakeList::default();
    let mut failures = 0;
    let mut since_yield = 0;
    while let Some(routed) = poll_fn(|cx| driver.0.poll_route(cx, &mut batch, &mut wakes)).await {
        wakes.wake();
        match routed {
            Ok(count) => (failures, since_yield) = (0, since_yield + count),
            Err(error) if failures < MAX_RECV_FAILURES => {
                failures += 1;
                driver.0.counters().messages_unsent.add(1);
                tracing::debug!(%error, "receiving from a UDP socket failed");
            }
            Err(error) => {
                tracing::error!(%error, "a UDP socket is given up, as receiving keeps failing");
                return;
            }
        }
        // Lets readers on this thread run before their queues are full.
        if MESSAGES_PER_YIELD <= since_yield {
            since_yield = 0;
            yield_now().await;
        }
    }
}

/// A socket and the path from it to a peer.
pub(crate) struct Route {
    pub(crate) socket: Arc<Socket>,
    pub(crate) remote: SocketAddr,
    pub(crate) path: Path,
}

/// Decides which failures to send are logged. Each error of the system is a kind. A fault of the host hits all
/// sockets, of which `dtls` has one for each dial.
static FAILURES: LazyLock<Mutex<LogLimiter<Option<i32>>>> =
    LazyLock::new(|| Mutex::new(LogLimiter::new(MAX_FAILURE_KINDS)));
/// The errors that are remembered. There are fewer that sending can return.
const MAX_FAILURE_KINDS: usize = 16;
/// How many messages are routed before the driver yields to other tasks.
const MESSAGES_PER_YIELD: usize = 128;
/// How many receive calls in a row may fail before the socket is given up.
const MAX_RECV_FAILURES: u32 = 1000;
