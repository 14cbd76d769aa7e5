//! The state that all tasks of an endpoint share.

use std::{
    collections::{BTreeMap, VecDeque},
    future::Future,
    pin::pin,
    sync::{
        Arc, OnceLock,
        atomic::{
            AtomicBool, AtomicU64,
            Ordering::{Relaxed, SeqCst},
        },
    },
    time::Duration,
};

use bytes::Bytes;
use rand::{Rng, RngExt, SeedableRng, rngs::StdRng};
use rumormill_identity::SecretKey;
use rumormill_registry::Registry;
use rumormill_transport_api::{
    Addr, AnyTransport, Info, NodeId, Transport,
    sync::{Mutex, MutexGuard, RwLock},
};
use tokio::{
    runtime::Handle,
    sync::{Notify, broadcast, mpsc},
    task::JoinSet,
    time::{Instant, timeout, timeout_at},
};

use crate::{
    accept::limit::AcceptLimiter,
    admission::{Admission, Denied, Ticket, refusal_log::RefusalLog},
    config::{Config, Signing},
    conn::limit::ConnLimiter,
    dial::retry::RetryBudget,
    endpoint::{clock::saturating_add, error::Error},
    frame::{Class, Lane},
    handshake::message::{CookieKey, HandshakeMessage, Hello, Nonce},
    inbox::{self, reassembly::StalledMessages},
    peer::{Peer, conns::ConnRole, route::Route, session::Session, status::dial_problem},
    pool::Pool,
    seal::{Cluster, NodeSession},
    session::{Moment, exchange},
    stats::{Dropped, EndpointCounters},
};

/// The state that all tasks of an endpoint share.
pub(crate) struct EndpointInner {
    pub(crate) config: Config,
    admission: RwLock<Admission>,
    ticket: RwLock<Bytes>,
    pub(crate) key: SecretKey,
    pub(crate) us: NodeSession,
    pub(crate) cluster: Cluster,
    pub(crate) counters: Arc<EndpointCounters>,
    pub(crate) accept_limiter: Arc<AcceptLimiter>,
    pub(crate) conn_limiter: Arc<ConnLimiter>,
    pub(crate) pool: Pool,
    pub(crate) refusal_log: RefusalLog,
    pub(crate) stalled: Mutex<StalledMessages>,
    registry: Arc<Registry>,
    inboxes: [Arc<inbox::InboxSender>; 3],
    peers: RwLock<BTreeMap<NodeId, Arc<Peer>>>,
    retired: Mutex<VecDeque<Arc<Session>>>,
    request_ids: AtomicU64,
    listeners: Mutex<Vec<Addr>>,
    /// `None` once the endpoint is aborted.
    tasks: Mutex<Option<JoinSet<()>>>,
    cookies: CookieKey,
    runtime: Handle,
    is_closed: AtomicBool,
    closing: Notify,
    events: broadcast::Sender<Event>,
    dial_requests: mpsc::Sender<DialRequest>,
    stuck_peers: OnceLock<mpsc::Sender<NodeId>>,
    pub(crate) retry_budget: Mutex<RetryBudget>,
    rng: Mutex<StdRng>,
}

impl EndpointInner {
    pub(crate) fn new(
        registry: Arc<Registry>,
        key: SecretKey,
        config: Config,
        counters: Arc<EndpointCounters>,
        inboxes: [Arc<inbox::InboxSender>; 3],
        dial_requests: mpsc::Sender<DialRequest>,
    ) -> Self {
        let conn_limiter = ConnLimiter::new(config.max_conns);
        let pool = Pool::with_conn_limiter(conn_limiter.clone(), registry.clone(), config.pool);
        let mut rng = config.seed.map_or_else(rand::make_rng, StdRng::seed_from_u64);
        Self {
            us: NodeSession { node: key.node(), session: rng.next_u64() },
            cluster: Cluster::named(&config.cluster),
            accept_limiter: AcceptLimiter::of(config.max_accepted),
            admission: RwLock::new(config.admission.clone()),
            ticket: RwLock::new(config.ticket.clone()),
            config,
            key,
            counters,
            conn_limiter,
            pool,
            refusal_log: RefusalLog::default(),
            stalled: Mutex::default(),
            registry,
            inboxes,
            peers: RwLock::default(),
            retired: Mutex::default(),
            request_ids: AtomicU64::new(rng.next_u64()),
            listeners: Mutex::default(),
            tasks: Mutex::new(Some(JoinSet::new())),
            cookies: CookieKey::new(rng.random()),
            runtime: Handle::current(),
            is_closed: AtomicBool::new(false),
            closing: Notify::new(),
            events: broadcast::Sender::new(MAX_EVENTS),
            dial_requests,
            stuck_peers: OnceLock::new(),
            retry_budget: Mutex::default(),
            rng: Mutex::new(rng),
        }
    }

    /// Whether this node agrees on session keys with peers that can, instead of signing frames.
    pub(crate) fn has_session_keys(&self) -> bool {
        self.config.signing != Signing::Always
    }

    /// Returns a random number for a handshake. It is marked if this node agrees on session keys.
    pub(crate) fn new_nonce(&self) -> Nonce {
        let mut nonce = self.rng().random();
        if self.has_session_keys() {
            exchange::mark(&mut nonce);
        }
        nonce
    }

    /// Deletes the session keys that are over, again and again until the endpoint is closed.
    pub(crate) async fn expire_keys(&self) {
        while timeout(KEY_EXPIRY_INTERVAL, self.closed()).await.is_err() {
            let now = Instant::now();
            self.stalled.lock().expire(now);
            self.peers().iter().for_each(|peer| peer.expire_keys(now));
            let retired = self.retired.lock();
            retired.iter().for_each(|session| session.keys.expire(now));
        }
    }

    /// Requests a conn that replaces the one of `role`, so that its handshake agrees on a new session
    /// key. All other conns to the peer use that key, too.
    pub(crate) fn renew_key(
        &self,
        peer: &Arc<Peer>,
        session: &Session,
        role: ConnRole,
        now: Moment,
    ) {
        if session.keys.begin_renewal(now.monotonic) {
            self.request_dial(peer, role, DialReason::NewKey);
        }
    }

    /// Returns the transport of `addr`. It is an error if the endpoint is confidential, and neither
    /// the transport nor the endpoint encrypts.
    pub(crate) fn transport(&self, addr: &Addr) -> Result<AnyTransport, Error> {
        let transport = self.registry.transport(addr.scheme())?;
        let caps = transport.caps();
        let is_readable = !self.has_session_keys() && !caps.secure && !caps.local_only;
        if self.config.confidential && is_readable {
            Err(Error::Confidential { addr: addr.clone() })
        } else {
            Ok(transport)
        }
    }

    pub(crate) fn inbox(&self, class: Class) -> &inbox::InboxSender {
        &self.inboxes[class as usize]
    }

    /// The source of all random numbers.
    pub(crate) fn rng(&self) -> MutexGuard<'_, StdRng> {
        self.rng.lock()
    }

    /// Returns a request id that was not used before, for any peer or before a restart. So a late
    /// reply to an earlier session never matches another request.
    pub(crate) fn next_request_id(&self) -> u64 {
        self.request_ids.fetch_add(1, Relaxed) + 1
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(SeqCst)
    }

    pub(crate) fn close(&self) {
        self.is_closed.store(true, SeqCst);
        self.closing.notify_waiters();
    }

    /// Aborts all tasks. Messages that have arrived can still be received.
    pub(crate) fn abort(&self) {
        self.close();
        let tasks = self.tasks().take();
        drop(tasks);
        self.inboxes.iter().for_each(|inbox| inbox.close());
    }

    /// Waits until the endpoint is closed. Waiting tasks are woken in order, unlike those of a
    /// `watch` channel, so that simulated runs are repeatable.
    pub(crate) async fn closed(&self) {
        let mut closing = pin!(self.closing.notified());
        // A close from here on is not missed.
        closing.as_mut().enable();
        if !self.is_closed() {
            closing.await;
        }
    }

    /// Runs `task` until it ends or is aborted with the endpoint. Does nothing if the endpoint is
    /// closed.
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        // The caller has nothing to tell about a task that is not needed any more.
        self.try_spawn(task).ok();
    }

    /// Like [`spawn`](Self::spawn), with an error if the endpoint is closed.
    pub(crate) fn try_spawn(
        &self,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> Result<(), Error> {
        if self.is_closed() {
            return Err(Error::Closed);
        }
        self.spawn_until_aborted(task);
        Ok(())
    }

    /// Like [`spawn`](Self::spawn), but also while the endpoint sends its last messages.
    pub(crate) fn spawn_until_aborted(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.spawn_in(&self.runtime, task);
    }

    /// Like [`spawn`](Self::spawn), for the task of a conn whose reader names a runtime.
    pub(crate) fn spawn_on(
        &self,
        runtime: Option<&Handle>,
        task: impl Future<Output = ()> + Send + 'static,
    ) {
        if !self.is_closed() {
            self.spawn_in(runtime.unwrap_or(&self.runtime), task);
        }
    }

    fn spawn_in(&self, runtime: &Handle, task: impl Future<Output = ()> + Send + 'static) {
        if let Some(tasks) = &mut *self.tasks() {
            while tasks.try_join_next().is_some() {}
            tasks.spawn_on(task, runtime);
        }
    }

    /// Waits until all tasks have ended, and aborts those that still run at `deadline`.
    pub(crate) async fn join_tasks(&self, deadline: Instant) {
        loop {
            // A task may spawn another one while it is waited for.
            let tasks = self.tasks().as_mut().map(std::mem::take);
            let Some(mut tasks) = tasks.filter(|tasks| !tasks.is_empty()) else { return };
            while let Ok(Some(_)) = timeout_at(deadline, tasks.join_next()).await {}
            tasks.shutdown().await;
        }
    }

    pub(crate) fn peer(&self, node: NodeId) -> Option<Arc<Peer>> {
        self.peers.read().get(&node).cloned()
    }

    pub(crate) fn peers(&self) -> Vec<Arc<Peer>> {
        self.peers.read().values().cloned().collect()
    }

    /// Returns the peer, and marks it as wanted by this node. Adds it if it is not known.
    pub(crate) fn peer_or_new(
        &self,
        node: NodeId,
        routes: impl FnOnce() -> Vec<Addr>,
    ) -> Result<Arc<Peer>, Error> {
        let mut peers = self.peers.write();
        if let Some(known) = peers.get(&node) {
            known.mark_wanted();
            return Ok(known.clone());
        }
        if self.config.max_peers <= peers.len() {
            return Err(Error::TooManyPeers { limit: self.config.max_peers });
        }
        let peer = self.enter(&mut peers, node);
        peer.set_routes(self.routes(routes()));
        peer.mark_wanted();
        Ok(peer)
    }

    /// Makes routes of these addresses, with what their transports can do.
    pub(crate) fn routes(&self, addrs: Vec<Addr>) -> Vec<Route> {
        let caps = |addr: &Addr| match self.transport(addr) {
            Ok(transport) => Ok(transport.caps()),
            Err(error) => Err(dial_problem(&error)),
        };
        addrs
            .into_iter()
            .map(|addr| (caps(&addr), addr))
            .map(|(caps, addr)| Route::new(addr, caps))
            .collect()
    }

    /// Returns the peer, which has connected by itself, and adds it if there is room. Such peers
    /// get at most half of the table, so that they cannot keep out the peers that this node wants.
    pub(crate) fn inbound_peer(&self, node: NodeId) -> Result<Arc<Peer>, Error> {
        if let Some(known) = self.peer(node) {
            return Ok(known);
        }
        let mut peers = self.peers.write();
        if let Some(known) = peers.get(&node) {
            return Ok(known.clone());
        }
        let limit = self.config.max_peers;
        let inbound = || peers.values().filter(|peer| peer.is_inbound_only());
        let mut removed = None;
        if limit <= peers.len() || limit.div_ceil(2) <= inbound().count() {
            let idle = inbound().find(|peer| peer.is_idle_inbound()).map(|peer| peer.node);
            removed = self.take_peer(&mut peers, idle.ok_or(Error::TooManyPeers { limit })?);
        }
        let peer = self.enter(&mut peers, node);
        drop(peers);
        removed.iter().for_each(|removed| self.clear_removed(removed));
        Ok(peer)
    }

    fn enter(&self, peers: &mut BTreeMap<NodeId, Arc<Peer>>, node: NodeId) -> Arc<Peer> {
        let (limits, counters) = (self.config.outbox, self.counters.clone());
        let peer = Arc::new(Peer::new(node, limits, counters, self.revive(node)));
        peers.insert(node, peer.clone());
        tracing::debug!(%node, "a new peer");
        peer
    }

    /// Removes a peer, closes its conns and drops its messages. Returns whether it was known.
    pub(crate) fn remove_peer(&self, node: NodeId) -> bool {
        let mut peers = self.peers.write();
        let removed = self.take_peer(&mut peers, node);
        drop(peers);
        removed.iter().for_each(|removed| self.clear_removed(removed));
        removed.is_some()
    }

    /// Takes a peer out of the table, and closes its conns.
    fn take_peer(
        &self,
        peers: &mut BTreeMap<NodeId, Arc<Peer>>,
        node: NodeId,
    ) -> Option<Arc<Peer>> {
        let peer = peers.remove(&node)?;
        tracing::debug!(%node, "removed the peer");
        if let Some(session) = peer.forget() {
            self.retire(session);
        }
        Some(peer)
    }

    /// Drops everything that is kept for a removed peer.
    fn clear_removed(&self, peer: &Peer) {
        self.pool.evict(peer.node);
        for lane in Lane::ALL {
            peer.drop_waiting(lane, Dropped::Forgotten);
        }
    }

    /// Keeps the session of a removed peer. If the peer came back in the same session and the
    /// counters had begun anew, it would refuse all frames of this node as replays, and this node
    /// would accept its old ones.
    fn retire(&self, session: Arc<Session>) {
        let mut retired = self.retired.lock();
        if self.config.max_peers <= retired.len() {
            retired.pop_front();
        }
        retired.push_back(session);
    }

    fn revive(&self, node: NodeId) -> Option<Arc<Session>> {
        let mut retired = self.retired.lock();
        let index = retired.iter().position(|session| session.theirs.node == node)?;
        retired.remove(index)
    }

    /// Checks whether a node may be a member, and returns when its ticket expires.
    pub(crate) fn admit(&self, node: NodeId, ticket: &[u8]) -> Result<Option<Instant>, Denied> {
        let ticket = self.check_ticket(node, ticket)?;
        let now = self.config.clock.unix_seconds();
        let remaining = ticket.map(|ticket| ticket.not_after.saturating_sub(now).saturating_add(1));
        Ok(remaining
            .map(|remaining| saturating_add(Instant::now(), Duration::from_secs(remaining))))
    }

    /// Returns the ticket that this node presents.
    pub(crate) fn ticket(&self) -> Bytes {
        self.ticket.read().clone()
    }

    pub(crate) fn set_ticket(&self, ticket: Bytes) {
        *self.ticket.write() = ticket;
    }

    /// Checks whether a node may be a member now, and returns the contents of its ticket.
    pub(crate) fn check_ticket(
        &self,
        node: NodeId,
        ticket: &[u8],
    ) -> Result<Option<Ticket>, Denied> {
        let admission = self.admission.read().clone();
        admission.admit(&self.cluster, node, ticket, self.config.clock.unix_seconds())
    }

    /// Replaces the admission rules, and removes the peers that are not admitted any more.
    pub(crate) fn set_admission(&self, admission: Admission) -> Vec<NodeId> {
        *self.admission.write() = admission;
        let is_denied = |peer: &Arc<Peer>| {
            peer.ticket().is_some_and(|ticket| self.admit(peer.node, &ticket).is_err())
        };
        let denied = self.peers().into_iter().filter(is_denied).map(|peer| peer.node);
        denied.filter(|node| self.remove_peer(*node)).collect()
    }

    /// Returns the challenge that replies to a Hello, or `None` if its source address is validated.
    pub(crate) fn challenge(
        &self,
        info: &Info,
        hello: &Hello,
        len: usize,
    ) -> Option<HandshakeMessage> {
        self.cookies.challenge(info, hello, len, self.config.clock.seconds())
    }

    /// Requests a conn for `lane`, unless there is one or it is being dialled.
    pub(crate) fn dial_for(&self, peer: &Arc<Peer>, lane: Lane) {
        if let Some(role) = peer.begin_dialling(lane) {
            self.request_dial(peer, role, DialReason::NoConn);
        }
    }

    /// Requests a conn for every lane that has something to send.
    pub(crate) fn dial_for_all(&self, peer: &Arc<Peer>) {
        for lane in Lane::ALL {
            if peer.has_work(lane) {
                self.dial_for(peer, lane);
            }
        }
    }

    /// Requests a better route for `role`, if there may be one.
    pub(crate) fn restore_if_worse(&self, peer: &Arc<Peer>, role: ConnRole) {
        let is_worse = !peer.better_routes(role).is_empty();
        if is_worse && peer.with_conns(|conns| conns.begin_restoring(role)) {
            self.request_dial(peer, role, DialReason::BetterRoute);
        }
    }

    /// Requests a dial of the addresses that were never dialled, if there are any.
    pub(crate) fn try_untried_routes(&self, peer: &Arc<Peer>, role: ConnRole) {
        let has_untried = peer.with_routes(|routes| !routes.untried(role.delivery()).is_empty());
        if has_untried && peer.with_conns(|conns| conns.begin_restoring(role)) {
            self.request_dial(peer, role, DialReason::UntriedRoutes);
        }
    }

    /// Queues a dial for the connector. Does nothing if the endpoint is closed.
    fn request_dial(&self, peer: &Arc<Peer>, role: ConnRole, reason: DialReason) {
        let request = DialRequest { peer: peer.clone(), role, reason };
        if !self.is_closed() && self.dial_requests.try_send(request).is_err() {
            // Only requests for removed peers can have filled the queue. The next message asks again.
            peer.miss_dial();
            peer.with_conns(|conns| match reason {
                DialReason::NoConn => conns.end_dialling(role),
                DialReason::BetterRoute | DialReason::UntriedRoutes => conns.end_restoring(role),
                DialReason::NewKey => (),
            });
        }
    }

    /// Notes that a conn to `peer` is in use.
    pub(crate) fn connected(&self, peer: &Peer) {
        peer.reset_failures();
        self.emit_event(Event::Connected(peer.node));
    }

    /// Notes that a conn to `peer` has ended. If messages are queued, another one is dialled.
    pub(crate) fn ended(&self, peer: &Arc<Peer>) {
        self.counters.links.ended.add(1);
        if !peer.is_connected() {
            self.emit_event(Event::Disconnected(peer.node));
        }
        self.dial_for_all(peer);
    }

    /// Subscribes to the events of peers, from now on.
    pub(crate) fn events(&self) -> broadcast::Receiver<Event> {
        self.events.subscribe()
    }

    pub(crate) fn emit_event(&self, event: Event) {
        // An error means that there is no subscriber, which is fine.
        drop(self.events.send(event));
    }

    /// Returns the receiver of peers that no dial reaches; `None` if it was taken before.
    pub(crate) fn stuck_peers(&self) -> Option<mpsc::Receiver<NodeId>> {
        let (sender, receiver) = mpsc::channel(MAX_STUCK_PEERS);
        self.stuck_peers.set(sender).ok().map(|()| receiver)
    }

    /// Reports that messages wait for `peer` and no dial has reached it yet, unless there is a conn.
    pub(crate) fn report_stuck(&self, peer: &Peer) {
        if let Some(stuck_peers) = self.stuck_peers.get()
            && !peer.is_connected()
        {
            // If there is no room, the next attempt reports the peer again.
            stuck_peers.try_send(peer.node).ok();
        }
    }

    pub(crate) fn add_listener(&self, addr: Addr) {
        self.listeners.lock().push(addr);
    }

    pub(crate) fn remove_listener(&self, addr: &Addr) {
        let mut listeners = self.listeners.lock();
        listeners.retain(|listener| listener != addr);
    }

    /// Returns a listener whose socket can be used to dial, so that peers see the address that they
    /// would dial.
    pub(crate) fn listener_of(&self, scheme: &str) -> Option<Addr> {
        let listeners = self.listeners.lock();
        listeners.iter().find(|addr| addr.scheme() == scheme).cloned()
    }

    fn tasks(&self) -> MutexGuard<'_, Option<JoinSet<()>>> {
        self.tasks.lock()
    }
}

/// A request to dial a peer, which the connector handles.
pub(crate) struct DialRequest {
    pub(crate) peer: Arc<Peer>,
    pub(crate) role: ConnRole,
    pub(crate) reason: DialReason,
}

/// Why a peer is dialled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DialReason {
    /// Messages wait, and no conn carries them.
    NoConn,
    /// There may be a better route than that of the current conn.
    BetterRoute,
    /// The session key has to be renewed soon.
    NewKey,
    /// The peer has dialled this node, and some of its addresses were never dialled.
    UntriedRoutes,
}

/// An event of a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// The peer was authenticated on a conn.
    Connected(NodeId),
    /// The last conn of the peer has ended.
    Disconnected(NodeId),
    /// The peer was authenticated in another session than before: it has restarted.
    Restarted(NodeId),
    /// No route led to the peer in any attempt. The messages queued for it were dropped.
    Unreachable(NodeId),
}

/// How often session keys that are over are deleted.
const KEY_EXPIRY_INTERVAL: Duration = Duration::from_secs(600);
/// The capacity of the channel of events. A subscriber that is slower loses the oldest ones.
const MAX_EVENTS: usize = 1024;
/// The maximum number of unread reports of stuck peers.
const MAX_STUCK_PEERS: usize = 256;
