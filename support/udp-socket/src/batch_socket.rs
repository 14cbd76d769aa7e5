//! A UDP socket that sends and receives many datagrams in one system call, where the system can.
//!
//! A network error is returned by the next system call in place of its result, so a send is tried
//! again. tokio treats a socket whose peer has refused a datagram as closed, and would spin instead
//! of waiting for the kernel's buffer; a second registration of the socket does that waiting.
//! `quinn-udp` forbids fragmentation, which long messages need, so that is undone.

use std::{
    io, mem,
    net::{IpAddr, SocketAddr},
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    task::{Context, Poll, Waker, ready},
};

use quinn_udp::{Transmit, UdpSockRef, UdpSocketState};
use socket2::{Domain, Protocol, Type};
use tokio::{io::Interest, net::UdpSocket, task::coop};

use rumormill_transport_api::canonical;
use rumormill_transport_api::request_buffer_size;

use crate::{
    Settings,
    fragmentation::{Fragmentation, FragmentationSwitch},
    kernel::{self, IcmpError},
    recv_batch::RecvBatch,
};

/// A bound UDP socket.
pub(crate) struct BatchSocket {
    io: UdpSocket,
    state: UdpSocketState,
    local: SocketAddr,
    /// `quinn-udp` gives up its own number for good at any EINVAL, which a missing route or address causes, too.
    max_segments: AtomicUsize,
    /// `None` for IPv6, which routers never fragment, and where the system is not to set don't-fragment at all.
    fragmentation: Option<FragmentationSwitch>,
}

impl BatchSocket {
    pub(crate) fn open(at: SocketAddr, settings: Settings) -> io::Result<Self> {
        let socket = bind(at, settings)?;
        let state = kernel::set_up(&socket, at)?;
        // If these two calls fail, the socket still works: with coalesced datagrams, and without
        // ICMP errors.
        if !settings.offload {
            let _ = kernel::disable_gro(&socket);
        }
        let _ = kernel::enable_icmp_errors(&socket, at);
        let socket = socket.into();
        let is_default = at.is_ipv4() && !kernel::lets_routers_fragment(&socket);
        let io = UdpSocket::from_std(socket)?;
        // If the mode can be read but not set, each send that needs a change would fail.
        let has_switch =
            is_default && kernel::set_fragmentation(&io, Fragmentation::Allowed).is_ok();
        let fragmentation = has_switch.then(FragmentationSwitch::new);
        let max_segments = if settings.offload { state.max_gso_segments() } else { 1 };
        Ok(Self {
            local: io.local_addr()?,
            io,
            state,
            max_segments: max_segments.into(),
            fragmentation,
        })
    }

    pub(crate) fn local(&self) -> SocketAddr {
        self.local
    }

    /// Returns how many datagrams the system currently takes in one call.
    pub(crate) fn max_segments(&self) -> usize {
        self.max_segments.load(Relaxed)
    }

    /// Sends datagrams: all of them, or none.
    ///
    /// Cancel-safe: datagrams whose future is dropped were not sent.
    pub(crate) async fn send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        loop {
            coop::consume_budget().await;
            match self.try_send(transmit) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    kernel::writable(&self.io).await?;
                }
                result => return result,
            }
        }
    }

    /// Sends datagrams without waiting: all of them, or none.
    pub(crate) fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        let attempt = || self.io.try_io(Interest::WRITABLE, || self.send_once(transmit));
        // The call may report an ICMP error of an earlier datagram instead of sending this one. If
        // several go together, "too long" is about these.
        let is_icmp_error = |error: &io::Error| {
            let is_too_long = transmit.segment_size.is_some() && kernel::is_too_long(error);
            kernel::may_be_icmp_error(error) && !is_too_long
        };
        let mut attempts = (0..MAX_SEND_ATTEMPTS).map(|_| attempt());
        let sent = attempts.find(|sent| !sent.as_ref().is_err_and(is_icmp_error));
        sent.unwrap_or_else(attempt).inspect_err(|error| {
            if transmit.segment_size.is_some() && error.raw_os_error() == Some(EIO) {
                tracing::debug!(
                    "the network adapter cannot split datagrams, so each is sent by itself"
                );
                self.max_segments.store(1, Relaxed);
            }
        })
    }

    /// Gives datagrams to the system, with don't-fragment if they fit the path.
    fn send_once(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        let send = || self.state.try_send(UdpSockRef::from(&self.io), transmit);
        let Some(switch) = &self.fragmentation else { return send() };
        if transmit.segment_size.is_some() {
            return switch.send_in(Fragmentation::Forbidden, &self.io, send);
        }
        // A datagram that fits leaves alike in both modes, so the traffic of an endpoint never changes back.
        match send() {
            Err(error) if kernel::is_too_long(&error) => {
                switch.send_in(Fragmentation::Allowed, &self.io, send)
            }
            sent => sent,
        }
    }
}

/// The receiving side of a socket.
pub(crate) struct BatchReceiver {
    socket: Arc<BatchSocket>,
    /// ICMP errors, which are kept until the datagrams that arrived before them have been read.
    icmp_errors: Vec<IcmpError>,
    /// How many calls in a row have filled the batch, so that more datagrams may be waiting.
    full_reads: usize,
    /// Whether datagrams may be waiting without tokio knowing: an ICMP error makes the system call
    /// return before it reads them.
    may_have_missed: bool,
    /// The task that waits for ICMP errors.
    driver: Option<Waker>,
    /// Resolves when there are ICMP errors.
    icmp_ready: Pin<Box<dyn Future<Output = io::Result<()>> + Send>>,
}

impl BatchReceiver {
    pub(crate) fn new(socket: Arc<BatchSocket>) -> Self {
        Self {
            icmp_errors: Vec::new(),
            full_reads: 0,
            may_have_missed: false,
            driver: None,
            icmp_ready: icmp_ready(socket.clone()),
            socket,
        }
    }

    /// Waits for datagrams and replaces those in `batch` by them.
    pub(crate) fn poll_recv(
        &mut self,
        cx: &mut Context<'_>,
        batch: &mut RecvBatch,
    ) -> Poll<io::Result<()>> {
        loop {
            if !self.may_have_missed {
                ready!(self.socket.io.poll_recv_ready(cx))?;
            }
            match self.try_recv(batch) {
                // These are all datagrams, and tokio knows that.
                Err(error) if is_would_block(&error) && !batch.is_empty() => {
                    return Poll::Ready(Ok(()));
                }
                Err(error) if is_would_block(&error) => (),
                // `poll_icmp_errors` reads the errors. Each is reported once here, too.
                Err(error) if kernel::may_be_icmp_error(&error) => (),
                received => return Poll::Ready(received),
            }
        }
    }

    /// Sends a datagram that may be lost from the address that its peer has sent to.
    pub(crate) fn reply(&self, to: SocketAddr, local_ip: Option<IpAddr>, contents: &[u8]) {
        let src_ip = local_ip.filter(|_| self.socket.local.ip().is_unspecified());
        let transmit =
            Transmit { destination: to, ecn: None, contents, segment_size: None, src_ip };
        let _ = self.socket.try_send(&transmit);
    }

    /// Receives datagrams. If there are no more behind them, it returns `WouldBlock`, even if it
    /// received some.
    fn try_recv(&mut self, batch: &mut RecvBatch) -> io::Result<()> {
        let BatchSocket { io, state, .. } = &*self.socket;
        batch.clear();
        let mut receive = || {
            batch.receive(state, UdpSockRef::from(io))?;
            if kernel::wakes_per_datagram() && !batch.is_full() {
                Err(io::ErrorKind::WouldBlock.into())
            } else {
                Ok(())
            }
        };
        if !self.may_have_missed {
            return io.try_io(Interest::READABLE, receive);
        }
        let received = receive();
        self.may_have_missed = !received.as_ref().is_err_and(is_would_block);
        received
    }

    /// Waits for ICMP errors, and keeps them for [`take_icmp_errors`](Self::take_icmp_errors).
    pub(crate) fn poll_icmp_errors(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if !self.icmp_errors.is_empty() {
            return Poll::Ready(());
        }
        match &mut self.driver {
            Some(driver) => driver.clone_from(cx.waker()),
            driver => *driver = Some(cx.waker().clone()),
        }
        // If the runtime has ended, `poll_recv` reports it.
        let _ = ready!(self.icmp_ready.as_mut().poll(cx));
        self.icmp_ready = icmp_ready(self.socket.clone());
        self.may_have_missed = true;
        let take = || match kernel::read_icmp_errors(
            &self.socket.io,
            ICMP_ERRORS_PER_POLL,
            &mut self.icmp_errors,
        ) {
            // There may be more errors, so readiness is kept for the next call.
            ICMP_ERRORS_PER_POLL => Ok(()),
            _ => Err(io::ErrorKind::WouldBlock.into()),
        };
        let _: io::Result<()> = self.socket.io.try_io(Interest::ERROR, take);
        Poll::Ready(())
    }

    /// Returns the ICMP errors when `batch` holds the last datagrams that arrived before them, so
    /// that a peer's messages are read before its conn ends. If datagrams keep coming faster than
    /// they are read, it returns them after [`MAX_FULL_READS`] calls.
    pub(crate) fn take_icmp_errors(&mut self, batch: &RecvBatch) -> Vec<IcmpError> {
        if batch.is_full() && self.full_reads < MAX_FULL_READS {
            self.full_reads += 1;
            return Vec::new();
        }
        self.full_reads = 0;
        mem::take(&mut self.icmp_errors)
    }

    /// Returns the ICMP errors about datagrams to `remote`. The others are kept for the driver
    /// until it has read the datagrams that arrived before them. If there are any, it also returns
    /// the driver's waker, for the caller to wake.
    pub(crate) fn take_icmp_errors_for(
        &mut self,
        remote: SocketAddr,
    ) -> (Vec<IcmpError>, Option<Waker>) {
        kernel::read_icmp_errors(&self.socket.io, MAX_ICMP_ERRORS, &mut self.icmp_errors);
        let errors =
            self.icmp_errors.extract_if(.., |error| canonical(error.to) == remote).collect();
        let has_others = !self.icmp_errors.is_empty();
        self.may_have_missed |= has_others;
        (errors, self.driver.take_if(|_| has_others))
    }
}

fn is_would_block(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::WouldBlock
}

fn icmp_ready(socket: Arc<BatchSocket>) -> Pin<Box<dyn Future<Output = io::Result<()>> + Send>> {
    Box::pin(async move { socket.io.ready(Interest::ERROR).await.map(|_| ()) })
}

fn bind(at: SocketAddr, settings: Settings) -> io::Result<socket2::Socket> {
    let socket = socket2::Socket::new(Domain::for_address(at), Type::DGRAM, Some(Protocol::UDP))?;
    socket.set_nonblocking(true)?;
    if at.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    if let Some(bytes) = settings.recv_buffer {
        request_buffer_size("recv_buffer", bytes as usize, |size| {
            socket.set_recv_buffer_size(size)
        });
    }
    if let Some(bytes) = settings.send_buffer.or(DEFAULT_SEND_BUFFER) {
        request_buffer_size("send_buffer", bytes as usize, |size| {
            socket.set_send_buffer_size(size)
        });
    }
    // No option to reuse the address is set: for UDP it would let another process take it.
    socket.bind(&at.into())?;
    Ok(socket)
}

/// On macOS and FreeBSD, no datagram can be longer than the send buffer, and their default is 9,216 bytes.
const DEFAULT_SEND_BUFFER: Option<u32> =
    if cfg!(any(target_vendor = "apple", target_os = "freebsd")) { Some(64 << 10) } else { None };
/// The code by which Linux says that a network adapter cannot split datagrams.
const EIO: i32 = 5;
/// How many times a send is tried that only reports ICMP errors of earlier datagrams.
const MAX_SEND_ATTEMPTS: usize = 8;
/// ICMP errors that are read at a time, so that a flood of them does not block datagrams.
const ICMP_ERRORS_PER_POLL: usize = 64;
/// More ICMP errors than the kernel keeps for a socket, since each takes about 700 bytes of its
/// receive buffer. A loop with this limit reads all of them, and ends even if more arrive
/// meanwhile.
const MAX_ICMP_ERRORS: usize = 4096;
/// How many calls in a row may fill the batch before ICMP errors are handled regardless.
const MAX_FULL_READS: usize = 16;

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[tokio::test]
    async fn datagrams_are_still_sent_together_after_an_invalid_send() {
        let at = "127.0.0.1:0".parse().unwrap();
        let socket = BatchSocket::open(at, Settings::default()).unwrap();
        let before = socket.max_segments();
        for segment_size in [None, Some(2)] {
            // The port 0 gives the same error as a blackhole route.
            let transmit = Transmit {
                destination: at,
                ecn: None,
                contents: b"abcd",
                segment_size,
                src_ip: None,
            };
            let error = socket.send(&transmit).await.unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::InvalidInput);
            assert_eq!(socket.max_segments(), before);
        }
    }
}
