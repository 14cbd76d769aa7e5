//! Receives the offers of other members.
//!
//! The receiver reports that it has an offer, and takes it only when the sender then ends its stream. So a sender that
//! has not got that far knows that its keys were not served, even if the receiver fails.

use std::{collections::BTreeMap, io, mem::take, sync::Arc};

use bytes::Bytes;
use rumormill_protocol::{Codec, Protocol, Stream};
use rumormill_transport_api::{NodeId, excerpt};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tracing::debug;

use crate::{
    copies::take_over,
    hand_over::MAX_BATCHES,
    holder::{BoxError, Holder, without_panic},
    shards::Value,
    wire::{Offered, Taken, Version},
};

/// Keeps an offer in the table while its sender may give the keys up.
struct Arrival<'a, T>(&'a Holder<T>, NodeId);

/// Returns a protocol that takes the offers of other members.
pub(crate) fn protocol<T: Value>(holder: &Arc<Holder<T>>, version: Version) -> Protocol {
    let handler = move |holder: Arc<Holder<T>>, stream: Stream| async move {
        if let Err(error) = receive(&holder, version, stream).await {
            debug!(placement = &*holder.name, %error, "an offer has got no answer");
        }
    };
    Protocol::streams(&version.protocol_name(&holder.name), holder.clone(), handler)
        .concurrency(MAX_BATCHES)
}

/// Returns the unsaved keys that were arriving when the node ended without a leave.
pub(crate) fn cut_off<T: Value>(holder: &Holder<T>) -> Vec<(String, T)> {
    let offers = take(&mut holder.table.lock().arriving);
    let offers = offers.values().filter_map(|(version, offer)| version.decode_offer(offer));
    let unsaved = offers.flat_map(|(_, offered)| offered).filter(|offered| !offered.notes.is_saved);
    let keys = unsaved.flat_map(|offered| offered.keys);
    keys.filter_map(|(key, value, _)| Some((key.into(), decode(value).ok()?))).collect()
}

async fn receive<T: Value>(
    holder: &Arc<Holder<T>>,
    version: Version,
    mut stream: Stream,
) -> io::Result<()> {
    let len = stream.read_u64().await?;
    let mut offer = Vec::new();
    (&mut stream).take(len).read_to_end(&mut offer).await?;
    let offer = Bytes::from(offer);
    let (head, offered) =
        version.decode_offer(&offer).ok_or_else(|| io::Error::other("it is malformed"))?;
    // An earlier start of this node may have taken the offer, and passed it on.
    if holder.epoch_of(holder.own) != Some(head.receiver_epoch)
        || head.partitions != holder.partitions
    {
        return Err(io::Error::other("it is meant for another start of this node"));
    }
    let arrival = Arrival::new(holder, stream.peer(), (version, offer.clone()));
    stream.write_u8(0).await?;
    stream.flush().await?;
    if stream.read(&mut [0]).await? > 0 {
        return Err(io::Error::other("it is longer than it has said"));
    }
    drop(arrival);
    let mut problem = String::new();
    let mut decoded = BTreeMap::new();
    let mut without_value = Vec::new();
    let mut rejected = Vec::new();
    for Offered { partition, generation, mut notes, keys: encoded } in offered {
        without_value.extend(notes.unloaded.drain(..).map(|(key, time)| (partition, key, time)));
        let rejected_before = rejected.len();
        let mut keys = Vec::new();
        for (key, value, origin) in encoded {
            match decode(value) {
                // The row may have more than the sender has read of it, so only the time of the timer is kept.
                Ok(value) if notes.is_saved && holder.has_store() => {
                    let table = holder.table.lock();
                    let time = if table.timers.is_some() { table.time_of(&value) } else { Some(0) };
                    without_value.extend(time.map(|time| (partition, key.into(), time)));
                }
                Ok(value) => keys.push((key, value, origin)),
                // A value that the store has can be loaded instead.
                Err(_) if notes.is_saved => without_value.push((partition, key.into(), 0)),
                Err(error) => {
                    problem = format!("it cannot decode the value of '{}': {error}", excerpt(key));
                    rejected.push(key);
                }
            }
        }
        if rejected.len() == rejected_before {
            decoded.insert(partition, Offered { partition, generation, notes, keys });
        }
    }
    let partitions = take_over(holder, stream.peer(), head.id, decoded).await;
    for (partition, key, time) in without_value {
        holder.table.lock().load_for_timer(partition, &key, time);
    }
    stream
        .write_all(&version.encode_taken(&Taken { partitions, rejected, problem: &problem }))
        .await?;
    stream.shutdown().await
}

fn decode<T: Value>(value: &[u8]) -> Result<T, BoxError> {
    Ok(without_panic(|| Codec::default().decode(value))??)
}

impl<'a, T> Arrival<'a, T> {
    fn new(holder: &'a Holder<T>, from: NodeId, offer: (Version, Bytes)) -> Self {
        let mut table = holder.table.lock();
        // A leaving member refuses the offer, so its sender keeps the keys.
        if table.tokens.is_running() {
            table.arriving.insert(from, offer);
        }
        Self(holder, from)
    }
}

impl<T> Drop for Arrival<'_, T> {
    fn drop(&mut self) {
        if !self.0.closed.is_set() {
            self.0.table.lock().arriving.remove(&self.1);
        }
    }
}
