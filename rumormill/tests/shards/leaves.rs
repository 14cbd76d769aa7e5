//! Leaves in which some keys are slow or cannot move.

use std::sync::atomic::AtomicUsize;

use serde::Serializer;

use super::*;
use crate::shards::rooms::{Arm, Room, World, lan};

/// Starts a holder whose timers take 30 s if their key begins with `slow`. `World::runs` counts those that have ended.
async fn start_slow(cluster: &mut Cluster, world: &World, name: &str) -> Shards<Room> {
    let node = cluster.start_with(name, lan).await.unwrap();
    let rooms = world.hold_without_timer(&node, placement());
    let world = world.clone();
    let fire = async move |mut room: Entry<Room>| {
        wait(if room.key().starts_with("slow") { 30 * SECOND } else { Duration::ZERO }).await;
        room.due = None;
        world.facts().fired.entry(room.key().into()).or_default().push(Duration::ZERO);
    };
    rooms.timer(|room| room.due, fire).unwrap();
    rooms
}

fn slow_keys() -> impl Iterator<Item = String> {
    (0..40).map(|number| format!("slow/{number}"))
}

/// Returns what a hook gets from `remaining`. It takes 3 s to write that.
fn keep_remaining<T: Value>(node: &Node, shards: &Shards<T>) -> Arc<Mutex<BTreeMap<String, T>>> {
    let written = Arc::new(Mutex::new(BTreeMap::new()));
    let (shards, sink) = (shards.clone(), written.clone());
    let hook = async move |_, _| {
        let remaining = shards.remaining().await;
        wait(3 * SECOND).await;
        sink.lock().extend(remaining);
        Ok(())
    };
    node.before_leave("keep", hook).unwrap();
    written
}

#[tokio::test(start_paused = true)]
async fn slow_timers_are_cancelled_and_each_timer_ends_at_the_next_holder() {
    for has_store in [true, false] {
        let mut cluster = Cluster::new(seed(1));
        let world = World::with_store(has_store);
        let leaver = start_slow(&mut cluster, &world, "leaver").await;
        let stayer = start_slow(&mut cluster, &world, "stayer").await;
        cluster.converged().await;
        for key in keys() {
            stayer.call(key, Arm(120_000)).await.unwrap();
        }
        for key in slow_keys() {
            stayer.call(key, Arm(1000)).await.unwrap();
        }
        wait(2 * SECOND).await;
        let running = leaver.stats().fired_timers as usize;
        let report = cluster.node("leaver").leave().await;
        wait(200 * SECOND).await;
        assert_eq!(keys().chain(slow_keys()).find(|key| world.runs(key) != 1), None);
        assert!(running > 0);
        assert_eq!((report.drain.cancelled_work, report.drain.lost_keys), (running, 0));
        assert_eq!((report.drain.is_complete(), report.drain.failed_hooks), (false, vec![]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_leave_waits_for_timers_that_have_removed_their_keys_or_counts_them() {
    for (seconds, ended) in [(10, 40), (50, 0)] {
        let mut cluster = Cluster::new(seed(1));
        let world = World::default();
        let node = cluster.start_with("last", lan).await.unwrap();
        let rooms = world.hold_without_timer(&node, placement());
        let count = Arc::new(AtomicUsize::new(0));
        let counter = count.clone();
        let expire = async move |room: Entry<Room>| {
            room.remove();
            wait(seconds * SECOND).await;
            counter.fetch_add(1, Relaxed);
        };
        rooms.timer(|room| room.due, expire).unwrap();
        for key in slow_keys() {
            rooms.call(key, Arm(500)).await.unwrap();
        }
        wait(SECOND).await;
        let report = node.leave().await;
        assert_eq!((count.load(Relaxed), report.drain.cancelled_work), (ended, 40 - ended));
    }
}

#[tokio::test(start_paused = true)]
async fn the_last_holder_gives_its_handlers_the_time_in_which_no_key_could_move() {
    let mut cluster = Cluster::new(seed(1));
    let rooms = start_slow(&mut cluster, &World::default(), "last").await;
    let written = keep_remaining(cluster.node("last"), &rooms);
    rooms.call("key", Push(1)).await.unwrap();
    let call = rooms.call("key", Ask::Wait(14)).timeout(60 * SECOND).into_future();
    let leave = async {
        wait(SECOND / 2).await;
        cluster.node("last").leave().await
    };
    let (reply, report) = tokio::join!(call, leave);
    assert!(reply.is_ok(), "{reply:?}");
    assert_eq!((written.lock().len(), report.drain.cancelled_work), (1, 0));
}

#[tokio::test(start_paused = true)]
async fn slow_saves_are_cancelled_and_no_timer_is_lost_with_them() {
    let mut cluster = Cluster::new(seed(1));
    let world = World::with_store(true);
    let rooms = world.start(&mut cluster, "a").await;
    for key in keys() {
        rooms.call(key, Arm(90_000)).await.unwrap();
    }
    world.facts().save_time = 50 * SECOND;
    let push = |key| rooms.call(key, Push(1)).timeout(40 * SECOND).into_future();
    let pushes: JoinSet<_> = keys().take(20).map(push).collect();
    wait(SECOND).await;
    world.facts().save_time = Duration::ZERO;
    world.start(&mut cluster, "b").await;
    let report = cluster.node("a").leave().await;
    wait(120 * SECOND).await;
    assert_eq!(keys().find(|key| world.runs(key) != 1), None);
    for push in pushes.join_all().await {
        assert_eq!(push.unwrap_err().kind(), Some(ErrorKind::NotSaved));
    }
    assert_eq!((report.drain.cancelled_work, report.drain.lost_keys), (20, 0));
}

#[tokio::test(start_paused = true)]
async fn an_outdated_copy_that_moves_with_an_unsaved_value_replaces_no_row() {
    let mut cluster = Cluster::new(seed(1));
    let world = World::with_store(false);
    let hold = |node: Node| world.hold(&node, placement().partitions(1));
    let old = hold(cluster.start_with("old", lan).await.unwrap());
    old.call("unsaved", Push(1)).await.unwrap();
    world.facts().has_store = true;
    world.facts().save_time = 59 * SECOND;
    let rooms = hold(cluster.start_with("b", lan).await.unwrap());
    cluster.leave("old").await;
    rooms.call("outdated", Ask::Read).await.unwrap();
    world.write("outdated", None, |room| room.numbers.push(2)).await;
    world.facts().save_time = Duration::ZERO;
    hold(cluster.start_with("c", lan).await.unwrap());
    cluster.leave("b").await;
    wait(SECOND).await;
    assert_eq!(["unsaved", "outdated"].map(|key| world.row(key).numbers), [[1], [2]]);
}

#[tokio::test(start_paused = true)]
async fn a_value_whose_first_save_is_cancelled_moves_on() {
    let mut cluster = Cluster::new(seed(1));
    let world = World::with_store(false);
    let old = world.start(&mut cluster, "old").await;
    for key in keys() {
        old.call(key, Push(1)).await.unwrap();
    }
    world.facts().has_store = true;
    world.facts().save_time = 59 * SECOND;
    world.start(&mut cluster, "b").await;
    cluster.leave("old").await;
    world.facts().has_store = false;
    let last = world.start(&mut cluster, "c").await;
    cluster.leave("b").await;
    for key in keys() {
        assert_eq!(last.call(&key, Ask::Read).await, Ok(vec![1]), "{key}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_call_costs_no_key() {
    let (cluster, _, client) = filled(&["a", "b"]).await;
    let call = |key| client.call(key, Ask::Wait(60)).timeout(99 * SECOND).into_future();
    let calls: JoinSet<_> = keys().take(20).map(call).collect();
    wait(SECOND).await;
    let report = cluster.node("a").leave().await;
    let errors = Vec::from_iter(calls.join_all().await.into_iter().filter_map(Result::err));
    assert_eq!(kept(&client).await, 100);
    assert!(!errors.is_empty() && errors.iter().all(CallError::may_have_run), "{errors:?}");
    assert_eq!((report.drain.cancelled_work, report.drain.lost_keys), (errors.len(), 0));
}

#[tokio::test(start_paused = true)]
async fn remaining_returns_the_keys_in_time_beside_a_slow_timer_and_an_entry_that_is_kept() {
    let mut cluster = Cluster::new(seed(1));
    let rooms = start_slow(&mut cluster, &World::default(), "last").await;
    let written = keep_remaining(cluster.node("last"), &rooms);
    for key in keys() {
        rooms.call(key, Push(1)).await.unwrap();
    }
    let _entry = rooms.visit().next().await.unwrap();
    rooms.call("slow", Arm(0)).await.unwrap();
    let report = cluster.node("last").leave().await;
    let written = written.lock();
    assert_eq!((written.len(), written.contains_key("slow")), (100, true));
    assert_eq!((report.drain.cancelled_work, report.drain.lost_keys), (1, 101));
}

/// One in 25 of these cannot be decoded, and another one cannot be encoded.
#[derive(Clone, Default, Deserialize)]
struct Brittle(u64);

impl Serialize for Brittle {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self.0 % 25 {
            1 => serializer.serialize_str("no number"),
            2 => Err(serde::ser::Error::custom("no encoding")),
            _ => serializer.serialize_u64(self.0),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn values_that_cannot_move_remain_and_their_partitions_follow_after_the_hooks() {
    let mut cluster = Cluster::new(seed(1));
    let placement = || placement().partitions(4);
    let read = async |value: Entry<Brittle>, _: Ask| Ok(vec![value.0]);
    let node = cluster.start("a").await.unwrap();
    let load = async |key: String| Ok(Brittle(key["key/".len()..].parse()?));
    let leaver = node.shards(placement(), load).unwrap();
    leaver.serve_entry(read).unwrap();
    let written = keep_remaining(&node, &leaver);
    for key in keys() {
        leaver.call(key, Ask::Read).await.unwrap();
    }
    let source = written.clone();
    let load = async move |key| Ok(source.lock().get(&key).cloned().unwrap_or_default());
    let heir = cluster.start("b").await.unwrap().shards(placement(), load).unwrap();
    heir.serve_entry(read).unwrap();
    let read_all = async {
        for _ in 0..30 {
            for (key, number) in keys().zip(0..) {
                assert_eq!(heir.call(key, Ask::Read).await, Ok(vec![number]));
            }
            wait(SECOND / 2).await;
        }
    };
    let (report, ()) = tokio::join!(node.leave(), read_all);
    let mut numbers = Vec::from_iter(written.lock().values().map(|value| value.0));
    numbers.sort_unstable();
    assert_eq!(numbers, [1, 2, 26, 27, 51, 52, 76, 77]);
    assert!(leaver.remaining().await.is_empty());
    let reason = &report.drain.failed_hooks[0].reason;
    assert!(reason.starts_with("8 keys were not handed over, since their values"), "{reason}");
    assert_eq!(report.drain.lost_keys, 8);
}

/// Counts its encodings, each of which blocks its thread for a moment.
#[derive(Default, Deserialize)]
struct Sluggish;

static ENCODINGS: AtomicUsize = AtomicUsize::new(0);

impl Serialize for Sluggish {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        ENCODINGS.fetch_add(1, Relaxed);
        std::thread::sleep(SECOND / 100);
        serializer.serialize_unit()
    }
}

/// It needs two threads, and so real time.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn remaining_takes_no_value_while_a_sender_encodes_its_partition() {
    let mut cluster = Cluster::new(seed(1));
    let hold = |node: &Node| node.shards(placement().partitions(1), async |_key| Ok(Sluggish));
    let node = cluster.start_with("a", lan).await.unwrap();
    let values = hold(&node).unwrap();
    values.serve(async |_: &mut Sluggish, Push(_)| Ok(0)).unwrap();
    for key in keys() {
        values.call(key, Push(0)).timeout(60 * SECOND).await.unwrap();
    }
    // Each load has encoded its value, too.
    ENCODINGS.store(0, Relaxed);
    hold(&cluster.start_with("b", lan).await.unwrap()).unwrap();
    node.state().set_readiness(Readiness::Draining).unwrap();
    rumormill_testkit::until(|| ENCODINGS.load(Relaxed) > 0).await;
    let (remaining, ()) = tokio::join!(values.remaining(), cluster.crash("a"));
    // On a busy machine, the partition may have moved before the crash.
    assert!(matches!(remaining.len(), 0 | 100), "{}", remaining.len());
    assert!(ENCODINGS.load(Relaxed) >= 100, "the sender has missed a value");
}
