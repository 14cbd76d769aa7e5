//! Notices within seconds that a node's only seed has fallen silent.
//!
//! That seed is probably a first node, which waits only for seconds to be found after a restart. Failure detection is
//! too slow for that: a crash may close no conn, and the next probe of gossip may be many intervals away. So the member
//! before the seed in the order of ids probes it each second. That costs a cluster of any size the same.

use std::time::Duration;

use rumormill_gossip::MemberInfo;
use rumormill_transport_api::NodeId;
use tracing::debug;

use super::{JoinLoop, advertises};

impl JoinLoop {
    /// Probes the seed if this node watches it, and dials its addresses while it is silent. Call it in each turn of
    /// any member.
    pub(super) fn watch_seed(&mut self, turn: u64) {
        let Some(seed) = self.gossip.read_members(|all| self.watched_seed(all)) else { return };
        if turn.is_multiple_of(TURNS_PER_PROBE) {
            self.endpoint.internals().probe_peer(seed);
        }
        let silence = self.endpoint.peer_status(seed).and_then(|status| status.last_heard);
        if silence.is_some_and(|silence| silence >= SILENCE_TIMEOUT) {
            debug!(%seed, ?silence, "the only seed is silent, and may have restarted");
            let mut members = self.gossip.members();
            members.retain(|member| member.node != seed);
            self.dial_missing_seeds(&members);
        }
    }

    /// Returns the next live member in the order of ids, if all seeds that lead to a member lead to that one.
    fn watched_seed(&self, members: &[MemberInfo]) -> Option<NodeId> {
        let own = self.endpoint.node();
        let live = || members.iter().filter(|member| member.status().is_live());
        let is_seed = |member: &&MemberInfo| {
            self.looks.seeds().any(|addr| {
                self.last_reached.get(addr) == Some(&member.node) || advertises(member, addr)
            })
        };
        let next = live().find(|member| member.node > own).or_else(|| live().next());
        let next = next.filter(is_seed)?;
        // Seeds that name each other find the cluster by themselves.
        let own_addrs = self.own_addrs.advertised.borrow();
        let has_other = self.looks.seeds().any(|addr| own_addrs.contains(addr))
            || live().filter(is_seed).nth(1).is_some();
        (!has_other).then_some(next.node)
    }
}

const TURNS_PER_PROBE: u64 = 2;
/// Enough for one lost probe. The probes do not wait for their acks, so this holds at any round-trip time.
const SILENCE_TIMEOUT: Duration = Duration::from_millis(2250);
