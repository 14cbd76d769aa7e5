//! Finds out that no stream can lead to a peer, so that a call which is too long for datagrams fails at once.
//! That concerns only peers without the feature *windows*, which take no pieces in datagrams.
//!
//! Failed dials do not show that, since their cause may pass in a moment. So the peer must have no address of a
//! stream, and this node no listener to which the peer could dial one.

use std::sync::{Arc, atomic::Ordering::Relaxed};

use rumormill_transport_api::Delivery;

use super::Peer;
use crate::link::Link;

impl Peer {
    /// Returns the length of the longest call or reply while only datagrams lead to the peer; otherwise the
    /// largest number. That takes no lock.
    pub(crate) fn max_call(&self) -> usize {
        self.max_call.load(Relaxed)
    }

    /// Limits calls to `max_len` if the datagrams of `link` are all that this node has to the peer. Returns
    /// whether that is so.
    pub(crate) fn limit_calls_to(&self, link: &Arc<Link>, max_len: usize) -> bool {
        let state = self.lock();
        if !state.conns.links().map(Arc::as_ptr).eq([Arc::as_ptr(link)]) {
            return false;
        }
        let is_limited = !state.routes.has(Delivery::Stream) && !state.conns.has_had_stream;
        self.max_call.store(if is_limited { max_len } else { usize::MAX }, Relaxed);
        is_limited
    }
}
