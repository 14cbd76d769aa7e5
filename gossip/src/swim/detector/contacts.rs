//! The members that a new node has exchanged packets with.
//!
//! The first packet to a member costs a handshake. Nodes that start together have much to gossip, and
//! would all shake hands with all neighbors within two seconds, which starves them and their seed. So a new
//! node gossips with its contacts, while its probes add the other neighbors one by one.

use std::collections::VecDeque;

use rand::{Rng, seq::IndexedRandom};
use rumormill_transport_api::NodeId;

use crate::swim::detector::neighbors::MAX_NEIGHBORS;

/// The latest contacts, the oldest first. Beyond [`MAX_NEIGHBORS`], the oldest gives way.
#[derive(Debug, Default)]
pub(crate) struct Contacts(VecDeque<NodeId>);

/// Up to how many other members the handshakes with all of them do no harm.
pub(crate) const FEW_MEMBERS: usize = 16;

impl Contacts {
    pub(crate) fn add(&mut self, node: NodeId) {
        if !self.0.contains(&node) {
            if self.0.len() == MAX_NEIGHBORS {
                self.0.pop_front();
            }
            self.0.push_back(node);
        }
    }

    /// Returns as many live contacts as are `wanted`. Those become contacts only if there are too few.
    pub(crate) fn choose(
        &mut self,
        wanted: Vec<NodeId>,
        is_live: impl Fn(NodeId) -> bool,
        rng: &mut impl Rng,
    ) -> Vec<NodeId> {
        self.0.retain(|node| is_live(*node));
        for node in &wanted {
            if self.0.len() <= wanted.len() {
                self.add(*node);
            }
        }
        self.0.make_contiguous().sample(rng, wanted.len()).copied().collect()
    }
}
