//! The owners of all partitions at one moment. Pure.

use std::{fmt, sync::Arc};

use bytes::Buf;
use rumormill_transport_api::NodeId;

use crate::{
    placement::{Candidate, Placement, partition_of},
    view::View,
};

/// The owners of all keys, as this node saw them at one moment. It never changes, and is cheap to clone.
#[derive(Clone)]
pub struct Ownership(Arc<Table>);

/// Two ownerships, and what differs for this node.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct OwnershipChange {
    /// The ownership before. At the first change, it has no owners.
    pub old: Ownership,
    /// The present ownership.
    pub new: Ownership,
}

struct Table {
    own: NodeId,
    partitions: u32,
    replicas: usize,
    /// `replicas` owners for each partition.
    owners: Vec<NodeId>,
    candidates: Vec<Candidate>,
    fingerprint: u64,
}

impl Ownership {
    /// Computes the owners among the members of a view, at once. [`Owners`](crate::Owners) does so
    /// whenever the members have changed and settled.
    pub fn of(view: &View, placement: &Placement, own: NodeId) -> Self {
        Self::among(placement.candidates(view), placement, own)
    }

    /// Returns the first owner of a key; `None` if there are too few candidates, or none yet.
    pub fn owner(&self, key: impl AsRef<[u8]>) -> Option<NodeId> {
        self.owners(key).first().copied()
    }

    /// Returns all owners of a key, the first one first.
    pub fn owners(&self, key: impl AsRef<[u8]>) -> &[NodeId] {
        self.partition_owners(self.partition(key))
    }

    /// Whether this node is one of the owners of a key.
    pub fn is_mine(&self, key: impl AsRef<[u8]>) -> bool {
        self.has(self.partition(key))
    }

    /// Returns the partition of a key, which does not depend on the members.
    pub fn partition(&self, key: impl AsRef<[u8]>) -> u32 {
        partition_of(key.as_ref(), self.0.partitions)
    }

    /// The number of partitions, which are numbered from 0.
    pub fn partitions(&self) -> u32 {
        self.0.partitions
    }

    /// Returns all owners of a partition, the first one first; none if there is no such partition.
    #[inline]
    pub fn partition_owners(&self, partition: u32) -> &[NodeId] {
        let Table { replicas, owners, .. } = &*self.0;
        let rest = owners.get((partition as usize).saturating_mul(*replicas)..);
        rest.and_then(|rest| rest.get(..*replicas)).unwrap_or_default()
    }

    /// Returns the partitions of which this node is an owner.
    pub fn my_partitions(&self) -> impl Iterator<Item = u32> {
        (0..self.partitions()).filter(|partition| self.has(*partition))
    }

    /// Returns the candidates, by id.
    pub fn members(&self) -> impl ExactSizeIterator<Item = NodeId> {
        self.0.candidates.iter().map(|candidate| candidate.node)
    }

    /// A hash of all owners. Two nodes with the same fingerprint agree on each key, so a request can carry
    /// it to find out whether its receiver has another view.
    pub fn fingerprint(&self) -> u64 {
        self.0.fingerprint
    }

    pub(crate) fn among(candidates: Vec<Candidate>, placement: &Placement, own: NodeId) -> Self {
        let owners = placement.assign(&candidates);
        let partitions = placement.partitions;
        let mut hasher = blake3::Hasher::new();
        hasher.update(&partitions.to_be_bytes());
        owners.iter().for_each(|owner| _ = hasher.update(&owner.0));
        let fingerprint = hasher.finalize().as_bytes().as_slice().get_u64();
        let replicas = owners.len() / partitions as usize;
        Self(Arc::new(Table { own, partitions, replicas, owners, candidates, fingerprint }))
    }

    pub(crate) fn candidates(&self) -> &[Candidate] {
        &self.0.candidates
    }

    pub(crate) fn has(&self, partition: u32) -> bool {
        self.partition_owners(partition).contains(&self.0.own)
    }

    fn epoch(&self, node: NodeId) -> Option<u64> {
        let index =
            self.0.candidates.binary_search_by_key(&node, |candidate| candidate.node).ok()?;
        Some(self.0.candidates[index].epoch)
    }
}

impl fmt::Debug for Ownership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Ownership")
            .field("members", &self.0.candidates.len())
            .field("partitions", &self.0.partitions)
            .field("fingerprint", &self.0.fingerprint)
            .finish()
    }
}

impl OwnershipChange {
    /// Returns the partitions that this node owns now, and did not before.
    pub fn gained(&self) -> impl Iterator<Item = u32> {
        self.new.my_partitions().filter(|partition| !self.old.has(*partition))
    }

    /// Returns the partitions that this node has owned, and does not any more.
    pub fn lost(&self) -> impl Iterator<Item = u32> {
        self.old.my_partitions().filter(|partition| !self.new.has(*partition))
    }

    /// Returns the owners of a partition that may lack its data: they are new to it, or have restarted.
    pub fn new_owners(&self, partition: u32) -> impl Iterator<Item = NodeId> {
        let owners = self.new.partition_owners(partition).iter().copied();
        owners.filter(move |owner| {
            !self.old.partition_owners(partition).contains(owner)
                || self.old.epoch(*owner) != self.new.epoch(*owner)
        })
    }
}
