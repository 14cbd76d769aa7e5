//! Signing and verifying, within one cluster.

use blake3::Hasher;
use bytes::Bytes;
use rumormill_identity::{PublicKey, Purpose, SIGNATURE_LEN, SecretKey};
use rumormill_transport_api::NodeId;

use crate::time::Time;

/// Signs for one node, verifies the signatures of all nodes, and decides which nodes may be
/// members.
///
/// It is a trait so that simulations can run many nodes without the cost of elliptic curves. All
/// implementations make signatures of the same length.
pub trait Signer {
    /// The node that it signs for.
    fn node(&self) -> NodeId;

    /// Signs a digest, for this purpose and no other.
    fn sign(&self, purpose: Purpose, digest: &[u8; 32]) -> [u8; SIGNATURE_LEN];

    /// Whether `node` has signed this digest for this purpose. By default, the node id is the
    /// public key.
    fn verifies(
        &self,
        node: NodeId,
        purpose: Purpose,
        digest: &[u8; 32],
        signature: &[u8; SIGNATURE_LEN],
    ) -> bool {
        PublicKey::of(node).is_some_and(|key| key.verifies(purpose, digest, signature))
    }

    /// Whether `node`, which presents `ticket`, may be a member. This is called before any of its
    /// data enters a table. By default, all nodes may.
    fn admits(&self, _node: NodeId, _ticket: &[u8]) -> Grant {
        Grant::Member
    }

    /// The system time in seconds since 1970, which dates a record that is signed or checked at
    /// `now`. By default it is that of `now`.
    fn unix_seconds(&self, now: Time) -> u64 {
        now.seconds()
    }

    /// The ticket of this node; empty by default.
    fn ticket(&self) -> Bytes {
        Bytes::new()
    }
}

/// Whether a node may be a member.
// Complete: only our own crates use it, and they match or build all of it.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Grant {
    /// It may be a member.
    Member,
    /// It may, and this name belongs to it, even if others claim it.
    Named(Box<str>),
    /// It may not.
    None,
}

impl Signer for SecretKey {
    fn node(&self) -> NodeId {
        Self::node(self)
    }

    fn sign(&self, purpose: Purpose, digest: &[u8; 32]) -> [u8; SIGNATURE_LEN] {
        Self::sign(self, purpose, digest)
    }
}

impl<S: Signer + ?Sized> Signer for Box<S> {
    fn node(&self) -> NodeId {
        (**self).node()
    }

    fn sign(&self, purpose: Purpose, digest: &[u8; 32]) -> [u8; SIGNATURE_LEN] {
        (**self).sign(purpose, digest)
    }

    fn verifies(
        &self,
        node: NodeId,
        purpose: Purpose,
        digest: &[u8; 32],
        signature: &[u8; SIGNATURE_LEN],
    ) -> bool {
        (**self).verifies(node, purpose, digest, signature)
    }

    fn admits(&self, node: NodeId, ticket: &[u8]) -> Grant {
        (**self).admits(node, ticket)
    }

    fn unix_seconds(&self, now: Time) -> u64 {
        (**self).unix_seconds(now)
    }

    fn ticket(&self) -> Bytes {
        (**self).ticket()
    }
}

/// A signer for simulations. Its signatures can be forged: they are hashes of the signed digest and
/// the node id.
// Complete: only our own crates use it, and they match or build all of it.
#[derive(Clone, Copy, Debug)]
pub struct TestSigner(pub NodeId);

impl Signer for TestSigner {
    fn node(&self) -> NodeId {
        self.0
    }

    fn sign(&self, purpose: Purpose, digest: &[u8; 32]) -> [u8; SIGNATURE_LEN] {
        test_signature(self.0, purpose, digest)
    }

    fn verifies(
        &self,
        node: NodeId,
        purpose: Purpose,
        digest: &[u8; 32],
        signature: &[u8; SIGNATURE_LEN],
    ) -> bool {
        test_signature(node, purpose, digest) == *signature
    }
}

fn test_signature(node: NodeId, purpose: Purpose, digest: &[u8; 32]) -> [u8; SIGNATURE_LEN] {
    let mut hasher = Hasher::new_keyed(&node.0);
    hasher.update(&[purpose as u8]).update(digest);
    let mut signature = [0; SIGNATURE_LEN];
    hasher.finalize_xof().fill(&mut signature);
    signature
}

/// A signer within one cluster. Its signatures are invalid in other clusters.
#[derive(Debug)]
pub(crate) struct ClusterSigner<S: ?Sized> {
    key: [u8; 32],
    signer: S,
}

impl<S: Signer + ?Sized> ClusterSigner<S> {
    pub(crate) fn new(signer: S, cluster: &str) -> Self
    where
        S: Sized,
    {
        Self { signer, key: blake3::derive_key("rumormill 1 gossip", cluster.as_bytes()) }
    }

    pub(crate) fn node(&self) -> NodeId {
        self.signer.node()
    }

    pub(crate) fn sign(&self, purpose: Purpose, bytes: &[u8]) -> [u8; SIGNATURE_LEN] {
        self.signer.sign(purpose, &self.digest(bytes))
    }

    pub(crate) fn verifies(
        &self,
        node: NodeId,
        purpose: Purpose,
        bytes: &[u8],
        signature: &[u8; SIGNATURE_LEN],
    ) -> bool {
        self.signer.verifies(node, purpose, &self.digest(bytes), signature)
    }

    pub(crate) fn admits(&self, node: NodeId, ticket: &[u8]) -> Grant {
        self.signer.admits(node, ticket)
    }

    pub(crate) fn unix_seconds(&self, now: Time) -> u64 {
        self.signer.unix_seconds(now)
    }

    pub(crate) fn ticket(&self) -> Bytes {
        self.signer.ticket()
    }

    fn digest(&self, bytes: &[u8]) -> [u8; 32] {
        *blake3::keyed_hash(&self.key, bytes).as_bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(one: impl Signer, other: impl Signer) {
        let (node, stranger) = (one.node(), other.node());
        let one = ClusterSigner::new(one, "test");
        let signature = one.sign(Purpose::Record, b"a");
        assert!(one.verifies(node, Purpose::Record, b"a", &signature));
        assert!(!one.verifies(node, Purpose::Record, b"b", &signature));
        assert!(!one.verifies(node, Purpose::Accusation, b"a", &signature));
        assert!(!one.verifies(stranger, Purpose::Record, b"a", &signature));
        let elsewhere = ClusterSigner::new(other, "elsewhere");
        assert!(!elsewhere.verifies(node, Purpose::Record, b"a", &signature));
    }

    #[test]
    fn a_signature_is_valid_for_one_node_purpose_and_cluster_only() {
        check(SecretKey::from_bytes(&[1; 32]), SecretKey::from_bytes(&[2; 32]));
        check(TestSigner(NodeId([1; 32])), TestSigner(NodeId([2; 32])));
    }
}
