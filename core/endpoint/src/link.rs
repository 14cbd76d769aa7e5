//! The shared handle of a conn to a peer.

pub(crate) mod lanes;
pub(crate) mod packet_size;
pub(crate) mod sent_frames;
pub(crate) mod state;
pub(crate) mod unflushed;
pub(crate) mod wakeups;
pub(crate) mod window;

use std::{
    net::IpAddr,
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicBool, AtomicU8, Ordering::SeqCst},
    },
    time::Duration,
};

use bytes::Bytes;
use rumormill_pool::internal::Evictable;
use rumormill_primitives::sync::{Mutex, MutexGuard};
use rumormill_transport_api::{Addr, Caps, Delivery, HostPort, Info, NodeId};
use tokio::{sync::Notify, time::Instant};

use crate::{
    frame::Lane,
    link::{
        lanes::{AtomicLanes, Lanes},
        state::ConnState,
        wakeups::Wakeups,
    },
};

/// The shared handle of a conn to a peer: what is known of it from the start, its flags, and its state.
#[derive(Debug)]
pub(crate) struct Link {
    dialer: NodeId,
    since: Instant,
    handshake_time: Duration,
    /// The IP address of this machine that the conn uses, if it is known.
    local_ip: Option<IpAddr>,
    remote: Addr,
    /// The address that this node has dialled; `None` if the peer did.
    route: Option<Addr>,
    scope: Scope,
    delivery: Delivery,
    required_packet: usize,
    state: AtomicU8,
    is_replaced: AtomicBool,
    /// Whether this node has dialled it for a path that drops large packets.
    has_small_packets: AtomicBool,
    /// Whether an ack is overdue, and no other conn to the peer answers.
    is_stalled: AtomicBool,
    /// The lanes that it carries now. The peer sets them when its conns change.
    lanes: AtomicLanes,
    /// The lanes that it has taken over. They change only under its lock.
    held: AtomicLanes,
    ack_awaited: Notify,
    aborted: Notify,
    wakeups: Arc<Wakeups>,
    /// Set once a stream runs.
    flusher: OnceLock<Weak<dyn Flush>>,
    locked: Mutex<ConnState>,
}

/// Seals and writes the next frame of a conn in the task of a sender.
pub(crate) trait Flush: Send + Sync {
    /// Returns false if anything is left for the write loop.
    fn flush(&self, condition: FlushIf) -> bool;
}

/// When a sender writes a frame by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FlushIf {
    /// The conn has nothing else to do.
    Idle,
    /// It is idle, and has no other sender.
    Alone,
}

/// How far a conn goes, the most preferred first. Both sides agree on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Scope {
    /// The conn stays on this machine.
    Machine,
    /// The conn may leave this machine.
    Network,
    /// Another member relays the conn.
    Relayed,
}

/// A stream that ends while its ack is overdue.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stuck {
    /// The length of its longest unacked frame.
    pub(crate) len: usize,
    /// When its handshake or its last acked frame got through.
    pub(crate) worked_at: Instant,
    pub(crate) overdue_at: Instant,
}

pub(crate) const OPEN: u8 = 0;
pub(crate) const DRAINING: u8 = 1;
pub(crate) const ABORTED: u8 = 2;

impl Scope {
    /// Returns the scope of a conn that no member relays.
    pub(crate) fn of(caps: &Caps) -> Self {
        if caps.local_only { Self::Machine } else { Self::Network }
    }
}

impl Link {
    pub(crate) fn new(
        dialer: NodeId,
        info: &Info,
        route: Option<Addr>,
        scope: Scope,
        handshake_time: Duration,
        required_packet: usize,
    ) -> Arc<Self> {
        let now = Instant::now();
        let state = ConnState::new(info.caps.delivery, handshake_time, now);
        Arc::new(Self {
            dialer,
            since: now,
            handshake_time,
            local_ip: ip_of(&info.local),
            remote: info.remote.clone(),
            route,
            scope,
            delivery: info.caps.delivery,
            required_packet,
            state: AtomicU8::new(OPEN),
            is_replaced: AtomicBool::new(false),
            has_small_packets: AtomicBool::new(false),
            is_stalled: AtomicBool::new(false),
            lanes: AtomicLanes::default(),
            held: AtomicLanes::default(),
            ack_awaited: Notify::new(),
            aborted: Notify::new(),
            wakeups: Arc::default(),
            flusher: OnceLock::new(),
            locked: Mutex::new(state),
        })
    }

    /// The node that has dialled the conn.
    pub(crate) fn dialer(&self) -> NodeId {
        self.dialer
    }

    /// When its handshake has ended.
    pub(crate) fn since(&self) -> Instant {
        self.since
    }

    /// Whether the conn uses one of these IP addresses of this machine.
    pub(crate) fn is_at(&self, local_ips: &[IpAddr]) -> bool {
        self.local_ip.is_some_and(|ip| local_ips.contains(&ip))
    }

    /// The address of the peer on this conn.
    pub(crate) fn remote(&self) -> &Addr {
        &self.remote
    }

    /// The address that this node has dialled; `None` if the peer did.
    pub(crate) fn route(&self) -> Option<&Addr> {
        self.route.as_ref()
    }

    /// The address that this node has dialled, or else that of the peer.
    pub(crate) fn addr(&self) -> &Addr {
        self.route().unwrap_or(&self.remote)
    }

    pub(crate) fn scope(&self) -> Scope {
        self.scope
    }

    pub(crate) fn delivery(&self) -> Delivery {
        self.delivery
    }

    /// The length of the frames that have to pass in one packet, or large messages are lost.
    pub(crate) fn required_packet(&self) -> usize {
        self.required_packet
    }

    /// Whether to keep this conn if both sides have dialled at once. A conn within the machine
    /// comes first, then the one whose dialer has the lower id. A relayed conn that is late never
    /// replaces a direct one.
    pub(crate) fn precedes(&self, other: &Self) -> bool {
        let rank = |link: &Self| (link.scope, link.dialer);
        let is_relay_late = self.scope < other.scope && other.scope == Scope::Relayed;
        is_relay_late || (self.dialer != other.dialer && rank(self) < rank(other))
    }

    /// Whether the conn is so new that the peer may not have known it when it sent what arrives
    /// now.
    pub(crate) fn is_young(&self) -> bool {
        self.since.elapsed() < MAX_NETWORK_DELAY
    }

    /// Whether the dialer of a new conn may not have known this one. A handshake over a full link takes seconds.
    pub(crate) fn is_unknown_to(&self, other: &Self) -> bool {
        self.since.elapsed() < other.handshake_time + MAX_NETWORK_DELAY
    }

    /// Whether this conn has come up since the handshake of `other` began.
    pub(crate) fn has_overtaken(&self, other: &Self) -> bool {
        self.since + other.handshake_time >= other.since
    }

    /// Has the conn closed once nothing is queued for it.
    pub(crate) fn drain(&self) {
        self.state.fetch_max(DRAINING, SeqCst);
        self.wake();
    }

    /// Has the conn drained because another one has replaced it. Frames that the peer has sent
    /// before it noticed may still arrive.
    pub(crate) fn mark_replaced(&self) {
        self.is_replaced.store(true, SeqCst);
        self.drain();
    }

    pub(crate) fn is_replaced(&self) -> bool {
        self.is_replaced.load(SeqCst)
    }

    pub(crate) fn set_small_packets(&self, has_small_packets: bool) {
        self.has_small_packets.store(has_small_packets, SeqCst);
    }

    pub(crate) fn has_small_packets(&self) -> bool {
        self.has_small_packets.load(SeqCst)
    }

    /// Whether this conn was opened later than `other`.
    pub(crate) fn is_after(&self, other: &Self) -> bool {
        self.since > other.since
    }

    /// Notes whether the conn has stalled. Returns whether it had before.
    pub(crate) fn set_stalled(&self, is_stalled: bool) -> bool {
        self.is_stalled.swap(is_stalled, SeqCst)
    }

    pub(crate) fn is_stalled(&self) -> bool {
        self.is_stalled.load(SeqCst)
    }

    /// The lanes that the conn carries now.
    pub(crate) fn lanes(&self) -> Lanes {
        self.lanes.get()
    }

    pub(crate) fn set_lanes(&self, lanes: Lanes) {
        self.lanes.set(lanes);
    }

    /// The lanes in which no other conn may send messages.
    pub(crate) fn held(&self) -> Lanes {
        self.held.get()
    }

    pub(crate) fn hold(&self, lane: Lane) {
        self.held.insert(lane);
    }

    pub(crate) fn release(&self, lane: Lane) {
        self.held.remove(lane);
    }

    /// Notes that a frame is sent whose ack may become overdue.
    pub(crate) fn expect_ack(&self) {
        self.ack_awaited.notify_one();
    }

    /// Waits until a frame was sent. Only one task may wait. Cancel-safe.
    pub(crate) async fn ack_awaited(&self) {
        self.ack_awaited.notified().await;
    }

    /// Has a probe sent, which the peer acks at once.
    pub(crate) fn probe(&self) {
        self.lock().sent_frames.request_probe();
        self.wake();
    }

    /// Whether the conn leads to this address.
    pub(crate) fn leads_to(&self, addr: &Addr) -> bool {
        self.route() == Some(addr) || self.remote() == addr
    }

    /// If the conn was dialled to a name, returns that route with the IP address at which it has arrived.
    pub(crate) fn resolved_route(&self) -> Option<Addr> {
        let route = self.route()?;
        if route.name().is_some() {
            return Some(route.clone());
        }
        let HostPort::Socket(socket) = HostPort::parse(self.remote()).ok()? else { return None };
        route.resolved_to(socket).ok().filter(|resolved| resolved.name().is_some())
    }

    /// Has the conn aborted.
    pub(crate) fn abort(&self) {
        self.state.store(ABORTED, SeqCst);
        self.wake();
        self.aborted.notify_one();
    }

    /// Waits until the conn is aborted. Only one task may wait.
    pub(crate) async fn aborted(&self) {
        self.aborted.notified().await;
    }

    pub(crate) fn state(&self) -> u8 {
        self.state.load(SeqCst)
    }

    pub(crate) fn queue_handshake(&self, message: Bytes) {
        let mut state = self.lock();
        if state.handshake_messages.len() < MAX_HANDSHAKE_MESSAGES {
            state.handshake_messages.push_back(message);
        }
        drop(state);
        self.wake();
    }

    /// Returns the state of the conn. The caller must hold no lock of the peer.
    pub(crate) fn lock(&self) -> MutexGuard<'_, ConnState> {
        self.locked.lock()
    }

    /// Returns when a frame of the peer arrived last, and the latest measured round trip.
    pub(crate) fn health(&self) -> (Instant, Option<Duration>) {
        let state = self.lock();
        (state.pending_acks.last_received(), state.sent_frames.window().rtt().recent_min())
    }

    /// Has the write loop check whether there is anything to send.
    pub(crate) fn wake(&self) {
        self.wakeups.on_change();
    }

    /// Whether the write loop will check that anyway.
    pub(crate) fn is_woken(&self) -> bool {
        self.wakeups.is_step_due()
    }

    /// Lets senders [flush](Self::flush) the conn for as long as `flusher` exists.
    pub(crate) fn set_flusher(&self, flusher: Weak<dyn Flush>) {
        assert!(self.flusher.set(flusher).is_ok(), "invariant: a conn runs once");
    }

    /// Writes the next frame here, if the write loop waits. Returns false if that has to be woken.
    pub(crate) fn flush(&self, condition: FlushIf) -> bool {
        let flusher = self.flusher.get().filter(|_| self.wakeups.awaits_change());
        flusher.and_then(Weak::upgrade).is_some_and(|flusher| flusher.flush(condition))
    }

    pub(crate) fn wakeups(&self) -> &Arc<Wakeups> {
        &self.wakeups
    }
}

impl Evictable for Link {
    fn idle_since(&self) -> Option<Instant> {
        let state = self.lock();
        let is_idle = self.state() == OPEN && state.sent_frames.is_settled();
        is_idle.then(|| state.last_activity())
    }

    fn evict(&self) {
        self.drain();
    }
}

fn ip_of(addr: &Addr) -> Option<IpAddr> {
    match HostPort::parse(addr) {
        Ok(HostPort::Socket(socket)) => Some(socket.ip()),
        _ => None,
    }
}

/// The longest time that a packet or a dial takes to arrive, except on the slowest networks.
pub(crate) const MAX_NETWORK_DELAY: Duration = Duration::from_secs(2);
/// The maximum number of queued handshake messages of a conn.
const MAX_HANDSHAKE_MESSAGES: usize = 8;

/// A frame of this length fills a packet on the usual paths.
pub(crate) const ETHERNET_MTU: usize = 1500;
