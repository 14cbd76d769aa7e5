//! Partitions between nodes, applied as partitions between their hosts.

use std::collections::{BTreeMap, BTreeSet};

use rumormill_transport_mem::Network;

use crate::nodes::scenario::NodeIndex;

/// A reason why nodes cannot reach each other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Partition {
    /// Between this group and all other nodes.
    Group(BTreeSet<NodeIndex>),
    /// From the first node to the second one.
    OneWay(NodeIndex, NodeIndex),
    /// From the first node of each pair to the second one.
    Pairs(BTreeSet<(NodeIndex, NodeIndex)>),
    /// Around a paused node.
    Paused(NodeIndex),
    /// Around a node whose machine has crashed.
    Dead(NodeIndex),
}

/// The hosts of the nodes, and the partitions between them.
#[derive(Debug)]
pub(crate) struct Partitions {
    network: Network,
    hosts: BTreeMap<NodeIndex, String>,
    partitions: Vec<Partition>,
    blocked: BTreeSet<(String, String)>,
}

impl Partition {
    fn blocks(&self, from: NodeIndex, to: NodeIndex) -> bool {
        match self {
            Self::Group(indexes) => indexes.contains(&from) != indexes.contains(&to),
            Self::OneWay(one, other) => (*one, *other) == (from, to),
            Self::Pairs(pairs) => pairs.contains(&(from, to)),
            Self::Paused(index) | Self::Dead(index) => *index == from || *index == to,
        }
    }
}

impl Partitions {
    pub(crate) fn new(network: Network) -> Self {
        Self { network, hosts: BTreeMap::new(), partitions: Vec::new(), blocked: BTreeSet::new() }
    }

    pub(crate) fn host(&self, index: NodeIndex) -> Option<&String> {
        self.hosts.get(&index)
    }

    pub(crate) fn hosts(&self) -> &BTreeMap<NodeIndex, String> {
        &self.hosts
    }

    /// Assigns a host to a node that starts, and takes it from the node that had it. The node is no
    /// longer paused or dead.
    pub(crate) fn assign_host(&mut self, index: NodeIndex, host: &str) {
        self.hosts.retain(|_, assigned| assigned != host);
        self.hosts.insert(index, host.into());
        let hosts = &self.hosts;
        self.partitions.retain(|partition| match partition {
            Partition::Dead(dead) | Partition::Paused(dead) => {
                *dead != index && hosts.contains_key(dead)
            }
            Partition::Group(_) | Partition::OneWay(..) | Partition::Pairs(_) => true,
        });
        self.apply();
    }

    pub(crate) fn add(&mut self, partition: Partition) {
        self.partitions.push(partition);
        self.apply();
    }

    /// Ends the partitions for which `is_over` returns true.
    pub(crate) fn heal(&mut self, is_over: impl Fn(&Partition) -> bool) {
        self.partitions.retain(|partition| !is_over(partition));
        self.apply();
    }

    fn apply(&mut self) {
        let mut blocked = BTreeSet::new();
        for (from, here) in &self.hosts {
            let others = self.hosts.iter().filter(|(to, _)| *to != from);
            let now_blocked = others.filter(|(to, _)| {
                self.partitions.iter().any(|partition| partition.blocks(*from, **to))
            });
            blocked.extend(now_blocked.map(|(_, there)| (here.clone(), there.clone())));
        }
        self.blocked.difference(&blocked).for_each(|(from, to)| self.network.heal(from, to));
        blocked.difference(&self.blocked).for_each(|(from, to)| self.network.partition(from, to));
        self.blocked = blocked;
    }
}
