//! Reads what membership knows, and chooses the receivers of packets that any member can take.
//!
//! A packet to a member without a conn costs a handshake, and one to a member that is gone costs dials. In
//! trouble there is much to send, and that work would make more acks late. So such packets take the conns that
//! work, and probes open the others, one in a period.

use rand::{Rng, seq::IndexedRandom};
use rumormill_endpoint::Restraint;
use rumormill_transport_api::NodeId;

use crate::{
    conns::Conns,
    detector::{neighbors::closest, probe::Prober},
    members::table::MemberTable,
    signed::record::Record,
    time::Time,
};

/// The members and the conns to them, for code that must not change them.
#[derive(Clone, Copy)]
pub(crate) struct Membership<'a> {
    pub(crate) own: &'a Record,
    pub(crate) table: &'a MemberTable,
    pub(crate) prober: &'a Prober,
    pub(crate) conns: &'a dyn Conns,
    /// When this process first knew a live member.
    pub(crate) member_since: Option<Time>,
}

impl Membership<'_> {
    /// Returns up to `count` random neighbors without `except`, and prefers those that are responsive.
    pub(crate) fn packet_targets(
        &self,
        count: usize,
        except: NodeId,
        rng: &mut dyn Rng,
    ) -> Vec<NodeId> {
        if !Restraint::is_large(self.table.live_count()) {
            return self.prober.random_members(count, except, rng);
        }
        let is_wanted = |node| node != except && self.conns.is_responsive(node);
        let mut targets = self.prober.random_members_where(count, is_wanted, rng);
        if targets.len() < count {
            // The same ones each time, or a node without conns would soon dial all its neighbors.
            let mut others = self.neighbors_by_distance(self.own.node);
            others.retain(|node| *node != except && !targets.contains(node));
            others.sort_by_key(|node| self.table.is_suspected(*node));
            others.truncate(count - targets.len());
            targets.append(&mut others);
        }
        targets
    }

    /// Returns the helpers for a probe of `target`. In a large cluster they are among the neighbors that are
    /// closest to it, which are the most likely to have a conn to it.
    pub(crate) fn helpers(&self, count: usize, target: NodeId, rng: &mut dyn Rng) -> Vec<NodeId> {
        if self.prober.has_only_neighbors() {
            return self.packet_targets(count, target, rng);
        }
        let mut neighbors = self.neighbors_by_distance(target);
        // A helper that has failed would make this node take itself for slow.
        neighbors.retain(|it| {
            *it != target && self.conns.is_responsive(*it) && !self.table.is_suspected(*it)
        });
        if neighbors.len() < count {
            return self.packet_targets(count, target, rng);
        }
        neighbors.truncate(count.saturating_mul(2));
        neighbors.sample(rng, count).copied().collect()
    }

    /// Whether only probes should dial a member. It is suspected or gone, and so many other members could be
    /// that further pings for each would starve this node.
    pub(crate) fn is_given_up(&self, node: NodeId) -> bool {
        Restraint::is_large(self.table.live_count())
            && !self.table.is_alive(node)
            && !self.conns.is_responsive(node)
    }

    fn neighbors_by_distance(&self, to: NodeId) -> Vec<NodeId> {
        closest(self.prober.neighbors().to_vec(), to, usize::MAX)
    }
}
