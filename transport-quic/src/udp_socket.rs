//! The UDP socket under quinn. It differs from quinn's own in what happens when the system does not
//! send a packet: the reason is logged once, with the address.

use std::{
    fmt,
    future::Future,
    io::{self, IoSliceMut},
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use quinn::{
    AsyncUdpSocket, UdpPoller,
    udp::{RecvMeta, Transmit, UdpSocketState},
};
use rumormill_transport_api::{LogLimiter, sync::Mutex};
use tokio::{io::Interest, time::Instant};

use crate::runtime::turn;

pub(crate) struct UdpSocket {
    io: tokio::net::UdpSocket,
    state: UdpSocketState,
    /// How many packets of the largest size the system takes in one call.
    max_segments: usize,
    /// Decides which failures are logged. Each error of the system is a kind.
    failures: Mutex<LogLimiter<Option<i32>>>,
}

impl UdpSocket {
    /// `mtu` is the size of the largest packet that any connection sends over it.
    pub(crate) fn new(socket: std::net::UdpSocket, mtu: u16) -> io::Result<Self> {
        let state = UdpSocketState::new((&socket).into())?;
        let failures = Mutex::new(LogLimiter::new(MAX_FAILURE_KINDS));
        let max_segments = MAX_UDP_PAYLOAD / usize::from(mtu);
        Ok(Self { io: tokio::net::UdpSocket::from_std(socket)?, state, max_segments, failures })
    }

    /// Logs that the system has not sent packets to `to`. QUIC sends their content again.
    fn report(&self, to: SocketAddr, error: &io::Error) {
        let mut failures = self.failures.lock();
        let admitted = failures.admit(error.raw_os_error(), Instant::now());
        drop(failures);
        match admitted {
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
        turn::count_bytes(transmit.contents.len());
        let send = || self.state.try_send((&self.io).into(), transmit);
        match self.io.try_io(Interest::WRITABLE, send) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Err(error),
            Err(error) => {
                // The discovery of the path MTU tries packets that are too long. And if the system cannot
                // split packets that are sent together, they are sent one by one from now on.
                let is_expected =
                    error.raw_os_error() == Some(EMSGSIZE) || transmit.segment_size.is_some();
                if !is_expected {
                    self.report(transmit.destination, &error);
                }
                Ok(())
            }
            Ok(()) => Ok(()),
        }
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
                    turn::count_bytes(meta[..count].iter().map(|meta| meta.len).sum());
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
        self.state.max_gso_segments().min(self.max_segments)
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
/// Packets that are sent together have to fit one UDP datagram, or the system refuses all of them.
const MAX_UDP_PAYLOAD: usize = 65_507;
/// The errors that are remembered. There are fewer that sending can return.
const MAX_FAILURE_KINDS: usize = 16;

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    use tracing::{Event, Metadata, Subscriber, span};

    use super::*;

    #[tokio::test]
    async fn a_failure_to_send_is_logged_once_and_ends_nothing() {
        let warnings = Warnings::default();
        let _guard = tracing::subscriber::set_default(warnings.clone());
        let socket =
            UdpSocket::new(std::net::UdpSocket::bind("127.0.0.1:0").unwrap(), 1200).unwrap();
        socket.io.writable().await.unwrap();
        // A socket for IPv4 does not send to an IPv6 address.
        let destination = "[::1]:9".parse().unwrap();
        let contents = b"packet";
        let transmit =
            Transmit { destination, ecn: None, contents, segment_size: None, src_ip: None };
        for _ in 0..3 {
            socket.try_send(&transmit).unwrap();
            assert_eq!(warnings.0.load(Relaxed), 1);
        }
    }

    #[tokio::test]
    async fn the_system_takes_as_many_packets_as_are_sent_together_at_each_mtu() {
        let bind = || std::net::UdpSocket::bind("127.0.0.1:0").unwrap();
        let receiver = bind();
        let destination = receiver.local_addr().unwrap();
        for mtu in [1200, 1452, 6550, 6551, 7278, 7279, 8188, 8189, 8952, 9000] {
            let socket = UdpSocket::new(bind(), mtu).unwrap();
            let contents = &vec![0; usize::from(mtu) * socket.max_transmit_segments()];
            let segment_size = Some(mtu.into());
            let transmit =
                Transmit { destination, ecn: None, contents, segment_size, src_ip: None };
            let sent = socket.state.try_send((&socket.io).into(), &transmit);
            assert_ne!(sent.err().and_then(|error| error.raw_os_error()), Some(EMSGSIZE), "{mtu}");
        }
    }

    /// A subscriber that counts warnings.
    #[derive(Clone, Default)]
    struct Warnings(Arc<AtomicUsize>);

    impl Subscriber for Warnings {
        fn enabled(&self, metadata: &Metadata<'_>) -> bool {
            *metadata.level() == tracing::Level::WARN
        }

        fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
            span::Id::from_u64(1)
        }

        fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

        fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

        fn event(&self, _: &Event<'_>) {
            self.0.fetch_add(1, Relaxed);
        }

        fn enter(&self, _: &span::Id) {}

        fn exit(&self, _: &span::Id) {}
    }
}
