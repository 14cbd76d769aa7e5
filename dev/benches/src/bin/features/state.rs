//! The state of members and shared values, beside calls that carry the same data.

use std::{cell::Cell, collections::BTreeMap};

use bytes::Bytes;
use futures_util::future::try_join_all;
use rumormill::{Node, NodeBuilder, Protocol, Secret, state::Merge};
use rumormill_benches::Outcome;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout};

use crate::{Bench, JOIN_TIMEOUT, LARGE, LOOPBACK};

/// The latest version of each writer.
#[derive(Clone, Default, Serialize, Deserialize)]
struct Versions(BTreeMap<usize, u64>);

impl Merge for Versions {
    fn merge(&mut self, mut other: Self) -> bool {
        other.0.retain(|writer, version| self.0.get(writer) < Some(version));
        let has_changed = !other.0.is_empty();
        self.0.extend(other.0);
        has_changed
    }
}

impl Bench {
    /// Times a node from its start until it has the states of all members, or has fetched as many bytes.
    pub(crate) async fn time_joiner(&self) -> Outcome {
        let megabytes = if self.time.is_zero() { 1 } else { MEGABYTES_PER_HOLDER };
        let secret = Secret::generate();
        let builder = || {
            let fetch = async |reply: Bytes, _, _| Ok(reply);
            Node::builder("bench", secret.clone())
                .listen(LOOPBACK)
                .set("state.max_size", "32MiB")
                .set("state.max_total", "256MiB")
                .serve(Protocol::bytes("fetch/1", Bytes::from(vec![7; LARGE]), fetch))
        };
        let holders = self.start_cluster(HOLDERS, builder).await?;
        for holder in &holders {
            holder.state().update(|edit| {
                for key in 0..megabytes * LARGE / VALUE.len() {
                    edit.set(&key.to_string(), VALUE);
                }
            })?;
        }
        let join = || builder().join_all(holders[0].addresses());
        let sync = async |joiner: &Node| Ok(timeout(JOIN_TIMEOUT, joiner.state().synced()).await?);
        let fetch = async |joiner: &Node| {
            timeout(JOIN_TIMEOUT, joiner.wait_for_members(|all| all.len() >= HOLDERS)).await?;
            let mut replies = Vec::new();
            for _ in 0..megabytes {
                let call =
                    |holder: &Node| joiner.call_bytes(holder.id(), "fetch/1", []).into_future();
                replies.push(try_join_all(holders.iter().map(call)).await?);
            }
            Ok(())
        };
        let case = format!("a joiner gets {} MB of state", HOLDERS * megabytes);
        self.compare_times(
            [&case, "a join and calls of 1 MB"],
            async || time_from_start(join(), &sync).await,
            async || time_from_start(join(), &fetch).await,
        )
        .await
    }

    /// Times one change by each writer, until all writers have all changes.
    pub(crate) async fn time_writers(&self) -> Outcome {
        let secret = Secret::generate();
        let builder = || Node::builder("bench", secret.clone()).listen(LOOPBACK);
        let writers = self.start_cluster(WRITERS, builder).await?;
        let values = writers.iter().map(|writer| writer.state().shared::<Versions>("versions/1"));
        let values = values.collect::<Result<Vec<_>, _>>()?;
        let last_version = Cell::new(0);
        let merge = async || {
            let version = last_version.get() + 1;
            last_version.set(version);
            for (writer, value) in values.iter().enumerate() {
                value.merge(Versions([(writer, version)].into()))?;
            }
            let has_all = |value: &Versions| {
                value.0.values().filter(|known| **known == version).count() == WRITERS
            };
            for value in &values {
                timeout(JOIN_TIMEOUT, value.subscribe().wait_for(has_all)).await??;
            }
            Ok(())
        };
        let call = async || {
            let calls = writers.iter().flat_map(|from| {
                let others = writers.iter().filter(|to| to.id() != from.id());
                others.map(|to| from.call_bytes(to.id(), "sink/1", [7; 16]).into_future())
            });
            Ok(try_join_all(calls).await.map(drop)?)
        };
        let case = format!("{WRITERS} members change one shared value");
        self.compare([&case, "each calls all others"], merge, call).await
    }

    async fn start_cluster(
        &self,
        size: usize,
        builder: impl Fn() -> NodeBuilder,
    ) -> Outcome<Vec<Node>> {
        let mut nodes = vec![self.start_server(builder()).await?];
        while nodes.len() < size {
            nodes.push(self.start_server(builder().join_all(nodes[0].addresses())).await?);
        }
        for node in &nodes {
            timeout(JOIN_TIMEOUT, node.wait_for_members(|others| others.len() == size - 1)).await?;
        }
        Ok(nodes)
    }
}

/// Returns the microseconds from the start of a node to the end of its work. Its leave is not timed.
async fn time_from_start(
    builder: NodeBuilder,
    work: impl AsyncFn(&Node) -> Outcome,
) -> Outcome<f64> {
    let began = Instant::now();
    let node = builder.start().await?;
    work(&node).await?;
    let elapsed = began.elapsed();
    node.leave().await;
    Ok(elapsed.as_secs_f64() * 1e6)
}

const HOLDERS: usize = 4;
const MEGABYTES_PER_HOLDER: usize = 25;
const VALUE: &[u8] = &[7; 1000];
const WRITERS: usize = 16;
