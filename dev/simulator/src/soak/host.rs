//! A whole node on a host of its own, with streams and datagrams.

use std::{
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use rumormill_endpoint::{
    Admission, Config, DialPolicy, Endpoint, Features, Inbox, Inboxes, RequestFailure, Snapshot,
};
use rumormill_gossip::{Config as GossipConfig, Gossip, MemberInfo, Profile, pack, pack_features};
use rumormill_identity::SecretKey;
use rumormill_transport_api::{Addr, NodeId};
use rumormill_transport_mem::Network;
use tokio::{
    task::JoinSet,
    time::{Instant, sleep_until, timeout},
};

use crate::nodes::{Transports, scheme_transport};

/// A node with the `lan` preset. It replies to each request with the same bytes, unless they begin
/// with [`IGNORED`]. Dropping it is a crash.
pub struct Host {
    /// Its name in the network.
    pub name: String,
    /// Its endpoint.
    pub endpoint: Arc<Endpoint>,
    /// Its membership.
    pub gossip: Gossip,
    /// Its addresses, the best first.
    pub addrs: Vec<Addr>,
    received: Arc<AtomicU64>,
    _receiving: JoinSet<()>,
}

/// The beginning of requests that get no reply.
pub const IGNORED: &str = "ignore";

/// Returns the key of the node with this number.
pub fn key(number: u64) -> SecretKey {
    SecretKey::from_bytes(blake3::hash(&number.to_be_bytes()).as_bytes())
}

/// Returns the default configuration of an endpoint, with the seed of its random numbers.
pub fn config(admission: Admission, seed: u64) -> Config {
    let reach = DialPolicy { local: true, ..DialPolicy::default() };
    Config { reach, seed: Some(seed), ..Config::new(super::CLUSTER, admission) }
}

/// Lets virtual time pass.
pub async fn pass(duration: Duration) {
    sleep_until(Instant::now() + duration).await;
}

impl Host {
    /// Starts the node with the [`key`] of `number`.
    ///
    /// # Panics
    /// If the configuration is invalid, or another node runs on that host.
    pub async fn start(
        (network, transports): (&Network, Transports),
        name: &str,
        number: u64,
        config: Config,
    ) -> Self {
        let (registry, seed) = (scheme_transport::registry(network, name, transports), config.seed);
        let started = Endpoint::start(registry, key(number), config);
        let (endpoint, Inboxes { control, gossip, bulk }) = started.expect("a valid configuration");
        let (endpoint, mut addrs) = (Arc::new(endpoint), Vec::new());
        for scheme in transports.schemes() {
            let addr = Addr::new(scheme, name).expect("a valid name");
            addrs.push(endpoint.listen(&addr).await.expect("the host is free"));
        }
        let (inboxes, config) = ([control, gossip], GossipConfig::lan());
        let gossip = Gossip::start(endpoint.clone(), inboxes, config, profile(&addrs), seed);
        let gossip = gossip.expect("invariant: the profile is short");
        let (received, mut receiving) = (Arc::<AtomicU64>::default(), JoinSet::new());
        receiving.spawn(receive(bulk, Arc::downgrade(&endpoint), received.clone()));
        Self { name: name.into(), endpoint, gossip, addrs, received, _receiving: receiving }
    }

    /// Returns its id.
    pub fn id(&self) -> NodeId {
        self.endpoint.node()
    }

    /// Returns how many messages it has received, without requests.
    pub fn received(&self) -> u64 {
        self.received.load(Relaxed)
    }

    /// Joins the cluster of `seed`, and waits until that knows this node.
    ///
    /// # Errors
    /// Why the node is no member.
    pub async fn join(&self, seed: &Self) -> Result<(), String> {
        let addr = seed.addrs.last().ok_or("the seed has no address")?;
        self.gossip.join(addr).await.map_err(|error| error.to_string())?;
        let is_here = |member: &MemberInfo| member.node == self.id() && member.status().is_live();
        let known = seed.gossip.wait_for(|members| members.iter().any(is_here));
        timeout(DEADLINE, known).await.map(drop).map_err(|_| "the seed does not list it".into())
    }

    /// Sends a request, and returns how long its reply took.
    ///
    /// # Errors
    /// Why no reply came.
    pub async fn request(&self, to: NodeId, text: &str) -> Result<Duration, RequestFailure> {
        let since = Instant::now();
        self.endpoint.request_with_reason(to, text.to_owned(), DEADLINE).await?;
        Ok(since.elapsed())
    }

    /// Presents another ticket, in handshakes and in its record.
    pub async fn set_ticket(&self, ticket: Bytes) {
        self.endpoint.set_ticket(ticket);
        self.gossip.change(profile(&self.addrs)).await.expect("invariant: the profile is short");
    }

    /// Leaves the cluster, closes the endpoint, and returns its counters.
    pub async fn leave(&self) -> Snapshot {
        self.gossip.leave(LEAVE_TIMEOUT).await;
        self.endpoint.close(CLOSE_TIMEOUT).await.snapshot
    }
}

fn profile(addrs: &[Addr]) -> Profile {
    let addresses = addrs.iter().filter_map(pack).chain([pack_features(Features::SUPPORTED)]);
    Profile { addresses: addresses.collect(), ..Profile::default() }
}

async fn receive(mut bulk: Inbox, endpoint: Weak<Endpoint>, received: Arc<AtomicU64>) {
    while let (Some(message), Some(endpoint)) = (bulk.recv().await, endpoint.upgrade()) {
        if message.question.is_none() {
            received.fetch_add(1, Relaxed);
        } else if !message.bytes.starts_with(IGNORED.as_bytes()) {
            // The requester notices a reply that was not sent.
            endpoint.reply(&message, message.bytes.clone()).ok();
        }
    }
}

/// The deadline of requests and joins.
const DEADLINE: Duration = Duration::from_secs(60);
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
