//! Keys and ids of the hosts of a network.

use std::{collections::HashMap, sync::OnceLock};

use rumormill_gossip::{Signer, TestSigner};
use rumormill_identity::SecretKey;
use rumormill_transport_api::NodeId;

/// The maximum number of hosts in a network.
pub const MAX_HOSTS: usize = 1024;

/// How hosts sign their records.
#[derive(Clone, Copy, Debug)]
pub enum SignerKind {
    /// Ed25519.
    Ed25519,
    /// With a hash that is as long as a signature.
    Test,
}

impl SignerKind {
    pub(super) fn signer(self, at: usize) -> Box<dyn Signer> {
        match self {
            Self::Ed25519 => Box::new(key(at)),
            Self::Test => Box::new(TestSigner(id(at))),
        }
    }
}

fn key(at: usize) -> SecretKey {
    SecretKey::from_bytes(blake3::hash(&at.to_be_bytes()).as_bytes())
}

/// Returns the id of a host.
///
/// # Panics
/// If `at` is not below [`MAX_HOSTS`].
pub fn id(at: usize) -> NodeId {
    static IDS: OnceLock<Vec<NodeId>> = OnceLock::new();
    IDS.get_or_init(|| (0..MAX_HOSTS).map(|at| key(at).node()).collect())[at]
}

/// Returns the host that has an id.
pub fn host_index(node: NodeId) -> Option<usize> {
    static INDEXES: OnceLock<HashMap<NodeId, usize>> = OnceLock::new();
    INDEXES.get_or_init(|| (0..MAX_HOSTS).map(|at| (id(at), at)).collect()).get(&node).copied()
}
