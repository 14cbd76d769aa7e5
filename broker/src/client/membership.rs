//! How a client acts for a member of a cluster.

use std::fmt::Debug;

use rumormill_identity::SIGNATURE_LEN;
use rumormill_primitives::task::BoxFuture;
use rumormill_transport_api::{Addr, NodeId};

use crate::wire::NONCE;

/// A node that tells a client where the brokers of its cluster are, and proves its key for it.
pub trait Membership: Debug + Send + Sync {
    /// Returns the current brokers.
    fn find(&self) -> BoxFuture<'_, ClusterBrokers>;

    /// Signs the [`proof_digest`](crate::proof_digest) for the nonces of the client and of a broker.
    fn sign(
        &self,
        broker: NodeId,
        nonces: [[u8; NONCE]; 2],
    ) -> BoxFuture<'_, Option<[u8; SIGNATURE_LEN]>>;
}

/// The brokers that a node knows.
// Complete: only the crates of one release use it.
#[derive(Clone, Debug, Default)]
pub struct ClusterBrokers {
    /// The id of the node, if it signs for the client.
    pub member: Option<NodeId>,
    /// The id and an address of each broker, in the order in which they are tried.
    pub brokers: Vec<(NodeId, Addr)>,
}
