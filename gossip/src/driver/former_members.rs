//! Dials members that have failed or left, in case they are back.
//!
//! Most of them are gone for good. Messages that waited for such a dial would be dropped as unreachable,
//! which says that a live member cannot be reached. So the dial comes first, and the messages follow it.

use std::{collections::BTreeSet, future::pending, sync::Arc};

use rumormill_endpoint::Endpoint;
use rumormill_transport_api::NodeId;
use tokio::task::JoinSet;

/// The dials of former members that are under way. Dropping it ends them.
#[derive(Debug, Default)]
pub(super) struct FormerMembers {
    dialling: BTreeSet<NodeId>,
    dials: JoinSet<(NodeId, bool)>,
}

/// Dials at a time. Beyond it, a member waits for its next turn.
const MAX_DIALS: usize = 16;

impl FormerMembers {
    /// Starts to dial a member, unless that is under way.
    pub(super) fn dial(&mut self, endpoint: &Arc<Endpoint>, node: NodeId) {
        if self.dialling.len() < MAX_DIALS && self.dialling.insert(node) {
            let endpoint = endpoint.clone();
            self.dials.spawn(async move { (node, endpoint.dial_peer(node).await) });
        }
    }

    /// Waits until a dial has reached its member. Cancel-safe.
    pub(super) async fn next_reached(&mut self) -> NodeId {
        while let Some(ended) = self.dials.join_next().await {
            // An error is a panic, or the end of the runtime.
            let Ok((node, is_reached)) = ended else { continue };
            self.dialling.remove(&node);
            if is_reached {
                return node;
            }
        }
        self.dialling.clear();
        pending().await
    }
}
