//! One key, whose calls, loads and saves take turns.
//!
//! Only a user that has the value enters the partition. So neither a queued call nor a load delays a hand-over.

use std::{mem::take, sync::Arc, time::Duration};

use rumormill_primitives::sync::Mutex;
use tokio::{
    sync::{Semaphore, SemaphorePermit},
    time::Instant,
};

use crate::{
    holder::{Holder, Table},
    queue::{Queue, Queued},
    store::Round,
    timers::Timer,
    tokens::Access,
    waits::Latch,
};

/// A key in the table. One without a value stays there only while it has users, or waits to be loaded for its timer.
pub(crate) struct Cell<T> {
    pub(crate) key: Arc<str>,
    /// Its one permit goes to the users in their order. It is closed when the partition is gone.
    pub(crate) turn: Semaphore,
    pub(crate) state: Mutex<State<T>>,
}

pub(crate) struct State<T> {
    pub(crate) value: Option<T>,
    /// Whether the user whose turn it is has taken the value out.
    pub(crate) is_lent: bool,
    /// Whether the value is ahead of the store.
    pub(crate) is_changed: bool,
    /// The era of the partition in which the value has arrived, or its load has begun.
    pub(crate) era: u32,
    pub(crate) users: u32,
    pub(crate) used_at: Instant,
    pub(crate) queue: Queue,
    pub(crate) round: Option<Box<Round>>,
    pub(crate) timer: Timer,
    /// Set when the value ends. Each stream that has read the value has a reference.
    pub(crate) streams: Option<Arc<Latch>>,
}

/// A user of a key.
pub(crate) struct Lease<T> {
    pub(crate) holder: Arc<Holder<T>>,
    pub(crate) partition: u32,
    pub(crate) cell: Arc<Cell<T>>,
    pub(crate) queued: Option<Queued>,
    pub(crate) has_turn: bool,
    /// Whether it keeps the partition from being frozen.
    has_entered: bool,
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
        has_store: bool,
    },
}

impl<T> Cell<T> {
    pub(crate) fn new(key: &str, value: Option<T>, is_changed: bool, era: u32) -> Arc<Self> {
        let state = Mutex::new(State {
            value,
            is_lent: false,
            is_changed,
            era,
            users: 0,
            used_at: Instant::now(),
            queue: Queue::default(),
            round: None,
            timer: Timer::default(),
            streams: None,
        });
        Arc::new(Self { key: key.into(), turn: Semaphore::new(1), state })
    }
}

impl<T> State<T> {
    pub(crate) fn has_value(&self) -> bool {
        self.value.is_some() || self.is_lent
    }

    /// Whether the store may have a newer value.
    pub(crate) fn is_outdated(&self, era: u32) -> bool {
        self.era != era && !self.is_changed
    }

    /// Whether the value would be lost with this member.
    pub(crate) fn is_unsaved(&self, has_store: bool) -> bool {
        self.has_value() && (self.is_changed || !has_store)
    }

    /// How long the value has had no call, if there is one.
    pub(crate) fn value_idle_time(&self) -> Option<Duration> {
        self.has_value().then(|| self.used_at.elapsed())
    }

    pub(crate) fn is_inherited(&self) -> bool {
        self.is_changed && self.round.is_none()
    }

    pub(crate) fn lend(&mut self) -> Option<T> {
        self.is_lent = self.value.is_some();
        self.value.take()
    }

    pub(crate) fn put_back(&mut self, value: Option<T>) {
        self.is_lent = false;
        self.value = value;
        if self.value.is_none() {
            self.end_streams();
        }
    }

    /// Ends the streams of the key. That has to happen before the value is dropped, or they would seem complete.
    pub(crate) fn end_streams(&mut self) {
        self.streams.take().inspect(|ended| ended.set());
    }

    /// Whether a timer or a stream keeps the key in memory.
    pub(crate) fn is_pinned(&self) -> bool {
        self.timer.is_set || self.streams.as_ref().is_some_and(|it| Arc::strong_count(it) > 1)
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
        let _outdated;
        let mut table = self.holder.table_at(now);
        if take(&mut self.has_entered) {
            self.exit(&mut table);
        }
        if self.cell.turn.is_closed() || table.tokens.access(self.partition) != Access::Granted {
            return Found::Moved;
        }
        debug_assert!(self.has_turn);
        let era = table.partitions[self.partition as usize].era;
        let mut state = self.cell.state.lock();
        if state.is_outdated(era) {
            _outdated = state.value.take();
            state.end_streams();
            state.era = era;
        }
        if state.value.is_none() {
            return Found::Nothing;
        }
        table.tokens.enter(self.partition);
        self.has_entered = true;
        let has_store = table.save.is_some();
        if has_store && state.is_inherited() {
            Found::Inherited
        } else {
            Found::Value { has_store }
        }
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
        self.cell.state.lock().round.is_some()
    }

    /// Becomes a user of a key in a partition that takes calls here.
    pub(crate) fn new(
        holder: &Arc<Holder<T>>,
        table: &mut Table<T>,
        partition: u32,
        key: &str,
    ) -> Self {
        let cell = table.cell(partition, key);
        cell.state.lock().users += 1;
        let has_turn = cell.turn.try_acquire().map(SemaphorePermit::forget).is_ok();
        Self { holder: holder.clone(), partition, cell, queued: None, has_turn, has_entered: false }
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
        let mut state = self.cell.state.lock();
        if let Some(queued) = self.queued {
            table.queued_bytes -= queued.bytes;
            state.queue.remove(queued);
        }
        state.users -= 1;
        // A user that was given the turn may end before it notices that.
        if self.has_turn || state.users == 0 {
            table.schedule(self.partition, &self.cell, &mut state);
        }
        if state.users == 0 {
            state.queue = Queue::default();
            // If the partition has gone and returned, the table has another cell for this key.
            if state.value.is_none() && !state.timer.is_set && !self.cell.turn.is_closed() {
                table.partitions[self.partition as usize].keys.remove(&self.cell.key);
            }
        }
        if self.has_entered {
            self.exit(&mut table);
        }
        if self.has_turn {
            self.cell.turn.add_permits(1);
        }
    }
}
