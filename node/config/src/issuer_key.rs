//! A key that signs the tickets of a cluster.

use std::collections::BTreeSet;

use bytes::Bytes;
use rumormill_endpoint::{Revocations, Ticket, seal::Cluster};
use rumormill_identity::SecretKey;
use rumormill_transport_api::NodeId;

/// A key that signs tickets, and its cluster.
#[derive(Clone, Debug)]
pub struct IssuerKey {
    key: SecretKey,
    cluster: Cluster,
}

impl IssuerKey {
    /// Creates the issuer of a cluster.
    pub fn new(key: SecretKey, cluster: &str) -> Self {
        Self { key, cluster: Cluster::named(cluster) }
    }

    /// Returns the key that signs.
    pub fn key(&self) -> &SecretKey {
        &self.key
    }

    /// Returns the id by which members know the issuer.
    pub fn id(&self) -> NodeId {
        self.key.node()
    }

    /// Returns a ticket whose serial follows from the node's id. So a node has one serial, however often
    /// it gets a ticket, and one revocation ends them all.
    pub fn ticket_for(node: NodeId, name: &str, not_after: u64) -> Ticket {
        Ticket { node, name: name.into(), not_after, serial: Ticket::serial_of(node) }
    }

    /// Returns a ticket in place of an expired one that this key has signed. It has the same serial, so a
    /// revocation still applies. It is due at once, so the usual renewal notes and saves its successor.
    pub fn replace_expired(&self, signed: &[u8], now: u64, lifetime: u64) -> Option<Bytes> {
        let (ticket, _) = Ticket::unverified(signed).ok()?;
        // Ed25519 signs the same contents with the same bytes.
        let is_replaced = ticket.not_after < now && self.sign(&ticket) == signed;
        is_replaced.then(|| self.sign(&Ticket { not_after: now + lifetime / 2, ..ticket }))
    }

    /// Returns the signed list of revocations with this version.
    pub fn revoke(&self, version: u64, serials: &BTreeSet<u64>) -> Bytes {
        let list = Revocations { issuer: self.id(), version, serials: serials.clone() };
        list.sign(&self.cluster, &self.key)
    }

    /// Returns the signed form of a ticket.
    pub fn sign(&self, ticket: &Ticket) -> Bytes {
        ticket.sign(&self.cluster, &self.key)
    }
}
