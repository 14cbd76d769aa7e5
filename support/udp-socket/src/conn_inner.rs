//! The state that both halves of a conn share.

use std::{
    fmt,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    task::{Context, Poll},
};

use quinn_udp::Transmit;
use rumormill_transport_api::Result;

use crate::{
    Settings,
    conn_table::Id,
    demux::{ConnEntry, ConnKey},
    inbox::Inbox,
    path::{self, Path},
    socket::Socket,
};

/// A conn of a socket. When the last half is dropped, the conn is removed from the table of its
/// socket.
pub(crate) struct ConnInner {
    pub(crate) socket: Arc<Socket>,
    pub(crate) remote: SocketAddr,
    /// The source address of messages, unless the system chooses it.
    pub(crate) local_ip: Option<IpAddr>,
    key: ConnKey,
    id: Id,
    pub(crate) inbox: Arc<Inbox>,
    pub(crate) path: Path,
    pub(crate) limits: Settings,
}

/// Sends single datagrams to the peer of a conn, without waiting. The conn lives until this is
/// dropped, too.
#[derive(Clone, Debug)]
pub struct DatagramSender(pub(crate) Arc<ConnInner>);

impl ConnInner {
    pub(crate) fn dial(
        socket: Arc<Socket>,
        to: SocketAddr,
        path: Path,
        limits: Settings,
    ) -> Result<Self> {
        let entry = socket.demux().dial(to, path.local.ip(), limits)?;
        Ok(Self::new(socket, entry, path, limits))
    }

    /// Waits for a conn to accept. If the socket is bound to all interfaces, the conn replies from
    /// the address that the peer has sent to.
    pub(crate) fn poll_accept(
        socket: &Arc<Socket>,
        cx: &Context<'_>,
        limits: Settings,
    ) -> Poll<Result<Self>> {
        socket.demux().poll_accept(cx).map_ok(|mut entry| {
            let mut local = socket.local();
            let is_usable =
                |ip: &IpAddr| local.ip().is_unspecified() && path::is_local_unicast(*ip);
            entry.local_ip = entry.local_ip.filter(is_usable);
            local.set_ip(entry.local_ip.unwrap_or_else(|| local.ip()));
            let path = Path::find(local, entry.key.0, socket.packet)
                .unwrap_or_else(|_| Path::unknown(local));
            Self::new(socket.clone(), entry, path, limits)
        })
    }

    fn new(socket: Arc<Socket>, entry: ConnEntry, path: Path, limits: Settings) -> Self {
        let ConnEntry { key, id, inbox, local_ip } = entry;
        Self { socket, remote: key.0, local_ip, key, id, inbox, path, limits }
    }

    /// Sends a datagram that may be lost, without waiting.
    pub(crate) fn send_now(&self, contents: &[u8]) {
        let destination = self.remote;
        let src_ip = self.local_ip;
        let transmit = Transmit { destination, ecn: None, contents, segment_size: None, src_ip };
        self.socket.send_now(&transmit);
    }
}

impl DatagramSender {
    /// Sends a datagram, which may be lost.
    pub fn send(&self, contents: &[u8]) {
        self.0.send_now(contents);
    }
}

impl Drop for ConnInner {
    fn drop(&mut self) {
        self.socket.demux().remove_conn(self.key, self.id);
    }
}

impl fmt::Debug for ConnInner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} to {}", self.socket.local(), self.remote)
    }
}
