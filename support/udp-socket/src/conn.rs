//! The two halves of a conn.

use std::{
    collections::VecDeque, fmt, future::poll_fn, mem, net::SocketAddr, ops::RangeInclusive,
    sync::Arc,
};

use bytes::Bytes;
use quinn_udp::Transmit;
use rumormill_primitives::buffer_pool;
use rumormill_transport_api::{Addr, Batch, Conn, Error, Info, Reader, Result, Writer};
use tokio::task::coop;

use crate::{
    DatagramSender, Settings,
    conn_inner::ConnInner,
    gso::{SegmentLimits, contiguous, segment_count},
    other_addrs::OtherAddrs,
    socket::{Route, SendOutcome},
};

/// The [`Reader`] of a conn over UDP.
///
/// Messages that the system returns coalesced (GRO) are copied together and share their memory: a
/// message that the caller keeps holds up to 64 messages of its length, or 64 KiB. A message that
/// arrived alone shares nothing.
#[derive(Debug)]
pub struct UdpReader {
    inner: Arc<ConnInner>,
    /// The other addresses of the dialled name, until the peer has sent something.
    other_addrs: Option<Arc<OtherAddrs>>,
    finished: bool,
}

/// The [`Writer`] of a conn over UDP.
///
/// `close` sends nothing to the peer, since UDP has no message for it. The reader goes on.
pub struct UdpWriter {
    inner: Arc<ConnInner>,
    /// The other addresses of the dialled name.
    other_addrs: Option<Arc<OtherAddrs>>,
    /// The messages that `send` has taken. The first `sent` of them have been sent.
    pending: Batch,
    sent: usize,
    /// How many of the next messages are sent one by one, because the system did not take them
    /// together.
    send_singly: usize,
    /// Memory for messages that are sent together, from the pool.
    send_buffer: Vec<u8>,
    phase: Phase,
    has_sent_long: bool,
}

/// The state of a writer.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Open,
    /// `close` has started and is not done.
    Closing,
    Finished,
}

/// Opens a conn to `target` over the first of `routes`, of which there is at least one. The others are
/// for its later attempts.
pub(crate) fn dial(
    scheme: &'static str,
    target: &Addr,
    mut routes: VecDeque<Route>,
    limits: Settings,
) -> Result<Conn<UdpReader, UdpWriter>> {
    // Its messages must fit into a packet whichever address is used.
    let packet = routes.iter().map(|route| route.path.packet).min().unwrap_or_default();
    let first = routes.pop_front().expect("invariant: a target without a route is an error");
    let inner = Arc::new(ConnInner::dial(first.socket, first.remote, first.path, limits)?);
    if routes.is_empty() {
        return open(scheme, addr(scheme, inner.remote)?, inner, packet, None);
    }
    let other_addrs = Arc::new(OtherAddrs::new(inner.clone(), routes));
    open(scheme, target.clone(), inner, packet, Some(other_addrs))
}

/// Returns the two halves of an accepted conn.
pub(crate) fn accepted(
    scheme: &'static str,
    inner: ConnInner,
) -> Result<Conn<UdpReader, UdpWriter>> {
    let packet = inner.path.packet;
    open(scheme, addr(scheme, inner.remote)?, Arc::new(inner), packet, None)
}

fn open(
    scheme: &'static str,
    remote: Addr,
    inner: Arc<ConnInner>,
    packet: usize,
    other_addrs: Option<Arc<OtherAddrs>>,
) -> Result<Conn<UdpReader, UdpWriter>> {
    let info = Info::new(addr(scheme, inner.path.local)?, remote, inner.limits.caps_of(packet));
    let reader =
        UdpReader { inner: inner.clone(), other_addrs: other_addrs.clone(), finished: false };
    Ok(Conn { info, reader, writer: UdpWriter::new(inner, other_addrs) })
}

/// Returns an address of a transport.
pub(crate) fn addr(scheme: &'static str, socket_addr: SocketAddr) -> Result<Addr> {
    Addr::new(scheme, &socket_addr.to_string())
}

impl Reader for UdpReader {
    async fn recv(&mut self, into: &mut Vec<Bytes>) -> Result<()> {
        if self.finished {
            return Err(Error::Closed);
        }
        loop {
            // Cancel-safe: messages leave the inbox in the poll that returns them.
            let taking = poll_fn(|cx| self.inner.inbox.poll_take(cx, into));
            let result = coop::cooperative(taking).await;
            if result.is_ok() {
                self.forget_other_addrs();
            } else if let Some(next) = next_inner(self.other_addrs.as_deref(), &self.inner) {
                self.inner = next;
                continue;
            }
            self.finished = result.is_err();
            return result;
        }
    }
}

impl UdpReader {
    fn forget_other_addrs(&mut self) {
        if let Some(other_addrs) = self.other_addrs.take() {
            other_addrs.clear();
        }
    }
}

impl Drop for UdpReader {
    fn drop(&mut self) {
        self.forget_other_addrs();
        self.inner.inbox.close_reader();
    }
}

impl UdpWriter {
    /// Returns a sender of single datagrams to the same peer. Call it when the peer has sent
    /// something: until then, the conn may go on with another address.
    pub fn datagram_sender(&self) -> DatagramSender {
        DatagramSender(self.inner.clone())
    }

    fn new(inner: Arc<ConnInner>, other_addrs: Option<Arc<OtherAddrs>>) -> Self {
        Self {
            inner,
            other_addrs,
            pending: Batch::default(),
            sent: 0,
            send_singly: 0,
            send_buffer: Vec::new(),
            phase: Phase::Open,
            has_sent_long: false,
        }
    }

    fn take(&mut self, batch: &mut Batch) -> Result<()> {
        let len = batch.largest();
        let max = self.inner.limits.max_message;
        match self.phase {
            Phase::Closing | Phase::Finished => Err(Error::Closed),
            Phase::Open if max < len => Err(Error::TooLarge { len, max }),
            Phase::Open => {
                self.log_first_long(len);
                if let Some(other_addrs) = &self.other_addrs {
                    let (inner, has_more) = other_addrs.keep(batch);
                    self.inner = inner;
                    self.other_addrs.take_if(|_| !has_more);
                }
                self.pending.append(batch);
                Ok(())
            }
        }
    }

    fn log_first_long(&mut self, len: usize) {
        let packet = self.inner.path.max_unfragmented;
        if packet < len && !self.has_sent_long {
            self.has_sent_long = true;
            let to = self.inner.remote;
            // No fault: the sender can know the length of a packet, and nothing is lost yet.
            tracing::debug!(%to, len, packet, "longer than a packet: one lost piece loses it");
        }
    }

    async fn flush(&mut self) -> Result<()> {
        if self.send_buffer.capacity() == 0 {
            self.send_buffer = buffer_pool::take_gathered();
        }
        let mut result = self.send_pending().await;
        buffer_pool::keep_gathered(mem::take(&mut self.send_buffer));
        if result.is_err()
            && let Some(next) = next_inner(self.other_addrs.as_deref(), &self.inner)
        {
            // The pending messages are among those that were sent there again.
            (self.inner, result) = (next, Ok(()));
        }
        self.pending.clear();
        (self.sent, self.send_singly) = (0, 0);
        if result.is_err() {
            self.phase = Phase::Finished;
        }
        result
    }

    async fn send_pending(&mut self) -> Result<()> {
        while self.sent < self.pending.len() {
            if let Some(error) = self.inner.inbox.ended() {
                return Err(error);
            }
            let count = segment_count(&self.pending, self.sent, self.limits());
            // Cancel-safe: messages whose future is dropped here were not sent, and `sent` does not
            // count them.
            match self.send_next(count).await {
                SendOutcome::SendSingly => self.send_singly = count,
                SendOutcome::Gone => {
                    self.sent += count;
                    self.send_singly = self.send_singly.saturating_sub(count);
                }
            }
        }
        self.inner.inbox.ended().map_or(Ok(()), Err)
    }

    async fn send_next(&mut self, count: usize) -> SendOutcome {
        let ConnInner { socket, remote, local_ip, .. } = &*self.inner;
        let len = self.pending.get(self.sent).map_or(0, |message| message.len());
        let contents = contiguous(&self.pending, self.sent, count, &mut self.send_buffer);
        let segment_size = (1 < count).then_some(len);
        let destination = *remote;
        let src_ip = *local_ip;
        socket.send(&Transmit { destination, ecn: None, contents, segment_size, src_ip }).await
    }

    /// Returns what may be sent in the next call.
    fn limits(&self) -> SegmentLimits {
        let count = match self.send_singly {
            0 => self.inner.socket.max_segments(),
            _ => 1,
        };
        SegmentLimits { count, packet: self.inner.path.max_unfragmented }
    }
}

impl Writer for UdpWriter {
    async fn send(&mut self, batch: &mut Batch) -> Result<()> {
        self.take(batch)?;
        self.flush().await
    }

    async fn close(&mut self) -> Result<()> {
        if self.phase == Phase::Finished {
            return Err(Error::Closed);
        }
        self.phase = Phase::Closing;
        self.flush().await?;
        self.phase = Phase::Finished;
        Ok(())
    }

    fn packet_range(&self) -> Option<RangeInclusive<usize>> {
        let ConnInner { path, remote, limits, .. } = &*self.inner;
        let (safe, max) = path.packet_range(*remote)?.into_inner();
        Some(safe.min(limits.max_message)..=max.min(limits.max_message))
    }
}

/// Returns the conn with the next address if the port of `inner` was reported closed.
fn next_inner(other_addrs: Option<&OtherAddrs>, inner: &Arc<ConnInner>) -> Option<Arc<ConnInner>> {
    other_addrs.filter(|_| inner.inbox.is_refused())?.next(inner)
}

impl fmt::Debug for UdpWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let pending = self.pending.len() - self.sent;
        let mut debug = f.debug_struct("UdpWriter");
        debug.field("conn", &self.inner).field("pending", &pending).finish_non_exhaustive()
    }
}
