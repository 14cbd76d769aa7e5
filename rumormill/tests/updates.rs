//! Owners and handlers while members join, drain and restart, with the preset `lan`.
#![cfg(feature = "testing")]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::time::Duration;

use rumormill::{
    Admission, Node, NodeBuilder, Owners, Placement, Preset, Protocol, Readiness, Stream,
    testing::{Cluster, Transports},
};
use rumormill_testkit::rows;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    task::JoinSet,
    time::{Instant, sleep_until, timeout},
};

use crate::seeds::shifted;

const MS: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);
const PARTITIONS: u32 = 512;

#[tokio::test(start_paused = true)]
async fn no_call_fails_while_several_owners_are_replaced_at_a_time() {
    for (apart, settle) in rows([(300 * MS, SECOND)], [(800 * MS, SECOND), (800 * MS, 3 * SECOND)])
    {
        let mut cluster = Cluster::new(shifted(1));
        let caller = cluster.start_with("caller", |node| node.preset(Preset::Lan)).await.unwrap();
        let placement = placement().settle(settle);
        let mut old = Vec::new();
        for number in 0..8 {
            let steps = |node| server(node).set("leave.deadline", format!("{:?}", 5 * settle));
            let node = cluster.start_with(&format!("old{number}"), steps).await.unwrap();
            old.push((node.owners(placement.clone()), node));
        }
        let client = cluster.client("client").await.unwrap();
        let callers = [caller.owners(placement.clone()), client.owners(placement)];
        pause(5 * SECOND).await;
        let load: JoinSet<_> = callers.into_iter().map(call_for_ten_seconds).collect();
        for (number, (_, node)) in old.iter().cloned().enumerate() {
            cluster.start_with(&format!("new{number}"), server).await.unwrap().synced().await;
            tokio::spawn(async move { node.leave().await });
            pause(apart).await;
        }
        assert_eq!(load.join_all().await.concat(), [""; 0], "{apart:?} apart, {settle:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_key_has_two_owners_only_briefly_while_the_cluster_grows() {
    const TICK: Duration = Duration::from_millis(100);
    for ticks_apart in [4, 8, 11] {
        let mut cluster = Cluster::new(shifted(1));
        let nodes = start(&mut cluster, 5).await;
        let mut tables: Vec<_> = nodes.iter().map(|node| node.owners(placement())).collect();
        pause(5 * SECOND).await;
        let mut disputed = [Duration::ZERO; PARTITIONS as usize];
        for tick in 0..80 {
            if tick % ticks_apart == 0 && tables.len() < 10 {
                let node = cluster.start_with(&format!("new{tick}"), server).await.unwrap();
                tables.push(node.owners(placement()));
            }
            pause(TICK).await;
            let mut claims = [0; PARTITIONS as usize];
            for table in &tables {
                table.current().my_partitions().for_each(|at| claims[at as usize] += 1);
            }
            for (time, claims) in disputed.iter_mut().zip(claims) {
                *time = if claims == 1 { Duration::ZERO } else { *time + TICK };
                assert!(*time <= 2 * SECOND, "{claims} owners at {tick}, {ticks_apart} apart");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn each_change_moves_keys_after_settle_and_a_brief_one_moves_none() {
    let mut cluster = Cluster::new(shifted(1));
    let nodes = start(&mut cluster, 4).await;
    let mut owners = nodes[0].owners(placement());
    owners.changed().await;
    for readiness in [Readiness::Draining, Readiness::Ready] {
        nodes[1].state().set_readiness(readiness).unwrap();
        pause(400 * MS).await;
    }
    let start = Instant::now();
    for node in &nodes[1..] {
        node.state().set_readiness(Readiness::Draining).unwrap();
        assert!(timeout(300 * MS, owners.changed()).await.is_err());
    }
    for (tenths, members) in [(10, 3), (13, 2), (16, 1)] {
        let change = timeout(SECOND, owners.changed()).await.unwrap().unwrap();
        assert_eq!(
            (start.elapsed().as_millis() / 100, change.new.members().len()),
            (tenths, members)
        );
    }
}

#[tokio::test(start_paused = true)]
async fn keys_do_not_wait_without_an_owner_for_a_replacement_to_settle() {
    let mut cluster = Cluster::new(shifted(1));
    let nodes = start(&mut cluster, 2).await;
    let mut owners = nodes[0].owners(placement().min_members(2));
    owners.changed().await;
    nodes[1].state().set_readiness(Readiness::Draining).unwrap();
    pause(600 * MS).await;
    cluster.start_with("new", server).await.unwrap();
    assert_eq!(timeout(SECOND, owners.changed()).await.unwrap().unwrap().new.members().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn restarts_within_settle_move_no_key() {
    let mut cluster = Cluster::new(shifted(1));
    let nodes = start(&mut cluster, 5).await;
    let mut owners = nodes[0].owners(placement().settle(12 * SECOND));
    let fingerprint = owners.changed().await.unwrap().new.fingerprint();
    let restarts = async {
        for name in ["n1", "n2", "n3", "n4"] {
            cluster.leave(name).await;
            pause(5 * SECOND).await;
            cluster.start_with(name, server).await.unwrap();
            pause(SECOND).await;
        }
        pause(15 * SECOND).await;
    };
    tokio::select! {
        biased;
        moved = owners.wait_for(|table| table.fingerprint() != fingerprint) => panic!("{moved:?}"),
        () = restarts => (),
    }
}

#[tokio::test(start_paused = true)]
async fn a_new_member_that_leaves_starting_shares_no_key_during_a_long_settle() {
    let mut cluster = Cluster::new(shifted(1));
    let nodes = start(&mut cluster, 3).await;
    let placement = placement().settle(30 * SECOND);
    let starting = |node| server(node).readiness(Readiness::Starting);
    let new = cluster.start_with("new", starting).await.unwrap();
    let tables = [&nodes[0], &new].map(|node| node.owners(placement.clone()));
    pause(SECOND).await;
    new.state().set_readiness(Readiness::Ready).unwrap();
    for (time, members) in [(29 * SECOND, 3), (2 * SECOND, 4)] {
        pause(time).await;
        assert_eq!(tables.each_ref().map(|table| table.current().members().len()), [members; 2]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_restarted_member_claims_its_keys_at_once_if_it_follows_them_once_it_is_ready() {
    let mut cluster = Cluster::new(shifted(1));
    let nodes = start(&mut cluster, 4).await;
    let placement = placement().settle(30 * SECOND);
    let witness = nodes[0].owners(placement.clone());
    let mut tables = Vec::new();
    for name in ["n1", "n2", "n3"] {
        cluster.leave(name).await;
        let starting = |node| server(node).readiness(Readiness::Starting);
        let node = cluster.start_with(name, starting).await.unwrap();
        pause(SECOND).await;
        node.state().set_readiness(Readiness::Ready).unwrap();
        tables.push(node.owners(placement.clone()));
        pause(500 * MS).await;
        for table in &tables {
            assert_eq!(table.current().fingerprint(), witness.current().fingerprint(), "{name}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_that_becomes_ready_gets_its_keys_after_settle_even_at_a_joiner() {
    let mut cluster = Cluster::new(shifted(1));
    let nodes = start(&mut cluster, 2).await;
    nodes[1].state().set_readiness(Readiness::Starting).unwrap();
    let joiner = cluster.start_with("joiner", server).await.unwrap();
    let tables = [&joiner, &nodes[1]].map(|node| node.owners(placement()));
    pause(600 * MS).await;
    nodes[1].state().set_readiness(Readiness::Ready).unwrap();
    for (time, is_owner) in [(950 * MS, false), (250 * MS, true)] {
        pause(time).await;
        for table in &tables {
            assert_eq!(table.current().members().any(|id| id == nodes[1].id()), is_owner);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn handlers_learn_of_a_drain_when_the_keys_have_moved_and_until_it_is_undone() {
    let mut cluster = Cluster::new(shifted(1));
    let nodes = start(&mut cluster, 3).await;
    let client = cluster.client("client").await.unwrap();
    let owners = client.owners(placement());
    let follow = async || owners.open("lobby", "follow/1").await.unwrap();
    let first = follow().await.peer();
    let state = nodes.iter().find(|node| node.id() == first).unwrap().state();
    for _ in 0..2 {
        let mut stream = follow().await;
        assert_eq!(stream.peer(), first);
        state.set_readiness(Readiness::Draining).unwrap();
        pause(300 * MS).await;
        state.set_readiness(Readiness::Ready).unwrap();
        assert!(timeout(5 * SECOND, stream.read_u8()).await.is_err(), "no key has moved");

        state.set_readiness(Readiness::Draining).unwrap();
        timeout(2 * SECOND, stream.read_to_end(&mut Vec::new())).await.unwrap().unwrap();
        assert_ne!(follow().await.peer(), first);
        client.call_bytes(first, "echo/1", "").await.unwrap();
        state.set_readiness(Readiness::Ready).unwrap();
        pause(2 * SECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_with_a_new_key_drops_its_former_self_about_when_the_others_do() {
    for transports in [Transports::Stream, Transports::Both] {
        for (host, downtime) in rows([("n4", 100), ("elsewhere", 100)], [("n4", 0), ("n4", 300)]) {
            let mut cluster = Cluster::new(shifted(1)).with_transports(transports);
            let nodes = start(&mut cluster, 5).await;
            cluster.crash("n4").await;
            pause(downtime * MS).await;
            let builder = server(cluster.builder(host, Admission::Open).unwrap());
            let node = builder.join_all(nodes[0].addresses()).start().await.unwrap();
            let dropped_at = async |node: &Node| {
                node.synced().await;
                node.state().wait_for(|view| view.get(nodes[4].id()).is_none()).await;
                Instant::now()
            };
            let (there, here) = tokio::join!(biased; dropped_at(&nodes[0]), dropped_at(&node));
            let lag = here - there;
            assert!(lag < 1500 * MS, "{lag:?} at {host} after {downtime} ms, {transports:?}");
        }
    }
}

fn placement() -> Placement {
    Placement::new("keys").partitions(PARTITIONS).among("role=server".parse().unwrap())
}

fn server(node: NodeBuilder) -> NodeBuilder {
    let echo = Protocol::bytes("echo/1", (), async |(), _, bytes| Ok(bytes));
    let follow = Protocol::streams("follow/1", (), async |(), mut stream: Stream| {
        stream.draining().await;
        stream.shutdown().await.unwrap_or_default();
    });
    node.preset(Preset::Lan).tag("role", "server").serve(echo).serve(follow)
}

/// Starts servers, and lets them come to rest.
async fn start(cluster: &mut Cluster, count: usize) -> Vec<Node> {
    let mut nodes = Vec::new();
    for number in 0..count {
        nodes.push(cluster.start_with(&format!("n{number}"), server).await.unwrap());
    }
    cluster.converged().await;
    pause(6 * SECOND).await;
    nodes
}

/// Returns the errors.
async fn call_for_ten_seconds(owners: Owners) -> Vec<String> {
    let mut calls = JoinSet::new();
    for key in 0..400_u32 {
        let call = owners.call_bytes(key.to_be_bytes(), "echo/1", "").timeout(500 * MS);
        calls.spawn(call.into_future());
        pause(25 * MS).await;
    }
    let errors = calls.join_all().await.into_iter().filter_map(Result::err);
    errors.map(|error| error.to_string()).collect()
}

async fn pause(duration: Duration) {
    sleep_until(Instant::now() + duration).await;
}
