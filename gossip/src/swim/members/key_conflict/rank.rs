//! The rank of a process among those with its key: how long it has been a member.
//!
//! The age is in the number of a record's version, as an exponent and a step within it. Nodes of 0.1
//! and 0.2 know only the exponent.

use std::time::Duration;

use crate::signed::record::Record;

/// The age of a process as a member, rounded down, and its session.
#[derive(Clone, Copy, Debug)]
pub(super) struct Rank {
    /// 0 at the moment in which a process becomes a member, then 1, and one more with each doubling
    /// from 128 ms to 17 minutes.
    exponent: u32,
    /// From 1 to [`STEPS`]: equal parts of a doubling, and further doublings with the last exponent. 0
    /// if the process does not tell.
    step: u32,
    session: u64,
}

const EXPONENT_SHIFT: u32 = 13;
const MAX_EXPONENT: u32 = 15;
const STEP_SHIFT: u32 = 5;
const STEP_MASK: u32 = 63;
const STEPS: u64 = 32;
/// Processes are equally old if their ages differ by less than this, plus one step. A record is older
/// by the time that it was under way, so ages that are close cannot be compared.
const TIE_MILLIS: u64 = 400;

impl Rank {
    /// The rank of this process.
    pub(super) fn new(member_for: Duration, session: u64) -> Self {
        let millis = u64::try_from(member_for.as_millis()).unwrap_or(u64::MAX);
        let doublings = u64::BITS - (millis >> 7).leading_zeros();
        let exponent = if member_for.is_zero() { 0 } else { (1 + doublings).min(MAX_EXPONENT) };
        let (start, width) = span(exponent);
        let step = match exponent {
            MAX_EXPONENT => u64::from((millis / start).ilog2()),
            _ => (millis - start) * STEPS / width,
        };
        Self { exponent, step: 1 + step.min(STEPS - 1) as u32, session }
    }

    /// The rank that a process had when it signed this answer.
    pub(super) fn of(answer: &Record) -> Self {
        let n = answer.version.n;
        let (exponent, step) = (n >> EXPONENT_SHIFT & MAX_EXPONENT, n >> STEP_SHIFT & STEP_MASK);
        Self { exponent, step, session: answer.session }
    }

    /// Its part of the number of an answer.
    pub(super) fn bits(self) -> u32 {
        self.exponent << EXPONENT_SHIFT | self.step << STEP_SHIFT
    }

    /// Whether this process ends for a rival: that one is older, or as old and has the higher session.
    pub(super) fn yields_to(self, rival: Self) -> bool {
        // Both have to decide by the same rule, or neither may end.
        if rival.step == 0 {
            return (self.exponent, self.session) < (rival.exponent, rival.session);
        }
        let (ours, theirs) = (self.millis(), rival.millis());
        theirs > ours || (ours - theirs < TIE_MILLIS + ours / STEPS && rival.session > self.session)
    }

    fn millis(self) -> u64 {
        let ((start, width), step) = (span(self.exponent), u64::from(self.step - 1).min(STEPS - 1));
        match self.exponent {
            MAX_EXPONENT => start << step,
            _ => start + width * step / STEPS,
        }
    }
}

/// The first millisecond of the ages with this exponent, and how many there are.
fn span(exponent: u32) -> (u64, u64) {
    match exponent {
        0 | 1 => (0, 128),
        _ => (32 << exponent, 32 << exponent),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rank(millis: u64, session: u64) -> Rank {
        Rank::new(Duration::from_millis(millis), session)
    }

    #[test]
    fn the_exponent_grows_with_each_doubling() {
        let ages = [0, 1, 127, 128, 256, 1_000_000, 2_000_000, u64::MAX];
        assert_eq!(ages.map(|millis| rank(millis, 0).exponent), [0, 1, 1, 2, 3, 14, 15, 15]);
    }

    #[test]
    fn ages_are_rounded_down_by_a_few_percent() {
        for millis in (0..1_000_000).step_by(37) {
            let rounded = rank(millis, 0).millis();
            assert!(
                rounded <= millis && millis - rounded <= 4 + millis / 32,
                "{millis}: {rounded}"
            );
        }
    }

    #[test]
    fn the_older_process_continues_whichever_session_is_higher() {
        const DAY: u64 = 86_400_000;
        for (older, younger) in [(1_000, 0), (5_500, 4_200), (60_000, 45_000), (9 * DAY, DAY)] {
            for (first, second) in [(1, 2), (2, 1)] {
                let (older, younger) = (rank(older, first), rank(younger, second));
                assert!(younger.yields_to(older) && !older.yields_to(younger), "{older:?}");
            }
        }
    }

    #[test]
    fn sessions_decide_between_processes_that_start_together() {
        assert!(rank(1_100, 1).yields_to(rank(1_000, 2)));
        assert!(!rank(1_100, 2).yields_to(rank(1_000, 1)));
    }

    #[test]
    fn a_released_rival_is_judged_by_its_own_rule() {
        let released = |session| Rank { step: 0, ..rank(4_200, session) };
        assert!(rank(8_000, 1).yields_to(released(2)) && !rank(8_000, 2).yields_to(released(1)));
    }
}
