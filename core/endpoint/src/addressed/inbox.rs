//! Received messages with an address to reply to.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use rumormill_transport_api::{Addr, AddrUse, Delivery, NodeId, Transport};

use super::addr_of;
use crate::{
    endpoint::Inboxes, frame::message_batch::Message, link::Link, shared::inner::EndpointInner,
};

/// The received messages of an endpoint that was started by its [builder](crate::Endpoint::builder).
///
/// It has the messages of all classes, the most urgent first. A program that answers
/// [requests](crate::Endpoint::request) takes the inboxes of [`Endpoint::start`](crate::Endpoint::start)
/// instead.
#[derive(Debug)]
pub struct AddressedInbox {
    inboxes: Inboxes,
    /// An inbox must not keep the sockets of the transports open.
    endpoint: Weak<EndpointInner>,
    /// The remote address of the last message, its conn and its reply address. Most messages come in runs.
    last: Option<(Arc<Addr>, Weak<Link>, Addr)>,
}

/// A received message, the node that has verifiably sent it, and an address to reply to.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct AddressedMessage {
    /// The node that has sent it.
    pub from: NodeId,
    /// Where [`send_to`](crate::Endpoint::send_to) reaches the sender while it is connected, even if it
    /// does not listen. Other nodes cannot use this address.
    ///
    /// It is the remote address of the conn, so its port need not be that of a listener. If that does not
    /// tell senders apart, as over Unix sockets, or if the sender is by now connected only from another
    /// address, it is `node://` and the sender's id.
    pub reply_to: Addr,
    /// The contents. They may share memory with other messages: copy them to keep them for long.
    pub bytes: Bytes,
}

impl AddressedInbox {
    pub(crate) fn new(inboxes: Inboxes, endpoint: &Arc<EndpointInner>) -> Self {
        Self { inboxes, endpoint: Arc::downgrade(endpoint), last: None }
    }

    /// Waits for a message. Returns `None` if the endpoint is closed and all messages were taken.
    ///
    /// Cancel-safe: a message leaves the queue in the poll that returns it.
    pub async fn recv(&mut self) -> Option<AddressedMessage> {
        let Inboxes { control, gossip, bulk } = &mut self.inboxes;
        let message = tokio::select! {
            biased;
            Some(message) = control.recv() => message,
            Some(message) = gossip.recv() => message,
            Some(message) = bulk.recv() => message,
            else => return None,
        };
        Some(self.with_reply_addr(message))
    }

    fn with_reply_addr(&mut self, Message { from, via, bytes, .. }: Message) -> AddressedMessage {
        self.last.take_if(|(last, link, _)| !Arc::ptr_eq(last, &via) || link.strong_count() == 0);
        let (.., reply_to) = self.last.get_or_insert_with(|| {
            let found =
                self.endpoint.upgrade().and_then(|endpoint| endpoint.reply_addr(from, &via));
            let (link, addr) = found.unwrap_or_else(|| (Weak::new(), addr_of(from)));
            (via, link, addr)
        });
        AddressedMessage { from, reply_to: reply_to.clone(), bytes }
    }
}

impl EndpointInner {
    /// Returns the conn of `node` that has the remote address `via`, and an address that leads back over it.
    /// That is `via` itself, unless it does not tell this node from others.
    fn reply_addr(&self, node: NodeId, via: &Addr) -> Option<(Weak<Link>, Addr)> {
        // Most senders are known, and need neither a new address nor the write lock.
        if let Some(link) = self.address_table.read().link_of(node, via) {
            return Some((link, via.clone()));
        }
        let addr = via.for_peers();
        let transport = self.transport(&addr).ok()?;
        let peers = self.peers_of(node);
        let mut table = self.address_table.write();
        let holder = table.connected_at(&addr).map(|peer| peer.node());
        // The dialers of a Unix socket have no address, and those behind a proxy may share one.
        let is_distinct = holder.map_or_else(
            || transport.check_addr(&addr, AddrUse::DialReceived).is_ok(),
            |holder| holder == node,
        );
        let conns = peers.iter().filter_map(|peer| Some((peer, peer.conn_to(via)?)));
        let Some((peer, link)) = conns.max_by_key(|(_, link)| link.since()) else {
            // The node may have moved while its message was in the inbox.
            let has_moved = holder.is_none() && peers.iter().any(|peer| peer.is_connected());
            return (is_distinct && !has_moved).then(|| (Weak::new(), addr));
        };
        let addr = if is_distinct { addr } else { addr_of(node) };
        // The queue of a channel goes to the next node at its address, which a message for an id must not.
        if holder != Some(node) && (is_distinct || peer.address().is_none()) {
            // Nothing listens at the port from which a stream was dialled, so its successor takes the replies.
            let is_accepted_stream =
                link.route().is_none() && transport.caps().delivery == Delivery::Stream;
            let session = peer.live_session().filter(|_| is_accepted_stream || peer.id.is_main());
            table.insert(addr.clone(), peer, Some(&link), session);
        }
        Some((Arc::downgrade(&link), addr))
    }
}
