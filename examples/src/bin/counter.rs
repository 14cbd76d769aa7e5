//! A service that counts hits by page, with each counter at one of the servers. docs/guide/tutorial.md
//! explains it step by step.
//!
//! `cargo run -q -p rumormill-examples --bin counter`
#![expect(clippy::print_stdout, reason = "an example prints what happens")]

use std::{collections::BTreeMap, sync::Arc};

use rumormill::{
    Call, Caller, Never, Node, NodeBuilder, Owners, Placement, Preset, Protocol, Secret,
};
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;

type Error = Box<dyn std::error::Error>;

/// Counts a hit of a page. The reply is the new count.
#[derive(Serialize, Deserialize)]
struct Hit(String);

impl Call for Hit {
    const NAME: &str = "hits/1";
    type Reply = u64;
    type Error = Never;
}

type Counts = Arc<Mutex<BTreeMap<String, u64>>>;

async fn count(counts: Counts, _caller: Caller, Hit(page): Hit) -> Result<u64, Never> {
    let mut counts = counts.lock().await;
    let count = counts.entry(page).or_default();
    *count += 1;
    Ok(*count)
}

fn server(node: NodeBuilder) -> NodeBuilder {
    node.tag("role", "counter").serve(Protocol::calls(Counts::default(), count))
}

fn counters(node: &Node) -> Result<Owners, Error> {
    Ok(node.owners(Placement::new("hits").among("role=counter".parse()?)))
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let secret = Secret::generate();
    let builder = || Node::builder("hits", secret.clone()).preset(Preset::Local);
    let first = server(builder()).listen("tcp://127.0.0.1:0").start().await?;
    let caller = builder().join_all(first.addresses()).start().await?;
    let counters = counters(&caller)?;

    counters.call("/", Hit("/".into())).await?;
    println!("{} hits", counters.call("/", Hit("/".into())).await?);
    caller.leave().await;
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_page_moves_when_its_server_crashes() -> Result<(), Error> {
    let mut cluster = rumormill::testing::Cluster::new(1);
    for name in ["a", "b", "c"] {
        cluster.start_with(name, server).await?;
    }
    let caller = cluster.start("caller").await?;
    let counters = counters(&caller)?;
    let hit = || counters.call("/", Hit("/".into()));
    let all = counters.wait_for(|owners| owners.members().len() == 3).await.ok_or("left")?;
    assert_eq!(hit().await?, 1);
    assert_eq!(hit().await?, 2);

    let view = caller.state().view();
    let owner = all.owner("/").and_then(|owner| view.get(owner)).ok_or("no owner")?;
    cluster.crash(owner.name()).await;
    counters.wait_for(|owners| owners.owner("/") != Some(owner.id())).await;
    assert_eq!(hit().await?, 1, "the count was in the memory of the old owner");
    Ok(())
}
