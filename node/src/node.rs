//! A cluster node: endpoint, membership, metrics and admin API, started from a configuration.

mod addresses;
#[cfg(feature = "admin")]
mod admin;
mod admission;
#[cfg(feature = "broker")]
mod brokers;
pub(crate) mod builder;
mod deprecated;
mod error;
mod expiry;
mod protocols;
mod reload;
mod reload_status;
mod start;
mod state;
mod topics;

use std::{
    fmt,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
#[cfg(feature = "broker")]
use rumormill_broker::{Broker, StopReport};
use rumormill_endpoint::{
    Class, CloseReport, Endpoint, Message, PeerSender, RequestError, RequestFailure, SendError,
};
#[cfg(feature = "stream")]
use rumormill_gossip::EventStream;
use rumormill_gossip::{
    BroadcastError, Event, Gossip, JoinError, KeyConflict, LeaveReport, MemberInfo, ProfileError,
    RumorId, RumorReceiver,
};
use rumormill_protocol::Protocols;
use rumormill_registry::Registry;
use rumormill_state::{ClusterState, Readiness};
use rumormill_transport_api::{
    Addr, NodeId,
    sync::{Mutex, MutexGuard},
};
use tokio::{
    sync::{OnceCell, broadcast, watch},
    task::{AbortHandle, JoinSet},
    time::Instant,
};

#[cfg(feature = "admin")]
use crate::admin::server::AdminHandle;
#[cfg(feature = "broker")]
use crate::broker::hosted::HostedBroker;
use crate::{
    addresses::OwnProfile,
    admission::Admitter,
    config::{AdminTokens, Config, Settings, Token},
    join::{Discovery, JoinStatus},
    metrics,
};

use self::reload_status::ReloadStatus;

#[doc(hidden)]
pub use crate::metrics::count_dropped_lines;
#[cfg(not(feature = "admin"))]
pub use crate::no_admin::NoAdmin;
pub use crate::{
    admission::{InviteError, RemoveError},
    join::{JoinAttempt, SourceStatus},
    metrics::{LastReload, Metrics, metrics_reference},
};
pub use deprecated::*;
pub use error::{ReloadError, StartError};
pub(crate) use start::StartOptions;

/// A cluster node: its endpoint, its membership, and the task that keeps it joined.
///
/// A `Node` is a handle and cheap to clone. When the last handle is dropped, the node ends without
/// telling the other members, as in a crash; [`leave`](Self::leave) tells them.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use rumormill::{Admission, Node, Preset};
///
/// // Open admission suits one machine. Other clusters list their nodes, or use tickets.
/// let builder = || Node::builder("docs", Admission::Open).preset(Preset::Local);
/// let first = builder().listen("tcp://127.0.0.1:0").start().await?;
///
/// let (second, mut inbox) = builder().join_all(first.addresses()).start_with_inbox().await?;
/// second.ready().await;
/// first.wait_for_members(|members| !members.is_empty()).await;
/// first.send(second.id(), "welcome")?;
/// let message = inbox.recv().await.ok_or("closed")?;
/// assert_eq!((message.from, &*message.bytes), (first.id(), &b"welcome"[..]));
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
pub struct ShutdownReport {
    /// How many members have confirmed the leave; `None` if membership had ended before.
    pub leave: Option<LeaveReport>,
    /// What became of all messages, and how many were still queued.
    pub report: CloseReport,
    /// The report of its broker, if it hosted one.
    #[cfg(feature = "broker")]
    pub broker: Option<StopReport>,
}

struct Inner {
    endpoint: Arc<Endpoint>,
    gossip: Arc<Gossip>,
    protocols: Protocols,
    admitter: Arc<Admitter>,
    state: ClusterState,
    #[cfg(feature = "broker")]
    broker: Option<HostedBroker>,
    addresses: Vec<Addr>,
    broker_addresses: Vec<Addr>,
    registry: Arc<Registry>,
    settings: Mutex<Settings>,
    /// What gossip advertises of this node. A change holds the lock until gossip has it, so that
    /// both see all changes in the same order.
    profile: Arc<tokio::sync::Mutex<OwnProfile>>,
    /// The addresses of that profile: those of the node, and those of its broker.
    advertised: watch::Sender<Vec<Addr>>,
    announced: watch::Sender<Vec<Addr>>,
    tokens: watch::Sender<AdminTokens>,
    join_addrs: watch::Sender<Vec<Addr>>,
    is_ready: watch::Receiver<bool>,
    join_status: Arc<JoinStatus>,
    discovery: Arc<Discovery>,
    join_task: AbortHandle,
    /// The tasks that watch the addresses of this machine and of the members, and the admission.
    address_tasks: Mutex<JoinSet<()>>,
    reload_status: ReloadStatus,
    is_leaving: AtomicBool,
    shutdown_report: OnceCell<ShutdownReport>,
    has_left: watch::Sender<bool>,
    #[cfg(feature = "admin")]
    admin: AdminHandle,
}

impl Node {
    /// The id of the node.
    pub fn id(&self) -> NodeId {
        self.0.endpoint.node()
    }

    /// The configured name of the node; may be empty.
    pub fn name(&self) -> Box<str> {
        self.0.settings().config.node.name.clone()
    }

    /// The name of its cluster.
    pub fn cluster(&self) -> &str {
        self.0.endpoint.cluster()
    }

    /// The addresses at which the node listens, as bound.
    pub fn addresses(&self) -> Vec<Addr> {
        self.0.addresses.clone()
    }

    /// The addresses that the node advertises to the other members now, the best first: the
    /// configured ones, or else those at which it listens. There, the addresses of this machine
    /// stand for an unspecified one (`0.0.0.0`, `[::]`), and change with them.
    pub fn advertised(&self) -> Vec<Addr> {
        self.0.advertised.borrow().clone()
    }

    /// The broker that the node hosts, if any.
    #[cfg(feature = "broker")]
    pub fn broker(&self) -> Option<&Broker> {
        self.0.broker.as_ref().map(HostedBroker::broker)
    }

    /// The addresses at which that broker listens, as bound; empty if there is none.
    #[cfg(feature = "broker")]
    pub fn broker_addresses(&self) -> Vec<Addr> {
        self.0.broker_addresses.clone()
    }

    /// The settings that are in force.
    pub fn settings(&self) -> Settings {
        self.0.settings().clone()
    }

    /// Those of the [`settings`](Self::settings) that version 0.2 has.
    pub fn config(&self) -> Config {
        self.0.settings().to_released()
    }

    /// All other members that are known, by id, including those that failed or left.
    pub fn members(&self) -> Vec<MemberInfo> {
        self.0.gossip.members()
    }

    /// The other members that are alive, as far as this node knows, by id. Those under suspicion
    /// count as alive.
    pub fn live_members(&self) -> Vec<MemberInfo> {
        self.0.gossip.live_members()
    }

    /// Waits until the other members satisfy `is_enough`, and returns them. If membership ends
    /// first, returns those that are known then. Cancel-safe.
    pub async fn wait_for_members(
        &self,
        is_enough: impl FnMut(&Vec<MemberInfo>) -> bool,
    ) -> Vec<MemberInfo> {
        self.0.gossip.wait_for(is_enough).await
    }

    /// Subscribes to membership events from now on. A receiver that is too slow misses the oldest
    /// events, and learns how many.
    pub fn events(&self) -> broadcast::Receiver<Event> {
        self.0.gossip.events()
    }

    /// Subscribes to membership events from now on, as a `Stream`, which ends when the node leaves.
    #[cfg(feature = "stream")]
    pub fn event_stream(&self) -> EventStream {
        self.0.gossip.event_stream()
    }

    /// Subscribes to the rumors of other nodes from now on.
    pub fn rumors(&self) -> RumorReceiver {
        self.0.gossip.rumors()
    }

    /// Sends a rumor to all members: see [`Gossip::broadcast`].
    ///
    /// # Errors
    /// [`BroadcastError`]; nothing was sent.
    ///
    /// # Cancel safety
    /// If the future is dropped, the rumor may or may not be sent.
    pub async fn broadcast(&self, bytes: impl Into<Bytes>) -> Result<RumorId, BroadcastError> {
        self.0.gossip.broadcast(bytes).await
    }

    /// Queues a message to another node, and never waits: see [`Endpoint::send`].
    ///
    /// # Errors
    /// [`SendError`]; the message was not queued.
    pub fn send(&self, to: NodeId, message: impl Into<Bytes>) -> Result<(), SendError> {
        self.0.endpoint.send(to, Class::Bulk, message)
    }

    /// Returns a sender of messages to another node, which takes many at a time and waits for room.
    ///
    /// # Errors
    /// [`SendError::UnknownPeer`].
    pub fn sender(&self, to: NodeId) -> Result<PeerSender, SendError> {
        self.0.endpoint.sender(to)
    }

    /// Sends a request to another node, and waits for the reply, but no longer than `deadline`. The
    /// request arrives at most once. The wait ends early if the other node restarts, fails or leaves,
    /// or if this one leaves.
    ///
    /// # Errors
    /// [`RequestError`].
    ///
    /// # Cancel safety
    /// If the future is dropped, the request may still be sent.
    pub async fn request(
        &self,
        to: NodeId,
        request: impl Into<Bytes>,
        deadline: Duration,
    ) -> Result<Bytes, RequestError> {
        self.0.endpoint.request(to, request, deadline).await
    }

    /// Like [`request`](Self::request), with an error that says why no reply came.
    ///
    /// # Errors
    /// [`RequestFailure`].
    ///
    /// # Cancel safety
    /// If the future is dropped, the request may still be sent.
    pub async fn request_with_reason(
        &self,
        to: NodeId,
        request: impl Into<Bytes>,
        deadline: Duration,
    ) -> Result<Bytes, RequestFailure> {
        self.0.endpoint.request_with_reason(to, request, deadline).await
    }

    /// Replies to a request. Does nothing if `to` is a message that expects no reply.
    ///
    /// # Errors
    /// [`SendError`]; the reply was not queued.
    pub fn reply(&self, to: &Message, reply: impl Into<Bytes>) -> Result<(), SendError> {
        self.0.endpoint.reply(to, reply)
    }

    /// Replaces the metadata of this node. All members fetch the new metadata.
    ///
    /// # Errors
    /// [`ProfileError::Metadata`]; nothing has changed.
    ///
    /// # Cancel safety
    /// If the future is dropped, the metadata may stay as it was.
    pub async fn set_metadata(&self, metadata: impl Into<Bytes>) -> Result<(), ProfileError> {
        let metadata = metadata.into();
        let mut current = self.0.profile.lock().await;
        self.0.gossip.set_metadata(metadata.clone()).await?;
        current.profile.metadata = metadata;
        Ok(())
    }

    /// Joins the cluster of the node at `addr`, in addition to the configured addresses: see
    /// [`Gossip::join`].
    ///
    /// # Errors
    /// [`JoinError`].
    ///
    /// # Cancel safety
    /// If the future is dropped, a conn to the node at `addr` may stay open, and that node may
    /// still send the members that it knows.
    pub async fn join(&self, addr: &Addr) -> Result<NodeId, JoinError> {
        self.0.gossip.join(addr).await
    }

    /// The last attempt to join at each address of [`Config::join`], the latest first. At most 256 are
    /// remembered.
    pub fn join_attempts(&self) -> Vec<JoinAttempt> {
        self.0.join_status.last_attempts()
    }

    /// What each source of [`Settings::discover`] has found. Empty once the node has left.
    pub fn sources(&self) -> Vec<SourceStatus> {
        self.0.discovery.statuses()
    }

    /// Whether the node takes part in the cluster: it listens, has not left, has joined if its
    /// configuration has addresses to join, and its [`Readiness`] is neither starting nor draining.
    pub fn is_ready(&self) -> bool {
        *self.0.is_ready.borrow()
            && !self.0.join_status.is_cut_off()
            && self.0.admitter.own_denial().is_none()
            && !self.0.is_leaving.load(Relaxed)
            && !self.0.gossip.is_over()
            && self.readiness() == Readiness::Ready
    }

    /// Waits until the node has joined, if its configuration has addresses to join. Never returns
    /// if the node leaves before that. Cancel-safe.
    pub async fn ready(&self) {
        let mut is_ready = self.0.is_ready.clone();
        if is_ready.wait_for(|is_ready| *is_ready).await.is_err() {
            std::future::pending().await
        }
    }

    /// Waits until another process continues with this node's key, and this one has ended because
    /// of it: see [`Gossip::key_conflict`].
    pub async fn key_conflict(&self) -> KeyConflict {
        self.0.gossip.key_conflict().await
    }

    /// The metrics of the node at this moment.
    pub fn metrics(&self) -> Metrics {
        Metrics::of(&self.0.endpoint, &self.0.gossip)
    }

    /// Returns the [`metrics`](Self::metrics) and those of the protocols in the text format of Prometheus.
    pub fn prometheus(&self) -> String {
        self.metrics().prometheus()
            + &metrics::broadcast_page(&self.0.gossip)
            + &metrics::protocols_page(&self.0.protocols.stats())
            + &metrics::state_page(&self.0.state.stats())
            + &self.admission_metrics().page()
    }

    /// Ends the node as dropping all of its handles would.
    #[doc(hidden)]
    pub async fn crash(&self) {
        self.0.is_leaving.store(true, Relaxed);
        self.0.join_task.abort();
        self.stop_watching_addresses();
        self.0.endpoint.close(Duration::ZERO).await;
        self.0.protocols.close();
    }

    /// Leaves the cluster: stops the hosted broker, tells the members, sends queued messages, and
    /// closes all conns, within the configured `leave.deadline`. Further calls return the same
    /// report.
    ///
    /// # Cancel safety
    /// If the future is dropped, the node has left in part; the next call continues the leave.
    pub async fn leave(&self) -> ShutdownReport {
        let report = self.0.shutdown_report.get_or_init(async || {
            self.0.is_leaving.store(true, Relaxed);
            self.0.join_task.abort();
            self.stop_watching_addresses();
            let deadline = Instant::now() + self.0.settings().config.leave.deadline;
            let remaining = || deadline.saturating_duration_since(Instant::now());
            #[cfg(feature = "broker")]
            let broker = match self.broker() {
                Some(broker) => Some(broker.stop(remaining() / 2).await),
                None => None,
            };
            let leave = self.0.gossip.leave(remaining()).await;
            // Only messages of applications are worth the whole deadline; queued gossip is not.
            let is_idle = self.metrics().endpoint.class(Class::Bulk).in_flight() == 0;
            let timeout = if is_idle { remaining().min(IDLE_CLOSE_TIMEOUT) } else { remaining() };
            let report = self.0.endpoint.close(timeout).await;
            self.0.protocols.close();
            #[cfg(feature = "admin")]
            self.0.admin.stop(self.0.has_left.clone());
            #[cfg(not(feature = "admin"))]
            self.0.has_left.send_replace(true);
            ShutdownReport {
                leave,
                report,
                #[cfg(feature = "broker")]
                broker,
            }
        });
        report.await.clone()
    }

    /// Waits until the node has left. Cancel-safe.
    pub async fn left(&self) {
        let mut has_left = self.0.has_left.subscribe();
        if has_left.wait_for(|has_left| *has_left).await.is_err() {
            std::future::pending().await
        }
    }

    /// The endpoint of the node, for all that has no method here.
    pub fn endpoint(&self) -> &Endpoint {
        &self.0.endpoint
    }

    /// The membership of the node.
    pub fn gossip(&self) -> &Gossip {
        &self.0.gossip
    }

    /// The transports of the node.
    pub fn registry(&self) -> &Registry {
        &self.0.registry
    }

    /// The token that clients of the admin API show over TCP, as last read.
    pub fn token(&self) -> Option<Token> {
        self.0.tokens.borrow().full.clone()
    }

    /// Returns a reference that does not keep the node running.
    pub fn downgrade(&self) -> WeakNode {
        WeakNode(Arc::downgrade(&self.0))
    }

    /// Returns what a test needs to run a join loop of its own.
    #[cfg(test)]
    pub(crate) fn parts_for_joining(
        &self,
    ) -> (Arc<Endpoint>, Arc<Gossip>, Arc<JoinStatus>, Arc<Discovery>) {
        let Inner { endpoint, gossip, join_status, discovery, .. } = &*self.0;
        (endpoint.clone(), gossip.clone(), join_status.clone(), discovery.clone())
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

impl Inner {
    fn settings(&self) -> MutexGuard<'_, Settings> {
        self.settings.lock()
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.join_task.abort();
        self.protocols.close();
    }
}

/// How long conns may take to close once no message of applications is in flight. Acks arrive
/// sooner.
const IDLE_CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
