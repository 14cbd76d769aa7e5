//! Tests of what the endpoint and gossip know of a peer together.

mod admission;
mod requests;
mod room;
mod routes;

use std::time::Duration;

use rumormill::{
    Admission, NodeBuilder,
    testing::{Cluster, Link, Network, Transports},
};
use rumormill_simulator::soak::host::{self, Host, pass};

const SECOND: Duration = Duration::from_secs(1);

/// Hosts that are named by the numbers of their keys.
struct Lan(Cluster);

impl Lan {
    fn new(transports: Transports) -> Self {
        let cluster = Cluster::new(7).with_transports(transports);
        cluster.network().set_default_link(Link { latency: SECOND / 500, ..Link::default() });
        Self(cluster)
    }

    fn network(&self) -> &Network {
        self.0.network()
    }

    fn builder(&self, number: u64, admission: Admission) -> NodeBuilder {
        host::builder(&self.0, &format!("h{number}"), number, admission)
    }

    fn open(&self, number: u64) -> NodeBuilder {
        self.builder(number, Admission::Open)
    }

    async fn start(&self, number: u64) -> Host {
        Host::start(self.open(number)).await
    }

    async fn cluster(&self, count: u64) -> Vec<Host> {
        cluster((0..count).map(|number| self.open(number))).await
    }
}

/// Starts nodes that have joined the first one, and know each other.
async fn cluster(builders: impl Iterator<Item = NodeBuilder>) -> Vec<Host> {
    let mut hosts: Vec<Host> = Vec::new();
    for builder in builders {
        let host = Host::start(builder).await;
        if let Some(seed) = hosts.first() {
            assert_eq!(host.join(seed).await, Ok(()), "{}", host.name);
        }
        hosts.push(host);
    }
    pass(10 * SECOND).await;
    hosts
}

async fn assert_all_reach_each_other(hosts: &[Host]) {
    for from in hosts {
        assert_eq!(from.node.gossip().live_members().len(), hosts.len() - 1, "{}", from.name);
        for to in hosts.iter().filter(|to| to.id() != from.id()) {
            let reply = from.request(to.id(), "?").await;
            assert!(reply.is_ok(), "{} to {}: {reply:?}", from.name, to.name);
        }
    }
}
