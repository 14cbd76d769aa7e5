//! The two halves of a TLS stream, each of which ends by itself.
//!
//! They share a lock that is held only inside polls. `tokio::io::split` would lose the difference
//! between a closed and a dropped writer.

mod socket;

pub use socket::TlsSocket;

use std::{
    fmt,
    io::{self, IoSlice, Read},
    net::Shutdown,
    ops::DerefMut,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Wake, Waker, ready},
};

use rumormill_identity::tls::{CertificateWatch, WatchGuard, alert_error};
use rumormill_primitives::sync::{Mutex, MutexGuard};
use rumormill_transport_api::{Error, Renewal};
use rustls::{AlertDescription, ConnectionCommon, SideData};
use socket2::SockRef;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpStream,
};
use tokio_rustls::TlsStream;

/// Splits a TLS stream after its handshake.
///
/// `has_received` says whether the peer has sent anything since then. That shows a dialer that the
/// listener has accepted it.
pub fn split(tls: impl Into<TlsStream<TlsSocket>>, has_received: bool) -> (ReadHalf, WriteHalf) {
    let mut tls = tls.into();
    tls.get_mut().0.has_small_segments = false;
    let shared = Arc::new(Mutex::new(SharedStream::new(tls, has_received)));
    (ReadHalf(shared.clone()), WriteHalf { shared, is_closed: false })
}

/// The half of a TLS stream that reads.
pub struct ReadHalf(Arc<Mutex<SharedStream>>);

/// The half of a TLS stream that writes.
///
/// If it is dropped before its shutdown is complete, TCP ends this direction without the
/// close_notify of TLS, which the peer reads as a cut.
pub struct WriteHalf {
    shared: Arc<Mutex<SharedStream>>,
    is_closed: bool,
}

/// The stream that both halves share. Each locks it for the duration of a poll.
struct SharedStream {
    tls: TlsStream<TlsSocket>,
    /// The tasks that wait to read, to write, and to learn that the listener has accepted the conn.
    /// A socket keeps one waker for each direction, and either half may have to read.
    read_waker: Option<Waker>,
    write_waker: Option<Waker>,
    close_waker: Option<Waker>,
    /// Whether the peer has sent anything, and whether we have.
    has_received: bool,
    has_sent: bool,
    /// Whether TLS has found an error while no task was reading.
    is_broken: bool,
    watch: WatchGuard,
}

impl SharedStream {
    fn new(tls: TlsStream<TlsSocket>, has_received: bool) -> Self {
        Self {
            tls,
            read_waker: None,
            write_waker: None,
            close_waker: None,
            has_received,
            has_sent: false,
            is_broken: false,
            watch: WatchGuard::default(),
        }
    }

    fn poll_read(&mut self, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        let before = into.filled().len();
        let tls = Pin::new(&mut self.tls);
        let read = match &self.close_waker {
            None => tls.poll_read(cx, into),
            Some(close_waker) => {
                tls.poll_read(&mut Context::from_waker(&both(cx.waker(), close_waker)), into)
            }
        };
        match read {
            Poll::Ready(Ok(())) => self.has_received |= before < into.filled().len(),
            // A read that fails sends an alert, and may have replaced the waker of the writer.
            Poll::Ready(Err(_)) => wake(&mut self.write_waker),
            Poll::Pending if self.is_broken => {
                return Poll::Ready(Err(self.reason(io::ErrorKind::InvalidData.into())));
            }
            Poll::Pending => store_waker(&mut self.read_waker, cx.waker()),
        }
        if self.is_peer_accepted() {
            wake(&mut self.close_waker);
        }
        read.map_err(to_transport_error)
    }

    fn poll_write(
        &mut self,
        cx: &mut Context<'_>,
        write: impl FnOnce(Pin<&mut TlsStream<TlsSocket>>, &mut Context<'_>) -> Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        let written = write(Pin::new(&mut self.tls), cx);
        match &written {
            Poll::Ready(_) => self.has_sent = true,
            Poll::Pending => store_waker(&mut self.write_waker, cx.waker()),
        }
        written.map_err(|error| self.reason(error))
    }

    fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.tls).poll_flush(cx);
        if flushed.is_pending() {
            store_waker(&mut self.write_waker, cx.waker());
        }
        flushed.map_err(|error| self.reason(error))
    }

    /// Sends close_notify.
    fn poll_close_notify(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let result = ready!(Pin::new(&mut self.tls).poll_shutdown(cx));
        Poll::Ready(result.or_else(|error| self.on_peer_closed(error)))
    }

    /// Waits until the listener has accepted the conn. The first thing that it sends shows that:
    /// its session ticket, a message, or the end.
    fn poll_peer_accepted(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.is_peer_accepted() {
            let TlsStream::Client(tls) = &mut self.tls else { break };
            let waker = match &self.read_waker {
                Some(read_waker) => both(cx.waker(), read_waker),
                None => cx.waker().clone(),
            };
            let (TlsSocket { stream, .. }, session) = tls.get_mut();
            let result =
                read_packets(session, &mut PollReader { stream, cx: Context::from_waker(&waker) });
            if result.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock) {
                store_waker(&mut self.close_waker, cx.waker());
                return Poll::Pending;
            }
            // The received data belongs to the reader, which may be waiting for the socket to
            // become ready.
            wake(&mut self.read_waker);
            match result {
                Ok(0) => {
                    return Poll::Ready(self.on_peer_closed(io::ErrorKind::UnexpectedEof.into()));
                }
                Ok(_) => (),
                Err(error) => return Poll::Ready(self.on_peer_closed(error)),
            }
        }
        self.close_waker = None;
        Poll::Ready(Ok(()))
    }

    /// Whether the peer is known to have accepted the conn. On the listener's side it always is.
    fn is_peer_accepted(&self) -> bool {
        match &self.tls {
            TlsStream::Client(tls) => {
                let (_, session) = tls.get_ref();
                // `wants_read` is false while plaintext or a close_notify is buffered.
                self.has_received || session.tls13_tickets_received() > 0 || !session.wants_read()
            }
            TlsStream::Server(_) => true,
        }
    }

    /// Returns the result of closing after the peer has left. It is an error only if the peer gave
    /// a reason, or if it left before it had accepted what we sent.
    fn on_peer_closed(&mut self, error: io::Error) -> io::Result<()> {
        let error = self.reason(error);
        let has_reason = error.get_ref().is_some_and(|inner| inner.is::<Error>());
        if has_reason || (self.has_sent && !self.is_peer_accepted()) { Err(error) } else { Ok(()) }
    }

    /// Returns the reason for `error` if there is a better one: an alert that the peer sent before
    /// it left, or an error that TLS has found earlier.
    fn reason(&mut self, error: io::Error) -> io::Error {
        let mut reason = None;
        for _ in 0..MAX_FINAL_READS {
            let result = match &mut self.tls {
                TlsStream::Client(tls) => try_read_packets(tls.get_mut()),
                TlsStream::Server(tls) => try_read_packets(tls.get_mut()),
            };
            reason = result.as_ref().err().and_then(tls_error).cloned();
            if !matches!(result, Ok(1..)) {
                break;
            }
        }
        self.is_broken |= reason.is_some();
        wake(&mut self.read_waker);
        reason.map_or_else(
            || to_transport_error(error),
            |reason| to_transport_error(io::Error::other(reason)),
        )
    }
}

impl ReadHalf {
    /// Cuts the stream when the peer's certificate is no longer trusted. Returns the renewal for the `Info` of
    /// a dialled conn.
    pub fn watch(&self, watch: CertificateWatch) -> Option<Renewal> {
        let stream = Arc::downgrade(&self.0);
        let cut = move || {
            let Some(stream) = stream.upgrade() else { return };
            // This fails if the peer has already left.
            let _ = SockRef::from(&lock(&stream).tls.get_ref().0.stream).shutdown(Shutdown::Both);
        };
        let mut shared = self.shared();
        let chain = shared.tls.get_ref().1.peer_certificates().unwrap_or_default();
        shared.watch = match shared.tls {
            TlsStream::Client(_) => watch.dialled(chain, cut),
            TlsStream::Server(_) => watch.accepted(chain, cut),
        };
        shared.watch.renewal()
    }

    fn shared(&self) -> MutexGuard<'_, SharedStream> {
        lock(&self.0)
    }
}

impl WriteHalf {
    fn shared(&self) -> MutexGuard<'_, SharedStream> {
        lock(&self.shared)
    }
}

impl AsyncRead for ReadHalf {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        into: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.shared().poll_read(cx, into)
    }
}

impl AsyncWrite for WriteHalf {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.shared().poll_write(cx, |tls, cx| tls.poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.shared().poll_write(cx, |tls, cx| tls.poll_write_vectored(cx, slices))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.shared().poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.is_closed {
            ready!(self.shared().poll_close_notify(cx))?;
            self.is_closed = true;
        }
        self.shared().poll_peer_accepted(cx)
    }
}

impl Drop for WriteHalf {
    fn drop(&mut self) {
        if !self.is_closed {
            let shared = self.shared();
            let (TlsSocket { stream, .. }, _) = shared.tls.get_ref();
            // This fails if the peer has already left.
            let _ = SockRef::from(stream).shutdown(Shutdown::Write);
        }
    }
}

impl fmt::Debug for ReadHalf {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReadHalf").finish_non_exhaustive()
    }
}

impl fmt::Debug for WriteHalf {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WriteHalf").finish_non_exhaustive()
    }
}

/// Locks the stream. The lock is held during polls only. If rustls panics there, it remembers that
/// the session is broken.
fn lock(shared: &Mutex<SharedStream>) -> MutexGuard<'_, SharedStream> {
    shared.lock()
}

/// Reads what `from` has, as far as it fits, and processes it. An earlier error of the session is
/// returned again.
fn read_packets<S: SideData>(
    session: &mut ConnectionCommon<S>,
    from: &mut dyn Read,
) -> io::Result<usize> {
    let read = session.read_tls(from);
    let processed = session.process_new_packets();
    processed.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
    read
}

fn try_read_packets<S: SideData>(
    (socket, session): (&mut TlsSocket, &mut impl DerefMut<Target = ConnectionCommon<S>>),
) -> io::Result<usize> {
    read_packets(session, &mut TryReader(&socket.stream))
}

/// Reads what has arrived at a socket. It registers no waker.
struct TryReader<'a>(&'a TcpStream);

impl Read for TryReader<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        self.0.try_read(into)
    }
}

/// Reads a socket for a task that is woken when more arrives.
struct PollReader<'a> {
    stream: &'a mut TcpStream,
    cx: Context<'a>,
}

impl Read for PollReader<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let mut into = ReadBuf::new(into);
        match Pin::new(&mut *self.stream).poll_read(&mut self.cx, &mut into) {
            Poll::Ready(read) => read.map(|()| into.filled().len()),
            Poll::Pending => Err(io::ErrorKind::WouldBlock.into()),
        }
    }
}

/// A waker that wakes two tasks.
struct Both(Waker, Waker);

impl Wake for Both {
    fn wake(self: Arc<Self>) {
        self.0.wake_by_ref();
        self.1.wake_by_ref();
    }
}

fn both(first: &Waker, second: &Waker) -> Waker {
    Arc::new(Both(first.clone(), second.clone())).into()
}

fn store_waker(slot: &mut Option<Waker>, waker: &Waker) {
    match slot {
        Some(slot) => slot.clone_from(waker),
        None => *slot = Some(waker.clone()),
    }
}

fn wake(slot: &mut Option<Waker>) {
    if let Some(waker) = slot.take() {
        waker.wake();
    }
}

/// Returns the TLS error inside an I/O error.
fn tls_error(error: &io::Error) -> Option<&rustls::Error> {
    error.get_ref()?.downcast_ref()
}

/// Translates an error of an open conn into the terms of the transport contract.
fn to_transport_error(error: io::Error) -> io::Error {
    use AlertDescription as Alert;
    use rustls::Error as Tls;
    match tls_error(&error) {
        // The data was altered on the path, by an attacker or a defect.
        None | Some(Tls::DecryptError | Tls::AlertReceived(Alert::BadRecordMac)) => error,
        Some(Tls::AlertReceived(alert)) => io::Error::other(alert_error(*alert)),
        Some(error) => io::Error::other(Error::protocol(format!("TLS: {error}"))),
    }
}

/// How many times 4 KiB are read to find out why a peer has left.
const MAX_FINAL_READS: usize = 16;
