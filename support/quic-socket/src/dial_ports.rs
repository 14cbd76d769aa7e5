//! The choice of a source port, for transports whose connections share UDP sockets.
//!
//! A redial needs a new flow: a pair of ports of which firewalls and NATs know nothing. Any socket that has not
//! sent to that address lately provides one. So the redials of different peers share sockets, and another socket is
//! opened only when one address has used all that are open.

use std::{
    collections::HashMap,
    io,
    net::SocketAddr,
    sync::{Arc, Weak},
    time::Duration,
};

use rumormill_primitives::sync::Mutex;
use rumormill_transport_api::PathFault;
use tokio::time::Instant;

/// The sockets that only dial. Each is closed with its last [`Lease`], except for that of the latest dial.
#[derive(Debug)]
pub(crate) struct DialPorts<S> {
    v4: Mutex<Family<S>>,
    v6: Mutex<Family<S>>,
}

/// The use of a socket for one remote address. A connection holds it for as long as it is open.
#[derive(Debug)]
pub struct Lease<S> {
    port: Arc<Port<S>>,
    remote: SocketAddr,
}

impl<S> DialPorts<S> {
    /// Returns the socket for a dial of `remote`. A `fault` moves this dial and later ones to a new flow.
    ///
    /// # Errors
    /// That of `open`, which is called if no socket fits for which `is_usable` holds.
    pub(crate) fn lease(
        &self,
        remote: SocketAddr,
        fault: Option<PathFault>,
        is_usable: impl Fn(&S) -> bool,
        open: impl FnOnce() -> io::Result<S>,
    ) -> io::Result<Lease<S>> {
        let now = Instant::now();
        let mut family = if remote.is_ipv4() { self.v4.lock() } else { self.v6.lock() };
        family.ports.retain(|port| port.upgrade().is_some_and(|port| is_usable(&port.socket)));
        let port = match family.choose(remote, fault, now) {
            Some(port) => port,
            None => family.add(open()?),
        };
        port.add_lease(remote, fault, now);
        family.latest = Some(port.clone());
        Ok(Lease { port, remote })
    }
}

impl<S> Default for DialPorts<S> {
    fn default() -> Self {
        let family = || Mutex::new(Family { ports: Vec::new(), latest: None });
        Self { v4: family(), v6: family() }
    }
}

impl<S> Lease<S> {
    /// Returns the socket.
    pub fn socket(&self) -> &S {
        &self.port.socket
    }
}

impl<S> Drop for Lease<S> {
    fn drop(&mut self) {
        if let Some(flow) = self.port.flows.lock().get_mut(&self.remote) {
            flow.leases -= 1;
            flow.used_at = Instant::now();
        }
    }
}

/// The sockets of one address family.
#[derive(Debug)]
struct Family<S> {
    /// The oldest first.
    ports: Vec<Weak<Port<S>>>,
    /// Stays open, so that a series of short connections needs only one socket.
    latest: Option<Arc<Port<S>>>,
}

#[derive(Debug)]
struct Port<S> {
    socket: S,
    /// Expired flows are removed before the map would grow.
    flows: Mutex<HashMap<SocketAddr, Flow>>,
}

#[derive(Debug)]
struct Flow {
    leases: usize,
    used_at: Instant,
    /// When it began, if a redial began it.
    redialled_at: Option<Instant>,
    is_suspected: bool,
}

impl<S> Family<S> {
    /// Returns the port of the current flow to `remote`, or else the oldest one without a flow to it.
    fn choose(
        &self,
        remote: SocketAddr,
        fault: Option<PathFault>,
        now: Instant,
    ) -> Option<Arc<Port<S>>> {
        let mut unused = None;
        for port in self.ports.iter().filter_map(Weak::upgrade) {
            let mut flows = port.flows.lock();
            if let Some(flow) = flows.get_mut(&remote).filter(|flow| !flow.is_expired(now)) {
                flow.is_suspected |= fault.is_some() && !flow.is_fresh(now);
                if !flow.is_suspected {
                    return Some(port.clone());
                }
            } else {
                flows.remove(&remote);
                unused.get_or_insert_with(|| port.clone());
            }
        }
        unused
    }

    fn add(&mut self, socket: S) -> Arc<Port<S>> {
        let port = Arc::new(Port { socket, flows: Mutex::default() });
        self.ports.push(Arc::downgrade(&port));
        port
    }
}

impl<S> Port<S> {
    fn add_lease(&self, remote: SocketAddr, fault: Option<PathFault>, now: Instant) {
        let mut flows = self.flows.lock();
        if flows.len() == flows.capacity() {
            flows.retain(|_, flow| !flow.is_expired(now));
        }
        let redialled_at = fault.map(|_| now);
        let new = Flow { leases: 0, used_at: now, redialled_at, is_suspected: false };
        flows.entry(remote).or_insert(new).leases += 1;
    }
}

impl Flow {
    fn is_fresh(&self, now: Instant) -> bool {
        self.redialled_at.is_some_and(|at| now < at + MAX_FRESH_AGE)
    }

    fn is_expired(&self, now: Instant) -> bool {
        self.leases == 0 && now >= self.used_at + FLOW_TIMEOUT
    }
}

/// How long the redials of one address share a new flow. By default, an endpoint takes longer to notice that this one
/// stalls, too.
const MAX_FRESH_AGE: Duration = Duration::from_millis(1500);
/// A pair of ports that was unused for so long counts as new. The connection tracking of Linux has forgotten it.
const FLOW_TIMEOUT: Duration = Duration::from_secs(180);

#[cfg(test)]
mod tests;
