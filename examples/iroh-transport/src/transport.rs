//! The transport, which dials and listens on one socket.

use std::{
    io,
    marker::PhantomData,
    sync::{Arc, Weak},
};

use iroh::SecretKey;
use rumormill_transport_api::{
    Addr, AddrInfo, AddrUse, Caps, Conn, Context, Counters, Error, Expect, HostPort, IpProtocol,
    NodeId, Result, Target, Transport,
};
use tokio::{sync::Mutex, time::timeout};

use crate::{
    address::{self, Address, node_id},
    listener::IrohListener,
    mode::Mode,
    settings::Settings,
    socket::{Socket, SocketRef},
};

/// The transport of one mode.
pub(crate) struct Iroh<M> {
    key: SecretKey,
    settings: Settings,
    counters: Arc<Counters>,
    /// There is at most one, since peers and relays take all paths to a key for one endpoint.
    socket: Mutex<Weak<Socket>>,
    mode: PhantomData<M>,
}

impl<M: Mode> Iroh<M> {
    pub(crate) fn new(context: &Context) -> Result<Self> {
        let settings = Settings::new(M::OPTIONS, &context.options)?;
        let credentials = context.credentials.as_deref();
        let Some(key) = credentials.and_then(rumormill_identity::SecretKey::from_credentials)
        else {
            return Err(Error::unsupported(
                "iroh without the node's Ed25519 key",
                "give the registry the credentials of that key",
            ));
        };
        Ok(Self {
            key: SecretKey::from_bytes(&key.to_bytes()),
            settings,
            counters: context.counters.clone(),
            socket: Mutex::default(),
            mode: PhantomData,
        })
    }

    /// Returns the open socket, or binds one that only dials.
    async fn socket_to_dial(&self, from: Option<&Addr>) -> Result<SocketRef> {
        let mut current = self.socket.lock().await;
        match (current.upgrade(), from) {
            (Some(socket), None) => Ok(socket),
            (Some(socket), Some(from)) if socket.addr == *from => Ok(socket),
            (_, Some(from)) => Err(Target::unknown_from(from)),
            (None, None) => {
                let (socket, _) =
                    Socket::bind::<M>(&self.key, None, &self.settings, &self.counters)
                        .await
                        .map_err(|source| Error::io("binding a socket for iroh", source))?;
                *current = Arc::downgrade(&socket);
                Ok(socket)
            }
        }
    }
}

impl<M: Mode> Transport for Iroh<M> {
    type Reader = M::Reader;
    type Writer = M::Writer;
    type Listener = IrohListener<M>;

    fn caps(&self) -> Caps {
        M::caps(self.settings.framing)
    }

    async fn dial(&self, target: &Target) -> Result<Conn<M::Reader, M::Writer>> {
        let addr = &target.addr;
        let settings = self.settings.for_addr(addr)?;
        let peer = address::to_dial(addr, &settings)?;
        let node = node_id(peer.id);
        check_expectation(target, node)?;
        if peer.id == self.key.public() {
            return Err(Error::unsupported("dialling this node's own key", "dial another node"));
        }
        let socket = self.socket_to_dial(target.from.as_ref()).await?;
        let unreachable = |source| Error::Unreachable { addr: addr.clone(), source };
        let connecting = async {
            let quic = socket.endpoint.connect(peer, M::ALPN).await;
            M::open(quic.map_err(io::Error::other).map_err(unreachable)?).await
        };
        let opened = timeout(settings.handshake_timeout, connecting)
            .await
            .map_err(|elapsed| unreachable(elapsed.into()))??;
        Ok(socket.conn(opened, node, addr.clone(), settings.framing))
    }

    async fn listen(&self, addr: &Addr) -> Result<IrohListener<M>> {
        let settings = self.settings.for_addr(addr)?;
        let local = address::to_bind(addr, &settings)?;
        // `check_addr` leaves this out: a configuration is checked with a temporary key.
        if Address::parse(addr)?.node.is_some_and(|node| node != node_id(self.key.public())) {
            return Err(Error::unsupported("listening as another node", "write only ip:port"));
        }
        let mut current = self.socket.lock().await;
        if let Some(open) = current.upgrade() {
            if open.endpoint.bound_sockets().contains(&local) {
                return Err(Error::InUse { addr: addr.clone() });
            }
            return Err(Error::unsupported(
                format!("a second socket for {}://", M::SCHEME),
                "listen at one address, and before the first dial",
            ));
        }
        let bound = Socket::bind(&self.key, Some(local), &settings, &self.counters).await;
        let (socket, backlog) = bound.map_err(|source| match source.kind() {
            io::ErrorKind::AddrInUse => Error::InUse { addr: addr.clone() },
            _ => Error::io(format!("listening at {addr}"), source),
        })?;
        // Its address is then only its key, which is useless without the relay.
        if local.ip().is_unspecified() {
            socket.wait_for_relay(settings.handshake_timeout).await?;
        }
        *current = Arc::downgrade(&socket);
        Ok(IrohListener { socket, backlog, framing: settings.framing })
    }

    fn check_addr(&self, addr: &Addr, purpose: AddrUse) -> Result<()> {
        let settings = self.settings.for_addr(addr)?;
        if purpose == AddrUse::Listen {
            address::to_bind(addr, &settings).map(drop)
        } else {
            address::to_dial(addr, &settings).map(drop)
        }
    }

    // The relay is left out: the operator has chosen it, and no address can change it.
    fn describe_addr(&self, addr: &Addr) -> Result<AddrInfo> {
        let Some(socket) = Address::parse(addr)?.socket else {
            return Ok(AddrInfo::new([]));
        };
        Ok(AddrInfo::new([HostPort::Socket(socket)]).with_ip_protocol(IpProtocol::Udp))
    }
}

/// iroh connects only to the holder of the key in the address, so comparing that key is enough.
fn check_expectation(target: &Target, node: NodeId) -> Result<()> {
    match target.expect {
        Expect::Any => Ok(()),
        Expect::Node(expected) if expected == node => Ok(()),
        Expect::Node(expected) => Err(Error::Unproven {
            addr: target.addr.clone(),
            problem: format!("the address is not that of {expected}").into(),
        }),
        Expect::Name(_) | Expect::Uid(_) => {
            Err(Error::unsupported("proving a name or a user over iroh", "expect a node"))
        }
    }
}
