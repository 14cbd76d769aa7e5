//! What operators and tests see of shards.

use rumormill::{Preset, protocol::Metadata};

use super::*;
use crate::shards::rooms::{Arm, World};

#[tokio::test(start_paused = true)]
async fn metrics_have_the_times_of_loads_saves_and_timers_and_the_cancelled_handlers() {
    let mut cluster = Cluster::new(seed(1));
    let world = World::with_store(true);
    let rooms = world.start(&mut cluster, "a").await;
    cluster.converged().await;
    world.facts().save_time = 2 * SECOND;
    // The timer waits for the save of its own time.
    rooms.call("k", Arm(500)).await.unwrap();
    wait(5 * SECOND).await;
    rooms.call("k", Ask::Wait(5)).timeout(SECOND).await.unwrap_err();
    wait(SECOND).await;
    let page = cluster.node("a").prometheus();
    for (name, value) in [
        ("load_seconds_count", "1"),
        ("save_seconds_count", "2"),
        ("save_seconds_sum", "4"),
        ("timer_delay_seconds_sum", "1.5"),
        ("handlers_cancelled_total", "1"),
    ] {
        let line = format!("rumormill_shard_{name}{{placement=\"lists\"}} {value}");
        assert!(page.contains(&line), "{line} is not in {page}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_caller_counts_each_call_once_with_its_true_result() {
    let node = Cluster::new(seed(1)).start("a").await.unwrap();
    let load = async |key: String| if key == "down" { Err("down".into()) } else { Ok(0) };
    let counters = node.shards::<usize>(placement(), load).unwrap();
    counters.serve(async |_: &mut usize, Push(_)| Ok(0)).unwrap();
    // The first call takes several attempts, since its token has to be made.
    counters.call("up", Push(0)).await.unwrap();
    counters.call("down", Push(0)).await.unwrap_err();
    node.state().set_readiness(Readiness::Draining).unwrap();
    wait(5 * SECOND).await;
    counters.call("up", Push(0)).await.unwrap_err();
    let called = &node.protocols().stats().called["push/1@lists"];
    let errors = [(ErrorKind::NoMember, 1), (ErrorKind::Unavailable, 1)].into();
    assert_eq!((called.ok, &called.errors), (1, &errors));
}

#[tokio::test(start_paused = true)]
async fn a_spawned_call_keeps_its_trace() {
    tokio::task_local!(static TRACE: &'static str);
    let inject = |metadata: &mut Metadata| _ = TRACE.try_with(|it| metadata.insert("trace", it));
    let node = Cluster::new(seed(1)).start_with("a", |node| node.propagator(inject)).await.unwrap();
    let counters = node.shards::<u8>(placement(), async |_key| Ok(0)).unwrap();
    let trace_len = async |entry: Entry<u8>, Push(_)| {
        Ok(entry.caller().unwrap().metadata().get("trace").map_or(0, str::len))
    };
    counters.serve_entry(trace_len).unwrap();
    let call = TRACE.sync_scope("abc", || tokio::spawn(counters.call("k", Push(0)).into_future()));
    assert_eq!(call.await.unwrap(), Ok(3));
}

#[tokio::test(start_paused = true)]
async fn a_cluster_has_converged_when_each_partition_is_at_its_owner() {
    let mut cluster = Cluster::new(seed(1));
    let mut holders = Vec::new();
    let assert_settled = |cluster: &Cluster, holders: &[(&str, Lists)]| {
        for (name, lists) in holders {
            let selected = placement().among("shards/lists".parse().unwrap());
            let node = cluster.node(name);
            let due = rumormill::state::Ownership::of(&node.state().view(), &selected, node.id());
            assert_eq!(lists.stats().partitions, due.my_partitions().count(), "{name}");
        }
    };
    for name in ["a", "b", "c"] {
        holders.push((name, start(&mut cluster, name).await));
        cluster.converged().await;
        assert_settled(&cluster, &holders);
    }
    cluster.crash("c").await;
    cluster.converged().await;
    assert_settled(&cluster, &holders[..2]);
}

#[tokio::test(start_paused = true)]
async fn a_leave_waits_for_late_calls_only_until_the_members_and_clients_have_seen_it() {
    for (cut_off, limits) in [(None, 0..4), (Some("caller"), 5..20), (Some("outside"), 5..20)] {
        let mut cluster = Cluster::new(seed(1));
        let lan = |node: rumormill::NodeBuilder| node.preset(Preset::Lan);
        cluster.start_with("caller", lan).await.unwrap();
        for name in ["a", "b"] {
            hold(&cluster.start_with(name, lan).await.unwrap(), placement());
        }
        let outside = cluster.client_with("outside", lan).await.unwrap();
        let client = outside.shard_client(placement()).unwrap();
        for key in keys() {
            client.call(key, Push(0)).await.unwrap();
        }
        cluster.partition(cut_off.as_slice());
        let began = Instant::now();
        cluster.leave("b").await;
        assert!(limits.contains(&began.elapsed().as_secs()), "{cut_off:?}: {:?}", began.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn a_leave_waits_for_a_client_whose_connection_breaks_in_a_short_outage() {
    for seed in (1..=10).map(seed) {
        let transports = rumormill::testing::Transports::Datagram;
        let mut cluster = Cluster::new(seed).with_transports(transports);
        let lan = |node: rumormill::NodeBuilder| node.preset(Preset::Lan);
        for name in ["a", "b"] {
            hold(&cluster.start_with(name, lan).await.unwrap(), placement());
        }
        let outside = cluster.client_with("outside", lan).await.unwrap();
        let client = outside.shard_client(placement()).unwrap();
        for key in keys().take(20) {
            client.call(key, Push(0)).await.unwrap();
        }
        wait(5 * SECOND).await;
        let leaver = cluster.node("b").clone();
        let _leave = tokio::spawn(async move { leaver.leave().await });
        wait(Duration::from_millis(500 + seed % 10 * 50)).await;
        cluster.partition(&["outside"]);
        let mut calls = JoinSet::new();
        for key in keys().take(20) {
            wait(Duration::from_millis(150)).await;
            calls.spawn(client.call(key, Push(0)).into_future());
        }
        cluster.heal();
        assert_eq!(calls.join_all().await.into_iter().find(Result::is_err), None, "seed {seed}");
    }
}
