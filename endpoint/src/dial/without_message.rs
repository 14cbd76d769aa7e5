//! Dials a peer for which no message waits.

use rumormill_transport_api::NodeId;
use tokio::time::Instant;

use crate::{endpoint::Endpoint, peer::conns::ConnRole};

impl Endpoint {
    /// Dials a known peer at all its addresses, whatever their back-off, unless it is connected. Returns
    /// whether it is connected now.
    ///
    /// Use it for a peer that is probably gone: unlike a message, a dial that fails is not counted as
    /// [dropped](crate::Dropped).
    ///
    /// # Cancel safety
    /// Dropping the future ends the dial.
    pub async fn dial_peer(&self, node: NodeId) -> bool {
        let Some(peer) = self.inner.peer(node) else { return false };
        self.reset_backoff(node);
        for role in [ConnRole::UrgentStream, ConnRole::Packets] {
            if peer.is_connected() || self.inner.is_closed() {
                break;
            }
            let addrs = peer.with_routes(|routes| routes.to_try(role.delivery(), Instant::now()));
            if let Some((established, addr)) =
                self.inner.dial_fastest(&addrs, &peer, role, None).await
            {
                let inner = self.inner.clone();
                let run = async move { inner.run_dialled(established, addr, role).await };
                return self.inner.try_spawn(run).is_ok();
            }
        }
        peer.is_connected()
    }
}
