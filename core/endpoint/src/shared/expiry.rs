//! Removes the channels of addresses that are no longer used.

use std::time::Duration;

use rumormill_transport_api::Delivery;
use tokio::{task::coop::consume_budget, time::timeout};

use crate::{peer::Peer, shared::inner::EndpointInner};

impl EndpointInner {
    /// Removes unused channels once in each idle time, until the endpoint is closed.
    pub(crate) async fn expire_channels(&self) {
        let idle = self.config.idle.max(MIN_INTERVAL);
        while timeout(idle, self.tasks.closed()).await.is_err() {
            for peer in self.all_peers() {
                consume_budget().await;
                // With the lock, `send_to` queues nothing between the check and the removal.
                let _table = self.address_table.write();
                if peer.is_unused_for(idle) && !peer.is_forgotten() && !self.serves_id(&peer) {
                    self.remove_channel(&peer);
                }
            }
            self.address_table.write().remove_forgotten();
        }
    }

    /// Whether the program may still need a channel to reach a node by its id. Unlike an address, an id does not
    /// say where to dial. Such a channel gives way only when the table is full.
    fn serves_id(&self, peer: &Peer) -> bool {
        let Some(node) = peer.id.node() else { return false };
        let is_used_by_id = peer.outbox.has_had_unaddressed();
        [Delivery::Stream, Delivery::Datagram].into_iter().any(|delivery| {
            (is_used_by_id || peer.with_routes(|routes| routes.may_work(delivery)))
                && self.carrier(node, delivery).is_some_and(|carrier| carrier.id == peer.id)
        })
    }
}

/// A shorter idle time would keep the task busy.
const MIN_INTERVAL: Duration = Duration::from_secs(1);
