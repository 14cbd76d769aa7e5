//! Brings each shard to its owners.
//!
//! One rule serves a join, a crash, a drain and the end of a partition: a node sends each shard that it has
//! to each owner whose copy differs, and removes it once all owners have it and the node is none of them.
//! Those owners may see other owners, and hand the same shard back at the same time. `LocalPartitions`
//! makes sure that not both sides delete it.

use std::{collections::BTreeMap, time::Duration};

use rumormill::{Call, Never, Node, NodeId, Protocol, Stream};
use serde::{Deserialize, Serialize};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, copy, sink},
    time::{MissedTickBehavior, interval, timeout},
};

use crate::{CALL_TIMEOUT, Error, Store, shards::Shard};

/// The hashes of some shards. The reply has the numbers of those that differ.
#[derive(Serialize, Deserialize)]
struct Compare(BTreeMap<u32, u64>);

impl Call for Compare {
    const NAME: &str = "kv/compare/1";
    type Reply = Vec<u32>;
    type Error = Never;
}

/// Serves the protocols, and starts a task that ends with the node.
pub(crate) fn start(node: &Node, store: &Store) -> Result<(), Error> {
    node.serve(Protocol::calls(store.clone(), async |store: Store, _, Compare(mut theirs)| {
        theirs.retain(|shard, hash| !store.shards.accept_if_equal(*shard, *hash));
        Ok(theirs.into_keys().collect())
    }))?;
    // A failed stream is reset, so its sender keeps the shards.
    node.serve(Protocol::streams(SHARDS, store.clone(), async |store, stream| {
        drop(receive(store, stream).await)
    }))?;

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
        if !theirs.is_empty() && update(store, owner, theirs.clone()).await.is_ok() {
            theirs.into_keys().for_each(|shard| hand_over.confirm(owner, shard));
        }
    }
    store.shards.lock().finish_hand_over(hand_over, &store.ownership());
}

/// Sends an owner the shards whose hashes differ there, and waits until it has merged them.
async fn update(store: &Store, owner: NodeId, hashes: BTreeMap<u32, u64>) -> Result<(), Error> {
    let differing = store.protocols.call(owner, Compare(hashes)).timeout(CALL_TIMEOUT).await?;
    if differing.is_empty() {
        return Ok(());
    }
    let mut stream = store.protocols.open(owner, SHARDS).timeout(CALL_TIMEOUT).await?;
    for shard in differing {
        // Another round may have removed it meanwhile, and then it is not confirmed.
        let entries = store.shards.lock().get(shard).cloned().ok_or("the shard is gone")?;
        let bytes = postcard::to_allocvec(&(shard, entries))?;
        stream.write_u64(bytes.len() as u64).await?;
        stream.write_all(&bytes).await?;
    }
    stream.write_u64(0).await?;
    stream.shutdown().await?;
    stream.read_u8().await?;
    Ok(())
}

/// Merges shards, each of which follows its length, and acks them all after the length 0.
async fn receive(store: Store, mut stream: Stream) -> Result<(), Error> {
    while let len @ 1.. = stream.read_u64().await? {
        let mut bytes = Vec::new();
        (&mut stream).take(len.min(MAX_SHARD)).read_to_end(&mut bytes).await?;
        let (shard, entries): (u32, Shard) = postcard::from_bytes(&bytes)?;
        // It would have no owners, so this node could never be drained.
        if shard >= crate::SHARDS {
            return Err("there is no such shard".into());
        }
        store.shards.merge(shard, entries).map_err(|_| "this node is drained")?;
    }
    // Reads the end, so that dropping the stream does not reset it.
    copy(&mut stream, &mut sink()).await?;
    stream.write_u8(0).await?;
    Ok(stream.shutdown().await?)
}

const SHARDS: &str = "kv/shards/1";
/// A longer shard is refused, and stays where it is.
const MAX_SHARD: u64 = 1 << 30;
const REPAIR_INTERVAL: Duration = Duration::from_secs(10);
const DRAIN_INTERVAL: Duration = Duration::from_millis(500);
