//! What the members see when a node returns that was cut off from all of them.
#![cfg(feature = "testing")]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::{iter::from_fn, time::Duration};

use rumormill::{
    Preset,
    gossip::{Event, MemberStatus},
    testing::{Cluster, Transports},
};
use rumormill_gossip::Incident;
use rumormill_testkit::rows;
use tokio::time::{Instant, sleep_until};

use crate::seeds::shifted;

const SECOND: Duration = Duration::from_secs(1);

#[tokio::test(start_paused = true)]
async fn a_returning_node_makes_no_member_suspect_another_one() {
    let quick = [(4, 40, Transports::Both), (3, 8, Transports::Stream), (2, 40, Transports::Both)];
    let further = [
        (3, 40, Transports::Both),
        (4, 3, Transports::Stream),
        (4, 24, Transports::Stream),
        (6, 27, Transports::Both),
        (10, 300, Transports::Both),
        (10, 90, Transports::Stream),
    ];
    for (size, seconds, transports) in rows(quick, further) {
        let case = format!("{size} nodes, {seconds} s, {transports:?}");
        let (cluster, healthy) = start(size, transports).await;
        let returning = cluster.node("returning").id();
        let events: Vec<_> = healthy.iter().map(|it| cluster.node(it).gossip().events()).collect();
        cluster.partition(&["returning"]);
        pause(seconds * SECOND).await;
        cluster.heal();
        let healed = Instant::now();
        cluster.converged().await;
        assert!(healed.elapsed() < 15 * SECOND, "{case}: {:?}", healed.elapsed());
        pause(60 * SECOND).await;
        for (name, mut events) in healthy.iter().zip(events) {
            let is_false = |event: &Event| match event {
                Event::Suspected { node, .. } | Event::Failed { node, .. } => *node != returning,
                _ => false,
            };
            assert_eq!(from_fn(|| events.try_recv().ok()).find(is_false), None, "{case}");
            assert_eq!(cluster.node(name).gossip().internals().last_incidents(), [], "{case}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_that_has_died_during_the_outage_of_a_node_stays_failed_there() {
    for seconds in rows([10, 120], [3, 30]) {
        let (mut cluster, healthy) = start(4, Transports::Both).await;
        let dead = cluster.node(&healthy[0]).id();
        let mut events = cluster.node("returning").gossip().events();
        cluster.partition(&["returning"]);
        cluster.power_off(&healthy[0]).await;
        pause(seconds * SECOND).await;
        cluster.heal();
        pause(40 * SECOND).await;
        let of_dead = from_fn(|| events.try_recv().ok()).filter(|it| it.member() == Some(dead));
        let of_dead: Vec<_> = of_dead.collect();
        assert!(
            matches!(of_dead[..], [Event::Suspected { .. }, Event::Failed { .. }]),
            "{seconds} s: {of_dead:?}"
        );
        cluster.converged().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_partition_heals_within_seconds_although_most_helpers_were_beyond_it() {
    for (minority, seconds) in rows([(2, 60)], [(2, 20), (3, 60), (5, 60)]) {
        let (cluster, others) = start(10, Transports::Both).await;
        cluster.partition(&Vec::from_iter(others[..minority].iter().map(String::as_str)));
        pause(seconds * SECOND).await;
        cluster.heal();
        let healed = Instant::now();
        cluster.converged().await;
        eprintln!("{minority} of 10 for {seconds} s: healed after {:?}", healed.elapsed());
        assert!(healed.elapsed() < 10 * SECOND);
    }
}

#[tokio::test(start_paused = true)]
async fn a_joiner_learns_of_the_failures_that_the_last_survivor_has_declared() {
    let (mut cluster, others) = start(3, Transports::Both).await;
    for name in &others {
        cluster.power_off(name).await;
    }
    pause(60 * SECOND).await;
    let joiner = cluster.start_with("joiner", |it| it.preset(Preset::Lan)).await.unwrap();
    pause(60 * SECOND).await;
    let members = joiner.gossip().members();
    assert_eq!(members.iter().filter(|it| it.status() == MemberStatus::Failed).count(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_paused_node_of_two_knows_that_it_was_dropped() {
    let (cluster, _) = start(2, Transports::Both).await;
    cluster.pause("returning");
    pause(30 * SECOND).await;
    cluster.resume("returning");
    pause(30 * SECOND).await;
    let incidents = cluster.node("returning").gossip().internals().last_incidents();
    assert!(matches!(incidents[..], [_, (Incident::Dropped { .. }, _)]), "{incidents:?}");
}

/// Starts the node `returning` and others, whose names it returns.
async fn start(size: usize, transports: Transports) -> (Cluster, Vec<String>) {
    let mut cluster = Cluster::new(shifted(5)).with_transports(transports);
    let others: Vec<_> = (1..size).map(|number| format!("n{number}")).collect();
    for name in others.iter().map(String::as_str).chain(["returning"]) {
        cluster.start_with(name, |builder| builder.preset(Preset::Lan)).await.unwrap();
    }
    cluster.converged().await;
    pause(10 * SECOND).await;
    (cluster, others)
}

async fn pause(time: Duration) {
    sleep_until(Instant::now() + time).await;
}
