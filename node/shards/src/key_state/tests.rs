//! Random days of one key, beside a model of its store and of what its callers were promised.

use std::{
    collections::BTreeSet,
    panic::{AssertUnwindSafe, catch_unwind},
};

use rand::{RngExt, SeedableRng, rngs::StdRng};
use rumormill_testkit::quick_or_full;

use super::*;

#[derive(Clone, Debug, Default, PartialEq)]
struct Row {
    changes: BTreeSet<u32>,
    due: Option<u64>,
}

/// A key, whose rounds count the replies that wait.
struct World {
    rng: StdRng,
    key: KeyState<Row, u32>,
    has_store: bool,
    store: Row,
    era: u32,
    now: u64,
    /// The changes that callers know of, since the last removal.
    acked: BTreeSet<u32>,
    last_change: u32,
    last_loan: Option<Loan>,
    /// Whether the value has been borrowed mutably since its load, if it has an origin.
    is_written: Option<bool>,
    /// The time for which the timer has last run, and when that turn has ended.
    last_run: Option<(u64, u64)>,
    repetitions: u32,
}

impl World {
    fn new(seed: u64) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let inherited = Row { changes: [0].into(), due: Some(SECOND) };
        let (key, acked) = if rng.random() {
            (KeyState::arrived(inherited, None, 0), [0].into())
        } else {
            (KeyState::absent(), BTreeSet::new())
        };
        Self {
            has_store: rng.random_ratio(3, 4),
            rng,
            key,
            store: Row::default(),
            era: 0,
            now: 0,
            acked,
            last_change: 0,
            last_loan: None,
            is_written: None,
            last_run: None,
            repetitions: 0,
        }
    }

    fn step(&mut self) {
        self.pass_time();
        match self.rng.random_range(0..10) {
            0..3 => self.call(User::Handler("call")),
            3 if self.key.has_value() && !self.key.is_outdated(self.era) => {
                self.handle(User::Visit)
            }
            4..6 if self.has_store => self.save(),
            6 if self.has_store => self.era += 1,
            _ if self.key.wakes_at().is_some_and(|at| at <= self.now) => self.wake(),
            _ => (),
        }
        self.key.end_turn(|| self.now);
        let time = self.key.value().and_then(|row| row.due);
        self.key.schedule(time, self.era, self.has_store);
        self.check();
    }

    fn pass_time(&mut self) {
        self.now += [1, SECOND / 20, 3 * SECOND][self.rng.random_range(0..3)];
    }

    /// Makes the value ready for a handler, which may fail.
    fn prepare(&mut self) -> bool {
        self.key.refresh(self.era);
        if self.has_store && self.key.is_inherited() {
            self.save();
            return false;
        }
        if !self.key.has_value() && self.rng.random_ratio(4, 5) {
            let origin = (!self.has_store).then(|| Origin::new(&[]));
            self.is_written = origin.map(|_| false);
            self.key.on_loaded(self.store.clone(), origin);
        }
        self.key.has_value()
    }

    fn call(&mut self, user: User) {
        if self.prepare() {
            self.handle(user);
        }
    }

    fn wake(&mut self) {
        self.key.queue_timer();
        self.key.schedule(None, self.era, self.has_store);
        assert_eq!(self.key.wakes_at(), None, "a timer is queued twice");
        self.key.load_for_timer();
        if !self.prepare() {
            self.key.end_turn(|| self.now);
            self.key.schedule(None, self.era, self.has_store);
            let is_due = self.key.wakes_at().is_some_and(|at| at <= self.now);
            return assert!(!is_due || self.key.has_value(), "a failed load has no back-off");
        }
        let time = self.key.value().and_then(|row| row.due);
        let Some(attempt) = self.key.fire(time, self.now) else { return };
        let time = time.unwrap();
        assert!(time <= self.now, "a timer is early");
        if attempt == Attempt::Repeated {
            let (last_time, ended) = self.last_run.unwrap();
            assert!(last_time == time && self.now >= ended + SECOND / 10, "it has no back-off");
            self.repetitions += 1;
        }
        let runs = self.key.timer_runs();
        self.handle(User::Timer);
        self.save();
        assert_eq!(self.key.timer_runs(), runs);
        self.key.end_turn(|| self.now);
        assert_ne!(self.key.timer_runs(), runs);
        assert!(!self.key.is_timer_due(time, self.now), "a call would wait during the back-off");
        assert!(self.key.is_timer_due(time, self.now + 10 * SECOND));
        self.last_run = Some((time, self.now));
    }

    /// Reads, changes or removes the value.
    fn handle(&mut self, user: User) {
        let (mut row, loan) = self.key.lend(user).unwrap();
        assert!(row.changes.is_superset(&self.acked), "an acknowledged change is lost");
        assert_eq!(self.key.lend(user), None);
        assert_eq!(self.last_loan.replace(loan).and_then(|last| self.key.current(last)), None);
        self.pass_time();
        let is_writing = self.rng.random();
        if is_writing {
            self.key.on_write();
            self.is_written = self.is_written.map(|_| true);
            self.last_change += 1;
            row.changes.insert(self.last_change);
            row.due = [None, row.due, Some(self.now + SECOND)][self.rng.random_range(0..3)];
        }
        assert_eq!(self.key.current(loan).map(|loan| loan.is_writing), Some(is_writing));
        if is_writing && self.has_store && !self.key.is_inherited() && self.rng.random_ratio(1, 10)
        {
            self.key.roll_back();
            return;
        }
        let kept = self.rng.random_ratio(9, 10).then_some(row);
        let changes = kept.as_ref().map(|row| row.changes.clone()).unwrap_or_default();
        let is_removed = kept.is_none();
        let was_inherited = self.key.is_inherited();
        match self.key.release(kept, self.has_store.then_some(|| 0)) {
            Some(replies) => *replies += 1,
            None => {
                let is_safe = !self.has_store || was_inherited || changes == self.store.changes;
                assert!(is_safe, "a reply shows a change that is not saved");
                self.acked = changes;
            }
        }
        if is_removed && self.has_store {
            // The store may delete the row even if its save fails.
            self.acked.clear();
        }
        self.era += u32::from(self.has_store && self.rng.random_ratio(1, 10));
        // A round that is due is saved within the turn.
        if is_removed || self.rng.random_ratio(1, 4) {
            self.save();
        }
    }

    fn save(&mut self) {
        if !self.has_store {
            return;
        }
        let was_changed = self.key.is_changed();
        let Some((value, round)) = self.key.begin_save() else { return assert!(!was_changed) };
        assert!(round.is_none_or(|replies| replies > 0));
        assert!(!self.key.is_inherited(), "the scan for inherited values would find it again");
        self.pass_time();
        let row = value.clone().unwrap_or_default();
        let has_succeeded = self.rng.random_ratio(2, 3);
        if has_succeeded || self.rng.random() {
            self.store = row.clone();
        }
        if has_succeeded {
            self.acked = row.changes;
            self.key.end_save(SaveEnd::Saved { value, version: None, now: Instant::now() });
        } else if round.is_some() {
            self.key.end_save(SaveEnd::Failed { has_timer: row.due.is_some() });
        } else {
            self.key.end_save(SaveEnd::Interrupted(row));
        }
    }

    fn check(&self) {
        let Self { key, store, acked, .. } = self;
        let current = key.value().filter(|_| !key.is_outdated(self.era));
        let row = current.unwrap_or(store);
        assert!(row.changes.is_superset(acked), "an acknowledged change is lost");
        if !key.is_unsaved(self.has_store) {
            assert_eq!(row, store, "a leave would drop a change");
        }
        if let Some(due) = row.due {
            let at = key.wakes_at().expect("a timer is lost");
            assert!(at <= due.max(self.now + 10 * SECOND) && key.has_timer());
        }
        let is_written = self.is_written.filter(|_| key.has_value());
        assert_eq!(key.origin().map(|origin| origin.is_changed), is_written);
    }
}

#[test]
fn no_acknowledged_change_and_no_timer_is_lost_in_any_order_of_events() {
    let mut repetitions = 0;
    for seed in 0..quick_or_full(300, 3000) {
        let mut world = World::new(seed);
        let run = AssertUnwindSafe(|| (0..300).for_each(|_| world.step()));
        assert!(catch_unwind(run).is_ok(), "seed {seed}");
        repetitions += world.repetitions;
    }
    assert!(repetitions > 0);
}

#[test]
fn only_a_check_of_the_present_version_makes_a_value_outdated() {
    let now = Instant::now();
    let checking = || {
        let mut key = KeyState::<(), ()>::absent();
        key.on_loaded((), None);
        key.on_confirmed(Some(1), now);
        assert!(!key.needs_check(now) && key.needs_check(now + CHECK_INTERVAL));
        assert_eq!((key.begin_check(), key.begin_check()), (Some(Some(1)), None));
        key
    };
    for (stored, is_outdated) in
        [(Some(Some(1)), false), (None, false), (Some(Some(2)), true), (Some(None), true)]
    {
        let mut key = checking();
        assert_eq!(
            (key.end_check(Some(1), stored, now), key.is_outdated(0)),
            (is_outdated, is_outdated)
        );
    }
    for has_save_ended in [false, true] {
        let mut key = checking();
        key.lend(User::Visit);
        key.on_write();
        key.release(Some(()), Some(|| ()));
        key.begin_save();
        if has_save_ended {
            key.end_save(SaveEnd::Saved { value: Some(()), version: Some(2), now });
        }
        assert!(!key.end_check(Some(1), Some(Some(2)), now), "its own save has changed the row");
    }
}

const SECOND: u64 = 1_000_000_000;
