//! Copies whose rows have changed without their holder.

use super::*;
use crate::shards::rooms::{Arm, Room, Watch, World};

/// Starts one holder, whose key `k` has the number 1.
async fn holder() -> (Cluster, World, Shards<Room>) {
    let mut cluster = Cluster::new(seed(1));
    let world = World::with_store(true);
    let rooms = world.start(&mut cluster, "a").await;
    cluster.converged().await;
    rooms.call("k", Push(1)).await.unwrap();
    (cluster, world, rooms)
}

#[tokio::test(start_paused = true)]
async fn a_read_is_outdated_for_at_most_a_minute() {
    let (_cluster, world, rooms) = holder().await;
    rooms.call("new", Ask::Read).await.unwrap();
    for key in ["k", "new"] {
        world.write(key, None, |room| room.numbers.push(2)).await;
    }
    wait(60 * SECOND).await;
    assert_eq!(rooms.call("k", Ask::Read).await, Ok(vec![1, 2]));
    assert_eq!(rooms.call("new", Ask::Read).await, Ok(vec![2]));
}

#[tokio::test(start_paused = true)]
async fn a_key_costs_one_load_a_minute_while_it_is_read_and_none_while_it_is_idle_or_written() {
    let (_cluster, world, rooms) = holder().await;
    wait(200 * SECOND).await;
    rooms.call("k", Push(2)).await.unwrap();
    assert_eq!(world.facts().loads, 1);
    for _ in 0..200 {
        wait(SECOND).await;
        rooms.call("k", Ask::Read).await.unwrap();
    }
    assert_eq!(world.facts().loads, 4);
}

#[tokio::test(start_paused = true)]
async fn a_stream_ends_only_when_its_row_has_changed() {
    let (_cluster, world, rooms) = holder().await;
    let mut items = rooms.call_stream("k", Watch(1)).await.unwrap();
    for fault in [Some(StoreFault::Fails), Some(StoreFault::Stalls), None] {
        world.rows().set_fault(fault);
        tokio::time::timeout(150 * SECOND, items.next()).await.unwrap_err();
    }
    world.write("k", None, |room| room.numbers.push(2)).await;
    let end = tokio::time::timeout(66 * SECOND, items.next()).await.unwrap();
    assert_eq!(end.unwrap().unwrap_err().kind(), Some(ErrorKind::Moved));
    assert_eq!(rooms.call_stream("k", Watch(1)).await.unwrap().next().await, Some(Ok(2)));
}

#[tokio::test(start_paused = true)]
async fn reads_go_on_while_the_store_is_away_and_are_current_soon_after() {
    for fault in [StoreFault::Fails, StoreFault::Stalls] {
        let (_cluster, world, rooms) = holder().await;
        world.write("k", None, |room| room.numbers.push(2)).await;
        world.rows().set_fault(Some(fault));
        wait(60 * SECOND).await;
        let began = Instant::now();
        for timeout in [SECOND / 5, SECOND, 10 * SECOND] {
            assert_eq!(rooms.call("k", Ask::Read).timeout(timeout).await, Ok(vec![1]));
        }
        assert!(began.elapsed() < SECOND / 5);
        world.rows().set_fault(None);
        wait(10 * SECOND).await;
        assert_eq!(rooms.call("k", Ask::Read).await, Ok(vec![1, 2]), "{fault:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_checks_of_many_reads_do_not_pile_up_in_a_slow_store() {
    let (_cluster, world, rooms) = holder().await;
    let read_all = async || {
        let read = |key: u32| rooms.call(key.to_string(), Ask::Read).into_future();
        let reads: JoinSet<_> = (0..200).map(read).collect();
        assert!(reads.join_all().await.iter().all(Result::is_ok));
        std::mem::take(&mut world.facts().loads)
    };
    read_all().await;
    wait(60 * SECOND).await;
    assert_eq!(read_all().await, 200);
    world.rows().set_fault(Some(StoreFault::Stalls));
    wait(60 * SECOND).await;
    assert_eq!(read_all().await, 64);
}

#[tokio::test(start_paused = true)]
async fn a_timer_that_another_holder_has_cancelled_long_ago_does_not_run() {
    let (_cluster, world, rooms) = holder().await;
    rooms.call("k", Arm(100_000)).await.unwrap();
    world.write("k", None, |room| room.due = None).await;
    wait(120 * SECOND).await;
    assert_eq!((world.runs("k"), rooms.stats().timers), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn the_timers_of_a_holder_that_is_cut_off_remove_no_renewed_session() {
    let mut cluster = Cluster::new(seed(1));
    let world = World::with_store(true);
    let mut holders = Vec::new();
    for name in ["a", "b", "c"] {
        let node = cluster.start_with(name, rooms::lan).await.unwrap();
        let sessions = world.hold_without_timer(&node, placement());
        sessions.timer(|session| session.due, async |session| drop(session.remove())).unwrap();
        holders.push(sessions);
    }
    cluster.converged().await;
    for time in [40_000, 3_600_000] {
        for key in keys() {
            holders[0].call(key, Arm(time)).await.unwrap();
        }
        cluster.partition(&["c"]);
        wait(25 * SECOND).await;
    }
    assert!(holders[2].stats().failed_saves > 0);
    assert_eq!(keys().find(|key| world.row(key).due.is_none()), None);
}
