//! The bound addresses of a network.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    sync::Arc,
};

use rumormill_transport_api::{Addr, Delivery, Result};
use tokio::time::Instant;

use crate::{
    accept_queue::{AcceptQueue, Key},
    inbox::Inbox,
    mem_addr::MemAddr,
};

/// The addresses of a network that are in use, separately for streams and datagrams.
#[derive(Debug, Default)]
pub(crate) struct Bindings {
    streams: BTreeMap<Box<str>, Arc<AcceptQueue>>,
    sockets: BTreeMap<Box<str>, Socket>,
    ephemeral_ports: u64,
}

/// An address for datagrams, which may have a listener and conns.
#[derive(Debug, Default)]
pub(crate) struct Socket {
    pub(crate) queue: Option<Arc<AcceptQueue>>,
    /// The conns by their remote address.
    pub(crate) conns: BTreeMap<Box<str>, DatagramConn>,
}

/// One end of a datagram conn.
#[derive(Debug)]
pub(crate) struct DatagramConn {
    pub(crate) inbox: Inbox,
    /// Its key in the accept queue, if it came through a listener.
    pub(crate) key: Option<Key>,
}

impl Bindings {
    /// Binds the address of a listener. Returns whether it was free.
    pub(crate) fn bind(&mut self, queue: &Arc<AcceptQueue>) -> bool {
        let key = queue.local.key();
        match queue.settings.delivery {
            Delivery::Stream if self.streams.contains_key(key) => false,
            Delivery::Stream => self.streams.insert(key.into(), queue.clone()).is_none(),
            Delivery::Datagram => {
                let socket = self.sockets.entry(key.into()).or_default();
                let is_free = socket.queue.is_none();
                socket.queue.get_or_insert_with(|| queue.clone());
                is_free
            }
        }
    }

    /// Releases the address of a listener. Accepted conns keep it as their local address.
    pub(crate) fn unbind(&mut self, queue: &AcceptQueue) {
        let key = queue.local.key();
        match queue.settings.delivery {
            Delivery::Stream => drop(self.streams.remove(key)),
            Delivery::Datagram => {
                if let Some(socket) = self.sockets.get_mut(key) {
                    socket.queue = None;
                }
                self.remove_if_unused(key);
            }
        }
    }

    /// Returns the listener for streams at an address.
    pub(crate) fn listener(&self, key: &str) -> Option<Arc<AcceptQueue>> {
        self.streams.get(key).cloned()
    }

    /// Returns the socket for datagrams at an address.
    pub(crate) fn socket(&mut self, key: &str) -> Option<&mut Socket> {
        self.sockets.get_mut(key)
    }

    /// Returns the address of a datagram listener of this transport instance.
    pub(crate) fn datagram_listener_addr(&self, addr: &Addr, instance: u64) -> Result<MemAddr> {
        let queue = self.sockets.get(addr.rest()).and_then(|socket| socket.queue.as_ref());
        match queue.filter(|queue| queue.instance == instance) {
            Some(queue) => Ok(queue.local.clone()),
            None => Err(addr.malformed("is no listener for datagrams of this transport")),
        }
    }

    /// Adds one end of a datagram conn. Returns whether there was none with these addresses.
    pub(crate) fn add_conn(&mut self, local: &MemAddr, remote: &MemAddr, inbox: Inbox) -> bool {
        let socket = self.sockets.entry(local.key().into()).or_default();
        match socket.conns.entry(remote.key().into()) {
            Entry::Occupied(_) => false,
            Entry::Vacant(free) => {
                free.insert(DatagramConn { inbox, key: None });
                true
            }
        }
    }

    /// Removes one end of a datagram conn.
    pub(crate) fn remove_conn(&mut self, local: &MemAddr, remote: &MemAddr) {
        if let Some(socket) = self.sockets.get_mut(local.key()) {
            socket.conns.remove(remote.key());
        }
        self.remove_if_unused(local.key());
    }

    /// Returns an address on `host` with a port that has not been used before.
    pub(crate) fn ephemeral_port(&mut self, host: &str) -> Result<MemAddr> {
        loop {
            let addr = MemAddr::with_port(host, FIRST_EPHEMERAL_PORT + self.ephemeral_ports)?;
            self.ephemeral_ports += 1;
            let key = addr.key();
            if !self.streams.contains_key(key) && !self.sockets.contains_key(key) {
                return Ok(addr);
            }
        }
    }

    fn remove_if_unused(&mut self, key: &str) {
        let is_idle = |socket: &Socket| socket.queue.is_none() && socket.conns.is_empty();
        if self.sockets.get(key).is_some_and(is_idle) {
            self.sockets.remove(key);
        }
    }
}

impl DatagramConn {
    /// If the conn still waits in `queue`, lets it be accepted from `first` on.
    pub(crate) fn hasten(&mut self, queue: Option<&AcceptQueue>, first: Instant) {
        let (Some(queue), Some(key)) = (queue, self.key) else { return };
        if first < key.0 {
            queue.hasten(key, (first, key.1));
            self.key = Some((first, key.1));
        }
    }
}

/// The first ephemeral port (RFC 6335, section 6). The range has no end here, so that no port is
/// chosen twice.
const FIRST_EPHEMERAL_PORT: u64 = 49_152;

#[cfg(test)]
mod tests {
    use rumormill_transport_api::{Batch, Listener, Target, Transport, Writer};

    use crate::{Mem, Network, Settings};

    #[tokio::test(start_paused = true)]
    async fn addresses_are_given_back() {
        let network = Network::new(1);
        let mem = Mem::new(network.clone(), Settings::default());
        for text in ["mem://b:0", "mem://b:0?delivery=datagram"] {
            let mut listener = mem.listen(&text.parse().unwrap()).await.unwrap();
            let target = Target::new(listener.addr().clone());
            let mut conns = Vec::new();
            for _ in 0..3 {
                let mut dialed = mem.dial(&target).await.unwrap();
                dialed.writer.send(&mut Batch::from_iter(["hello"])).await.unwrap();
                conns.push(dialed);
            }
            conns.push(listener.accept().await.unwrap());
            drop(listener);
            drop(conns);
        }
        let bindings = network.bindings();
        assert!(bindings.streams.is_empty() && bindings.sockets.is_empty(), "{bindings:?}");
    }
}
