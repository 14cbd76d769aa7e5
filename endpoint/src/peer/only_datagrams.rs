//! Finds out that only datagrams lead to a peer, so that a call which is too long for them fails at once.
//!
//! Failed routes alone do not show that: after an outage, datagrams work a moment before a stream is dialled
//! again. So the conn of datagrams has to be older than a failed dial of the streams, and be heard after it.

use std::sync::{Arc, atomic::Ordering::Relaxed};

use rumormill_transport_api::Delivery;
use tokio::time::Instant;

use super::{Peer, PeerState, conns::ConnRole};
use crate::conn::link::Link;

/// What is known of the streams to a peer.
#[derive(Debug, Default)]
pub(super) struct Streams {
    /// A peer that cannot be dialled may dial another stream if it has done so before.
    has_had_one: bool,
    /// When the dials of all routes first failed beside the present conn of datagrams.
    failed_at: Option<Instant>,
}

impl Peer {
    /// Returns the length of the longest call or reply while only datagrams lead to the peer; otherwise the
    /// largest number. That takes no lock.
    pub(crate) fn max_call(&self) -> usize {
        self.max_call.load(Relaxed)
    }

    /// Notes that dials of streams, which began at `began`, have failed.
    pub(crate) fn on_streams_failed(&self, began: Instant) {
        let mut state = self.lock();
        let link =
            state.conns.link(ConnRole::Packets).filter(|link| link.since() <= began).cloned();
        if let Some(link) = link
            && state.streams.failed_at.is_none()
            && !state.routes.may_work(Delivery::Stream)
        {
            state.streams.failed_at = Some(Instant::now());
            drop(state);
            link.probe();
        }
    }

    /// Limits calls to `max_len` if the datagrams of `link` are all that leads to the peer. Returns whether
    /// that is so.
    pub(crate) fn limit_calls_to(&self, link: &Arc<Link>, max_len: usize) -> bool {
        let heard = link.health().0;
        let state = self.lock();
        if !state.conns.links().map(Arc::as_ptr).eq([Arc::as_ptr(link)]) {
            return false;
        }
        let is_limited = if state.routes.has(Delivery::Stream) {
            state.streams.failed_at.is_some_and(|failed_at| failed_at <= heard)
        } else {
            !state.streams.has_had_one
        };
        self.max_call.store(if is_limited { max_len } else { usize::MAX }, Relaxed);
        is_limited
    }

    /// Lifts the limit after a conn has come or gone.
    pub(super) fn on_conns_changed(&self, state: &mut PeerState) {
        let roles = [ConnRole::UrgentStream, ConnRole::Bulk];
        state.streams.has_had_one |= roles.into_iter().any(|role| state.conns.link(role).is_some());
        state.streams.failed_at = None;
        self.max_call.store(usize::MAX, Relaxed);
    }
}
