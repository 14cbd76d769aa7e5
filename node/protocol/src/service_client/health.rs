//! For how long a member is avoided because it fails or refuses the calls of a protocol. Pure.
//!
//! Failures follow Envoy's outlier detection. A busy member is no outlier: in an overload all are busy.

use std::time::Duration;

use rand::rngs::StdRng;
use rumormill_endpoint::{Jitter, Retry};
use tokio::time::Instant;

use super::outcome::Outcome;

/// What one caller knows of the failures of one member.
#[derive(Debug, Default)]
pub(super) struct Health {
    /// The failures since the last reply.
    failures: u32,
    last_failure: Option<Instant>,
    /// The replies since the last failure.
    replies: u32,
    /// The last back-off, until a reply shows that the member has recovered.
    back_off: Option<BackOff>,
}

/// A member gets calls only if none has a lower rank.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Rank {
    Healthy,
    Busy,
    Suspected,
    /// It has failed several calls in a row, or is unavailable.
    Failing,
    /// An owner that is no longer ready, and whose keys have not moved yet.
    NoCandidate,
    /// It lacks or denies the protocol.
    Refusing,
}

/// A member gets no calls for a while.
#[derive(Clone, Copy, Debug)]
pub(super) struct LeftOut {
    pub(super) time: Duration,
    /// Whether it has only now begun to fail.
    pub(super) is_new_failure: bool,
}

#[derive(Clone, Copy, Debug)]
struct BackOff {
    rank: Rank,
    /// How many there were in a row, including this one.
    count: u32,
    until: Instant,
}

impl Health {
    /// Counts the outcome of an attempt. Returns whether that leaves the member out.
    pub(super) fn record(
        &mut self,
        outcome: Outcome,
        now: Instant,
        rng: &mut StdRng,
    ) -> Option<LeftOut> {
        let (rank, retry) = match outcome {
            Outcome::Opened | Outcome::Rejected | Outcome::Replied => {
                self.failures = 0;
                self.replies = self.replies.saturating_add(1);
                // A member that fails most calls still replies to some.
                if self.rank(now) != Rank::Failing {
                    self.back_off = None;
                }
                return None;
            }
            Outcome::Failed | Outcome::TimedOut => {
                self.replies = 0;
                self.last_failure = Some(now);
                self.failures = self.failures.saturating_add(1);
                if self.failures < MAX_FAILURES {
                    return None;
                }
                (Rank::Failing, FAILURE)
            }
            Outcome::Busy => (Rank::Busy, BUSY),
            Outcome::Refused => (Rank::Refusing, REFUSAL),
            Outcome::Unavailable => (Rank::Failing, REFUSAL),
            Outcome::Abandoned | Outcome::Full | Outcome::Inconclusive => return None,
        };
        // The calls that were in flight when a back-off began do not prolong it.
        if self.rank(now) >= rank {
            return None;
        }
        let last = self.back_off.filter(|last| last.rank == rank);
        let count = last.map_or(1, |last| last.count.saturating_add(1));
        let time = retry.wait(count, rng);
        self.back_off = Some(BackOff { rank, count, until: now + time });
        let is_new_failure = rank == Rank::Failing && count == 1;
        (rank != Rank::Busy).then_some(LeftOut { time, is_new_failure })
    }

    pub(super) fn rank(&self, now: Instant) -> Rank {
        self.avoided_until(now).map_or(Rank::Healthy, |_| self.last_rank())
    }

    /// The rank of the last back-off, even if that has ended.
    pub(super) fn last_rank(&self) -> Rank {
        self.back_off.map_or(Rank::Healthy, |back_off| back_off.rank)
    }

    /// Returns until when the member counts as failing: during its back-off, or briefly after two failures in a row.
    /// That must end without a reply, since the member may get no further call while a reserve takes them.
    pub(super) fn failing_until(&self, now: Instant) -> Option<Instant> {
        let back_off = self.avoided_until(now).filter(|_| self.last_rank() == Rank::Failing);
        let repeated = self.last_failure.filter(|_| self.failures > 1).map(|at| at + FAILURE.base);
        back_off.max(repeated).filter(|until| *until > now)
    }

    pub(super) fn replies(&self) -> u32 {
        self.replies
    }

    pub(super) fn avoided_until(&self, now: Instant) -> Option<Instant> {
        Some(self.back_off?.until).filter(|until| *until > now)
    }
}

/// The failures in a row that leave a member out.
const MAX_FAILURES: u32 = 5;
/// How long a member that fails calls is left out.
const FAILURE: Retry = Retry {
    attempts: u32::MAX,
    base: Duration::from_secs(1),
    cap: Duration::from_secs(60),
    jitter: Jitter::Half,
};
/// How long a member that refuses calls is left out. It is asked again sooner, since that fails no call.
const REFUSAL: Retry = Retry { cap: Duration::from_secs(5), ..FAILURE };
/// How long a busy member is avoided.
const BUSY: Retry =
    Retry { base: Duration::from_millis(100), cap: Duration::from_secs(10), ..FAILURE };

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use rand::SeedableRng;

    use super::*;

    #[test]
    fn callers_that_leave_a_member_out_together_return_apart_as_their_seeds_decide() {
        let now = Instant::now();
        let leave_out = |seed| {
            let rng = &mut StdRng::seed_from_u64(seed);
            Health::default().record(Outcome::Unavailable, now, rng).unwrap().time
        };
        let times: BTreeSet<Duration> = (0..20).chain(0..20).map(leave_out).collect();
        assert_eq!(times.len(), 20);
        assert!(times.iter().all(|time| (1000..=1500).contains(&time.as_millis())), "{times:?}");
    }
}
