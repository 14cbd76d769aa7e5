//! What the tasks of an endpoint share. The conns know only [`Shared`]; the other tasks have all of
//! [`EndpointInner`](inner::EndpointInner), with its tables.

pub(crate) mod address_table;
pub(crate) mod admit;
pub(crate) mod answered_hellos;
pub(crate) mod dial_requests;
mod expiry;
pub(crate) mod headroom;
pub(crate) mod inner;
mod local_ips;
mod peer_table;
mod queueing;
mod watched;

use std::sync::{
    Arc, Weak,
    atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
};

use rumormill_identity::SecretKey;
use rumormill_pool::internal::ConnLimiter;
use rumormill_primitives::{
    EventLimiter,
    sync::{Mutex, RwLock},
};
use rumormill_transport_api::{Info, NodeId};
use tokio::sync::broadcast;

use crate::{
    config::Config,
    flow::GossipFlows,
    frame::Class,
    handshake_message::{CookieKey, HandshakeMessage, Hello},
    inbox::{self, NamedReceiver},
    peer::{Peer, lost_replies::LostReplies, route::stall_warning::Outages},
    restraint::Restraint,
    shared::dial_requests::DialRequests,
    stats::EndpointCounters,
    tasks::Tasks,
};

/// All that the path of a frame needs of its endpoint. It knows no other peer, no admission and no transport.
pub(crate) struct Shared {
    pub(crate) config: Arc<Config>,
    pub(crate) key: SecretKey,
    pub(crate) counters: Arc<EndpointCounters>,
    pub(crate) tasks: Arc<Tasks>,
    pub(crate) dials: DialRequests,
    pub(crate) conn_limiter: Arc<ConnLimiter>,
    pub(crate) inboxes: [Arc<inbox::InboxSender>; 3],
    pub(crate) named_receiver: RwLock<Option<Weak<dyn NamedReceiver>>>,
    pub(crate) request_ids: AtomicU64,
    pub(crate) lost_replies: Arc<LostReplies>,
    pub(crate) cookies: CookieKey,
    pub(crate) gossip_flows: GossipFlows,
    pub(crate) stalled_peers: broadcast::Sender<NodeId>,
    pub(crate) mtu_warnings: Mutex<EventLimiter>,
    pub(crate) route_warnings: Mutex<EventLimiter>,
    pub(crate) outages: Mutex<Outages>,
    pub(crate) is_starved: AtomicBool,
}

impl Shared {
    pub(crate) fn restraint(&self) -> Restraint {
        Restraint::of(self.is_starved.load(Relaxed))
    }

    /// Returns [`Restraint::slowdown`], unless a call or a bulk message would pay for the wait.
    pub(crate) fn slowdown_for(&self, peer: &Peer) -> u32 {
        let slowdown = self.restraint().slowdown;
        if slowdown > 1 && peer.has_bulk_work() { 1 } else { slowdown }
    }

    pub(crate) fn inbox(&self, class: Class) -> &inbox::InboxSender {
        &self.inboxes[class as usize]
    }

    /// Whether the endpoint belongs to a node with named protocols.
    pub(crate) fn has_protocols(&self) -> bool {
        self.named_receiver.read().is_some()
    }

    /// Returns what receives the payloads of those protocols.
    pub(crate) fn named_receiver(&self) -> Option<Arc<dyn NamedReceiver>> {
        self.named_receiver.read().as_ref()?.upgrade()
    }

    /// Returns a request id that was not used before, for any peer or before a restart. So a late
    /// reply to an earlier session never matches another request.
    pub(crate) fn next_request_id(&self) -> u64 {
        self.request_ids.fetch_add(1, Relaxed) + 1
    }

    /// Returns the challenge that replies to a Hello, or `None` if its source address is validated.
    pub(crate) fn challenge(
        &self,
        info: &Info,
        hello: &Hello,
        len: usize,
    ) -> Option<HandshakeMessage> {
        self.cookies.challenge(info, hello, len, self.config.clock.seconds())
    }
}
