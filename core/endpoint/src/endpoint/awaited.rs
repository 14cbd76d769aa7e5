//! Keeps a conn to each peer that owes a reply.
//!
//! A peer that has given up its conns [reports its lost replies](crate::peer::lost_replies) over the next one.
//! It may be unable to dial that, and a caller that only waits would not notice that its own conns are dead. So
//! the caller probes a silent peer, and dials one without a conn. No request ends because of that.

use std::{sync::Arc, time::Duration};

use tokio::time::timeout;
use tracing::{Instrument, debug};

use crate::{
    peer::{Peer, conns::ConnRole},
    shared::inner::EndpointInner,
};

impl EndpointInner {
    /// Keeps the peer connected for as long as requests wait for it. Call it after one was added.
    pub(crate) fn await_replies(self: &Arc<Self>, peer: &Arc<Peer>) {
        if peer.requests.begin_watch() {
            self.tasks.spawn(keep_connected(self.clone(), peer.clone()).instrument(peer.span()));
        }
    }
}

async fn keep_connected(endpoint: Arc<EndpointInner>, peer: Arc<Peer>) {
    let interval =
        (endpoint.config.timeouts.read / CHECKS_PER_READ_TIMEOUT).max(MIN_CHECK_INTERVAL);
    while timeout(interval, endpoint.tasks.closed()).await.is_err() {
        let Some(since) = peer.requests.oldest_or_end_watch() else { return };
        let is_silent = || peer.status().last_heard.is_none_or(|silence| silence >= 2 * interval);
        if since.elapsed() >= 2 * interval && is_silent() && !peer.has_left() {
            tokio::select! {
                biased;
                () = endpoint.tasks.closed() => return,
                () = reach(&endpoint, &peer) => (),
            }
        }
    }
}

/// Probes the conns to a peer, or dials it if there is none.
async fn reach(endpoint: &Arc<EndpointInner>, peer: &Arc<Peer>) {
    let links = peer.links();
    // A conn that awaits an ack is being tested already.
    links.iter().filter(|link| link.lock().sent_frames.is_settled()).for_each(|link| link.probe());
    let is_dialling = ConnRole::ALL.into_iter().any(|role| peer.awaits_dial(role));
    if links.is_empty() && !is_dialling {
        debug!("dialling a peer that owes a reply");
        if !endpoint.search(peer).await {
            endpoint.report_stuck(peer);
        }
    }
}

/// In a data centre, a peer is checked each second, and probed after a silence of two.
const CHECKS_PER_READ_TIMEOUT: u32 = 5;
const MIN_CHECK_INTERVAL: Duration = Duration::from_millis(100);
