//! Messages to addresses instead of node ids, for gossip protocols of other crates.
//!
//! Each address that the program sends to has a [channel](crate::peer::channel), which the connector dials
//! like any peer. That dial accepts any admitted node, so a restart, a new key and a move need no case of
//! their own.

pub(crate) mod inbox;

use std::sync::Arc;

use bytes::Bytes;
use rumormill_identity::SIGNATURE_LEN;
use rumormill_transport_api::{Addr, AddrUse, Caps, Delivery, NodeId, Transport};
use tokio::sync::broadcast;

use crate::{
    endpoint::Endpoint,
    error::{Error, SendError, SendToError},
    frame::{HEAD, Lane, PAYLOAD_HEAD, Payload},
    limits::queue::OVERHEAD,
    peer::{Peer, channel::CLASS},
    shared::{
        address_table::UnreachableAddr,
        inner::{EndpointInner, MAX_EVENTS},
    },
};

/// Messages to addresses.
impl Endpoint {
    /// Queues a message for the node at an address, whichever admitted node that is. Never waits.
    ///
    /// The message leaves over a conn that was dialled to this address, or that came from it. Without one,
    /// the endpoint dials the address, and retries as [`Config::retry`] says. The message has
    /// [`Class::Gossip`](crate::Class::Gossip): it arrives at most once, and displaces the oldest ones if the queue is full.
    /// [`wait_for_room`](Self::wait_for_room) avoids that. `Ok` does not mean that it arrives:
    /// [`snapshot`](Self::snapshot) counts what is dropped, and
    /// [`unreachable_addrs`](Self::unreachable_addrs) reports failed dials.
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
        self.inner.send_to(addr, message.into())
    }

    /// Waits until little is queued for an address, at most a mebibyte, and nothing has been queued for long.
    ///
    /// A task that calls this right before each [`send_to`](Self::send_to) sends as fast as the link carries, and
    /// displaces no queued message. The wait also ends when the queue is dropped, or the endpoint is closed.
    ///
    /// It does not wait for the receiving program, whose inbox drops the oldest messages when it is full. A
    /// [`transfer`](Self::transfer) does.
    ///
    /// # Cancel safety
    /// Dropping the future changes nothing.
    pub async fn wait_for_room(&self, addr: &Addr) {
        while let Some(peer) = self.inner.peer_without_room(addr) {
            tokio::select! {
                biased;
                () = self.inner.tasks.closed() => return,
                () = peer.outbox.wait_for_addressed_room() => (),
            }
        }
    }

    /// Subscribes to the addresses that [`send_to`](Self::send_to) could not reach, from now on. An address
    /// is reported each time that its messages are dropped. A slow subscriber loses the oldest events, and
    /// gets their number.
    ///
    /// A silent host is reported only after all attempts have timed out, by default after more than 10 s. So
    /// this does not replace the timeout of a probe.
    pub fn unreachable_addrs(&self) -> broadcast::Receiver<UnreachableAddr> {
        self.inner.unreachable_addrs.get_or_init(|| broadcast::Sender::new(MAX_EVENTS)).subscribe()
    }
}

impl EndpointInner {
    fn send_to(&self, addr: &Addr, message: Bytes) -> Result<(), SendToError> {
        self.shared.check_open()?;
        if !addr.options().is_empty() {
            return self.send_to(&self.registry.addr_for_peers(addr), message);
        }
        // With the lock, the queue does not move to another peer before the message is in it.
        if let Some((peer, lane)) = self.address_table.read().claim(addr) {
            return self.queue_addressed(peer, lane, message);
        }
        if let Some(node) = node_of(addr) {
            // This message must not move to another node with the address of a channel.
            let peer = self.carrier(node, Delivery::Stream).ok_or(SendError::UnknownPeer)?;
            return Ok(self.shared.queue(&peer, Lane::Heavy, CLASS, message.len(), |outbox| {
                outbox.push(Lane::Heavy, Payload::message(CLASS, message))
            })?);
        }
        let transport = self.transport(addr)?;
        self.check_length(message.len(), transport.caps())?;
        transport.check_addr(addr, AddrUse::DialReceived).map_err(Error::from)?;

        let mut table = self.address_table.write();
        if let Some((peer, lane)) = table.claim(addr) {
            return self.queue_addressed(peer, lane, message);
        }
        let limit = self.config.max_peers;
        let peer = self.new_channel(addr).map_err(|_| SendToError::TooManyAddresses { limit })?;
        table.insert(addr.clone(), &peer, None, None);
        self.queue_addressed(&peer, Lane::Heavy, message)
    }

    fn queue_addressed(
        &self,
        peer: &Arc<Peer>,
        lane: Lane,
        message: Bytes,
    ) -> Result<(), SendToError> {
        let len = message.len();
        if len > peer.max_message() && !peer.with_routes(|routes| routes.has(Delivery::Stream)) {
            let max = peer.max_message().min(self.shared.max_message_to(peer, len));
            return Err(SendError::TooLarge { len, max }.into());
        }
        Ok(self.shared.queue(peer, lane, CLASS, len, |outbox| {
            outbox.push_addressed(lane, message, self.config.timeouts.read)
        })?)
    }

    fn peer_without_room(&self, addr: &Addr) -> Option<Arc<Peer>> {
        if !addr.options().is_empty() {
            return self.peer_without_room(&self.registry.addr_for_peers(addr));
        }
        let peer = self.address_table.read().find(addr).map(|(peer, _)| peer.clone());
        peer.or_else(|| self.carrier(node_of(addr)?, Delivery::Stream))
            .filter(|peer| !peer.outbox.has_addressed_room())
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

const NODE_SCHEME: &str = "node";
