//! The warnings of an orderly update, of a seed that is down, of members that are out of reach, and of doubtful marks.

use rumormill::{
    Admission, Caller, Node, Preset, Protocol,
    identity::SecretKey,
    testing::{Cluster, Transports},
};
use rumormill_testkit::Warnings;
use tokio::time::{Instant, sleep_until};

use super::{SECOND, warnings::take_false};
use crate::seeds::shifted;

#[tokio::test(start_paused = true)]
async fn an_orderly_update_that_includes_the_seeds_logs_no_warning() {
    let warnings = Warnings::capture();
    let cluster = Cluster::new(shifted(1)).with_transports(Transports::Both);
    let mut nodes = Vec::new();
    for index in 0..6 {
        nodes.push(start(&cluster, index, 0).await);
    }
    sleep_until(Instant::now() + 20 * SECOND).await;
    // The first node had no seed to join.
    take_false(&warnings, None);
    // The nodes keep their keys in the first update, and get new ones in the second.
    for generation in 0..2 {
        for pair in [[0, 1], [2, 3], [4, 5]] {
            tokio::join!(nodes[pair[0]].leave(), nodes[pair[1]].leave());
            for index in pair {
                sleep_until(Instant::now() + 6 * SECOND).await;
                nodes[index] = start(&cluster, index, generation).await;
                nodes[index].ready().await;
            }
        }
    }
    sleep_until(Instant::now() + 150 * SECOND).await;
    assert_eq!(take_false(&warnings, None), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_seeds_are_all_down_warns_of_each_and_guesses_no_cause() {
    let warnings = Warnings::capture();
    let cluster = Cluster::new(shifted(1));
    let _node = start(&cluster, 3, 0).await;
    sleep_until(Instant::now() + 8 * SECOND).await;
    let lines = take_false(&warnings, None);
    for seed in SEEDS {
        assert!(lines.iter().any(|line| line.contains(seed)), "{lines:?}");
    }
    assert!(lines.iter().all(|line| !line.contains("transport")), "{lines:?}");
}

/// Starts a node that publishes and subscribes.
async fn start(cluster: &Cluster, index: usize, generation: u8) -> Node {
    let key = SecretKey::from_bytes(&[10 * generation + index as u8; 32]);
    let builder = cluster.builder(&format!("n{index}"), Admission::Open).unwrap();
    let node = builder.preset(Preset::Lan).identity(key).join_all(SEEDS).start().await.unwrap();
    let topic = node.topic("news").unwrap();
    tokio::spawn(async move {
        let _subscription = topic.subscribe();
        while topic.publish("text").await.is_ok() {
            sleep_until(Instant::now() + SECOND).await;
        }
    });
    node
}

const SEEDS: [&str; 3] = ["mem://n0:1", "mem://n1:1", "mem://n2:1"];

#[tokio::test(start_paused = true)]
async fn a_firewall_before_several_members_is_one_warning_and_a_sum() {
    let warnings = Warnings::capture();
    let mut cluster = Cluster::new(shifted(1));
    for number in 0..12 {
        let name = format!("n{number}");
        cluster.start_with(&name, |node| node.set("gossip.relay", false)).await.unwrap();
    }
    cluster.converged().await;
    for name in ["n1", "n2", "n3"] {
        cluster.network().partition_both("n0", name);
    }
    sleep_until(Instant::now() + 100 * SECOND).await;
    let lines = take_false(&warnings, None);
    let count = |text| lines.iter().filter(|line| line.contains(text)).count();
    // One of each of the four nodes.
    assert_eq!(count("this node cannot reach it"), 4, "{lines:#?}");
    assert_eq!(count("more members have become unreachable count=2"), 1, "{lines:#?}");
}

#[tokio::test(start_paused = true)]
async fn a_mark_that_cannot_be_compared_is_one_warning() {
    let warnings = Warnings::capture();
    let pay = Protocol::bytes("pay/1", (), async |(), caller: Caller, request| {
        if request == "same" {
            return Err(caller.unavailable(request));
        }
        Err(caller.unavailable(std::fmt::Error).to_string().into())
    });
    let mut cluster = Cluster::new(shifted(1));
    let node = cluster.start_with("a", |node| node.serve(pay)).await.unwrap();
    for (request, count) in [("same", 0), ("converted", 1), ("converted", 0)] {
        assert!(!node.call_bytes(node.id(), "pay/1", request).await.unwrap_err().may_have_run());
        let lines = take_false(&warnings, None);
        assert_eq!(lines.len(), count, "{lines:?}");
        assert!(lines.iter().all(|it| it.contains("Call::is_unavailable") && it.contains("pay/1")));
    }
}
