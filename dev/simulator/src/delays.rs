//! How long the messages of whole nodes take to each member, while a cluster starts, is updated or has an outage.

mod ledger;

use std::{ops::Range, sync::Arc, time::Duration};

use rand::{RngExt, SeedableRng, rngs::StdRng};
use rumormill::{
    Admission, Node, Preset,
    identity::SecretKey,
    testing::{Cluster, Link, Transports},
};
use rumormill_primitives::sync::Mutex;
use tokio::task::JoinSet;

pub use self::ledger::Report;
use self::ledger::{Kind, Ledger};
use crate::soak::host::pass;

/// The cluster and its network.
#[derive(Clone, Copy, Debug)]
pub struct Conditions {
    /// The number of hosts.
    pub size: usize,
    /// The zones among which they are divided, or 0.
    pub zones: usize,
    /// Whether each node writes a topic message, a rumor and a key of its state as soon as it is ready.
    pub joiners_write: bool,
    /// Decides the keys, and all that is random.
    pub seed: u64,
}

/// Nodes with default settings. Whenever one is ready, the first one writes, which is the worst moment for it.
pub struct Writers {
    cluster: Cluster,
    conditions: Conditions,
    /// The node on each host, with its number in the ledger.
    hosts: Vec<(Node, usize)>,
    keys: Vec<[u8; 32]>,
    ledger: Arc<Mutex<Ledger>>,
    readers: JoinSet<()>,
    rng: StdRng,
}

const LATENCY: Duration = Duration::from_millis(1);
const START_INTERVAL: Duration = Duration::from_millis(50);
/// How long a report waits for missing deliveries.
const DELIVERY_TIMEOUT_SECONDS: u32 = 20;

impl Writers {
    /// Starts the nodes one after the other.
    pub async fn start(conditions: Conditions) -> Self {
        let mut rng = StdRng::seed_from_u64(conditions.seed);
        let mut writers = Self {
            cluster: Cluster::new(conditions.seed).with_transports(Transports::Both),
            conditions,
            hosts: Vec::new(),
            keys: (0..conditions.size).map(|_| rng.random()).collect(),
            ledger: Arc::default(),
            readers: JoinSet::new(),
            rng,
        };
        writers.set_loss(0.0);
        for host in 0..conditions.size {
            let started = writers.start_node(host).await;
            writers.hosts.push(started);
        }
        writers
    }

    /// Sets the share of packets that each link loses.
    pub fn set_loss(&self, loss: f64) {
        self.cluster.network().set_default_link(Link { latency: LATENCY, loss, ..Link::default() });
    }

    /// Updates a tenth of the hosts in each wave, and never the first one. Every other host gets a new key.
    pub async fn update(&mut self, waves: usize) {
        let len = self.conditions.size / 10;
        for wave in 0..waves {
            self.restart(1 + wave * len..1 + (wave + 1) * len).await;
            pass(Duration::from_secs(2)).await;
        }
    }

    /// Cuts the last host off while all others broadcast. Their delays count from the end of the outage.
    pub async fn outage(&mut self, time: Duration) {
        let last = self.conditions.size - 1;
        self.cluster.partition(&[&format!("h{last}")]);
        for (node, process) in &self.hosts[..last] {
            self.write(node, *process, &[Kind::Topic, Kind::Rumor]).await;
            pass(time / last as u32).await;
        }
        self.cluster.heal();
        self.ledger.lock().restart_clocks();
    }

    /// Waits for what was written since the last report.
    pub async fn report(&mut self) -> Report {
        for _ in 0..DELIVERY_TIMEOUT_SECONDS {
            if self.ledger.lock().missing() == 0 {
                break;
            }
            pass(Duration::from_secs(1)).await;
        }
        self.ledger.lock().take_report()
    }

    async fn restart(&mut self, hosts: Range<usize>) {
        let mut leaves = JoinSet::new();
        for (node, process) in self.hosts[hosts.clone()].iter().cloned() {
            self.ledger.lock().end(process);
            leaves.spawn(async move { node.leave().await });
        }
        leaves.join_all().await;
        for host in hosts {
            if host % 2 == 0 {
                self.keys[host] = self.rng.random();
            }
            self.hosts[host] = self.start_node(host).await;
        }
    }

    /// Starts a node, which joins one of the hosts before it.
    async fn start_node(&mut self, host: usize) -> (Node, usize) {
        let builder = self.cluster.builder(&format!("h{host}"), Admission::Open);
        let mut builder = builder
            .expect("a valid name")
            .preset(Preset::Lan)
            .identity(SecretKey::from_bytes(&self.keys[host]));
        if host > 0 {
            let (seed, _) = &self.hosts[self.rng.random_range(0..host)];
            builder = builder.join_all(seed.addresses());
        }
        if let Some(zone) = host.checked_rem(self.conditions.zones) {
            builder = builder.tag("zone", zone);
        }
        let node = builder.start().await.expect("the node starts");
        let process = Ledger::follow(&self.ledger, &node, &mut self.readers);
        node.ready().await;
        self.ledger.lock().set_ready(process);
        if let Some((first, process)) = self.hosts.first() {
            self.write(first, *process, &[Kind::Topic, Kind::Rumor]).await;
        }
        if self.conditions.joiners_write {
            self.write(&node, process, &[Kind::Topic, Kind::Rumor, Kind::State]).await;
        }
        pass(START_INTERVAL).await;
        (node, process)
    }

    async fn write(&self, node: &Node, process: usize, kinds: &[Kind]) {
        for &kind in kinds {
            let number = self.ledger.lock().add(kind, process).to_string();
            match kind {
                Kind::Topic => {
                    let topic = node.topic(ledger::NAME).expect("a valid name");
                    topic.publish(number).await.expect("the node runs");
                }
                Kind::Rumor => _ = node.broadcast(number).await.expect("the quota has room"),
                Kind::State => {
                    let result = node.state().update(|edit| _ = edit.set(ledger::NAME, &number));
                    result.expect("the state has room");
                }
            }
        }
    }
}
