//! Messages as UDP datagrams: scheme `udp`, addresses `udp://host:port`.
//!
//! Each message is one datagram and nothing is added to it: there is no header, handshake,
//! acknowledgement, retransmission, encryption or authentication. Messages may be lost, duplicated
//! and reordered, and you get no notice when a peer goes away. Stronger guarantees have to be built
//! on top.
//!
//! - **Connections are virtual**: a socket has a table of the peers that it talks to, and a connection is an
//!   entry in it, found by the peer's address and port. A dial adds an entry and sends nothing. At
//!   a listener, the first datagram of a new peer adds one, so the dialer must send first.
//! - **Sockets**: a listener has one. [`Target::from`] names a listener to dial from, whose port
//!   the peer then sees. All other dials of an instance share one socket per address family, which
//!   the first dial opens. A socket is closed, and its address becomes free, as soon as its
//!   listener and all its connections are dropped. A socket for dials also stays open as long as
//!   its [`Udp`] exists.
//! - **One connection per socket and peer**: if the socket has a connection with the peer,
//!   whichever side opened it, a dial is [`Busy`](rumormill_transport_api::Error::Busy) until both
//!   halves of that connection are dropped or the connection is cut. The peer cannot tell a new
//!   connection from the earlier one, so the connection on the peer's side stays open.
//! - **Names** are resolved at each dial. The connection uses the first address with a route. If
//!   the network reports that the port is closed there, before the peer has sent anything, the
//!   connection switches to the next address, and sends its first messages again:
//!   `udp://localhost:7946` reaches a listener on `127.0.0.1` although the name also leads to
//!   `::1`. Only Linux reports this. A connection does not switch away from an address that merely
//!   does not reply. Multicast and broadcast addresses cannot be dialled, because the replies would
//!   come from other addresses.
//! - **Listening** on `udp://[::]:port` accepts IPv6 only, whatever the system's default, so that
//!   another listener can use `udp://0.0.0.0:port`, and each peer has only one address. A listener
//!   on all interfaces replies from the address that the peer's first message was sent to, and
//!   reports that address as the connection's `Info::local`. If no interface has that address, for
//!   example after a broadcast, the OS chooses the source address. A dial to such a listener's
//!   address goes to the loopback. A peer that sends to several addresses of the machine has a
//!   connection for each.
//! - **Dropping a listener** does not close its connections. They keep using its socket, so its
//!   address stays in use until the last of them is dropped. Datagrams of new peers are rejected.
//!
//! # Sizes
//!
//! A datagram holds a message of 0 to 65,507 bytes. This also holds for IPv6, whose protocol would
//! allow 20 more. A message longer than [`Caps::packet`] may be fragmented, and is lost if any
//! fragment is lost. The first such message on a connection is logged at `debug`. The limit depends
//! on the path, so it is in the [`Caps`] of each connection. On the loopback and to peers on the
//! same link, it comes from the MTU that the system reports. For all other peers, or if the system
//! reports no MTU, it is 1,200 bytes, unless the system reports a lower limit. The value in the
//! transport's own `Caps` is only an upper bound. A connection's value is set when it is opened,
//! and does not guarantee that the path carries packets of that size.
//!
//! An endpoint therefore begins with 1,200 bytes, and probes the largest size that the system does
//! not fragment: [`Writer::packet_range`](rumormill_transport_api::Writer::packet_range) returns
//! both sizes. Probing needs Linux, and for IPv4 the default of `net.ipv4.ip_no_pmtu_disc`.
//!
//! The option `packet` of the transport or of a listener sets the size for all peers, up to the MTU of the
//! first link, and nothing is probed. Use it for a path that carries more than 1,200 bytes, but less than that link.
//!
//! # Batches
//!
//! Within one `send`, up to 64 consecutive messages are passed to the OS in a single call if they
//! have the same length and each fits into a packet. The last one may be shorter. The OS splits
//! them into datagrams (GSO on Linux, through `quinn-udp`). They are received in the same way
//! (GRO), several groups in a call. If the system refuses a group, its messages are sent again one
//! by one. If the network card does not support this, the socket stops trying. The datagrams on the
//! network are the same either way. [`Settings::offload`] turns this off.
//!
//! # Limits
//!
//! Any host can send datagrams from any address. So everything is bounded by [`Settings`], and
//! everything that is dropped is counted in [`Counters`]:
//!
//! | limit | when it is reached | counted as |
//! |---|---|---|
//! | `peers` | a new peer or a dial evicts the accepted connection heard from least recently, which is cut off | `conns_evicted` |
//! | `peers`, all dialled | a new peer is refused; a dial is `Busy` | `conns_refused`, `messages_rejected` |
//! | `backlog` | a new peer evicts the connection that has waited longest to be accepted | `conns_evicted`, `messages_rejected` |
//! | `conn_messages`, `conn_bytes`, `socket_bytes` | messages that do not fit are dropped, as the kernel does it; older ones are kept | `messages_overflowed` |
//!
//! Messages that are longer than `max_message`, that are for a dropped reader, or that come from a
//! new peer while there is no listener, are dropped and counted as `messages_rejected`.
//!
//! Dialled connections are never evicted. The kernel's own queue is bounded by `recv_buffer`, and only
//! the kernel counts what it drops there.
//!
//! Each connection has room for 4 KiB of its own, however much the other connections leave unread.
//!
//! # Network errors
//!
//! If the system does not accept a datagram (no route, no buffer, a firewall, a small MTU), it is counted in
//! `messages_unsent`, and the connection goes on as if the datagram had been lost later. A warning names the error.
//! Only a dial fails if the system has no route to the peer.
//!
//! Linux also reports ICMP errors. A closed port ends the connection: both halves return `Cut` with
//! the reason [`ConnectionRefused`](std::io::ErrorKind::ConnectionRefused). The reader first
//! returns all messages that had arrived. The transport learns of a closed port only by sending a
//! message, and that message is lost. Dialling again costs nothing. All other ICMP errors, such as
//! an unreachable host, are counted in `messages_unsent`, and do not end the connection. Other
//! systems do not report ICMP errors, and many networks do not send them. There, you get no notice
//! when a peer goes away.
//!
//! ICMP errors are not authenticated. An attacker that knows the addresses and ports of both ends
//! can forge one and so end a connection, as with a TCP reset. An attacker that can see the messages can
//! do that anyway.

pub use rumormill_udp_socket::{Settings, UdpListener, UdpReader, UdpWriter};

use std::{fmt, sync::Arc};

use rumormill_transport_api::{
    Addr, AddrInfo, AddrSyntax, AddrUse, AnyTransport, Caps, Conn, Counters, Factory, IpProtocol,
    Result, Target, Transport, inventory,
};
use rumormill_udp_socket::{MAX_MESSAGE, Sockets, check_dialled};

/// Registers this crate under the scheme `udp`.
pub const FACTORY: Factory = Factory {
    scheme: "udp",
    provider: concat!(env!("CARGO_PKG_NAME"), " ", env!("CARGO_PKG_VERSION")),
    caps: Caps { packet: MAX_MESSAGE, ..Caps::DATAGRAM },
    options: Settings::OPTIONS,
    build: |context| {
        let settings = Settings::default().with(&context.options)?;
        Ok(AnyTransport::new(Udp::counted(settings, context.counters.clone())))
    },
};

inventory::submit! { FACTORY }

const SYNTAX: AddrSyntax = AddrSyntax::HostPort;

/// The UDP transport.
///
/// ```
/// use rumormill_transport_api::{Listener, Reader, Transport, Writer};
/// use rumormill_transport_udp::Udp;
///
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> rumormill_transport_api::Result<()> {
/// let udp = Udp::default();
/// let mut listener = udp.listen(&"udp://127.0.0.1:0".parse()?).await?;
/// let mut there = udp.dial(&listener.addr().clone().into()).await?;
/// there.writer.send(&mut ["hello"].into_iter().collect()).await?;
///
/// let mut here = listener.accept().await?;
/// let mut messages = Vec::new();
/// here.reader.recv(&mut messages).await?;
/// assert_eq!(messages, ["hello"]);
/// # Ok(())
/// # }
/// ```
pub struct Udp {
    settings: Settings,
    sockets: Sockets,
}

impl Udp {
    /// Creates a transport with these settings. Options in an address override them.
    pub fn new(settings: Settings) -> Self {
        Self::counted(settings, Arc::default())
    }

    /// Creates a transport that counts in `counters` what it drops.
    pub fn counted(settings: Settings, counters: Arc<Counters>) -> Self {
        let settings = settings.in_range();
        Self { settings, sockets: Sockets::new(FACTORY.scheme, settings, counters) }
    }
}

impl Default for Udp {
    fn default() -> Self {
        Self::new(Settings::default())
    }
}

impl Transport for Udp {
    type Reader = UdpReader;
    type Writer = UdpWriter;
    type Listener = UdpListener;

    fn caps(&self) -> Caps {
        self.settings.caps()
    }

    async fn dial(&self, target: &Target) -> Result<Conn<UdpReader, UdpWriter>> {
        target.refuse_expectation()?;
        check_dialled(target.addr.options())?;
        SYNTAX.parse(&target.addr, AddrUse::Dial)?;
        self.sockets.dial(target, self.settings.with(target.addr.options())?).await
    }

    async fn listen(&self, addr: &Addr) -> Result<UdpListener> {
        SYNTAX.parse(addr, AddrUse::Listen)?;
        self.sockets.listen(addr, self.settings.with(addr.options())?, None).await
    }

    fn describe_addr(&self, addr: &Addr) -> Result<AddrInfo> {
        Ok(SYNTAX.describe(addr)?.with_ip_protocol(IpProtocol::Udp))
    }

    fn prefers_resolved_addrs(&self) -> bool {
        true
    }

    fn check_addr(&self, addr: &Addr, purpose: AddrUse) -> Result<()> {
        if purpose != AddrUse::Listen {
            check_dialled(addr.options())?;
        }
        self.settings.with(addr.options())?;
        SYNTAX.parse(addr, purpose).map(drop)
    }
}

impl fmt::Debug for Udp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Udp").field("settings", &self.settings).finish_non_exhaustive()
    }
}
