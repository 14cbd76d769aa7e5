//! The state of one peer.

pub(crate) mod channel;
pub(crate) mod conns;
pub(crate) mod dialer;
mod dialling;
mod doubt;
mod features;
mod flow_status;
pub(crate) mod id;
pub(crate) mod lost_replies;
pub(crate) mod outbox;
pub(crate) mod pause;
pub(crate) mod report;
pub(crate) mod requests;
pub(crate) mod retransmits;
pub(crate) mod route;
pub(crate) mod session;
pub(crate) mod status;
mod transfers;
pub(crate) mod unsent;
pub(crate) mod verdict;
pub(crate) mod watch;

use std::{
    collections::VecDeque,
    net::IpAddr,
    sync::{
        Arc,
        atomic::{
            AtomicBool, AtomicU64, AtomicUsize,
            Ordering::{Relaxed, SeqCst},
        },
    },
};

use bytes::Bytes;
use rumormill_identity::SIGNATURE_LEN;
use rumormill_primitives::sync::{Mutex, MutexGuard};
use rumormill_transport_api::{Addr, Delivery, NodeId};
use tokio::{sync::Notify, time::Instant};

use crate::{
    error::RequestError,
    features::Features,
    frame::{HEAD, Lane, PAYLOAD_HEAD},
    inbox::Backlog,
    limits::queue::QueueLimits,
    link::{DRAINING, Link, Scope, sent_frames::SentFrame},
    peer::{
        conns::{ConnRole, Declined, PeerConns},
        dialer::{DialEvent, Dialer},
        id::PeerId,
        lost_replies::LostReplies,
        outbox::Outbox,
        pause::Pause,
        requests::{RefusedReplies, Requests},
        retransmits::Retransmits,
        route::{Route, Routes, health::RouteHealth},
        session::{Session, Sessions},
        watch::Watch,
    },
    seal::{Cluster, NodeSession},
    stats::EndpointCounters,
};

pub(crate) use requests::RequestOutcome;

/// Whether a member takes part in its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Presence {
    /// It is alive, or only suspected.
    Live,
    /// It is gone without having left.
    Failed,
    /// It has left.
    Left,
}

/// A peer: its queues, sessions, routes and conns.
#[derive(Debug)]
pub(crate) struct Peer {
    pub(crate) id: PeerId,
    pub(crate) outbox: Outbox,
    pub(crate) counters: Arc<EndpointCounters>,
    /// All peers of a node share them, since a reply may take another channel than its request.
    pub(crate) requests: Arc<Requests>,
    /// Each `PeerSender` has a clone. It would fail for good if its channel expired.
    pub(crate) senders: Arc<()>,
    pub(crate) refused_replies: RefusedReplies,
    /// The table of the endpoint, and whether it may have replies to this peer.
    lost_replies: Arc<LostReplies>,
    has_lost_replies: AtomicBool,
    pub(crate) pause: Pause,
    pub(crate) transfers: transfers::Transfers,
    /// Whether the loss of a bulk message was logged since the peer was last reached.
    has_logged_loss: AtomicBool,
    pub(crate) backlog: Backlog,
    /// Held while a conn delivers bulk messages, so that those of its successor do not overtake them.
    pub(crate) inbox_turn: Arc<tokio::sync::Mutex<()>>,
    /// False only if no ack could change the health of a route, which spares each ack that lock.
    awaits_long_ack: AtomicBool,
    state: Mutex<PeerState>,
    retransmits: Mutex<Retransmits>,
    /// False only if there are none, which spares each frame that lock.
    may_have_retransmits: AtomicBool,
    /// Whether this node has asked for the peer, instead of only accepting it.
    is_wanted: AtomicBool,
    /// The length of the longest message that any known route can carry.
    max_message: AtomicUsize,
    /// Whether its membership is [`Presence::Left`], for calls to read without the lock.
    is_reported_left: AtomicBool,
    /// The bits of its features while it is connected, and otherwise 0.
    connected_features: AtomicU64,
    /// Notified when its conns, routes or dials change, or a doubt about it ends.
    changed: Notify,
    /// Held while a dialled conn agrees on a session key, which others can then use.
    pub(crate) exchange: tokio::sync::Mutex<()>,
    /// For each role, held while a dialled stream confirms its handshake.
    pub(crate) confirmations: [tokio::sync::Mutex<()>; ConnRole::ALL.len()],
}

#[derive(Debug, Default)]
struct PeerState {
    /// The address of a channel, which may be a name for its routes.
    address: Option<Addr>,
    routes: Routes,
    /// The advertised addresses that are never dialled, each with the reason.
    excluded: Vec<(Addr, Box<str>)>,
    /// When anything was received from the peer last, on a conn that has ended.
    last_heard: Option<Instant>,
    /// When the peer was last added or found, or a conn or the dials to it have ended.
    last_used: Option<Instant>,
    sessions: Sessions,
    conns: PeerConns,
    dialer: Dialer,
    answers_probes: bool,
    /// The features that the peer advertises, and for which of its sessions.
    advertised_features: Option<(u64, Features)>,
    /// All its conns, including those that are closing.
    open: Vec<Arc<Link>>,
    /// Its newest ticket, from a handshake or a record; `None` until it is authenticated.
    ticket: Option<Bytes>,
    /// What gossip has reported; `None` if the peer is no member.
    membership: Option<Membership>,
    /// Whether gossip suspects it, or has dropped it.
    is_in_doubt: bool,
    watch: Watch,
    is_forgotten: bool,
}

/// The last report about a peer that is a member.
#[derive(Clone, Debug)]
pub(crate) struct Membership {
    pub(crate) presence: Presence,
    /// Since when it has that presence.
    pub(crate) since: Instant,
    /// The session in its record.
    pub(crate) session: u64,
    /// The ticket in its record.
    pub(crate) ticket: Bytes,
}

impl Peer {
    /// Creates a peer. `session` is the one that it had when it was removed, if any.
    pub(crate) fn new(
        id: PeerId,
        limits: QueueLimits,
        counters: Arc<EndpointCounters>,
        lost_replies: Arc<LostReplies>,
        session: Option<Arc<Session>>,
    ) -> Self {
        let sessions = Sessions { current: session, ..Sessions::default() };
        Self {
            id,
            outbox: Outbox::new(limits),
            counters,
            state: Mutex::new(PeerState { sessions, ..PeerState::default() }),
            requests: Arc::default(),
            senders: Arc::default(),
            refused_replies: RefusedReplies::default(),
            lost_replies,
            // It may have been a peer before.
            has_lost_replies: AtomicBool::new(true),
            pause: Pause::default(),
            transfers: transfers::Transfers::default(),
            has_logged_loss: AtomicBool::new(false),
            backlog: Backlog::default(),
            inbox_turn: Arc::default(),
            retransmits: Mutex::default(),
            may_have_retransmits: AtomicBool::new(false),
            is_wanted: AtomicBool::new(false),
            max_message: AtomicUsize::new(usize::MAX),
            is_reported_left: AtomicBool::new(false),
            connected_features: AtomicU64::new(0),
            awaits_long_ack: AtomicBool::new(false),
            changed: Notify::new(),
            exchange: tokio::sync::Mutex::default(),
            confirmations: Default::default(),
        }
    }

    /// Returns the node of a peer that has had a handshake, or that was looked up by its node. Code that dials
    /// or lists channels matches on [`id`](Self::id) instead.
    pub(crate) fn node(&self) -> NodeId {
        self.id.node().expect("invariant: no handshake and no node leads to an unanswered channel")
    }

    /// Returns the span of the tasks that dial the peer.
    pub(crate) fn span(&self) -> tracing::Span {
        tracing::debug_span!(parent: None, "peer", node = self.id.node().map(tracing::field::display))
    }

    pub(crate) fn routes(&self) -> Vec<Addr> {
        self.lock().routes.addrs()
    }

    pub(crate) fn set_routes(&self, routes: Vec<Route>) {
        self.replace_routes(|known| known.replaced_by(routes));
    }

    /// Adds the route on which a dial of an address has found the peer.
    pub(crate) fn add_found_route(&self, route: Route) {
        self.replace_routes(|known| known.with_found(route));
    }

    /// Replaces the routes that were advertised.
    pub(crate) fn set_advertised_routes(&self, routes: Vec<Route>) {
        self.replace_routes(|known| known.with_advertised(routes));
    }

    fn replace_routes(&self, replaced: impl FnOnce(&Routes) -> Routes) {
        let mut state = self.lock();
        let before = state.routes.addrs();
        state.routes = replaced(&state.routes);
        self.update_max_message(&state.routes);
        // Members announce themselves again and again, mostly with the same addresses.
        if before != state.routes.addrs() {
            state.conns.clear_substituted();
            state.dialer.handle(DialEvent::RoutesChanged, Instant::now());
            self.wake_jobs();
        }
    }

    /// Replaces the advertised addresses that are never dialled, each with the reason.
    pub(crate) fn set_excluded(&self, excluded: Vec<(Addr, Box<str>)>) {
        self.lock().excluded = excluded;
    }

    /// Notes that the conn of `link` has ended.
    pub(crate) fn withdraw(&self, link: &Arc<Link>) {
        let (heard, _) = link.health();
        let window = link.lock().sent_frames.window().size();
        let has_end_of_file = link.lock().has_end_of_file;
        let mut state = self.lock();
        if link.delivery() == Delivery::Stream {
            state.watch.on_stream_withdrawn(has_end_of_file && !link.is_replaced(), heard);
        }
        state.last_heard = state.last_heard.max(Some(heard));
        state.last_used = Some(Instant::now());
        state.conns.withdraw(link, window);
        self.on_conns_changed(&state);
        if !state.conns.carries(Lane::Bulk) {
            self.outbox.follow(None);
        }
    }

    /// Reads or changes the routes to the peer.
    pub(crate) fn with_routes<R>(&self, f: impl FnOnce(&mut Routes) -> R) -> R {
        let routes = &mut self.lock().routes;
        let result = f(routes);
        self.update_max_message(routes);
        self.awaits_long_ack.store(routes.any(RouteHealth::awaits_long_ack), Relaxed);
        result
    }

    /// Reads or changes the health of the route to which an address belongs.
    pub(crate) fn with_health<R>(&self, addr: &Addr, f: impl FnOnce(&mut RouteHealth) -> R) -> R {
        self.with_routes(|routes| f(routes.health(addr)))
    }

    /// Notes that a conn has delivered a frame. Returns whether its route had lost long ones until now.
    pub(crate) fn on_delivered(&self, link: &Link, len: usize) -> bool {
        self.awaits_long_ack.load(Relaxed)
            && self.with_routes(|routes| routes.on_delivered(link.addr(), len))
    }

    /// Returns the length of the longest message that any known route can carry.
    pub(crate) fn max_message(&self) -> usize {
        self.max_message.load(Relaxed)
    }

    fn update_max_message(&self, routes: &Routes) {
        let message = |frame: usize| frame.saturating_sub(HEAD + PAYLOAD_HEAD + SIGNATURE_LEN);
        self.max_message.store(routes.max_frame().map_or(usize::MAX, message), Relaxed);
    }

    /// Reads or changes the conns of the peer.
    pub(crate) fn with_conns<R>(&self, f: impl FnOnce(&mut PeerConns) -> R) -> R {
        f(&mut self.lock().conns)
    }

    /// Returns the conns that are in use.
    pub(crate) fn links(&self) -> Vec<Arc<Link>> {
        self.lock().conns.links().cloned().collect()
    }

    /// The unacked frames of closed conns.
    pub(crate) fn retransmits(&self) -> MutexGuard<'_, Retransmits> {
        self.retransmits.lock()
    }

    /// Frees a lane, and keeps the unacked frames of its holder for the next one.
    pub(crate) fn release_lane(
        &self,
        lane: Lane,
        session: &Arc<Session>,
        frames: VecDeque<SentFrame>,
    ) {
        let mut retransmits = self.retransmits();
        self.may_have_retransmits.store(true, SeqCst);
        retransmits.release(lane, session, frames);
    }

    /// Whether any frame of a closed conn waits.
    pub(crate) fn has_retransmits(&self) -> bool {
        if !self.may_have_retransmits.load(SeqCst) {
            return false;
        }
        let retransmits = self.retransmits();
        self.may_have_retransmits.store(!retransmits.is_empty(), SeqCst);
        !retransmits.is_empty()
    }

    /// Whether there is anything to send in `lane`.
    pub(crate) fn has_work(&self, lane: Lane) -> bool {
        !self.outbox.is_empty(lane) || self.retransmits().has(lane)
    }

    /// Notes that this node has asked for the peer.
    pub(crate) fn mark_wanted(&self) {
        self.is_wanted.store(true, Relaxed);
    }

    /// Whether the peer has only connected by itself, has no conn, and nothing is queued for it.
    pub(crate) fn is_idle_inbound(&self) -> bool {
        let is_idle = || Lane::ALL.iter().all(|lane| !self.has_work(*lane));
        self.is_inbound_only() && !self.is_connected() && is_idle() && !self.has_undelivered()
    }

    /// Whether acked messages of the peer wait for the inbox. If it were evicted, its later ones could pass them.
    pub(crate) fn has_undelivered(&self) -> bool {
        self.backlog.is_active() || self.inbox_turn.try_lock().is_err()
    }

    /// Whether the peer has only connected by itself, or was only found at an address.
    pub(crate) fn is_inbound_only(&self) -> bool {
        !self.is_wanted.load(Relaxed)
    }

    /// Counts a conn until the returned guard is dropped. Returns `None` if there are too many.
    pub(crate) fn count_conn<'a>(&'a self, link: &'a Arc<Link>) -> Option<ConnCountGuard<'a>> {
        let mut state = self.lock();
        if state.is_forgotten {
            link.abort();
        }
        (state.open.len() < MAX_CONNS).then(|| {
            state.open.push(link.clone());
            self.outbox.add_conn(link);
            ConnCountGuard(self, link)
        })
    }

    /// Returns the latest open conn that has this remote address.
    pub(crate) fn conn_to(&self, remote: &Addr) -> Option<Arc<Link>> {
        self.lock().open.iter().rfind(|link| link.remote() == remote).cloned()
    }

    /// Returns the conns over which a reply may still arrive.
    pub(crate) fn reply_conns(&self) -> Vec<Arc<Link>> {
        let state = self.lock();
        let may_reply =
            |link: &&Arc<Link>| link.state() == DRAINING || link.lanes().has(Lane::Bulk);
        state.open.iter().filter(may_reply).cloned().collect()
    }

    /// Stores the ticket that the peer has presented in a handshake.
    pub(crate) fn set_ticket(&self, ticket: Bytes) {
        self.lock().ticket = Some(ticket);
    }

    /// Returns the newest ticket of the peer; `None` until it is authenticated.
    pub(crate) fn ticket(&self) -> Option<Bytes> {
        self.lock().ticket.clone()
    }

    /// Stores what gossip reports about the peer. Returns the report before.
    pub(crate) fn set_membership(&self, mut new: Membership) -> Option<Membership> {
        let mut state = self.lock();
        let before = state.membership.take();
        // A record that repeats its ticket may be older than the last handshake.
        if state.ticket.is_some() && before.as_ref().is_none_or(|it| it.ticket != new.ticket) {
            state.ticket = Some(new.ticket.clone());
        }
        let same = before.as_ref().filter(|before| before.presence == new.presence);
        new.since = same.map_or(new.since, |before| before.since);
        self.is_reported_left.store(new.presence == Presence::Left, Relaxed);
        state.membership = Some(new);
        before
    }

    /// Returns the session in the peer's record with the ticket in it, if it is a member.
    pub(crate) fn session_in_record(&self) -> Option<(u64, Bytes)> {
        self.lock().membership.as_ref().map(|it| (it.session, it.ticket.clone()))
    }

    /// Whether the peer is a member that is alive, or only suspected.
    pub(crate) fn is_live_member(&self) -> bool {
        self.lock().membership.as_ref().is_some_and(|it| it.presence == Presence::Live)
    }

    /// Whether the peer is a member that has left, and no conn shows that it has started again.
    pub(crate) fn has_left(&self) -> bool {
        if !self.is_reported_left.load(Relaxed) {
            return false;
        }
        let live = self.live_session();
        let state = self.lock();
        let reported = state.membership.as_ref().map(|membership| membership.session);
        live.is_none() || live == reported
    }

    /// Returns why a session that was heard at `heard` is over: the peer was removed, has restarted, or
    /// has failed since then.
    pub(crate) fn end_of_session(&self, session: u64, heard: Instant) -> Option<RequestError> {
        let state = self.lock();
        let has_failed = |membership: &Membership| {
            membership.presence == Presence::Failed && membership.since > heard
        };
        if state.is_forgotten {
            Some(RequestError::PeerRemoved)
        } else if state
            .sessions
            .current
            .as_ref()
            .is_some_and(|known| known.theirs.session != session)
        {
            Some(RequestError::PeerRestarted)
        } else {
            state.membership.as_ref().is_some_and(has_failed).then_some(RequestError::PeerFailed)
        }
    }

    /// Returns since when the peer is a member that has failed or left.
    pub(crate) fn gone_since(&self) -> Option<Instant> {
        self.lock().membership.as_ref()?.gone_since()
    }

    /// Whether there is a conn on which the peer was authenticated.
    pub(crate) fn is_connected(&self) -> bool {
        self.live_session().is_some()
    }

    /// Returns the id of the session in which the peer was authenticated on a conn that is open.
    pub(crate) fn live_session(&self) -> Option<u64> {
        let state = self.lock();
        let session =
            state.sessions.current.as_ref().filter(|_| state.conns.links().next().is_some());
        session.map(|session| session.theirs.session)
    }

    /// Returns the session to seal for, when a node claims to be this peer in the session of
    /// `theirs`. All conns with the same claim share its counters.
    pub(crate) fn session_for(
        &self,
        cluster: &Cluster,
        ours: NodeSession,
        theirs: NodeSession,
    ) -> Option<Arc<Session>> {
        let mut state = self.lock();
        if let Some(known) = state.sessions.known(theirs) {
            return Some(known);
        }
        let candidate = Arc::new(Session::new(cluster, ours, theirs)?);
        state.sessions.candidate = Some(candidate.clone());
        Some(candidate)
    }

    /// Deletes the session keys that are over.
    pub(crate) fn expire_keys(&self, now: Instant) {
        self.lock().sessions.all().for_each(|session| session.keys.expire(now));
    }

    /// Returns the session of `theirs`, if it is known.
    pub(crate) fn known_session(&self, theirs: NodeSession) -> Option<Arc<Session>> {
        self.lock().sessions.known(theirs)
    }

    /// Makes `session`, which was just verified, the current one. Returns the session to continue
    /// with, and whether the peer has restarted; `None` if the peer was removed. The frames of another
    /// session than the current one are numbered above `counter_floor`.
    pub(crate) fn adopt(
        &self,
        session: Arc<Session>,
        counter_floor: u64,
    ) -> Option<(Arc<Session>, bool)> {
        let mut state = self.lock();
        if state.is_forgotten {
            return None;
        }
        Some(match &state.sessions.current {
            Some(known) if known.theirs == session.theirs => (known.clone(), false),
            before => {
                let is_another = before.is_some();
                if is_another {
                    state.conns.clear().for_each(|link| link.abort());
                    self.update_connected_features(&state);
                }
                (state.sessions.supersede(session, counter_floor), is_another)
            }
        })
    }

    /// Makes `link` the conn of `role`, unless the current one has precedence. Returns the one that
    /// it replaces.
    pub(crate) fn offer(
        &self,
        role: ConnRole,
        link: &Arc<Link>,
    ) -> Result<Option<Arc<Link>>, Declined> {
        let mut state = self.lock();
        if state.is_forgotten {
            return Err(Declined);
        }
        state.conns.offer(role, link).inspect(|_| self.on_conns_changed(&state))
    }

    /// Removes a relayed conn that is not needed any more, and that no direct stream would ever replace.
    pub(crate) fn take_bypassed_relay(&self) -> Option<Arc<Link>> {
        let mut state = self.lock();
        if state.routes.has(ConnRole::UrgentStream.delivery()) {
            return None;
        }
        state.conns.take_bypassed_relay().inspect(|_| self.on_conns_changed(&state))
    }

    /// Marks the roles that no known route can serve as substituted, so that other conns carry
    /// their lanes at once.
    pub(crate) fn substitute_unroutable(&self) {
        let mut state = self.lock();
        for role in ConnRole::ALL {
            if state.conns.link(role).is_none() && !state.routes.has(role.delivery()) {
                state.conns.set_substituted(role);
            }
        }
    }

    /// Whether `role` has a conn of its own that is not relayed.
    pub(crate) fn has_direct_conn(&self, role: ConnRole) -> bool {
        self.lock().conns.link(role).is_some_and(|link| link.scope() != Scope::Relayed)
    }

    /// Whether the peer may become unreachable when `link` is closed: the peer has dialled it, and
    /// no route is known to work. Of several such conns, one is enough.
    pub(crate) fn depends_on(&self, link: &Arc<Link>) -> bool {
        if self.is_inbound_only() {
            return false;
        }
        let state = self.lock();
        let is_kept = || state.conns.most_capable().is_some_and(|kept| Arc::ptr_eq(kept, link));
        !state.routes.has_working() && is_kept()
    }

    /// Whether the peer was removed.
    pub(crate) fn is_forgotten(&self) -> bool {
        self.lock().is_forgotten
    }

    /// Marks the peer as removed, refuses further messages for it, and aborts its conns. Returns its
    /// current session, and the earlier ones.
    pub(crate) fn forget(&self) -> (Option<Arc<Session>>, VecDeque<Arc<Session>>) {
        self.outbox.close();
        let mut state = self.lock();
        state.is_forgotten = true;
        state.dialer.handle(DialEvent::Removed, Instant::now());
        self.wake_jobs();
        state.conns.clear().for_each(drop);
        self.update_connected_features(&state);
        state.open.iter().for_each(|link| link.abort());
        let Sessions { current, former, .. } = std::mem::take(&mut state.sessions);
        (current, former)
    }

    /// Aborts the conns that use one of these IP addresses of this machine.
    pub(crate) fn abort_conns_at(&self, local_ips: &[IpAddr]) {
        let state = self.lock();
        state.conns.links().filter(|link| link.is_at(local_ips)).for_each(|link| link.abort());
    }

    /// Takes all conns out of use, so that further messages wait for a new handshake.
    pub(crate) fn retire_conns(&self) {
        for link in self.links() {
            self.withdraw(&link);
            // A stateless reset may still show that the frames in flight were not opened, and can be sent again.
            if link.lock().sent_frames.is_settled() { link.abort() } else { link.mark_replaced() }
        }
    }

    /// Has all conns close once the queued messages are sent.
    pub(crate) fn drain(&self) {
        let state = self.lock();
        state.conns.links().for_each(|link| self.drain_conn(link));
    }

    /// Has a conn of a closed endpoint end. One that drains ignores its window and waits for no ack, so after
    /// `send_to` and for datagrams that is left to its write loop.
    pub(crate) fn drain_conn(&self, link: &Link) {
        let needs_acks = self.outbox.is_addressed() || link.delivery() == Delivery::Datagram;
        if needs_acks { link.wake() } else { link.drain() }
    }

    /// Resolves a request, if it is still pending. Returns when it was sent.
    pub(crate) fn complete_request(&self, id: u64, reply: RequestOutcome) -> Option<Instant> {
        self.requests.complete(id, reply)
    }

    pub(crate) fn ticket_in_record(&self) -> Option<Bytes> {
        self.lock().membership.as_ref().map(|membership| membership.ticket.clone())
    }

    fn on_conns_changed(&self, state: &PeerState) {
        self.wake_jobs();
        self.update_connected_features(state);
        let roles = [ConnRole::UrgentStream, ConnRole::Bulk, ConnRole::Packets];
        if let Some(role) = roles.into_iter().find(|role| state.conns.link(*role).is_some()) {
            self.outbox.set_delivery(role.delivery());
        }
    }

    fn lock(&self) -> MutexGuard<'_, PeerState> {
        self.state.lock()
    }
}

/// Counts a conn of a peer until it is dropped.
pub(crate) struct ConnCountGuard<'a>(&'a Peer, &'a Arc<Link>);

impl Drop for ConnCountGuard<'_> {
    fn drop(&mut self) {
        self.0.lock().open.retain(|link| !Arc::ptr_eq(link, self.1));
        self.0.outbox.remove_conn(self.1);
    }
}

impl Membership {
    /// Returns since when the member has failed or left; `None` if it is live.
    pub(crate) fn gone_since(&self) -> Option<Instant> {
        (self.presence != Presence::Live).then_some(self.since)
    }
}

/// The maximum number of conns of a peer. Three are in use; more exist only while others close.
const MAX_CONNS: usize = 16;
/// The maximum number of excluded addresses that are kept for a peer.
pub(crate) const MAX_EXCLUDED: usize = 16;

#[cfg(test)]
mod tests {
    use rumormill_identity::SecretKey;

    use super::*;

    #[test]
    fn a_session_that_comes_back_goes_on_counting() {
        let (cluster, ours) =
            (Cluster::named("test"), NodeSession { node: NodeId([1; 32]), session: 1 });
        let node = SecretKey::from_bytes(&[2; 32]).node();
        let limits = QueueLimits { messages: 1, bytes: 1 };
        let peer = Peer::new(PeerId::Main(node), limits, Arc::default(), Arc::default(), None);
        let enter = |session| {
            let session = peer.session_for(&cluster, ours, NodeSession { node, session });
            peer.adopt(session.expect("it is a key"), 0).expect("it is not forgotten")
        };
        let (first, _) = enter(1);
        assert!(enter(2).1, "it has started again");
        let (back, is_another) = enter(1);
        assert!(is_another && Arc::ptr_eq(&first, &back));
        // A handshake that had begun before the session was known.
        enter(2);
        let fresh = Session::new(&cluster, ours, first.theirs).map(Arc::new);
        let (back, _) = peer.adopt(fresh.expect("it is a key"), 0).expect("it is not forgotten");
        assert!(Arc::ptr_eq(&first, &back));
        (3..=30).for_each(|session| _ = enter(session));
        assert_eq!(peer.lock().sessions.former.len(), session::MAX_FORMER);
    }
}
