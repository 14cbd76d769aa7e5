//! The other members that hold a shared value, at one moment. Pure.
//!
//! A member that holds a value has a key for it in its state.

use rumormill_transport_api::NodeId;

use crate::{
    ring::{Hop, Ring},
    view::{Member, View},
};

pub(super) struct Holders {
    pub(super) ring: Ring,
    /// By id.
    pub(super) peers: Vec<Peer>,
    view: View,
}

/// One start of another holder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Peer {
    pub(super) node: NodeId,
    pub(super) epoch: u64,
}

impl Holders {
    pub(super) fn new(own: NodeId, view: View, key: &str) -> Self {
        let peer = |member: &Member| {
            member.summary.as_ref()?.get(key)?;
            Some(Peer { node: member.id(), epoch: member.epoch() })
        };
        let peers: Vec<_> =
            view.iter().filter(|member| !member.is_local()).filter_map(peer).collect();
        Self { ring: Ring::new(own, peers.iter().map(|peer| peer.node)), peers, view }
    }

    pub(super) fn get(&self, node: NodeId) -> Option<Peer> {
        let index = self.peers.binary_search_by_key(&node, |peer| peer.node).ok()?;
        Some(self.peers[index])
    }

    pub(super) fn hops(&self, bound: NodeId) -> Vec<Hop> {
        self.ring.hops(bound, &self.view)
    }

    /// Returns the holders to which this node pushes its own changes, and so has conns. Those under
    /// suspicion come last.
    pub(super) fn children(&self, own: NodeId) -> Vec<Peer> {
        let mut children = self.ring.children(own);
        children.sort_by_key(|(child, _)| self.view.get(*child).is_some_and(Member::is_suspected));
        children.into_iter().filter_map(|(child, _)| self.get(child)).collect()
    }
}

/// The value of a holder's key. Version 0.12 needs it not to be empty.
pub(super) const HELD: &[u8] = &[1];
