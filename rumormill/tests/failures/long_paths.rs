//! An outage of 3 s loses no call and drops no member, at the longest round-trip time for which failures.md promises
//! that with each preset.

use std::time::Duration;

use rumormill::{
    Preset, Protocol,
    testing::{Cluster, Link, Transports},
};
use rumormill_testkit::{quick_or_full, rows};
use tokio::task::JoinSet;

use super::{ECHO, MS, SECOND, pass};
use crate::seeds::shifted;

#[tokio::test(start_paused = true)]
async fn an_outage_of_three_seconds_loses_nothing_at_the_longest_round_trip_of_each_preset() {
    for preset in [Preset::Local, Preset::Lan, Preset::Wan, Preset::Satellite] {
        // Beyond these times, datagrams fail first.
        for transports in rows([Transports::Datagram], [Transports::Stream, Transports::Both]) {
            let round_trip = max_round_trip(preset, transports);
            for seed in 1..=quick_or_full(2, 8) {
                check_outage(preset, round_trip, transports, shifted(seed)).await;
            }
        }
    }
}

fn max_round_trip(preset: Preset, transports: Transports) -> Duration {
    match (preset, transports) {
        (Preset::Local, Transports::Datagram) => 100 * MS,
        (Preset::Local, _) => 150 * MS,
        (Preset::Lan, Transports::Datagram) => 250 * MS,
        (Preset::Lan, _) => 400 * MS,
        _ => 2 * SECOND,
    }
}

async fn check_outage(preset: Preset, round_trip: Duration, transports: Transports, seed: u64) {
    let case = format!("{preset:?} over {transports:?} with the seed {seed}");
    let mut cluster = Cluster::new(seed).with_transports(transports);
    cluster.network().set_default_link(Link { latency: round_trip / 2, ..Link::default() });
    let mut nodes = Vec::new();
    for name in ["a", "b", "c"] {
        let echo = Protocol::bytes(ECHO, (), async |(), _, bytes| Ok(bytes));
        nodes.push(cluster.start_with(name, |node| node.preset(preset).serve(echo)).await.unwrap());
    }
    cluster.converged().await;
    // The outage meets the probes at another moment with each seed.
    pass(10 * SECOND + 137 * MS * (seed % 64) as u32).await;
    let mut calls = JoinSet::new();
    for tenth in 0..150 {
        match tenth {
            20 => cluster.partition(&["c"]),
            50 => cluster.heal(),
            _ => (),
        }
        if tenth % 5 == 0 {
            calls.spawn(nodes[tenth % 2].call_bytes(nodes[2].id(), ECHO, "hello").into_future());
        }
        assert!(nodes.iter().all(|node| node.gossip().live_members().len() == 2), "{case}");
        pass(100 * MS).await;
    }
    for reply in calls.join_all().await {
        assert!(reply.is_ok(), "{case}: {reply:?}");
    }
}
