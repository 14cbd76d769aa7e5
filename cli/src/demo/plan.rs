//! The nodes of the demo, their transports, and their roles.

use std::time::Duration;

use super::chaos::Chaos;

/// The nodes of the demo, their transports, and their roles.
#[derive(Debug)]
pub(super) struct Plan {
    /// The nodes, of which the first is the [`SEED_NODE`].
    pub(super) nodes: Vec<PlannedNode>,
    /// The transports of all nodes.
    pub(super) schemes: Vec<&'static str>,
    /// Losses and delays of their messages.
    pub(super) chaos: Chaos,
    /// How long the nodes broadcast.
    pub(super) broadcast_time: Duration,
}

/// A node of the demo.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PlannedNode {
    /// Its name. Each name begins with another letter.
    pub(super) name: &'static str,
    /// The transports by which it can be reached.
    pub(super) schemes: Vec<&'static str>,
}

impl Plan {
    /// Plans a number of nodes: the first has all transports, and the others have one each, in
    /// turn.
    pub(super) fn new(
        nodes: usize,
        schemes: Vec<&'static str>,
        chaos: Chaos,
        seconds: u64,
    ) -> Self {
        let singles = schemes.iter().cycle().map(|scheme| vec![*scheme]);
        let all = [schemes.clone()].into_iter().chain(singles);
        let planned = NAMES.iter().zip(all).take(nodes);
        let planned = planned.map(|(name, schemes)| PlannedNode { name, schemes }).collect();
        let broadcast_time = Duration::from_secs(seconds.saturating_sub(OTHER_STEPS_SECONDS));
        Self { nodes: planned, schemes, chaos, broadcast_time }
    }

    /// Returns the node that leaves.
    pub(super) fn leaver(&self) -> usize {
        self.nodes.len() - 1
    }

    /// Returns how many rumors each node broadcasts.
    pub(super) fn rounds(&self) -> usize {
        let room = MAX_BROADCASTS / self.nodes.len();
        (ROUNDS_PER_SECOND * self.broadcast_time.as_secs() as usize).clamp(2, room)
    }
}

/// The node that has all transports, by which the others join, and of which one transport is
/// blocked.
pub(super) const SEED_NODE: usize = 0;
/// The node that sends requests to the seed node meanwhile.
pub(super) const REQUESTER: usize = 1;
/// The node that is killed and started again.
pub(super) const VICTIM: usize = 2;
/// The fewest nodes that have all roles.
pub(super) const MIN_NODES: usize = VICTIM + 1;
/// How long all steps but the broadcasts take, roughly, in seconds.
pub(super) const OTHER_STEPS_SECONDS: u64 = 10;
/// The shortest demo, in seconds.
pub(super) const MIN_SECONDS: u64 = OTHER_STEPS_SECONDS + 2;

/// Names with different first letters, by which tables identify the nodes.
pub(super) const NAMES: [&str; 26] = [
    "alice", "bob", "carol", "dave", "erin", "frank", "grace", "heidi", "ivan", "judy", "kim",
    "leo", "mia", "nina", "oscar", "peggy", "quinn", "rupert", "sybil", "trent", "uma", "victor",
    "wendy", "xena", "yves", "zoe",
];
const ROUNDS_PER_SECOND: usize = 4;
/// Rumors of all nodes together. Each rumor is recorded for every other node.
const MAX_BROADCASTS: usize = 2000;

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn plan(nodes: usize, seconds: u64) -> Plan {
        Plan::new(nodes, vec!["quic", "tcp", "udp"], Chaos::default(), seconds)
    }

    #[test]
    fn the_first_has_all_transports_and_the_others_one_in_turn() {
        let all: Vec<_> = plan(6, 20).nodes.into_iter().map(|node| node.schemes).collect();
        let [quic, tcp, udp] = [["quic"], ["tcp"], ["udp"]].map(Vec::from);
        let expected = [vec!["quic", "tcp", "udp"], quic.clone(), tcp.clone(), udp, quic, tcp];
        assert_eq!(all, expected);
    }

    #[test]
    fn every_name_has_a_letter_of_its_own() {
        let letters: BTreeSet<_> = NAMES.iter().filter_map(|name| name.chars().next()).collect();
        assert_eq!(letters.len(), NAMES.len());
        assert!(NAMES.iter().all(|name| name.len() <= 7), "tables have room for them");
    }

    #[test]
    fn longer_demos_have_more_broadcasts_up_to_a_bound() {
        let rounds = |nodes, seconds| plan(nodes, seconds).rounds();
        assert!(2 <= rounds(3, MIN_SECONDS));
        assert!(rounds(6, 20) < rounds(6, 40));
        assert!(26 * rounds(26, 3600) <= MAX_BROADCASTS);
    }
}
