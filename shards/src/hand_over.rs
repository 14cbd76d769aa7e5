//! Moves partitions from their holder to their owner, in batches over streams.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    io,
    mem::take,
    sync::Arc,
    time::Duration,
};

use rumormill_protocol::{Codec, Protocol, Stream};
use rumormill_state::Readiness;
use rumormill_transport_api::{NodeId, excerpt};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    sync::Semaphore,
    time::{Instant, sleep_until},
};
use tracing::{debug, warn};

use crate::{
    entry::Lease,
    event::Event,
    holder::{Holder, without_panic},
    search,
    shards::Value,
    tokens::{Freeze, OfferId},
    wire::{
        OfferHead, Offered, decode_offer, decode_taken, encode_taken, put_bytes, put_partition,
    },
};

/// Pushes to one member the partitions that it owns.
struct Sender<'a, T> {
    holder: &'a Holder<T>,
    to: NodeId,
    /// The partitions that this pass has not offered yet. Those that are closing come first.
    due: VecDeque<u32>,
    has_warned: bool,
}

/// Frozen partitions, and the offer with their keys.
struct Batch {
    partitions: Vec<u32>,
    offer: Vec<u8>,
}

/// The generation of an offered partition, and its keys with their values.
type Decoded<'a, T> = (u64, Vec<(&'a str, T)>);
/// The lease of a key that this member has, that key, and the value that was offered for it.
type SecondCopy<T> = (Lease<T>, String, T);

/// Returns the protocol that takes the offers of other members.
pub(crate) fn protocol<T: Value>(holder: &Arc<Holder<T>>) -> Protocol {
    let handler = async |holder: Arc<Holder<T>>, stream: Stream| {
        if let Err(error) = receive(&holder, stream).await {
            debug!(placement = &*holder.name, %error, "an offer has got no answer");
        }
    };
    Protocol::streams(&protocol_name(&holder.name), holder.clone(), handler)
        .concurrency(MAX_BATCHES)
}

/// Returns the partitions that this member holds and does not own, by their owners.
pub(crate) fn misplaced<T>(holder: &Holder<T>) -> BTreeMap<NodeId, VecDeque<u32>> {
    let owners = holder.owners.current();
    let mut misplaced = BTreeMap::<_, VecDeque<_>>::new();
    for partition in holder.table.lock().tokens.held() {
        if let Some(owner) =
            owners.partition_owners(partition).first().filter(|it| **it != holder.own)
        {
            misplaced.entry(*owner).or_default().push_back(partition);
        }
    }
    misplaced
}

/// Offers a member its partitions until this one holds none of them. `batches` limits the memory of all senders.
pub(crate) async fn push<T: Value>(holder: &Holder<T>, to: NodeId, batches: &Semaphore) {
    let mut sender = Sender { holder, to, due: VecDeque::new(), has_warned: false };
    let mut delay = Duration::ZERO;
    while let Some(due) = misplaced(holder).remove(&to) {
        // What is left after a pass was refused, or has arrived meanwhile.
        sleep_until(Instant::now() + delay).await;
        delay = (2 * delay).clamp(MIN_DELAY, MAX_DELAY);
        sender.due = due;
        while !sender.due.is_empty() {
            let _permit = batches.acquire().await;
            match sender.send_batch().await {
                Some(0) => (),
                Some(_) => delay = MIN_DELAY,
                None => break,
            }
        }
        let tokens = &mut holder.table.lock().tokens;
        sender.due.drain(..).for_each(|partition| tokens.reopen(partition));
        holder.changed.notify_waiters();
    }
}

impl<T: Value> Sender<'_, T> {
    /// Offers the next partitions, and returns how many of them are gone; `None` if the member takes no offer now.
    async fn send_batch(&mut self) -> Option<usize> {
        let view = self.holder.state.view();
        // The owners follow a drain only after `settle`, and the member would send the partitions back meanwhile.
        let receiver =
            view.get(self.to).filter(|it| it.readiness() != Some(Readiness::Draining))?;
        let epoch = receiver.epoch();
        // Before anything is frozen, so that a member which cannot be reached holds up no key.
        let stream = self.open().await.ok()?;
        let batch = self.freeze(view.get(self.holder.own)?.epoch(), epoch).await;
        if batch.partitions.is_empty() {
            return Some(0);
        }
        let frozen_at = Instant::now();
        self.deliver(&batch, stream, epoch).await;
        let mut table = self.holder.table.lock();
        let sent = batch.partitions.iter().filter(|it| table.tokens.is_absent(**it)).count();
        table.stats.sent += sent as u64;
        table.stats.hand_overs.record(frozen_at.elapsed());
        debug!(placement = &*self.holder.name, to = %self.to, offered = batch.partitions.len(), sent, "an offer has ended");
        self.holder.changed.notify_waiters();
        Some(sent)
    }

    /// Freezes and encodes the next partitions whose handlers have ended. Waits only if all that are due have some.
    async fn freeze(&mut self, own_epoch: u64, receiver_epoch: u64) -> Batch {
        let holder = self.holder;
        let serial = {
            let mut table = holder.table.lock();
            table.last_offer += 1;
            table.last_offer
        };
        let id = OfferId { epoch: own_epoch, serial };
        let offer = OfferHead { partitions: holder.partitions, id, receiver_epoch }.encode();
        let mut batch = Batch { partitions: Vec::new(), offer };
        loop {
            let changed = holder.changed.notified();
            let owners = holder.owners.current();
            let mut closing = 0;
            while let Some(partition) = self.due.remove(closing) {
                let mut table = holder.table.lock();
                if owners.partition_owners(partition) != [self.to] {
                    table.tokens.reopen(partition);
                    continue;
                }
                let freeze = table.tokens.freeze(partition);
                drop(table);
                match freeze {
                    Freeze::Frozen => self.encode(partition, &mut batch),
                    Freeze::Closing => {
                        self.due.insert(closing, partition);
                        closing += 1;
                    }
                    Freeze::Unavailable => (),
                }
                if batch.offer.len() >= BATCH_BYTES || closing == MAX_CLOSING {
                    break;
                }
            }
            if !batch.partitions.is_empty() || self.due.is_empty() {
                return batch;
            }
            changed.await;
        }
    }

    /// Adds a frozen partition to a batch. One with a value that has no encoding stays here.
    fn encode(&mut self, partition: u32, batch: &mut Batch) {
        let table = self.holder.table.lock();
        let generation = table.tokens.generation(partition);
        let keys = table.keys[partition as usize].clone();
        drop(table);
        let start = batch.offer.len();
        put_partition(&mut batch.offer, partition, generation, keys.len());
        // It has dropped all cells before the partition is resumed, or a removed key would stay in the table.
        let encoded = keys.into_iter().try_fold(Vec::new(), |buffer, (key, cell)| {
            let value =
                cell.try_lock().expect("invariant: the keys of a frozen partition have no user");
            let value = value.as_ref().expect("invariant: a key without users has a value");
            let mut encoded = without_panic(|| Codec::default().encode(value, buffer))
                .and_then(|encoded| Ok(encoded?))
                .map_err(|error| (excerpt(&key), error))?;
            put_bytes(&mut batch.offer, key.as_bytes());
            put_bytes(&mut batch.offer, &encoded);
            encoded.clear();
            Ok(encoded)
        });
        if let Err((key, error)) = encoded {
            batch.offer.truncate(start);
            self.holder.table.lock().tokens.settle(partition, None);
            return self.warn(&format!("the value of '{key}' cannot be encoded: {error}"));
        }
        batch.partitions.push(partition);
    }

    /// Repeats an offer until this start of the member has answered. While that is gone, asks the other members.
    async fn deliver(&mut self, batch: &Batch, stream: Stream, epoch: u64) {
        let Self { holder, to, .. } = *self;
        let mut stream = Some(stream);
        let mut delay = MIN_DELAY;
        loop {
            let is_gone = holder.epoch_of(to) != Some(epoch);
            holder.table.lock().tokens.set_orphaned(&batch.partitions, is_gone);
            if is_gone {
                if search::ask(holder, Some(&batch.partitions)).await.is_ok() {
                    return;
                }
            } else {
                let ended =
                    holder.state.wait_for(|view| view.get(to).is_none_or(|it| it.epoch() != epoch));
                let answer = tokio::select! {
                    biased;
                    answer = self.exchange(stream.take(), &batch.offer) => answer,
                    _ = ended => Err(io::Error::other("the member is gone")),
                };
                match answer.as_deref().map(decode_taken) {
                    Ok(Some((taken, problem))) => return self.settle(batch, taken, problem),
                    failure => {
                        debug!(placement = &*holder.name, %to, ?failure, "an offer has no answer")
                    }
                }
            }
            sleep_until(Instant::now() + delay).await;
            delay = (2 * delay).min(MAX_REPEAT_DELAY);
        }
    }

    async fn open(&self) -> io::Result<Stream> {
        let opening = self.holder.protocols.open(self.to, &protocol_name(&self.holder.name));
        opening.await.map_err(io::Error::other)
    }

    async fn exchange(&self, stream: Option<Stream>, offer: &[u8]) -> io::Result<Vec<u8>> {
        let mut stream = match stream {
            Some(stream) => stream,
            None => self.open().await?,
        };
        stream.write_all(offer).await?;
        stream.shutdown().await?;
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer).await?;
        Ok(answer)
    }

    /// Forgets the partitions that were taken, and resumes the others.
    fn settle(&mut self, batch: &Batch, taken: Vec<u32>, problem: &str) {
        if !problem.is_empty() {
            self.warn(&problem.replace(char::is_control, " "));
        }
        let taken = BTreeSet::from_iter(taken);
        // Declared before the lock, so that the program's values are dropped without it.
        let mut forgotten = Vec::new();
        let mut table = self.holder.table.lock();
        for &partition in &batch.partitions {
            let is_taken = taken.contains(&partition);
            table.tokens.settle(partition, is_taken.then_some(self.to));
            forgotten.extend(is_taken.then(|| take(&mut table.keys[partition as usize])));
        }
    }

    fn warn(&mut self, problem: &str) {
        if !std::mem::replace(&mut self.has_warned, true) {
            warn!(placement = &*self.holder.name, owner = %self.to, "keys stay here instead of moving to their owner: {problem}");
        }
    }
}

async fn receive<T: Value>(holder: &Arc<Holder<T>>, mut stream: Stream) -> io::Result<()> {
    let from = stream.peer();
    let mut offer = Vec::new();
    stream.read_to_end(&mut offer).await?;
    let (head, offered) =
        decode_offer(&offer).ok_or_else(|| io::Error::other("it is malformed"))?;
    // An earlier start of this node may have taken the offer, and passed it on.
    if holder.epoch_of(holder.own) != Some(head.receiver_epoch)
        || head.partitions != holder.partitions
    {
        return Err(io::Error::other("it is meant for another start of this node"));
    }
    let mut problem = String::new();
    let mut decoded = BTreeMap::new();
    for Offered { partition, generation, keys } in offered {
        let decode = |(key, value)| {
            let value = without_panic(|| Codec::default().decode::<T>(value));
            Ok((key, value.and_then(|value| Ok(value?)).map_err(|error| (key, error))?))
        };
        match keys.into_iter().map(decode).collect::<Result<Vec<_>, _>>() {
            Ok(keys) => _ = decoded.insert(partition, (generation, keys)),
            Err((key, error)) => {
                problem = format!("it cannot decode the value of '{}': {error}", excerpt(key))
            }
        }
    }
    let (taken, second_copies) = take_over(holder, from, head.id, decoded);
    merge(holder, from, second_copies).await;
    stream.write_all(&encode_taken(&taken, &problem)).await?;
    stream.shutdown().await
}

/// Adds the partitions of an offer. Returns those that are taken, and the values of keys that this member has, too.
fn take_over<T>(
    holder: &Arc<Holder<T>>,
    from: NodeId,
    id: OfferId,
    mut offered: BTreeMap<u32, Decoded<'_, T>>,
) -> (Vec<u32>, Vec<SecondCopy<T>>) {
    let view = holder.state.view();
    let mut second_copies = Vec::new();
    let mut table = holder.table.lock();
    table.tokens.forget_answers(|member| view.get(member).is_some());
    let generations = Vec::from_iter(
        offered.iter().map(|(partition, (generation, _))| (*partition, *generation)),
    );
    let (taken, is_new) = table.tokens.on_offer(from, id, &generations);
    for &partition in taken.iter().filter(|_| is_new) {
        table.stats.received += 1;
        for (key, value) in offered.remove(&partition).unwrap_or_default().1 {
            if table.keys[partition as usize].contains_key(key) {
                table.tokens.enter_held(partition);
                second_copies.push((
                    Lease::of_entered(holder, &mut table, partition, key),
                    key.into(),
                    value,
                ));
            } else {
                table.keys[partition as usize].insert(key.into(), Arc::new(Some(value).into()));
            }
        }
    }
    holder.changed.notify_waiters();
    (taken, second_copies)
}

/// Passes the second copies of keys to the program, each once the handlers of its key have ended.
async fn merge<T>(holder: &Holder<T>, from: NodeId, second_copies: Vec<SecondCopy<T>>) {
    let merge = holder.merge.read().clone();
    let mut count = 0;
    for (lease, key, value) in second_copies {
        let mut own = lease.lock().await;
        let Some(own) = own.as_mut() else {
            *own = Some(value);
            continue;
        };
        count += 1;
        match &merge {
            Some(merge) => without_panic(|| merge(own, value)).unwrap_or_default(),
            None => holder.report(Event::Duplicate { key, value }),
        }
    }
    if count > 0 {
        holder.table.lock().stats.duplicates += count;
        let outcome = if merge.is_some() {
            "merged the copies"
        } else {
            "kept its own copies; set a merge to keep both"
        };
        warn!(placement = &*holder.name, member = %from, keys = count, "two members have held the same keys, and this one has {outcome}");
    }
}

fn protocol_name(placement: &str) -> String {
    format!("rumormill/offers/1/{placement}")
}

/// A batch ends with the partition that fills it, and its keys wait until it is delivered.
const BATCH_BYTES: usize = 1 << 20;
/// The batches that a member sends at a time, and those that it receives. Further senders wait.
pub(crate) const MAX_BATCHES: usize = 32;
/// The partitions that take no calls while one sender waits for their handlers.
const MAX_CLOSING: usize = 16;
/// The waits between passes in which no partition has moved. They double.
const MIN_DELAY: Duration = Duration::from_millis(20);
const MAX_DELAY: Duration = Duration::from_secs(5);
/// The longest wait before an offer is repeated. It is short, since keys are frozen meanwhile.
const MAX_REPEAT_DELAY: Duration = Duration::from_millis(250);
