//! Looks for other parts of the cluster behind an address that no member advertises.
//!
//! Such an address may be that of a load balancer, so to have joined a member there says nothing of the next dial. The
//! members keep asking which node answers. They join only if it is a stranger, since a join replaces the conn in use.

use std::sync::Arc;

use rand::{RngExt, seq::IndexedRandom};
use rumormill_gossip::{MemberInfo, MemberStatus};
use rumormill_transport_api::{Addr, NodeId};
use tracing::debug;

use super::{JoinLoop, is_advertised};
use crate::member_lookup::find;

impl JoinLoop {
    /// Starts to ask which node is at one of these addresses. Call it in each turn of this node.
    pub(super) fn sample_balanced(&mut self, members: &[MemberInfo]) {
        // A node that may be about to found the cluster uses each turn.
        if self.search.has_cluster() && !self.rng.random_bool(SHARE_OF_TURNS) {
            return;
        }
        // The others are missing, and are dialled anyway.
        let mut addrs: Vec<_> = self
            .last_reached
            .keys()
            .filter(|addr| !is_advertised(addr, members) && !self.may_lead_elsewhere(addr, members))
            .cloned()
            .collect();
        self.remove_own(&mut addrs);
        let Some(addr) = addrs.choose(&mut self.rng).cloned() else { return };
        if self.looks.samples.len() < MAX_SAMPLES {
            let endpoint = self.endpoint.clone();
            self.looks.samples.spawn(async move {
                let node = endpoint.internals().identify(&addr).await;
                (addr, node)
            });
        }
    }

    /// Joins at `addr` if `node`, which has answered there, may be of another part of the cluster.
    pub(super) fn on_sampled(&mut self, addr: &Addr, node: NodeId) {
        let status = self.gossip.read_members(|all| find(all, node).map(MemberInfo::status));
        if matches!(status, None | Some(MemberStatus::Failed)) {
            debug!(%addr, %node, "an address to join also leads to a node that is no live member");
            // Each dial may reach another node again.
            for _ in 0..JOINS {
                self.dial(addr.clone(), Arc::default());
            }
        }
    }
}

/// The cluster asks every 2 s on average. The turns are random, so that they do not keep step with a round robin.
const SHARE_OF_TURNS: f64 = 0.25;
/// The questions that are under way. Beyond it, a turn asks none.
const MAX_SAMPLES: usize = 8;
const JOINS: usize = 4;
