//! Timers that only the store knows of.

use std::time::UNIX_EPOCH;

use super::*;
use crate::shards::rooms::{Arm, Room, World};

async fn three() -> (Cluster, World, Vec<Shards<Room>>) {
    let mut cluster = Cluster::new(seed(1));
    let world = World::with_store(true);
    let mut holders = Vec::new();
    for name in NAMES {
        holders.push(world.start(&mut cluster, name).await);
    }
    cluster.converged().await;
    (cluster, world, holders)
}

#[track_caller]
fn assert_fired_once(world: &World, keys: impl Iterator<Item = String>, max_delay: Duration) {
    for key in keys {
        let runs = world.facts().fired.get(&key).cloned().unwrap_or_default();
        assert!(matches!(runs[..], [late] if late <= max_delay), "{key}: {runs:?}");
        assert_eq!(world.row(&key).due, None, "{key}");
    }
}

#[tokio::test(start_paused = true)]
async fn each_timer_fires_after_a_crash_of_any_holder_and_after_a_restart_of_all() {
    // One of the three is the janitor.
    for victim in NAMES.map(Some).into_iter().chain([None]) {
        let (mut cluster, world, holders) = three().await;
        for key in keys() {
            holders[0].call(key, Arm(40_000)).await.unwrap();
        }
        if let Some(name) = victim {
            cluster.crash(name).await;
        } else {
            for name in NAMES {
                cluster.leave(name).await;
            }
            world.start(&mut cluster, "a").await;
        }
        wait(60 * SECOND).await;
        assert_fired_once(&world, keys(), 5 * SECOND);
    }
}

#[tokio::test(start_paused = true)]
async fn a_timer_that_has_moved_is_punctual_and_its_key_is_not_loaded_earlier() {
    let (mut cluster, world, holders) = three().await;
    for key in keys() {
        holders[0].call(key, Arm(40_000)).await.unwrap();
    }
    // Some keys move twice, the second time without their values.
    cluster.leave("c").await;
    cluster.leave("b").await;
    assert_eq!(world.facts().loads, 100);
    wait(60 * SECOND).await;
    assert_fired_once(&world, keys(), SECOND / 10);
}

#[tokio::test(start_paused = true)]
async fn a_timer_that_an_upgrade_adds_fires_for_the_keys_that_were_in_memory() {
    let mut cluster = Cluster::new(seed(1));
    let world = World::with_store(true);
    let mut old = Vec::new();
    for name in NAMES {
        let node = cluster.start_with(name, rooms::lan).await.unwrap();
        old.push(world.hold_without_timer(&node, placement()));
    }
    cluster.converged().await;
    for key in keys() {
        old[0].call(key, Arm(60_000)).await.unwrap();
    }
    for name in NAMES {
        cluster.leave(name).await;
        world.start(&mut cluster, name).await;
        cluster.converged().await;
    }
    wait(60 * SECOND).await;
    assert_fired_once(&world, keys(), SECOND / 10);
}

#[tokio::test(start_paused = true)]
async fn one_holder_asks_once_a_second_and_goes_through_all_pages() {
    let (_cluster, world, _holders) = three().await;
    world.facts().pages = 0;
    wait(20 * SECOND).await;
    assert!((19..=21).contains(&world.facts().pages));
    // The rows of the first page stay overdue, since they cannot be decoded.
    let rows = world.rows();
    for key in 0..1000 {
        let change = Change::Insert { value: &mut true, version: 1, due_ms: Some(1) };
        rows.save(&key.to_string(), change).await.unwrap();
    }
    for key in keys() {
        world.write(&key, Some(2), |room| room.due = Some(UNIX_EPOCH)).await;
    }
    wait(3 * SECOND).await;
    assert_fired_once(&world, keys(), Duration::MAX);
    assert_eq!(rows.get("7"), Some(true));
}

#[tokio::test(start_paused = true)]
async fn a_timer_that_lands_late_fires_although_the_key_was_loaded_without_it() {
    let (_cluster, world, holders) = three().await;
    world.rows().set_fault(Some(StoreFault::WritesLate(2 * SECOND)));
    for key in keys().take(10) {
        holders[0].call(&key, Arm(10_000)).await.unwrap_err();
        holders[0].call(&key, Ask::Read).await.unwrap();
    }
    world.rows().set_fault(None);
    wait(20 * SECOND).await;
    assert_fired_once(&world, keys().take(10), 6 * SECOND);
}

#[tokio::test(start_paused = true)]
async fn a_time_that_older_code_has_left_in_a_row_is_corrected_once() {
    let (_cluster, world, holders) = three().await;
    world.write("k", Some(1), |room| room.numbers.push(1)).await;
    wait(20 * SECOND).await;
    let overdue = world.due(&DuePage::first(i64::MAX, 10)).await.unwrap();
    assert_eq!((overdue, world.runs("k"), world.row("k").numbers), (vec![], 0, vec![1]));
    assert_eq!(holders.iter().map(|rooms| rooms.stats().saves).sum::<u64>(), 1);
}

#[tokio::test(start_paused = true)]
async fn an_outage_of_the_store_is_logged_once_and_only_delays_the_timers() {
    let (_cluster, world, _holders) = three().await;
    let warnings = Warnings::capture();
    world.write("k", Some(1), |room| room.due = Some(UNIX_EPOCH)).await;
    world.rows().set_fault(Some(StoreFault::Fails));
    wait(30 * SECOND).await;
    world.rows().set_fault(None);
    wait(2 * SECOND).await;
    assert_eq!((world.runs("k"), warnings.find(&["overdue timers", "is down"]).len()), (1, 1));
}

const NAMES: [&str; 3] = ["a", "b", "c"];
