//! The members that a node probes and gossips with.
//!
//! With random targets, nearly each packet in a large cluster would go to a member without a conn, and
//! cost a handshake. So a node keeps to the [`MAX_NEIGHBORS`] members that are closest to it, by a
//! distance that is a hash of both ids. The graph of neighbors is as well connected as a random one.
//! The distance is the same from both ends, so most neighbors are mutual and share a conn, and each
//! member is probed once in a period on average. Any node can tell who the neighbors of another are.

use std::collections::VecDeque;

use rand::{
    Rng, RngExt,
    seq::{IndexedRandom, SliceRandom},
};
use rumormill_transport_api::NodeId;

use crate::signed::accusation::short_id;

/// The live members in the order of their probes, the neighbors first.
#[derive(Debug)]
pub(crate) struct ProbeOrder {
    own: NodeId,
    members: Vec<NodeId>,
    /// The index of the next member to probe.
    next: usize,
    /// Whether a round has all members, and not only the neighbors.
    pub(crate) probes_all: bool,
}

/// The latest contacts, the oldest first. Beyond [`MAX_NEIGHBORS`], the oldest gives way.
///
/// The first packet to a member costs a handshake. Nodes that start together have much to gossip, and
/// would all shake hands with all neighbors within two seconds, which starves them and their seed. So a new
/// node gossips with its contacts, while its probes add the other neighbors one by one.
#[derive(Debug, Default)]
pub(crate) struct Contacts(VecDeque<NodeId>);

/// The neighbors of a node. With `lan` each is probed at least every 63 s, so its conn stays open.
pub(crate) const MAX_NEIGHBORS: usize = 32;

/// Returns the distance of two nodes: the finalizer of SplitMix64, of both ids.
pub(crate) fn distance(one: NodeId, other: NodeId) -> u64 {
    let bits = u64::from_be_bytes(short_id(one)) ^ u64::from_be_bytes(short_id(other));
    let bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ (bits >> 31)
}

/// Returns up to `count` of `nodes`, the closest to `to` first.
pub(crate) fn closest(mut nodes: Vec<NodeId>, to: NodeId, count: usize) -> Vec<NodeId> {
    if count < nodes.len() {
        nodes.select_nth_unstable_by_key(count, |node| distance(*node, to));
        nodes.truncate(count);
    }
    nodes.sort_by_key(|node| distance(*node, to));
    nodes
}

impl ProbeOrder {
    pub(crate) fn new(own: NodeId) -> Self {
        Self { own, members: Vec::new(), next: 0, probes_all: false }
    }

    pub(crate) fn members(&self) -> &[NodeId] {
        &self.members
    }

    pub(crate) fn neighbors(&self) -> &[NodeId] {
        &self.members[..self.members.len().min(MAX_NEIGHBORS)]
    }

    /// Inserts a joiner at a random position of the round, or in place of a neighbor that is further.
    pub(crate) fn add(&mut self, mut node: NodeId, rng: &mut dyn Rng) {
        if self.members.len() < MAX_NEIGHBORS {
            let index = rng.random_range(0..=self.members.len());
            self.members.insert(index, node);
            self.next += usize::from(index < self.next);
            return;
        }
        let own = self.own;
        let neighbors = self.members[..MAX_NEIGHBORS].iter_mut();
        let furthest = neighbors.max_by_key(|neighbor| distance(own, **neighbor));
        if let Some(furthest) = furthest.filter(|it| distance(own, node) < distance(own, **it)) {
            std::mem::swap(furthest, &mut node);
        }
        self.members.push(node);
    }

    /// Removes a member. The closest of the others takes the place of a neighbor.
    pub(crate) fn remove(&mut self, node: NodeId) {
        let Some(index) = self.members.iter().position(|other| *other == node) else { return };
        self.members.remove(index);
        self.next -= usize::from(index < self.next);
        if index < MAX_NEIGHBORS {
            let others = MAX_NEIGHBORS - 1..self.members.len();
            let closest = others.min_by_key(|index| distance(self.own, self.members[*index]));
            closest.into_iter().for_each(|index| self.members.swap(MAX_NEIGHBORS - 1, index));
        }
    }

    /// Returns the next member of the round. Each round has a new order.
    pub(crate) fn advance(&mut self, rng: &mut dyn Rng) -> Option<NodeId> {
        let neighbors = self.neighbors().len();
        let round = if self.probes_all { self.members.len() } else { neighbors };
        if self.next >= round {
            self.members[..neighbors].shuffle(rng);
            self.members[neighbors..round].shuffle(rng);
            self.next = 0;
        }
        let target = self.members.get(self.next).copied();
        self.next += 1;
        target
    }
}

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
        rng: &mut dyn Rng,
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

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use rand::{SeedableRng, rngs::StdRng};

    use super::*;

    fn node(number: u32) -> NodeId {
        NodeId(*blake3::hash(&number.to_be_bytes()).as_bytes())
    }

    fn order(own: u32, size: u32, rng: &mut StdRng) -> ProbeOrder {
        let mut order = ProbeOrder::new(node(own));
        (0..size).filter(|other| *other != own).for_each(|other| order.add(node(other), rng));
        order
    }

    fn probed(order: &mut ProbeOrder, probes: usize, rng: &mut StdRng) -> BTreeSet<NodeId> {
        (0..probes).filter_map(|_| order.advance(rng)).collect()
    }

    #[test]
    fn joins_and_leaves_do_not_change_the_order_of_a_round() {
        let rng = &mut StdRng::seed_from_u64(7);
        let mut order = order(9, 9, rng);
        let mut probed: Vec<NodeId> = (0..4).filter_map(|_| order.advance(rng)).collect();
        order.remove(probed[0]);
        (100..110).for_each(|number| order.add(node(number), rng));
        while order.next < order.members.len() {
            probed.extend(order.advance(rng));
        }
        probed.retain(|it| (0..9).any(|number| node(number) == *it));
        assert_eq!((probed.len(), probed.iter().collect::<BTreeSet<_>>().len()), (9, 9));
    }

    #[test]
    fn the_closest_members_are_probed_whichever_come_and_go() {
        let rng = &mut StdRng::seed_from_u64(7);
        let mut order = order(0, 200, rng);
        for number in 1..400 {
            order.remove(node(number));
            if number < 200 {
                order.add(node(199 + number), rng);
            }
            let closest = closest(order.members.clone(), node(0), MAX_NEIGHBORS);
            assert_eq!(probed(&mut order, 2 * MAX_NEIGHBORS, rng), closest.into_iter().collect());
        }
        assert_eq!(order.members(), []);
    }

    #[test]
    fn each_member_has_about_as_many_observers_and_most_are_its_neighbors() {
        let rng = &mut StdRng::seed_from_u64(7);
        let orders: BTreeMap<_, _> =
            (0..500).map(|own| (node(own), order(own, 500, rng))).collect();
        let mut mutual = 0;
        for (node, own) in &orders {
            let observers: Vec<_> =
                orders.values().filter(|other| other.neighbors().contains(node)).collect();
            assert!((12..=56).contains(&observers.len()), "{}", observers.len());
            mutual += observers.iter().filter(|other| own.neighbors().contains(&other.own)).count();
        }
        assert!(mutual * 100 >= 500 * MAX_NEIGHBORS * 85, "{mutual}");
    }

    #[test]
    fn probing_all_members_keeps_the_neighbors() {
        let rng = &mut StdRng::seed_from_u64(7);
        let mut order = order(0, 101, rng);
        let neighbors = probed(&mut order, MAX_NEIGHBORS, rng);
        order.probes_all = true;
        assert_eq!(probed(&mut order, 250, rng).len(), 100);
        order.probes_all = false;
        assert_eq!(probed(&mut order, 250, rng), neighbors);
    }
}
