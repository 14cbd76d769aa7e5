//! Keeps an idle stream to a watched peer, which the peer's kernel closes when its process ends.
//!
//! The stream is one that this node has dialled. That proves that the peer's address leads to it, so a
//! later refusal means something. It also reaches the peer if this node's own address stops working.

use std::{sync::Arc, time::Duration};

use rumormill_transport_api::{Delivery, backoff_delay};
use tokio::time::Instant;

use super::{Peer, PeerState};
use crate::{
    link::{Link, Scope},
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

impl Peer {
    pub(crate) fn set_watched(&self, is_watched: bool) {
        self.lock().watch.is_watched = is_watched;
    }

    /// Notes how the other side has ended a stream. Returns whether the peer is watched.
    pub(crate) fn on_stream_ended(&self, end: StreamEnd) -> bool {
        let end = self.recent_end().map_or(end, |earlier| earlier.max(end));
        let mut state = self.lock();
        state.watch.last_end = Some((end, Instant::now()));
        state.watch.is_watched
    }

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
    pub(crate) fn begin_watch_dial(&self, now: Instant) -> Option<ConnRole> {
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
