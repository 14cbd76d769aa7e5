//! The two halves of a DTLS conn.

use std::{
    fmt,
    ops::RangeInclusive,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use rumormill_identity::tls::{CertificateWatch, WatchGuard};
use rumormill_primitives::sync::{Mutex, MutexGuard};
use rumormill_transport_api::{Batch, Conn, Error, MAX_RECV, PeerIdentity, Reader, Result, Writer};
use rumormill_udp_socket::{DatagramSender, UdpReader, UdpWriter};
use tokio::{
    runtime::Handle,
    sync::SetOnce,
    time::{Instant, interval},
};

use crate::{
    cookies::Restarts,
    handshake::{Established, recv_in_time},
    session::{Events, Session},
    settings::{Settings, message_in},
};

/// A DTLS conn.
pub type DtlsConn = Conn<DtlsReader, DtlsWriter>;

/// The [`Reader`] of a [`Dtls`](crate::Dtls) transport.
///
/// Messages that arrive together share their memory: a message that the caller keeps holds up to
/// 80 KiB.
#[derive(Debug)]
pub struct DtlsReader {
    udp: UdpReader,
    inner: Arc<Inner>,
    /// The datagrams that have arrived. The first `opened` of them are in `messages` already.
    datagrams: Vec<Bytes>,
    opened: usize,
    /// Messages that the caller has not got yet.
    messages: Vec<Bytes>,
    /// Why there are no further messages.
    failure: Option<Error>,
    /// Recognizes an accepted peer that begins again.
    restarts: Option<Restarts>,
    finished: bool,
}

/// The [`Writer`] of a [`Dtls`](crate::Dtls) transport.
pub struct DtlsWriter {
    udp: UdpWriter,
    inner: Arc<Inner>,
    /// The messages that `send` has taken. The first `sealed` of them are encrypted.
    pending: Batch,
    sealed: usize,
    /// Datagrams that `udp` has not taken yet.
    events: Events,
    max_message: usize,
    phase: Phase,
}

/// The state of a writer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Open,
    /// `close` has started and is not done.
    Closing,
    Finished,
}

/// What both halves share.
struct Inner {
    session: Mutex<Session>,
    sender: DatagramSender,
    /// Whether the peer has closed the conn, or the session has failed.
    is_ended: AtomicBool,
    /// Set when the peer's certificate is no longer trusted.
    distrusted: SetOnce<()>,
    watch: OnceLock<WatchGuard>,
}

/// Returns the conn after its handshake.
pub(crate) fn open(
    udp: Conn<UdpReader, UdpWriter>,
    established: Established,
    proof: PeerIdentity,
    watch: CertificateWatch,
    settings: &Settings,
    restarts: Option<Restarts>,
) -> DtlsConn {
    let Conn { mut info, reader, writer } = udp;
    info.caps = settings.caps_of(info.caps.packet);
    info.proof = Some(proof);
    let Established { session, messages, is_closed, certificate, .. } = established;
    let inner = Arc::new(Inner {
        session: session.into(),
        sender: writer.datagram_sender(),
        is_ended: is_closed.into(),
        distrusted: SetOnce::new(),
        watch: OnceLock::new(),
    });
    let conn = Arc::downgrade(&inner);
    let cut = move || conn.upgrade().iter().for_each(|conn| conn.distrust());
    let chain = [certificate.into()];
    let is_dialled = restarts.is_none();
    let watch = if is_dialled { watch.dialled(&chain, cut) } else { watch.accepted(&chain, cut) };
    info.renewal = inner.watch.get_or_init(|| watch).renewal();
    let reader = DtlsReader {
        udp: reader,
        inner: inner.clone(),
        datagrams: Vec::new(),
        opened: 0,
        messages,
        failure: None,
        restarts,
        finished: false,
    };
    let writer = DtlsWriter {
        udp: writer,
        inner,
        pending: Batch::default(),
        sealed: 0,
        events: Events::default(),
        max_message: info.caps.max_message,
        phase: Phase::Open,
    };
    Conn { info, reader, writer }
}

/// Tells the peer that the conn is closed, because it has proven to be another one.
pub(crate) fn refuse(udp: &Conn<UdpReader, UdpWriter>, mut established: Established) {
    let mut events = Events::default();
    established.session.close(&mut events);
    send_and_repeat(udp.writer.datagram_sender(), events.datagrams);
}

impl Reader for DtlsReader {
    async fn recv(&mut self, into: &mut Vec<Bytes>) -> Result<()> {
        if self.finished {
            return Err(Error::Closed);
        }
        let result = self.recv_some(into).await;
        if result.is_err() {
            self.finished = true;
            self.inner.end();
        }
        result
    }
}

impl DtlsReader {
    async fn recv_some(&mut self, into: &mut Vec<Bytes>) -> Result<()> {
        loop {
            self.open_datagrams();
            if !self.messages.is_empty() {
                let count = self.messages.len().min(MAX_RECV);
                into.extend(self.messages.drain(..count));
                return Ok(());
            }
            if let Some(failure) = self.failure.take() {
                return Err(failure);
            }
            if self.inner.is_ended.load(Relaxed) {
                return Err(Error::Closed);
            }
            // Cancel-safe: what has arrived is in `datagrams`.
            let timer = self.inner.session().timer();
            tokio::select! {
                biased;
                _ = self.inner.distrusted.wait() => return Err(Error::Cut { source: None }),
                received = recv_in_time(&mut self.udp, &mut self.datagrams, timer) => received?,
            }
            if self.datagrams.is_empty() {
                self.inner.on_time()?;
            }
        }
    }

    /// Decrypts datagrams until there are many messages.
    fn open_datagrams(&mut self) {
        if self.datagrams.is_empty() || self.failure.is_some() {
            return;
        }
        let mut events = Events::default();
        let mut session = self.inner.session();
        let mut result = session.on_time(Instant::now().into_std(), &mut events);
        while result.is_ok() && self.messages.len() < MAX_RECV {
            let Some(datagram) = self.datagrams.get(self.opened) else { break };
            self.opened += 1;
            if let Some(restarts) = &self.restarts {
                result = restarts.check(datagram, &self.inner.sender);
            }
            result = result.and_then(|()| session.receive(datagram, &mut events));
            if MAX_SHARED_BYTES <= events.messages.bytes() {
                events.messages.take(&mut self.messages);
            }
        }
        events.messages.take(&mut self.messages);
        if self.opened == self.datagrams.len() {
            self.datagrams.clear();
            // Releases the memory of a queue that was long.
            self.datagrams.shrink_to(MIN_QUEUE_CAPACITY);
            self.opened = 0;
        }
        send_all(&self.inner.sender, &events.datagrams);
        drop(session);
        if events.is_closed {
            self.inner.end();
            self.inner.close();
        }
        self.failure = result.err();
    }
}

impl DtlsWriter {
    fn take(&mut self, batch: &mut Batch) -> Result<()> {
        let len = batch.largest();
        let max = self.max_message;
        match self.phase {
            Phase::Closing | Phase::Finished => Err(Error::Closed),
            Phase::Open if max < len => Err(Error::TooLarge { len, max }),
            Phase::Open => {
                self.pending.append(batch);
                Ok(())
            }
        }
    }

    async fn flush(&mut self) -> Result<()> {
        let result = self.send_pending().await;
        self.pending.clear();
        self.sealed = 0;
        if result.is_err() {
            self.phase = Phase::Finished;
        }
        result
    }

    async fn send_pending(&mut self) -> Result<()> {
        loop {
            if self.inner.is_ended.load(Relaxed) {
                return Err(Error::Closed);
            }
            // Cancel-safe: the datagrams are in `events` or in `udp`, and the next call continues.
            self.udp.send(&mut self.events.datagrams).await?;
            if self.sealed == self.pending.len() {
                return Ok(());
            }
            self.seal()?;
        }
    }

    /// Encrypts some messages.
    fn seal(&mut self) -> Result<()> {
        let mut session = self.inner.session();
        // The library renews worn keys only when it is told the time, and the reader may wait for long.
        session.on_time(Instant::now().into_std(), &mut self.events)?;
        let mut gathered = Vec::new();
        while let Some(message) = self.pending.get(self.sealed) {
            if MAX_SHARED_BYTES <= self.events.datagrams.bytes() {
                break;
            }
            self.sealed += 1;
            let mut slices = message.slices();
            match (slices.next(), slices.next()) {
                (None, _) => session.send(&[], &mut self.events)?,
                (Some(whole), None) => session.send(whole, &mut self.events)?,
                _ => {
                    gathered.clear();
                    message.slices().for_each(|slice| gathered.extend_from_slice(slice));
                    session.send(&gathered, &mut self.events)?;
                }
            }
        }
        Ok(())
    }
}

impl Writer for DtlsWriter {
    async fn send(&mut self, batch: &mut Batch) -> Result<()> {
        self.take(batch)?;
        self.flush().await
    }

    async fn close(&mut self) -> Result<()> {
        if self.phase == Phase::Finished {
            return Err(Error::Closed);
        }
        self.phase = Phase::Closing;
        if !self.pending.is_empty() || !self.events.datagrams.is_empty() {
            self.flush().await?;
        }
        self.inner.close();
        if !self.inner.is_ended.load(Relaxed) {
            repeated().await;
        }
        self.phase = Phase::Finished;
        Ok(())
    }

    fn packet_range(&self) -> Option<RangeInclusive<usize>> {
        let (safe, max) = self.udp.packet_range()?.into_inner();
        Some(message_in(safe)..=message_in(max))
    }
}

impl Drop for DtlsWriter {
    fn drop(&mut self) {
        if self.phase != Phase::Finished {
            self.inner.close();
        }
    }
}

impl Inner {
    fn session(&self) -> MutexGuard<'_, Session> {
        self.session.lock()
    }

    fn on_time(&self) -> Result<()> {
        let mut events = Events::default();
        let result = self.session().on_time(Instant::now().into_std(), &mut events);
        send_all(&self.sender, &events.datagrams);
        result
    }

    /// Notes that nothing more will be sent or received.
    fn end(&self) {
        self.is_ended.store(true, Relaxed);
    }

    fn distrust(&self) {
        self.distrusted.set(()).ok();
        self.end();
        self.close();
    }

    /// Tells the peer that this side sends nothing more. Does nothing if it was told before.
    fn close(&self) {
        let mut events = Events::default();
        self.session().close(&mut events);
        send_and_repeat(self.sender.clone(), events.datagrams);
    }
}

impl fmt::Debug for Inner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.sender, f)
    }
}

impl fmt::Debug for DtlsWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let pending = self.pending.len() - self.sealed;
        let mut debug = f.debug_struct("DtlsWriter");
        debug.field("conn", &self.inner).field("pending", &pending).finish_non_exhaustive()
    }
}

/// Sends the last datagrams of a conn, and repeats them a few times, since no peer acknowledges them. Those
/// that arrive twice are dropped by the peer.
fn send_and_repeat(sender: DatagramSender, datagrams: Batch) {
    send_all(&sender, &datagrams);
    // The last half of a conn may be dropped when the runtime has ended.
    if let (false, Ok(runtime)) = (datagrams.is_empty(), Handle::try_current()) {
        runtime.spawn(repeat(sender, datagrams));
    }
}

async fn repeat(sender: DatagramSender, datagrams: Batch) {
    for after in REPEATS {
        pause(after).await;
        send_all(&sender, &datagrams);
    }
}

/// Waits until the datagrams were repeated once: a program may end right after it has closed a conn.
async fn repeated() {
    pause(2 * REPEATS[0]).await;
}

async fn pause(span: Duration) {
    let mut interval = interval(span);
    interval.tick().await;
    interval.tick().await;
}

/// Sends datagrams without waiting. They may be lost.
fn send_all(sender: &DatagramSender, datagrams: &Batch) {
    datagrams.copies().into_iter().flatten().for_each(|datagram| sender.send(datagram));
}

/// The capacity that an empty queue keeps, in datagrams.
const MIN_QUEUE_CAPACITY: usize = 8;
/// The length of messages or datagrams that are handled together, if they are not longer themselves.
const MAX_SHARED_BYTES: usize = 64 << 10;
/// The times between two repetitions. After a burst, the system of the peer drops datagrams for some
/// milliseconds.
const REPEATS: [Duration; 3] =
    [Duration::from_millis(5), Duration::from_millis(50), Duration::from_millis(200)];
