//! Passes on the messages of the crates above that share the conns of gossip, where a call would first have to dial
//! a stream of its own.
//!
//! - `rumormill-node` looks for the cluster. Its messages take the stream of the state exchanges, so the reply to a
//!   question that is sent before a join arrives before the members do.
//! - `rumormill-state` spreads short states, and compares those of two members.

use std::sync::OnceLock;

use bytes::Bytes;
use rumormill_endpoint::{Message, flow::Flow};
use rumormill_transport_api::NodeId;
use tracing::debug;

use super::Gossip;

/// The first byte of a message about the states of members, which no other message has.
#[doc(hidden)]
pub const STATE_FORMAT: u8 = b'M';

/// Where the driver passes these messages. Gossip without a node around it drops them.
#[derive(Default)]
pub(super) struct Handlers {
    search: OnceLock<Handler>,
    state: OnceLock<Handler>,
}

/// Gets the sender and the message behind its first byte. The driver calls it, so it must not wait.
type Handler = Box<dyn Fn(NodeId, &[u8]) + Send + Sync>;

impl Handlers {
    /// Takes a message if it is for a handler; returns any other one.
    pub(super) fn take(&self, message: Message) -> Option<Message> {
        let (handler, body) = match &message.bytes[..] {
            [SEARCH_FORMAT, body @ ..] => (&self.search, body),
            [STATE_FORMAT, body @ ..] => (&self.state, body),
            _ => return Some(message),
        };
        handler.get().into_iter().for_each(|handler| handler(message.from, body));
        None
    }
}

#[doc(hidden)]
impl Gossip {
    /// Sets what receives the messages of searches. Only the first call has an effect.
    pub fn set_search_handler(&self, handler: Handler) {
        self.handlers.search.get_or_init(|| handler);
    }

    /// Sets what receives the messages that begin with [`STATE_FORMAT`]. Only the first call has an effect.
    pub fn set_state_handler(&self, handler: Handler) {
        self.handlers.state.get_or_init(|| handler);
    }

    /// Queues a message of a search, which may be lost.
    pub fn send_search(&self, to: NodeId, body: &[u8]) {
        let bytes = Bytes::from([&[SEARCH_FORMAT], body].concat());
        if let Err(error) = self.endpoint.send_in_flow(to, Flow::DEFAULT, bytes, None) {
            debug!(%to, %error, "a message of the search for the cluster was not sent");
        }
    }
}

/// The first byte of a message of a search, which no other message has.
const SEARCH_FORMAT: u8 = b'S';
