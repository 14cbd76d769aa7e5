//! Access to one key, which keeps its partition at this member.

use std::{
    fmt,
    ops::{Deref, DerefMut},
    sync::Arc,
    thread::panicking,
    time::Duration,
};

use rumormill_protocol::Caller;
use tokio::{
    sync::{Semaphore, oneshot},
    task::coop::consume_budget,
    time::Instant,
};

use crate::{
    holder::Holder,
    key::{Cell, Found, Lease},
    key_state::{Loan, User},
    saves::{Round, Saved},
    tokens::Access,
    waits::Latch,
};

/// The value of a key, to which it dereferences.
///
/// Calls for the key wait until this is dropped, and so does a hand-over of its partition. With a
/// [store](crate::Store), the key is then saved if this was borrowed mutably or removed.
pub struct Entry<T> {
    value: Option<T>,
    loan: Loan,
    /// It is `None` only during the drop.
    lease: Option<Lease<T>>,
    began: Instant,
    caller: Option<Caller>,
    /// Releases the reply, if there is a store.
    reply: Option<oneshot::Sender<Saved>>,
    /// Limits the saves of the visit that has returned this.
    visit_saves: Option<Arc<Semaphore>>,
    /// Gives the stream whose handler has this the end of the value.
    on_release: Option<oneshot::Sender<Arc<Latch>>>,
}

/// The keys that a member holds, one at a time. [`Shards::visit`](crate::Shards::visit) returns it.
#[must_use = "a visit does nothing until `next` is awaited"]
pub struct Visit<T> {
    holder: Arc<Holder<T>>,
    partitions: Vec<u32>,
    /// The keys of the last partition that was begun, and have not been visited.
    keys: Vec<(u32, Arc<str>)>,
    /// The keys that were in use when their time came.
    busy: Vec<(u32, Arc<str>)>,
    has_missed: bool,
    saves: Arc<Semaphore>,
}

/// When the save of a round begins.
enum SaveAt {
    Once,
    EndOfQueue,
}

impl<T> Entry<T> {
    /// Takes the value of a lease that has entered. If there is a store, also returns the result of the save for which
    /// a reply has to wait.
    pub(crate) fn new(
        lease: Lease<T>,
        user: User,
        caller: Option<Caller>,
        began: Instant,
    ) -> (Self, Option<oneshot::Receiver<Saved>>) {
        let lent = lease.cell.lock().state.lend(user);
        let (value, loan) = lent.expect("invariant: a lease has entered for a value");
        let (reply, saved) = lease.holder.has_store().then(oneshot::channel).unzip();
        let lease = Some(lease);
        let entry = Self {
            value: Some(value),
            loan,
            lease,
            began,
            caller,
            reply,
            visit_saves: None,
            on_release: None,
        };
        (entry, saved)
    }

    pub(crate) fn loan(&self) -> (Arc<Cell<T>>, Loan) {
        (self.lease.as_ref().expect(HAS_LEASE).cell.clone(), self.loan)
    }

    /// Returns a receiver for the end of the value. It gets that when this is dropped, unless the key is removed.
    pub(crate) fn on_release(&mut self) -> oneshot::Receiver<Arc<Latch>> {
        let (sender, receiver) = oneshot::channel();
        self.on_release = Some(sender);
        receiver
    }

    /// The key.
    pub fn key(&self) -> &str {
        &self.lease.as_ref().expect(HAS_LEASE).cell.key
    }

    /// The call for which a handler has got this; `None` for a timer and in a [`Visit`].
    pub fn caller(&self) -> Option<Caller> {
        self.caller
    }

    /// Removes the key, and returns its value. A [store](crate::Store) deletes its row, and the next call for the key
    /// loads it again.
    pub fn remove(mut self) -> T {
        self.value.take().expect(HAS_VALUE)
    }

    /// Drops a value whose user has not finished its change, unless the store lacks acknowledged changes of it. Returns
    /// whether it has done so.
    fn roll_back(&mut self, cell: &Cell<T>) -> bool {
        if self.reply.is_none() || self.value.is_none() {
            return false;
        }
        let mut inner = cell.lock();
        let is_cancelled = inner.state.current(self.loan).is_some_and(|loan| loan.is_cancelled);
        let is_unfinished = self.loan.is_writing && (is_cancelled || panicking());
        if !is_unfinished || inner.state.is_inherited() {
            return false;
        }
        inner.end_streams();
        let round = inner.state.roll_back();
        drop(inner);
        let failure = Err(format!("{} has not finished its change", self.loan.user));
        if let Some(round) = round {
            round.end(&failure);
        }
        drop(self.reply.take().map(|reply| reply.send(failure)));
        true
    }

    /// Puts the value back. Returns when the key has to be saved, unless this entry needs no further save.
    fn release(&mut self, cell: &Cell<T>) -> Option<SaveAt> {
        let is_removed = self.value.is_none();
        let mut inner = cell.lock();
        if is_removed {
            inner.end_streams();
        } else if let Some(stream) = self.on_release.take() {
            drop(stream.send(inner.streams.get_or_insert_with(|| Latch::new().into()).clone()));
        }
        let now = Instant::now();
        let time = now - self.began;
        if let (Some(caller), User::Handler(name)) = (self.caller, self.loan.user) {
            inner.used_at = now;
            if inner.users > 1 {
                inner.queue.on_handled(name, time, caller.time_left());
            }
        }
        let caller = self.caller;
        let due = || now + caller.map_or(Duration::ZERO, |caller| caller.time_left() / 4);
        let new_round = self.reply.is_some().then_some(|| {
            let _permit = self.visit_saves.take().and_then(|it| it.try_acquire_owned().ok());
            Box::new(Round { due: due(), replies: Vec::new(), _permit })
        });
        let round = inner.state.release(self.value.take(), new_round);
        let reply = self.reply.take()?;
        let Some(round) = round else {
            drop(reply.send(Ok(())));
            return None;
        };
        round.due = round.due.min(due());
        round.replies.push(reply);
        // After a removal, the next call would load the old row. And one more handler like this may make the round late.
        if is_removed || now + time >= round.due {
            Some(SaveAt::Once)
        } else {
            (round.replies.len() == 1).then_some(SaveAt::EndOfQueue)
        }
    }
}

impl<T> Drop for Entry<T> {
    fn drop(&mut self) {
        let lease = self.lease.take().expect(HAS_LEASE);
        let Lease { holder, partition, cell, .. } = &lease;
        if self.value.is_none() && self.reply.is_none() {
            let history = &mut holder.table.lock().partitions[*partition as usize].history;
            history.on_removed(&cell.key, holder.partitions);
        }
        if self.loan.is_writing && panicking() {
            let reason = format!("{} has not ended; {}", self.loan.user, holder.fate_of_changes());
            holder.warn_of_key(&cell.key, "a handler has panicked", &reason);
        }
        if self.roll_back(cell) {
            return;
        }
        let begin_save = holder.begin_save;
        match self.release(cell) {
            Some(SaveAt::Once) => begin_save(lease),
            Some(SaveAt::EndOfQueue) => {
                let queued =
                    Lease::entered(holder, &mut holder.table.lock(), *partition, &cell.key);
                begin_save(queued);
            }
            None => (),
        }
    }
}

impl<T> Visit<T> {
    pub(crate) fn new(holder: Arc<Holder<T>>) -> Self {
        let table = holder.table.lock();
        let partitions = Vec::from_iter(table.tokens.held());
        let has_missed = partitions.len() < table.tokens.count();
        drop(table);
        let saves = Arc::new(Semaphore::new(MAX_VISIT_SAVES));
        Self { holder, partitions, keys: Vec::new(), busy: Vec::new(), has_missed, saves }
    }

    /// Waits for the next key. Idle keys come first, and those that were in use follow. Keys that arrive or are loaded
    /// during the visit may be left out. It also waits while 64 keys that it has returned are being saved. Cancel-safe.
    pub async fn next(&mut self) -> Option<Entry<T>> {
        // An entry takes its permit only when it is dropped, so the program may keep any number of them.
        drop(self.saves.acquire().await);
        loop {
            consume_budget().await;
            let lease = if let Some((partition, key)) = self.keys.pop() {
                let lease = Lease::take(&self.holder, partition, &key);
                if lease.as_ref().is_some_and(|lease| !lease.has_turn) {
                    self.busy.push((partition, key));
                    continue;
                }
                lease
            } else if let Some(partition) = self.partitions.pop() {
                let table = self.holder.table.lock();
                self.has_missed |= table.tokens.access(partition) != Access::Granted;
                let cells = table.partitions[partition as usize].keys.values();
                let loaded = cells.filter(|cell| cell.lock().state.has_value());
                self.keys.extend(loaded.map(|cell| (partition, cell.key.clone())));
                continue;
            } else if let Some((partition, key)) = self.busy.last() {
                let mut lease = Lease::take(&self.holder, *partition, key);
                if let Some(lease) = &mut lease {
                    lease.turn().await;
                }
                self.busy.pop();
                lease
            } else {
                self.has_missed |= self.holder.closed.is_set();
                return None;
            };
            let now = Instant::now();
            let had_value = lease.as_ref().is_some_and(|it| it.cell.lock().state.has_value());
            let lease = match lease.map(|mut lease| (lease.enter(now), lease)) {
                Some((Found::Value { .. } | Found::Inherited, lease)) => lease,
                Some((Found::Nothing, _)) if !had_value => continue,
                // A value that has just been dropped was outdated.
                Some((Found::Nothing | Found::Moved, _)) | None => {
                    self.has_missed = true;
                    continue;
                }
            };
            let mut entry = Entry::new(lease, User::Visit, None, now).0;
            entry.visit_saves = Some(self.saves.clone());
            return Some(entry);
        }
    }

    /// Whether [`next`](Self::next) has returned each key that this member held when the visit began. That is not so
    /// before its end, if partitions were moving, if keys had to be loaded again, or if the node has closed its
    /// shards.
    pub fn is_complete(&self) -> bool {
        !self.has_missed && self.partitions.len() + self.keys.len() + self.busy.len() == 0
    }
}

impl<T> Deref for Entry<T> {
    type Target = T;

    fn deref(&self) -> &T {
        self.value.as_ref().expect(HAS_VALUE)
    }
}

impl<T> DerefMut for Entry<T> {
    fn deref_mut(&mut self) -> &mut T {
        if !self.loan.is_writing {
            self.loan.is_writing = true;
            self.lease.as_ref().expect(HAS_LEASE).cell.lock().state.on_write();
        }
        self.value.as_mut().expect(HAS_VALUE)
    }
}

impl<T: fmt::Debug> fmt::Debug for Entry<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Entry").field(&self.key()).field(&**self).finish()
    }
}

impl<T> fmt::Debug for Visit<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Visit").field(&self.holder.name).finish()
    }
}

/// The saves of one visit that run at a time. More would crowd the loads and saves of calls out of the store.
const MAX_VISIT_SAVES: usize = 64;
const HAS_VALUE: &str = "invariant: an entry has a value until it is removed";
const HAS_LEASE: &str = "invariant: an entry has a lease until it is dropped";
