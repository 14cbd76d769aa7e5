//! The simulation of one seed.

use std::time::Duration;

use rand::{RngExt, SeedableRng, rngs::StdRng};
use rumormill_endpoint::Class;
use rumormill_transport_api::Addr;
use rumormill_transport_conformance::Faults;
use rumormill_transport_mem::{Link, Network};
use tokio::time::{Instant, sleep_until};

use crate::scenario::{
    checker::{Checker, Coverage, NodeRun},
    node::{Node, host, id},
};

/// The result of a seed.
pub(crate) struct SeedResult {
    pub(crate) log: Vec<String>,
    pub(crate) coverage: Coverage,
}

struct Runner {
    rng: StdRng,
    network: Network,
    faults: Faults,
    nodes: Vec<Node>,
    routes: Vec<Addr>,
    checker: Checker,
}

pub(crate) async fn simulate(seed: u64) -> SeedResult {
    let mut runner = Runner::new(seed).await;
    for _ in 0..runner.rng.random_range(6..20) {
        runner.step().await;
        let pause = runner.rng.random_range(0..400);
        sleep_until(Instant::now() + Duration::from_millis(pause)).await;
    }
    runner.check_connectivity().await;
    let Runner { nodes, network, checker, .. } = runner;
    for node in nodes {
        node.stop(Duration::from_secs(5)).await;
    }
    checker.finish(network.take_events())
}

impl Runner {
    async fn new(seed: u64) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let network = Network::new(seed);
        network.record(100_000);
        let mut duration = |max: u64| Duration::from_millis(rng.random_range(0..=max));
        let (latency, jitter) = (duration(50), duration(30));
        let mut probability =
            |max: f64| if rng.random() { rng.random_range(0.0..max) } else { 0.0 };
        network.set_default_link(Link {
            latency,
            jitter,
            loss: probability(0.2),
            duplicate: probability(0.2),
            reorder: probability(0.2),
            bandwidth: None,
        });
        let faults = Faults { seed, cut: probability(0.05), ..Faults::default() };
        let routes = (0..rng.random_range(2..=5_u8))
            .map(|node| {
                let options = if rng.random() { "" } else { "?delivery=datagram" };
                format!("mem://{}{options}", host(node)).parse().expect("an address")
            })
            .collect();
        let checker = Checker::new();
        let mut runner = Self { rng, network, faults, nodes: Vec::new(), routes, checker };
        for node in 0..runner.routes.len() {
            let node = runner.start(NodeRun { node: node as u8, start: 0 }).await;
            runner.nodes.push(node);
        }
        runner
    }

    async fn start(&self, run: NodeRun) -> Node {
        let seed = self.faults.seed << 16 | u64::from(run.start) << 8 | u64::from(run.node);
        let (at, faults) = (&self.routes[usize::from(run.node)], Faults { seed, ..self.faults });
        let node = Node::start(run, at, &self.network, faults, &self.checker).await;
        for (other, route) in self.routes.iter().enumerate() {
            if other != usize::from(run.node) {
                node.endpoint.set_peer_addrs(id(other as u8), vec![route.clone()]).expect("room");
            }
        }
        node
    }

    /// Returns two different nodes.
    fn pair(&mut self) -> (usize, u8) {
        let one = self.rng.random_range(0..self.nodes.len());
        let step = self.rng.random_range(1..self.nodes.len());
        (one, ((one + step) % self.nodes.len()) as u8)
    }

    async fn step(&mut self) {
        let (one, other) = self.pair();
        match self.rng.random_range(0..100) {
            0..45 => self.burst(one, other),
            45..70 => {
                let deadline = Duration::from_millis(self.rng.random_range(1..5000));
                self.nodes[one].request(other, deadline);
            }
            70..75 => {
                self.checker.note(format!("{one} forgets {other}"));
                if self.nodes[one].endpoint.remove_peer(id(other)) {
                    self.checker.count(|coverage| coverage.forgotten += 1);
                }
            }
            75..80 => self.set_addrs(one, other),
            80..86 => {
                self.checker.note(format!("{one} and {other} are parted"));
                self.checker.count(|coverage| coverage.partitions += 1);
                self.network.partition_both(&host(one as u8), &host(other));
            }
            86..91 => {
                self.checker.note(format!("{one} and {other} are joined"));
                self.network.heal_both(&host(one as u8), &host(other));
            }
            _ => self.restart(one).await,
        }
    }

    fn burst(&mut self, one: usize, other: u8) {
        for _ in 0..self.rng.random_range(1..6) {
            let class = [Class::Control, Class::Gossip, Class::Bulk][self.rng.random_range(0..3)];
            self.nodes[one].send(other, class);
        }
    }

    fn set_addrs(&self, one: usize, other: u8) {
        self.checker.note(format!("{one} learns {other}"));
        let routes = vec![self.routes[usize::from(other)].clone()];
        self.nodes[one].endpoint.set_peer_addrs(id(other), routes).expect("room");
    }

    async fn restart(&mut self, one: usize) {
        let node = self.nodes.remove(one);
        let run = NodeRun { start: node.run.start + 1, ..node.run };
        if self.rng.random_range(0..3) == 0 {
            self.checker.note(format!("{:?} vanishes", node.run));
            self.checker.count(|coverage| coverage.vanished += 1);
            node.vanish().await;
        } else {
            let deadline = Duration::from_millis(self.rng.random_range(0..2000));
            self.checker.note(format!("{:?} closes within {deadline:?}", node.run));
            self.checker.count(|coverage| coverage.closes += 1);
            node.stop(deadline).await;
        }
        for other in &mut self.nodes {
            other.request(run.node, Duration::from_millis(self.rng.random_range(1..5000)));
        }
        let absence = self.rng.random_range(0..1500);
        sleep_until(Instant::now() + Duration::from_millis(absence)).await;
        let node = self.start(run).await;
        self.nodes.insert(one, node);
    }

    /// Heals all links, and checks that each node reaches the next one.
    async fn check_connectivity(&mut self) {
        self.checker.note("everything is healed");
        self.network.set_default_link(Link::default());
        let count = self.nodes.len();
        for (one, other) in (0..count).flat_map(|one| (0..count).map(move |other| (one, other))) {
            self.network.heal_both(&host(one as u8), &host(other as u8));
        }
        for one in 0..count {
            let other = ((one + 1) % count) as u8;
            self.set_addrs(one, other);
            self.nodes[one].reach(other).await;
        }
    }
}
