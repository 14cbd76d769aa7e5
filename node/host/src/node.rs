//! A cluster node: endpoint, membership, metrics and admin API, started from a configuration.

#[cfg(feature = "broker")]
mod broker_client;
#[cfg(feature = "broker")]
mod brokers;
pub(crate) mod builder;
mod error;
mod health;
mod leave;
mod metrics;
#[cfg(feature = "broker")]
mod older_broker;
mod operator;
mod reload;
pub(crate) mod replaced;
#[cfg(feature = "admin")]
mod service_health;
#[cfg(feature = "typed")]
mod shards;
mod start;
#[cfg(feature = "json")]
mod status_events;

use std::{
    fmt,
    sync::{Arc, Weak},
    time::Duration,
};

use bytes::Bytes;
#[cfg(feature = "broker")]
use rumormill_broker::{Broker, StopReport};
use rumormill_endpoint::{Class, Clock, CloseReport, Endpoint, Message, RequestError, SendError};
use rumormill_gossip::{
    BroadcastError, Gossip, LeaveReport, MemberInfo, ProfileError, RumorId, RumorReceiver, Topic,
    TopicError,
};
use rumormill_node::{Admission, NodeCore};
use rumormill_primitives::sync::Mutex;
#[cfg(feature = "typed")]
use rumormill_protocol::{Call, PendingItems, StreamCall};
use rumormill_protocol::{
    PendingCall, PendingOpen, Protocol, Protocols, Query, ServeError, ServiceClient,
};
use rumormill_state::{ClusterState, MemberChanges, Owners, Placement, Selector, View};
use rumormill_transport_api::{Addr, NodeId};
use tokio::sync::{OnceCell, watch};

#[cfg(feature = "admin")]
use crate::admin::server::AdminHandle;
#[cfg(feature = "broker")]
use crate::broker::hosted::HostedBroker;
use crate::config::AdminTokens;

use self::builder::NodeBuilder;

#[cfg(feature = "admin")]
pub(crate) use self::service_health::VACANCY_TIMEOUT;
pub use crate::metrics::count_dropped_lines;
pub use crate::metrics::{LastReload, Metrics};
#[cfg(not(feature = "admin"))]
pub use crate::no_admin::NoAdmin;
pub use error::{ReloadError, StartError};
pub use metrics::metrics_reference;
pub use operator::Operator;
pub use rumormill_node::{
    AdmissionRecords, AlreadyLeaving, CancelError, DrainReport, FailedHook, InviteError,
    JoinAttempt, KnownTicket, NotReady, OpenInvitation, Removal, RemoveError, RemovedNode,
    SourceStatus,
};
#[cfg(feature = "json")]
pub use status_events::{StatusEvents, Tags};

/// A member of a cluster.
///
/// A `Node` is a handle and cheap to clone. When the last handle is dropped, the node ends without
/// telling the other members, as in a crash; [`leave`](Self::leave) tells them.
///
/// | to | use |
/// |---|---|
/// | start a node, and to end it | [`builder`](Self::builder), [`ready`](Self::ready), [`leave`](Self::leave) |
/// | get a reply from a member | [`serve`](Self::serve) and [`call`](#method.call); [`open`](Self::open) for data of any length |
/// | see the members | [`watch_members`](Self::watch_members), [`state`](Self::state), [`select`](Self::select) |
/// | spread work over the members | [`owners`](Self::owners) |
/// | keep state for each key, across restarts | [`shards`](#method.shards) |
/// | run a task on one member | [`singleton`](#method.singleton) |
/// | send to all members | [`topic`](Self::topic) |
/// | reload the configuration, or invite and remove members | [`operator`](Self::operator) |
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use rumormill::{Admission, Node, Preset, Protocol};
///
/// // Open admission suits one machine. Other clusters have a secret, or use tickets.
/// let builder = || Node::builder("docs", Admission::Open).preset(Preset::Local);
/// let echo = Protocol::bytes("echo/1", (), async |(), _caller, request| Ok(request));
/// let first = builder().listen("tcp://127.0.0.1:0").serve(echo).start().await?;
///
/// let second = builder().join_all(first.addresses()).start().await?;
/// second.ready().await;
/// assert_eq!(second.call_bytes(first.id(), "echo/1", "hello").await?, "hello");
///
/// second.leave().await;
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Node(Arc<Inner>);

/// A reference to a [`Node`] that does not keep it running.
#[derive(Clone)]
pub struct WeakNode(Weak<Inner>);

/// How a node has shut down.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShutdownReport {
    /// How many members have confirmed the leave; `None` if membership had ended before.
    pub leave: Option<LeaveReport>,
    /// What became of all messages, and how many were still queued.
    pub report: CloseReport,
    /// What was cut off: the failed hooks, the lost keys of shards, and the cancelled work.
    pub drain: DrainReport,
    /// The report of its broker, if it hosted one. The jobs of queues that it lists as `left` are lost.
    #[cfg(feature = "broker")]
    pub broker: Option<StopReport>,
}

struct Inner {
    core: Arc<NodeCore>,
    #[cfg(feature = "broker")]
    broker: Option<HostedBroker>,
    /// Signs for the clients of brokers that act for this node.
    #[cfg(feature = "broker")]
    key: rumormill_identity::SecretKey,
    tokens: watch::Sender<AdminTokens>,
    last_reload: Mutex<Option<LastReload>>,
    #[cfg(feature = "typed")]
    shards: shards::HeldShards,
    shutdown_report: OnceCell<ShutdownReport>,
    has_left: watch::Sender<bool>,
    #[cfg(feature = "admin")]
    admin: AdminHandle,
    #[cfg(feature = "admin")]
    service_health: service_health::ServiceHealth,
}

/// Whether the caller will receive reload requests from the hooks. The admin API has to know before it serves, since
/// a client may already wait at its socket.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reloads {
    Expected,
    Unknown,
}

/// # Start and leave
impl Node {
    /// Returns a builder of a node in the cluster with this name. Nodes of clusters with different
    /// names refuse each other.
    ///
    /// ```
    /// # async fn example(secret: rumormill::Secret) -> Result<(), rumormill::StartError> {
    /// use rumormill::{Admission, Node};
    ///
    /// let node = Node::builder("orders", Admission::secret(secret))
    ///     .listen("tcp://0.0.0.0:7946")
    ///     .join("tcp://10.0.0.1:7946")
    ///     .start()
    ///     .await?;
    /// # Ok(()) }
    /// ```
    pub fn builder(cluster: impl Into<String>, admission: impl Into<Admission>) -> NodeBuilder {
        NodeBuilder::new(cluster.into(), &admission.into())
    }

    /// Waits until the node has joined, if its configuration has addresses to join. Never returns
    /// if the node leaves before that. From then on, a subscription to a topic gets each message that
    /// is published, or a gap. The nodes that it has joined may be newcomers themselves, so wait for
    /// [`synced`](Self::synced) before you act on the list of members. Cancel-safe.
    ///
    /// ```
    /// # async fn example(node: rumormill::Node) {
    /// node.ready().await;
    /// println!("{} has joined", node.id());
    /// # }
    /// ```
    pub async fn ready(&self) {
        self.core().ready().await;
    }

    /// Finishes the work that the node has accepted, and leaves the cluster, within the configured
    /// `leave.deadline`. Further calls return the same report.
    ///
    /// 1. A node that serves protocols or has hooks becomes [`Draining`](rumormill_state::Readiness::Draining), and
    ///    serves on until the members know that and have moved its keys, for a third of the deadline at most.
    /// 2. It runs the hooks of [`before_leave`](Self::before_leave). Then it refuses further calls and streams with
    ///    [`Busy`](rumormill_protocol::ErrorKind::Busy), and waits for its queued calls, its handlers and its open
    ///    streams. A handler that calls this should therefore spawn it. It does not wait for the replies and items
    ///    of its own calls.
    /// 3. It stops the hosted broker. State, shared values and topics refuse further changes and messages, and
    ///    deliver those that they have accepted. It tells the members, sends queued messages, and closes all
    ///    conns. A quarter of the deadline, at most 5 s, is kept for this.
    ///
    /// [`ShutdownReport::drain`] says what was cut off.
    ///
    /// ```
    /// # async fn example(node: rumormill::Node) {
    /// let left = node.leave().await;
    /// if !left.drain.is_complete() {
    ///     println!("the leave has cut work off: {:?}", left.drain);
    /// }
    /// # }
    /// ```
    ///
    /// # Cancel safety
    /// If the future is dropped, the node has left in part; the next call continues the leave.
    pub async fn leave(&self) -> ShutdownReport {
        self.core().end_calling_hook().await;
        self.0.shutdown_report.get_or_init(|| self.drain_and_leave()).await.clone()
    }
}

/// # Calls and streams
///
/// A node serves protocols by name. The module `protocol` describes handlers, errors and limits.
impl Node {
    /// Serves a protocol from now on. [`NodeBuilder::serve`] does so before the node joins, so that no member
    /// finds the protocol missing.
    ///
    /// ```
    /// # async fn example(node: rumormill::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// use rumormill::Protocol;
    ///
    /// node.serve(Protocol::bytes("echo/1", (), async |(), _caller, request| Ok(request)))?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`ServeError`]; nothing has changed.
    pub fn serve(&self, protocol: Protocol) -> Result<(), ServeError> {
        self.protocols().serve(protocol)
    }

    /// Calls a member or this node, and returns the reply of its handler. The type of the request names the
    /// protocol: see [`Call`].
    ///
    /// ```
    /// # #[derive(serde::Serialize, serde::Deserialize)] struct Greet(String);
    /// # impl rumormill::Call for Greet { const NAME: &str = "greet/1"; type Reply = String; type Error = rumormill::Never; }
    /// # use std::time::Duration;
    /// # async fn example(node: rumormill::Node, member: rumormill::NodeId) -> Result<(), Box<dyn std::error::Error>> {
    /// let reply = node.call(member, Greet("Bob".into())).timeout(Duration::from_secs(2)).await?;
    /// # Ok(()) }
    /// ```
    #[cfg(feature = "typed")]
    pub fn call<C: Call>(&self, to: NodeId, request: C) -> PendingCall<C::Reply, C::Error> {
        self.protocols().call(to, request)
    }

    /// Calls a member or this node for a stream of items. The type of the request names the protocol: see
    /// [`StreamCall`].
    ///
    /// ```
    /// # #[derive(serde::Serialize, serde::Deserialize)] struct Tail(String);
    /// # impl rumormill::StreamCall for Tail { const NAME: &str = "tail/1"; type Item = String; type Error = String; }
    /// # async fn example(node: rumormill::Node, member: rumormill::NodeId) -> Result<(), Box<dyn std::error::Error>> {
    /// let mut lines = node.call_stream(member, Tail("access.log".into())).await?;
    /// while let Some(line) = lines.next().await {
    ///     println!("{}", line?);
    /// }
    /// # Ok(()) }
    /// ```
    #[cfg(feature = "typed")]
    pub fn call_stream<C: StreamCall>(
        &self,
        to: NodeId,
        request: C,
    ) -> PendingItems<C::Item, C::Error> {
        self.protocols().call_stream(to, request)
    }

    /// Calls the protocol `name` of a member or of this node with bytes.
    ///
    /// ```
    /// # async fn example(node: rumormill::Node, member: rumormill::NodeId) -> Result<(), Box<dyn std::error::Error>> {
    /// let reply = node.call_bytes(member, "echo/1", "hello").await?;
    /// # Ok(()) }
    /// ```
    pub fn call_bytes(&self, to: NodeId, name: &str, request: impl AsRef<[u8]>) -> PendingCall {
        self.protocols().call_bytes(to, name, request)
    }

    /// Returns a client that calls any ready member that matches a selector, with balancing and safe retries.
    ///
    /// ```
    /// # async fn example(node: rumormill::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// let search = node.service("role=search".parse()?);
    /// let hits = search.call_bytes("search/1", "rumor").await?;
    /// # Ok(()) }
    /// ```
    pub fn service(&self, selector: Selector) -> ServiceClient {
        self.state().service(selector)
    }

    /// Makes the same call to many nodes, and yields the result of each.
    ///
    /// ```
    /// # #[derive(serde::Serialize, serde::Deserialize)] struct Load;
    /// # impl rumormill::Call for Load { const NAME: &str = "load/1"; type Reply = u32; type Error = rumormill::Never; }
    /// # async fn example(node: rumormill::Node) {
    /// node.synced().await;
    /// let mut results = node.query(node.state().view().ids(), Load);
    /// while let Some((member, load)) = results.next().await {
    ///     println!("{member}: {load:?}");
    /// }
    /// # }
    /// ```
    #[cfg(feature = "typed")]
    pub fn query<C: Call>(
        &self,
        nodes: impl IntoIterator<Item = NodeId>,
        request: C,
    ) -> Query<C::Reply, C::Error> {
        self.protocols().query(nodes, request)
    }

    /// Calls the protocol `name` of many nodes with the same bytes, and yields the result of each.
    ///
    /// ```
    /// # async fn example(node: rumormill::Node, replicas: Vec<rumormill::NodeId>) -> Result<(), Box<dyn std::error::Error>> {
    /// let quorum = node.query_bytes(replicas, "kv/put/1", "a=1").first(2).await?;
    /// # Ok(()) }
    /// ```
    pub fn query_bytes(
        &self,
        nodes: impl IntoIterator<Item = NodeId>,
        name: &str,
        request: impl AsRef<[u8]>,
    ) -> Query {
        self.protocols().query_bytes(nodes, name, request)
    }

    /// Opens a stream of bytes to the protocol `name` of a member or of this node.
    ///
    /// ```
    /// # async fn example(node: rumormill::Node, member: rumormill::NodeId) -> Result<(), Box<dyn std::error::Error>> {
    /// use tokio::io::AsyncReadExt;
    ///
    /// let mut snapshot = Vec::new();
    /// node.open(member, "snapshot/1").await?.read_to_end(&mut snapshot).await?;
    /// # Ok(()) }
    /// ```
    pub fn open(&self, to: NodeId, name: &str) -> PendingOpen {
        self.protocols().open(to, name)
    }

    /// The protocols of the node. A handler that makes calls keeps a clone of this in its state, since a
    /// clone of the `Node` would keep the node running until it leaves.
    ///
    /// ```
    /// # async fn example(node: rumormill::Node, member: rumormill::NodeId) {
    /// let protocols = node.protocols().clone();
    /// tokio::spawn(async move { protocols.call_bytes(member, "echo/1", "hello").await });
    /// # }
    /// ```
    pub fn protocols(&self) -> &Protocols {
        self.core().protocols()
    }
}

/// # Members and their state
///
/// A view has the live members at one moment, each with its tags and keys. The module `state` describes them.
impl Node {
    /// Returns all live members including this node, and all changes since then. Nothing falls between
    /// the two, and a slow reader gets the present.
    ///
    /// ```
    /// # async fn example(node: rumormill::Node) {
    /// let (view, mut changes) = node.watch_members();
    /// println!("{} members", view.len());
    /// while let Some(change) = changes.next().await {
    ///     println!("{change:?}");
    /// }
    /// # }
    /// ```
    pub fn watch_members(&self) -> (View, MemberChanges) {
        self.state().watch_members()
    }

    /// Writes the state of this node, and reads that of all members. A handler keeps a clone of this,
    /// since a clone of the `Node` would keep the node running until it leaves.
    ///
    /// ```
    /// # async fn example(node: rumormill::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// node.state().set_tag("role", "search")?;
    /// println!("{} members", node.state().view().len());
    /// # Ok(()) }
    /// ```
    pub fn state(&self) -> &ClusterState {
        self.core().state()
    }

    /// Returns the live members whose tags match a selector. This node may be one of them.
    ///
    /// ```
    /// # async fn example(node: rumormill::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// for member in node.select(&"role=search,zone!=b".parse()?).ready().ids() {
    ///     println!("{member} can search");
    /// }
    /// # Ok(()) }
    /// ```
    pub fn select(&self, selector: &Selector) -> View {
        self.state().select(selector)
    }

    /// Waits until the node has found its cluster and has the state of all live members: see
    /// [`ClusterState::synced`]. Cancel-safe.
    ///
    /// ```
    /// # async fn example(node: rumormill::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// node.synced().await;
    /// let stores = node.select(&"role=store".parse()?);
    /// # Ok(()) }
    /// ```
    pub async fn synced(&self) {
        self.state().synced().await;
    }

    /// Assigns keys to the ready members, and follows their changes. This is no lock: see [`Owners`].
    ///
    /// ```
    /// # async fn example(node: rumormill::Node) {
    /// let mut owners = node.owners(rumormill::Placement::new("carts").replicas(3));
    /// while let Some(change) = owners.changed().await {
    ///     println!("cart 42 is at {:?}", change.new.owners("cart/42"));
    /// }
    /// # }
    /// ```
    pub fn owners(&self, placement: Placement) -> Owners {
        self.state().owners(placement)
    }

    /// Waits until the other members satisfy `is_enough`, and returns them. They include members that have
    /// failed or left. If membership ends first, returns those that are known then. Cancel-safe.
    ///
    /// ```
    /// # async fn example(node: rumormill::Node) {
    /// node.wait_for_members(|members| members.iter().filter(|member| member.status().is_live()).count() >= 2).await;
    /// # }
    /// ```
    pub async fn wait_for_members(
        &self,
        is_enough: impl FnMut(&Vec<MemberInfo>) -> bool,
    ) -> Vec<MemberInfo> {
        self.gossip().wait_for(is_enough).await
    }

    /// Replaces the metadata of this node: up to 512 bytes, which members of all versions fetch. The
    /// [`state`](Self::state) has room for more.
    ///
    /// ```
    /// # async fn example(node: rumormill::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// node.set_metadata("http://10.0.0.7:8080").await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`ProfileError::Metadata`]; nothing has changed.
    ///
    /// # Cancel safety
    /// If the future is dropped, the metadata may stay as it was.
    pub async fn set_metadata(&self, metadata: impl Into<Bytes>) -> Result<(), ProfileError> {
        self.core().set_metadata(metadata.into()).await
    }
}

/// # Topics and rumors
///
/// Both reach all members, and need no broker. Prefer a topic, which keeps the order of its origin.
impl Node {
    /// Returns the topic with this name: a broadcast that waits for room, and arrives in the order of its
    /// origin. The handle does not keep the node running.
    ///
    /// ```
    /// # async fn example(node: rumormill::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// let topic = node.topic("invalidate")?;
    /// let mut subscription = topic.subscribe();
    /// topic.publish("user/42").await?;
    /// println!("{:?}", subscription.recv().await);
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`TopicError::InvalidName`].
    pub fn topic(&self, name: &str) -> Result<Topic, TopicError> {
        self.gossip().topic(name)
    }

    /// Sends a rumor to all members: see [`Gossip::broadcast`]. The events of the admin API show it, too.
    ///
    /// ```
    /// # async fn example(node: rumormill::Node) -> Result<(), Box<dyn std::error::Error>> {
    /// node.broadcast("the index was rebuilt").await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`BroadcastError`]; nothing was sent.
    ///
    /// # Cancel safety
    /// If the future is dropped, the rumor may or may not be sent.
    pub async fn broadcast(&self, bytes: impl Into<Bytes>) -> Result<RumorId, BroadcastError> {
        let bytes = bytes.into();
        let id = self.gossip().broadcast(bytes.clone()).await?;
        #[cfg(feature = "admin")]
        if let Some(hooks) = self.0.admin.hooks() {
            hooks.mirror_broadcast(id, &bytes);
        }
        Ok(id)
    }

    /// Subscribes to the rumors of other nodes from now on.
    ///
    /// ```
    /// # async fn example(node: rumormill::Node) {
    /// let mut rumors = node.rumors();
    /// while let Some(event) = rumors.recv().await {
    ///     if let rumormill::RumorEvent::Rumor(rumor) = event {
    ///         println!("{} broadcasts {:?}", rumor.origin, rumor.bytes);
    ///     }
    /// }
    /// # }
    /// ```
    pub fn rumors(&self) -> RumorReceiver {
        self.gossip().rumors()
    }
}

/// # Direct messages
///
/// These arrive in the inbox that [`NodeBuilder::start_with_inbox`] returns. Most programs use calls instead.
impl Node {
    /// Queues a message to another node, and never waits: see [`Endpoint::send`].
    ///
    /// ```
    /// # async fn example(node: rumormill::Node, member: rumormill::NodeId) -> Result<(), Box<dyn std::error::Error>> {
    /// node.send(member, "an order")?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`SendError`]; the message was not queued.
    pub fn send(&self, to: NodeId, message: impl Into<Bytes>) -> Result<(), SendError> {
        self.endpoint().send(to, Class::Bulk, message)
    }

    /// Sends a request to another node, and waits for the reply, but no longer than `deadline`. The
    /// request arrives at most once. The wait ends early if the other node restarts, fails or leaves,
    /// or if this one leaves.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # async fn example(node: rumormill::Node, member: rumormill::NodeId) -> Result<(), Box<dyn std::error::Error>> {
    /// let reply = node.request(member, "an order", Duration::from_secs(2)).await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`RequestError`].
    ///
    /// # Cancel safety
    /// If the future is dropped, a request that is still queued is not sent.
    pub async fn request(
        &self,
        to: NodeId,
        request: impl Into<Bytes>,
        deadline: Duration,
    ) -> Result<Bytes, RequestError> {
        self.endpoint().request(to, request, deadline).await
    }

    /// Replies to a request. Does nothing if `to` is a message that expects no reply.
    ///
    /// ```
    /// # async fn example(node: rumormill::Node, mut inbox: rumormill::Inbox) -> Result<(), Box<dyn std::error::Error>> {
    /// while let Some(message) = inbox.recv().await {
    ///     node.reply(&message, "done")?;
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// [`SendError`]; the reply was not queued.
    pub fn reply(&self, to: &Message, reply: impl Into<Bytes>) -> Result<(), SendError> {
        self.endpoint().reply(to, reply)
    }
}

/// # This node
impl Node {
    /// The id of the node, which is its public key.
    ///
    /// ```
    /// # async fn example(node: rumormill::Node) {
    /// println!("this is {}", node.id());
    /// # }
    /// ```
    pub fn id(&self) -> NodeId {
        self.endpoint().node()
    }

    /// The configured name of the node; may be empty.
    ///
    /// ```
    /// # async fn example(node: rumormill::Node) {
    /// println!("{} has the id {}", node.name(), node.id());
    /// # }
    /// ```
    pub fn name(&self) -> Box<str> {
        self.core().read_settings(|settings| settings.node.name.clone())
    }

    /// The addresses at which the node listens, as bound.
    ///
    /// ```
    /// # async fn example(node: rumormill::Node, builder: rumormill::NodeBuilder) -> Result<(), Box<dyn std::error::Error>> {
    /// let second = builder.join_all(node.addresses()).start().await?;
    /// # Ok(()) }
    /// ```
    pub fn addresses(&self) -> Vec<Addr> {
        self.core().addresses().to_vec()
    }

    /// The clock of the node, for timestamps. In a `testing::Cluster` it follows the virtual time.
    ///
    /// ```
    /// # async fn example(node: rumormill::Node) {
    /// let expires = node.clock().unix_seconds() + 60;
    /// # }
    /// ```
    pub fn clock(&self) -> Clock {
        self.endpoint().internals().clock()
    }

    /// Returns a reference that does not keep the node running.
    ///
    /// ```
    /// # async fn example(node: rumormill::Node) {
    /// let weak = node.downgrade();
    /// drop(node);
    /// if weak.upgrade().is_none() {
    ///     println!("that was the last handle");
    /// }
    /// # }
    /// ```
    pub fn downgrade(&self) -> WeakNode {
        WeakNode(Arc::downgrade(&self.0))
    }
}

/// # Brokers
///
/// A node hosts a broker if `broker.listen` is set.
#[cfg(feature = "broker")]
impl Node {
    /// The broker that the node hosts, if any.
    ///
    /// ```
    /// # async fn example(node: rumormill::Node) {
    /// if let Some(broker) = node.broker() {
    ///     println!("{} clients", broker.stats().conns);
    /// }
    /// # }
    /// ```
    pub fn broker(&self) -> Option<&Broker> {
        self.0.broker.as_ref().map(HostedBroker::broker)
    }

    /// The addresses of the brokers that live members host, this node included, each with its member
    /// and in the order of their starts, so that a restarted one comes last. Left out are addresses of other members that `reach` in the
    /// configuration does not allow, and their names unless `reach.names` is set, since the caller would resolve them.
    ///
    /// Brokers share messages only through an uplink. Clients that try the addresses in this order meet at the same
    /// one. Those that begin with `nats://` are for NATS clients.
    ///
    /// [`connect_broker`](Self::connect_broker) connects to one of them as this member, or to one that has a name.
    ///
    /// ```
    /// # fn example(node: &rumormill::Node) {
    /// for (member, addr) in node.brokers() {
    ///     println!("{member} has a broker at {addr}");
    /// }
    /// # }
    /// ```
    pub fn brokers(&self) -> Vec<(NodeId, Addr)> {
        self.known_brokers()
    }
}

/// # Operation and lower layers
impl Node {
    /// What an operator does with a node, or a program that runs it for one: reloads, invitations and removals,
    /// the state of joining, and the admin API.
    ///
    /// ```
    /// # async fn example(node: rumormill::Node, builder: rumormill::NodeBuilder) -> Result<(), Box<dyn std::error::Error>> {
    /// let changed = node.operator().reload(&builder.load()?).await?;
    /// # Ok(()) }
    /// ```
    pub fn operator(&self) -> Operator<'_> {
        Operator(self)
    }

    /// Returns the metrics of the node in the text format of Prometheus.
    ///
    /// ```
    /// # async fn example(node: rumormill::Node) {
    /// let page = node.prometheus();
    /// assert!(page.contains("rumormill_members"));
    /// # }
    /// ```
    pub fn prometheus(&self) -> String {
        metrics::node_page(self)
    }

    /// The membership of the node. It lists members that have failed or left, too, and has the events of
    /// suspicions and failures.
    ///
    /// ```
    /// # async fn example(node: rumormill::Node) {
    /// for member in node.gossip().members() {
    ///     println!("{} is {:?}", member.node, member.status());
    /// }
    /// # }
    /// ```
    pub fn gossip(&self) -> &Gossip {
        self.core().gossip()
    }

    /// The endpoint of the node, which sends batches of messages, and knows the routes to its peers.
    ///
    /// ```
    /// # async fn example(node: rumormill::Node, member: rumormill::NodeId, mut batch: rumormill::transport::Batch) -> Result<(), Box<dyn std::error::Error>> {
    /// node.endpoint().sender(member)?.send_batch(&mut batch).await?;
    /// # Ok(()) }
    /// ```
    pub fn endpoint(&self) -> &Endpoint {
        self.core().endpoint()
    }
}

impl Node {
    /// Ends the node as dropping all of its handles would.
    #[doc(hidden)]
    pub async fn crash(&self) {
        self.core().crash().await;
    }

    pub(crate) fn core(&self) -> &NodeCore {
        &self.0.core
    }

    #[cfg(feature = "admin")]
    pub(crate) fn admin(&self) -> &AdminHandle {
        &self.0.admin
    }

    #[cfg(feature = "admin")]
    pub(crate) fn admin_tokens(&self) -> watch::Receiver<AdminTokens> {
        self.0.tokens.subscribe()
    }
}

impl WeakNode {
    /// Returns the node, unless its last handle was dropped.
    pub fn upgrade(&self) -> Option<Node> {
        self.0.upgrade().map(Node)
    }
}

impl fmt::Debug for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Node({})", self.id())
    }
}

impl fmt::Debug for WeakNode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("WeakNode")
    }
}
