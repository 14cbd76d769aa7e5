//! Moves partitions from their holder to their owner, in batches over streams.

use std::{
    collections::{BTreeMap, BTreeSet},
    future::pending,
    io,
    mem::take,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use rumormill_endpoint::Retry;
use rumormill_protocol::{ErrorKind, Stream};
use rumormill_state::{MemberChange, MemberChanges, Readiness, Removal};
use rumormill_transport_api::{NodeId, excerpt};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::{Instant, sleep_until, timeout},
};
use tracing::{debug, warn};

use crate::{
    holder::{Holder, encode, tag},
    search::Search,
    shards::Value,
    tokens::{Freeze, OfferId, Subject, Tokens},
    waits::{doubling, retry_at, sleep_until_some},
    wire::{Notes, OfferHead, Taken, Version},
};

/// Pushes to one member the partitions that it owns.
struct Sender<'a, T> {
    holder: &'a Holder<T>,
    to: NodeId,
    /// The partitions that take no calls while this waits for their handlers, and since when.
    closing: BTreeMap<u32, Instant>,
    /// Those that have stayed here in spite of an attempt. They wait for the next retry.
    postponed: BTreeSet<u32>,
    /// The offers in a row of which the member has taken nothing.
    refusals: u32,
}

/// Frozen partitions, and the offer with their keys.
struct Batch {
    partitions: Vec<u32>,
    version: Version,
    offer: Vec<u8>,
    /// Whether an attempt has got so far that the receiver may have taken it.
    may_be_taken: AtomicBool,
}

/// Returns the partitions that this member holds and does not own, by their owners.
pub(crate) fn misplaced<T>(holder: &Holder<T>) -> BTreeMap<NodeId, BTreeSet<u32>> {
    let owners = holder.owners.current();
    let mut misplaced = BTreeMap::<_, BTreeSet<_>>::new();
    for partition in holder.table.lock().tokens.held() {
        if let Some(owner) =
            owners.partition_owners(partition).first().filter(|it| **it != holder.own)
        {
            misplaced.entry(*owner).or_default().insert(partition);
        }
    }
    misplaced
}

/// Offers a member its partitions until this one holds none of them.
pub(crate) async fn push<T: Value>(holder: &Holder<T>, to: NodeId) {
    let mut sender =
        Sender { holder, to, closing: BTreeMap::new(), postponed: BTreeSet::new(), refusals: 0 };
    let mut failures = 0;
    let mut retry = None;
    loop {
        let changed = holder.changed.notified();
        let due = misplaced(holder).remove(&to).unwrap_or_default();
        sender.reopen(|partition| !due.contains(partition));
        if due.is_empty() {
            holder.table.lock().stuck.remove(&to);
            return;
        }
        let mut ready = Vec::from_iter(due.difference(&sender.postponed).copied());
        let may_close = {
            let tokens = &holder.table.lock().tokens;
            let may_close = sender.may_close(tokens);
            ready.retain(|it| !tokens.awaits_handlers(*it) && (may_close || !tokens.is_busy(*it)));
            may_close
        };
        ready.sort_by_key(|partition| !sender.closing.contains_key(partition));
        if !ready.is_empty() {
            let _permit = holder.batches.acquire().await;
            match sender.send_batch(&ready).await {
                Some(0) => (),
                Some(_) => failures = 0,
                None => {
                    sender.reopen(|_| true);
                    sender.postponed = due;
                }
            }
            // The doubt of a partition that has stayed could not be cleared while it was frozen.
            holder.doubts.notify_one();
            continue;
        }
        // A sender holds neither a permit nor a stream here, so a busy partition delays no other one.
        if retry.is_none() && !sender.postponed.is_empty() {
            failures += 1;
            retry = Some(retry_at(PUSH_RETRY, failures));
        }
        tokio::select! {
            biased;
            () = sleep_until_some(retry) => {
                retry = None;
                sender.postponed.clear();
            }
            () = changed => (),
            () = sleep_until(Instant::now() + SLOW_HANDLER_TIME / 4), if !may_close => (),
        }
    }
}

impl<T: Value> Sender<'_, T> {
    /// Offers some of these partitions, and returns how many are gone; `None` if the member takes no offer now.
    async fn send_batch(&mut self, ready: &[u32]) -> Option<usize> {
        let (view, changes) = self.holder.state.watch_members();
        // The owners follow a drain only after `settle`, and the member would send the partitions back meanwhile.
        let receiver =
            view.get(self.to).filter(|it| it.readiness() != Some(Readiness::Draining))?;
        let epoch = receiver.epoch();
        // Before anything is frozen, so that a member which cannot be reached holds up no key for long.
        let limit = if self.closing.is_empty() { Duration::MAX } else { CLOSED_OPEN_TIMEOUT };
        let (version, stream) = timeout(limit, self.open_newest()).await.ok()?.ok()?;
        let batch = self.freeze(ready, version, view.get(self.holder.own)?.epoch(), epoch);
        if batch.partitions.is_empty() {
            return Some(0);
        }
        let frozen_at = Instant::now();
        self.deliver(&batch, stream, epoch, changes).await;
        let mut table = self.holder.table.lock();
        let (sent, kept): (Vec<u32>, _) =
            batch.partitions.iter().partition(|it| table.tokens.is_absent(**it));
        table.stats.sent += sent.len() as u64;
        table.stats.hand_overs.record(frozen_at.elapsed());
        drop(table);
        debug!(placement = &*self.holder.name, to = %self.to, sent = sent.len(), kept = kept.len(), "an offer has ended");
        self.postponed.extend(kept);
        self.refusals = if sent.is_empty() { self.refusals + 1 } else { 0 };
        if self.refusals == MAX_QUIET_REFUSALS {
            self.warn("it takes this node for their owner; give all holders the same placement");
        }
        self.holder.changed.notify_waiters();
        Some(sent.len())
    }

    /// Freezes and encodes partitions until the batch is full. Those with handlers begin to close instead.
    fn freeze(
        &mut self,
        ready: &[u32],
        version: Version,
        own_epoch: u64,
        receiver_epoch: u64,
    ) -> Batch {
        let Self { holder, to, .. } = *self;
        let serial = {
            let mut table = holder.table.lock();
            table.last_offer += 1;
            table.last_offer
        };
        let id = OfferId { epoch: own_epoch, serial };
        let offer = OfferHead { partitions: holder.partitions, id, receiver_epoch }.encode();
        let mut batch =
            Batch { partitions: Vec::new(), version, offer, may_be_taken: false.into() };
        let owners = holder.owners.current();
        for &partition in ready.iter().filter(|it| owners.partition_owners(**it) == [to]) {
            let now = Instant::now();
            let freeze = {
                let tokens = &mut holder.table_at(now).tokens;
                if tokens.is_busy(partition) && !self.may_close(tokens) {
                    continue;
                }
                tokens.freeze(partition)
            };
            match freeze {
                Freeze::Frozen => self.encode(partition, &mut batch),
                Freeze::Closing => {
                    self.closing.insert(partition, now);
                    // A singleton has to learn of this.
                    holder.changed.notify_waiters();
                }
                Freeze::Unavailable => _ = self.postponed.insert(partition),
            }
            if batch.offer.len() >= BATCH_BYTES {
                break;
            }
        }
        batch
    }

    /// Whether another busy partition may close. On a slow link, too many would wait for their batch and fail their
    /// calls. But those that wait for slow handlers must not hold up the others, so each makes room for two more.
    fn may_close(&self, tokens: &Tokens) -> bool {
        let is_slow = |(partition, since): &(&u32, &Instant)| {
            tokens.awaits_handlers(**partition) && since.elapsed() >= SLOW_HANDLER_TIME
        };
        self.closing.len() < MAX_CLOSING + 2 * self.closing.iter().filter(is_slow).count()
    }

    /// Adds a frozen partition to a batch. A value that has no encoding is sent empty, so the receiver cannot decode it.
    fn encode(&mut self, partition: u32, batch: &mut Batch) {
        self.closing.remove(&partition);
        let table = self.holder.table.lock();
        let own = &table.partitions[partition as usize];
        let mut is_saved = table.has_store;
        let mut unloaded = Vec::new();
        let current = own.keys.values().filter(|cell| {
            let state = &cell.lock().state;
            debug_assert_eq!(state.has_value(), state.value().is_some());
            is_saved &= !state.is_changed();
            // A key that is still loading stays behind.
            let is_current = state.has_value() && !state.is_outdated(own.era);
            if !is_current && let Some(time) = state.load_at() {
                unloaded.push((cell.key.clone(), time));
            }
            is_current
        });
        let mut cells = Vec::from_iter(current.cloned());
        // The receiver writes each value of an unsaved partition over its row, which may be newer than a saved copy.
        cells.retain(|cell| is_saved || cell.lock().state.is_unsaved(table.has_store));
        let is_doubted = table.tokens.is_doubted(partition);
        let notes = Notes { is_saved, is_doubted, history: own.history.clone(), unloaded };
        let generation = table.tokens.generation(partition);
        drop(table);
        let Batch { version, offer, .. } = batch;
        version.put_partition(offer, partition, generation, &notes, cells.len());
        let mut encoded = Vec::new();
        let mut problem = None;
        for cell in cells {
            let state = &cell.lock().state;
            let value = state.value().expect("invariant: a frozen value has no user");
            match encode(value, take(&mut encoded)) {
                Ok(bytes) => encoded = bytes,
                Err(error) => problem = Some((excerpt(&cell.key), error)),
            }
            version.put_key(offer, &cell.key, &encoded, state.origin());
            encoded.clear();
        }
        if let Some((key, error)) = problem.filter(|_| !is_saved) {
            self.warn(&format!("the value of '{key}' cannot be encoded: {error}"));
        }
        batch.partitions.push(partition);
    }

    /// Repeats an offer until this start of the member has answered. While that is gone, asks the other members.
    async fn deliver(&self, batch: &Batch, stream: Stream, epoch: u64, mut changes: MemberChanges) {
        let Self { holder, to, .. } = *self;
        let mut stream = Some(stream);
        loop {
            let has_left = tokio::select! {
                biased;
                () = self.repeat(stream.take(), batch) => return,
                has_left = self.receiver_ends(&mut changes) => has_left,
            };
            debug!(placement = &*holder.name, %to, has_left, "the receiver of an offer is gone");
            holder.table.lock().tokens.set_orphaned(&batch.partitions, true);
            // A member that has failed may have served the keys, so the frozen values may be outdated.
            let may_resume = has_left || !batch.may_be_taken.load(Relaxed);
            let mut search = Search::new(holder, Subject::Copies { may_resume });
            for failures in 1.. {
                if search.ask(&batch.partitions).await {
                    return;
                }
                sleep_until(retry_at(REPEAT_RETRY, failures)).await;
                let (view, later) = holder.state.watch_members();
                if view.get(to).is_some_and(|member| member.epoch() == epoch) {
                    changes = later;
                    break;
                }
            }
            holder.table.lock().tokens.set_orphaned(&batch.partitions, false);
        }
    }

    /// Waits until the member is gone, and returns whether it has left in order.
    async fn receiver_ends(&self, changes: &mut MemberChanges) -> bool {
        while let Some(change) = changes.next().await {
            let (member, has_left) = match change {
                MemberChange::Removed { member, reason } => (member, reason == Removal::Left),
                MemberChange::Restarted { old, .. } => (old, false),
                _ => continue,
            };
            if member.id() == self.to {
                return has_left || member.tag(&tag(&self.holder.name)).is_none();
            }
        }
        pending().await
    }

    async fn repeat(&self, mut stream: Option<Stream>, batch: &Batch) {
        for failures in 1.. {
            let answer = self.exchange(stream.take(), batch).await;
            match answer.as_deref().map(|answer| batch.version.decode_taken(answer)) {
                Ok(Some(taken)) => return self.settle(batch, taken),
                failure => {
                    let failure = failure.err();
                    debug!(placement = &*self.holder.name, to = %self.to, ?failure, "an offer has no answer");
                }
            }
            sleep_until(retry_at(REPEAT_RETRY, failures)).await;
        }
    }

    async fn open_newest(&self) -> Result<(Version, Stream), rumormill_protocol::Error> {
        match self.open(Version::V3).await {
            Err(error) if error.kind() == ErrorKind::UnknownProtocol => {
                Ok((Version::V2, self.open(Version::V2).await?))
            }
            opened => Ok((Version::V3, opened?)),
        }
    }

    async fn open(&self, version: Version) -> Result<Stream, rumormill_protocol::Error> {
        self.holder.protocols.open(self.to, &version.protocol_name(&self.holder.name)).await
    }

    async fn exchange(&self, stream: Option<Stream>, batch: &Batch) -> io::Result<Vec<u8>> {
        let mut stream = match stream {
            Some(stream) => stream,
            None => self.open(batch.version).await.map_err(io::Error::other)?,
        };
        stream.write_u64(batch.offer.len() as u64).await?;
        stream.write_all(&batch.offer).await?;
        stream.flush().await?;
        stream.read_u8().await?;
        batch.may_be_taken.store(true, Relaxed);
        stream.shutdown().await?;
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer).await?;
        Ok(answer)
    }

    /// Forgets the partitions that were taken, and resumes the others.
    fn settle(&self, batch: &Batch, Taken { partitions, rejected, problem }: Taken<'_>) {
        if !problem.is_empty() {
            self.warn(&problem.replace(char::is_control, " "));
        }
        let taken = BTreeSet::from_iter(partitions);
        let owners = self.holder.owners.current();
        // Declared before the lock, so that the program's values are dropped without it.
        let mut forgotten = Vec::new();
        let mut table = self.holder.table.lock();
        for &partition in &batch.partitions {
            let is_taken = taken.contains(&partition);
            table.tokens.settle(partition, is_taken.then_some(self.to));
            forgotten.extend(is_taken.then(|| table.clear(partition)));
            table.leftovers.rejected.remove(&partition);
        }
        // Outside of a leave, a partition stays whole.
        if !table.tokens.is_running() {
            for key in rejected {
                let partition = owners.partition(key);
                table.leftovers.rejected.entry(partition).or_default().push(key.into());
            }
        }
    }

    /// Lets those of the closing partitions take calls again that will not move now.
    fn reopen(&mut self, stays: impl Fn(&u32) -> bool) {
        for (partition, _) in self.closing.extract_if(.., |partition, _| stays(partition)) {
            self.holder.table.lock().tokens.reopen(partition);
            // The sender to its new owner may wait for it.
            self.holder.changed.notify_waiters();
        }
    }

    fn warn(&self, problem: &str) {
        let is_first = self.holder.table.lock().stuck.insert(self.to);
        if is_first {
            warn!(placement = &*self.holder.name, owner = %self.to, "keys stay here instead of moving to their owner: {problem}");
        }
    }
}

/// A batch ends with the partition that fills it, and its keys wait until it is delivered.
const BATCH_BYTES: usize = 1 << 20;
/// The batches that a member sends at a time, and those that it receives. Further senders wait.
pub(crate) const MAX_BATCHES: usize = 32;
/// The busy partitions that close for one member at a time. The others take calls meanwhile.
const MAX_CLOSING: usize = 16;
/// A closing partition whose handlers run for so long makes room for others.
const SLOW_HANDLER_TIME: Duration = Duration::from_secs(1);
/// The waits between attempts in which no partition has moved.
const PUSH_RETRY: Retry = doubling(Duration::from_millis(20), Duration::from_secs(5));
/// The waits before an offer is repeated. They are short, since keys are frozen meanwhile.
const REPEAT_RETRY: Retry = doubling(Duration::from_millis(20), Duration::from_millis(250));
/// How long closed partitions wait for a stream. Then they take calls again until the member answers.
const CLOSED_OPEN_TIMEOUT: Duration = Duration::from_secs(2);
/// They take 15 s, which is longer than the owners of two members differ after a change.
const MAX_QUIET_REFUSALS: u32 = 11;
