//! A service that counts hits by page, with the counters in shards. docs/guide/tutorial.md explains
//! it step by step.
//!
//! `cargo run -q -p rumormill-examples --bin counter`
#![expect(clippy::print_stdout, reason = "an example prints what happens")]

use rumormill::{Call, Never, Node, Placement, Preset, Secret, Shards};
use serde::{Deserialize, Serialize};

type Error = Box<dyn std::error::Error>;

/// Counts a hit of a page. The reply is the new count.
#[derive(Serialize, Deserialize)]
struct Hit;

impl Call for Hit {
    const NAME: &str = "hit/1";
    type Reply = u64;
    type Error = Never;
}

fn placement() -> Placement {
    Placement::new("counters")
}

fn serve_counters(node: &Node) -> Result<Shards<u64>, Error> {
    let counters = node.shards(placement(), async |_page| Ok(0))?;
    counters.serve(async |count: &mut u64, Hit| {
        *count += 1;
        Ok(*count)
    })?;
    Ok(counters)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Error> {
    let secret = Secret::generate();
    let builder = || Node::builder("hits", secret.clone()).preset(Preset::Local);
    let server = builder().listen("tcp://127.0.0.1:0").start().await?;
    serve_counters(&server)?;

    let caller = builder().join_all(server.addresses()).start().await?;
    caller.synced().await;
    let counters = caller.shard_client(placement())?;
    counters.call("/home", Hit).await?;
    println!("{} hits", counters.call("/home", Hit).await?);
    caller.leave().await;
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_count_survives_the_replacement_of_its_server() -> Result<(), Error> {
    let mut cluster = rumormill::testing::Cluster::new(1);
    serve_counters(&cluster.start("old").await?)?;
    let counters = cluster.start("caller").await?.shard_client(placement())?;
    cluster.converged().await;
    assert_eq!(counters.call("/home", Hit).await?, 1);

    serve_counters(&cluster.start("new").await?)?;
    cluster.converged().await;
    cluster.leave("old").await;
    assert_eq!(counters.call("/home", Hit).await?, 2);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_crash_loses_a_count_that_was_not_saved() -> Result<(), Error> {
    let mut cluster = rumormill::testing::Cluster::new(1);
    serve_counters(&cluster.start("old").await?)?;
    let counters = cluster.start("caller").await?.shard_client(placement())?;
    cluster.converged().await;
    assert_eq!(counters.call("/home", Hit).await?, 1);

    cluster.crash("old").await;
    serve_counters(&cluster.start("new").await?)?;
    cluster.converged().await;
    assert_eq!(counters.call("/home", Hit).await?, 1, "the count starts again");
    Ok(())
}
