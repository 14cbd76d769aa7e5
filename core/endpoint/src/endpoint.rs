//! The public handle of an endpoint.

// The docs of `Endpoint` list its methods in the order of these modules.
pub(crate) mod internals;
pub(crate) mod send;

pub(crate) mod request;

pub(crate) mod peer_sender;

mod transfer;

mod admit;
mod attach;
mod awaited;
pub(crate) mod check;
mod flows;
mod local_ips;
mod member_conns;
pub(crate) mod members;
mod peer_features;
pub(crate) mod route_test;
mod simulation;
mod watched;

use std::{
    collections::BTreeSet,
    mem::DropGuard,
    net::IpAddr,
    pin::pin,
    sync::{Arc, OnceLock, atomic::AtomicBool},
    time::Duration,
};

use bytes::Bytes;
use rumormill_identity::{Purpose, SIGNATURE_LEN, SecretKey};
use rumormill_pool::{
    DialDenied, Pool, Retry,
    internal::{problem, saturating_add, unless_overtaken},
};
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, Delivery, IpProtocol, Listener, NodeId, Timeouts, Transport};
use tokio::{
    sync::{Semaphore, broadcast, mpsc},
    time::Instant,
};

use self::internals::EndpointInternals;
use crate::{
    accept::accept_conns,
    admission::{Admission, Denied, Ticket, refusal_log::RecentRefusal},
    clock::Clock,
    config::{Config, Signing},
    conn::{in_use::InUse, run_connection},
    dial::connector::run_connector,
    error::Error,
    frame::{Class, Lane},
    handshake::Established,
    inbox::{self, Inbox},
    peer::{MAX_EXCLUDED, Peer, status::PeerStatus, unsent::GiveUp, verdict::RouteVerdict},
    shared::inner::{EndpointInner, Event},
    stats::{Dropped, EndpointCounters, Snapshot},
};

/// A node's endpoint: it knows peers, keeps conns to them over any transport, and exchanges encrypted
/// messages that cannot be replayed.
///
/// | to | use |
/// |---|---|
/// | start an endpoint, and to end it | [`builder`](Self::builder), [`close`](Self::close) |
/// | send to an address | [`send_to`](Self::send_to), [`wait_for_room`](Self::wait_for_room) |
/// | send much data, and know that it has arrived | [`transfer`](Self::transfer) |
/// | sign what other nodes pass on | [`sign_message`](Self::sign_message) |
/// | send to a node by its id | [`connect`](Self::connect), [`send`](Self::send), [`request`](Self::request) |
/// | see what fails | [`unreachable_addrs`](Self::unreachable_addrs), [`events`](Self::events), [`snapshot`](Self::snapshot) |
///
/// Dropping it aborts everything at once, except the conns that are checked out of its pool or that
/// a clone of the [`Pool`] keeps. [`close`](Self::close) sends the queued messages first.
pub struct Endpoint {
    pub(crate) inner: Arc<EndpointInner>,
    accepting: Arc<Semaphore>,
    /// How many messages were dropped before the first call of `close`.
    dropped_before_close: OnceLock<u64>,
}

/// The inboxes of an endpoint, one for each class of messages.
// Complete: each class has one inbox.
#[derive(Debug)]
pub struct Inboxes {
    /// Probes.
    pub control: Inbox,
    /// Messages that a gossip protocol spreads.
    pub gossip: Inbox,
    /// Everything else, including requests.
    pub bulk: Inbox,
}

/// The final state of a closed endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CloseReport {
    /// The counters after the close.
    pub snapshot: Snapshot,
    /// Messages that were dropped during the close: they were still queued at the deadline, their peer was
    /// unreachable, or they were too long for it. Those that have left without an ack are not among them.
    pub unsent: u64,
}

/// The state of a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct PeerInfo {
    /// The peer's id.
    pub node: NodeId,
    /// The addresses at which it may be reached.
    pub routes: Vec<Addr>,
    /// Whether there is a conn on which the peer is authenticated.
    pub is_connected: bool,
}

/// This node, its listeners and its end.
impl Endpoint {
    /// Returns the id of this node.
    pub fn node(&self) -> NodeId {
        self.inner.us.node
    }

    /// Returns the addresses at which this endpoint listens, with the ports that were bound and without
    /// options. A wildcard such as `0.0.0.0` stays as it is.
    pub fn addresses(&self) -> Vec<Addr> {
        self.inner.listeners().iter().map(Addr::for_peers).collect()
    }

    /// Signs a message of the program with the node's key, as [`SecretKey::sign_message`] does. Use it for
    /// messages that other nodes pass on.
    pub fn sign_message(&self, context: &str, bytes: &[u8]) -> Vec<u8> {
        self.inner.shared.key.sign_message(context, bytes)
    }

    /// Accepts peers at `addr`, and returns the bound address.
    ///
    /// # Errors
    /// [`Error::Closed`], [`Error::Confidential`], [`Error::Registry`].
    ///
    /// # Cancel safety
    /// Dropping the future binds nothing.
    pub async fn listen(&self, addr: &Addr) -> Result<Addr, Error> {
        self.check_open()?;
        let transport = self.inner.transport(addr)?;
        let listener = self.inner.tasks.in_runtime(pin!(transport.listen(addr))).await?;
        let bound = listener.addr().clone();
        self.inner.add_listener(bound.clone());
        let accepting = accept_conns(self.inner.clone(), self.accepting.clone(), listener);
        self.inner
            .tasks
            .try_spawn(accepting)
            .inspect_err(|_| self.inner.remove_listener(&bound))?;
        tracing::debug!(addr = %bound, "listening");
        Ok(bound)
    }

    /// Closes the endpoint: refuses new messages, sends the queued ones, closes all conns, and
    /// aborts what is left after `deadline`.
    ///
    /// All attempts to dial a peer for its last messages get the timeout of one dial together.
    /// Later messages, conns and listeners are refused. Closing again has no effect.
    ///
    /// Not cancel-safe: dropping the future aborts everything at once.
    pub async fn close(&self, deadline: Duration) -> CloseReport {
        let until = saturating_add(Instant::now(), deadline);
        // This also closes the inboxes: their readers must not wait until the endpoint itself is dropped.
        let _guard = DropGuard::new((), |()| self.inner.abort());
        let before = *self.dropped_before_close.get_or_init(|| count_unsent(&self.snapshot()));
        self.inner.tasks.close();
        self.inner.shared.dials.close();
        self.accepting.close();
        self.inner.all_peers().iter().for_each(|peer| peer.drain());
        tokio::join!(biased; self.inner.pool.close_idle(until), self.inner.tasks.join(until));
        // A dial may have found further peers meanwhile.
        for peer in self.inner.all_peers() {
            for lane in Lane::ALL {
                peer.drop_waiting(lane, GiveUp::Closed);
            }
        }
        let snapshot = self.inner.counters.snapshot();
        let unsent = count_unsent(&snapshot) - before;
        CloseReport { snapshot, unsent }
    }

    /// Starts an endpoint of the node with `key`, over the transports of `registry`. Must be called
    /// inside a tokio runtime. Unlike [`builder`](Self::builder), it returns an inbox for each class.
    ///
    /// ```
    /// # mod rumormill { pub use {rumormill_endpoint as endpoint, rumormill_identity as identity, rumormill_registry::Registry}; }
    /// use std::{sync::{Arc, atomic::AtomicBool}, time::Duration};
    ///
    /// use rumormill::{Registry, endpoint::{Admission, Class, Config, Endpoint}, identity::SecretKey};
    /// # use rumormill_transport_tcp as _;
    ///
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// let registry = || Registry::linked().map(Arc::new);
    /// let config = || Config::new("docs", Admission::Open);
    /// let (a, _) = Endpoint::start(registry()?, SecretKey::generate(), config())?;
    /// let (b, mut arriving) = Endpoint::start(registry()?, SecretKey::generate(), config())?;
    ///
    /// let addr = b.listen(&"tcp://127.0.0.1:0".parse()?).await?;
    /// a.set_peer_addrs(b.node(), vec![addr])?;
    /// a.send(b.node(), Class::Gossip, "a rumor")?;
    ///
    /// let message = arriving.gossip.recv().await.ok_or("closed")?;
    /// assert_eq!((message.from, &*message.bytes), (a.node(), &b"a rumor"[..]));
    /// a.close(Duration::from_secs(1)).await;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::Config`].
    pub fn start(
        registry: Arc<Registry>,
        key: SecretKey,
        config: Config,
    ) -> Result<(Self, Inboxes), Error> {
        check(&config)?;
        let config = config.with_room_for_max_message();
        let counters = Arc::new(EndpointCounters::of(registry.schemes()));
        let limits = config.inbox;
        let inbox = |class| inbox::inbox(class, limits, counters.clone());
        let control = inbox(Class::Control);
        let gossip = inbox(Class::Gossip);
        let bulk = inbox(Class::Bulk);
        let accepting = Arc::new(Semaphore::new(config.max_accepted));
        let senders = [control.0, gossip.0, bulk.0];
        let (dial_requests, requests) = mpsc::channel(1);
        let inner = EndpointInner::new(registry, key, config, counters, senders, dial_requests);
        let inner = Arc::new(inner);
        inner.tasks.spawn(run_connector(inner.clone(), requests));
        let cloned = inner.clone();
        inner.tasks.spawn(async move { cloned.expire_keys_and_tickets().await });
        let cloned = inner.clone();
        inner.tasks.spawn(async move { cloned.keep_headroom().await });
        let cloned = inner.clone();
        inner.tasks.spawn(async move { cloned.expire_channels().await });
        let inboxes = Inboxes { control: control.1, gossip: gossip.1, bulk: bulk.1 };
        Ok((Self { inner, accepting, dropped_before_close: OnceLock::new() }, inboxes))
    }

    /// Returns the name of the cluster.
    pub fn cluster(&self) -> &str {
        &self.inner.config.cluster
    }

    /// Returns the length of the longest message in bytes, in both directions.
    pub fn max_message(&self) -> usize {
        self.inner.config.max_message
    }

    /// Returns the maximum number of known peers.
    pub fn max_peers(&self) -> usize {
        self.inner.config.max_peers
    }

    fn check_open(&self) -> Result<(), Error> {
        if self.inner.tasks.is_closed() { Err(Error::Closed) } else { Ok(()) }
    }
}

impl EndpointInternals<'_> {
    /// Returns the id of this node's session, which is drawn at random at every start.
    pub fn session(&self) -> u64 {
        self.inner.us.session
    }

    /// Returns the endpoint's clock, which also has the time of day.
    pub fn clock(&self) -> Clock {
        self.inner.config.clock
    }

    /// Signs a digest with the node's key, for this purpose and no other. Use it for messages that
    /// other nodes pass on: they sign only their own frames.
    pub fn sign(&self, purpose: Purpose, digest: &[u8; 32]) -> [u8; SIGNATURE_LEN] {
        self.inner.shared.key.sign(purpose, digest)
    }
}

/// Peers and their connections.
impl Endpoint {
    /// Connects to the node at `addr` and keeps the conn. Returns the node's id.
    ///
    /// A failed dial is retried as [`Config::retry`] says. All attempts together take at most the dial
    /// timeout of [`Config::timeouts`].
    ///
    /// # Errors
    /// [`Error::NoPeer`], [`Error::Denied`], [`Error::Timeout`], [`Error::Busy`], [`Error::Closed`],
    /// [`Error::Registry`], [`Error::Confidential`], [`Error::TooManyPeers`].
    ///
    /// # Cancel safety
    /// Dropping the future closes the conn if it was opened.
    pub async fn connect(&self, addr: &Addr) -> Result<NodeId, Error> {
        self.connect_with(addr, self.inner.config.retry).await
    }

    async fn connect_with(&self, addr: &Addr, retry: Retry) -> Result<NodeId, Error> {
        self.check_open()?;
        let established =
            self.inner.tasks.in_runtime(pin!(self.inner.connect_any(addr, retry))).await?;
        let node = established.peer.node();
        self.run_connected(addr, established)?.wait().await;
        Ok(node)
    }

    /// Starts the task of a conn. Not `async`, so that its code is not compiled in the caller's crate.
    fn run_connected(&self, addr: &Addr, established: Established) -> Result<InUse, Error> {
        let node = established.peer.node();
        established.peer.mark_wanted();

        let inner = self.inner.clone();
        let link = established.link(Some(addr.clone().without_options()));
        let dialled = self.inner.registry.addr_for_peers(addr);
        let mut table = self.inner.address_table.write();
        if table.connected_at(&dialled).is_none_or(|peer| peer.node() != node || peer.id.is_main())
        {
            table.insert(dialled.clone(), &established.peer, Some(&link), None);
        }
        drop(table);
        let peer = established.peer.clone();
        let (notice, in_use) = InUse::new();
        self.inner.tasks.try_spawn(async move {
            tokio::select! {
                biased;
                () = run_connection(&inner, &link, Lane::Urgent, established) => (),
                never = inner.follow_name(Some(dialled), &peer, &link) => match never {},
                never = notice => match never {},
            }
        })?;
        Ok(in_use)
    }

    /// Sets the addresses of a peer, in order of preference. They replace all earlier ones.
    ///
    /// # Errors
    /// [`Error::TooManyPeers`].
    pub fn set_peer_addrs(&self, node: NodeId, routes: Vec<Addr>) -> Result<(), Error> {
        let peer = self.inner.peer_or_new(node, Vec::new)?;
        peer.set_routes(self.inner.routes(routes));
        self.inner.shared.dials.dial_for_all(&peer);
        Ok(())
    }

    /// Closes all conns to a peer and drops the messages queued for it. Returns whether the peer
    /// was known.
    pub fn remove_peer(&self, node: NodeId) -> bool {
        self.inner.remove_peer(node)
    }

    /// Returns the pool of conns for raw requests and replies. They count towards
    /// [`Config::max_conns`], but never displace a conn to a peer. Only their transports protect
    /// their messages. The pool stops using conns to a peer that was removed or has restarted.
    pub fn pool(&self) -> &Pool {
        &self.inner.pool
    }
}

impl EndpointInternals<'_> {
    /// Like [`connect`](Endpoint::connect), but dials once. For callers that have their own back-off.
    pub async fn connect_once(&self, addr: &Addr) -> Result<NodeId, Error> {
        self.connect_with(addr, Retry { attempts: 1, ..Retry::default() }).await
    }

    /// Like [`connect_once`](Self::connect_once), for overlapping dials that share `has_winner`. Only the first that
    /// is answered connects, since each later one would replace its conn. The others return `None`.
    pub async fn connect_first(
        &self,
        addr: &Addr,
        has_winner: &AtomicBool,
    ) -> Option<Result<NodeId, Error>> {
        unless_overtaken(self.connect_once(addr), has_winner).await
    }

    /// Returns a clause that says what to check after dials of these addresses have timed out.
    pub fn timeout_advice<'a>(&self, addrs: impl IntoIterator<Item = &'a Addr>) -> &'static str {
        // Streams over UDP are those of QUIC, whose handshake has only full packets.
        let is_quic = |addr: &Addr| {
            self.inner.registry.transport(addr.scheme()).is_ok_and(|transport| {
                let protocol = transport.describe_addr(addr).ok().and_then(|it| it.ip_protocol());
                protocol == Some(IpProtocol::Udp) && transport.caps().delivery == Delivery::Stream
            })
        };
        if addrs.into_iter().any(is_quic) {
            "; check that UDP passes, that the MTU of the path is at least 1280, and that endpoint.timeouts.dial is long enough"
        } else {
            "; if dials take longer, raise endpoint.timeouts.dial"
        }
    }

    /// Sets the addresses that a peer advertises. They replace the addresses that were advertised
    /// before, but not those of [`set_peer_addrs`](Endpoint::set_peer_addrs) or
    /// [`connect`](Endpoint::connect).
    ///
    /// Returns the addresses that [`Config::reach`] denies, which are not used, with the reason for
    /// each. The addresses of a name are checked at each dial.
    ///
    /// # Errors
    /// [`Error::TooManyPeers`].
    pub fn set_advertised_addrs(
        &self,
        node: NodeId,
        routes: Vec<Addr>,
    ) -> Result<Vec<(Addr, DialDenied)>, Error> {
        let mut allowed = Vec::new();
        let mut refused = Vec::new();
        for addr in routes {
            match self.inner.may_dial(&addr) {
                Ok(()) => allowed.push(addr),
                Err(why) => refused.push((addr, why)),
            }
        }
        let peer = self.inner.peer_or_new(node, Vec::new)?;
        let excluded = refused.iter().take(MAX_EXCLUDED);
        peer.set_excluded(
            excluded.map(|(addr, why)| (addr.clone(), problem(&why.to_string()))).collect(),
        );
        peer.set_advertised_routes(self.inner.routes(allowed));
        self.inner.shared.dials.dial_for_all(&peer);
        Ok(refused)
    }

    /// Clears the back-off of all routes to a peer, so that the next message tries them at once.
    pub fn reset_backoff(&self, node: NodeId) {
        if let Some(peer) = self.inner.peer(node) {
            peer.reset_failures();
            peer.with_routes(|routes| routes.reset_backoff());
        }
    }

    /// Returns the session in which a peer has authenticated itself on a conn that is open.
    pub fn live_session(&self, node: NodeId) -> Option<u64> {
        self.inner.live_peer(node)?.live_session()
    }

    /// Closes the conns that use one of these IP addresses, which this machine has no more: no reply
    /// can arrive there. Their unacked messages are sent again over other conns.
    pub fn close_conns_at(&self, lost: &[IpAddr]) {
        self.inner.all_peers().iter().for_each(|peer| peer.abort_conns_at(lost));
    }
}

/// Events, status and counters.
impl Endpoint {
    /// Subscribes to the events of peers, from now on. A slow subscriber loses the oldest events,
    /// and gets their number.
    pub fn events(&self) -> broadcast::Receiver<Event> {
        self.inner.events()
    }

    /// Returns the known peers, ordered by id.
    pub fn peers(&self) -> Vec<PeerInfo> {
        let info = |peer: &Arc<Peer>| PeerInfo {
            is_connected: self.internals().live_session(peer.node()).is_some(),
            ..PeerInfo::of(peer)
        };
        self.inner.peers().iter().map(info).collect()
    }

    /// Returns how a peer is reached now; `None` if it is not known.
    pub fn peer_status(&self, node: NodeId) -> Option<PeerStatus> {
        self.inner.live_peer(node).map(|peer| peer.status())
    }

    /// Returns which transports carry the traffic to a peer, and which have failed; `None` if it is not known.
    ///
    /// Unlike [`peer_status`](Self::peer_status), this leaves out the failures of a restart or a short outage.
    pub fn route_verdict(&self, node: NodeId) -> Option<RouteVerdict> {
        self.inner.live_peer(node).map(|peer| peer.verdict(Instant::now()))
    }

    /// Returns why conns were refused, the latest first. Peers can choose the ids that they claim, so
    /// only the last 64 nodes and reasons are kept.
    pub fn recent_refusals(&self) -> Vec<RecentRefusal> {
        self.inner.refusal_log.recent(Instant::now())
    }

    /// Returns the current counters.
    pub fn snapshot(&self) -> Snapshot {
        self.inner.counters.snapshot()
    }
}

impl EndpointInternals<'_> {
    /// Returns the number of received messages that pass no inbox: replies, and those of named protocols.
    pub fn dispatched(&self) -> u64 {
        self.inner.counters.dispatched.get()
    }

    /// Returns the receiver of peers for which messages wait although no dial is accepted after about half
    /// a second, or after the first failed attempt. `None` if it was taken before: there is one for
    /// each endpoint.
    ///
    /// A peer is reported again with each later attempt, as long as messages wait and it has no
    /// conn. While 256 reports are unread, further ones are skipped.
    pub fn stuck_peers(&self) -> Option<mpsc::Receiver<NodeId>> {
        self.inner.stuck_peers()
    }

    /// Subscribes to the peers whose conns are open but have [stalled](PeerStatus::is_stalled), from
    /// now on. A relay may reach them. While 256 reports are unread, the oldest ones are dropped.
    pub fn stalled_peers(&self) -> broadcast::Receiver<NodeId> {
        self.inner.shared.stalled_peers.subscribe()
    }
}

/// Admission.
impl Endpoint {
    /// Replaces the admission rules, for example after a change of the node list or a revocation of
    /// tickets. Removes the peers that are not admitted any more, and returns their ids. A peer is
    /// judged by its newest ticket, from a handshake or from its record as a member.
    pub fn set_admission(&self, admission: Admission) -> Vec<NodeId> {
        self.inner.set_admission(admission)
    }

    /// Checks whether a node that presents `ticket` may be a member. Returns the ticket's contents
    /// if admission is by tickets.
    ///
    /// # Errors
    /// [`Denied`].
    pub fn admits(&self, node: NodeId, ticket: &[u8]) -> Result<Option<Ticket>, Denied> {
        self.inner.check_ticket(node, ticket)
    }

    /// Returns the ticket that this node presents to its peers.
    pub fn ticket(&self) -> Bytes {
        self.inner.ticket()
    }

    /// Replaces the ticket that this node presents, for example before it expires. Open conns are
    /// not affected.
    pub fn set_ticket(&self, ticket: Bytes) {
        self.inner.set_ticket(ticket);
    }
}

impl PeerInfo {
    fn of(peer: &Peer) -> Self {
        Self { node: peer.node(), routes: peer.routes(), is_connected: peer.is_connected() }
    }
}

impl Drop for Endpoint {
    fn drop(&mut self) {
        self.inner.abort();
    }
}

fn count_unsent(snapshot: &Snapshot) -> u64 {
    let reasons = [Dropped::Closed, Dropped::TooLarge, Dropped::Unreachable];
    snapshot.classes.iter().flat_map(|class| reasons.map(|why| class.dropped(why))).sum()
}

fn check(config: &Config) -> Result<(), Error> {
    let problem = |setting, problem| Err(Error::Config { setting, problem });
    match config {
        Config { cluster, .. } if cluster.is_empty() => {
            problem("cluster", "is empty; give the cluster a name that no other has")
        }
        Config { max_message, .. } if 1 << 30 < *max_message => {
            problem("max_message", "is over 1 GiB; send large things in pieces")
        }
        Config { admission: Admission::Nodes(nodes), .. } if **nodes == BTreeSet::new() => {
            problem("admission", "is an empty list; list the nodes of the cluster")
        }
        Config { require_post_quantum: true, signing: Signing::Always, .. } => {
            problem("require_post_quantum", "needs session keys; do not sign always")
        }
        Config { max_conns: 0, .. } => problem("max_conns", "is 0; a node needs at least one conn"),
        Config { timeouts: Timeouts { dial, read, write }, .. }
            if MAX_TIMEOUT < *dial.max(read).max(write) =>
        {
            problem("timeouts", "are over a day; a few seconds are usual")
        }
        _ => Ok(()),
    }
}

const MAX_TIMEOUT: Duration = Duration::from_secs(24 * 3600);
