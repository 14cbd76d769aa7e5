//! Shards: their calls, their moves, and what they report. Whole nodes, in virtual time.
#![cfg(all(feature = "testing", feature = "typed"))]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

mod checks;
mod crash_loops;
mod handlers;
mod histories;
mod janitor;
mod leaves;
mod operators;
mod programs;
mod queues;
mod returns;
mod rooms;
mod saving;
mod singletons;
mod store;
mod store_check;
mod stored_histories;
mod streams;
mod timers;

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use rumormill::{
    Call, CallError, Never, Node, Placement, Readiness, Shards,
    protocol::ErrorKind,
    shards::{
        self, Change, DueKey, DuePage, Entry, Event, SaveOutcome, ShardClient, ShardsError,
        Store as _, StoreError, Value,
    },
    testing::{Cluster, MemoryStore, StoreFault},
};
use rumormill_primitives::sync::Mutex;
use rumormill_testkit::{Warnings, quick_or_full};
use serde::{Deserialize, Serialize};
use tokio::{
    task::JoinSet,
    time::{Instant, sleep_until},
};

use crate::seeds::shifted as seed;

/// Appends a number to the list of a key, and returns its length.
#[derive(Serialize, Deserialize)]
struct Push(u64);

impl Call for Push {
    const NAME: &str = "push/1";
    type Reply = usize;
    type Error = Never;
}

#[derive(Serialize, Deserialize)]
enum Ask {
    Read,
    Remove,
    Fail,
    /// Reads after so many seconds.
    Wait(u64),
}

impl Call for Ask {
    const NAME: &str = "ask/1";
    type Reply = Vec<u64>;
    type Error = String;
}

type Lists = Shards<Vec<u64>>;

fn placement() -> Placement {
    Placement::new("lists").partitions(64)
}

fn hold(node: &Node, placement: Placement) -> Lists {
    let lists = node.shards::<Vec<u64>>(placement, async |_key| Ok(Vec::new())).unwrap();
    let push = async |list: &mut Vec<u64>, Push(number)| {
        // Two handlers of one key would both see this length.
        let len = list.len();
        wait(Duration::from_millis(number % 3)).await;
        list.push(number);
        Ok(len + 1)
    };
    lists.serve(push).unwrap();
    let ask = async |list: Entry<Vec<u64>>, ask: Ask| match ask {
        Ask::Read => Ok(list.clone()),
        Ask::Remove => Ok(list.remove()),
        Ask::Fail => Err(format!("{} fails", list.key())),
        Ask::Wait(seconds) => {
            wait(seconds as u32 * SECOND).await;
            Ok(list.clone())
        }
    };
    lists.serve_entry(ask).unwrap();
    lists
}

async fn start(cluster: &mut Cluster, name: &str) -> Lists {
    hold(&cluster.start(name).await.unwrap(), placement())
}

/// Starts holders, and a member that only calls. Each of 100 keys has one number.
async fn filled(names: &[&str]) -> (Cluster, Vec<Lists>, ShardClient) {
    let mut cluster = Cluster::new(seed(1));
    let mut holders = Vec::new();
    for name in names {
        holders.push(start(&mut cluster, name).await);
    }
    let client = cluster.start("caller").await.unwrap().shard_client(placement()).unwrap();
    for (key, number) in keys().zip(0..) {
        assert_eq!(client.call(key, Push(number)).await.unwrap(), 1);
    }
    wait(5 * SECOND).await;
    (cluster, holders, client)
}

fn keys() -> impl Iterator<Item = String> {
    (0..100).map(|number| format!("key/{number}"))
}

/// Returns how many of the keys still have their number.
async fn kept(client: &ShardClient) -> usize {
    let mut kept = 0;
    for (key, number) in keys().zip(0..) {
        kept += usize::from(client.call(key, Ask::Read).await.unwrap() == [number]);
    }
    kept
}

fn events_of(lists: &Lists) -> Arc<Mutex<Vec<Event<Vec<u64>>>>> {
    let events = Arc::new(Mutex::new(Vec::new()));
    let sink = events.clone();
    lists.on_event(move |event| sink.lock().push(event));
    events
}

async fn wait(time: Duration) {
    sleep_until(Instant::now() + time).await;
}

#[tokio::test(start_paused = true)]
async fn a_key_runs_one_call_at_a_time_and_different_keys_run_at_once() {
    let (_cluster, _, client) = filled(&["a", "b"]).await;
    for (keys, expected) in [(["x", "x", "x"], 3), (["x", "y", "z"], 1)] {
        let began = Instant::now();
        let calls = keys.map(|key| client.call(key, Ask::Wait(1)).into_future());
        calls
            .into_iter()
            .collect::<JoinSet<_>>()
            .join_all()
            .await
            .into_iter()
            .for_each(|it| drop(it.unwrap()));
        assert_eq!(began.elapsed().as_secs(), expected);
    }
}

#[tokio::test(start_paused = true)]
async fn a_handler_fails_and_removes_and_a_holder_visits_its_keys() {
    let (cluster, holders, client) = filled(&["a", "b"]).await;
    assert_eq!(client.call("key/7", Ask::Fail).await, Err(CallError::Failed("key/7 fails".into())));
    assert_eq!(holders[0].call("key/7", Ask::Remove).await.unwrap(), [7]);
    let mut seen = BTreeMap::new();
    for lists in &holders {
        let mut visit = lists.visit();
        while let Some(list) = visit.next().await {
            assert_eq!(seen.insert(list.key().to_owned(), list.clone()), None);
            if list[0] >= 50 {
                list.remove();
            }
        }
    }
    assert_eq!((seen.len(), &seen["key/8"]), (99, &vec![8]));
    assert_eq!(holders.iter().map(|lists| lists.stats().keys).sum::<usize>(), 49);
    let outside = cluster.client("outside").await.unwrap();
    assert_eq!(kept(&outside.shard_client(placement()).unwrap()).await, 49);
}

#[tokio::test(start_paused = true)]
async fn a_load_that_fails_leaves_no_key_and_is_tried_again() {
    let node = Cluster::new(seed(1)).start("a").await.unwrap();
    let is_down = Arc::new(AtomicBool::new(true));
    let database = is_down.clone();
    let load = async move |key: String| {
        if database.load(Relaxed) {
            Err(format!("no database for {key}").into())
        } else {
            Ok(vec![1, 2])
        }
    };
    let lists = node.shards::<Vec<u64>>(placement(), load).unwrap();
    lists.serve(async |list: &mut Vec<u64>, Push(_)| Ok(list.len())).unwrap();
    let error = lists.call("k", Push(0)).await.unwrap_err();
    assert_eq!((error.kind(), lists.stats().keys), (Some(ErrorKind::Unavailable), 0));
    assert!(error.to_string().contains("no database for k"), "{error}");
    is_down.store(false, Relaxed);
    assert_eq!(lists.call("k", Push(0)).await, Ok(2));
}

#[tokio::test(start_paused = true)]
async fn wrong_placements_and_missing_holders_are_explained() {
    let node = Cluster::new(seed(1)).start("a").await.unwrap();
    let error = node.shard_client(placement()).unwrap().call("k", Ask::Read).await.unwrap_err();
    assert_eq!(error.kind(), Some(ErrorKind::NoMember));
    let start = |placement| node.shards::<u8>(placement, async |_key| Ok(0)).map(drop);
    assert_eq!(start(placement().replicas(2)), Err(ShardsError::Replicas));
    assert!(matches!(start(Placement::new("a b")), Err(ShardsError::InvalidName { .. })));
    assert_eq!(node.operator().leave_deadline(), 5 * SECOND);
    assert_eq!((start(placement()), node.operator().leave_deadline()), (Ok(()), 25 * SECOND));
    assert!(matches!(start(placement()), Err(ShardsError::Duplicate { .. })));
    node.leave().await;
    assert_eq!(start(Placement::new("later")), Err(ShardsError::Leaving));
}

#[tokio::test(start_paused = true)]
async fn shards_that_could_not_be_announced_can_be_started_again() {
    let node = Cluster::new(seed(1)).start("a").await.unwrap();
    let mut names = (0..).map(|number| number.to_string());
    for value in ["x".repeat(255), String::new()] {
        names.find(|name| node.state().set_tag(name, &value).is_err());
    }
    let refused = node.shards::<u8>(placement(), async |_key| Ok(0));
    assert!(matches!(refused, Err(ShardsError::Announce(_))), "{refused:?}");
    node.state().update(|edit| _ = edit.remove_tag("0")).unwrap();
    assert_eq!(hold(&node, placement()).call("k", Push(0)).await, Ok(1));
}

#[tokio::test(start_paused = true)]
async fn keys_move_at_a_join_a_drain_and_a_leave_without_a_warning() {
    let warnings = Warnings::capture();
    let (mut cluster, holders, client) = filled(&["a"]).await;
    let second = start(&mut cluster, "b").await;
    wait(3 * SECOND).await;
    assert!((20..80).contains(&second.stats().keys), "{:?}", second.stats());
    cluster.node("b").state().set_readiness(Readiness::Draining).unwrap();
    wait(3 * SECOND).await;
    assert_eq!((holders[0].stats().keys, second.stats().partitions), (100, 0));
    cluster.node("b").state().set_readiness(Readiness::Ready).unwrap();
    let first = cluster.node("a").clone();
    cluster.leave("a").await;
    assert!(first.operator().drain_report().unwrap().is_complete());
    assert_eq!((holders[0].remaining().await, kept(&client).await), (vec![], 100));
    assert_eq!(warnings.all(), [""; 0]);
    let page = cluster.node("b").prometheus();
    for line in [
        "shard_keys{placement=\"lists\"} 100",
        "shard_partitions{placement=\"lists\"} 64",
        "shard_losses_total{placement=\"lists\"} 0",
    ] {
        assert!(page.contains(line), "{line}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_handler_holds_up_only_its_own_partition() {
    let (mut cluster, holders, client) = filled(&["a"]).await;
    let slow = tokio::spawn(client.call("key/0", Ask::Wait(9)).into_future());
    start(&mut cluster, "b").await;
    cluster.node("a").state().set_readiness(Readiness::Draining).unwrap();
    wait(5 * SECOND).await;
    assert_eq!(holders[0].stats().partitions, 1);
    assert_eq!((slow.await.unwrap().unwrap(), kept(&client).await), (vec![0], 100));
    assert_eq!(holders[0].stats().partitions, 0);
}

#[tokio::test(start_paused = true)]
async fn a_crash_loses_only_the_keys_of_that_member_and_is_reported() {
    let (mut cluster, holders, client) = filled(&["a", "b", "c"]).await;
    let events = events_of(&holders[0]);
    let crashed = cluster.node("c").id();
    let held = holders[2].stats().keys;
    let warnings = Warnings::capture();
    cluster.power_off("c").await;
    cluster.converged().await;
    assert_eq!(kept(&client).await, 100 - held);
    assert!(matches!(events.lock()[..], [Event::Lost { member }] if member == crashed));
    assert_eq!(holders[0].stats().losses, 1);
    assert_eq!(warnings.find(&["keys that it held are lost"]).len(), 2, "one at each holder");
}

#[tokio::test(start_paused = true)]
async fn after_a_split_one_member_holds_each_key_and_the_program_gets_the_second_copies() {
    for has_merge in [true, false] {
        let (cluster, holders, _) = filled(&["a", "b"]).await;
        let events = holders.iter().map(events_of).collect::<Vec<_>>();
        holders
            .iter()
            .filter(|_| has_merge)
            .for_each(|lists| lists.merge(|own, other| own.extend(other)));
        cluster.partition(&["a"]);
        wait(60 * SECOND).await;
        for (lists, number) in holders.iter().zip(1000..) {
            for key in keys() {
                lists.call(key, Push(number)).await.unwrap();
            }
        }
        cluster.heal();
        cluster.converged().await;
        wait(10 * SECOND).await;
        assert_eq!(holders.iter().map(|lists| lists.stats().keys).sum::<usize>(), 100);
        assert_eq!(holders.iter().map(|lists| lists.stats().duplicates).sum::<u64>(), 100);
        for (key, number) in keys().zip(0..) {
            let mut all = holders[0].call(&key, Ask::Read).await.unwrap();
            assert_eq!(all.len() == 3, has_merge);
            for events in &events {
                all.extend(events.lock().iter().flat_map(|event| match event {
                    Event::Duplicate { key: of, value } if *of == key => value.clone(),
                    _ => Vec::new(),
                }));
            }
            all.sort_unstable();
            assert_eq!(all, [number, 1000, 1001]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_smaller_side_of_a_split_stops_with_min_members() {
    let mut cluster = Cluster::new(seed(1));
    let mut holders = Vec::new();
    for name in ["a", "b", "c"] {
        holders.push(hold(&cluster.start(name).await.unwrap(), placement().min_members(2)));
    }
    wait(10 * SECOND).await;
    cluster.partition(&["a"]);
    wait(60 * SECOND).await;
    for key in keys().take(10) {
        assert_eq!(
            holders[0].call(&key, Push(0)).await.unwrap_err().kind(),
            Some(ErrorKind::NoMember)
        );
        assert_eq!(holders[1].call(&key, Push(1)).await, Ok(1));
    }
}

#[tokio::test(start_paused = true)]
async fn members_that_leave_together_give_their_programs_all_keys() {
    let (cluster, holders, _) = filled(&["a", "b", "c"]).await;
    let nodes = ["a", "b", "c"].map(|name| cluster.node(name).clone());
    let began = Instant::now();
    nodes
        .clone()
        .map(|node| async move { node.leave().await })
        .into_iter()
        .collect::<JoinSet<_>>()
        .join_all()
        .await;
    assert!(began.elapsed() < 10 * SECOND, "no leave waits for its deadline");
    let mut remaining = Vec::new();
    for (lists, node) in holders.iter().zip(nodes) {
        let own = lists.remaining().await;
        let hooks = node.operator().drain_report().unwrap().failed_hooks;
        assert!(
            hooks[0].reason.starts_with(&format!("{} keys were not handed over", own.len())),
            "{hooks:?}"
        );
        remaining.extend(own.into_iter().map(|(_, list)| list[0]));
    }
    remaining.sort_unstable();
    assert_eq!(remaining, Vec::from_iter(0..100));
}

#[tokio::test(start_paused = true)]
async fn a_value_gains_a_field_and_one_of_another_type_stays_with_its_holder() {
    #[derive(Default, Serialize, Deserialize)]
    struct Old {
        count: usize,
    }
    #[derive(Default, Serialize, Deserialize)]
    struct New {
        #[serde(default)]
        label: String,
        count: usize,
    }
    let warnings = Warnings::capture();
    let mut cluster = Cluster::new(seed(1));
    let node = cluster.start("old").await.unwrap();
    let old = node.shards(placement(), async |_key| Ok(Old { count: 7 })).unwrap();
    old.serve(async |value: &mut Old, Push(_)| Ok(value.count)).unwrap();
    for key in keys() {
        old.call(key, Push(0)).await.unwrap();
    }
    let node = cluster.start("new").await.unwrap();
    let new = node.shards(placement(), async |_key| Ok(New::default())).unwrap();
    new.serve(async |value: &mut New, Push(_)| Ok(value.count)).unwrap();
    let first = cluster.node("old").clone();
    cluster.leave("old").await;
    assert_eq!(first.operator().drain_report().unwrap().failed_hooks, []);
    let other = start(&mut cluster, "other").await;
    wait(60 * SECOND).await;
    for key in keys() {
        assert_eq!(other.call(key, Push(0)).await, Ok(7));
    }
    assert_eq!(
        warnings.find(&["cannot decode the value of 'key/"]).len(),
        1,
        "{:?}",
        warnings.all()
    );

    let began = Instant::now();
    cluster.leave("new").await;
    assert!(began.elapsed() <= 25 * SECOND);
    assert_eq!(new.remaining().await.len(), 100);
}

#[tokio::test(start_paused = true)]
async fn a_member_with_another_number_of_partitions_gets_no_keys() {
    let (mut cluster, _, client) = filled(&["a"]).await;
    let warnings = Warnings::capture();
    let odd = hold(&cluster.start("odd").await.unwrap(), placement().partitions(8));
    assert!(odd.call("key/1", Push(0)).await.is_err());
    assert_eq!((kept(&client).await, odd.stats().partitions), (100, 0));
    assert_eq!(warnings.find(&["it has 8 partitions, and that member 64"]).len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_partition_that_is_larger_than_a_message_moves() {
    let mut cluster = Cluster::new(seed(1));
    let mut holders = Vec::new();
    for name in ["a", "b"] {
        let node = cluster
            .start_with(name, |node| node.set("endpoint.max_message", "64KiB"))
            .await
            .unwrap();
        let texts = node.shards(placement().partitions(1), async |_key| Ok(String::new())).unwrap();
        let grow = async |text: &mut String, Push(len)| {
            text.push_str(&"x".repeat(len as usize));
            Ok(text.len())
        };
        texts.serve(grow).unwrap();
        texts.call(name, Push(3 << 20)).await.unwrap();
        holders.push(texts);
    }
    wait(5 * SECOND).await;
    let full = holders.iter().position(|texts| texts.stats().keys == 2).unwrap();
    cluster.leave(["a", "b"][full]).await;
    assert_eq!(holders[1 - full].call("a", Push(1)).await, Ok((3 << 20) + 1));
}

/// Returns the offers and questions that a node has served.
fn requests(node: &Node) -> u64 {
    let page = node.prometheus();
    let is_ours = |line: &&str| {
        ["offers", "tokens"].iter().any(|name| {
            line.starts_with(&format!(
                "rumormill_protocol_requests_total{{protocol=\"rumormill/{name}/"
            ))
        })
    };
    page.lines()
        .filter(is_ours)
        .map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap())
        .sum()
}

#[tokio::test(start_paused = true)]
async fn a_join_costs_each_member_few_messages_for_any_partitions_and_a_cluster_at_rest_none() {
    let size = std::env::var("SHARD_NODES")
        .map_or_else(|_| quick_or_full(8, 20), |size| size.parse().unwrap());
    for partitions in [1024, 16_384] {
        let mut cluster = Cluster::new(seed(1));
        let mut nodes = Vec::new();
        for number in 0..size {
            nodes.push(cluster.start(&format!("n{number}")).await.unwrap());
        }
        cluster.converged().await;
        nodes.iter().for_each(|node| drop(hold(node, placement().partitions(partitions))));
        wait(15 * SECOND).await;
        let total = |nodes: &[Node]| nodes.iter().map(requests).sum::<u64>();
        let before = total(&nodes);
        wait(15 * SECOND).await;
        assert!(before > 0 && total(&nodes) == before, "a cluster at rest sends nothing");

        nodes.push(cluster.start("joiner").await.unwrap());
        let joiner = hold(&nodes[size], placement().partitions(partitions));
        wait(15 * SECOND).await;
        let cost = total(&nodes) - before;
        eprintln!(
            "{size} members, {partitions} partitions: {cost} requests, {} moved",
            joiner.stats().received
        );
        assert!(joiner.stats().received > 0 && cost <= 3 * size as u64, "{cost} for {partitions}");
    }
}

const SECOND: Duration = Duration::from_secs(1);
