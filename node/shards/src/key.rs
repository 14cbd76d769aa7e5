//! One key, whose calls, loads and saves take turns.
//!
//! Only a user that has the value enters the partition. So neither a queued call nor a load delays a hand-over.

use std::{mem::take, sync::Arc, time::Duration};

use rumormill_primitives::sync::{Mutex, MutexGuard};
use tokio::{
    sync::{Semaphore, SemaphorePermit, oneshot},
    time::Instant,
};

use crate::{
    holder::{Holder, Table},
    key_state::KeyState,
    queue::{Queue, Queued},
    saves::Round,
    tokens::Access,
    waits::Latch,
};

/// A key in the table. One without a value stays there only while it has users, or waits to be loaded for its timer.
pub(crate) struct Cell<T> {
    pub(crate) key: Arc<str>,
    /// Its one permit goes to the users in their order. It is closed when the partition is gone.
    pub(crate) turn: Semaphore,
    inner: Mutex<Inner<T>>,
}

/// The state of a key, and what waits for it.
pub(crate) struct Inner<T> {
    pub(crate) state: State<T>,
    pub(crate) users: u32,
    pub(crate) used_at: Instant,
    /// When the last handler, load or save has begun.
    pub(crate) busy_since: Instant,
    pub(crate) queue: Queue,
    /// Set when the value ends. Each stream that has read the value has a reference.
    pub(crate) streams: Option<Arc<Latch>>,
}

pub(crate) type State<T> = KeyState<T, Box<Round>>;

/// A user of a key.
pub(crate) struct Lease<T> {
    pub(crate) holder: Arc<Holder<T>>,
    pub(crate) partition: u32,
    pub(crate) cell: Arc<Cell<T>>,
    pub(crate) queued: Option<Queued>,
    pub(crate) has_turn: bool,
    /// Whether it keeps the partition from being frozen.
    has_entered: bool,
    /// How often the key's timer had run when this user arrived.
    timer_runs: u32,
    /// The user to which the turn goes back, ahead of the queue.
    lender: Option<(Box<Self>, oneshot::Sender<Box<Self>>)>,
}

/// What a user finds in its turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Found {
    /// The partition is moving or gone, or its token is in doubt.
    Moved,
    Nothing,
    /// A value with changes that were acknowledged without a save. A failed save of later ones must not drop those.
    Inherited,
    Value {
        /// Whether the value has to be compared with its row before it is read.
        needs_check: bool,
        /// Whether the timer has to run first. No user waits for it twice, so it cannot block its key.
        is_timer_due: bool,
    },
}

impl<T> Cell<T> {
    pub(crate) fn new(key: &str, state: State<T>) -> Arc<Self> {
        let now = Instant::now();
        let inner = Inner {
            state,
            users: 0,
            used_at: now,
            busy_since: now,
            queue: Queue::default(),
            streams: None,
        };
        Arc::new(Self { key: key.into(), turn: Semaphore::new(1), inner: Mutex::new(inner) })
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Inner<T>> {
        self.inner.lock()
    }
}

impl<T> Inner<T> {
    /// How long the value has had no call, if there is one.
    pub(crate) fn value_idle_time(&self) -> Option<Duration> {
        self.state.has_value().then(|| self.used_at.elapsed())
    }

    /// Ends the streams of the key. That has to happen before the value is dropped, or they would seem complete.
    pub(crate) fn end_streams(&mut self) {
        self.streams.take().inspect(|ended| ended.set());
    }

    pub(crate) fn has_streams(&self) -> bool {
        self.streams.as_ref().is_some_and(|ended| Arc::strong_count(ended) > 1)
    }
}

impl<T> Lease<T> {
    /// Becomes a user of a key, unless its partition takes no calls here.
    pub(crate) fn take(holder: &Arc<Holder<T>>, partition: u32, key: &str) -> Option<Self> {
        let mut table = holder.table.lock();
        let is_granted = table.tokens.access(partition) == Access::Granted;
        is_granted.then(|| Self::new(holder, &mut table, partition, key))
    }

    /// Becomes a user of a key in a partition that this member holds, and enters that even if it is closing.
    pub(crate) fn entered(
        holder: &Arc<Holder<T>>,
        table: &mut Table<T>,
        partition: u32,
        key: &str,
    ) -> Self {
        table.tokens.enter(partition);
        let mut lease = Self::new(holder, table, partition, key);
        lease.has_entered = true;
        lease
    }

    /// Waits for the earlier users of the key, or until the partition is gone. Cancel-safe.
    pub(crate) async fn turn(&mut self) {
        if !self.has_turn {
            self.has_turn = self.cell.turn.acquire().await.map(SemaphorePermit::forget).is_ok();
        }
    }

    /// Looks at the key in this user's turn, and enters the partition if there is a value.
    pub(crate) fn enter(&mut self, now: Instant) -> Found {
        // Declared before the locks, so that it is dropped without them.
        let outdated;
        let mut table = self.holder.table_at(now);
        if take(&mut self.has_entered) {
            self.exit(&mut table);
        }
        if self.cell.turn.is_closed() || table.tokens.access(self.partition) != Access::Granted {
            return Found::Moved;
        }
        debug_assert!(self.has_turn);
        let era = table.partitions[self.partition as usize].era;
        let mut inner = self.cell.lock();
        inner.busy_since = now;
        outdated = inner.state.refresh(era);
        if outdated.is_some() {
            inner.end_streams();
        }
        if !inner.state.has_value() {
            return Found::Nothing;
        }
        table.tokens.enter(self.partition);
        self.has_entered = true;
        if table.has_store && inner.state.is_inherited() {
            return Found::Inherited;
        }
        let is_timer_due = inner.state.timer_runs() == self.timer_runs
            && table.timers.as_ref().is_some_and(|timers| timers.is_due(&inner.state));
        Found::Value { needs_check: inner.state.needs_check(now), is_timer_due }
    }

    /// Whether the key's timer has run since this user arrived.
    pub(crate) fn has_timer_run(&self) -> bool {
        self.cell.lock().state.timer_runs() != self.timer_runs
    }

    /// Lets a new user go first. The receiver gets this one back, with the turn, when the new one has ended.
    pub(crate) fn lend_turn(self) -> (Self, oneshot::Receiver<Box<Self>>) {
        debug_assert!(self.has_turn);
        let mut first = Self::of(&self.holder, self.partition, self.cell.clone());
        let (sender, receiver) = oneshot::channel();
        first.has_turn = true;
        first.lender = Some((Box::new(self), sender));
        (first, receiver)
    }

    /// Lets the users that are queued go first, and waits for another turn.
    pub(crate) async fn pass(&mut self) {
        debug_assert!(self.has_turn);
        self.has_turn = false;
        self.cell.turn.add_permits(1);
        self.turn().await;
    }

    /// Whether earlier users have made changes that wait for their save.
    pub(crate) fn has_round(&self) -> bool {
        self.cell.lock().state.round().is_some()
    }

    /// Becomes a user of a key in a partition that takes calls here.
    pub(crate) fn new(
        holder: &Arc<Holder<T>>,
        table: &mut Table<T>,
        partition: u32,
        key: &str,
    ) -> Self {
        Self::of(holder, partition, table.cell(partition, key))
    }

    fn of(holder: &Arc<Holder<T>>, partition: u32, cell: Arc<Cell<T>>) -> Self {
        let timer_runs = {
            let mut inner = cell.lock();
            inner.users += 1;
            inner.state.timer_runs()
        };
        let has_turn = cell.turn.try_acquire().map(SemaphorePermit::forget).is_ok();
        let holder = holder.clone();
        Self {
            holder,
            partition,
            cell,
            queued: None,
            has_turn,
            has_entered: false,
            timer_runs,
            lender: None,
        }
    }

    fn exit(&self, table: &mut Table<T>) {
        if table.tokens.exit(self.partition) {
            self.holder.changed.notify_waiters();
        }
    }
}

impl<T> Drop for Lease<T> {
    fn drop(&mut self) {
        let mut table = self.holder.table.lock();
        let mut inner = self.cell.lock();
        if let Some(queued) = self.queued {
            table.queued_bytes -= queued.bytes;
            inner.queue.remove(queued);
        }
        inner.users -= 1;
        if self.has_turn {
            inner.state.end_turn(|| self.holder.clock.unix_nanos());
        }
        // A user that was given the turn may end before it notices that.
        if self.has_turn || inner.users == 0 {
            table.schedule(self.partition, &self.cell, &mut inner.state);
        }
        if inner.users == 0 {
            inner.queue = Queue::default();
            // If the partition has gone and returned, the table has another cell for this key.
            if !inner.state.has_value() && !inner.state.has_timer() && !self.cell.turn.is_closed() {
                table.partitions[self.partition as usize].keys.remove(&self.cell.key);
            }
        }
        if self.has_entered {
            self.exit(&mut table);
        }
        if let Some((lender, sender)) = self.lender.take() {
            // If its caller has given up, the lender is dropped here, and takes the locks itself.
            drop((inner, table));
            drop(sender.send(lender));
        } else if self.has_turn {
            self.cell.turn.add_permits(1);
        }
    }
}
