//! Chooses the receivers of packets that any member can take.
//!
//! A packet to a member without a conn costs a handshake, and one to a member that is gone costs dials. In
//! trouble there is much to send, and that work would make more acks late. So such packets take the conns that
//! work, and probes open the others, one in a period.

use rand::{Rng, seq::IndexedRandom};
use rumormill_transport_api::NodeId;

use crate::{
    signed::signer::Signer,
    swim::{
        Swim,
        detector::neighbors::{FEW_MEMBERS, closest},
    },
};

impl<S: Signer + ?Sized> Swim<S> {
    /// Returns up to `count` random neighbors without `except`, and prefers those that are responsive.
    pub(super) fn packet_targets(
        &self,
        count: usize,
        except: NodeId,
        rng: &mut dyn Rng,
    ) -> Vec<NodeId> {
        if self.live() <= FEW_MEMBERS {
            return self.prober.random_members(count, except, rng);
        }
        let is_wanted = |node| node != except && self.is_responsive(node);
        let mut targets = self.prober.random_members_where(count, is_wanted, rng);
        if targets.len() < count {
            // The same ones each time, or a node without conns would soon dial all its neighbors.
            let mut others = self.neighbors_by_distance(self.node());
            others.retain(|node| *node != except && !targets.contains(node));
            others.sort_by_key(|node| self.is_suspected(*node));
            others.truncate(count - targets.len());
            targets.append(&mut others);
        }
        targets
    }

    /// Returns the helpers for a probe of `target`. In a large cluster they are among the neighbors that are
    /// closest to it, which are the most likely to have a conn to it.
    pub(super) fn helpers(&self, target: NodeId, rng: &mut dyn Rng) -> Vec<NodeId> {
        let count = self.config.indirect_probes;
        if self.prober.has_only_neighbors() {
            return self.packet_targets(count, target, rng);
        }
        let mut neighbors = self.neighbors_by_distance(target);
        // A helper that has failed would make this node take itself for slow.
        neighbors.retain(|it| *it != target && self.is_responsive(*it) && !self.is_suspected(*it));
        if neighbors.len() < count {
            return self.packet_targets(count, target, rng);
        }
        neighbors.truncate(count.saturating_mul(2));
        neighbors.sample(rng, count).copied().collect()
    }

    /// Whether a packet to a member would leave at once, over a conn on which no ack is overdue.
    pub(super) fn is_responsive(&self, node: NodeId) -> bool {
        self.signer.traffic().is_none_or(|traffic| traffic.is_responsive(node))
    }

    /// Whether only probes should dial a member. It is suspected or gone, and so many other members could be
    /// that further pings for each would starve this node.
    pub(super) fn is_given_up(&self, node: NodeId) -> bool {
        self.live() > FEW_MEMBERS && !self.is_alive(node) && !self.is_responsive(node)
    }

    fn neighbors_by_distance(&self, to: NodeId) -> Vec<NodeId> {
        closest(self.prober.neighbors().to_vec(), to, usize::MAX)
    }
}
