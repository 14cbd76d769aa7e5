//! Which members a node reaches while most are silent.
//!
//! A node that is cut off drops its members slowly, since it may be the one at fault. But the others take
//! its work within seconds, so it has to know as soon that it is in the minority.

use std::collections::BTreeSet;

use rumormill_transport_api::NodeId;

/// The result of a sweep to which most members have not replied. By default, all members are reached.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reach {
    /// The members that were pinged and have not replied since, including those that have failed.
    silent: BTreeSet<NodeId>,
    replied: BTreeSet<NodeId>,
}

impl Reach {
    /// Returns how many of these members the node `own` reaches. A sweep of a large cluster is a sample, and
    /// the members outside of it count by its share.
    #[must_use]
    pub fn count(&self, own: NodeId, members: impl Iterator<Item = NodeId>) -> usize {
        let mut reached = 0;
        let mut unknown = 0;
        for node in members {
            if !self.is_partial() || node == own || self.replied.contains(&node) {
                reached += 1;
            } else if !self.silent.contains(&node) {
                unknown += 1;
            }
        }
        reached + unknown * self.replied.len() / (self.replied.len() + self.silent.len()).max(1)
    }

    pub(crate) fn new(silent: BTreeSet<NodeId>, replied: BTreeSet<NodeId>) -> Self {
        if silent.len() > replied.len() { Self { silent, replied } } else { Self::default() }
    }

    /// Whether most members are silent.
    pub(crate) fn is_partial(&self) -> bool {
        !self.silent.is_empty()
    }

    /// Whether all members are silent.
    pub(crate) fn is_isolated(&self) -> bool {
        self.is_partial() && self.replied.is_empty()
    }

    pub(crate) fn silent(&self) -> impl Iterator<Item = NodeId> {
        self.silent.iter().copied()
    }

    /// Notes a reply. Returns whether its sender was silent.
    pub(crate) fn on_reply(&mut self, from: NodeId) -> bool {
        let was_silent = self.silent.remove(&from);
        if was_silent {
            let Self { silent, mut replied } = std::mem::take(self);
            replied.insert(from);
            *self = Self::new(silent, replied);
        }
        was_silent
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(bytes: std::ops::Range<u8>) -> impl Iterator<Item = NodeId> {
        bytes.map(|byte| NodeId([byte; 32]))
    }

    #[test]
    fn members_outside_of_the_sample_count_by_its_share() {
        let own = NodeId([0; 32]);
        let mut reach = Reach::new(nodes(1..7).collect(), nodes(7..9).collect());
        assert_eq!(reach.count(own, nodes(0..9)), 3);
        assert_eq!(reach.count(own, nodes(0..49)), 13);
        nodes(1..3).for_each(|node| assert!(reach.on_reply(node)));
        assert_eq!(reach.count(own, nodes(0..49)), 49, "half of the members reply");
    }
}
