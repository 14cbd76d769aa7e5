//! Finds the members that have crashed together with those that watched them.
//!
//! Only a few members have dialled each other one, and can tell what its refusal means. When many crash at
//! once, those are gone, too. So each survivor checks all members, and takes any refusal for evidence.

use std::collections::BTreeMap;

use rumormill_endpoint::Evidence;
use rumormill_transport_api::NodeId;
use tracing::debug;

use crate::{signed::signer::Signer, swim::Swim, time::Time};

/// The members that have lately seemed to crash, whether they have failed since or not.
#[derive(Debug, Default)]
pub(super) struct RecentCrashes {
    /// The strongest evidence about each, and when the latest came.
    members: BTreeMap<NodeId, (Evidence, Time)>,
    /// The earliest time of the next check of all members.
    next_check: Time,
}

/// For how many probe intervals a crash is recent.
const RECENT_INTERVALS: u32 = 10;
/// The probe intervals between two checks of all members.
const CHECK_INTERVALS: u32 = 3;
/// So many recent crashes are a mass failure, if they are also a fifth of the members.
const MIN_CRASHES: usize = 3;

impl RecentCrashes {
    pub(super) fn note(&mut self, node: NodeId, evidence: Evidence, now: Time) {
        let known = self.members.get(&node).map_or(evidence, |(known, _)| *known);
        self.members.insert(node, (evidence.max(known), now));
    }

    /// Notes that a member lives.
    pub(super) fn remove(&mut self, node: NodeId) {
        self.members.remove(&node);
    }
}

impl<S: Signer + ?Sized> Swim<S> {
    /// Whether many members have crashed, or one has while most others are silent.
    pub(super) fn is_mass_failure(&self) -> bool {
        let crashes = self.crashes.recent.members.len();
        (crashes >= MIN_CRASHES && 5 * crashes >= self.live())
            || (crashes > 0 && self.sweeper.is_outage())
    }

    /// Whether no member has replied to a whole sweep, and one has closed a stream of its own accord.
    pub(super) fn is_last_survivor(&self) -> bool {
        let mut crashes = self.crashes.recent.members.values();
        self.sweeper.reach().is_isolated()
            && crashes.any(|(evidence, _)| *evidence == Evidence::Closed)
    }

    pub(super) fn check_all_if_many_crash(&mut self, now: Time) {
        let interval = self.config.probe_interval;
        let recent = &mut self.crashes.recent;
        recent
            .members
            .retain(|_, (_, at)| now.since(*at) < interval.saturating_mul(RECENT_INTERVALS));
        if now < recent.next_check || !self.is_mass_failure() {
            return;
        }
        debug!("many members seem to have crashed; checking all");
        self.crashes.recent.next_check = now + interval.saturating_mul(CHECK_INTERVALS);
        let members: Vec<_> = self.ring_from(self.node()).collect();
        for node in members {
            // A check without a witness would prolong the hold.
            if !self.crashes.deferred.has(node) {
                self.request_check(node);
            }
        }
    }
}
