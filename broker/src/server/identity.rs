//! What a client has proven, and the keys with which [`Trust`](super::trust::Trust) compares that.

use std::{
    collections::BTreeSet,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use rumormill_transport_api::{NodeId, PeerIdentity};

use crate::Access;

/// The members of the cluster whose node hosts a broker.
// Complete: only the crates of one release use it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterMembers {
    /// Those that are alive or suspected, with the host.
    pub live: BTreeSet<NodeId>,
    /// Those that have failed, and may come back.
    pub failed: BTreeSet<NodeId>,
    /// Those that have left, and may start again.
    pub left: BTreeSet<NodeId>,
    /// Whether the host has not joined yet, so that any node may be a member.
    pub is_joining: bool,
}

/// The keys that the operator has named for the whole broker.
#[derive(Default)]
pub(crate) struct TrustedKeys {
    /// The keys in all files of accounts. `None` if the broker has no accounts.
    pub(crate) accounts: Option<BTreeSet<NodeId>>,
    /// `None` if no node hosts the broker.
    pub(crate) members: Option<ClusterMembers>,
}

/// What a client has proven.
#[derive(Debug, Default)]
pub(crate) struct Identity {
    pub(crate) proofs: Arc<[PeerIdentity]>,
    pub(super) is_trusted: AtomicBool,
}

impl Identity {
    pub(crate) fn trusted(proof: PeerIdentity) -> Self {
        Self { proofs: [proof].into(), is_trusted: true.into() }
    }

    pub(crate) fn is_trusted(&self) -> bool {
        self.is_trusted.load(Relaxed)
    }

    pub(crate) fn is_in(&self, access: &Access) -> bool {
        access.admits_client(&self.proofs, self.is_trusted())
    }

    pub(super) fn has_key_in(&self, keys: &BTreeSet<NodeId>) -> bool {
        self.proofs.iter().any(|it| matches!(it, PeerIdentity::Node(key) if keys.contains(key)))
    }
}

impl Clone for Identity {
    fn clone(&self) -> Self {
        Self { proofs: self.proofs.clone(), is_trusted: self.is_trusted().into() }
    }
}
