//! The sockets of one transport instance, and the choice of one for each dial.

use std::{
    collections::{HashMap, VecDeque},
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::{Arc, Weak},
    time::Duration,
};

use rumormill_transport_api::{
    Addr, HostPort, Result, Target, canonical,
    sync::{Mutex, MutexGuard},
};
use tokio::time::Instant;

use crate::socket::Socket;

/// The sockets that dials can use.
#[derive(Default)]
pub(crate) struct Sockets {
    dial_sockets: Mutex<DialSockets>,
    /// The sockets of the latest redials, and when the first of them was needed.
    fresh: Mutex<Option<(Instant, DialSockets)>>,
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
    pub(crate) fn add_listener(&self, socket: &Arc<Socket>) {
        let mut listening = lock(&self.listening);
        listening.retain(|_, socket| socket.strong_count() > 0);
        listening.insert(socket.local(), Arc::downgrade(socket));
    }

    /// Returns the socket of the listener that `target` names to dial from, if any. Removes the
    /// addresses of the other family from `remotes`.
    pub(crate) fn listener_socket(
        &self,
        target: &Target,
        remotes: &mut VecDeque<SocketAddr>,
    ) -> Result<Option<Arc<Socket>>> {
        let Some(from) = &target.from else { return Ok(None) };
        let socket = self.listener(from)?;
        remotes.retain(|remote| remote.is_ipv4() == socket.local().is_ipv4());
        if remotes.is_empty() { Err(target.family_mismatch(from)) } else { Ok(Some(socket)) }
    }

    /// Returns the socket for dials to addresses of the family of `remote`. `open` opens one.
    pub(crate) fn dial_socket(
        &self,
        remote: SocketAddr,
        open: impl FnOnce() -> io::Result<Socket>,
    ) -> io::Result<Arc<Socket>> {
        lock(&self.dial_sockets).get_or_open(remote, open)
    }

    /// Like [`dial_socket`](Self::dial_socket), but with a port that was not in use a moment ago. One fault often
    /// stalls the connections to many peers, whose redials then share it.
    pub(crate) fn fresh_socket(
        &self,
        remote: SocketAddr,
        open: impl FnOnce() -> io::Result<Socket>,
    ) -> io::Result<Arc<Socket>> {
        let mut fresh = lock(&self.fresh);
        fresh.take_if(|(since, _)| since.elapsed() >= MAX_FRESH_AGE);
        let (_, sockets) = fresh.get_or_insert_with(|| (Instant::now(), DialSockets::default()));
        sockets.get_or_open(remote, open)
    }

    /// Lets later dials use a socket that has reached a peer which the former one may not reach. The connections of
    /// the former socket go on, and it is closed with the last of them.
    pub(crate) fn replace_dial_socket(&self, socket: Arc<Socket>) {
        let local = socket.local();
        tracing::debug!(%local, "dials use a new port from now on");
        *lock(&self.dial_sockets).slot(local) = Some(socket);
    }

    fn listener(&self, from: &Addr) -> Result<Arc<Socket>> {
        let HostPort::Socket(local) = HostPort::parse(from)? else {
            return Err(Target::unknown_from(from));
        };
        let socket = lock(&self.listening).get(&canonical(local)).and_then(Weak::upgrade);
        socket.ok_or_else(|| Target::unknown_from(from))
    }
}

impl DialSockets {
    fn get_or_open(
        &mut self,
        remote: SocketAddr,
        open: impl FnOnce() -> io::Result<Socket>,
    ) -> io::Result<Arc<Socket>> {
        let slot = self.slot(remote);
        // A socket whose runtime was shut down does not work in the next one.
        if let Some(socket) = slot.as_ref().filter(|socket| socket.is_driven()) {
            return Ok(socket.clone());
        }
        Ok(slot.insert(Arc::new(open()?)).clone())
    }

    fn slot(&mut self, family: SocketAddr) -> &mut Option<Arc<Socket>> {
        if family.is_ipv4() { &mut self.v4 } else { &mut self.v6 }
    }
}

/// Returns the address to which a socket for dials of `remote` is bound.
pub(crate) fn any_port_towards(remote: SocketAddr) -> SocketAddr {
    match remote {
        SocketAddr::V4(_) => (Ipv4Addr::UNSPECIFIED, 0).into(),
        SocketAddr::V6(_) => (Ipv6Addr::UNSPECIFIED, 0).into(),
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock()
}

/// How long redials share a new socket. By default, an endpoint takes longer to notice that this one stalls, too.
const MAX_FRESH_AGE: Duration = Duration::from_millis(1500);
