//! Runs a handler for each key at a time that its value determines.
//!
//! The time is evaluated whenever a user of the key ends its turn, and when a key arrives. So a timer is saved and moved
//! with its value, and fires once because only the holder runs handlers. A key whose value may differ from the store is
//! due at once, and is loaded again before its time is believed. The janitor finds the timers that no holder knows of.

use std::{
    collections::BTreeSet,
    future::pending,
    mem::replace,
    sync::Arc,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use rumormill_endpoint::Clock;
use rumormill_primitives::task::{Boxed, boxed};
use rumormill_transport_api::with_causes;
use tokio::{
    sync::{Notify, OwnedSemaphorePermit, Semaphore},
    task::coop::consume_budget,
    time::{Instant, timeout},
};

use crate::{
    checks,
    entry::Entry,
    handling::{Grace, Handling},
    holder::{BoxError, Holder, Table, without_panic},
    key::{Cell, Found, Lease, State},
    key_state::{Attempt, User},
    loads,
    shards::Value,
    tokens::Access,
};

/// The timers of a holder. All times are nanoseconds since 1970.
pub(crate) struct Timers<T> {
    time: Box<TimeFn<T>>,
    handler: Arc<dyn Fn(Entry<T>) -> Boxed<()> + Send + Sync>,
    clock: Clock,
    /// The time, the partition and the key of each timer that waits.
    waiting: BTreeSet<(u64, u32, Arc<str>)>,
    /// When the scheduler wakes, unless `sooner` is notified.
    wakes_at: u64,
    sooner: Arc<Notify>,
    /// Counts the timers that use the store.
    storing: Arc<Semaphore>,
}

type TimeFn<T> = dyn Fn(&T) -> Option<SystemTime> + Send + Sync;

impl<T> Timers<T> {
    pub(crate) fn new(
        time: Box<TimeFn<T>>,
        handler: Arc<dyn Fn(Entry<T>) -> Boxed<()> + Send + Sync>,
        clock: Clock,
    ) -> Self {
        Self {
            time,
            handler,
            clock,
            waiting: BTreeSet::new(),
            wakes_at: 0,
            sooner: Arc::default(),
            storing: Arc::new(Semaphore::new(MAX_STORING)),
        }
    }

    fn time_of(&self, value: &T) -> Option<u64> {
        let time = without_panic(|| (self.time)(value)).ok()??;
        let nanos = time.duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos();
        Some(nanos.try_into().unwrap_or(u64::MAX))
    }

    pub(crate) fn is_due(&self, state: &State<T>) -> bool {
        let time = state.value().and_then(|value| self.time_of(value));
        time.is_some_and(|time| state.is_timer_due(time, self.clock.unix_nanos()))
    }

    /// Changes the state of a key, and moves its timer among the waiting ones accordingly.
    pub(crate) fn update<R>(
        &mut self,
        partition: u32,
        key: &Arc<str>,
        state: &mut State<T>,
        change: impl FnOnce(&mut State<T>) -> R,
    ) -> R {
        let old = state.wakes_at();
        let result = change(state);
        if state.wakes_at() == old {
            return result;
        }
        if let Some(old) = old {
            self.waiting.remove(&(old, partition, key.clone()));
        }
        if let Some(at) = state.wakes_at() {
            self.waiting.insert((at, partition, key.clone()));
            if at < self.wakes_at {
                self.sooner.notify_one();
            }
        }
        result
    }
}

impl<T> Table<T> {
    /// Evaluates the timer of a key. If the key is in use, its user does that at the end of its turn.
    pub(crate) fn schedule(&mut self, partition: u32, cell: &Cell<T>, state: &mut State<T>) {
        let Some(timers) = self.timers.as_mut().filter(|_| !cell.turn.is_closed()) else { return };
        let has_store = self.has_store;
        let era = self.partitions[partition as usize].era;
        let time = state.value().and_then(|value| timers.time_of(value));
        timers.update(partition, &cell.key, state, |state| state.schedule(time, era, has_store));
    }

    /// Changes the timer of a key in its turn. `change` gets the time of the value.
    fn update_timer<R>(
        &mut self,
        Lease { partition, cell, .. }: &Lease<T>,
        change: impl FnOnce(&mut State<T>, Option<u64>) -> R,
    ) -> R {
        let timers = self.timers.as_mut().expect(IS_SET);
        let state = &mut cell.lock().state;
        let time = state.value().and_then(|value| timers.time_of(value));
        timers.update(*partition, &cell.key, state, |state| change(state, time))
    }

    pub(crate) fn waiting_timers(&self) -> usize {
        self.timers.as_ref().map_or(0, |timers| timers.waiting.len())
    }

    pub(crate) fn has_timer(&self, value: &T) -> bool {
        self.time_of(value).is_some()
    }

    pub(crate) fn time_of(&self, value: &T) -> Option<u64> {
        self.timers.as_ref()?.time_of(value)
    }

    /// Returns the time that the store keeps with a value. It is positive, so that the first page of rows has it.
    pub(crate) fn due_ms(&self, value: &T) -> Option<i64> {
        self.time_of(value).map(|nanos| (nanos / 1_000_000).max(1) as i64)
    }

    pub(crate) fn schedule_all(&mut self, partition: u32) {
        if self.timers.is_some() {
            for cell in Vec::from_iter(self.partitions[partition as usize].keys.values().cloned()) {
                self.schedule(partition, &cell, &mut cell.lock().state);
            }
        }
    }

    /// Has a key loaded at a time without a call, since it may have a timer and its value has not come along. A holder
    /// without timers only keeps the key, for a successor whose program has added them.
    pub(crate) fn load_for_timer(&mut self, partition: u32, key: &str, at: u64) {
        if self.has_store && self.tokens.is_held(partition) {
            let cell = self.cell(partition, key);
            let state = &mut cell.lock().state;
            state.expect_timer(at);
            self.schedule(partition, &cell, state);
        }
    }
}

/// Starts the timers that are due. Never returns.
pub(crate) async fn run<T: Value>(holder: Arc<Holder<T>>) {
    let running = Arc::new(Semaphore::new(MAX_RUNNING));
    let (sooner, storing) = {
        let table = holder.table.lock();
        let timers = table.timers.as_ref().expect(IS_SET);
        (timers.sooner.clone(), timers.storing.clone())
    };
    loop {
        let changed = holder.changed.notified();
        drop(running.acquire().await);
        drop(storing.acquire().await);
        let max = running.available_permits().min(storing.available_permits());
        let (due, wait) = take_due(&holder, max);
        for lease in due {
            // A timer that waits for a busy key must not keep those of other keys from running.
            let permits = [&running, &storing]
                .map(|it| it.clone().try_acquire_owned().ok().filter(|_| lease.has_turn));
            holder.clone().spawn(boxed(fire_in_turn(lease, permits)));
        }
        consume_budget().await;
        let woken = async {
            tokio::select! {
                biased;
                () = sooner.notified() => (),
                () = changed => (),
            }
        };
        if !wait.is_zero() {
            timeout(wait, woken).await.unwrap_or_default();
        }
    }
}

/// Queues up to so many timers at their keys. Also returns how long the scheduler may sleep.
fn take_due<T>(holder: &Arc<Holder<T>>, max: usize) -> (Vec<Lease<T>>, Duration) {
    // Without owners, this member may be on the smaller side of a split, and takes no calls either.
    let may_fire = holder.owners.current().members().len() > 0;
    let table = &mut *holder.table_at(Instant::now());
    let timers = table.timers.as_mut().expect(IS_SET);
    let now = timers.clock.unix_nanos();
    let later = (now + 1, 0, Arc::from(""));
    let is_here = |(_, partition, _): &(u64, u32, Arc<str>)| {
        may_fire && table.tokens.access(*partition) == Access::Granted
    };
    let due = Vec::from_iter(timers.waiting.extract_if(..&later, is_here).take(max));
    let next = timers.waiting.range(&later..).next().map_or(u64::MAX, |(at, ..)| *at);
    let wait = if due.len() == max { 0 } else { (next - now).min(MAX_SLEEP.as_nanos() as u64) };
    timers.wakes_at = now + wait;
    let queue = |(_, partition, key): (u64, u32, Arc<str>)| {
        let lease = Lease::new(holder, table, partition, &key);
        lease.cell.lock().state.queue_timer();
        lease
    };
    (due.into_iter().map(queue).collect(), Duration::from_nanos(wait))
}

/// Runs a due timer in the turn of a call. Returns that call's lease afterwards, still with the turn.
pub(crate) async fn fire_first<T: Value>(lease: Lease<T>) -> Option<Lease<T>> {
    let (first, lender) = lease.lend_turn();
    first.holder.clone().spawn(boxed(fire(first, None)));
    lender.await.ok().map(|lease| *lease)
}

/// Waits for the turn of a timer that the scheduler has queued.
async fn fire_in_turn<T: Value>(
    mut lease: Lease<T>,
    [_running, store_permit]: [Option<OwnedSemaphorePermit>; 2],
) -> Option<()> {
    lease.turn().await;
    // A call ahead of it has let the timer go first, and that run has scheduled it again.
    if lease.has_timer_run() {
        return None;
    }
    lease.holder.table.lock().update_timer(&lease, |state, _| state.unschedule());
    fire(lease, store_permit).await
}

/// Runs the handler in the key's turn, if the timer is still due. The end of that turn schedules it again.
async fn fire<T: Value>(
    mut lease: Lease<T>,
    mut store_permit: Option<OwnedSemaphorePermit>,
) -> Option<()> {
    let holder = lease.holder.clone();
    let cell = lease.cell.clone();
    let warn_of_repetition =
        |why: &str| holder.warn_of_key(&cell.key, "a timer is tried again", why);
    let mut is_checked = false;
    loop {
        let found = match lease.enter(Instant::now()) {
            Found::Moved => return None,
            // The handler may have an effect outside the value, which another holder has cancelled.
            Found::Value { needs_check: true, .. } if !replace(&mut is_checked, true) => {
                checks::before_read(&lease, Duration::MAX).await;
                continue;
            }
            Found::Value { .. } => break,
            // A call that was queued earlier has removed the key.
            Found::Nothing if !cell.lock().state.has_timer() => return None,
            found => found,
        };
        holder.table.lock().update_timer(&lease, |state, _| state.load_for_timer());
        let report = |error: &BoxError| warn_of_repetition(&with_causes(&**error));
        lease = loads::prepare(lease, found, Duration::ZERO).await.inspect_err(report).ok()??;
    }
    let (attempt, handler, storing) = {
        let mut table = holder.table.lock();
        let now = holder.clock.unix_nanos();
        let attempt = table.update_timer(&lease, |state, time| state.fire(time, now))?;
        table.stats.fired_timers += 1;
        if let Attempt::First { delay } = attempt {
            table.stats.timer_delays.record(delay);
        }
        let timers = table.timers.as_ref().expect(IS_SET);
        (attempt, timers.handler.clone(), timers.storing.clone())
    };
    if attempt == Attempt::Repeated {
        warn_of_repetition("its handler has not changed the time, or that was not saved");
    }
    let (entry, saved) = Entry::new(lease, User::Timer, None, Instant::now());
    store_permit.take_if(|_| !holder.has_store());
    let running = holder.timer_handlers.try_acquire();
    let mut handling = Box::pin(Handling::new(&holder, entry, Grace::None, &*handler).finish());
    if timeout(QUICK_HANDLER, &mut handling).await.is_err() {
        // A slow handler must not hold up the timers of other keys.
        store_permit = None;
        drop(timeout(HANDLER_TIMEOUT, handling).await);
    }
    drop(running);
    let saved = saved?;
    // The save has begun. Without a permit, it waits for one beside that, and so keeps further timers from starting.
    let counted = async {
        let _permit = if store_permit.is_some() { None } else { storing.acquire().await.ok() };
        pending().await
    };
    tokio::select! {
        biased;
        _ = saved => Some(()),
        never = counted => never,
    }
}

const IS_SET: &str = "invariant: the timers are never unset";
/// The timers of idle keys that load, run or save at a time. Further ones wait.
const MAX_RUNNING: usize = 4096;
/// The running handlers that a leave can wait for. Further ones run, and are not waited for.
pub(crate) const MAX_TIMER_HANDLERS: u32 = 1 << 24;
/// No timer starts while so many use the store, so that they do not crowd the calls out of it.
const MAX_STORING: usize = 64;
/// For so long, a handler counts as using the store, since its save is about to follow.
const QUICK_HANDLER: Duration = Duration::from_millis(10);
/// The time of day can be set, and goes on while the machine sleeps.
const MAX_SLEEP: Duration = Duration::from_secs(1);
/// A handler that takes longer is dropped, so that it does not block its key for good.
const HANDLER_TIMEOUT: Duration = Duration::from_secs(60);
