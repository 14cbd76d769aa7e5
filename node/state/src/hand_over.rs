//! The data of partitions on one node, and when it is safe to delete it. Pure.
//!
//! "Delete a partition once its owners have it" loses data: two nodes with different views can each hear
//! that the other has it, and both delete. So a node that says that it has a partition gives up the
//! confirmations that it has collected for it. Of all hand-overs that delete, consider the one that began
//! last. Its owners confirmed after that, so none of them deletes. This needs no agreement on the owners.

use std::collections::{BTreeMap, BTreeSet};

use rumormill_transport_api::NodeId;

use crate::ownership::Ownership;

/// The data that this node holds for each partition. It deletes a partition only after a safe hand-over.
///
/// However the views of the nodes differ, what a hand-over deletes stays on as many nodes as it had owners,
/// unless those crash. Keep it behind one lock, and follow two rules:
///
/// 1. Call [`accept`](Self::accept) before each reply that says that this node has some data: the ack of a
///    write or of a transfer, and the reply that two copies are equal.
/// 2. Call [`begin_hand_over`](Self::begin_hand_over) before you read what you send or compare.
///
/// ```
/// # use std::sync::Mutex;
/// # use rumormill_state::{LocalPartitions, Owners};
/// # async fn send(_: rumormill_transport_api::NodeId, _: u32, _: &[u8]) -> Result<(), ()> { Ok(()) }
/// # async fn example(local: &Mutex<LocalPartitions<Vec<u8>>>, owners: Owners, partition: u32) {
/// let mut hand_over = local.lock().unwrap().begin_hand_over();
/// let data = local.lock().unwrap().get(partition).cloned().unwrap_or_default();
/// for owner in owners.current().partition_owners(partition) {
///     // The owner merges the data into `accept(partition)`, and then replies.
///     if send(*owner, partition, &data).await.is_ok() {
///         hand_over.confirm(*owner, partition);
///     }
/// }
/// local.lock().unwrap().finish_hand_over(hand_over, &owners.current());
/// # }
/// ```
#[derive(Debug)]
pub struct LocalPartitions<T> {
    held: BTreeMap<u32, Held<T>>,
    /// How often data was accepted.
    accepts: u64,
    is_closed: bool,
}

/// One attempt to give partitions to their owners: which of them have confirmed which partition.
#[derive(Debug)]
#[must_use = "nothing is deleted until `finish_hand_over` gets it"]
pub struct HandOver {
    /// How often data had been accepted when it began.
    accepts: u64,
    confirmed: BTreeSet<(u32, NodeId)>,
}

#[derive(Debug, Default)]
struct Held<T> {
    data: T,
    /// The number of the last accept of this partition.
    last_accept: u64,
}

impl<T> LocalPartitions<T> {
    /// Returns the data of a partition, if this node has any.
    pub fn get(&self, partition: u32) -> Option<&T> {
        Some(&self.held.get(&partition)?.data)
    }

    /// Returns the partitions that this node has, in order, whether it owns them or not.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (u32, &T)> {
        self.held.iter().map(|(partition, held)| (*partition, &held.data))
    }

    /// Takes responsibility for a partition, and returns its data to be changed. No hand-over that has
    /// begun deletes it. Returns `None` once this is [closed](Self::close_if_empty); refuse the request then.
    pub fn accept(&mut self, partition: u32) -> Option<&mut T>
    where
        T: Default,
    {
        if self.is_closed {
            return None;
        }
        self.accepts += 1;
        let held = self.held.entry(partition).or_default();
        held.last_accept = self.accepts;
        Some(&mut held.data)
    }

    /// Begins a hand-over of the data as it is now. Several may run at a time.
    pub fn begin_hand_over(&self) -> HandOver {
        HandOver { accepts: self.accepts, confirmed: BTreeSet::new() }
    }

    /// Removes and returns each partition that this node does not own, that all of its owners have
    /// confirmed, and that was not accepted since the hand-over began. The others need another hand-over.
    pub fn finish_hand_over(
        &mut self,
        hand_over: HandOver,
        ownership: &Ownership,
    ) -> Vec<(u32, T)> {
        let is_handed_over = |partition: u32, held: &Held<T>| {
            let owners = ownership.partition_owners(partition);
            held.last_accept <= hand_over.accepts
                && !owners.is_empty()
                && !ownership.has(partition)
                && owners.iter().all(|owner| hand_over.confirmed.contains(&(partition, *owner)))
        };
        let done = self.held.iter().filter(|(partition, held)| is_handed_over(**partition, held));
        let done: Vec<u32> = done.map(|(partition, _)| *partition).collect();
        let removed = done.iter().filter_map(|partition| self.held.remove_entry(partition));
        removed.map(|(partition, held)| (partition, held.data)).collect()
    }

    /// Accepts nothing from now on, if this node has no partition. Returns whether that is so, and the node
    /// can leave. Without this, a member with an older view could give it data just before it leaves.
    pub fn close_if_empty(&mut self) -> bool {
        self.is_closed = self.held.is_empty();
        self.is_closed
    }

    /// Whether [`close_if_empty`](Self::close_if_empty) has closed it.
    pub fn is_closed(&self) -> bool {
        self.is_closed
    }
}

impl<T> Default for LocalPartitions<T> {
    fn default() -> Self {
        Self { held: BTreeMap::new(), accepts: 0, is_closed: false }
    }
}

impl HandOver {
    /// Notes that `owner` has replied that it has all of a partition.
    pub fn confirm(&mut self, owner: NodeId, partition: u32) {
        self.confirmed.insert((partition, owner));
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use rand::{RngExt, SeedableRng, rngs::StdRng, seq::SliceRandom};
    use rumormill_gossip::{MemberInfo, MemberStatus, Version};

    use super::*;
    use crate::{
        member_state::MemberState,
        placement::Placement,
        view::{Member, View},
    };

    fn id(number: u8) -> NodeId {
        NodeId([number; 32])
    }

    /// Returns the ownership of the node `own`, in which `owners` own the only partition.
    fn ownership(own: u8, owners: &[u8]) -> Ownership {
        let member = |number: &u8| {
            let info = MemberInfo::new(
                id(*number),
                "".into(),
                Vec::new(),
                MemberStatus::Alive,
                None,
                Version::default(),
            );
            let state = Some(MemberState::default());
            Member { info: Arc::new(info), summary: state.clone(), state, is_local: false }
        };
        let view =
            View { members: Arc::new(owners.iter().map(member).collect()), ..View::default() };
        Ownership::of(&view, &Placement::new("test").partitions(1).replicas(3), id(own))
    }

    fn holder() -> LocalPartitions<u8> {
        let mut local = LocalPartitions::default();
        *local.accept(0).unwrap() = 7;
        local
    }

    #[test]
    fn a_partition_is_deleted_only_if_it_has_other_owners_and_all_have_confirmed() {
        let deleted = |owners: &[u8], confirmed: &[u8]| {
            let mut local = holder();
            let mut hand_over = local.begin_hand_over();
            confirmed.iter().for_each(|owner| hand_over.confirm(id(*owner), 0));
            local.finish_hand_over(hand_over, &ownership(1, owners))
        };
        assert_eq!(deleted(&[2, 3], &[2, 3]), [(0, 7)]);
        assert_eq!(deleted(&[2, 3], &[2, 4]), []);
        assert_eq!(deleted(&[1, 2], &[1, 2]), []);
        assert_eq!(deleted(&[], &[2]), []);
    }

    #[test]
    fn only_an_empty_node_closes_and_then_it_accepts_nothing() {
        let mut local = holder();
        assert!(!local.close_if_empty() && local.accept(0).is_some());
        let mut hand_over = local.begin_hand_over();
        hand_over.confirm(id(2), 0);
        local.finish_hand_over(hand_over, &ownership(1, &[2]));
        assert!(local.close_if_empty() && local.accept(0).is_none());
    }

    #[test]
    fn two_copies_stay_whichever_two_owners_each_node_sees() {
        let mut deletions = 0;
        for seed in 0..50 {
            let mut rng = StdRng::seed_from_u64(seed);
            let mut nodes = [(); 4].map(|()| holder());
            // For each node its hand-over, the owners that it sees, and how many of them have replied.
            let mut running = BTreeMap::new();
            for _ in 0..200 {
                let own = rng.random_range(0..4_u8);
                let local = &mut nodes[usize::from(own)];
                match running.remove(&own) {
                    None if local.get(0).is_some() => {
                        let mut others: Vec<u8> = (0..4).filter(|other| *other != own).collect();
                        others.shuffle(&mut rng);
                        running.insert(own, (local.begin_hand_over(), [others[0], others[1]], 0));
                    }
                    None => (),
                    Some((hand_over, owners, 2)) => {
                        deletions +=
                            local.finish_hand_over(hand_over, &ownership(own, &owners)).len();
                    }
                    Some((mut hand_over, owners, replies)) => {
                        nodes[usize::from(owners[replies])].accept(0);
                        hand_over.confirm(id(owners[replies]), 0);
                        running.insert(own, (hand_over, owners, replies + 1));
                    }
                }
                assert!(nodes.iter().filter_map(|local| local.get(0)).count() >= 2, "seed {seed}");
            }
        }
        assert!(deletions > 100, "{deletions}");
    }
}
