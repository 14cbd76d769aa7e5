//! Messages to addresses instead of node ids, for gossip protocols of other crates.
//!
//! An address stands for the node that has proved itself there, and only while that session of the node
//! is connected. After that, the next message dials the address and accepts any admitted node. So a
//! restart, a new key and a move need no case of their own. Once the node is known, a message takes the
//! same path as one of [`Endpoint::send`].

mod dial;
pub(crate) mod inbox;
pub(crate) mod table;

use std::sync::Arc;

use bytes::Bytes;
use rumormill_identity::SIGNATURE_LEN;
use rumormill_transport_api::{Addr, AddrUse, Caps, Delivery, NodeId, Transport};

use self::{dial::AddressDial, table::AddressTable};
use crate::{
    endpoint::{
        Endpoint,
        error::{Error, SendError, SendToError},
        inner::EndpointInner,
    },
    frame::{Class, HEAD, PAYLOAD_HEAD},
    peer::{Peer, outbox::OVERHEAD},
    seal::NodeSession,
    stats::Dropped,
};

impl Endpoint {
    /// Queues a message for the node at an address, whichever admitted node that is. Never waits.
    ///
    /// Without a conn, the endpoint dials the address, and retries as [`Config::retry`] says. All
    /// messages to one node share its conns. The message has [`Class::Gossip`]: it arrives at most once,
    /// and displaces the oldest ones if the queue is full. `Ok` does not mean that it arrives:
    /// [`snapshot`](Self::snapshot) counts what is dropped, and [`connect`](Self::connect) returns why
    /// a dial fails.
    ///
    /// The address may have come from a peer. So its options are ignored, and one that starts a program
    /// is refused. [`Config::reach`] does not apply.
    ///
    /// # Errors
    /// [`SendToError`]; the message was not queued.
    ///
    /// [`Config::retry`]: crate::Config::retry
    /// [`Config::reach`]: crate::Config::reach
    pub fn send_to(&self, addr: &Addr, message: impl Into<Bytes>) -> Result<(), SendToError> {
        self.send_bytes_to(addr, message.into())
    }

    fn send_bytes_to(&self, addr: &Addr, message: Bytes) -> Result<(), SendToError> {
        let inner = &self.inner;
        if inner.tasks.is_closed() {
            return Err(SendError::Closed.into());
        }
        if let Some(node) = node_of(addr) {
            return Ok(self.send(node, CLASS, message)?);
        }
        if !addr.options().is_empty() {
            return self.send_bytes_to(&addr.for_peers(), message);
        }
        let transport = inner.transport(addr)?;
        inner.check_length(message.len(), transport.caps())?;

        let mut table = inner.address_table.lock();
        let is_dialling = table.is_dialling(addr);
        if !is_dialling {
            if let Some(peer) = inner.peer_at(&mut table, addr) {
                drop(table);
                return Ok(self.send(peer.node, CLASS, message)?);
            }
            transport.check_addr(addr, AddrUse::DialReceived).map_err(Error::from)?;
        }
        let displaced = table.push(addr, message)?;
        inner.counters.sent(CLASS, 1);
        inner.counters.dropped(CLASS, Dropped::Displaced, displaced);
        drop(table);
        if !is_dialling {
            inner.tasks.spawn_until_aborted(AddressDial::new(inner.clone(), addr.clone()).run());
        }
        Ok(())
    }
}

impl EndpointInner {
    /// Returns the peer that has proved itself at `addr`, if it is still connected in that session.
    fn peer_at(&self, table: &mut AddressTable, addr: &Addr) -> Option<Arc<Peer>> {
        let NodeSession { node, session } = table.node_at(addr)?;
        self.peer(node).filter(|peer| peer.live_session() == Some(session))
    }

    /// Returns an address at which [`Endpoint::send_to`] reaches a node whose conn has the remote
    /// address `via`. That is `via` itself, unless it does not tell this node from others.
    fn reply_addr(&self, node: NodeId, via: &Addr) -> Addr {
        let via = via.for_peers();
        let mut table = self.address_table.lock();
        match self.peer_at(&mut table, &via) {
            Some(peer) if peer.node == node => via,
            None if self.can_dial(&via) => {
                let Some(peer) = self.peer(node) else { return via };
                let Some(session) = peer.live_session() else { return via };
                // The node may have moved while its message was in the inbox.
                if !peer.has_conn_to(&via) {
                    return addr_of(node);
                }
                table.insert(via.clone(), NodeSession { node, session });
                via
            }
            // The dialers of a Unix socket have no address, and those behind a proxy may share one.
            Some(_) | None => addr_of(node),
        }
    }

    fn can_dial(&self, addr: &Addr) -> bool {
        let transport = self.transport(addr);
        transport.is_ok_and(|transport| transport.check_addr(addr, AddrUse::DialReceived).is_ok())
    }

    /// Checks the limits that are known without a peer.
    fn check_length(&self, len: usize, caps: Caps) -> Result<(), SendError> {
        let carried = match caps.delivery {
            Delivery::Datagram => {
                caps.max_message.saturating_sub(HEAD + PAYLOAD_HEAD + SIGNATURE_LEN)
            }
            // Long messages travel in pieces.
            Delivery::Stream => usize::MAX,
        };
        let queued = self.config.outbox.bytes.saturating_sub(OVERHEAD);
        let max = self.config.max_message.min(carried).min(queued);
        if len > max { Err(SendError::TooLarge { len, max }) } else { Ok(()) }
    }
}

/// Returns the address that stands for a connected node itself.
fn addr_of(node: NodeId) -> Addr {
    Addr::new(NODE_SCHEME, &node.to_string()).expect("invariant: an id is short and printable")
}

fn node_of(addr: &Addr) -> Option<NodeId> {
    (addr.scheme() == NODE_SCHEME).then(|| addr.rest().parse().ok())?
}

const CLASS: Class = Class::Gossip;
const NODE_SCHEME: &str = "node";
