//! The timers of keys.

use super::*;
use crate::shards::rooms::{Arm, Room, World, cases, churn, lan, start_all};

async fn holder(has_store: bool) -> (Cluster, World, Shards<Room>) {
    let mut cluster = Cluster::new(seed(1));
    let world = World::with_store(has_store);
    let rooms = world.start(&mut cluster, "a").await;
    cluster.converged().await;
    (cluster, world, rooms)
}

#[tokio::test(start_paused = true)]
async fn a_timer_fires_once_at_the_time_that_its_value_has_last_had() {
    let (_cluster, world, rooms) = holder(false).await;
    for (key, times) in [("later", [1000, 5500]), ("sooner", [9000, 200]), ("removed", [1, 1000])] {
        for time in times {
            rooms.call(key, Arm(time)).await.unwrap();
        }
    }
    rooms.call("removed", Ask::Remove).await.unwrap();
    assert_eq!(rooms.stats().timers, 2);
    wait(60 * SECOND).await;
    for key in ["later", "sooner"] {
        assert!(matches!(world.facts().fired[key][..], [late] if late <= SECOND / 500), "{key}");
    }
    let stats = rooms.stats();
    assert_eq!((world.runs("removed"), stats.keys, stats.timers, stats.fired_timers), (0, 2, 0, 2));
    let second = rooms.timer(|_| None, async |_| ());
    assert!(matches!(second, Err(ShardsError::SecondTimer { .. })));
}

#[tokio::test(start_paused = true)]
async fn each_timer_fires_once_through_joins_drains_leaves_and_short_faults() {
    for ((seed, size), has_store) in cases().zip([false, true].into_iter().cycle()) {
        let mut cluster = Cluster::new(seed);
        let world = World::with_store(has_store);
        world.facts().save_time = SECOND / 50;
        let hold = |node: &Node| drop(world.hold(node, placement()));
        start_all(&mut cluster, size, hold).await;
        let client = cluster.node("n0").shard_client(placement()).unwrap();
        let arm = |key: u64| client.call(key.to_string(), Arm(key * 100)).into_future();
        (0..500)
            .map(arm)
            .collect::<JoinSet<_>>()
            .join_all()
            .await
            .into_iter()
            .for_each(Result::unwrap);
        churn(&mut cluster, seed, size, hold).await;
        wait(20 * SECOND).await;
        let facts = world.facts();
        assert_eq!(facts.fired.len(), 500, "seed {seed}");
        assert!(has_store || facts.loads == 500, "seed {seed}");
        for (key, runs) in &facts.fired {
            assert!(
                matches!(runs[..], [late] if late < 10 * SECOND),
                "{key}, seed {seed}: {runs:?}"
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_timer_keeps_its_key_from_being_evicted() {
    let (_cluster, world, rooms) = holder(true).await;
    rooms.evict_after(SECOND);
    rooms.call("k", Arm(60_000)).await.unwrap();
    rooms.call("other", Push(1)).await.unwrap();
    wait(30 * SECOND).await;
    assert_eq!(rooms.stats().keys, 1);
    wait(40 * SECOND).await;
    assert_eq!((world.runs("k"), rooms.stats().keys), (1, 0));
    assert_eq!(world.row("k").due, None);
}

#[tokio::test(start_paused = true)]
async fn a_timer_fires_again_with_a_back_off_until_its_change_is_saved() {
    let warnings = Warnings::capture();
    let (_cluster, world, rooms) = holder(true).await;
    rooms.call("k", Arm(1000)).await.unwrap();
    world.facts().fails_saves = true;
    wait(60 * SECOND).await;
    let runs = world.runs("k");
    assert!((4..15).contains(&runs), "{runs}");
    assert!(!warnings.find(&["a timer is tried again"]).is_empty());
    world.facts().fails_saves = false;
    wait(60 * SECOND).await;
    assert_eq!((world.runs("k"), rooms.stats().timers), (runs + 1, 0));
    assert_eq!(world.row("k").due, None);
}

#[tokio::test(start_paused = true)]
async fn a_failed_save_of_a_call_or_of_a_removal_loses_no_timer() {
    let (_cluster, world, rooms) = holder(true).await;
    for key in ["changed", "removed"] {
        rooms.call(key, Arm(20_000)).await.unwrap();
    }
    world.facts().fails_saves = true;
    rooms.call("changed", Push(1)).await.unwrap_err();
    rooms.call("removed", Ask::Remove).await.unwrap_err();
    world.facts().fails_saves = false;
    world.facts().loses_replies = true;
    rooms.call("new", Arm(20_000)).await.unwrap_err();
    world.facts().loses_replies = false;
    wait(30 * SECOND).await;
    assert_eq!(["changed", "removed", "new"].map(|key| world.runs(key)), [1; 3]);
}

#[tokio::test(start_paused = true)]
async fn a_saved_removal_ends_the_timer_and_loads_nothing() {
    let (_cluster, world, rooms) = holder(true).await;
    rooms.call("k", Arm(5000)).await.unwrap();
    rooms.call("k", Ask::Remove).await.unwrap();
    wait(30 * SECOND).await;
    let loads = world.facts().loads;
    assert_eq!((world.runs("k"), loads, rooms.stats().keys), (0, 1, 0));
}

#[tokio::test(start_paused = true)]
async fn a_timer_moves_even_while_its_key_cannot_be_loaded() {
    let (mut cluster, world, rooms) = holder(true).await;
    rooms.call("k", Arm(30_000)).await.unwrap();
    world.facts().fails_saves = true;
    world.facts().fails_loads = true;
    rooms.call("k", Push(1)).await.unwrap_err();
    world.start(&mut cluster, "b").await;
    cluster.converged().await;
    cluster.leave("a").await;
    world.facts().fails_saves = false;
    world.facts().fails_loads = false;
    wait(60 * SECOND).await;
    assert_eq!(world.runs("k"), 1);
}

#[tokio::test(start_paused = true)]
async fn after_a_pause_each_timer_has_the_time_that_the_store_has() {
    let (mut cluster, world, _) = holder(true).await;
    let rooms = world.start(&mut cluster, "b").await;
    world.start(&mut cluster, "c").await;
    cluster.converged().await;
    for key in keys().take(50) {
        rooms.call(key, Arm(3_600_000)).await.unwrap();
    }
    cluster.pause("a");
    wait(30 * SECOND).await;
    for key in keys() {
        rooms.call(key, Arm(90_000)).await.unwrap();
    }
    cluster.resume("a");
    wait(120 * SECOND).await;
    assert_eq!(keys().find(|key| world.runs(key) != 1), None);
}

#[tokio::test(start_paused = true)]
async fn after_a_pause_a_holder_finds_the_times_that_a_crashed_one_has_saved() {
    let (mut cluster, world, rooms) = holder(true).await;
    world.start(&mut cluster, "b").await;
    cluster.start_with("witness", lan).await.unwrap();
    cluster.converged().await;
    for key in keys() {
        rooms.call(key, Arm(3_600_000)).await.unwrap();
    }
    let client = cluster.node("b").shard_client(placement()).unwrap();
    cluster.pause("a");
    wait(30 * SECOND).await;
    for key in keys() {
        client.call(key, Arm(90_000)).await.unwrap();
    }
    cluster.crash("b").await;
    cluster.resume("a");
    wait(120 * SECOND).await;
    assert_eq!(keys().find(|key| world.runs(key) != 1), None);
}

#[tokio::test(start_paused = true)]
async fn a_leave_waits_for_a_successor_to_take_saved_timers() {
    let (mut cluster, world, rooms) = holder(true).await;
    let successor = cluster.start_with("b", lan).await.unwrap();
    rooms.call("first", Arm(20_000)).await.unwrap();
    let late = async {
        wait(2 * SECOND).await;
        world.hold(&successor, placement())
    };
    tokio::join!(cluster.leave("a"), late);
    wait(30 * SECOND).await;
    assert!(matches!(world.facts().fired["first"][..], [late] if late < SECOND / 10));
}

#[tokio::test(start_paused = true)]
async fn timers_that_are_due_together_leave_room_for_calls_in_a_slow_store() {
    for handler_time in [Duration::ZERO, SECOND / 50] {
        let (_cluster, world, rooms) = holder(true).await;
        for key in 0..2000 {
            rooms.call(key.to_string(), Arm(1000)).await.unwrap();
        }
        world.facts().connection = Some(Arc::default());
        world.facts().save_time = SECOND / 50;
        world.facts().handler_time = handler_time;
        wait(2 * SECOND).await;
        rooms.call("other", Push(1)).await.unwrap();
        wait(60 * SECOND).await;
        assert_eq!((rooms.stats().fired_timers, rooms.stats().failed_saves), (2000, 0));
    }
}

#[tokio::test(start_paused = true)]
async fn slow_handlers_do_not_keep_other_timers_from_the_store() {
    let (_cluster, world, rooms) = holder(true).await;
    world.facts().handler_time = 5 * SECOND;
    for key in 0..300 {
        rooms.call(key.to_string(), Arm(1000)).await.unwrap();
    }
    wait(SECOND + SECOND / 10).await;
    assert_eq!(world.facts().fired.len(), 300);
}

#[tokio::test(start_paused = true)]
async fn a_time_that_was_cleared_can_be_set_again_without_a_back_off() {
    let (_cluster, world, rooms) = holder(true).await;
    for round in 1..10 {
        let mut visit = rooms.visit();
        rooms.call("k", Push(1)).await.unwrap();
        visit.next().await.unwrap().due = Some(std::time::UNIX_EPOCH);
        wait(SECOND / 25).await;
        assert_eq!(world.runs("k"), round);
    }
}

#[tokio::test(start_paused = true)]
async fn busy_keys_delay_no_timer_of_another_key() {
    let (_cluster, world, rooms) = holder(false).await;
    let mut calls = JoinSet::new();
    // They are more than the timers that run at a time.
    for key in 0..4200 {
        rooms.call(key.to_string(), Arm(1000)).await.unwrap();
        calls.spawn(rooms.call(key.to_string(), Ask::Wait(5)).into_future());
    }
    rooms.call("idle", Arm(2000)).await.unwrap();
    calls.join_all().await;
    wait(SECOND).await;
    let fired = &world.facts().fired;
    assert!(fired["idle"][0] < SECOND / 100 && fired["0"][0] >= 3 * SECOND);
    assert_eq!(fired.values().map(Vec::len).sum::<usize>(), 4201);
}

#[tokio::test(start_paused = true)]
async fn a_handler_that_keeps_its_time_panics_or_hangs_runs_again_and_blocks_nothing_for_good() {
    let node = Cluster::new(seed(1)).start("a").await.unwrap();
    let rooms = World::default().hold_without_timer(&node, placement());
    node.synced().await;
    let keys = ["hangs", "keeps", "panics"];
    for key in keys {
        rooms.call(key, Arm(0)).await.unwrap();
    }
    let runs = Arc::new(Mutex::new(Vec::new()));
    let sink = runs.clone();
    let fire = async move |room: Entry<Room>| {
        sink.lock().push(room.key().to_owned());
        match room.key() {
            "hangs" => std::future::pending().await,
            "panics" => panic!("in a timer"),
            _ => (),
        }
    };
    rooms.timer(|room| room.due, fire).unwrap();
    wait(100 * SECOND).await;
    let counts = keys.map(|key| runs.lock().iter().filter(|run| *run == key).count());
    assert!(matches!(counts, [2, 10..20, 10..20]), "{counts:?}");
}

#[tokio::test(start_paused = true)]
async fn a_timer_waits_at_a_holder_without_timers_and_without_min_members() {
    let mut cluster = Cluster::new(seed(1));
    let world = World::default();
    let placement = || placement().min_members(2);
    let mut old = Vec::new();
    for name in ["old", "older"] {
        let node = cluster.start_with(name, lan).await.unwrap();
        old.push(world.hold_without_timer(&node, placement()));
    }
    for key in keys() {
        old[0].call(key, Arm(0)).await.unwrap();
    }
    let new = world.hold(&cluster.start_with("a", lan).await.unwrap(), placement());
    world.hold(&cluster.start_with("b", lan).await.unwrap(), placement());
    cluster.converged().await;
    assert!(world.facts().fired.len() < 100);
    cluster.leave("old").await;
    cluster.leave("older").await;
    assert_eq!(keys().find(|key| world.runs(key) != 1), None);

    for key in keys() {
        new.call(key, Arm(20_000)).await.unwrap();
    }
    cluster.partition(&["a"]);
    wait(60 * SECOND).await;
    assert_eq!(keys().find(|key| world.runs(key) != 1), None);
    cluster.heal();
    wait(60 * SECOND).await;
    assert_eq!(keys().find(|key| world.runs(key) != 2), None);
}
