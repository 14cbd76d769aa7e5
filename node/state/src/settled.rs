//! The candidates of a placement, in which each change takes effect `settle` after it has happened. Pure.

use std::{collections::BTreeMap, time::Duration};

use rumormill_transport_api::NodeId;
use tokio::time::Instant;

use crate::placement::Candidate;

/// The candidates that are in effect, and their pending changes.
#[derive(Debug)]
pub(crate) struct Settled {
    settle: Duration,
    shares: BTreeMap<ShareId, Share>,
}

/// The seed of a candidate, and the number of older ones with that seed. If names are hashed, a process with a new
/// key thus continues the share of its name, and those keys do not visit other members in between.
type ShareId = (u64, usize);

#[derive(Debug)]
struct Share {
    in_effect: Option<Candidate>,
    /// The last candidate that was seen.
    latest: Candidate,
    /// When `latest` takes effect.
    update_due: Option<Instant>,
    /// When the share ends, unless a candidate returns. It has its own time, since a return is an update too.
    removal_due: Option<Instant>,
}

impl Settled {
    /// Returns candidates that are in effect at once.
    pub(crate) fn new(candidates: Vec<Candidate>, settle: Duration) -> Self {
        let share = |(id, candidate): (ShareId, Candidate)| {
            (id, Share { in_effect: Some(candidate.clone()), ..Share::new(candidate) })
        };
        Self { settle, shares: by_share(candidates).into_iter().map(share).collect() }
    }

    /// Notes the present candidates. Those for which `is_immediate` holds are due at once.
    pub(crate) fn observe(
        &mut self,
        candidates: Vec<Candidate>,
        is_immediate: impl Fn(NodeId) -> bool,
        now: Instant,
    ) {
        let due = now + self.settle;
        let present = by_share(candidates);
        self.shares.retain(|id, share| {
            if present.contains_key(id) {
                return true;
            }
            share.removal_due.get_or_insert(due);
            share.in_effect.is_some()
        });
        for (id, candidate) in present {
            let share = self.shares.entry(id).or_insert_with(|| Share::new(candidate.clone()));
            // A successor takes over when the removal would have been due, since the old process serves no longer.
            let removal_due = share.removal_due.take();
            share.update_due = if share.in_effect.as_ref() == Some(&candidate) {
                None
            } else if is_immediate(candidate.node) {
                Some(now)
            } else {
                share.update_due.or(removal_due).or(Some(due))
            };
            share.latest = candidate;
        }
    }

    /// Makes all pending candidates due.
    pub(crate) fn hasten(&mut self, now: Instant) {
        for share in self.shares.values_mut() {
            share.update_due = share.update_due.and(Some(now));
        }
    }

    /// Returns when to [advance](Self::advance) next.
    pub(crate) fn next_due(&self) -> Option<Instant> {
        let times =
            self.shares.values().flat_map(|share| [share.update_due, share.removal_due]).flatten();
        let first = times.clone().min()?;
        times.filter(|due| *due <= first + MAX_BATCH_DELAY).max()
    }

    /// Applies the changes that are due, and returns the candidates by id.
    pub(crate) fn advance(&mut self, now: Instant) -> Vec<Candidate> {
        self.shares.retain(|_, share| share.removal_due.is_none_or(|due| now < due));
        let mut candidates = BTreeMap::new();
        for share in self.shares.values_mut() {
            if share.update_due.take_if(|due| *due <= now).is_some() {
                share.in_effect = Some(share.latest.clone());
            }
            // A member that has taken over another share counts once, although its former one has not ended yet.
            candidates.extend(share.in_effect.clone().map(|candidate| (candidate.node, candidate)));
        }
        candidates.into_values().collect()
    }
}

impl Share {
    fn new(latest: Candidate) -> Self {
        Self { in_effect: None, latest, update_due: None, removal_due: None }
    }
}

fn by_share(mut candidates: Vec<Candidate>) -> BTreeMap<ShareId, Candidate> {
    candidates.sort_by_key(|candidate| (candidate.seed, candidate.epoch, candidate.node));
    let namesakes = candidates.chunk_by(|a, b| a.seed == b.seed);
    let numbered = namesakes.flat_map(|namesakes| namesakes.iter().cloned().enumerate());
    numbered.map(|(older, candidate)| ((candidate.seed, older), candidate)).collect()
}

/// How long a change waits for those just behind it, so that a lost zone does not cause a table for each member.
const MAX_BATCH_DELAY: Duration = Duration::from_millis(50);

#[cfg(test)]
mod tests {
    use super::*;

    /// Takes the members at each time in milliseconds, and returns the tables for a `settle` of 1 s. A member is its
    /// name, its key and its epoch.
    fn tables(views: &[(u64, &str)]) -> String {
        let parse = |view: &str| {
            let candidate = |text: &[u8]| Candidate {
                seed: text[0].into(),
                node: NodeId([text[1]; 32]),
                epoch: text[2].into(),
                weight: 1,
                group: None,
            };
            view.split_whitespace().map(str::as_bytes).map(candidate).collect()
        };
        let start = Instant::now();
        let mut settled = Settled::new(parse("aA1 bB1"), Duration::from_secs(1));
        let mut tables = String::new();
        for millis in 0..3000 {
            let now = start + Duration::from_millis(millis);
            for (_, view) in views.iter().filter(|(time, _)| *time == millis) {
                settled.observe(parse(view), |_| false, now);
            }
            if settled.next_due().is_some_and(|due| due <= now) {
                tables += &format!("[{millis}");
                for Candidate { seed, node, epoch, .. } in settled.advance(now) {
                    tables.extend([b' ', seed as u8, node.0[0], epoch as u8].map(char::from));
                }
                tables.push(']');
            }
        }
        tables
    }

    #[test]
    fn each_change_has_its_own_time() {
        assert_eq!(tables(&[(0, "aA1"), (900, "aA1 cC1")]), "[1000 aA1][1900 aA1 cC1]");
        assert_eq!(tables(&[(0, "aA1"), (30, "aA1 cC1")]), "[1030 aA1 cC1]");
        assert_eq!(tables(&[(0, "aA1 cC1"), (900, "aA1 bB1")]), "");
    }

    #[test]
    fn a_restart_shortens_no_later_absence() {
        for away in ["aA1", "bB2"] {
            let views = [(0, "aA1"), (300, "aA1 bB2"), (900, away), (1800, "aA1 bB2")];
            assert_eq!(tables(&views), "[1000 aA1 bB2]");
        }
    }

    #[test]
    fn a_name_keeps_its_share_with_a_new_key() {
        assert_eq!(tables(&[(0, "aA1"), (500, "aA1 bC2")]), "[1000 aA1 bC2]");
        let overlapping = [(0, "aA1 bB1 bC2"), (1500, "aA1 bC2")];
        assert_eq!(tables(&overlapping), "[1000 aA1 bB1 bC2][2500 aA1 bC2]");
    }
}
