//! The few members with which a node exchanges state out of turn.

use std::time::Duration;

use rand::{Rng, seq::IndexedRandom};
use rumormill_transport_api::NodeId;

use crate::time::Time;

/// The members that were chosen for an exchange lately, and since when.
///
/// While members join or are suspected, a node exchanges state up to five times a second. Each new
/// partner costs a stream and its handshake, which a starved node can afford least.
#[derive(Debug, Default)]
pub(crate) struct Partners(Vec<(NodeId, Time)>);

/// The partners at a time. Beyond it, one of them stands in for any other member.
const MAX_PARTNERS: usize = 4;

/// How long a member stays a partner.
const PARTNER_TIMEOUT: Duration = Duration::from_secs(60);

impl Partners {
    /// Returns `wanted` if it is a partner or there is room for it, or else a random partner.
    pub(crate) fn choose(
        &mut self,
        wanted: NodeId,
        is_alive: impl Fn(NodeId) -> bool,
        now: Time,
        rng: &mut impl Rng,
    ) -> NodeId {
        self.0.retain(|(node, since)| now.since(*since) < PARTNER_TIMEOUT && is_alive(*node));
        if self.0.iter().any(|(node, _)| *node == wanted) {
            return wanted;
        }
        if self.0.len() < MAX_PARTNERS {
            self.0.push((wanted, now));
            return wanted;
        }
        self.0.choose(rng).map_or(wanted, |(node, _)| *node)
    }
}
