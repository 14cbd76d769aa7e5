//! The named protocols of a node: calls, streams and queries.

#[cfg(feature = "typed")]
use rumormill_protocol::Call;
use rumormill_protocol::{PendingCall, PendingOpen, Protocol, Protocols, Query, ServeError};
use rumormill_transport_api::NodeId;

use super::Node;

impl Node {
    /// Serves a protocol from now on. [`NodeBuilder::serve`](crate::NodeBuilder::serve) does so before
    /// the node joins, so that no member finds the protocol missing.
    ///
    /// # Errors
    /// [`ServeError`]; nothing has changed.
    pub fn serve(&self, protocol: Protocol) -> Result<(), ServeError> {
        self.protocols().serve(protocol)
    }

    /// Calls a member or this node, as in `node.call(member, Get(key)).await`. See [`Call`].
    #[cfg(feature = "typed")]
    pub fn call<C: Call>(&self, to: NodeId, request: C) -> PendingCall<C::Reply, C::Error> {
        self.protocols().call(to, request)
    }

    /// Calls the protocol `name` of a member or of this node with bytes.
    pub fn call_bytes(&self, to: NodeId, name: &str, request: impl AsRef<[u8]>) -> PendingCall {
        self.protocols().call_bytes(to, name, request)
    }

    /// Makes the same call to many nodes, and yields the result of each.
    #[cfg(feature = "typed")]
    pub fn query<C: Call>(
        &self,
        nodes: impl IntoIterator<Item = NodeId>,
        request: C,
    ) -> Query<C::Reply, C::Error> {
        self.protocols().query(nodes, request)
    }

    /// Calls the protocol `name` of many nodes with the same bytes, and yields the result of each.
    pub fn query_bytes(
        &self,
        nodes: impl IntoIterator<Item = NodeId>,
        name: &str,
        request: impl AsRef<[u8]>,
    ) -> Query {
        self.protocols().query_bytes(nodes, name, request)
    }

    /// Opens a stream of bytes to the protocol `name` of a member or of this node.
    pub fn open(&self, to: NodeId, name: &str) -> PendingOpen {
        self.protocols().open(to, name)
    }

    /// The protocols of the node. A handler that makes calls keeps a clone of this in its state, since a
    /// clone of the `Node` would keep the node running until it leaves.
    pub fn protocols(&self) -> &Protocols {
        &self.0.protocols
    }
}
