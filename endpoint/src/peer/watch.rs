//! Keeps an idle stream to a watched peer, which the peer's kernel closes when its process ends.
//!
//! The stream is one that this node has dialled. That proves that the peer's address leads to it, so a
//! later refusal means something. It also reaches the peer if this node's own address stops working.

use std::{sync::Arc, time::Duration};

use rumormill_transport_api::{Delivery, NodeId, backoff_delay};
use tokio::{sync::broadcast, time::Instant};

use super::{Peer, PeerState};
use crate::{
    conn::link::{Link, Scope},
    endpoint::{
        Endpoint,
        inner::{DialReason, EndpointInner},
    },
    peer::conns::ConnRole,
};

/// Whether a peer is watched, and how its last stream has ended.
#[derive(Debug, Default)]
pub(super) struct Watch {
    is_watched: bool,
    is_dialling: bool,
    /// The dials since a stream has lasted, and when the last one began.
    dials: Option<(u32, Instant)>,
    last_end: Option<(StreamEnd, Instant)>,
}

/// How the other side has ended a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum StreamEnd {
    /// While an ack was awaited. A firewall or a NAT may have replied to the frame, unknown to the peer.
    Reset,
    /// Of its own accord. If a proxy has done that, the peer has noticed it, too.
    Closed,
}

impl Endpoint {
    /// Sets whether this node keeps a stream to a known peer. Repeat the call now and then: it dials
    /// if the stream is missing, with a back-off.
    #[doc(hidden)]
    pub fn watch_peer(&self, node: NodeId, is_watched: bool) {
        if let Some(peer) = self.inner.peer(node) {
            peer.lock().watch.is_watched = is_watched;
            self.inner.dial_watched(&peer);
        }
    }

    /// Subscribes to the peers whose processes may have ended: a conn was cut, a watched peer has closed a
    /// stream, or a route that worked refuses dials. While 256 reports are unread, the oldest are dropped.
    #[doc(hidden)]
    pub fn lost_peers(&self) -> broadcast::Receiver<NodeId> {
        self.inner.lost_peers.subscribe()
    }
}

impl EndpointInner {
    /// Handles that the other side has ended a stream, which is withdrawn already.
    pub(crate) fn on_stream_ended(&self, peer: &Arc<Peer>, end: StreamEnd) {
        let end = peer.recent_end().map_or(end, |earlier| earlier.max(end));
        let mut state = peer.lock();
        state.watch.last_end = Some((end, Instant::now()));
        let is_watched = state.watch.is_watched;
        drop(state);
        // Other peers close streams that are idle.
        if is_watched {
            self.report_lost(peer);
            self.dial_watched(peer);
        }
    }

    pub(crate) fn report_lost(&self, peer: &Peer) {
        // An error means that there is no subscriber.
        self.lost_peers.send(peer.node).ok();
    }

    fn dial_watched(&self, peer: &Arc<Peer>) {
        let has_room = self.conn_limiter.has_room() && !self.conn_limiter.is_crowded();
        if has_room && let Some(role) = peer.begin_watch_dial(Instant::now()) {
            self.request_dial(peer, role, DialReason::Watch);
        }
    }
}

impl Peer {
    /// Whether `link` is the stream that is kept to this peer.
    pub(crate) fn is_watched_over(&self, link: &Arc<Link>) -> bool {
        let state = self.lock();
        state.watch.is_watched && state.dialled_stream().is_some_and(|it| Arc::ptr_eq(it, link))
    }

    /// Returns how the other side has ended a stream in the last seconds, if it has.
    pub(crate) fn recent_end(&self) -> Option<StreamEnd> {
        let (end, at) = self.lock().watch.last_end?;
        (at.elapsed() < END_TIMEOUT).then_some(end)
    }

    pub(crate) fn end_watch_dial(&self) {
        self.lock().watch.is_dialling = false;
    }

    /// Returns the role to dial, if a watched peer lacks its stream and the back-off is over.
    fn begin_watch_dial(&self, now: Instant) -> Option<ConnRole> {
        let mut state = self.lock();
        if !state.watch.is_watched || state.watch.is_dialling {
            return None;
        }
        if state.dialled_stream().is_some() {
            state.watch.dials.take_if(|(_, last)| now - *last >= MIN_STABLE_LIFETIME);
            return None;
        }
        let role = state.role_to_watch()?;
        let (count, last) = state.watch.dials.unwrap_or((0, now));
        let delay = |earlier| backoff_delay(MIN_BACKOFF, MAX_BACKOFF, earlier);
        if now < last + count.checked_sub(2).map_or(Duration::ZERO, delay) {
            return None;
        }
        state.watch.dials = Some((count.saturating_add(1), now));
        state.watch.is_dialling = true;
        Some(role)
    }
}

impl PeerState {
    fn dialled_stream(&self) -> Option<&Arc<Link>> {
        let mut links = STREAM_ROLES.into_iter().filter_map(|role| self.conns.link(role));
        links.find(|link| link.route().is_some() && link.scope() != Scope::Relayed)
    }

    /// Returns a role without a conn. A stream of the peer is replaced only to prove a route, or two
    /// nodes that watch each other would do so for ever.
    fn role_to_watch(&self) -> Option<ConnRole> {
        let is_dialling = STREAM_ROLES.into_iter().any(|role| self.conns.is_dialling(role));
        if self.is_forgotten || is_dialling || !self.routes.has(Delivery::Stream) {
            return None;
        }
        let free = STREAM_ROLES.into_iter().find(|role| self.conns.link(*role).is_none());
        let is_unproven = !self.routes.has_answered(Delivery::Stream);
        free.or_else(|| is_unproven.then_some(ConnRole::UrgentStream))
    }
}

const STREAM_ROLES: [ConnRole; 2] = [ConnRole::UrgentStream, ConnRole::Bulk];
/// The delay before the third dial in a row. It doubles with each further one.
const MIN_BACKOFF: Duration = Duration::from_millis(250);
const MAX_BACKOFF: Duration = Duration::from_secs(60);
/// How long a stream has to last to end the back-off.
const MIN_STABLE_LIFETIME: Duration = Duration::from_secs(5);
/// How long the end of a stream explains a refusal.
const END_TIMEOUT: Duration = Duration::from_secs(5);
