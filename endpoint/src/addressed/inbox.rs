//! Received messages with an address to reply to.

use std::sync::{Arc, Weak};

use bytes::Bytes;
use rumormill_transport_api::{Addr, NodeId};

use super::addr_of;
use crate::{
    endpoint::{Inboxes, inner::EndpointInner},
    inbox::message_batch::Message,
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
        Self { inboxes, endpoint: Arc::downgrade(endpoint) }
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

    fn with_reply_addr(&self, Message { from, via, bytes, .. }: Message) -> AddressedMessage {
        let reply_to = match self.endpoint.upgrade() {
            Some(endpoint) => endpoint.reply_addr(from, &via),
            None => addr_of(from),
        };
        AddressedMessage { from, reply_to, bytes }
    }
}
