//! The sockets of one transport instance, and the choice of one for each dial.

use std::{
    collections::{HashMap, VecDeque},
    net::SocketAddr,
    sync::{Arc, Weak},
};

use rumormill_primitives::sync::{Mutex, MutexGuard};
use rumormill_quic_socket::{DialSockets, Lease};
use rumormill_transport_api::{Addr, HostPort, Result, Target, canonical};

use crate::socket::Socket;

/// The sockets that dials can use.
#[derive(Default)]
pub(crate) struct Sockets {
    pub(crate) dialling: DialSockets<Socket>,
    /// The sockets of listeners, by the address that they are bound to. Adding one removes all that
    /// are closed.
    listening: Mutex<HashMap<SocketAddr, Weak<Socket>>>,
}

/// Keeps a socket that only dials available for further dials.
pub(crate) type SocketLease = Lease<Arc<Socket>>;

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

    fn listener(&self, from: &Addr) -> Result<Arc<Socket>> {
        let HostPort::Socket(local) = HostPort::parse(from)? else {
            return Err(Target::unknown_from(from));
        };
        let socket = lock(&self.listening).get(&canonical(local)).and_then(Weak::upgrade);
        socket.ok_or_else(|| Target::unknown_from(from))
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock()
}
