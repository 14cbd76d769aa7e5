//! Keeps an idle stream to a watched peer, which the peer's kernel closes when its process ends.
//!
//! The stream is one that this node has dialled. That proves that the peer's address leads to it, so a
//! later refusal means something. It also reaches the peer if this node's own address stops working.

use std::{sync::Arc, time::Duration};

use rumormill_transport_api::Delivery;
use tokio::time::Instant;

use super::{Peer, PeerState};
use crate::{
    link::{Link, Scope},
    peer::{conns::ConnRole, dialer::DialEvent},
};

/// Whether a peer is watched, and how its last stream has ended.
#[derive(Debug, Default)]
pub(super) struct Watch {
    is_watched: bool,
    last_end: Option<(StreamEnd, Instant)>,
    /// When the other side has shut a stream down that no other one has outlived.
    pub(super) last_end_of_file: Option<Instant>,
}

/// How the other side has ended a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum StreamEnd {
    /// While an ack was awaited. A firewall or a NAT may have replied to the frame, unknown to the peer.
    Reset,
    /// Of its own accord. If a proxy has done that, the peer has noticed it, too.
    Closed,
}

impl Watch {
    pub(super) fn on_stream_withdrawn(&mut self, has_end_of_file: bool, heard: Instant) {
        if has_end_of_file {
            self.last_end_of_file = Some(Instant::now());
        } else {
            // The host of a process that ends resets those of its streams that have unread data.
            self.last_end_of_file.take_if(|at| heard > *at || at.elapsed() > MAX_END_SPREAD);
        }
    }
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

    /// Returns the role to dial, if a watched peer lacks its stream.
    pub(crate) fn check_watch(&self, now: Instant) -> Option<ConnRole> {
        let mut state = self.lock();
        if !state.watch.is_watched {
            return None;
        }
        if state.dialled_stream().is_some() {
            state.dialer.handle(DialEvent::WatchedOverStream, now);
            return None;
        }
        state.role_to_watch()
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
        let is_dialling = STREAM_ROLES.into_iter().any(|role| self.dialer.is_awaited(role));
        if is_dialling || !self.routes.has(Delivery::Stream) {
            return None;
        }
        let free = STREAM_ROLES.into_iter().find(|role| self.conns.link(*role).is_none());
        let is_unproven = !self.routes.has_answered(Delivery::Stream);
        free.or_else(|| is_unproven.then_some(ConnRole::UrgentStream))
    }
}

const STREAM_ROLES: [ConnRole; 2] = [ConnRole::UrgentStream, ConnRole::Bulk];
/// The streams of a process end within this time of each other.
const MAX_END_SPREAD: Duration = Duration::from_secs(1);
/// How long the end of a stream explains a refusal.
const END_TIMEOUT: Duration = Duration::from_secs(5);
