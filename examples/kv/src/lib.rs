//! A sharded, replicated key-value store in memory.
//!
//! Each key has three owners. A write is acknowledged once two of them have it, and a read takes the newer
//! value of two. The write with the latest timestamp wins, as in Cassandra.
//!
//! Joins and drains lose no acknowledged write. One is lost only if two nodes that have it crash, or leave
//! without a drain.
//!
//! **It is not linearizable.** Both sides of a partition accept writes, a read can be stale while shards
//! move, and of two writes that are closer than the error of the clocks the earlier one can win.

mod hand_over;
mod shards;

use std::{sync::Arc, time::Duration};

use rumormill::{
    Call, Node, NodeId, Owners, Placement, Protocol, Readiness, endpoint::Clock,
    protocol::Protocols, state::Ownership,
};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use self::shards::{Drained, Entry, Shards};

/// The error of the store's start and leave.
pub type Error = Box<dyn std::error::Error + Send + Sync>;

/// One node's part of the store, and a client of all parts. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Store {
    id: NodeId,
    clock: Clock,
    protocols: Protocols,
    owners: Owners,
    shards: Arc<Shards>,
}

/// Too few owners of the key have replied. A write may still take effect.
#[derive(Debug)]
pub struct Unavailable(pub String);

#[derive(Serialize, Deserialize)]
struct Read(String);

#[derive(Serialize, Deserialize)]
struct Write(String, Entry);

impl Call for Read {
    const NAME: &str = "kv/read/1";
    type Reply = Option<Entry>;
    type Error = Drained;
}

impl Call for Write {
    const NAME: &str = "kv/write/1";
    type Reply = ();
    type Error = Drained;
}

impl Store {
    /// Serves the store on a node, and makes the node ready. Start the node with [`Readiness::Starting`],
    /// so that it owns no shard before. A node that restarts with its name gets the same shards, so names
    /// have to be unique or empty.
    ///
    /// # Errors
    /// The node has left, or has a store already.
    pub fn start(node: &Node) -> Result<Self, Error> {
        let placement =
            Placement::new("kv").partitions(SHARDS).replicas(REPLICAS).spread_by("zone");
        let store = Self {
            id: node.id(),
            clock: node.clock(),
            protocols: node.protocols().clone(),
            owners: node.owners(placement.one_per_name().min_members(QUORUM)),
            shards: Arc::default(),
        };
        node.serve(Protocol::calls(store.clone(), async |store: Self, _, Read(key)| {
            store.shards.get(store.shard(&key), &key)
        }))?;
        node.serve(Protocol::calls(store.clone(), async |store: Self, _, Write(key, entry)| {
            store.shards.merge(store.shard(&key), key, entry)
        }))?;
        hand_over::start(node, &store)?;
        node.state().set_readiness(Readiness::Ready)?;
        Ok(store)
    }

    /// Returns the value of a key.
    ///
    /// # Errors
    /// [`Unavailable`].
    pub async fn get(&self, key: &str) -> Result<Option<Vec<u8>>, Unavailable> {
        let replies = self.quorum(key, Read(key.into())).await?;
        Ok(replies.into_iter().flatten().max().and_then(|entry| entry.value))
    }

    /// Sets the value of a key, or deletes it with `None`.
    ///
    /// # Errors
    /// [`Unavailable`].
    pub async fn put(&self, key: &str, value: Option<Vec<u8>>) -> Result<(), Unavailable> {
        let entry = Entry { nanos: self.clock.unix_nanos(), value };
        self.quorum(key, Write(key.into(), entry)).await.map(drop)
    }

    /// Returns this node's own copy of a value.
    pub fn local(&self, key: &str) -> Option<Vec<u8>> {
        self.shards.get(self.shard(key), key).ok()??.value
    }

    /// The owners of all keys, as this node sees them.
    pub fn ownership(&self) -> Ownership {
        self.owners.current()
    }

    /// Gives all shards to their next owners. The node can then leave without a loss.
    ///
    /// # Errors
    /// The node has left, fewer than two other nodes are ready, or it has not handed all shards over within
    /// a minute. It keeps the remaining ones, and the call can be repeated.
    pub async fn drain(&self, node: &Node) -> Result<(), Error> {
        node.state().set_readiness(Readiness::Draining)?;
        let draining = async {
            self.owners.wait_for(|owners| owners.members().all(|owner| owner != self.id)).await;
            hand_over::until_empty(self).await
        };
        timeout(DRAIN_TIMEOUT, draining).await?
    }

    async fn quorum<C: Call<Error = Drained>>(
        &self,
        key: &str,
        call: C,
    ) -> Result<Vec<C::Reply>, Unavailable> {
        let owners = self.ownership().owners(key).to_vec();
        match self.protocols.query(owners, call).timeout(CALL_TIMEOUT).first(QUORUM).await {
            Ok(replies) => Ok(replies.into_iter().map(|(_, reply)| reply).collect()),
            Err(error) => Err(Unavailable(error.to_string())),
        }
    }

    fn shard(&self, key: &str) -> u32 {
        self.ownership().partition(key)
    }
}

const SHARDS: u32 = 256;
const REPLICAS: usize = 3;
const QUORUM: usize = 2;
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
const DRAIN_TIMEOUT: Duration = Duration::from_secs(60);
