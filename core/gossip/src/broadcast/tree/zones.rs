//! A ring for each zone, so that a batch crosses into each other zone once.
//!
//! The origin gives the whole ring of a zone to the first member of it, and forwards within a zone go only
//! to members of that zone. Positions and bounds are those of the ring of all members.

use std::collections::BTreeMap;

use rumormill_transport_api::NodeId;

use crate::{
    broadcast::tree::ring::Ring,
    encoding::{Zone, unpack_zone},
    signed::record::Record,
};

/// The rings of the zones as one node sees them. They are computed when a batch needs them.
#[derive(Debug)]
pub(crate) struct Zones {
    own: NodeId,
    /// The digest of the table from which they were computed.
    digest: Option<u64>,
    /// The live members. No ring is without a member.
    rings: BTreeMap<Zone, Ring>,
}

/// The members that a forward is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Scope {
    All,
    Zone(Zone),
}

/// The zones of a cluster, at most. An origin sends a copy to each, so with more it ignores them.
const MAX_ZONES: usize = 16;

impl Zones {
    pub(crate) fn new(own: NodeId) -> Self {
        Self { own, digest: None, rings: BTreeMap::new() }
    }

    pub(crate) fn ring(&self, zone: Zone) -> Option<&Ring> {
        self.rings.get(&zone)
    }

    /// The zones besides `own`; none if there are too many.
    pub(crate) fn others(&self, own: Zone) -> Vec<Zone> {
        let others: Vec<Zone> = self.rings.keys().copied().filter(|zone| *zone != own).collect();
        if others.len() < MAX_ZONES { others } else { Vec::new() }
    }

    /// Computes the rings again if the live members, of which `digest` is the sum, have changed.
    pub(crate) fn refresh<'a>(&mut self, digest: u64, live: impl Iterator<Item = &'a Record>) {
        if self.digest.replace(digest) == Some(digest) {
            return;
        }
        let mut members: BTreeMap<Zone, Vec<NodeId>> = BTreeMap::new();
        for record in live {
            members.entry(unpack_zone(&record.addresses)).or_default().push(record.node);
        }
        self.rings.retain(|zone, _| members.contains_key(zone));
        for (zone, members) in members {
            self.rings.entry(zone).or_insert_with(|| Ring::new(self.own)).set_members(members);
        }
    }
}
