//! Streams of items from keys.

use rumormill::{StreamCall, protocol::Items};
use tokio::time::timeout;

use super::*;
use crate::shards::rooms::{Room, Watch, World, cases, churn, lan, start_all};

#[derive(Serialize, Deserialize)]
enum Odd {
    Fails,
    /// Sends long items without end.
    Floods,
    KeepsEntry,
    RemovesKey,
    TakesNumbers,
}

impl StreamCall for Odd {
    const NAME: &str = "odd/1";
    type Item = String;
    type Error = String;
}

fn serve_odd(rooms: &Shards<Room>) {
    let handler = async |room: Entry<Room>, odd, items: rumormill::ItemSender<String>| match odd {
        Odd::Fails => Err(CallError::Failed(format!("{} fails", room.key()))),
        Odd::Floods => {
            drop(room);
            loop {
                items.send(&"x".repeat(10_000)).await?;
            }
        }
        Odd::TakesNumbers => {
            let mut room = room;
            room.numbers.clear();
            Ok(())
        }
        Odd::KeepsEntry => std::future::pending().await,
        Odd::RemovesKey => {
            let room = room.remove();
            wait(SECOND).await;
            Ok(items.send(&format!("{:?}", room.numbers)).await?)
        }
    };
    rooms.serve_stream::<Odd, _, _>(handler).unwrap();
}

/// Starts a holder, and a member that only calls.
async fn holder(has_store: bool) -> (Cluster, World, Shards<Room>, ShardClient) {
    let mut cluster = Cluster::new(seed(1));
    let world = World::with_store(has_store);
    let rooms = world.start(&mut cluster, "a").await;
    serve_odd(&rooms);
    let client = cluster.start_with("caller", lan).await.unwrap().shard_client(placement());
    cluster.converged().await;
    (cluster, world, rooms, client.unwrap())
}

/// Reads a stream to its end, which has to be `Moved`.
async fn until_moved<T, E: std::fmt::Debug>(mut items: Items<T, E>) -> Vec<T> {
    let mut all = Vec::new();
    loop {
        match timeout(60 * SECOND, items.next()).await.unwrap().expect("it is not complete") {
            Ok(item) => all.push(item),
            Err(error) => break assert_eq!(error.kind(), Some(ErrorKind::Moved), "{error:?}"),
        }
    }
    all
}

#[tokio::test(start_paused = true)]
async fn a_stream_ends_after_its_items_when_its_key_is_gone() {
    for end in ["move", "removal", "failed save", "pause", "leave", "crash"] {
        let (mut cluster, world, _, client) = holder(end != "removal").await;
        client.call("k", Push(1)).await.unwrap();
        let items = client.call_stream("k", Watch(0)).await.unwrap();
        client.call("k", Push(2)).await.unwrap();
        wait(SECOND).await;
        match end {
            "move" => {
                world.start(&mut cluster, "b").await;
                cluster.node("a").state().set_readiness(Readiness::Draining).unwrap();
            }
            "removal" => drop(client.call("k", Ask::Remove).await.unwrap()),
            "failed save" => {
                world.facts().fails_saves = true;
                client.call("k", Push(3)).await.unwrap_err();
            }
            "pause" => {
                cluster.pause("a");
                wait(Duration::from_millis(3700)).await;
                cluster.resume("a");
            }
            "leave" => cluster.leave("a").await,
            _ => cluster.crash("a").await,
        }
        assert_eq!(until_moved(items).await, [1, 2], "{end}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_begins_with_no_change_that_is_rolled_back() {
    let (_cluster, world, _, client) = holder(true).await;
    client.call("k", Push(1)).await.unwrap();
    world.facts().fails_saves = true;
    // The change and the stream wait behind this call, so the stream's turn comes before the save.
    let _busy = tokio::spawn(client.call("k", Ask::Wait(1)).into_future());
    wait(SECOND / 4).await;
    let change = tokio::spawn(client.call("k", Push(2)).into_future());
    wait(SECOND / 4).await;
    let mut items = client.call_stream("k", Watch(0)).await.unwrap();
    change.await.unwrap().unwrap_err();
    assert_eq!(items.next().await, Some(Ok(1)));
    assert!(timeout(5 * SECOND, items.next()).await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_stream_is_not_complete_if_its_own_change_is_rolled_back() {
    let (_cluster, world, _, client) = holder(true).await;
    world.facts().save_time = SECOND / 10;
    assert_eq!(client.call_stream("k", Odd::TakesNumbers).await.unwrap().next().await, None);
    world.facts().fails_saves = true;
    for odd in [Odd::TakesNumbers, Odd::RemovesKey] {
        until_moved(client.call_stream("k", odd).await.unwrap()).await;
    }
}

#[tokio::test(start_paused = true)]
async fn writers_share_their_saves_while_watchers_arrive() {
    let (_cluster, world, _, client) = holder(true).await;
    world.facts().save_time = SECOND / 50;
    let mut tasks = JoinSet::new();
    for number in 0..500 {
        let write = client.call("k", Push(number)).timeout(SECOND);
        tasks.spawn(async { _ = write.await.unwrap() });
        wait(SECOND / 200).await;
        let open = client.call_stream("k", Watch(usize::MAX)).timeout(SECOND);
        tasks.spawn(async { drop(open.await.unwrap()) });
        wait(SECOND / 200).await;
    }
    tasks.join_all().await;
}

#[tokio::test(start_paused = true)]
async fn a_stream_opens_again_at_once_after_its_holder_has_lost_power() {
    let mut cluster = Cluster::new(seed(1));
    let world = World::with_store(true);
    start_all(&mut cluster, 4, |node| drop(world.hold(node, placement()))).await;
    let client = cluster.node("n2").shard_client(placement()).unwrap();
    let dead = cluster.node("n1");
    let owners = rumormill::state::Ownership::of(&dead.state().view(), &placement(), dead.id());
    let key = keys().find(|key| owners.owner(key) == Some(dead.id())).unwrap();
    let items = client.call_stream(&key, Watch(0)).await.unwrap();
    wait(90 * SECOND).await;
    cluster.power_off("n1").await;
    let watcher = tokio::spawn(async move {
        until_moved(items).await;
        client.call_stream(&key, Watch(0)).timeout(5 * SECOND).await.map(drop)
    });
    watcher.await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn streams_end_on_the_side_of_a_split_that_lacks_min_members() {
    let mut cluster = Cluster::new(seed(1));
    let world = World::with_store(true);
    let placement = || placement().min_members(2);
    start_all(&mut cluster, 3, |node| drop(world.hold(node, placement()))).await;
    let alone = cluster.node("n0");
    let owners = rumormill::state::Ownership::of(&alone.state().view(), &placement(), alone.id());
    let key = keys().find(|key| owners.owner(key) == Some(alone.id())).unwrap();
    let items = alone.shard_client(placement()).unwrap().call_stream(key, Watch(0)).await.unwrap();
    cluster.partition(&["n0"]);
    until_moved(items).await;
}

#[tokio::test(start_paused = true)]
async fn watchers_miss_and_repeat_nothing_through_joins_drains_leaves_and_short_faults() {
    for ((seed, size), has_store) in cases().zip([true, false].into_iter().cycle()) {
        let mut cluster = Cluster::new(seed);
        let world = World::with_store(has_store);
        let hold = |node: &Node| drop(world.hold(node, placement()));
        let member = cluster.start_with("member", lan).await.unwrap();
        start_all(&mut cluster, size, hold).await;
        let outside = cluster.client_with("outside", lan).await.unwrap();
        let clients = [member.shard_client(placement()), outside.shard_client(placement())];
        let clients = clients.map(Result::unwrap);
        let mut tasks = JoinSet::new();
        for (key, client) in keys().take(12).zip(clients.iter().cycle()) {
            tasks.spawn(watch_all(client.clone(), key.clone()));
            let client = clients[0].clone();
            tasks.spawn(async move {
                for number in 0..CHANGES {
                    client.call(&key, Push(number)).await.unwrap();
                    wait(SECOND).await;
                }
                0
            });
        }
        churn(&mut cluster, seed, size, hold).await;
        let moves = timeout(120 * SECOND, tasks.join_all()).await.unwrap();
        assert!(moves.iter().sum::<usize>() > 0, "seed {seed}");
    }
}

const CHANGES: u64 = 50;

/// Checks that each number arrives once, and returns how often the key has moved.
async fn watch_all(client: ShardClient, key: String) -> usize {
    let mut seen = 0;
    for moves in 0.. {
        let mut items = client.call_stream(&key, Watch(seen as usize)).await.unwrap();
        loop {
            match items.next().await.unwrap() {
                Ok(number) => assert_eq!(number, seen),
                Err(error) => break assert_eq!(error.kind(), Some(ErrorKind::Moved)),
            }
            seen += 1;
            if seen == CHANGES {
                return moves;
            }
        }
    }
    unreachable!()
}

#[tokio::test(start_paused = true)]
async fn a_watcher_that_reads_nothing_delays_no_call_and_no_leave() {
    let (mut cluster, world, _, client) = holder(false).await;
    let items = client.call_stream("k", Odd::Floods).await.unwrap();
    world.start(&mut cluster, "b").await;
    wait(SECOND / 2).await;
    let began = Instant::now();
    client.call("k", Push(1)).await.unwrap();
    assert!(began.elapsed() < SECOND / 10);
    let leaver = cluster.node("a").clone();
    cluster.leave("a").await;
    assert!(began.elapsed() < 5 * SECOND, "{:?}", began.elapsed());
    assert!(leaver.operator().drain_report().unwrap().is_complete());
    assert!(until_moved(items).await.len() > 10);
}

#[tokio::test(start_paused = true)]
async fn an_open_stream_keeps_its_key_from_being_evicted() {
    let (_cluster, _, rooms, client) = holder(true).await;
    rooms.evict_after(SECOND);
    let items = client.call_stream("k", Watch(0)).await.unwrap();
    wait(100 * SECOND).await;
    assert_eq!(rooms.stats().keys, 1);
    drop(items);
    wait(5 * SECOND).await;
    assert_eq!(rooms.stats().keys, 0);
}

#[tokio::test(start_paused = true)]
async fn a_failed_load_and_the_end_of_a_handler_reach_the_caller() {
    let (_cluster, world, _, client) = holder(false).await;
    world.facts().fails_loads = true;
    let error = client.call_stream("k", Watch(0)).await.unwrap_err();
    assert_eq!(error.kind(), ErrorKind::Unavailable);
    assert!(error.to_string().contains("the key 'k' cannot be loaded"), "{error}");
    world.facts().fails_loads = false;

    let mut items = client.call_stream("k", Odd::Fails).await.unwrap();
    assert_eq!(items.next().await, Some(Err(CallError::Failed("k fails".into()))));
    client.call("k", Push(7)).await.unwrap();
    let mut items = client.call_stream("k", Odd::RemovesKey).await.unwrap();
    assert_eq!((items.next().await, items.next().await), (Some(Ok("[7]".into())), None));
}

#[tokio::test(start_paused = true)]
async fn a_handler_that_keeps_its_entry_is_dropped_with_the_remedy() {
    let (_cluster, _, _, client) = holder(false).await;
    let mut items = client.call_stream("k", Odd::KeepsEntry).await.unwrap();
    let began = Instant::now();
    let error = items.next().await.unwrap().unwrap_err();
    assert!(error.to_string().contains("drop the entry"), "{error}");
    assert!(began.elapsed() < 11 * SECOND);
    assert_eq!(client.call("k", Push(1)).await, Ok(1));
}

#[tokio::test(start_paused = true)]
async fn one_holder_serves_ten_thousand_watchers_of_one_key() {
    let (mut cluster, world, _, client) = holder(false).await;
    let count = quick_or_full(1000, 10_000);
    let open = |_| client.call_stream("k", Watch(0)).into_future();
    let opened = (0..count).map(open).collect::<JoinSet<_>>().join_all().await;
    let watchers: JoinSet<_> = opened.into_iter().map(|it| until_moved(it.unwrap())).collect();
    client.call("k", Push(1)).await.unwrap();
    world.start(&mut cluster, "b").await;
    cluster.leave("a").await;
    assert!(watchers.join_all().await.iter().all(|numbers| *numbers == [1]));
}

#[tokio::test(start_paused = true)]
async fn the_streams_of_a_silent_holder_end_with_moved_before_it_is_reported_failed() {
    for number in 1..=quick_or_full(3, 10) {
        let transports = rumormill::testing::Transports::Both;
        let mut cluster = Cluster::new(seed(number)).with_transports(transports);
        let wan = |node: rumormill::NodeBuilder| node.preset(rumormill::Preset::Wan);
        for name in ["a", "b"] {
            World::default().hold(&cluster.start_with(name, wan).await.unwrap(), placement());
        }
        let watcher = cluster.start_with("watcher", wan).await.unwrap();
        let client = watcher.shard_client(placement()).unwrap();
        wait(30 * SECOND + Duration::from_millis(777 * number)).await;
        let mut ends = JoinSet::new();
        for key in keys().take(20) {
            let mut items = client.call_stream(key, Watch(0)).await.unwrap();
            ends.spawn(
                async move { timeout(300 * SECOND, items.next()).await.ok()??.err()?.kind() },
            );
        }
        cluster.power_off("b").await;
        let mut kinds = Vec::from_iter(ends.join_all().await.into_iter().flatten());
        kinds.dedup();
        assert_eq!(kinds, [ErrorKind::Moved], "case {number}");
    }
}
