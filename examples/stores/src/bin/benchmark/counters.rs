//! The service that is measured: counters at two holders, and a third node that calls them.

use std::time::{Duration, SystemTime};

use rumormill::{
    Call, Never, Node, Placement, Secret,
    shards::{Entry, Postgres, ShardClient},
};
use serde::{Deserialize, Serialize};
use sqlx::{PgPool, postgres::PgPoolOptions};
use tokio::{task::JoinSet, time::timeout};

use crate::Result;

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Counter {
    pub(crate) count: i64,
    pub(crate) resets_at: Option<SystemTime>,
}

/// Adds one, and sets the timer.
#[derive(Serialize, Deserialize)]
pub(crate) struct Increment(pub(crate) Option<SystemTime>);

impl Call for Increment {
    const NAME: &str = "increment/1";
    type Reply = i64;
    type Error = Never;
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Read;

impl Call for Read {
    const NAME: &str = "read/1";
    type Reply = i64;
    type Error = Never;
}

pub(crate) struct Cluster {
    pub(crate) counters: ShardClient,
    _nodes: Vec<Node>,
}

impl Cluster {
    pub(crate) async fn start(url: &str, table: &str) -> Result<Self> {
        let secret = Secret::generate();
        let builder = || Node::builder("bench", secret.clone()).listen("tcp://127.0.0.1:0");
        let caller = builder().start().await?;
        let mut nodes = vec![caller.clone()];
        for _ in 0..HOLDERS {
            let node = builder().join_all(caller.addresses()).start().await?;
            hold(&node, Postgres::new(pool(url, CONNECTIONS / HOLDERS).await?, table).await?)?;
            nodes.push(node);
        }
        let owners = caller.owners(placement().among("shards/counters".parse()?));
        timeout(TIMEOUT, owners.wait_for(|owners| owners.members().len() == HOLDERS as usize))
            .await?;
        Ok(Self { counters: caller.shard_client(placement())?, _nodes: nodes })
    }

    /// Increments each of so many keys once.
    pub(crate) async fn fill(&self, keys: usize, resets_at: Option<SystemTime>) -> Result<()> {
        let mut calls = JoinSet::new();
        for key in 0..keys {
            let call = self.counters.call(key.to_string(), Increment(resets_at));
            calls.spawn(call.timeout(TIMEOUT).into_future());
            if calls.len() == CALLERS {
                calls.join_next().await.transpose()?.transpose()?;
            }
        }
        calls.join_all().await.into_iter().try_for_each(|reply| Ok(reply.map(drop)?))
    }
}

/// The test before each use would add a round trip to each plain `SELECT`, and so favour the shards.
pub(crate) async fn pool(url: &str, size: u32) -> sqlx::Result<PgPool> {
    PgPoolOptions::new().max_connections(size).test_before_acquire(false).connect(url).await
}

fn hold(node: &Node, store: Postgres) -> Result<()> {
    let counters = node.stored_shards::<Counter>(placement(), store)?;
    let reset = async |mut counter: Entry<Counter>| *counter = Counter::default();
    counters.timer(|counter| counter.resets_at, reset)?;
    counters.serve(async |counter: &mut Counter, Increment(resets_at)| {
        counter.count += 1;
        counter.resets_at = resets_at;
        Ok(counter.count)
    })?;
    Ok(counters.serve_entry(async |counter, Read| Ok(counter.count))?)
}

fn placement() -> Placement {
    Placement::new("counters")
}

pub(crate) const CALLERS: usize = 64;
/// Of all holders together, and of the usual code.
pub(crate) const CONNECTIONS: u32 = 20;
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);
const HOLDERS: u32 = 2;
