//! Nodes that start together, with or without a running cluster.

use rumormill::testing::{Link, Transports};
use rumormill_testkit::{quick_or_full, rows};

use super::*;
use crate::seeds::shifted;

#[tokio::test(start_paused = true)]
async fn two_joiners_that_meet_each_other_first_take_no_keys_from_the_running_holder() {
    for (round_trip, outage) in [(2, 0), (10, 0), (60, 0), (2, 200), (2, 2000), (60, 3000)] {
        let cluster = Cluster::new(shifted(1));
        let old_node = start(&cluster, "old", &[]).await;
        let old = hold_counters(&old_node);
        add_to_all(&old, 100).await;
        let link = Link { latency: Duration::from_millis(round_trip / 2), ..Link::default() };
        for new in ["a", "b"] {
            cluster.network().set_link("old", new, link);
            cluster.network().set_link(new, "old", link);
        }
        cluster.partition(&["old"]);
        let join_and_add = async |name| {
            let node = start(&cluster, name, &["old", "a", "b"]).await;
            let replies = add_to_all(&hold_counters(&node), 1).await;
            assert!(replies.iter().all(|it| [101, 102].contains(it)), "{outage}: {replies:?}");
            node
        };
        let heal = async {
            pause(Duration::from_millis(outage)).await;
            cluster.heal();
        };
        let _nodes = tokio::join!(biased; heal, join_and_add("a"), join_and_add("b"));
        pause(10 * SECOND).await;
        assert_eq!(add_to_all(&old, 0).await, [102; KEYS], "{round_trip} {outage}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_joined_a_newcomer_knows_the_cluster_when_it_is_synced() {
    for seed in 0..quick_or_full(3, 10) {
        let cluster = Cluster::new(shifted(seed));
        let mut running = vec![start(&cluster, "old", &[]).await];
        for number in 0..4 {
            running.push(start(&cluster, &format!("n{number}"), &["old"]).await);
        }
        pause(10 * SECOND).await;
        cluster.network().partition_both("old", "a");
        let _newcomer = start(&cluster, "a", &["old"]).await;
        let node = start(&cluster, "b", &["a"]).await;
        node.ready().await;
        pause(2 * SECOND).await;
        cluster.network().heal_both("old", "a");
        assert_eq!(size_when_synced(&node).await, 7);
    }
}

#[tokio::test(start_paused = true)]
async fn a_running_cluster_is_found_in_the_time_of_the_join() {
    for transports in [Transports::Stream, Transports::Datagram, Transports::Both] {
        let mut cluster = Cluster::new(shifted(2)).with_transports(transports);
        cluster.network().set_default_link(Link { latency: SECOND / 100, ..Link::default() });
        for name in ["a", "b", "c"] {
            cluster.start(name).await.unwrap();
        }
        cluster.converged().await;
        let began = Instant::now();
        let node = cluster.start("joiner").await.unwrap();
        node.ready().await;
        assert_eq!(node.operator().why_not_ready(), None, "{transports:?}");
        assert!(began.elapsed() <= 5 * SECOND / 50, "five round trips: {:?}", began.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn a_cold_start_is_synced_within_five_seconds_of_its_last_start() {
    let quick = [(1, 0), (3, 0), (3, 1500), (8, 300)];
    for (size, gap) in rows(quick, [(20, 50)]) {
        let names: Vec<_> = (0..size).map(|number| format!("n{number}")).collect();
        let all: Vec<_> = names.iter().map(String::as_str).collect();
        // Each node names all others, the first, or the last.
        for seeds in [&all[..], &all[..1], &all[size - 1..]] {
            let cluster = Cluster::new(shifted(3));
            cluster.network().set_default_link(Link { latency: SECOND / 50, ..Link::default() });
            let mut nodes = Vec::new();
            for name in &all {
                pause(Duration::from_millis(gap)).await;
                nodes.push(start(&cluster, name, seeds).await);
            }
            let began = Instant::now();
            let sizes = join_all(nodes.iter().map(size_when_synced)).await;
            let case = format!("{size} nodes join {}: {:?}", seeds[0], began.elapsed());
            assert_eq!(sizes, vec![size; size], "{case}");
            assert!((4 * SECOND..=5 * SECOND).contains(&began.elapsed()), "{case}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_nodes_of_a_cold_start_are_synced_within_a_round_trip_of_each_other() {
    let cluster = Cluster::new(shifted(6));
    let latency = SECOND / 100;
    cluster.network().set_default_link(Link { latency, ..Link::default() });
    let mut nodes = Vec::new();
    for number in 0..8 {
        nodes.push(start(&cluster, &format!("n{number}"), &["n0"]).await);
        pause(SECOND / 7).await;
    }
    let synced_at = async |node| {
        size_when_synced(node).await;
        Instant::now()
    };
    let times = join_all(nodes.iter().map(synced_at)).await;
    let spread = *times.iter().max().unwrap() - *times.iter().min().unwrap();
    assert!(spread <= 2 * latency, "{spread:?}");
}

#[tokio::test(start_paused = true)]
async fn a_cold_start_ends_as_soon_if_the_seed_starts_minutes_late() {
    for seed in 0..quick_or_full(3, 10) {
        let cluster = Cluster::new(shifted(seed));
        let early = start(&cluster, "early", &["seed"]).await;
        pause(200 * SECOND).await;
        let late = start(&cluster, "seed", &[]).await;
        let began = Instant::now();
        assert_eq!(join_all([&early, &late].map(size_when_synced)).await, [2, 2]);
        assert!(began.elapsed() <= 5 * SECOND, "{:?}", began.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn the_others_found_the_cluster_if_the_oldest_newcomer_loses_power() {
    let mut cluster = Cluster::new(shifted(4));
    let mut nodes = Vec::new();
    for name in ["a", "b", "c"] {
        nodes.push(cluster.start(name).await.unwrap());
        pause(SECOND).await;
    }
    cluster.power_off("a").await;
    assert_eq!(join_all(nodes[1..].iter().map(size_when_synced)).await, [2, 2]);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_reaches_only_its_own_address_founds_no_cluster() {
    let cluster = Cluster::new(shifted(5));
    let _running = start(&cluster, "running", &[]).await;
    cluster.partition(&["running"]);
    let node = start(&cluster, "cut-off", &["running", "cut-off"]).await;
    assert!(timeout(60 * SECOND, node.synced()).await.is_err());
    cluster.heal();
    assert_eq!(size_when_synced(&node).await, 2);
}

#[tokio::test(start_paused = true)]
async fn a_node_in_a_crash_loop_does_not_keep_a_new_cluster_from_serving() {
    use Transports::{Both, Datagram};
    let quick = [(Preset::Lan, Both, 3000), (Preset::Wan, Datagram, 3000)];
    let others =
        [(Preset::Lan, Datagram, 3500), (Preset::Lan, Both, 300), (Preset::Wan, Both, 1500)];
    for (preset, transports, uptime) in rows(quick, others) {
        let cluster = Cluster::new(shifted(7)).with_transports(transports);
        let scheme = if transports == Datagram { "mem+udp" } else { "mem" };
        let start = async |name| {
            let seeds = ["a", "b", "c"].map(|seed| format!("{scheme}://{seed}:1"));
            builder(&cluster, name, &[]).preset(preset).join_all(seeds).start().await.unwrap()
        };
        let healthy = [start("a").await, start("b").await];
        let counters = healthy.each_ref().map(hold_counters);
        let crash_loop = async {
            loop {
                let node = start("c").await;
                pause(Duration::from_millis(uptime)).await;
                node.crash().await;
                pause(SECOND / 10).await;
            }
        };
        let reply = tokio::select! {
            biased;
            reply = counters[0].call("key", Add(1)).timeout(15 * SECOND).into_future() => reply,
            never = crash_loop => never,
        };
        assert!(reply.is_ok(), "{preset:?}, {transports:?}, {uptime} ms: {reply:?}");
    }
}
