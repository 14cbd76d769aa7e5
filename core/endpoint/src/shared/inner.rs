//! The state that all tasks of an endpoint share.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    net::IpAddr,
    sync::{Arc, OnceLock, atomic::AtomicU64},
    time::Duration,
};

use bytes::Bytes;
use rand::{
    Rng, RngExt, SeedableRng,
    rngs::{SmallRng, StdRng},
};
use rumormill_identity::SecretKey;
use rumormill_pool::{
    Pool, RetryBudget,
    internal::{ConnLimiter, DialRetries, Dialer, LocalFaults, TestedAddrs},
};
use rumormill_primitives::{
    EventLimiter, long_buffers,
    sync::{Mutex, MutexGuard, RwLock},
};
use rumormill_registry::Registry;
use rumormill_transport_api::{
    Addr, AddrUse, AnyTransport, Error as TransportError, HostPort, Info, NodeId, PeerIdentity,
    Transport,
};
use tokio::{
    sync::{Semaphore, broadcast, mpsc},
    time::{Instant, timeout},
};

use crate::{
    admission::{Admission, refusal_log::RefusalLog, turns::Turns, verified::VerifiedTickets},
    config::{Config, Signing},
    error::{Error, RequestError, dial::dial_problem},
    features::Features,
    flow::GossipFlows,
    handshake_message::{CookieKey, Nonce},
    inbox::{self, reassembly::StalledMessages},
    limits::accept::AcceptLimiter,
    peer::{
        Peer,
        id::PeerId,
        route::{Route, long_losses},
        session::Session,
    },
    seal::{Cluster, NodeSession},
    session::exchange,
    shared::{
        Shared,
        address_table::{AddressTable, UnreachableAddr},
        answered_hellos::AnsweredHellos,
        dial_requests::DialRequests,
        headroom::{Counts, Headroom},
    },
    stats::EndpointCounters,
    tasks::Tasks,
};

/// The state that all tasks of an endpoint share.
pub(crate) struct EndpointInner {
    /// The part that the conns use. It has the same configuration, counters and tasks.
    pub(crate) shared: Arc<Shared>,
    pub(crate) config: Arc<Config>,
    pub(crate) tasks: Arc<Tasks>,
    pub(crate) admission: RwLock<Admission>,
    /// How often the admission rules were replaced.
    pub(super) rules_version: AtomicU64,
    pub(super) verified_tickets: VerifiedTickets,
    ticket: RwLock<Bytes>,
    pub(crate) us: NodeSession,
    /// What the handshakes of this node state beside the features of its version.
    pub(crate) role: OnceLock<Features>,
    /// The features of this version that a test has taken away.
    pub(crate) masked_features: OnceLock<Features>,
    pub(crate) cluster: Cluster,
    pub(crate) counters: Arc<EndpointCounters>,
    pub(crate) accept_limiter: Arc<AcceptLimiter>,
    pub(crate) conn_limiter: Arc<ConnLimiter>,
    pub(crate) headroom: Headroom,
    pub(crate) pool: Pool,
    pub(crate) refusal_log: RefusalLog,
    pub(super) turns: Turns,
    pub(crate) stalled: Mutex<StalledMessages>,
    pub(crate) registry: Arc<Registry>,
    pub(super) peers: RwLock<BTreeMap<PeerId, Arc<Peer>>>,
    pub(crate) address_table: RwLock<AddressTable>,
    pub(crate) unreachable_addrs: OnceLock<broadcast::Sender<UnreachableAddr>>,
    /// The turns to dial an address of that table. Dials that hang must leave conns to the peers.
    pub(crate) address_dials: Semaphore,
    /// The sessions of removed peers, the latest last.
    pub(super) retired: Mutex<VecDeque<(PeerId, Arc<Session>)>>,
    pub(super) counter_floor: AtomicU64,
    listeners: Mutex<Vec<Addr>>,
    pub(crate) local_ips: RwLock<BTreeSet<IpAddr>>,
    events: broadcast::Sender<Event>,
    stuck_peers: OnceLock<mpsc::Sender<NodeId>>,
    pub(crate) lost_peers: broadcast::Sender<NodeId>,
    /// How long replies in handshakes with any peer have taken of late.
    pub(crate) handshake_round_trip: Mutex<Duration>,
    /// The turns to dial a member that is suspected or gone.
    pub(crate) doubtful_dials: Semaphore,
    pub(crate) answered_hellos: AnsweredHellos,
    pub(crate) dial_retries: Mutex<DialRetries>,
    pub(crate) local_faults: LocalFaults,
    pub(crate) tested_addrs: TestedAddrs,
    /// The retries of idempotent requests, which the dials of dead peers must not use up.
    pub(crate) request_retries: Mutex<RetryBudget>,
    rng: Mutex<StdRng>,
}

impl EndpointInner {
    pub(crate) fn new(
        registry: Arc<Registry>,
        key: SecretKey,
        config: Config,
        counters: Arc<EndpointCounters>,
        inboxes: [Arc<inbox::InboxSender>; 3],
        dial_requests: mpsc::Sender<()>,
    ) -> Self {
        let config = Arc::new(config);
        let conn_limiter = ConnLimiter::new(config.max_conns);
        let jitter = config.seed.map_or_else(rand::make_rng, |seed| SmallRng::seed_from_u64(!seed));
        let dialer =
            Dialer::new(registry.clone(), counters.transports.clone(), config.retry, jitter);
        let pool = Pool::with_conn_limiter(conn_limiter.clone(), dialer, config.pool);
        let mut rng = config.seed.map_or_else(rand::make_rng, StdRng::seed_from_u64);
        let accept_limiter = AcceptLimiter::of(config.max_accepted);
        let all = config.max_conns;
        let accepted = config.max_accepted;
        let us = NodeSession { node: key.node(), session: rng.next_u64() };
        let tasks = Arc::new(Tasks::new(config.seed.map(|_| Arc::default())));
        let shared = Shared {
            config: config.clone(),
            key,
            counters: counters.clone(),
            tasks: tasks.clone(),
            dials: DialRequests::new(dial_requests, tasks.clone()),
            conn_limiter: conn_limiter.clone(),
            inboxes,
            named_receiver: RwLock::default(),
            // The highest ids are reserved.
            request_ids: AtomicU64::new(rng.next_u64() >> 1),
            lost_replies: Arc::default(),
            cookies: CookieKey::new(rng.random()),
            gossip_flows: GossipFlows::default(),
            stalled_peers: broadcast::Sender::new(MAX_STUCK_PEERS),
            is_starved: false.into(),
            outages: Mutex::default(),
            route_warnings: Mutex::new(EventLimiter::new(long_losses::MAX_WARNINGS)),
            mtu_warnings: Mutex::new(EventLimiter::new(long_losses::MAX_WARNINGS)),
        };
        Self {
            shared: Arc::new(shared),
            tasks,
            headroom: Headroom::new(Counts {
                all,
                accepted,
                per_source: accept_limiter.max_open(),
            }),
            us,
            role: OnceLock::new(),
            masked_features: OnceLock::new(),
            cluster: Cluster::named(&config.cluster),
            accept_limiter,
            rules_version: AtomicU64::new(0),
            verified_tickets: VerifiedTickets::default(),
            admission: RwLock::new(config.admission.clone()),
            ticket: RwLock::new(config.ticket.clone()),
            address_table: RwLock::default(),
            unreachable_addrs: OnceLock::new(),
            address_dials: Semaphore::new(all.div_ceil(2).min(Semaphore::MAX_PERMITS)),
            config,
            counters,
            conn_limiter,
            pool,
            refusal_log: RefusalLog::default(),
            turns: Turns::default(),
            stalled: Mutex::default(),
            registry,
            peers: RwLock::default(),
            retired: Mutex::default(),
            counter_floor: AtomicU64::new(0),
            listeners: Mutex::default(),
            local_ips: RwLock::default(),
            events: broadcast::Sender::new(MAX_EVENTS),
            stuck_peers: OnceLock::new(),
            lost_peers: broadcast::Sender::new(MAX_STUCK_PEERS),
            handshake_round_trip: Mutex::default(),
            doubtful_dials: Semaphore::new(MAX_DOUBTFUL_DIALS),
            answered_hellos: AnsweredHellos::default(),
            dial_retries: Mutex::default(),
            local_faults: LocalFaults::of_endpoint(),
            tested_addrs: TestedAddrs::default(),
            request_retries: Mutex::default(),
            rng: Mutex::new(rng),
        }
    }

    /// Whether this node agrees on session keys with peers that can, instead of signing frames.
    pub(crate) fn has_session_keys(&self) -> bool {
        self.config.signing != Signing::Always
    }

    /// Returns the part of `features` that no [mask](crate::Endpoint::mask_features) hides.
    pub(crate) fn unmasked(&self, features: Features) -> Features {
        features.difference(*self.masked_features.get_or_init(Features::default))
    }

    /// Returns the features by which handshakes state the role of this node.
    pub(crate) fn role(&self) -> Features {
        let role = self.role.get().copied().unwrap_or_default();
        if self.config.require_mutual_tls {
            role.union(Features::REQUIRES_MUTUAL_TLS)
        } else {
            role
        }
    }

    /// Refuses a conn whose peer has shown no certificate, if one is required. A plug-in may wrap a transport
    /// with TLS, and build it without the certificates.
    pub(crate) fn check_certificate(&self, info: &Info) -> Result<(), Error> {
        if self.config.require_mutual_tls && !matches!(info.proof, Some(PeerIdentity::Name(_))) {
            return Err(Error::NoMutualTls { addr: info.remote.clone() });
        }
        Ok(())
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
        while timeout(EXPIRY_INTERVAL, self.tasks.closed()).await.is_err() {
            let mut peers = self.peers();
            let now = Instant::now();
            self.stalled.lock().expire(now);
            self.all_peers().iter().for_each(|peer| peer.expire_keys(now));
            self.retired.lock().iter().for_each(|(_, session)| session.keys.expire(now));
            peers.retain(|peer| self.has_conn_to(peer.node()));
            self.remove_denied(peers);
        }
    }

    /// Closes idle conns whenever a limit of conns is near, until the endpoint is closed.
    pub(crate) async fn keep_headroom(&self) {
        tokio::select! {
            biased;
            () = self.tasks.closed() => (),
            () = self.headroom.keep() => (),
        }
    }

    /// Returns the transport of `addr`. It is an error if the endpoint is confidential, and neither
    /// the transport nor the endpoint encrypts, or if it lacks the mutual TLS that is required.
    pub(crate) fn transport(&self, addr: &Addr) -> Result<AnyTransport, Error> {
        let transport = self.registry.transport(addr.scheme())?;
        let caps = transport.caps();
        let is_readable = !self.has_session_keys() && !caps.secure && !caps.local_only;
        if self.config.confidential && is_readable {
            Err(Error::Confidential { addr: addr.clone() })
        } else if self.config.require_mutual_tls
            && !transport.describe_addr(addr).is_ok_and(|info| info.supports_mutual_tls())
        {
            Err(Error::NoMutualTls { addr: addr.clone() })
        } else {
            Ok(transport)
        }
    }

    /// Returns the address at which a peer was reached, for later dials. It has no options, so that of a
    /// program, which would start without its arguments, is left out.
    pub(crate) fn reached_at(&self, addr: &Addr) -> Vec<Addr> {
        let addr = addr.clone().without_options();
        let checked = self.transport(&addr).map(|it| it.check_addr(&addr, AddrUse::DialReceived));
        if matches!(checked, Ok(Err(TransportError::Unsupported { .. }))) {
            vec![]
        } else {
            vec![addr]
        }
    }

    /// The source of all random numbers.
    pub(crate) fn rng(&self) -> MutexGuard<'_, StdRng> {
        self.rng.lock()
    }

    /// Aborts all tasks. Messages that have arrived can still be received.
    pub(crate) fn abort(&self) {
        self.tasks.abort();
        self.shared.inboxes.iter().for_each(|inbox| inbox.close());
        self.peers().iter().for_each(|peer| peer.requests.end_all(RequestError::Closed));
        long_buffers::clear();
    }

    /// Makes routes of these addresses, with what their transports can do.
    pub(crate) fn routes(&self, addrs: Vec<Addr>) -> Vec<Route> {
        let caps = |addr: &Addr| match self.transport(addr) {
            Ok(transport) => Ok(transport.caps()),
            Err(error) => Err(dial_problem(&error)),
        };
        let route = |addr: Addr| {
            let caps = caps(&addr);
            let locality = self.locality(&addr);
            Route::new(addr, caps).with_locality(locality)
        };
        addrs.into_iter().map(route).collect()
    }

    /// Returns the ticket that this node presents.
    pub(crate) fn ticket(&self) -> Bytes {
        self.ticket.read().clone()
    }

    pub(crate) fn set_ticket(&self, ticket: Bytes) {
        *self.ticket.write() = ticket;
    }

    /// Notes that a conn to `peer` is in use.
    pub(crate) fn connected(&self, peer: &Peer) {
        peer.reset_failures();
        self.emit_event(Event::Connected(peer.node()));
    }

    /// Notes that a conn to `peer` has ended. If messages are queued, another one is dialled.
    pub(crate) fn ended(&self, peer: &Arc<Peer>) {
        self.counters.links.ended.add(1);
        if !self.has_conn_to(peer.node()) {
            self.emit_event(Event::Disconnected(peer.node()));
        }
        self.shared.dials.dial_for_all(peer);
    }

    fn has_conn_to(&self, node: NodeId) -> bool {
        self.peers_of(node).iter().any(|peer| peer.is_connected())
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
            && let PeerId::Main(node) = peer.id
            && !peer.is_connected()
        {
            // If there is no room, the next attempt reports the peer again.
            stuck_peers.try_send(node).ok();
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

/// An event of a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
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
pub(crate) const MAX_EVENTS: usize = 1024;
/// The maximum number of unread reports of stuck peers, of stalled ones, and of lost ones.
const MAX_STUCK_PEERS: usize = 256;

/// The dials that have a turn at a time. A further one fails if it gets none within the timeout of a dial.
const MAX_DOUBTFUL_DIALS: usize = 4;
