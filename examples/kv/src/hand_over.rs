//! Brings each shard to its owners.
//!
//! One rule serves a join, a crash, a drain and the end of a partition: a node sends each shard that it has
//! to each owner whose copy differs, and removes it once all owners have it and the node is none of them.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use rumormill::{Call, Never, Node, NodeId, Protocol, Stream};
use serde::{Deserialize, Serialize};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::{interval, timeout},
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
        let ours = store.shards.hashes();
        theirs.retain(|shard, hash| ours.get(shard) != Some(hash));
        Ok(theirs.into_keys().collect())
    }))?;
    // A failed stream is reset, so its sender keeps the shard.
    node.serve(Protocol::streams(SHARD, store.clone(), async |store, stream| {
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

/// Repeats rounds until this node has no shard, or no other node could take one.
pub(crate) async fn until_empty(store: &Store) {
    let mut rounds = interval(DRAIN_INTERVAL);
    while !store.shards.hashes().is_empty() && store.ownership().members().len() > 0 {
        rounds.tick().await;
        round(store).await;
    }
}

async fn round(store: &Store) {
    let (ownership, hashes, mut failed) =
        (store.ownership(), store.shards.hashes(), BTreeSet::new());
    for owner in ownership.members().filter(|owner| *owner != store.id) {
        let mut theirs = hashes.clone();
        theirs.retain(|shard, _| ownership.partition_owners(*shard).contains(&owner));
        if !theirs.is_empty() && update(store, owner, theirs).await.is_err() {
            failed.insert(owner);
        }
    }
    for (shard, hash) in hashes {
        let owners = ownership.partition_owners(shard);
        let has_it = |owner: &NodeId| *owner != store.id && !failed.contains(owner);
        if !owners.is_empty() && owners.iter().all(has_it) {
            store.shards.remove(shard, hash);
        }
    }
}

/// Sends an owner the shards whose hashes differ there, and waits until it has merged them.
async fn update(store: &Store, owner: NodeId, hashes: BTreeMap<u32, u64>) -> Result<(), Error> {
    for shard in store.protocols.call(owner, Compare(hashes)).timeout(CALL_TIMEOUT).await? {
        let mut stream = store.protocols.open(owner, SHARD).timeout(CALL_TIMEOUT).await?;
        stream.write_all(&postcard::to_allocvec(&(shard, store.shards.copy(shard)))?).await?;
        stream.shutdown().await?;
        stream.read_u8().await?;
    }
    Ok(())
}

async fn receive(store: Store, mut stream: Stream) -> Result<(), Error> {
    let mut bytes = Vec::new();
    (&mut stream).take(MAX_SHARD).read_to_end(&mut bytes).await?;
    let (shard, entries): (u32, Shard) = postcard::from_bytes(&bytes)?;
    store.shards.merge(shard, entries);
    stream.write_u8(0).await?;
    Ok(stream.shutdown().await?)
}

const SHARD: &str = "kv/shard/1";
/// A longer shard is refused, and stays where it is.
const MAX_SHARD: u64 = 1 << 30;
const REPAIR_INTERVAL: Duration = Duration::from_secs(10);
const DRAIN_INTERVAL: Duration = Duration::from_millis(500);
