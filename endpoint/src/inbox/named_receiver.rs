//! The receiver of the payloads that bypass the inbox.

use bytes::Bytes;
use rumormill_transport_api::NodeId;

/// Takes the payloads of named protocols in the read loop of a conn, so it must never block.
pub trait NamedReceiver: Send + Sync {
    /// A request has arrived. Its first 8 bytes are the id for its reply.
    fn on_request(&self, from: NodeId, request: Bytes);
    /// A request of a peer that has only an invitation has arrived. By default it is ignored.
    fn on_invited_request(&self, _from: NodeId, _request: Bytes) {}
    /// A message has arrived.
    fn on_message(&self, from: NodeId, message: Bytes);
}
