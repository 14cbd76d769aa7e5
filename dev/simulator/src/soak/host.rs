//! A node that replies to requests and counts its messages.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use rumormill::{
    Admission, Inbox, Node, NodeBuilder, NodeId, Preset,
    endpoint::{Endpoint, RequestError},
    gossip::MemberInfo,
    identity::SecretKey,
    node::WeakNode,
    testing::Cluster,
};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep_until, timeout},
};

/// A node that replies to each request with the same bytes, unless they begin with [`IGNORED`].
/// Dropping it is a crash.
pub struct Host {
    /// Its name in the network.
    pub name: String,
    /// The node.
    pub node: Node,
    received: Arc<AtomicU64>,
    _receiving: JoinSet<()>,
}

/// The beginning of requests that get no reply.
pub const IGNORED: &str = "ignore";

/// Returns the key of the node with this number.
pub fn key(number: u64) -> SecretKey {
    SecretKey::from_bytes(blake3::hash(&number.to_be_bytes()).as_bytes())
}

/// Returns the builder of a node at this host, with the preset `lan` and the [`key`] of `number`.
///
/// # Panics
/// If the transports of the program conflict.
pub fn builder(cluster: &Cluster, host: &str, number: u64, admission: Admission) -> NodeBuilder {
    let builder = cluster.builder(host, admission).expect("each scheme has one transport");
    builder.preset(Preset::Lan).identity(key(number))
}

/// Lets virtual time pass.
pub async fn pass(duration: Duration) {
    sleep_until(Instant::now() + duration).await;
}

impl Host {
    /// Starts a node.
    ///
    /// # Panics
    /// If the configuration is invalid, or another node runs on that host.
    pub async fn start(builder: NodeBuilder) -> Self {
        let (node, inbox) = Box::pin(builder.start_with_inbox()).await.expect("a node starts");
        let (received, mut receiving) = (Arc::<AtomicU64>::default(), JoinSet::new());
        receiving.spawn(receive(inbox, node.downgrade(), received.clone()));
        Self { name: node.name().into(), node, received, _receiving: receiving }
    }

    /// Returns its id.
    pub fn id(&self) -> NodeId {
        self.node.id()
    }

    /// Returns its endpoint.
    pub fn endpoint(&self) -> &Endpoint {
        self.node.endpoint()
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
        let addr = seed.node.addresses().pop().ok_or("the seed has no address")?;
        self.node.operator().join(&addr).await.map_err(|error| error.to_string())?;
        let is_here = |member: &MemberInfo| member.node == self.id() && member.status().is_live();
        let known = seed.node.wait_for_members(|members| members.iter().any(is_here));
        timeout(DEADLINE, known).await.map(drop).map_err(|_| "the seed does not list it".into())
    }

    /// Sends a request, and returns how long its reply took.
    ///
    /// # Errors
    /// Why no reply came.
    pub async fn request(&self, to: NodeId, text: &str) -> Result<Duration, RequestError> {
        let since = Instant::now();
        self.node.request(to, text.to_owned(), DEADLINE).await?;
        Ok(since.elapsed())
    }
}

async fn receive(mut inbox: Inbox, node: WeakNode, received: Arc<AtomicU64>) {
    while let (Some(message), Some(node)) = (inbox.recv().await, node.upgrade()) {
        if !message.is_request() {
            received.fetch_add(1, Relaxed);
        } else if !message.bytes.starts_with(IGNORED.as_bytes()) {
            // The requester notices a reply that was not sent.
            node.reply(&message, message.bytes.clone()).ok();
        }
    }
}

/// The deadline of requests and joins.
const DEADLINE: Duration = Duration::from_secs(60);
