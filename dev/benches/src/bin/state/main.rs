//! The state of members beside chitchat, its cost at rest in virtual time, and the look-up of an owner.
#![expect(clippy::print_stdout, reason = "the program prints its results")]

mod chitchat_cluster;
mod node_cluster;
mod simulated;

use std::{env, time::Duration};

use anyhow::{Context, Result, bail};
use rumormill_benches::statistics::median;
use tokio::{
    runtime::Builder,
    time::{Instant, sleep_until, timeout},
};

use self::{chitchat_cluster::ChitchatCluster, node_cluster::NodeCluster};

fn main() -> Result<()> {
    let args: Vec<_> = env::args().skip(1).collect();
    match &args.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["chitchat"] => {
            Builder::new_multi_thread().enable_all().build()?.block_on(beside_chitchat())
        }
        ["simulated", members] => {
            let runtime = Builder::new_current_thread().enable_all().start_paused(true).build()?;
            runtime.block_on(simulated::run(members.parse()?))
        }
        _ => bail!("usage: state chitchat | state simulated MEMBERS"),
    }
}

/// Runs both clusters side by side on the loopback, each with its defaults. They take turns.
async fn beside_chitchat() -> Result<()> {
    let (mut ours, mut theirs) = (NodeCluster::default(), ChitchatCluster::default());
    for _ in 0..NODES {
        ours.add().await?;
    }
    timeout(TIMEOUT, ours.complete(0)).await.context("the nodes of rumormill lack state")?;
    for _ in 0..NODES {
        theirs.add().await?;
    }
    timeout(TIMEOUT, theirs.complete(0)).await.context("the nodes of chitchat lack state")?;
    pause(SETTLE).await;

    let before = (ours.bytes(), theirs.bytes());
    pause(REST).await;
    let rate = |bytes: u64| bytes as f64 / REST.as_secs_f64() / NODES as f64;
    print_row(
        "at rest, bytes/s of a node",
        vec![(rate(ours.bytes() - before.0), rate(theirs.bytes() - before.1))],
    );

    let mut changes = Vec::new();
    for round in 0..CHANGES {
        let (at, value) = (round * 7, format!("changed in round {round}"));
        changes.push((
            millis(ours.change(at, &value)).await?,
            millis(theirs.change(at, &value)).await?,
        ));
    }
    print_row("all have a change, ms", changes);

    let mut joins = Vec::new();
    for _ in 0..JOINS {
        joins.push((millis(ours.join()).await?, millis(theirs.join()).await?));
    }
    print_row("a joiner has all state, ms", joins);
    Ok(())
}

/// Returns the keys and values of a node.
fn entries(node: usize) -> impl Iterator<Item = (String, String)> {
    (0..KEYS).map(move |key| {
        (
            format!("shard/{key}"),
            format!("{:016x}", (node * KEYS + key).wrapping_mul(0x9e37_79b9_7f4a_7c15)),
        )
    })
}

async fn millis(action: impl Future<Output = Result<()>>) -> Result<f64> {
    let start = Instant::now();
    timeout(TIMEOUT, action).await??;
    Ok(start.elapsed().as_secs_f64() * 1000.0)
}

async fn pause(duration: Duration) {
    sleep_until(Instant::now() + duration).await;
}

/// Prints the medians of both sides, and of their ratios.
fn print_row(what: &str, rounds: Vec<(f64, f64)>) {
    let ours = median(rounds.iter().map(|(ours, _)| *ours));
    let theirs = median(rounds.iter().map(|(_, theirs)| *theirs));
    let ratio = median(rounds.iter().map(|(ours, theirs)| ours / theirs));
    println!("{what}: {ours:.1} against {theirs:.1}, ratio {ratio:.3}");
}

const NODES: usize = 64;
const KEYS: usize = 100;
const CHANGED_KEY: &str = "shard/0";
const CHANGES: usize = 7;
const JOINS: usize = 5;
const SETTLE: Duration = Duration::from_secs(25);
const REST: Duration = Duration::from_secs(30);
const TIMEOUT: Duration = Duration::from_secs(120);
