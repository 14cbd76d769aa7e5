//! Brings each shard to its owners.
//!
//! One rule serves a join, a crash, a drain and the end of a partition: a node offers each shard that it has
//! to each of its owners, and removes it once all owners have it and the node is none of them.
//! Those owners may see other owners, and hand the same shard back at the same time. `LocalPartitions`
//! makes sure that not both sides delete it.

use std::{collections::BTreeMap, time::Duration};

use rumormill::{CallError, ItemSender, Node, Protocol, StreamCall};
use serde::{Deserialize, Serialize};
use tokio::time::{MissedTickBehavior, interval, timeout};

use crate::{CALL_TIMEOUT, Error, Store, shards::Entry};

/// The hashes of some shards. The items are the shards that the owner has, once it has fetched those that
/// differ. Unlike a reply, items have no deadline, so a slow link only delays them.
#[derive(Serialize, Deserialize)]
struct Offer(BTreeMap<u32, u64>);

/// The numbers of some shards. The items are their entries.
#[derive(Serialize, Deserialize)]
struct Fetch(Vec<u32>);

impl StreamCall for Offer {
    const NAME: &str = "kv/offer/1";
    type Item = u32;
    type Error = String;
}

impl StreamCall for Fetch {
    const NAME: &str = "kv/fetch/1";
    type Item = (String, Entry);
    type Error = String;
}

type Served = Result<(), CallError<String>>;

/// Serves the protocols, and starts a task that ends with the node.
pub(crate) fn start(node: &Node, store: &Store) -> Result<(), Error> {
    node.serve(Protocol::stream_calls(store.clone(), take))?;
    node.serve(Protocol::stream_calls(store.clone(), give))?;
    let mut store = store.clone();
    tokio::spawn(async move {
        // A round follows each change of the owners, and the timeout finds writes that a replica has missed.
        while !matches!(timeout(REPAIR_INTERVAL, store.owners.changed()).await, Ok(None)) {
            round(&store).await;
        }
    });
    Ok(())
}

/// Repeats rounds until this node has no shard. From then on it refuses all data.
pub(crate) async fn until_empty(store: &Store) -> Result<(), Error> {
    let mut rounds = interval(DRAIN_INTERVAL);
    rounds.set_missed_tick_behavior(MissedTickBehavior::Delay);
    while !store.shards.lock().close_if_empty() {
        if store.ownership().members().len() == 0 {
            return Err("too few other nodes are ready to take the shards of this one".into());
        }
        rounds.tick().await;
        round(store).await;
    }
    Ok(())
}

async fn round(store: &Store) {
    let mut hand_over = store.shards.lock().begin_hand_over();
    let hashes = store.shards.hashes();
    let ownership = store.ownership();
    for owner in ownership.members().filter(|owner| *owner != store.id) {
        let mut theirs = hashes.clone();
        theirs.retain(|shard, _| ownership.partition_owners(*shard).contains(&owner));
        if !theirs.is_empty()
            && let offer = store.protocols.call_stream(owner, Offer(theirs))
            && let Ok(mut taken) = offer.timeout(CALL_TIMEOUT).await
        {
            while let Some(Ok(shard)) = taken.next().await {
                hand_over.confirm(owner, shard);
            }
        }
    }
    store.shards.lock().finish_hand_over(hand_over, &store.ownership());
}

async fn take(store: Store, Offer(hashes): Offer, taken: ItemSender<u32>) -> Served {
    let mut differing = hashes.clone();
    differing.retain(|shard, hash| !store.shards.accept_if_equal(*shard, *hash));
    if !differing.is_empty() {
        let fetch = Fetch(differing.into_keys().collect());
        let mut entries = store.protocols.call_stream(taken.peer(), fetch).await?;
        while let Some((key, entry)) = entries.next().await.transpose()? {
            let merged = store.shards.merge(store.shard(&key), key, entry);
            merged.map_err(|_| CallError::Failed("the owner is drained".to_owned()))?;
        }
    }
    for shard in hashes.keys() {
        taken.send(shard).await?;
    }
    Ok(())
}

async fn give(store: Store, Fetch(shards): Fetch, entries: ItemSender<(String, Entry)>) -> Served {
    for shard in shards {
        // Another round may have removed it meanwhile, and then it is not confirmed.
        let shard = store.shards.lock().get(shard).cloned();
        for entry in shard.ok_or_else(|| CallError::Failed("the shard is gone".to_owned()))? {
            entries.send(&entry).await?;
        }
    }
    Ok(())
}

const REPAIR_INTERVAL: Duration = Duration::from_secs(10);
const DRAIN_INTERVAL: Duration = Duration::from_millis(500);
