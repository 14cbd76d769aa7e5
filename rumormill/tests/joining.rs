//! A node acts for its cluster only after it has found it, or has waited to be found.
#![cfg(all(feature = "testing", feature = "typed"))]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod balancer;
mod errors;
mod first_node;
mod newcomers;
mod remembered;

use std::time::Duration;

use futures_util::future::join_all;
use rumormill::{
    Admission, Call, Never, Node, NodeBuilder, Placement, Preset, shards::Shards, testing::Cluster,
};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep_until, timeout};

#[derive(Serialize, Deserialize)]
struct Add(u64);

impl Call for Add {
    const NAME: &str = "add/1";
    type Reply = u64;
    type Error = Never;
}

/// Returns the builder of a node with a fresh key and the default timings, which joins these hosts.
fn builder(cluster: &Cluster, name: &str, seeds: &[&str]) -> NodeBuilder {
    let builder = cluster.builder(name, Admission::Open).unwrap().preset(Preset::Lan);
    builder.join_all(seeds.iter().map(|seed| format!("mem://{seed}:1")))
}

async fn start(cluster: &Cluster, name: &str, seeds: &[&str]) -> Node {
    builder(cluster, name, seeds).start().await.unwrap()
}

fn hold_counters(node: &Node) -> Shards<u64> {
    let counters = node.shards::<u64>(Placement::new("counters"), async |_| Ok(0)).unwrap();
    let add = async |counter: &mut u64, Add(more)| {
        *counter += more;
        Ok(*counter)
    };
    counters.serve(add).unwrap();
    counters
}

/// Adds to all counters at once, and returns their values.
async fn add_to_all(counters: &Shards<u64>, more: u64) -> Vec<u64> {
    let calls = (0..KEYS).map(|key| counters.call(key.to_string(), Add(more)).into_future());
    join_all(calls).await.into_iter().map(Result::unwrap).collect()
}

/// Returns how many members a node knows when it becomes synced, including itself.
async fn size_when_synced(node: &Node) -> usize {
    timeout(60 * SECOND, node.synced()).await.unwrap();
    node.state().view().len()
}

async fn pause(time: Duration) {
    sleep_until(Instant::now() + time).await;
}

const KEYS: usize = 30;
const SECOND: Duration = Duration::from_secs(1);
