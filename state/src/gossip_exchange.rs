//! A short request and its reply over the conns of gossip.
//!
//! A call needs a bulk stream, whose dial costs far more than a short message. Gossip has conns to the neighbors and
//! to the next members of the ring anyway. It promises no delivery, so a request in a datagram is retransmitted,
//! and one that stays without a reply is repeated as a call. Handlers have to be idempotent.

use std::{
    collections::BTreeMap,
    mem::DropGuard,
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use rumormill_endpoint::{Class, Endpoint, Features, SendError, flow::Flow};
use rumormill_primitives::sync::Mutex;
use rumormill_transport_api::NodeId;
use tokio::{sync::oneshot, time::timeout};
use tracing::debug;

use crate::{
    exchange::MAX_SHORT,
    ring::Conn,
    wire::{Envelope, Kind, Message},
};

/// Sends requests and replies as messages of gossip.
pub(crate) struct GossipExchange {
    endpoint: Weak<Endpoint>,
    next_id: AtomicU64,
    /// The requests that wait, by receiver and id. Each is one of the driver's open calls, which are bounded.
    open: Mutex<BTreeMap<(NodeId, u64), oneshot::Sender<Bytes>>>,
}

/// The best conn that is open to a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Route {
    /// A conn that carries calls.
    Calls,
    /// The stream of gossip.
    Stream,
    /// Datagrams, which the endpoint does not retransmit.
    Packets,
    None,
    /// The member is not known to have the feature.
    Unsupported,
}

impl GossipExchange {
    pub(crate) fn new(endpoint: &Arc<Endpoint>) -> Self {
        Self {
            endpoint: Arc::downgrade(endpoint),
            // So that a reply to an earlier start of this node matches no request.
            next_id: AtomicU64::new(endpoint.session()),
            open: Mutex::default(),
        }
    }

    pub(crate) fn route(&self, to: NodeId) -> Route {
        let Some(endpoint) = self.endpoint.upgrade() else { return Route::Unsupported };
        let features = endpoint.peer_features(to).unwrap_or_default();
        let calls = || endpoint.named_sender(to).ok()?.status();
        if !features.contains(Features::STATE_MESSAGES) {
            Route::Unsupported
        } else if calls().is_some_and(|status| status.has_progress) {
            Route::Calls
        } else {
            gossip_route(&endpoint, to)
        }
    }

    /// Sends a request, and waits for its reply without a deadline; `None` if it was not queued. Cancel-safe.
    pub(crate) async fn request(&self, to: NodeId, kind: Kind, body: &[u8]) -> Option<Bytes> {
        let id = self.next_id.fetch_add(1, Relaxed);
        let (sender, mut reply) = oneshot::channel();
        self.open.lock().insert((to, id), sender);
        let _guard = DropGuard::new((), |()| drop(self.open.lock().remove(&(to, id))));
        let round_trip = self.endpoint.upgrade()?.peer_report(to).min_round_trip();
        let mut wait = round_trip.unwrap_or_default() + MIN_RETRANSMIT_TIMEOUT;
        // A lost push holds up all members behind its receiver, so it is sent again as soon as TCP would.
        while self.send(to, Envelope { kind, id, body }).ok()? == Route::Packets {
            if let Ok(reply) = timeout(wait, &mut reply).await {
                return reply.ok();
            }
            debug!(%to, ?kind, ?wait, "retransmitting a request");
            wait *= 2;
        }
        reply.await.ok()
    }

    /// Sends a reply. In place of a long one, it asks for the request on a stream.
    pub(crate) fn reply(&self, to: NodeId, id: u64, reply: Bytes) {
        let reply = if reply.len() <= MAX_SHORT { reply } else { Message::TooLong.encode() };
        // Without a reply, the other node makes a call.
        self.send(to, Envelope { kind: Kind::Reply, id, body: &reply }).ok();
    }

    /// Passes a reply to its request, if that still waits.
    pub(crate) fn on_reply(&self, from: NodeId, id: u64, reply: Bytes) {
        let request = self.open.lock().remove(&(from, id));
        if request.is_none_or(|request| request.send(reply).is_err()) {
            debug!(%from, "dropped a reply for which no request waits");
        }
    }

    /// Without a conn, this dials the stream of gossip. The receiver is then mostly a new successor, to which the
    /// detection of crashes needs that stream, too. Returns the route that the message takes.
    fn send(&self, to: NodeId, envelope: Envelope<'_>) -> Result<Route, SendError> {
        let endpoint = self.endpoint.upgrade().ok_or(SendError::Closed)?;
        let route = gossip_route(&endpoint, to);
        let sent = if route == Route::Packets {
            // The endpoint moves it to the stream if it does not fit a packet.
            endpoint.send(to, Class::Gossip, envelope.encode())
        } else {
            endpoint.send_in_flow(to, Flow::DEFAULT, envelope.encode(), None)
        };
        sent.map(|()| route).inspect_err(
            |error| debug!(%to, kind = ?envelope.kind, %error, "a message was not queued"),
        )
    }
}

impl From<Route> for Conn {
    fn from(route: Route) -> Self {
        match route {
            Route::Calls | Route::Stream | Route::Packets => Self::Open,
            Route::None => Self::Closed,
            Route::Unsupported => Self::CallsOnly,
        }
    }
}

fn gossip_route(endpoint: &Endpoint, to: NodeId) -> Route {
    let report = endpoint.peer_report(to);
    if report.gossip(Flow::DEFAULT).is_some_and(|status| status.has_progress) {
        Route::Stream
    } else if report.is_responsive() {
        Route::Packets
    } else {
        Route::None
    }
}

/// How much longer than a round trip a datagram waits for its reply. Linux waits as long before it retransmits in TCP.
const MIN_RETRANSMIT_TIMEOUT: Duration = Duration::from_millis(200);
