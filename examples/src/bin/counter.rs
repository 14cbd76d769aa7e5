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

struct Client {
    node: Node,
    owners: Owners,
}

impl Client {
    async fn new(node: Node) -> Result<Self, Error> {
        let owners = node.owners(Placement::new("hits").among("role=counter".parse()?));
        owners.wait_for(|owners| owners.members().len() > 0).await.ok_or("the node has left")?;
        Ok(Self { node, owners })
    }

    async fn hit(&self, page: &str) -> Result<u64, Error> {
        let owner = self.owners.current().owner(page).ok_or("no server is ready")?;
        Ok(self.node.call(owner, Hit(page.into())).await?)
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let secret = Secret::generate();
    let builder = || Node::builder("hits", secret.clone()).preset(Preset::Local);
    let first = server(builder()).listen("tcp://127.0.0.1:0").start().await?;
    let client = Client::new(builder().join_all(first.addresses()).start().await?).await?;

    client.hit("/index.html").await?;
    println!("{} hits", client.hit("/index.html").await?);
    client.node.leave().await;
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_page_moves_when_its_server_crashes() -> Result<(), Error> {
    let mut cluster = rumormill::testing::Cluster::new(1);
    for name in ["a", "b", "c"] {
        cluster.start_with(name, server).await?;
    }
    let client = Client::new(cluster.start("client").await?).await?;
    let all = client.owners.wait_for(|owners| owners.members().len() == 3).await.ok_or("left")?;
    assert_eq!(client.hit("/").await?, 1);
    assert_eq!(client.hit("/").await?, 2);

    let view = client.node.state().view();
    let owner = all.owner("/").and_then(|owner| view.get(owner)).ok_or("no owner")?;
    cluster.crash(owner.name()).await;
    client.owners.wait_for(|owners| owners.owner("/") != Some(owner.id())).await;
    assert_eq!(client.hit("/").await?, 1, "the count was in the memory of the old owner");
    Ok(())
}
