//! The links between nodes, applied as links between their hosts.

use std::collections::BTreeMap;

use rumormill::testing::{Link, Network};

use crate::nodes::{Bandwidth, NodeIndex};

/// The properties of all links, and of those of single nodes.
pub(super) struct Links {
    pub(super) all: Link,
    pub(super) of_nodes: BTreeMap<NodeIndex, Link>,
    pub(super) bandwidths: BTreeMap<NodeIndex, Bandwidth>,
}

impl Links {
    pub(super) fn new(all: Link) -> Self {
        Self { all, of_nodes: BTreeMap::new(), bandwidths: BTreeMap::new() }
    }

    pub(super) fn apply(&self, network: &Network, hosts: &BTreeMap<NodeIndex, String>) {
        for (from, here) in hosts {
            if let Some(bandwidth) = self.bandwidths.get(from) {
                network.set_uplink(here, bandwidth.up);
                network.set_downlink(here, bandwidth.down);
            }
            for (to, there) in hosts {
                let own = self.of_nodes.get(from).or_else(|| self.of_nodes.get(to));
                let link = *own.unwrap_or(&self.all);
                if network.link(here, there) != link {
                    network.set_link(here, there, link);
                }
            }
        }
    }
}
