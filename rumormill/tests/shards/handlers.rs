//! Handlers that are late, hang or panic, and the order of calls and timers.

use std::{future::pending, time::SystemTime};

use super::*;
use crate::shards::rooms::{Arm, Room, Watch, World};

/// Appends 1, waits so many seconds, and appends 2. It panics in place of a wait of 0 s.
#[derive(Serialize, Deserialize)]
struct Transfer(u32);

impl Call for Transfer {
    const NAME: &str = "transfer/1";
    type Reply = ();
    type Error = Never;
    const IDEMPOTENT: bool = true;
}

fn serve_transfers(rooms: &Shards<Room>) {
    let transfer = async |room: &mut Room, Transfer(seconds)| {
        room.numbers.push(1);
        assert!(seconds > 0, "in a handler");
        wait(seconds * SECOND).await;
        room.numbers.push(2);
        Ok(())
    };
    rooms.serve(transfer).unwrap();
}

/// Starts one holder without a timer.
async fn holder(world: &World) -> (Node, Shards<Room>) {
    let node = Cluster::new(seed(1)).start("a").await.unwrap();
    let rooms = world.hold_without_timer(&node, placement());
    serve_transfers(&rooms);
    rooms.call("first", Ask::Read).await.unwrap();
    (node, rooms)
}

#[tokio::test(start_paused = true)]
async fn a_writer_gets_five_seconds_beyond_its_deadline_and_a_reader_none() {
    for has_store in [false, true] {
        let world = World::with_store(has_store);
        let (_node, rooms) = holder(&world).await;
        let warnings = Warnings::capture();
        rooms.call("k", Transfer(5)).timeout(SECOND).await.unwrap_err();
        assert_eq!(rooms.call("k", Ask::Read).await, Ok(vec![1, 2]));
        assert!(!has_store || world.row("k").numbers == [1, 2]);

        let began = Instant::now();
        rooms.call("k", Ask::Wait(5)).timeout(SECOND).await.unwrap_err();
        rooms.call("k", Ask::Read).await.unwrap();
        assert_eq!((began.elapsed().as_secs(), warnings.all()), (1, vec![]));
        assert_eq!(rooms.stats().cancelled_handlers, 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_warning_names_the_key_of_a_writer_that_is_cancelled_or_panics() {
    let (_node, rooms) = holder(&World::default()).await;
    let warnings = Warnings::capture();
    let began = Instant::now();
    rooms.call("slow", Transfer(60)).timeout(SECOND).await.unwrap_err();
    assert_eq!(rooms.call("slow", Ask::Read).await, Ok(vec![1]));
    assert_eq!(began.elapsed().as_secs(), 6);
    assert_eq!(warnings.find(&["cancelled", "slow", "transfer/1"]).len(), 1);
    rooms.call("broken", Transfer(0)).await.unwrap_err();
    assert_eq!(warnings.find(&["panicked", "broken"]).len(), 1);
}

#[tokio::test(start_paused = true)]
async fn an_overdue_timer_runs_before_the_calls_that_load_its_key_and_they_keep_their_order() {
    for has_store in [true, false] {
        let world = World::with_store(has_store);
        let (_node, rooms) = holder(&world).await;
        let close = async |mut room: Entry<Room>| {
            wait(SECOND).await;
            room.due = None;
            room.numbers.push(0);
        };
        rooms.timer(|room| room.due, close).unwrap();
        world.write("k", None, |room| room.due = Some(SystemTime::UNIX_EPOCH)).await;
        let bids: JoinSet<_> = (1..4).map(|bid| rooms.call("k", Push(bid)).into_future()).collect();
        assert!(bids.join_all().await.iter().all(Result::is_ok));
        assert_eq!(rooms.call("k", Ask::Read).await, Ok(vec![0, 1, 2, 3]));
        assert_eq!(rooms.stats().fired_timers, 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_timer_that_becomes_due_runs_before_the_calls_that_are_queued() {
    let (_node, rooms) = holder(&World::default()).await;
    let close = async |mut room: Entry<Room>| {
        room.due = None;
        room.numbers.push(0);
    };
    rooms.timer(|room| room.due, close).unwrap();
    rooms.call("k", Arm(1000)).await.unwrap();
    let _slow = tokio::spawn(rooms.call("k", Ask::Wait(2)).into_future());
    wait(SECOND / 10).await;
    rooms.call("k", Push(1)).await.unwrap();
    wait(SECOND).await;
    assert_eq!(rooms.call("k", Ask::Read).await, Ok(vec![0, 1]));
    assert_eq!(rooms.stats().fired_timers, 1);
}

#[tokio::test(start_paused = true)]
async fn a_call_waits_for_one_attempt_of_a_timer_that_is_always_due() {
    for moves_time in [false, true] {
        let (_node, rooms) = holder(&World::default()).await;
        let tick = async move |mut room: Entry<Room>| {
            wait(SECOND).await;
            room.due = room.due.map(|due| due + Duration::from_nanos(moves_time.into()));
        };
        rooms.timer(|room| room.due, tick).unwrap();
        rooms.call("k", Arm(0)).await.unwrap();
        for _ in 0..20 {
            let began = Instant::now();
            rooms.call("k", Ask::Read).await.unwrap();
            assert!(began.elapsed() < SECOND * 11 / 10, "{moves_time}: {:?}", began.elapsed());
            wait(SECOND / 3).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_timer_that_hangs_is_named_and_backs_off_from_its_end() {
    let (_node, rooms) = holder(&World::default()).await;
    let warnings = Warnings::capture();
    let starts = Arc::new(Mutex::new(Vec::new()));
    let sink = starts.clone();
    let hang = async move |_room: Entry<Room>| {
        sink.lock().push(Instant::now());
        pending().await
    };
    rooms.timer(|room| room.due, hang).unwrap();
    rooms.call("k/7", Arm(0)).await.unwrap();
    wait(SECOND).await;
    let error = rooms.call("k/7", Ask::Read).await.unwrap_err();
    assert_eq!(error.kind(), Some(ErrorKind::Busy));
    assert!(error.to_string().contains("its timer has been running for"), "{error}");
    wait(300 * SECOND).await;
    assert!(!warnings.find(&["cancelled", "timer", "k/7"]).is_empty(), "{:?}", warnings.all());
    let starts = starts.lock();
    let pauses = starts.array_windows().map(|[last, next]| (*next - *last).as_millis() / 100 - 600);
    assert_eq!(Vec::from_iter(pauses), [1, 2, 4, 8, 16]);
}

#[tokio::test(start_paused = true)]
async fn a_timer_that_clears_its_time_and_then_hangs_is_not_cancelled_in_silence() {
    let (_node, rooms) = holder(&World::with_store(true)).await;
    let warnings = Warnings::capture();
    let hang = async |mut room: Entry<Room>| {
        room.due = None;
        pending().await
    };
    rooms.timer(|room| room.due, hang).unwrap();
    rooms.call("k/7", Arm(0)).await.unwrap();
    wait(300 * SECOND).await;
    assert!(!warnings.find(&["cancelled", "k/7"]).is_empty(), "{:?}", warnings.all());
    // Its change was not saved, so it has begun again after each minute.
    assert_eq!(rooms.stats().fired_timers, 5);
}

#[tokio::test(start_paused = true)]
async fn half_a_change_is_not_saved_and_fails_the_other_calls_of_its_round() {
    for seconds in [0, 60] {
        let world = World::with_store(true);
        let (_node, rooms) = holder(&world).await;
        rooms.call("k", Push(7)).await.unwrap();
        let mut items = rooms.call_stream("k", Watch(1)).await.unwrap();
        // The next two calls are queued behind this one, so they share a round.
        let _first = tokio::spawn(rooms.call("k", Ask::Wait(1)).into_future());
        let push = tokio::spawn(rooms.call("k", Push(8)).timeout(99 * SECOND).into_future());
        wait(SECOND / 10).await;
        rooms.call("k", Transfer(seconds)).await.unwrap_err();
        let error = push.await.unwrap().unwrap_err();
        assert_eq!(error.kind(), Some(ErrorKind::NotSaved));
        assert!(error.to_string().contains("'transfer/1' has not finished"), "{error}");
        assert_eq!(items.next().await.unwrap().unwrap_err().kind(), Some(ErrorKind::Moved));
        assert_eq!(rooms.call("k", Push(9)).await, Ok(2));
        assert_eq!(world.row("k").numbers, [7, 9]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_whose_first_attempt_may_have_run_says_so_when_the_second_is_refused() {
    let mut cluster = Cluster::new(seed(1));
    let [healthy, broken] = [World::default(), World::default()];
    broken.facts().fails_loads = true;
    serve_transfers(&healthy.start(&mut cluster, "a").await);
    cluster.converged().await;
    let client = cluster.start("caller").await.unwrap().shard_client(placement()).unwrap();
    let call = tokio::spawn(client.call("k", Transfer(20)).timeout(60 * SECOND).into_future());
    wait(5 * SECOND).await;
    serve_transfers(&broken.start(&mut cluster, "b").await);
    cluster.crash("a").await;
    let error = call.await.unwrap().unwrap_err();
    assert!(broken.facts().loads == 1 && error.may_have_run(), "{error}");
    assert!(error.to_string().contains("the store is down"), "{error}");
}
