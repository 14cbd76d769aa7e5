//! Carries the messages by which a node looks for its cluster, which the crate `rumormill-node` defines.
//!
//! They take the stream of the state exchanges, so the reply to a question that is sent before a join arrives before
//! the members do. A call would first have to dial another stream.

use std::sync::OnceLock;

use bytes::Bytes;
use rumormill_endpoint::{Message, flow::Flow};
use rumormill_transport_api::NodeId;
use tracing::debug;

use crate::driver::internals::GossipInternals;

/// Where the driver passes the messages of a search. Gossip without a node around it drops them.
#[derive(Default)]
pub(super) struct SearchInbox(OnceLock<Handler>);

/// Gets the sender and the message. The driver calls it, so it must not wait.
type Handler = Box<dyn Fn(NodeId, &[u8]) + Send + Sync>;

impl SearchInbox {
    /// Takes a message if it is one of a search; returns any other one.
    pub(super) fn take(&self, message: Message) -> Option<Message> {
        let Some(body) = message.bytes.strip_prefix(&[FORMAT]) else { return Some(message) };
        self.0.get().into_iter().for_each(|handler| handler(message.from, body));
        None
    }
}

impl GossipInternals<'_> {
    /// Sets what receives the messages of searches. Only the first call has an effect.
    pub fn set_search_handler(&self, handler: Handler) {
        self.search_inbox.0.get_or_init(|| handler);
    }

    /// Queues a message of a search, which may be lost.
    pub fn send_search(&self, to: NodeId, body: &[u8]) {
        let bytes = Bytes::from([&[FORMAT], body].concat());
        if let Err(error) = self.endpoint.internals().send_in_flow(to, Flow::DEFAULT, bytes, None) {
            debug!(%to, %error, "a message of the search for the cluster was not sent");
        }
    }
}

/// The first byte, which no message of the membership or of a relay has.
const FORMAT: u8 = b'S';
