//! Two processes with one key: which of them continues.
//!
//! A process that receives a newer record of its own key from another session replaces it with one
//! of its own. The version of that one answers the replaced one: it contains a hash of its session
//! and epoch. So an answer to a record of this process shows that a rival is alive. Records of a
//! process that has ended can be replayed, but answer no session of a later start.
//!
//! The first record that a process replaces may be dated after its clock, which was then set back. It
//! continues above that record at an epoch of its own, and answers nothing. An answer would have the same
//! epoch for each start that finds this record, and members would mix up their states and messages.
//!
//! Of many processes that start together, most answers are replaced before they reach their
//! addressee. So a rival counts as alive, too, if it reports a conflict after another of its records
//! was replaced here, and dates that later than the start of this process.
//!
//! The rival of higher rank continues: the one that has been a member for longer, or, if both have
//! been members for about as long, the one with the higher session. The other one ends when the
//! rival's record says that the conflict is proven, so all members have learned of it by then.

use std::{collections::VecDeque, time::Duration};

use crate::{
    signed::record::{Record, Version},
    time::Time,
};

/// What a process knows of itself and of others with its key.
#[derive(Debug, Default)]
pub(crate) struct Process {
    /// When it first knew another live member.
    pub(crate) member_since: Option<Time>,
    /// The hashes of its own former records. A rival's answer to one of them may come late.
    former: VecDeque<u32>,
    /// The sessions that have answered. A later record of theirs is newer than this process, too.
    rivals: VecDeque<u64>,
    /// The sessions of the records that were replaced.
    replaced: VecDeque<u64>,
    /// When the process started, in seconds since 1970.
    started: u64,
    last_replaced: Option<Time>,
}

/// What follows from a newer record of the own key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Resolution {
    /// A rival of higher rank is alive: this process ends.
    Yield,
    /// This process continues with a record of this version. `is_conflict`: the other record is from
    /// another process, not from an earlier start.
    Replace { version: Version, is_conflict: bool },
}

/// The age of a process as a member, rounded down, and its session.
///
/// The age is in the number of a record's version, as an exponent and a step within it.
#[derive(Clone, Copy, Debug)]
struct Rank {
    /// 0 at the moment in which a process becomes a member, then 1, and one more with each doubling
    /// from 128 ms to 17 minutes.
    exponent: u32,
    /// From 1 to [`STEPS`]: equal parts of a doubling, and further doublings with the last exponent. 0
    /// if the process does not tell.
    step: u32,
    session: u64,
}

/// The number of an answer has 15 bits of the hash, one for a conflict, and the [`Rank`]. Its lowest
/// bits count the records after it.
const HASH_SHIFT: u32 = 17;
const CONFLICT: u32 = 1 << 12;
/// The epoch of an answer ends with 10 more bits of the hash, and so is up to a second ahead.
const EPOCH_BITS: u32 = 10;
const EPOCH_MASK: u64 = (1 << EPOCH_BITS) - 1;
/// The system time is read in whole seconds.
const CLOCK_STEP_MILLIS: u64 = 1000;

/// The former records and the rivals that are remembered.
const MAX_REMEMBERED: usize = 16;
/// How long a rival may take to answer. Until then its answer is requested, since each member is
/// connected with only one process of a key at a time.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// The seconds by which the date of a rival's record may be earlier than the start of this process.
const DATE_TOLERANCE: u64 = 10;

const EXPONENT_SHIFT: u32 = 13;
const MAX_EXPONENT: u32 = 15;
const STEP_SHIFT: u32 = 5;
const STEP_MASK: u32 = 63;
const STEPS: u64 = 32;

/// Processes are equally old if their ages differ by less than this, plus one step. A record is older
/// by the time that it was under way, so ages that are close cannot be compared.
const TIE_MILLIS: u64 = 400;

impl Process {
    pub(crate) fn new(started: u64) -> Self {
        Self { started, ..Self::default() }
    }

    /// Remembers that the own record was replaced because of `other`.
    pub(crate) fn replace(&mut self, own: &Record, other: &Record, now: Time) {
        if self.is_rival(own, other) && !self.rivals.contains(&other.session) {
            self.rivals.truncate(MAX_REMEMBERED - 1);
            self.rivals.push_front(other.session);
        }
        if !self.replaced.contains(&other.session) {
            self.replaced.truncate(MAX_REMEMBERED - 1);
            self.replaced.push_front(other.session);
        }
        self.former.truncate(MAX_REMEMBERED - 1);
        self.former.push_front(hash(own));
        self.last_replaced = Some(now);
    }

    /// Whether `other`, which is newer than `own`, was signed since this process has started.
    fn is_rival(&self, own: &Record, other: &Record) -> bool {
        let answered = answered_hash(other);
        answered == hash(own)
            || self.former.contains(&answered)
            || self.rivals.contains(&other.session)
            || (other.version.n & CONFLICT != 0
                && self.started <= other.issued.saturating_add(DATE_TOLERANCE)
                && self.replaced.contains(&other.session))
    }

    /// Whether a conflict is going on. A process that was only restarted replaces one record.
    pub(crate) fn is_contested(&self, now: Time) -> bool {
        self.is_unsettled(now) && (self.former.len() > 1 || !self.rivals.is_empty())
    }

    /// Whether a rival may still have to answer.
    pub(crate) fn is_unsettled(&self, now: Time) -> bool {
        self.last_replaced.is_some_and(|last| now.since(last) < ANSWER_TIMEOUT)
    }
}

impl Resolution {
    /// Decides between the own record and a newer one of another session. `unix_millis` is the
    /// system time.
    pub(crate) fn resolve(
        own: &Record,
        other: &Record,
        process: &Process,
        now: Time,
        unix_millis: u64,
    ) -> Self {
        let member_for = process.member_since.map_or(Duration::ZERO, |since| now.since(since));
        let is_conflict = process.is_rival(own, other);
        let ours = Rank::new(member_for, own.session);
        let theirs = Rank::of(other);
        if is_conflict && other.version.n & CONFLICT != 0 && ours.yields_to(theirs) {
            return Self::Yield;
        }
        let earliest = other.version.epoch.saturating_add(1).max(unix_millis);
        let is_clock_behind = other.version.epoch.saturating_sub(unix_millis) >= CLOCK_STEP_MILLIS;
        if is_clock_behind && !is_conflict && process.former.is_empty() {
            let epoch = next_ending_with(earliest, u64::from(hash(own)) & EPOCH_MASK);
            return Self::Replace { version: Version { epoch, n: 1 }, is_conflict };
        }
        let conflict = if is_conflict { CONFLICT } else { 0 };
        let hash = hash(other);
        let n = hash >> EPOCH_BITS << HASH_SHIFT | ours.bits() | conflict | 1;
        let epoch = next_ending_with(earliest, u64::from(hash) & EPOCH_MASK);
        Self::Replace { version: Version { epoch, n }, is_conflict }
    }
}

impl Rank {
    /// The rank of this process.
    fn new(member_for: Duration, session: u64) -> Self {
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
    fn of(answer: &Record) -> Self {
        let n = answer.version.n;
        let exponent = n >> EXPONENT_SHIFT & MAX_EXPONENT;
        let step = n >> STEP_SHIFT & STEP_MASK;
        Self { exponent, step, session: answer.session }
    }

    /// Its part of the number of an answer.
    fn bits(self) -> u32 {
        self.exponent << EXPONENT_SHIFT | self.step << STEP_SHIFT
    }

    /// Whether this process ends for a rival: that one is older, or as old and has the higher session.
    fn yields_to(self, rival: Self) -> bool {
        // Both have to decide by the same rule, or neither may end.
        if rival.step == 0 {
            return (self.exponent, self.session) < (rival.exponent, rival.session);
        }
        let ours = self.millis();
        let theirs = rival.millis();
        theirs > ours || (ours - theirs < TIE_MILLIS + ours / STEPS && rival.session > self.session)
    }

    fn millis(self) -> u64 {
        let (start, width) = span(self.exponent);
        let step = u64::from(self.step - 1).min(STEPS - 1);
        match self.exponent {
            MAX_EXPONENT => start << step,
            _ => start + width * step / STEPS,
        }
    }
}

/// Whether a member's new record says that another process with its key is alive: the member answered
/// the record that was known, or one that this node has not received.
pub(crate) fn reports_conflict(known: &Record, new: &Record) -> bool {
    let is_answer = new.session == known.session || answers(new, known);
    known.version.epoch < new.version.epoch && is_answer && new.version.n & CONFLICT != 0
}

fn answers(answer: &Record, record: &Record) -> bool {
    answer.session != record.session && answered_hash(answer) == hash(record)
}

/// The hash of the record that this one answers; that of none, if it is no answer.
fn answered_hash(answer: &Record) -> u32 {
    let Version { epoch, n } = answer.version;
    n >> HASH_SHIFT << EPOCH_BITS | (epoch & EPOCH_MASK) as u32
}

/// A hash of the session and epoch of a record, of 25 bits. Its upper 15 bits are never 0, unlike
/// those of records that answer nothing.
fn hash(record: &Record) -> u32 {
    let mut hasher = blake3::Hasher::new();
    hasher.update(&record.session.to_be_bytes()).update(&record.version.epoch.to_be_bytes());
    let [first, second, third, fourth, ..] = *hasher.finalize().as_bytes();
    (u32::from_be_bytes([first, second, third, fourth]) >> 7).max(1 << EPOCH_BITS)
}

/// The first epoch from `earliest` on that ends with these bits.
fn next_ending_with(earliest: u64, bits: u64) -> u64 {
    let epoch = earliest & !EPOCH_MASK | bits;
    if epoch < earliest { epoch.saturating_add(EPOCH_MASK + 1) } else { epoch }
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
    use rumormill_transport_api::NodeId;

    use super::*;
    use crate::signed::{
        record::{
            Profile, RecordHeader,
            tests::{header, record},
        },
        signer::{ClusterSigner, TestSigner},
    };

    const NOW: Time = Time(Duration::from_secs(1_000_000));
    const FIRST: Version = Version { epoch: 5, n: 1 };

    fn with(session: u64, version: Version) -> Record {
        let header = RecordHeader { session, version, ..header(1, 1) };
        let signer = ClusterSigner::new(TestSigner(NodeId([1; 32])), "test");
        Record::sign(header, Profile::default(), &signer)
    }

    /// A process that became a member so many seconds ago.
    fn since(seconds: u64) -> Process {
        let member_since = Some(Time(NOW.0 - Duration::from_secs(seconds)));
        Process { member_since, ..Process::default() }
    }

    fn replace(own: &Record, other: &Record, process: &Process) -> (Record, bool) {
        match Resolution::resolve(own, other, process, NOW, 0) {
            Resolution::Replace { version, is_conflict } => {
                (with(own.session, version), is_conflict)
            }
            Resolution::Yield => panic!("it ends"),
        }
    }

    #[test]
    fn the_record_of_an_earlier_start_is_replaced() {
        let (own, earlier) = (with(7, Version { epoch: 5, n: 1 }), record(1, 9, 3));
        let (own, is_conflict) = replace(&own, &earlier, &since(0));
        assert!(earlier.version < own.version && !is_conflict);
        let set = Resolution::resolve(&own, &earlier, &since(0), NOW, 1 << 40);
        assert!(
            matches!(set, Resolution::Replace { version, .. } if version.epoch >> EPOCH_BITS == 1 << 30)
        );
    }

    #[test]
    fn the_later_start_ends_whichever_session_is_higher() {
        for (first, second) in [(1, 2), (2, 1)] {
            let running = with(first, Version { epoch: 50, n: 8 });
            let started = with(second, Version { epoch: 20, n: 1 });
            let (started, _) = replace(&started, &running, &since(0));
            let (running, is_conflict) = replace(&running, &started, &since(100));
            assert!(is_conflict && reports_conflict(&started, &running));
            let end = Resolution::resolve(&started, &running, &since(2), NOW, 0);
            assert_eq!(end, Resolution::Yield);
        }
    }

    /// A member's record may cross that of a rival, which then answers a former one.
    #[test]
    fn a_late_answer_proves_a_conflict() {
        let (own, rival) = (with(1, FIRST), with(2, FIRST));
        let (answer, _) = replace(&rival, &own, &since(0));
        let mut process = since(0);
        process.replace(&own, &with(3, FIRST), NOW);
        let (own, _) = replace(&own, &with(3, FIRST), &process);
        assert!(replace(&own, &answer, &process).1);
        assert!(!replace(&own, &answer, &since(0)).1, "to another process");
    }

    /// Of processes that have been members for equally long, exactly one continues, in whichever
    /// order they receive each other's records.
    #[test]
    fn one_of_many_clones_is_left() {
        for seed in 0..200_u64 {
            let ages = [0, 0, 0, 100 * (seed % 2), 0, 0];
            let sessions = (1..).map(|it: u64| it.wrapping_mul(0x9e37_79b9 + 2 * seed));
            let clone = |(it, age)| (with(it, Version::default()), since(age));
            let mut clones: Vec<_> = sessions.zip(ages).map(clone).collect();
            let mut turn = seed;
            for _ in 0..400 {
                // The newest record is the one that the cluster spreads.
                let newest = clones.iter().map(|(it, _)| it).max_by_key(|it| it.version);
                let newest = newest.expect("one is left").clone();
                let others: Vec<_> = (0..clones.len())
                    .filter(|at| clones[*at].0.session != newest.session)
                    .collect();
                if others.is_empty() {
                    break;
                }
                turn = turn.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                let at = others[(turn >> 33) as usize % others.len()];
                let (own, process) = &mut clones[at];
                match Resolution::resolve(own, &newest, process, NOW, 0) {
                    Resolution::Yield => _ = clones.remove(at),
                    Resolution::Replace { version, .. } => {
                        process.replace(own, &newest, NOW);
                        *own = with(own.session, version);
                    }
                }
            }
            assert_eq!(clones.len(), 1, "{seed}");
            assert!(
                seed % 2 == 0 || clones[0].1.member_since == since(100).member_since,
                "the oldest continues: {seed}"
            );
        }
    }

    #[test]
    fn replayed_records_never_end_a_process() {
        let mut own = with(7, Version { epoch: 5, n: 1 });
        // All records of earlier conflicts, whose numbers are answers too.
        for n in [1, CONFLICT | 1, u32::MAX] {
            for epoch in 0..2_000 {
                let earlier = with(epoch << 8 | 3, Version { epoch, n });
                if own.version < earlier.version {
                    own = replace(&own, &earlier, &since(3)).0;
                }
            }
        }
    }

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
