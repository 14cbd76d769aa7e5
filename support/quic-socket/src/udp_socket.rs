//! The UDP socket under quinn. It differs from quinn's own in what happens after an error of the system: the
//! reason is logged once, the socket stays open, and a missing route does not turn GSO off.

use std::{
    fmt,
    future::Future,
    io::{self, IoSliceMut},
    net::SocketAddr,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    task::{Context, Poll, ready},
};

use quinn::{
    AsyncUdpSocket, UdpPoller,
    udp::{RecvMeta, Transmit, UdpSocketState},
};
use rumormill_primitives::{LogLimiter, sync::Mutex};
use tokio::{io::Interest, time::Instant};

use crate::narrow_path::{MIN_PACKET_LEN, min_mtu};

/// A UDP socket for a QUIC endpoint, to which a packet that the system does not send is only a lost one.
pub struct UdpSocket {
    io: tokio::net::UdpSocket,
    state: UdpSocketState,
    /// How many packets of the largest size the system takes in one call. quinn gives up its own number for good
    /// at any EINVAL, which a missing route or address causes, too.
    max_segments: AtomicUsize,
    count_bytes: fn(usize),
    /// Decides which failures are logged. Each error of the system is a kind.
    failures: Mutex<LogLimiter<Option<i32>>>,
}

impl UdpSocket {
    /// `mtu` is the size of the largest packet that any connection sends over it. `count_bytes` gets the length of
    /// all that is sent or received.
    ///
    /// # Errors
    /// If the system refuses an option of the socket.
    pub fn new(socket: std::net::UdpSocket, mtu: u16, count_bytes: fn(usize)) -> io::Result<Self> {
        let state = UdpSocketState::new((&socket).into())?;
        let failures = Mutex::new(LogLimiter::new(MAX_FAILURE_KINDS));
        let max_segments = state.max_gso_segments().min(MAX_UDP_PAYLOAD / usize::from(mtu)).into();
        let io = tokio::net::UdpSocket::from_std(socket)?;
        Ok(Self { io, state, max_segments, count_bytes, failures })
    }

    fn send_now(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        self.io.try_io(Interest::WRITABLE, || self.state.try_send((&self.io).into(), transmit))
    }

    /// Sends packets of `len` bytes one by one, after the system has refused to take them together.
    fn send_singly(&self, together: &Transmit<'_>, len: usize, refusal: &io::Error) {
        tracing::debug!(to = %together.destination, error = %refusal, "packets are not sent together");
        if refusal.raw_os_error() == Some(EIO) {
            self.max_segments.store(1, Relaxed);
        }
        let send =
            |contents| self.send_now(&Transmit { contents, segment_size: None, ..*together });
        match together.contents.chunks(len).try_for_each(send) {
            Ok(()) => (),
            // The rest is lost. If quinn tried again, it would repeat the first packets, too.
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => (),
            Err(error) => self.report(together.destination, len, &error),
        }
    }

    /// Logs that the system has not sent packets of `len` bytes to `to`. QUIC sends their content again.
    fn report(&self, to: SocketAddr, len: usize, error: &io::Error) {
        let is_too_long = error.raw_os_error() == Some(EMSGSIZE);
        // The discovery of the path MTU tries packets that are too long.
        if is_too_long && len > MIN_PACKET_LEN {
            return;
        }
        let mut failures = self.failures.lock();
        let admitted = failures.admit(error.raw_os_error(), Instant::now());
        drop(failures);
        match admitted {
            Some(unlogged) if is_too_long => {
                let needed = min_mtu(to);
                tracing::warn!(%to, needed, "the MTU of the link is too small for QUIC; raise it, or use another transport{unlogged}");
            }
            Some(unlogged) => {
                tracing::warn!(%to, %error, "the system does not send packets of QUIC{unlogged}");
            }
            None => tracing::debug!(%to, %error, "the system does not send packets of QUIC"),
        }
    }
}

impl AsyncUdpSocket for UdpSocket {
    fn create_io_poller(self: Arc<Self>) -> Pin<Box<dyn UdpPoller>> {
        Box::pin(WritePoller { socket: self, writable: None })
    }

    /// Only fails with `WouldBlock`: any other error would end all connections of the socket.
    fn try_send(&self, transmit: &Transmit<'_>) -> io::Result<()> {
        (self.count_bytes)(transmit.contents.len());
        match (self.send_now(transmit), transmit.segment_size) {
            (Ok(()), _) => (),
            (Err(error), _) if error.kind() == io::ErrorKind::WouldBlock => return Err(error),
            (Err(error), Some(len)) => self.send_singly(transmit, len, &error),
            (Err(error), None) => {
                self.report(transmit.destination, transmit.contents.len(), &error)
            }
        }
        Ok(())
    }

    fn poll_recv(
        &self,
        cx: &mut Context<'_>,
        buffers: &mut [IoSliceMut<'_>],
        meta: &mut [RecvMeta],
    ) -> Poll<io::Result<usize>> {
        loop {
            ready!(self.io.poll_recv_ready(cx))?;
            let receive = || self.state.recv((&self.io).into(), buffers, meta);
            match self.io.try_io(Interest::READABLE, receive) {
                Ok(count) => {
                    (self.count_bytes)(meta[..count].iter().map(|meta| meta.len).sum());
                    return Poll::Ready(Ok(count));
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => (),
                // The system lacks memory, for example. Other tasks run before the next attempt.
                Err(error) => {
                    tracing::debug!(%error, "receiving packets of QUIC failed");
                    cx.waker().wake_by_ref();
                    return Poll::Pending;
                }
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.io.local_addr()
    }

    fn max_transmit_segments(&self) -> usize {
        self.max_segments.load(Relaxed)
    }

    fn max_receive_segments(&self) -> usize {
        self.state.gro_segments()
    }

    fn may_fragment(&self) -> bool {
        self.state.may_fragment()
    }
}

impl fmt::Debug for UdpSocket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UdpSocket").field("io", &self.io).finish_non_exhaustive()
    }
}

/// Waits until the socket is writable, for one connection.
struct WritePoller {
    socket: Arc<UdpSocket>,
    /// Pending while the socket is not writable.
    writable: Option<Pin<Box<dyn Future<Output = io::Result<()>> + Send + Sync>>>,
}

impl UdpPoller for WritePoller {
    fn poll_writable(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Self { socket, writable } = &mut *self;
        if writable.is_none() && socket.io.try_io(Interest::WRITABLE, || Ok(())).is_ok() {
            return Poll::Ready(Ok(()));
        }
        let waiting = writable.get_or_insert_with(|| {
            let socket = socket.clone();
            Box::pin(async move { socket.io.writable().await })
        });
        let result = ready!(waiting.as_mut().poll(cx));
        *writable = None;
        Poll::Ready(result)
    }
}

impl fmt::Debug for WritePoller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WritePoller").finish_non_exhaustive()
    }
}

/// The code of "message too long", for which std has no `ErrorKind`.
const EMSGSIZE: i32 = if cfg!(any(target_os = "linux", target_os = "android")) {
    90
} else if cfg!(windows) {
    10_040
} else {
    40
};
/// The code by which Linux says that a network adapter cannot split packets.
const EIO: i32 = 5;
/// Packets that are sent together have to fit one UDP datagram, or the system refuses all of them.
const MAX_UDP_PAYLOAD: usize = 65_507;
/// The errors that are remembered. There are fewer that sending can return.
const MAX_FAILURE_KINDS: usize = 16;

#[cfg(test)]
mod tests {
    use rumormill_testkit::Warnings;

    use super::*;

    #[tokio::test]
    async fn a_failure_to_send_is_logged_once_and_ends_nothing() {
        let warnings = Warnings::capture();
        let socket =
            UdpSocket::new(std::net::UdpSocket::bind("127.0.0.1:0").unwrap(), 1200, drop).unwrap();
        socket.io.writable().await.unwrap();
        // A socket for IPv4 does not send to an IPv6 address.
        let destination = "[::1]:9".parse().unwrap();
        let contents = b"packet";
        let transmit =
            Transmit { destination, ecn: None, contents, segment_size: None, src_ip: None };
        for _ in 0..3 {
            socket.try_send(&transmit).unwrap();
            assert_eq!(warnings.all().len(), 1);
        }
    }

    #[tokio::test]
    async fn the_system_takes_as_many_packets_as_are_sent_together_at_each_mtu() {
        let bind = || std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
        let receiver = bind();
        let destination = receiver.local_addr().unwrap();
        for mtu in [1200, 1452, 6550, 6551, 7278, 7279, 8188, 8189, 8952, 9000] {
            let socket = UdpSocket::new(bind(), mtu, drop).unwrap();
            let contents = &vec![0; usize::from(mtu) * socket.max_transmit_segments()];
            let segment_size = Some(mtu.into());
            let transmit =
                Transmit { destination, ecn: None, contents, segment_size, src_ip: None };
            let sent = socket.state.try_send((&socket.io).into(), &transmit);
            assert_ne!(sent.err().and_then(|error| error.raw_os_error()), Some(EMSGSIZE), "{mtu}");
        }
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn packets_are_still_sent_together_after_an_invalid_send() {
        let destination = "127.0.0.1:0".parse().unwrap();
        let socket =
            UdpSocket::new(std::net::UdpSocket::bind(destination).unwrap(), 1200, drop).unwrap();
        socket.io.writable().await.unwrap();
        let before = socket.max_transmit_segments();
        // The port 0 gives the same error as a blackhole route.
        let transmit = Transmit {
            destination,
            ecn: None,
            contents: b"abcd",
            segment_size: Some(2),
            src_ip: None,
        };
        socket.try_send(&transmit).unwrap();
        assert_eq!((socket.state.max_gso_segments(), socket.max_transmit_segments()), (1, before));
    }

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn packets_that_the_system_does_not_take_together_are_sent_singly() {
        let socket =
            UdpSocket::new(std::net::UdpSocket::bind("127.0.0.1:0").unwrap(), 1200, drop).unwrap();
        let receiver = tokio::net::UdpSocket::bind("127.0.0.1:0").await.unwrap();
        socket.io.writable().await.unwrap();
        // Linux takes at most 128 at once.
        let contents: &Vec<u8> = &(0..130).collect();
        let destination = receiver.local_addr().unwrap();
        let transmit =
            Transmit { destination, ecn: None, contents, segment_size: Some(1), src_ip: None };
        socket.try_send(&transmit).unwrap();
        for expected in contents {
            let mut packet = [0; 2];
            let len = rumormill_testkit::soon(receiver.recv(&mut packet)).await.unwrap();
            assert_eq!(packet[..len], [*expected]);
        }
    }
}
