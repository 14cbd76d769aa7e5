//! Faults under load in front of a store, which has to end up with each acknowledged change.

use std::collections::BTreeSet;

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use rumormill::{NodeBuilder, Preset, testing::Transports};

use super::*;
use crate::shards::{
    rooms::{Arm, Watch, World},
    store::Store,
};

/// Callers that push unique numbers.
#[derive(Default)]
struct Load {
    callers: JoinSet<()>,
    next: Arc<Mutex<u64>>,
    /// Each acknowledged number with its key, and the length of the list that it has ended.
    acked: Arc<Mutex<Vec<(String, u64, usize)>>>,
    /// The keys whose timers were acknowledged. No further call loads them.
    armed: Arc<Mutex<Vec<String>>>,
    /// The numbers that the watcher of each key has received.
    watched: Arc<Mutex<BTreeMap<String, Vec<u64>>>>,
}

impl Load {
    fn add_caller(&mut self, node: &Node, gap: Duration) {
        let client = node.shard_client(placement()).unwrap();
        let (next, acked) = (self.next.clone(), self.acked.clone());
        self.callers.spawn(async move {
            let mut calls = JoinSet::new();
            loop {
                let number = {
                    let mut next = next.lock();
                    *next += 1;
                    *next
                };
                let key = format!("key/{}", number * 7919 % 101 % 20);
                let (call, acked) = (client.call(&key, Push(number)), acked.clone());
                calls.spawn(async move {
                    if let Ok(len) = call.await {
                        acked.lock().push((key, number, len));
                    }
                });
                while calls.try_join_next().is_some() {}
                wait(gap).await;
            }
        });
    }

    fn add_timers(&mut self, client: ShardClient) {
        let armed = self.armed.clone();
        self.callers.spawn(async move {
            for number in 0..=u64::MAX {
                let key = format!("timer/{number}");
                let arm = client.call(&key, Arm(number * 7919 % 40_000)).timeout(SECOND);
                if arm.await.is_ok() {
                    armed.lock().push(key);
                }
                wait(SECOND / 2).await;
            }
        });
    }

    fn watch(&self, client: ShardClient, key: String) -> impl Future<Output = ()> + use<> {
        let watched = self.watched.clone();
        async move {
            loop {
                let seen = watched.lock().entry(key.clone()).or_default().len();
                if let Ok(mut items) = client.call_stream(&key, Watch(seen)).await {
                    while let Some(Ok(number)) = items.next().await {
                        watched.lock().get_mut(&key).unwrap().push(number);
                    }
                }
                wait(SECOND / 5).await;
            }
        }
    }

    /// Checks that each acknowledged number is in its list once, and where its reply has said.
    #[track_caller]
    fn check(&self, list_of: impl Fn(&str) -> Vec<u64>, case: &str) {
        for (key, number, len) in self.acked.lock().iter() {
            assert_eq!(list_of(key).get(len - 1), Some(number), "{case}: {key}");
        }
        for list in keys().map(|key| list_of(&key)) {
            assert_eq!(BTreeSet::from_iter(&list).len(), list.len(), "{case}: applied twice");
        }
    }
}

fn lan(node: NodeBuilder) -> NodeBuilder {
    node.preset(Preset::Lan)
}

async fn start_holder(cluster: &mut Cluster, name: &str, world: &World, load: &mut Load) {
    let node = cluster.start_with(name, lan).await.unwrap();
    world.hold(&node, placement()).evict_after(2 * SECOND);
    load.add_caller(&node, SECOND / 4);
}

#[tokio::test(start_paused = true)]
async fn crashes_pauses_splits_and_failing_saves_lose_no_change_and_no_timer() {
    let factor: u64 = std::env::var("SEED_FACTOR").map_or(1, |factor| factor.parse().unwrap());
    for seed in (0..quick_or_full(1, 3) * factor).map(seed) {
        let mut rng = StdRng::seed_from_u64(seed);
        let transports = *[Transports::Stream, Transports::Both].choose(&mut rng).unwrap();
        let mut cluster = Cluster::new(seed).with_transports(transports);
        let world = World::with_store(true);
        world.facts().save_time = Duration::from_millis(rng.random_range(1..100));
        let mut load = Load::default();
        let caller = cluster.start_with("caller", lan).await.unwrap();
        load.add_caller(&caller, SECOND / 10);
        let client = caller.shard_client(placement()).unwrap();
        load.add_timers(client.clone());
        let _watchers: JoinSet<_> =
            keys().take(5).map(|key| load.watch(client.clone(), key)).collect();
        for name in HOLDERS {
            start_holder(&mut cluster, name, &world, &mut load).await;
        }
        for round in 0..12 {
            let name = *HOLDERS.choose(&mut rng).unwrap();
            let time = Duration::from_millis(rng.random_range(0..20_000));
            let late = StoreFault::WritesLate(Duration::from_millis(rng.random_range(0..3000)));
            let faults = [StoreFault::Fails, StoreFault::Stalls, late];
            world.rows().set_fault(faults.choose(&mut rng).copied());
            wait(Duration::from_millis(rng.random_range(0..2000))).await;
            world.rows().set_fault(None);
            wait(Duration::from_millis(rng.random_range(0..2000))).await;
            let stopped = match round % 6 {
                0 => {
                    cluster.pause(name);
                    Vec::new()
                }
                1 => {
                    cluster.partition(&[name]);
                    Vec::new()
                }
                2 => {
                    cluster.power_off(name).await;
                    vec![name]
                }
                3 => {
                    cluster.leave(name).await;
                    vec![name]
                }
                4 => {
                    cluster.crash(name).await;
                    vec![name]
                }
                _ => {
                    for name in HOLDERS {
                        cluster.crash(name).await;
                    }
                    HOLDERS.into()
                }
            };
            wait(time).await;
            cluster.heal();
            for name in stopped {
                start_holder(&mut cluster, name, &world, &mut load).await;
            }
            cluster.resume(name);
        }
        cluster.converged().await;
        load.callers.shutdown().await;
        // By then, each timer is due, and each copy has been compared with its row.
        wait(75 * SECOND).await;
        assert!(load.acked.lock().len() > 500, "seed {seed}");
        let list_of = |key: &str| world.row(key).numbers;
        load.check(list_of, &format!("seed {seed}"));
        assert!(load.armed.lock().len() > 50, "seed {seed}");
        for key in load.armed.lock().iter() {
            assert!(world.runs(key) > 0 && world.row(key).due.is_none(), "seed {seed}: {key}");
        }
        for (key, numbers) in load.watched.lock().iter() {
            assert_eq!(*numbers, list_of(key), "seed {seed}: the watcher of {key}");
        }
        for key in keys().take(20) {
            assert_eq!(client.call(&key, Ask::Read).await, Ok(list_of(&key)), "seed {seed}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn holders_that_leave_together_under_load_on_several_threads_lose_nothing() {
    async fn run(has_save: bool) {
        let mut cluster = Cluster::new(seed(1));
        let store = Store::default();
        let mut load = Load::default();
        let mut holders = Vec::new();
        for name in HOLDERS {
            let node = cluster.start_with(name, lan).await.unwrap();
            let hold = if has_save { Store::hold } else { Store::hold_without_save };
            holders.push((hold(&store, &node, placement()), node));
        }
        cluster.converged().await;
        holders.iter().for_each(|(_, node)| load.add_caller(node, SECOND / 200));
        let acked = || load.acked.lock().len();
        rumormill_testkit::until(|| acked() > 100).await;
        let mut leaves = JoinSet::new();
        for (rows, node) in holders {
            leaves.spawn(async move { tokio::join!(rows.remaining(), node.leave()).0 });
            // The first holders still find takers, which leave during the hand-over.
            wait(SECOND * 3 / 4).await;
        }
        let mut remaining = BTreeMap::<String, Vec<u64>>::new();
        for (key, row) in leaves.join_all().await.into_iter().flatten() {
            // A hand-over that was cut off leaves two copies.
            let longest = remaining.entry(key).or_default();
            *longest = std::cmp::max_by_key(longest.clone(), row.numbers, Vec::len);
        }
        load.callers.shutdown().await;
        assert_eq!(remaining.is_empty(), has_save);
        let list_of = |key: &str| remaining.get(key).cloned().unwrap_or_else(|| store.numbers(key));
        load.check(list_of, &format!("has_save: {has_save}"));
    }
    tokio::join!(run(true), run(false));
}

const HOLDERS: [&str; 3] = ["a", "b", "c"];
