//! The partitions of a simulated cluster, which also hold for hosts that are added later.

use std::collections::BTreeSet;

use rumormill_transport_mem::Network;

/// The hosts of a network, and the groups of them that are cut off from all others.
#[derive(Debug)]
pub(super) struct Partitions {
    network: Network,
    hosts: BTreeSet<String>,
    sides: BTreeSet<BTreeSet<String>>,
    /// The hosts without power, which no traffic reaches or leaves.
    off: BTreeSet<String>,
}

impl Partitions {
    pub(super) fn new(network: Network) -> Self {
        Self { network, hosts: BTreeSet::new(), sides: BTreeSet::new(), off: BTreeSet::new() }
    }

    /// Adds a host, or gives it power again. A new one is outside of each group that is cut off.
    pub(super) fn add_host(&mut self, host: &str) {
        if self.hosts.insert(host.into()) {
            let cut_off = self.sides.iter().flatten().chain(&self.off);
            cut_off.for_each(|other| self.network.partition_both(host, other));
        }
        if self.off.remove(host) {
            for other in self.hosts.difference(&self.off).filter(|it| !self.separates(host, it)) {
                self.network.heal(host, other);
                self.network.heal(other, host);
            }
        }
    }

    pub(super) fn power_off(&mut self, host: &str) {
        self.hosts.iter().for_each(|other| self.network.partition_both(host, other));
        self.off.insert(host.into());
    }

    pub(super) fn has_host(&self, host: &str) -> bool {
        self.hosts.contains(host)
    }

    pub(super) fn cut_off(&mut self, side: &[&str]) {
        let side: BTreeSet<String> = side.iter().map(|host| (*host).into()).collect();
        for other in self.hosts.difference(&side) {
            side.iter().for_each(|host| self.network.partition_both(host, other));
        }
        self.sides.insert(side);
    }

    pub(super) fn separates(&self, one: &str, other: &str) -> bool {
        self.sides.iter().any(|side| side.contains(one) != side.contains(other))
    }

    pub(super) fn heal(&mut self) {
        self.sides.clear();
        for from in self.hosts.difference(&self.off) {
            self.hosts.difference(&self.off).for_each(|to| self.network.heal(from, to));
        }
    }
}
