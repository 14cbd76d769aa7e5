//! Tests of what the endpoint and gossip know of a peer together.

mod admission;
mod requests;
mod room;
mod routes;

use std::time::Duration;

use rumormill_endpoint::{Admission, Config};
use rumormill_simulator::{
    nodes::Transports,
    soak::host::{self, Host, pass},
};
use rumormill_transport_mem::{Link, Network};

const SECOND: Duration = Duration::from_secs(1);

/// A network, and the transports of its nodes.
struct Lan(Network, Transports);

impl Lan {
    fn new(transports: Transports) -> Self {
        let network = Network::new(7);
        network.set_default_link(Link { latency: SECOND / 500, ..Link::default() });
        Self(network, transports)
    }

    async fn start(&self, number: u64, config: Config) -> Host {
        Box::pin(Host::start((&self.0, self.1), &format!("h{number}"), number, config)).await
    }

    /// Starts nodes that have joined the first one, and know each other.
    async fn cluster(&self, count: u64, config: impl Fn(u64) -> Config) -> Vec<Host> {
        let mut hosts: Vec<Host> = Vec::new();
        for number in 0..count {
            let host = self.start(number, config(number)).await;
            if let Some(seed) = hosts.first() {
                assert_eq!(host.join(seed).await, Ok(()), "node {number}");
            }
            hosts.push(host);
        }
        pass(10 * SECOND).await;
        hosts
    }
}

fn open(seed: u64) -> Config {
    host::config(Admission::Open, seed)
}

async fn assert_all_reach_each_other(hosts: &[Host]) {
    for from in hosts {
        assert_eq!(from.gossip.live_members().len(), hosts.len() - 1, "{}", from.name);
        for to in hosts.iter().filter(|to| to.id() != from.id()) {
            let reply = from.request(to.id(), "?").await;
            assert!(reply.is_ok(), "{} to {}: {reply:?}", from.name, to.name);
        }
    }
}
