//! The sockets of one transport instance: it dials and listens.

use std::{
    collections::{HashMap, VecDeque},
    io::{self, ErrorKind as Kind},
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::{Arc, Weak},
};

use rumormill_primitives::sync::{Mutex, MutexGuard};
use rumormill_transport_api::{
    Addr, Conn, Counters, Error, HostPort, LocalFault, Result, Target, interface_error,
};

use rumormill_transport_api::canonical;

use crate::{
    Gate, Settings, UdpListener, UdpReader, UdpWriter, conn,
    demux::AcceptState,
    path::Path,
    socket::{Route, Socket},
};

/// The sockets of one transport instance.
///
/// All dials share one socket for each address family, unless they name a listener to dial from. So
/// an instance of its own for a dial gives it a socket of its own.
pub struct Sockets {
    scheme: &'static str,
    settings: Settings,
    counters: Arc<Counters>,
    dial_sockets: Mutex<DialSockets>,
    /// The sockets of listeners, by the address that they are bound to. Adding one removes all that
    /// are closed.
    listening: Mutex<HashMap<SocketAddr, Weak<Socket>>>,
}

/// The sockets that only dial. Each is opened by the first dial that needs it.
#[derive(Default)]
struct DialSockets {
    v4: Option<Arc<Socket>>,
    v6: Option<Arc<Socket>>,
}

impl Sockets {
    /// Creates an instance that has opened nothing. Addresses have this scheme. The settings are
    /// those of sockets for dials, and `counters` counts what is dropped.
    pub fn new(scheme: &'static str, settings: Settings, counters: Arc<Counters>) -> Self {
        let (dial_sockets, listening) = Default::default();
        Self { scheme, settings, counters, dial_sockets, listening }
    }

    /// Opens a conn to `target`, whose expectation and options the caller has checked. It sends
    /// nothing.
    ///
    /// # Errors
    /// As [`Transport::dial`](rumormill_transport_api::Transport::dial).
    pub async fn dial(
        &self,
        target: &Target,
        limits: Settings,
    ) -> Result<Conn<UdpReader, UdpWriter>> {
        let remotes = single_peers(&target.addr).await?;
        // Nothing is awaited from here on, so a dropped future has opened nothing.
        self.dial_one_of(target, &remotes, limits)
    }

    /// Opens a conn to the first of these addresses that has a listener.
    pub(crate) fn dial_one_of(
        &self,
        target: &Target,
        remotes: &[SocketAddr],
        limits: Settings,
    ) -> Result<Conn<UdpReader, UdpWriter>> {
        conn::dial(self.scheme, &target.addr, self.routes(target, remotes)?, limits)
    }

    /// Binds `addr`. The gate decides which peers get a conn; without one, all do.
    ///
    /// # Errors
    /// As [`Transport::listen`](rumormill_transport_api::Transport::listen).
    pub async fn listen(
        &self,
        addr: &Addr,
        settings: Settings,
        gate: Option<Arc<dyn Gate>>,
    ) -> Result<UdpListener> {
        let listener = UdpListener::bind(self.scheme, addr, settings, &self.counters, gate).await?;
        self.add_listener(listener.socket());
        Ok(listener)
    }

    fn add_listener(&self, socket: &Arc<Socket>) {
        let mut listening = lock(&self.listening);
        listening.retain(|_, socket| socket.strong_count() > 0);
        listening.insert(canonical(socket.local()), Arc::downgrade(socket));
    }

    /// Returns the routes to `remotes`, at least one.
    fn routes(&self, target: &Target, remotes: &[SocketAddr]) -> Result<VecDeque<Route>> {
        let open = |at| Socket::open(at, self.settings, self.counters.clone(), AcceptState::Shut);
        match &target.from {
            None => existing_routes(target, remotes, |remote| {
                lock(&self.dial_sockets).socket_for(remote, open)
            }),
            Some(from) => {
                let socket = self.listener(from)?;
                let same_family = of_family(&socket, remotes);
                if same_family.is_empty() {
                    Err(target.family_mismatch(from))
                } else {
                    existing_routes(target, &same_family, |_| Ok(socket.clone()))
                }
            }
        }
    }

    fn listener(&self, from: &Addr) -> Result<Arc<Socket>> {
        let HostPort::Socket(local) = HostPort::parse(from)? else {
            return Err(Target::unknown_from(from));
        };
        let socket = lock(&self.listening).get(&canonical(local)).and_then(Weak::upgrade);
        socket
            .filter(|socket| socket.demux().is_listening())
            .ok_or_else(|| Target::unknown_from(from))
    }
}

impl DialSockets {
    fn socket_for(
        &mut self,
        remote: SocketAddr,
        open: impl Fn(SocketAddr) -> io::Result<Arc<Socket>>,
    ) -> io::Result<Arc<Socket>> {
        let (slot, unspecified) = match remote {
            SocketAddr::V4(_) => (&mut self.v4, SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0))),
            SocketAddr::V6(_) => (&mut self.v6, SocketAddr::from((Ipv6Addr::UNSPECIFIED, 0))),
        };
        // A socket whose runtime was shut down does not work in the next one.
        if let Some(socket) = slot.as_ref().filter(|socket| socket.demux().is_driven()) {
            return Ok(socket.clone());
        }
        let socket = open(unspecified)?;
        Ok(slot.insert(socket).clone())
    }
}

fn existing_routes(
    target: &Target,
    remotes: &[SocketAddr],
    socket_for: impl Fn(SocketAddr) -> io::Result<Arc<Socket>>,
) -> Result<VecDeque<Route>> {
    let mut routes = VecDeque::new();
    let mut failure = None;
    for &remote in remotes {
        match socket_for(remote).and_then(|socket| route(socket, remote)) {
            Ok(route) => routes.push_back(route),
            Err(error) => failure = failure.or_else(|| Some(interface_error(remote, error))),
        }
    }
    if !routes.is_empty() {
        return Ok(routes);
    }
    let source = failure.unwrap_or_else(|| Kind::AddrNotAvailable.into());
    Err(Error::of_dial(&target.addr, source))
}

fn route(socket: Arc<Socket>, remote: SocketAddr) -> io::Result<Route> {
    let path = match Path::find(socket.local(), remote, socket.packet) {
        Ok(path) => path,
        Err(error) if LocalFault::of(&error) == Some(LocalFault::NoRoute) => return Err(error),
        Err(error) if error.kind() == Kind::PermissionDenied => return Err(error),
        // Without a descriptor for the lookup, the bound address has to do.
        Err(_) => Path::unknown(socket.local()),
    };
    Ok(Route { socket, remote, path })
}

fn of_family(socket: &Socket, remotes: &[SocketAddr]) -> Vec<SocketAddr> {
    let is_v4 = socket.local().is_ipv4();
    remotes.iter().copied().filter(|remote| remote.is_ipv4() == is_v4).collect()
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock()
}

/// Returns the socket addresses of the peer at `addr`, at least one, in the order in which to try
/// them.
async fn single_peers(addr: &Addr) -> Result<Vec<SocketAddr>> {
    let mut remotes = Vec::from(HostPort::resolve_to_dial(addr).await?);
    remotes.retain(|remote| !remote.ip().is_multicast() && remote.ip() != Ipv4Addr::BROADCAST);
    if remotes.is_empty() {
        return Err(
            addr.malformed("leads to no single peer; groups and broadcasts are not dialled")
        );
    }
    Ok(remotes)
}
