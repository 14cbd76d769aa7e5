//! The life of one key at its holder: where its value is, what the store lacks, and when its timer runs. Pure.
//!
//! ```text
//!           loaded, arrived        lend
//!   Absent ----------------> Idle ------> Lent ---> Removed
//!     ^                      ^ | ^---------'           |
//!     |                      | |    release            |
//!     |   failed or removed  | v                       |
//!     '-------------------- Saving <-------------------'
//! ```
//!
//! Only the user that has the key's turn changes the phase. All times are nanoseconds since 1970.

use std::{fmt, mem::replace, time::Duration};

use tokio::time::Instant;

use crate::history::Origin;

/// One key with a value `T`. `R` is a *round*: the calls whose replies wait for the next save.
pub(crate) struct KeyState<T, R> {
    phase: Phase<T, R>,
    /// The era of the partition in which the value has arrived, or its load has begun.
    era: u32,
    /// Only a value that was loaded without a store has one.
    origin: Option<Origin>,
    /// Only a value that was loaded from a store, or saved to it, has one.
    row: Option<Row>,
    /// The number of the last loan.
    loans: u32,
    timer: Timer,
}

/// One use of the value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Loan {
    number: u32,
    pub(crate) user: User,
    /// Whether the user has borrowed the value mutably.
    pub(crate) is_writing: bool,
    /// Whether the user was cancelled before it had released the value.
    pub(crate) is_cancelled: bool,
}

/// What borrows a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum User {
    /// The handler of the call or the stream with this name.
    Handler(&'static str),
    Merge,
    Timer,
    Visit,
}

/// How a save has ended.
pub(crate) enum SaveEnd<T> {
    /// The store has this value, or has deleted the key.
    Saved { value: Option<T>, version: Option<i64>, now: Instant },
    /// The store may have the former value or the new one, which may have had a timer.
    Failed { has_timer: bool },
    /// The value is inherited, and stays so.
    Interrupted(T),
}

/// Why the handler of a timer begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Attempt {
    First {
        delay: Duration,
    },
    /// It has run for the same time before.
    Repeated,
}

enum Phase<T, R> {
    /// The next user has to load the key.
    Absent,
    Idle(T, Changes<R>),
    /// A user has taken the value out.
    Lent(Loan, Changes<R>),
    /// A handler has removed the key, and the store still has it.
    Removed(R),
    Saving,
}

/// What the store lacks of a value.
enum Changes<R> {
    None,
    /// These were acknowledged without a save, so no failed save of later ones may drop them.
    Acked,
    /// These are acknowledged when their save has succeeded.
    Pending(R),
}

/// What is known of the row of a value.
#[derive(Clone, Copy)]
struct Row {
    /// `None` if the store had no row.
    version: Option<i64>,
    check: Check,
}

/// The comparison of a value's version with that of its row.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Check {
    DueAt(Instant),
    Running,
    /// The row has another version.
    Mismatch,
}

#[derive(Default)]
struct Timer {
    phase: TimerPhase,
    /// Whether the value or the store has a time. Such a key is loaded again without a call.
    is_set: bool,
    /// When a key without a value has to be loaded, if its last holder has passed its time on.
    load_at: u64,
    attempts: Attempts,
    /// How often the handler has ended. It wraps around.
    runs: u32,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum TimerPhase {
    #[default]
    Idle,
    /// The scheduler has it for this time.
    Waiting(u64),
    /// The scheduler has queued it at its key.
    Queued,
    /// It has the turn, and loads the key.
    Loading,
    /// It has the turn, for its handler and the save that follows.
    Running,
}

/// The attempts to load a key for its timer, and to run the handler.
#[derive(Default)]
struct Attempts {
    /// The time for which the handler has last run.
    time: Option<u64>,
    count: u32,
    /// When the next one may begin.
    retry_at: u64,
}

/// # The value
impl<T, R> KeyState<T, R> {
    pub(crate) fn absent() -> Self {
        let timer = Timer::default();
        Self { phase: Phase::Absent, era: 0, origin: None, row: None, loans: 0, timer }
    }

    /// Returns a key that another member has handed over. A holder with a store takes no value that is saved.
    pub(crate) fn arrived(value: T, origin: Option<Origin>, era: u32) -> Self {
        Self { phase: Phase::Idle(value, Changes::Acked), era, origin, ..Self::absent() }
    }

    /// Returns the value, unless a user has it.
    pub(crate) fn value(&self) -> Option<&T> {
        if let Phase::Idle(value, _) = &self.phase { Some(value) } else { None }
    }

    pub(crate) fn has_value(&self) -> bool {
        !matches!(self.phase, Phase::Absent | Phase::Removed(_))
    }

    pub(crate) fn origin(&self) -> Option<Origin> {
        self.origin.filter(|_| self.has_value())
    }

    /// Whether the key is ahead of the store.
    pub(crate) fn is_changed(&self) -> bool {
        !matches!(
            self.phase,
            Phase::Absent | Phase::Idle(_, Changes::None) | Phase::Lent(_, Changes::None)
        )
    }

    /// Whether the value has acknowledged changes that still need a save.
    pub(crate) fn is_inherited(&self) -> bool {
        matches!(self.phase, Phase::Idle(_, Changes::Acked) | Phase::Lent(_, Changes::Acked))
    }

    /// Whether the store may have a newer value.
    pub(crate) fn is_outdated(&self, era: u32) -> bool {
        let is_mismatch = self.row.is_some_and(|row| row.check == Check::Mismatch);
        (self.era != era || is_mismatch) && !self.is_changed()
    }

    /// Whether the value would be lost with this member.
    pub(crate) fn is_unsaved(&self, has_store: bool) -> bool {
        self.has_value() && (self.is_changed() || !has_store)
    }

    pub(crate) fn round(&mut self) -> Option<&mut R> {
        match &mut self.phase {
            Phase::Idle(_, Changes::Pending(round))
            | Phase::Lent(_, Changes::Pending(round))
            | Phase::Removed(round) => Some(round),
            _ => None,
        }
    }

    /// Begins a turn in this era. Returns the value if it is outdated, so that the key has to be loaded again.
    pub(crate) fn refresh(&mut self, era: u32) -> Option<T> {
        if !self.is_outdated(era) {
            return None;
        }
        self.era = era;
        self.row = None;
        self.take()
    }

    pub(crate) fn on_loaded(&mut self, value: T, origin: Option<Origin>) {
        debug_assert!(!self.has_value());
        self.origin = origin;
        self.timer.load_at = 0;
        self.phase = Phase::Idle(value, Changes::None);
    }

    /// Takes the value out for good, unless a user has it.
    pub(crate) fn take(&mut self) -> Option<T> {
        let (value, _) = self.lend(User::Visit)?;
        self.phase = Phase::Absent;
        Some(value)
    }

    pub(crate) fn lend(&mut self, user: User) -> Option<(T, Loan)> {
        match replace(&mut self.phase, Phase::Absent) {
            Phase::Idle(value, changes) => {
                self.loans = self.loans.wrapping_add(1);
                let loan =
                    Loan { number: self.loans, user, is_writing: false, is_cancelled: false };
                self.phase = Phase::Lent(loan, changes);
                Some((value, loan))
            }
            phase => {
                self.phase = phase;
                None
            }
        }
    }

    /// Notes that the user has borrowed the lent value mutably.
    pub(crate) fn on_write(&mut self) {
        let Phase::Lent(loan, _) = &mut self.phase else { unreachable!("{IS_LENT}") };
        loan.is_writing = true;
        self.origin.iter_mut().for_each(|origin| origin.is_changed = true);
    }

    /// Notes that the user of a loan will not get to its end.
    pub(crate) fn on_cancelled(&mut self, loan: Loan) {
        if let Phase::Lent(current, _) = &mut self.phase {
            current.is_cancelled |= current.number == loan.number;
        }
    }

    /// Gives up a lent value that is half changed, so that the key is loaded again. Returns the round that fails with it.
    pub(crate) fn roll_back(&mut self) -> Option<R> {
        match replace(&mut self.phase, Phase::Absent) {
            Phase::Lent(_, Changes::None) => None,
            Phase::Lent(_, Changes::Pending(round)) => Some(round),
            _ => unreachable!("invariant: only a lent value that the store has is rolled back"),
        }
    }

    /// Returns a loan as it is now, unless it has ended.
    pub(crate) fn current(&self, loan: Loan) -> Option<Loan> {
        let Phase::Lent(current, _) = self.phase else { return None };
        (current.number == loan.number).then_some(current)
    }

    /// Names what has the turn of a key that is in use.
    pub(crate) fn activity(&self) -> Option<String> {
        match &self.phase {
            Phase::Absent => Some("its load".into()),
            Phase::Idle(..) => None,
            Phase::Lent(loan, _) => Some(loan.user.to_string()),
            Phase::Removed(_) | Phase::Saving => Some("its save".into()),
        }
    }

    /// Takes a lent value back; `None` removes the key. With a store, `new_round` opens a round if one is needed.
    /// Returns the round for which the user's reply has to wait.
    pub(crate) fn release(
        &mut self,
        value: Option<T>,
        new_round: Option<impl FnOnce() -> R>,
    ) -> Option<&mut R> {
        let Phase::Lent(loan, changes) = replace(&mut self.phase, Phase::Absent) else {
            unreachable!("{IS_LENT}");
        };
        let changes = match (changes, new_round) {
            // A reader in an open round has seen its changes, so its reply waits, too.
            (Changes::Pending(round), _) => Changes::Pending(round),
            // With a store, only a visit gets such a value. A round would drop it if its one save fails.
            (Changes::Acked, _) if value.is_some() => Changes::Acked,
            (Changes::None, _) if value.is_some() && !loan.is_writing => Changes::None,
            (_, Some(new_round)) => Changes::Pending(new_round()),
            (_, None) => Changes::Acked,
        };
        self.phase = match (value, changes) {
            (Some(value), changes) => Phase::Idle(value, changes),
            (None, Changes::Pending(round)) => Phase::Removed(round),
            (None, _) => Phase::Absent,
        };
        self.round()
    }

    /// Keeps this one of two copies, at a holder without a store.
    pub(crate) fn on_reconciled(&mut self, value: Option<T>, origin: Option<Origin>) {
        debug_assert!(matches!(self.phase, Phase::Absent | Phase::Lent(..)));
        self.origin = origin;
        self.phase = value.map_or(Phase::Absent, |value| Phase::Idle(value, Changes::Acked));
    }

    /// Returns what has to be saved, if anything, and the round that waits for it. An inherited value has none.
    pub(crate) fn begin_save(&mut self) -> Option<(Option<T>, Option<R>)> {
        match replace(&mut self.phase, Phase::Saving) {
            Phase::Idle(value, Changes::Acked) => Some((Some(value), None)),
            Phase::Idle(value, Changes::Pending(round)) => Some((Some(value), Some(round))),
            Phase::Removed(round) => Some((None, Some(round))),
            phase => {
                self.phase = phase;
                None
            }
        }
    }

    pub(crate) fn end_save(&mut self, end: SaveEnd<T>) {
        debug_assert!(matches!(self.phase, Phase::Saving));
        self.phase = Phase::Absent;
        match end {
            SaveEnd::Saved { value: Some(value), version, now } => {
                self.phase = Phase::Idle(value, Changes::None);
                self.on_confirmed(version, now);
            }
            SaveEnd::Saved { value: None, .. } => self.timer.is_set = false,
            // Only the store knows what a failed save has done, so the next user loads the key.
            SaveEnd::Failed { has_timer } => self.timer.is_set |= has_timer,
            SaveEnd::Interrupted(value) => self.phase = Phase::Idle(value, Changes::Acked),
        }
    }
}

/// # The row
impl<T, R> KeyState<T, R> {
    /// Returns the version that the next save expects. It is not known for an inherited value.
    pub(crate) fn row_version(&self) -> Option<Option<i64>> {
        self.row.map(|row| row.version)
    }

    /// Notes that the store has just shown this version for the value.
    pub(crate) fn on_confirmed(&mut self, version: Option<i64>, now: Instant) {
        self.row = Some(Row { version, check: Check::DueAt(now + CHECK_INTERVAL) });
    }

    /// Whether the value has to be compared with its row before it is read. The save of a changed one does that.
    pub(crate) fn needs_check(&self, now: Instant) -> bool {
        let is_due = |row: Row| matches!(row.check, Check::DueAt(at) if at <= now);
        self.row.is_some_and(is_due) && self.has_value() && !self.is_changed()
    }

    /// Returns the version with which a check has to compare, unless one is running or has found a mismatch.
    pub(crate) fn begin_check(&mut self) -> Option<Option<i64>> {
        let row = self.row.as_mut().filter(|row| matches!(row.check, Check::DueAt(_)))?;
        row.check = Check::Running;
        Some(row.version)
    }

    /// Ends the check of the version `own`. `stored` is `None` if the store has not answered. Returns whether the value
    /// is outdated now.
    pub(crate) fn end_check(
        &mut self,
        own: Option<i64>,
        stored: Option<Option<i64>>,
        now: Instant,
    ) -> bool {
        // A save that is under way may be what has changed the row.
        let stored = stored.filter(|_| !self.is_changed());
        // After a load or a save, the answer is about an earlier value.
        let is_meant = |row: &&mut Row| row.check == Check::Running && row.version == own;
        let Some(row) = self.row.as_mut().filter(is_meant) else { return false };
        row.check = match stored {
            Some(stored) if stored == own => Check::DueAt(now + CHECK_INTERVAL),
            Some(_) => Check::Mismatch,
            None => Check::DueAt(now + CHECK_RETRY),
        };
        row.check == Check::Mismatch
    }
}

/// # The timer
impl<T, R> KeyState<T, R> {
    pub(crate) fn has_timer(&self) -> bool {
        self.timer.is_set
    }

    /// Notes that the store may have a time for this key, which is not before `at`.
    pub(crate) fn expect_timer(&mut self, at: u64) {
        let earlier = if self.timer.is_set { self.timer.load_at } else { u64::MAX };
        self.timer.load_at = if self.has_value() { 0 } else { at.min(earlier) };
        self.timer.is_set = true;
    }

    /// Returns when a key without a current value has to be loaded for its timer.
    pub(crate) fn load_at(&self) -> Option<u64> {
        self.timer.is_set.then_some(self.timer.load_at)
    }

    /// Returns the time for which the scheduler has the timer.
    pub(crate) fn wakes_at(&self) -> Option<u64> {
        if let TimerPhase::Waiting(at) = self.timer.phase { Some(at) } else { None }
    }

    /// Evaluates the timer, whose `time` is that of [`value`](Self::value). If the key is in use, its user does that at
    /// the end of its turn.
    pub(crate) fn schedule(&mut self, time: Option<u64>, era: u32, has_store: bool) {
        let is_in_use = matches!(self.phase, Phase::Lent(..) | Phase::Saving);
        if is_in_use || !matches!(self.timer.phase, TimerPhase::Idle | TimerPhase::Waiting(_)) {
            return;
        }
        let is_current = self.has_value() && !self.is_outdated(era);
        let is_ahead = has_store && self.is_changed();
        let Timer { phase, is_set, load_at, attempts, .. } = &mut self.timer;
        let at = if is_current {
            // Until the change is saved, the store may still have the former time.
            *is_set = time.is_some() || (*is_set && is_ahead);
            // The same time may be set again later, which is no repetition.
            attempts.time.take_if(|_| !*is_set);
            if time == attempts.time { time.map(|at| at.max(attempts.retry_at)) } else { time }
        } else {
            // The time is believed only once the key is loaded again.
            *is_set = has_store && (*is_set || time.is_some());
            is_set.then_some(attempts.retry_at.max(*load_at))
        };
        *phase = at.map_or(TimerPhase::Idle, TimerPhase::Waiting);
    }

    pub(crate) fn queue_timer(&mut self) {
        self.timer.phase = TimerPhase::Queued;
    }

    /// Takes the timer out of the scheduler and of the key's queue.
    pub(crate) fn unschedule(&mut self) {
        self.timer.phase = TimerPhase::Idle;
    }

    /// Returns a number that changes each time the timer's handler has ended.
    pub(crate) fn timer_runs(&self) -> u32 {
        self.timer.runs
    }

    /// Whether the handler has to run for the value's `time`. It does not during its back-off.
    pub(crate) fn is_timer_due(&self, time: u64, now: u64) -> bool {
        let attempts = &self.timer.attempts;
        time <= now && (attempts.time != Some(time) || attempts.retry_at <= now)
    }

    /// Begins an attempt with a load, since the time is not known without the value.
    pub(crate) fn load_for_timer(&mut self) {
        self.timer.phase = TimerPhase::Loading;
    }

    /// Begins the handler if it is due for the value's `time`.
    pub(crate) fn fire(&mut self, time: Option<u64>, now: u64) -> Option<Attempt> {
        if time.is_none_or(|time| time > now) {
            // The key has been loaded, and has a later time or none. So no attempt has failed.
            self.timer.attempts = Attempts::default();
            self.timer.phase = TimerPhase::Idle;
        }
        let due = time.filter(|time| self.is_timer_due(*time, now))?;
        self.timer.phase = TimerPhase::Running;
        if self.timer.attempts.time == time {
            return Some(Attempt::Repeated);
        }
        self.timer.attempts = Attempts { time, ..Attempts::default() };
        Some(Attempt::First { delay: Duration::from_nanos(now - due) })
    }

    /// Ends a turn. If it was the timer's, its back-off begins now, however long the attempt has taken.
    pub(crate) fn end_turn(&mut self, now: impl FnOnce() -> u64) {
        let Timer { phase, attempts, runs, .. } = &mut self.timer;
        match phase {
            TimerPhase::Running => *runs = runs.wrapping_add(1),
            TimerPhase::Loading => (),
            TimerPhase::Idle | TimerPhase::Waiting(_) | TimerPhase::Queued => return,
        }
        *phase = TimerPhase::Idle;
        let back_off = MIN_BACK_OFF.saturating_mul(2_u32.saturating_pow(attempts.count));
        attempts.retry_at = now() + back_off.min(MAX_BACK_OFF).as_nanos() as u64;
        attempts.count = attempts.count.saturating_add(1);
    }
}

impl fmt::Display for User {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Handler(name) => write!(f, "the handler of '{name}'"),
            Self::Merge => f.write_str("its merge"),
            Self::Timer => f.write_str("its timer"),
            Self::Visit => f.write_str("a visit"),
        }
    }
}

const IS_LENT: &str = "invariant: a value stays lent until its user releases it";
/// For how long a value is read without a look at its row.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// The wait after a check without a result. Each check can delay the reads of its key by a second.
const CHECK_RETRY: Duration = Duration::from_secs(10);
/// The waits before a timer is tried again for the same time.
const MIN_BACK_OFF: Duration = Duration::from_millis(100);
const MAX_BACK_OFF: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests;
