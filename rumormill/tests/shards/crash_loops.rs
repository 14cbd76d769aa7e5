//! A holder that crashes again and again keeps no keys of another holder away.

use rumormill::{Admission, Preset, identity::SecretKey, testing::Transports};
use rumormill_testkit::rows;
use tokio::time::timeout;

use super::*;

/// The key with which the holder in the loop starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Key {
    New,
    Same,
}

#[derive(Clone, Copy, Debug)]
struct Case {
    preset: Preset,
    transports: Transports,
    key: Key,
    seed: u64,
}

#[tokio::test(start_paused = true)]
async fn the_keys_of_a_dead_holder_answer_again_while_another_one_is_in_a_crash_loop() {
    let quick =
        [(Preset::Wan, Transports::Both, Key::New), (Preset::Lan, Transports::Datagram, Key::New)];
    let further = [
        (Preset::Lan, Transports::Both, Key::New),
        (Preset::Wan, Transports::Stream, Key::New),
        (Preset::Wan, Transports::Both, Key::Same),
        (Preset::Lan, Transports::Datagram, Key::Same),
    ];
    for (preset, transports, key) in rows(quick, further) {
        for number in 1..=quick_or_full(1, 2) {
            let case = Case { preset, transports, key, seed: seed(number) };
            let cluster = Cluster::new(case.seed).with_transports(transports);
            cluster.network().set_retransmission_backoff(true);
            let (_a, lists) = start_holder(&cluster, case, "a").await;
            let _b = start_holder(&cluster, case, "b").await;
            let (c, _) = start_holder(&cluster, case, "c").await;
            timeout(60 * SECOND, all_answer(&lists)).await.unwrap();
            let crash = async {
                wait(Duration::from_millis(10_000 + case.seed * 311 % 2000)).await;
                c.crash().await;
                // Without the loop, they answer after up to 6 s.
                timeout(12 * SECOND, all_answer(&lists)).await
            };
            tokio::select! {
                biased;
                answered = crash => assert!(answered.is_ok(), "{case:?}"),
                () = crash_again_and_again(&cluster, case) => unreachable!("the loop has no end"),
            }
        }
    }
}

async fn start_holder(cluster: &Cluster, case: Case, name: &str) -> (Node, Lists) {
    let scheme = if case.transports == Transports::Datagram { "mem+udp" } else { "mem" };
    let seeds = ["a", "b", "c"].map(|host| format!("{scheme}://{host}:1"));
    let mut builder =
        cluster.builder(name, Admission::Open).unwrap().preset(case.preset).join_all(seeds);
    if name == "d" && case.key == Key::Same {
        builder = builder.identity(SecretKey::from_bytes(&[4; 32]));
    }
    let node = builder.start().await.unwrap();
    let lists = hold(&node, placement().partitions(256));
    (node, lists)
}

/// Kills a holder about 2 s after each start, and starts it again at its address.
async fn crash_again_and_again(cluster: &Cluster, case: Case) {
    for round in 0..u64::MAX {
        let (node, _lists) = start_holder(cluster, case, "d").await;
        wait(Duration::from_millis(1500 + (case.seed * 131 + round * 377) % 1000)).await;
        node.crash().await;
        wait(Duration::from_millis(100)).await;
    }
}

/// Waits until each of 30 keys has answered a call.
async fn all_answer(lists: &Lists) {
    let answer = |key: String| {
        let lists = lists.clone();
        async move {
            while lists.call(&key, Ask::Read).timeout(SECOND).await.is_err() {
                wait(Duration::from_millis(100)).await;
            }
        }
    };
    keys().take(30).map(answer).collect::<JoinSet<_>>().join_all().await;
}
