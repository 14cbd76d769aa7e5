//! Joins again at the addresses that the program or an operator has had joined, while their members are gone.
//!
//! Gossip looks only for the member itself. A seed that restarts with a new key is another one, and would stay alone.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use rand::{rngs::StdRng, seq::IndexedRandom};
use rumormill_endpoint::Endpoint;
use rumormill_gossip::{Gossip, JoinError, MemberInfo, MemberStatus};
use rumormill_transport_api::{Addr, NodeId};
use tokio::sync::watch;
use tracing::debug;

use super::turns::next_turn;
use crate::member_lookup::find;

/// Each address with the member that was last reached there, the oldest first.
#[derive(Default)]
pub(crate) struct RequestedJoins(watch::Sender<VecDeque<(Addr, NodeId)>>);

impl RequestedJoins {
    /// Joins at `addr`, and remembers it for when that member fails or leaves.
    pub(crate) async fn join(&self, gossip: &Gossip, addr: &Addr) -> Result<NodeId, JoinError> {
        let node = gossip.join(addr).await?;
        self.0.send_modify(|joins| {
            joins.retain(|(other, _)| other != addr);
            // The addresses of forgotten members are never dialled, so they give way first.
            joins.retain(|(_, node)| gossip.read_members(|all| find(all, *node).is_some()));
            if joins.len() == MAX_ADDRS
                && let Some((addr, _)) = joins.pop_front()
            {
                debug!(%addr, "the oldest address that was joined is no longer remembered");
            }
            joins.push_back((addr.clone(), node));
        });
        Ok(node)
    }

    /// Dials an address whose member is gone, in each turn of this node. Cancel-safe.
    pub(super) async fn repeat(
        self: Arc<Self>,
        endpoint: Arc<Endpoint>,
        gossip: Arc<Gossip>,
        mut rng: StdRng,
    ) {
        drop(self.0.subscribe().wait_for(|joins| !joins.is_empty()).await);
        loop {
            next_turn(&endpoint, &gossip).await;
            let gone: Vec<_> = self
                .0
                .borrow()
                .iter()
                .filter(|(_, node)| is_sought(&gossip, *node))
                .cloned()
                .collect();
            if let Some((addr, _)) = gone.choose(&mut rng) {
                // The failure of the member was reported already.
                let joined = self.join(&gossip, addr).await;
                debug!(%addr, ?joined, "dialled an address that was joined before");
            }
        }
    }
}

/// Whether gossip looks for a member. It does not for one that is forgotten.
fn is_sought(gossip: &Gossip, node: NodeId) -> bool {
    match gossip.read_members(|all| find(all, node).map(MemberInfo::status)) {
        Some(MemberStatus::Failed) => true,
        Some(MemberStatus::Left) => gossip.status_since(node) < Some(LEFT_TIMEOUT),
        _ => false,
    }
}

/// The addresses that are kept. Beyond it, the oldest is dropped.
const MAX_ADDRS: usize = 16;
/// How long the address of a member that has left is dialled.
const LEFT_TIMEOUT: Duration = Duration::from_secs(600);
