//! A cluster of whole nodes in one process, for the tests of programs that embed a node.
//!
//! The nodes talk over a simulated network. On a paused clock, minutes pass in milliseconds, and one seed
//! gives one run. That needs tokio's feature `test-util` and its current-thread runtime.
//!
//! ```
//! use rumormill::{gossip::MemberStatus, testing::Cluster};
//!
//! # #[tokio::main(flavor = "current_thread", start_paused = true)]
//! # async fn main() -> Result<(), Box<dyn std::error::Error>> {
//! // In a #[tokio::test(start_paused = true)]:
//! let mut cluster = Cluster::new(7);
//! let alice = cluster.start("alice").await?;
//! cluster.start("bob").await?;
//! cluster.converged().await;
//!
//! cluster.crash("bob").await;
//! cluster.converged().await;
//! assert_eq!(alice.gossip().members()[0].status(), MemberStatus::Failed);
//! # Ok(())
//! # }
//! ```
//!
//! [`check_transport`] runs a cluster over a real transport instead, to test a plug-in.

mod convergence;
#[cfg(feature = "typed")]
mod memory_store;
mod partitions;
#[cfg(feature = "typed")]
mod store_check;
mod transport_check;
mod transports;

use std::{
    collections::BTreeMap,
    num::NonZeroU64,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::Duration,
};

use rumormill_endpoint::Clock;
use rumormill_host::{Admission, Client, Node, NodeBuilder, Preset, StartError};
use rumormill_identity::SecretKey;
use rumormill_primitives::sync::Mutex;
use rumormill_transport_api::Addr;
pub use rumormill_transport_mem::{Event, EventKind, Link, Network};
use tokio::time::{Instant, sleep_until};

use self::{convergence::Convergence, partitions::Partitions};
#[cfg(feature = "typed")]
pub use self::{
    memory_store::{MemoryStore, StoreFault},
    store_check::{StoreDefect, check_store},
};
pub use self::{
    transport_check::{TransportCheckError, check_transport},
    transports::Transports,
};

/// Nodes on a simulated network, by name. Each is a host of the [`Network`] with that name.
///
/// Methods that take a name panic if no node was started with it.
#[derive(Debug)]
pub struct Cluster {
    seed: u64,
    network: Network,
    transports: Transports,
    clock: Clock,
    /// All names that were started, with their keys.
    keys: BTreeMap<String, SecretKey>,
    running: BTreeMap<String, Node>,
    builders: AtomicU64,
    partitions: Mutex<Partitions>,
}

impl Cluster {
    /// The name of the cluster, for which its tickets are signed.
    pub const NAME: &str = "testing";

    /// Creates a cluster without nodes, whose links have a latency of 1 ms. The seed decides keys, faults
    /// of links, and the random choices of the nodes. Must be called inside a tokio runtime.
    pub fn new(seed: u64) -> Self {
        let network = Network::new(seed);
        network.set_default_link(Link { latency: Duration::from_millis(1), ..Link::default() });
        let (keys, running) = (BTreeMap::new(), BTreeMap::new());
        let (transports, clock) = (Transports::default(), Clock::at(START_NANOS));
        let partitions = Mutex::new(Partitions::new(network.clone()));
        Self { seed, network, transports, clock, keys, running, builders: 0.into(), partitions }
    }

    /// Sets the transports of the nodes that start from now on. The default is streams only.
    #[must_use]
    pub fn with_transports(self, transports: Transports) -> Self {
        Self { transports, ..self }
    }

    /// Starts a node that joins the running ones, with the timings of the preset `local`. A name that has
    /// run before gets its key again, so this also restarts a node; one that still runs crashes first.
    ///
    /// # Errors
    /// [`StartError`], for example for a name with `/` or `:`.
    pub async fn start(&mut self, name: &str) -> Result<Node, StartError> {
        self.start_with(name, |builder| builder).await
    }

    /// Starts a node like [`start`](Self::start), with further steps of its builder, such as its protocols.
    ///
    /// # Errors
    /// [`StartError`].
    pub async fn start_with(
        &mut self,
        name: &str,
        configure: impl FnOnce(NodeBuilder) -> NodeBuilder,
    ) -> Result<Node, StartError> {
        if self.running.contains_key(name) {
            self.crash(name).await;
        }
        let new_key = self.key(KEY_OF_NAME, self.keys.len() as u64);
        let key = self.keys.entry(name.into()).or_insert(new_key).clone();
        let builder = self.builder(name, Admission::Open)?.identity(key).join_all(self.seeds(name));
        let node = configure(builder).start().await?;
        self.running.insert(name.into(), node.clone());
        Ok(node)
    }

    /// Starts a client at the host `name`, with a fresh key and the addresses of some running nodes. The test
    /// keeps it, and dropping it is a crash. Of the methods that take a name, only
    /// [`partition`](Self::partition) knows it.
    ///
    /// # Errors
    /// [`StartError`], for example if no node runs.
    pub async fn client(&self, name: &str) -> Result<Client, StartError> {
        self.client_with(name, |builder| builder).await
    }

    /// Starts a client like [`client`](Self::client), with further steps of its builder, such as its zone.
    ///
    /// # Errors
    /// [`StartError`].
    pub async fn client_with(
        &self,
        name: &str,
        configure: impl FnOnce(NodeBuilder) -> NodeBuilder,
    ) -> Result<Client, StartError> {
        let builder = self.builder(name, Admission::Open)?.join_all(self.seeds(name));
        configure(builder).start_client().await
    }

    /// Returns the builder of a node that the test starts and keeps itself: one with an inbox or another
    /// admission, or a second process with the same key. It listens at the host `name` of the
    /// [`network`](Self::network), has the preset `local`, and joins no node. Its key is fresh, unless it has a
    /// state directory with one.
    ///
    /// Of the methods that take a name, only [`partition`](Self::partition) knows such a node. Dropping it
    /// is a crash.
    ///
    /// # Errors
    /// [`StartError::Registry`] if two transports of the program have one scheme.
    pub fn builder(
        &self,
        name: &str,
        admission: impl Into<Admission>,
    ) -> Result<NodeBuilder, StartError> {
        self.partitions.lock().add_host(name);
        let number = self.builders.fetch_add(1, Relaxed) + 1;
        let seed = self.seed.wrapping_mul(0x9e37_79b9_7f4a_7c15).wrapping_add(number);
        let builder = Node::builder(Self::NAME, admission)
            .name(name)
            .preset(Preset::Local)
            // With the other presets, too.
            .set("reach.local", true)
            .default_key(self.key(FRESH_KEY, number))
            .registry(transports::registry(&self.network, name)?)
            .simulated(seed, self.clock);
        Ok(self.transports.addrs(name).fold(builder, NodeBuilder::listen))
    }

    /// Stops a node as `kill -9` would, even if the test still has handles of it. Its host closes its
    /// streams and refuses dials, so the others drop it within a second. Without streams, they notice only
    /// its silence.
    pub async fn crash(&mut self, name: &str) {
        self.remove(name).crash().await;
    }

    /// Stops a node as a loss of power would. Its host is silent until the name is started again, so the
    /// others drop it only after their suspicions have timed out.
    pub async fn power_off(&mut self, name: &str) {
        let node = self.remove(name);
        self.partitions.lock().power_off(name);
        node.crash().await;
    }

    /// Lets a node leave the cluster in order.
    pub async fn leave(&mut self, name: &str) {
        self.remove(name).leave().await;
    }

    /// Stops a node until [`resume`](Self::resume), as a long garbage collection or SIGSTOP would. It
    /// sends, receives and suspects nothing, while its clock goes on. The test's own tasks and handlers
    /// that have begun are not stopped.
    pub fn pause(&self, name: &str) {
        self.node(name).endpoint().pause_tasks();
    }

    /// Lets a paused node go on.
    pub fn resume(&self, name: &str) {
        self.node(name).endpoint().resume_tasks();
    }

    /// Returns a running node.
    pub fn node(&self, name: &str) -> &Node {
        self.running.get(name).unwrap_or_else(|| panic!("no node '{name}' runs"))
    }

    /// Blocks all traffic between these nodes and the others, until [`heal`](Self::heal). A node with a
    /// new name that starts meanwhile is one of the others, and one that restarts stays on its side.
    pub fn partition(&self, side: &[&str]) {
        for one in side {
            assert!(self.partitions.lock().has_host(one), "no node '{one}' was started");
        }
        self.partitions.lock().cut_off(side);
    }

    /// Ends all partitions.
    pub fn heal(&self) {
        self.partitions.lock().heal();
    }

    /// Gives the host `name` an uplink and a downlink of so many bytes per second each, which all its
    /// connections share. `None` lifts the limit. The node may start later, and keeps the limit when it
    /// restarts. [`Network::set_uplink`] has the details, and limits one direction.
    pub fn set_bandwidth(&self, name: &str, bandwidth: Option<NonZeroU64>) {
        self.network.set_uplink(name, bandwidth);
        self.network.set_downlink(name, bandwidth);
    }

    /// The network, on which [`Network::set_default_link`] sets loss, delay and bandwidth.
    pub fn network(&self) -> &Network {
        &self.network
    }

    /// Waits until each running node has found the cluster, its live members are exactly the other running nodes, and
    /// it knows the tags and the readiness that they have set. It does not wait for changes that they make meanwhile.
    ///
    /// It also waits until the shards have settled: each partition is at its owner, unless a warning has said why not.
    ///
    /// # Panics
    /// If that takes ten minutes of tokio's clock, as it does during a partition.
    pub async fn converged(&self) {
        let deadline = Instant::now() + CONVERGENCE_TIMEOUT;
        let convergence = Convergence::begin(&self.running);
        while let Some(difference) = convergence.difference() {
            assert!(Instant::now() < deadline, "{difference}");
            sleep_until(Instant::now() + POLL_INTERVAL).await;
        }
    }

    /// Returns addresses of some running nodes, first of those that the node `name` can reach.
    fn seeds(&self, name: &str) -> Vec<Addr> {
        let partitions = self.partitions.lock();
        let mut running: Vec<_> = self.running.iter().collect();
        running.sort_by_key(|(other, _)| partitions.separates(name, other));
        running.iter().take(MAX_SEEDS).filter_map(|(_, node)| node.addresses().pop()).collect()
    }

    fn remove(&mut self, name: &str) -> Node {
        self.resume(name);
        self.running.remove(name).expect("invariant: it was resumed")
    }

    fn key(&self, kind: u8, number: u64) -> SecretKey {
        let mut bytes = [kind; 32];
        bytes[..8].copy_from_slice(&self.seed.to_be_bytes());
        bytes[8..16].copy_from_slice(&number.to_be_bytes());
        SecretKey::from_bytes(&bytes)
    }
}

const KEY_OF_NAME: u8 = 0;
const FRESH_KEY: u8 = 1;
/// The time of day at which each cluster begins.
const START_NANOS: u64 = 1_800_000_000 * 1_000_000_000;
const MAX_SEEDS: usize = 3;
const CONVERGENCE_TIMEOUT: Duration = Duration::from_secs(600);
const POLL_INTERVAL: Duration = Duration::from_millis(10);
