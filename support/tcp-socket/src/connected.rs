//! A connected stream and its addresses.

use std::net::SocketAddr;

use rumormill_transport_api::{Addr, Caps, EventLoop, Info, Result, request_option};
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpStream;

use crate::Settings;

/// A connected stream whose options are set, and its two addresses.
#[derive(Debug)]
#[non_exhaustive]
pub struct Connected {
    /// The stream.
    pub stream: TcpStream,
    /// The address of this side.
    pub local: SocketAddr,
    /// The address of the peer, or of the client that a listed proxy has named.
    pub peer: SocketAddr,
    /// Whether the stream began with a header of the PROXY protocol.
    pub is_proxied: bool,
    /// The event loop in which the stream is registered. Both halves of the conn have to keep it.
    pub event_loop: Option<EventLoop>,
}

impl Connected {
    /// Whether the peer is on this machine.
    #[cfg(any(target_os = "android", target_os = "linux"))]
    fn is_local(&self) -> bool {
        self.peer.ip().to_canonical().is_loopback() || self.peer.ip() == self.local.ip()
    }

    /// Returns the [`Info`] of its conn for the transport `scheme`.
    ///
    /// # Errors
    /// [`Error::Address`](rumormill_transport_api::Error::Address) if `scheme` is malformed.
    pub fn info(&self, scheme: &str, caps: Caps) -> Result<Info> {
        let addr = |addr: SocketAddr| Addr::new(scheme, &addr.to_string());
        let info = Info::new(addr(self.local)?, addr(self.peer)?, caps);
        Ok(Info { forwarded: self.is_proxied, ..info })
    }
}

/// Sets the options of a stream. They only tune it, so a system may refuse them.
pub(crate) fn prepare(connected: &Connected, settings: &Settings) {
    let stream = &connected.stream;
    let socket = SockRef::from(&connected.stream);
    if settings.nodelay {
        request_option("nodelay", stream.set_nodelay(true));
    }
    if let Some(interval) = settings.keepalive {
        let keepalive = TcpKeepalive::new().with_time(interval).with_interval(interval);
        request_option("keepalive", socket.set_tcp_keepalive(&keepalive));
    }
    // A peer on this machine gets what it has room for at once. What the kernel would take ahead of
    // that are megabytes, which no cache holds when they are copied to the peer.
    #[cfg(any(target_os = "android", target_os = "linux"))]
    if settings.send_buffer.is_none() && connected.is_local() {
        request_option("TCP_NOTSENT_LOWAT", socket.set_tcp_notsent_lowat(MAX_UNSENT_LOCALLY));
    }
}

/// How many bytes the kernel takes ahead of a peer on this machine.
#[cfg(any(target_os = "android", target_os = "linux"))]
const MAX_UNSENT_LOCALLY: u32 = 64 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn settings_are_applied_to_the_socket() {
        let options = [("keepalive", "42s"), ("recv_buffer", "96KiB")].into_iter().collect();
        let settings = Settings::default().with(&options).unwrap();
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let to = listener.local_addr().unwrap();
        let stream = settings.socket(to).unwrap().connect(to).await.unwrap();
        let local = stream.local_addr().unwrap();
        let connected = Connected { stream, local, peer: to, is_proxied: false, event_loop: None };
        prepare(&connected, &settings);
        let socket = SockRef::from(&connected.stream);
        assert!(socket.tcp_nodelay().unwrap() && socket.keepalive().unwrap());
        #[cfg(not(windows))] // Windows does not report it.
        assert_eq!(socket.tcp_keepalive_time().unwrap(), std::time::Duration::from_secs(42));
        assert!((96 << 10) <= socket.recv_buffer_size().unwrap());
    }
}
