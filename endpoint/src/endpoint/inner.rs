//! The state that all tasks of an endpoint share.

use std::{
    collections::{BTreeMap, VecDeque},
    future::{Future, poll_fn},
    pin::{Pin, pin},
    sync::{
        Arc, OnceLock, Weak,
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
    Addr, AnyTransport, EventLimiter, HostPort, Info, NodeId, Transport, long_buffers,
    sync::{Mutex, MutexGuard, RwLock},
    task::boxed,
};
use tokio::{
    runtime::Handle,
    sync::{Notify, Semaphore, broadcast, mpsc},
    task::JoinSet,
    time::{Instant, timeout, timeout_at},
};

use crate::{
    accept::limit::AcceptLimiter,
    addressed::table::AddressTable,
    admission::{Admission, refusal_log::RefusalLog, turns::Turns},
    config::{Config, Signing},
    conn::{
        headroom::{Counts, Headroom},
        limit::ConnLimiter,
        pacer::RestartWindow,
    },
    dial::retry::RetryBudget,
    endpoint::{
        error::{Error, RequestFailure},
        task_gate::TaskGate,
    },
    features::Features,
    flow::GossipFlows,
    frame::{Class, Lane},
    handshake::message::{CookieKey, HandshakeMessage, Hello, Nonce},
    inbox::{self, NamedReceiver, reassembly::StalledMessages},
    peer::{
        Peer, conns::ConnRole, long_losses, lost_replies::LostReplies, route::Route,
        session::Session, status::dial_problem,
    },
    pool::{Pool, dialer::Dialer},
    seal::{Cluster, NodeSession},
    session::{Moment, exchange},
    stats::EndpointCounters,
};

/// The state that all tasks of an endpoint share.
pub(crate) struct EndpointInner {
    pub(crate) config: Config,
    pub(super) admission: RwLock<Admission>,
    /// How often the admission rules were replaced.
    pub(super) rules_version: AtomicU64,
    ticket: RwLock<Bytes>,
    pub(crate) key: SecretKey,
    pub(crate) us: NodeSession,
    /// What the handshakes of this node state beside the features of its version.
    pub(crate) role: OnceLock<Features>,
    pub(crate) cluster: Cluster,
    pub(crate) counters: Arc<EndpointCounters>,
    pub(crate) accept_limiter: Arc<AcceptLimiter>,
    pub(crate) conn_limiter: Arc<ConnLimiter>,
    pub(crate) headroom: Headroom,
    pub(crate) pool: Pool,
    pub(crate) refusal_log: RefusalLog,
    pub(crate) mtu_warnings: Mutex<EventLimiter>,
    pub(super) turns: Turns,
    pub(crate) stalled: Mutex<StalledMessages>,
    registry: Arc<Registry>,
    inboxes: [Arc<inbox::InboxSender>; 3],
    pub(super) peers: RwLock<BTreeMap<NodeId, Arc<Peer>>>,
    pub(crate) address_table: Mutex<AddressTable>,
    /// The turns to dial an address of that table. Dials that hang must leave conns to the peers.
    pub(crate) address_dials: Semaphore,
    /// The sessions of removed peers, the latest last.
    pub(super) retired: Mutex<VecDeque<(NodeId, Arc<Session>)>>,
    pub(super) counter_floor: AtomicU64,
    request_ids: AtomicU64,
    pub(crate) lost_replies: Arc<LostReplies>,
    pub(crate) named_receiver: RwLock<Option<Weak<dyn NamedReceiver>>>,
    listeners: Mutex<Vec<Addr>>,
    /// `None` once the endpoint is aborted.
    tasks: Mutex<Option<JoinSet<()>>>,
    /// Only a simulated endpoint can be paused.
    pub(super) task_gate: Option<Arc<TaskGate>>,
    cookies: CookieKey,
    pub(crate) runtime: Handle,
    is_closed: AtomicBool,
    closing: Notify,
    events: broadcast::Sender<Event>,
    dial_requests: mpsc::Sender<DialRequest>,
    stuck_peers: OnceLock<mpsc::Sender<NodeId>>,
    pub(crate) stalled_peers: broadcast::Sender<NodeId>,
    pub(crate) lost_peers: broadcast::Sender<NodeId>,
    pub(crate) gossip_flows: GossipFlows,
    pub(crate) restart_window: Arc<RestartWindow>,
    /// How long replies in handshakes with any peer have taken of late.
    pub(crate) handshake_round_trip: Mutex<Duration>,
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
        let jitter = config.seed.map_or_else(rand::make_rng, |seed| StdRng::seed_from_u64(!seed));
        let dialer =
            Dialer::new(registry.clone(), counters.transports.clone(), config.retry, jitter);
        let pool = Pool::with_conn_limiter(conn_limiter.clone(), dialer, config.pool);
        let mut rng = config.seed.map_or_else(rand::make_rng, StdRng::seed_from_u64);
        let accept_limiter = AcceptLimiter::of(config.max_accepted);
        let all = config.max_conns;
        let accepted = config.max_accepted;
        Self {
            headroom: Headroom::new(Counts {
                all,
                accepted,
                per_source: accept_limiter.max_open(),
            }),
            us: NodeSession { node: key.node(), session: rng.next_u64() },
            role: OnceLock::new(),
            cluster: Cluster::named(&config.cluster),
            accept_limiter,
            rules_version: AtomicU64::new(0),
            admission: RwLock::new(config.admission.clone()),
            ticket: RwLock::new(config.ticket.clone()),
            task_gate: config.seed.map(|_| Arc::default()),
            address_table: Mutex::new(AddressTable::new(&config)),
            address_dials: Semaphore::new(all.div_ceil(2).min(Semaphore::MAX_PERMITS)),
            config,
            key,
            counters,
            conn_limiter,
            pool,
            refusal_log: RefusalLog::default(),
            mtu_warnings: Mutex::new(EventLimiter::new(long_losses::MAX_WARNINGS)),
            turns: Turns::default(),
            stalled: Mutex::default(),
            registry,
            inboxes,
            peers: RwLock::default(),
            retired: Mutex::default(),
            counter_floor: AtomicU64::new(0),
            // The highest ids are reserved.
            request_ids: AtomicU64::new(rng.next_u64() >> 1),
            lost_replies: Arc::default(),
            named_receiver: RwLock::default(),
            listeners: Mutex::default(),
            tasks: Mutex::new(Some(JoinSet::new())),
            cookies: CookieKey::new(rng.random()),
            runtime: Handle::current(),
            is_closed: AtomicBool::new(false),
            closing: Notify::new(),
            events: broadcast::Sender::new(MAX_EVENTS),
            dial_requests,
            stuck_peers: OnceLock::new(),
            stalled_peers: broadcast::Sender::new(MAX_STUCK_PEERS),
            lost_peers: broadcast::Sender::new(MAX_STUCK_PEERS),
            gossip_flows: GossipFlows::default(),
            restart_window: Arc::default(),
            handshake_round_trip: Mutex::default(),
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

    /// Deletes the session keys that are over, and removes the peers whose tickets are, again and
    /// again until the endpoint is closed. The system clock may have been set since their handshakes.
    pub(crate) async fn expire_keys_and_tickets(&self) {
        while timeout(EXPIRY_INTERVAL, self.closed()).await.is_err() {
            let mut peers = self.peers();
            let now = Instant::now();
            self.stalled.lock().expire(now);
            peers.iter().for_each(|peer| peer.expire_keys(now));
            self.retired.lock().iter().for_each(|(_, session)| session.keys.expire(now));
            peers.retain(|peer| peer.is_connected());
            self.remove_denied(peers);
        }
    }

    /// Closes idle conns whenever a limit of conns is near, until the endpoint is closed.
    pub(crate) async fn keep_headroom(&self) {
        tokio::select! {
            biased;
            () = self.closed() => (),
            () = self.headroom.keep() => (),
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

    /// Whether a simulation has stopped the tasks.
    pub(crate) fn is_paused(&self) -> bool {
        self.task_gate.as_ref().is_some_and(|gate| gate.is_paused())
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
        self.peers().iter().for_each(|peer| peer.requests.end_all(RequestFailure::Closed));
        long_buffers::clear();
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

    /// Polls a future of a caller as if it ran on the endpoint's runtime. The sockets and tasks that it
    /// creates then outlive the caller's runtime.
    pub(crate) async fn in_runtime<F: Future>(&self, mut future: Pin<&mut F>) -> F::Output {
        poll_fn(|context| {
            let _entered = self.runtime.enter();
            future.as_mut().poll(context)
        })
        .await
    }

    fn spawn_in(&self, runtime: &Handle, task: impl Future<Output = ()> + Send + 'static) {
        let task = boxed(task);
        if let Some(tasks) = &mut *self.tasks() {
            while tasks.try_join_next().is_some() {}
            match &self.task_gate {
                Some(gate) => tasks.spawn_on(gate.clone().wrap(task), runtime),
                None => tasks.spawn_on(task, runtime),
            };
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

    /// Returns the ticket that this node presents.
    pub(crate) fn ticket(&self) -> Bytes {
        self.ticket.read().clone()
    }

    pub(crate) fn set_ticket(&self, ticket: Bytes) {
        *self.ticket.write() = ticket;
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
    pub(crate) fn request_dial(&self, peer: &Arc<Peer>, role: ConnRole, reason: DialReason) {
        let request = DialRequest { peer: peer.clone(), role, reason };
        if !self.is_closed() && self.dial_requests.try_send(request).is_err() {
            // Only requests for removed peers can have filled the queue. The next message asks again.
            peer.miss_dial();
            if reason == DialReason::Watch {
                peer.end_watch_dial();
            }
            peer.with_conns(|conns| match reason {
                DialReason::NoConn => conns.end_dialling(role),
                DialReason::BetterRoute | DialReason::UntriedRoutes => conns.end_restoring(role),
                DialReason::NewKey | DialReason::Doubt | DialReason::Watch => (),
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

    pub(crate) fn listeners(&self) -> Vec<Addr> {
        self.listeners.lock().clone()
    }

    pub(crate) fn add_listener(&self, addr: Addr) {
        self.listeners.lock().push(addr);
    }

    pub(crate) fn remove_listener(&self, addr: &Addr) {
        let mut listeners = self.listeners.lock();
        listeners.retain(|listener| listener != addr);
    }

    /// Returns a listener whose socket can be used to dial `to`, so that the peer sees the address that it
    /// would dial.
    pub(crate) fn listener_towards(&self, to: &Addr) -> Option<Addr> {
        let listeners = self.listeners.lock();
        listeners.iter().find(|from| can_reach(from, to)).cloned()
    }

    fn tasks(&self) -> MutexGuard<'_, Option<JoinSet<()>>> {
        self.tasks.lock()
    }
}

/// Whether packets from the socket of the listener at `from` can arrive at `to`.
fn can_reach(from: &Addr, to: &Addr) -> bool {
    let ip = |addr| match HostPort::parse(addr) {
        Ok(HostPort::Socket(socket)) => Some(socket.ip().to_canonical()),
        _ => None,
    };
    from.scheme() == to.scheme()
        && ip(from).zip(ip(to)).is_none_or(|(from, to)| {
            from.is_ipv4() == to.is_ipv4() && (to.is_loopback() || !from.is_loopback())
        })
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
    /// The current conns may be dead, or lead to an earlier session of the peer.
    Doubt,
    /// The peer is watched, and this node has dialled no stream to it.
    Watch,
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

/// How often session keys and tickets are checked for their end.
const EXPIRY_INTERVAL: Duration = Duration::from_secs(600);
/// The capacity of the channel of events. A subscriber that is slower loses the oldest ones.
const MAX_EVENTS: usize = 1024;
/// The maximum number of unread reports of stuck peers, of stalled ones, and of lost ones.
const MAX_STUCK_PEERS: usize = 256;
