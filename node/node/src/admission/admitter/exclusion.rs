//! Finds out whether the cluster has excluded this node, and passes that on to the layers that then refuse work.
//!
//! Members close their conns to a removed node, so it mostly learns of that from the refusals of its dials. Those are
//! not signed, and one peer may be misconfigured. So members that admit the node outweigh them, and silence proves
//! nothing: a node in a partition goes on.

use std::time::Duration;

use rumormill_endpoint::{Denied, Rejection};
use rumormill_gossip::{Exclusion, MemberStatus};
use tokio::time::{MissedTickBehavior, interval};
use tracing::{info, warn};

use super::Context;
use crate::member_lookup::{MAX_FAILURE_SPREAD, member_ids};

/// The other members that have not left, or failed long before the refusals, by what their conns and dials show.
#[derive(Clone, Copy, Debug, Default)]
struct Answers {
    reached: usize,
    /// Those that report a revocation.
    revoking: usize,
    /// Those that refuse this node for any reason.
    refusing: usize,
    silent: usize,
}

impl Context {
    /// Checks again and again, since neither the end of a ticket nor a refused dial causes an event.
    pub(crate) async fn follow_exclusion(self) {
        let mut ticks = interval(CHECK_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticks.tick().await;
            self.check_exclusion();
        }
    }

    /// Returns the present exclusion, and has the layers follow it.
    pub(crate) fn check_exclusion(&self) -> Option<Exclusion> {
        let mut was_removed = self.admitter.was_removed.lock();
        let before = self.gossip.internals().exclusion();
        let own_denial = self.admitter.lasting_denial();
        *was_removed |= self.join_status.take_revocation();
        if !*was_removed && before.is_none() && own_denial.is_none() && !self.is_refused_by_any() {
            return None;
        }
        let answers = self.answers();
        *was_removed = answers.reached == 0 && (*was_removed || answers.revoking > 0);
        // Members that refuse this node count as failed here, so they are forgotten in the end.
        let is_still_refused = before == Some(Exclusion::Refused)
            && answers.reached + answers.silent == 0
            && (answers.refusing > 0 || self.join_status.was_refused());
        let exclusion = answers.exclusion(*was_removed, own_denial);
        let exclusion = exclusion.or_else(|| is_still_refused.then_some(Exclusion::Refused));
        if exclusion != before {
            self.protocols.internals().set_exclusion(exclusion.map(|why| why.to_string().into()));
            self.gossip.internals().set_exclusion(exclusion);
            if let Some(why) = exclusion {
                warn!(
                    ?answers,
                    "{why}; until then it owns no keys, and refuses broadcasts and changes"
                );
            } else {
                info!("this node accepts broadcasts and changes again");
            }
        }
        exclusion
    }

    /// Looks only at suspected and failed members, so that a check costs little in a healthy cluster.
    fn is_refused_by_any(&self) -> bool {
        let troubled = member_ids(&self.gossip, |member| {
            matches!(member.status(), MemberStatus::Suspected | MemberStatus::Failed)
        });
        let mut peers =
            troubled.into_iter().filter_map(|node| self.admitter.endpoint.peer_status(node));
        peers.any(|peer| matches!(peer.rejection, Some(Rejection::Denied(_))))
    }

    fn answers(&self) -> Answers {
        let mut answers = Answers::default();
        let live = member_ids(&self.gossip, |member| member.status().is_live());
        let failed = member_ids(&self.gossip, |member| member.status() == MemberStatus::Failed);
        let live = live.into_iter().map(|node| (node, None));
        let failed = failed.into_iter().map(|node| (node, self.gossip.status_since(node)));
        let mut refused_for = Duration::ZERO;
        let mut silent_for = Vec::new();
        for (node, failed_for) in live.chain(failed) {
            let status = self.admitter.endpoint.peer_status(node).unwrap_or_default();
            match status.rejection {
                Some(Rejection::Denied(why)) => {
                    answers.refusing += 1;
                    answers.revoking += usize::from(why == Denied::Revoked);
                    refused_for = refused_for.max(failed_for.unwrap_or_default());
                }
                _ if status.route.is_some() && failed_for.is_none() => answers.reached += 1,
                _ => silent_for.push(failed_for.unwrap_or_default()),
            }
        }
        // Members that have crashed stay listed for a day, and would outvote those that run.
        silent_for.retain(|time| *time <= refused_for + MAX_FAILURE_SPREAD);
        answers.silent = silent_for.len();
        answers
    }
}

impl Answers {
    fn exclusion(self, was_removed: bool, own_denial: Option<Denied>) -> Option<Exclusion> {
        let outnumber = |count, others| count >= MIN_REFUSALS && count > others;
        // Nodes that were removed together still admit each other.
        if was_removed || outnumber(self.revoking, self.reached) {
            Some(Exclusion::Removed)
        } else if own_denial == Some(Denied::Revoked) {
            Some(Exclusion::TicketRevoked)
        } else if self.reached > 0 {
            // If its ticket seems to have expired, the clock of this machine may be wrong.
            None
        } else if own_denial == Some(Denied::Expired) {
            Some(Exclusion::TicketExpired)
        } else {
            outnumber(self.refusing, self.silent).then_some(Exclusion::Refused)
        }
    }
}

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// A single member that refuses this node may be the one that is misconfigured.
const MIN_REFUSALS: usize = 2;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_refusals_and_silence_exclude_no_node() {
        for (reached, revoking, refusing, silent, expected) in [
            (0, 0, 0, 0, None),
            (0, 0, 0, 4, None),
            (0, 0, 1, 0, None),
            (0, 0, 2, 2, None),
            (0, 0, 2, 1, Some(Exclusion::Refused)),
            (1, 0, 3, 0, None),
            (1, 1, 1, 0, None),
            (2, 2, 2, 0, None),
            (1, 2, 2, 0, Some(Exclusion::Removed)),
        ] {
            let answers = Answers { reached, revoking, refusing, silent };
            assert_eq!(answers.exclusion(false, None), expected, "{answers:?}");
        }
    }

    #[test]
    fn a_member_that_admits_the_node_outweighs_its_clock_and_no_signed_revocation() {
        let answers = Answers { reached: 1, ..Answers::default() };
        assert_eq!(answers.exclusion(false, Some(Denied::Expired)), None);
        assert_eq!(answers.exclusion(false, Some(Denied::Revoked)), Some(Exclusion::TicketRevoked));
    }
}
