//! The state that the driver and all tasks of a relay share.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
};

use rumormill_endpoint::{Class, Endpoint, Message, SendError};
use rumormill_primitives::{
    LogLimiter,
    sync::{Mutex, MutexGuard},
};
use rumormill_transport_api::NodeId;
use tokio::{sync::mpsc, time::Instant};

use crate::{
    Counters, MemberInfo, MemberStatus, ordered_watch,
    relay::{
        any_conn::SCHEME,
        carried::{CarriedConns, RelayRates, Verdict},
        message::{Body, CloseReason, RelayMessage, Step},
    },
};

/// The state that the driver and all tasks of a relay share.
pub(super) struct RelayInner {
    pub(super) endpoint: Arc<Endpoint>,
    pub(super) members: ordered_watch::Receiver<Vec<MemberInfo>>,
    is_enabled: AtomicBool,
    /// The conns of other members that this one relays.
    carried: Mutex<CarriedConns>,
    /// The conns of this member that others relay.
    conns: Mutex<BTreeMap<ConnKey, mpsc::Sender<Body>>>,
    /// Takes the conns that other members have dialled.
    accepted: mpsc::Sender<RelayedConn>,
    last_id: AtomicU64,
    stats: RelayStats,
}

/// Identifies a relayed conn.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ConnKey {
    pub(super) relay: NodeId,
    /// The member at the other end.
    pub(super) node: NodeId,
    pub(super) id: u64,
}

/// This member's end of a conn that another member relays. Dropping it closes the conn.
pub(super) struct RelayedConn {
    pub(super) inner: Arc<RelayInner>,
    pub(super) key: ConnKey,
    /// What the other end has sent. It ends if the relay is gone.
    pub(super) arrived: mpsc::Receiver<Body>,
    pub(super) is_closed: bool,
}

/// The counters, and what decides when dropped messages are logged.
#[derive(Debug)]
struct RelayStats(Mutex<State>);

#[derive(Debug)]
struct State {
    counters: Counters,
    limiter: LogLimiter<()>,
}

impl RelayInner {
    pub(super) fn new(
        endpoint: Arc<Endpoint>,
        members: ordered_watch::Receiver<Vec<MemberInfo>>,
        rates: RelayRates,
        accepted: mpsc::Sender<RelayedConn>,
    ) -> Self {
        Self {
            // Ids of earlier sessions are not used again.
            last_id: AtomicU64::new(endpoint.internals().session()),
            endpoint,
            members,
            is_enabled: AtomicBool::new(true),
            carried: Mutex::new(CarriedConns::new(rates, Instant::now())),
            conns: Mutex::default(),
            accepted,
            stats: RelayStats::default(),
        }
    }

    /// Sets whether this member relays for others. If not, it ends the conns that it relays.
    pub(super) fn set_enabled(&self, is_enabled: bool) {
        self.is_enabled.store(is_enabled, Relaxed);
        if !is_enabled {
            self.carried().retain_members(|_| false);
        }
    }

    pub(super) fn count(&self, counters: &Counters) -> Counters {
        let relay_active = self.carried().len() as u64;
        let Counters { relay_conns, relay_bytes, relay_dropped, relay_refused, .. } =
            self.stats.with(|state| state.counters);
        Counters {
            relay_active,
            relay_conns,
            relay_bytes,
            relay_dropped,
            relay_refused,
            ..*counters
        }
    }

    /// Handles a message of a relayed conn. Never waits.
    pub(super) fn receive(self: &Arc<Self>, message: &Message) {
        let now = Instant::now();
        // Otherwise relayed messages could go round in circles. A queued message takes this route if the direct
        // conn of its sender has just ended, so it is no reason for a warning.
        if message.via.scheme() == SCHEME {
            tracing::debug!(from = %message.from, "dropped a message that was relayed before");
            return self.stats.late();
        }
        match RelayMessage::read(&message.bytes) {
            Ok(relayed) if relayed.step == Step::ToRelay => self.relay(message.from, relayed, now),
            Ok(relayed) => self.deliver(message.from, relayed),
            Err(_) => self.stats.dropped(message.from, "they are malformed", now),
        }
    }

    /// Passes on a message that another member has sent to a third one.
    fn relay(&self, from: NodeId, message: RelayMessage, now: Instant) {
        let RelayMessage { node: to, conn: id, mut body, .. } = message;
        // A reply that is not sent is one to a message that comes again.
        let reply = |why| {
            let body = Body::Close(why);
            self.send(from, Step::FromRelay, to, id, body).unwrap_or_default();
        };
        if body == Body::Open
            && let Err(why) = self.open(from, to, id, now)
        {
            tracing::debug!(%from, %to, ?why, "a conn is not relayed");
            self.stats.refused();
            return reply(why);
        }
        let verdict = self.carried().check((from, to), id, &body, body.len(), now);
        match (verdict, &body) {
            (Verdict::Refuse, Body::Close(_)) => return,
            (Verdict::Refuse, _) => {
                self.stats.late();
                return reply(CloseReason::UnknownConn);
            }
            (Verdict::Drop, Body::Close(_)) | (Verdict::Forward, _) => (),
            (Verdict::Drop, _) => return self.stats.dropped(from, "a limit is reached", now),
        }
        match &mut body {
            Body::Accept => self.stats.opened(),
            Body::Ack { has_headroom, .. } => {
                *has_headroom = self.carried().has_headroom(from, to, id, now)
            }
            Body::Close(_) => self.carried().close(from, to, id),
            _ => (),
        }
        let len = body.len();
        match self.send(to, Step::FromRelay, from, id, body) {
            Ok(()) => self.stats.relayed(len),
            Err(SendError::Full) => {
                self.stats.dropped(from, "the queue for the other member is full", now)
            }
            // The other member may just have left. The sender repeats the message, or gives the conn up.
            Err(error) => {
                tracing::debug!(%from, %to, %error, "a message was not relayed");
                self.stats.late();
            }
        }
    }

    /// Adds a conn between two other members, if this one may relay it.
    fn open(&self, from: NodeId, to: NodeId, id: u64, now: Instant) -> Result<(), CloseReason> {
        if !self.is_enabled.load(Relaxed) {
            return Err(CloseReason::Disabled);
        }
        let is_connected =
            from != to && self.is_live(from) && self.is_live(to) && self.is_connected(to);
        if !is_connected {
            return Err(CloseReason::NotConnected);
        }
        self.carried().open(from, to, id, now)
    }

    /// Handles a message that a relay has passed on to this member.
    fn deliver(self: &Arc<Self>, relay: NodeId, message: RelayMessage) {
        let key = ConnKey { relay, node: message.node, id: message.conn };
        if !self.endpoint.internals().accepts_relay(relay) {
            // Without its conn, a further message is answered as that of an unknown one.
            tracing::debug!(%relay, "the relay does not require mutual TLS");
            self.remove(&key);
        } else if message.body == Body::Open {
            return match self.accept(key) {
                Ok(()) => (),
                Err(why) => self.send_to_relay(key, Body::Close(why)),
            };
        }
        let is_close = matches!(message.body, Body::Close(_));
        let conn = self.conns().get(&key).cloned();
        match conn {
            // If there is no room, the other end sends the message again.
            Some(conn) => drop(conn.try_send(message.body)),
            None if is_close => (),
            None => self.send_to_relay(key, Body::Close(CloseReason::UnknownConn)),
        }
    }

    /// Accepts a conn that another member has dialled.
    fn accept(self: &Arc<Self>, key: ConnKey) -> Result<(), CloseReason> {
        if !self.endpoint.internals().uses_relays() {
            return Err(CloseReason::Disabled);
        }
        if !self.is_live(key.node) {
            return Err(CloseReason::NotConnected);
        }
        let conn = self.add(key).ok_or(CloseReason::Full)?;
        conn.send(Body::Accept);
        // A conn for which there is no room is closed when it is dropped.
        drop(self.accepted.try_send(conn));
        Ok(())
    }

    /// Returns the id of a new conn.
    pub(super) fn next_id(&self) -> u64 {
        self.last_id.fetch_add(1, Relaxed)
    }

    /// Adds a conn of this member. Returns `None` if there are too many.
    pub(super) fn add(self: &Arc<Self>, key: ConnKey) -> Option<RelayedConn> {
        let mut conns = self.conns();
        let with_node = conns.keys().filter(|other| other.node == key.node).count();
        let is_full = conns.len() >= MAX_CONNS || with_node >= MAX_CONNS_WITH_NODE;
        if is_full || conns.contains_key(&key) {
            return None;
        }
        let (sender, arrived) = mpsc::channel(MAX_ARRIVED);
        conns.insert(key, sender);
        Some(RelayedConn { inner: self.clone(), key, arrived, is_closed: false })
    }

    pub(super) fn remove(&self, key: &ConnKey) {
        self.conns().remove(key);
    }

    /// Ends the conns of this member that `relay` relays.
    pub(super) fn close_through(&self, relay: NodeId) {
        self.conns().retain(|key, _| key.relay != relay);
    }

    /// Ends the conns to, from and through nodes that are no live members any more.
    pub(super) fn on_members_changed(&self) {
        let is_live = |node| self.is_live(node);
        self.carried().retain_members(is_live);
        self.conns().retain(|key, _| is_live(key.relay) && is_live(key.node));
    }

    /// Returns the other live members.
    pub(super) fn live_members(&self) -> Vec<NodeId> {
        let members = self.members.borrow();
        let live = members.iter().filter(|member| member.standing.is_live());
        live.map(|member| member.node).collect()
    }

    pub(super) fn is_live(&self, node: NodeId) -> bool {
        self.status(node).is_some_and(MemberStatus::is_live)
    }

    pub(super) fn status(&self, node: NodeId) -> Option<MemberStatus> {
        let members = self.members.borrow();
        let index = members.binary_search_by_key(&node, |member| member.node).ok()?;
        Some(members[index].status())
    }

    /// Whether this member has a conn to `node` that no other member relays.
    pub(super) fn is_connected(&self, node: NodeId) -> bool {
        let status = self.endpoint.peer_status(node);
        status.is_some_and(|status| status.route.is_some() && !status.is_relayed)
    }

    /// Sends a message to the other end of a conn of this member.
    pub(super) fn send_to_relay(&self, key: ConnKey, body: Body) {
        // What is not sent counts as lost, and is sent again.
        self.send(key.relay, Step::ToRelay, key.node, key.id, body).unwrap_or_default();
    }

    fn send(
        &self,
        to: NodeId,
        step: Step,
        node: NodeId,
        conn: u64,
        body: Body,
    ) -> Result<(), SendError> {
        let message = RelayMessage { step, node, conn, body }.encode();
        self.endpoint.internals().send_over_stream(to, Class::Gossip, message)
    }

    fn carried(&self) -> MutexGuard<'_, CarriedConns> {
        self.carried.lock()
    }

    fn conns(&self) -> MutexGuard<'_, BTreeMap<ConnKey, mpsc::Sender<Body>>> {
        self.conns.lock()
    }
}

impl RelayedConn {
    pub(super) fn send(&self, body: Body) {
        self.inner.send_to_relay(self.key, body);
    }

    /// Waits until the other end has accepted the conn; returns the reason if it is refused.
    pub(super) async fn accepted(&mut self) -> Result<(), CloseReason> {
        match self.arrived.recv().await {
            Some(Body::Accept) => Ok(()),
            Some(Body::Close(why)) => {
                self.is_closed = true;
                Err(why)
            }
            _ => Err(CloseReason::Finished),
        }
    }
}

impl Drop for RelayedConn {
    fn drop(&mut self) {
        self.inner.remove(&self.key);
        if !self.is_closed {
            self.send(Body::Close(CloseReason::Finished));
        }
    }
}

impl Default for RelayStats {
    fn default() -> Self {
        let counters = Counters::default();
        let limiter = LogLimiter::new(1);
        Self(Mutex::new(State { counters, limiter }))
    }
}

impl RelayStats {
    fn relayed(&self, bytes: usize) {
        self.with(|state| state.counters.relay_bytes += bytes as u64);
    }

    fn opened(&self) {
        self.with(|state| state.counters.relay_conns += 1);
    }

    fn refused(&self) {
        self.with(|state| state.counters.relay_refused += 1);
    }

    /// Counts a message of a conn that is not relayed any more. That is normal for a moment after its
    /// end.
    fn late(&self) {
        self.with(|state| state.counters.relay_dropped += 1);
    }

    /// Counts a dropped message of a member, and logs it from time to time.
    fn dropped(&self, from: NodeId, why: &str, now: Instant) {
        let unlogged = self.with(|state| {
            state.counters.relay_dropped += 1;
            state.limiter.admit((), now)
        });
        if let Some(unlogged) = unlogged {
            tracing::warn!(%from, why, "a message was not relayed{unlogged}");
        }
    }

    fn with<R>(&self, f: impl FnOnce(&mut State) -> R) -> R {
        f(&mut self.0.lock())
    }
}

/// The maximum number of relayed conns of a member, those included that it has only asked for. Further
/// ones are refused.
const MAX_CONNS: usize = 256;
/// The same for the conns to one member. One is in use; more exist while others close.
const MAX_CONNS_WITH_NODE: usize = 8;
/// The messages of a conn that have arrived and were not handled yet, at most. Further ones are
/// dropped, and sent again by the other end.
const MAX_ARRIVED: usize = 64;
