//! A day of 20 to 40 nodes, on which one pauses again and again, and then loses its path to another.

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use rumormill::{
    Preset, Protocol,
    testing::{Cluster, Transports},
};
use tokio::task::JoinSet;

use super::{MS, SECOND, pause, seeds};

const ECHO: &str = "echo/1";

#[tokio::test(start_paused = true)]
async fn pauses_cost_no_call_when_a_path_is_lost_afterwards() {
    for seed in seeds() {
        run(seed).await;
    }
}

async fn run(seed: u64) {
    let rng = &mut StdRng::seed_from_u64(seed);
    let transports = *[Transports::Stream, Transports::Both].choose(rng).unwrap();
    let mut cluster = Cluster::new(seed).with_transports(transports);
    let mut nodes = Vec::new();
    for number in 0..rng.random_range(20..=40) {
        let name = format!("n{number}");
        let echo = Protocol::bytes(ECHO, (), async |(), _, bytes| Ok(bytes));
        nodes.push(
            cluster.start_with(&name, |node| node.preset(Preset::Lan).serve(echo)).await.unwrap(),
        );
        pause(50 * MS).await;
    }
    pause(25 * SECOND).await;
    let [caller, server] = nodes.sample_array(rng).unwrap();
    let call = || caller.call_bytes(server.id(), ECHO, "x").timeout(5 * SECOND).into_future();
    if rng.random_bool(0.7) {
        call().await.unwrap();
    }

    let paused = if rng.random_bool(0.7) { caller.name() } else { server.name() };
    // Pauses in quick succession count as starvation, which must not delay calls either.
    let between = if seed.is_multiple_of(2) { 500 * MS } else { rng.random_range(2..9) * SECOND };
    for _ in 0..rng.random_range(3..=5) {
        pause(between).await;
        cluster.pause(&paused);
        pause(rng.random_range(1000..2000) * MS).await;
        cluster.resume(&paused);
    }
    pause(SECOND).await;

    cluster.network().partition_both(&caller.name(), &server.name());
    let mut calls = JoinSet::new();
    for _ in 0..50 {
        calls.spawn(call());
        pause(200 * MS).await;
    }
    let failed = calls.join_all().await.iter().filter(|result| result.is_err()).count();
    assert_eq!(failed, 0, "SEED={seed}");
    for node in &nodes {
        assert_eq!(node.gossip().live_members().len(), nodes.len() - 1, "SEED={seed}");
        assert_eq!(node.gossip().internals().incidents().drops, 0, "SEED={seed}");
    }
}
