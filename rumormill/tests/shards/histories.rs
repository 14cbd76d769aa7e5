//! Random restarts and faults under load, with a check of each key's history.

use std::collections::BTreeSet;

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};
use rumormill::{
    NodeId,
    testing::{Link, Transports},
};
use rumormill_testkit::rows;

use super::*;

/// A cluster under load.
struct Run {
    cluster: Cluster,
    rng: StdRng,
    /// The holders that run and are not leaving.
    holders: BTreeMap<String, Lists>,
    leaves: JoinSet<(String, Lists, Node)>,
    client: ShardClient,
    callers: JoinSet<Vec<Change>>,
    is_over: Arc<AtomicBool>,
    _outside: rumormill::Client,
}

/// A call, and the length of the list after it.
struct Change {
    key: String,
    number: u64,
    reply: Result<usize, CallError<Never>>,
}

impl Run {
    async fn start(seed: u64, size: usize) -> Self {
        let mut rng = StdRng::seed_from_u64(seed);
        let transports = *[Transports::Stream, Transports::Both].choose(&mut rng).unwrap();
        let mut cluster = Cluster::new(seed).with_transports(transports);
        let latency = Duration::from_millis(rng.random_range(1..40));
        cluster.network().set_default_link(Link {
            latency,
            jitter: latency / 2,
            ..Link::default()
        });
        let caller = cluster.start_with("caller", as_usual).await.unwrap();
        let outside = cluster.client_with("outside", as_usual).await.unwrap();
        let client = caller.shard_client(placement()).unwrap();
        let is_over = Arc::<AtomicBool>::default();
        let mut callers = JoinSet::new();
        for (client, first) in
            [(client.clone(), 0), (outside.shard_client(placement()).unwrap(), 4)]
        {
            (first..first + 4).for_each(|number| {
                _ = callers.spawn(push(client.clone(), number, is_over.clone()))
            });
        }
        let holders = BTreeMap::new();
        let mut run = Self {
            cluster,
            rng,
            holders,
            leaves: JoinSet::new(),
            client,
            callers,
            is_over,
            _outside: outside,
        };
        for number in 0..size {
            run.add(format!("n{number}")).await;
        }
        wait(5 * SECOND).await;
        run
    }

    async fn add(&mut self, name: String) {
        let node = self.cluster.start_with(&name, as_usual).await;
        self.holders.insert(name, hold(&node.unwrap(), placement()));
    }

    fn any_holder(&mut self) -> String {
        Vec::from_iter(self.holders.keys().cloned()).choose(&mut self.rng).unwrap().clone()
    }

    fn begin_leave(&mut self) {
        let name = self.any_holder();
        let lists = self.holders.remove(&name).unwrap();
        let node = self.cluster.node(&name).clone();
        self.leaves.spawn(async move {
            node.leave().await;
            (name, lists, node)
        });
    }

    /// Starts the members again that have left.
    async fn restart(&mut self) {
        while let Some(left) = self.leaves.try_join_next() {
            let (name, lists, node) = left.unwrap();
            assert_eq!(node.operator().drain_report().unwrap().failed_hooks, []);
            assert_eq!(lists.remaining().await, []);
            self.add(name).await;
        }
    }

    /// Cuts a host off for up to 3 s.
    async fn fault(&mut self) {
        let name = match self.rng.random_range(0..4) {
            0 => "caller".into(),
            1 => "outside".into(),
            _ => self.any_holder(),
        };
        self.cluster.partition(&[&name]);
        wait(Duration::from_millis(self.rng.random_range(200..=3000))).await;
        self.cluster.heal();
    }

    async fn pause(&mut self, max_ms: u64) {
        wait(Duration::from_millis(self.rng.random_range(0..max_ms))).await;
    }

    /// Ends the load, and returns its calls with the lists at the end.
    async fn finish(mut self) -> (Vec<Change>, BTreeMap<String, Vec<u64>>) {
        wait(30 * SECOND).await;
        self.restart().await;
        self.is_over.store(true, Relaxed);
        let changes: Vec<_> = self.callers.join_all().await.into_iter().flatten().collect();
        wait(10 * SECOND).await;
        let mut lists = BTreeMap::new();
        for key in keys() {
            lists.insert(key.clone(), self.client.call(key, Ask::Read).await.unwrap());
        }
        let stats = Vec::from_iter(self.holders.values().map(Shards::stats));
        assert_eq!(stats.iter().map(|it| it.partitions).sum::<usize>(), 64, "each has one holder");
        assert_eq!(stats.iter().map(|it| it.duplicates).sum::<u64>(), 0);
        (changes, lists)
    }
}

/// The promise about faults of 3 s is that of the default preset.
fn as_usual(node: rumormill::NodeBuilder) -> rumormill::NodeBuilder {
    node.preset(rumormill::Preset::Lan)
}

async fn push(client: ShardClient, caller: u64, is_over: Arc<AtomicBool>) -> Vec<Change> {
    let mut changes = Vec::new();
    while !is_over.load(Relaxed) {
        let number = changes.len() as u64 * 8 + caller;
        let key = format!("key/{}", number * 37 % 100);
        let reply = client.call(&key, Push(number)).await;
        changes.push(Change { key, number, reply });
        wait(Duration::from_millis(100)).await;
    }
    changes
}

/// Returns the seeds, each with a number of holders.
fn cases() -> Vec<(u64, usize)> {
    let factor = std::env::var("SEED_FACTOR").map_or(1, |factor| factor.parse().unwrap());
    let further =
        (0..factor).flat_map(|round| [1, 2, 5, 20].map(|size| (100 * round + size as u64, size)));
    // With 1002, a call fails unless a member that has handed all over waits for late calls.
    rows([(7, 3), (1002, 2)], further)
        .into_iter()
        .map(|(number, size)| (seed(number), size))
        .collect()
}

#[tokio::test(start_paused = true)]
async fn restarts_drains_and_short_faults_lose_no_change_and_fail_no_call() {
    for (seed, size) in cases() {
        let warnings = Warnings::capture();
        let mut run = Run::start(seed, size).await;
        for round in 0..6 {
            run.restart().await;
            run.pause(1500).await;
            if run.holders.len() == 1 {
                run.add(format!("joiner{round}")).await;
                run.pause(1500).await;
            }
            for _ in 0..run.rng.random_range(1..=2).min(run.holders.len() - 1) {
                run.begin_leave();
            }
            run.pause(2000).await;
            run.fault().await;
            if run.holders.len() > 1 {
                let name = run.any_holder();
                let state = run.cluster.node(&name).state().clone();
                state.set_readiness(Readiness::Draining).unwrap();
                run.pause(2000).await;
                state.set_readiness(Readiness::Ready).unwrap();
            }
            // Faults that follow each other closely would add up to a longer one.
            wait(6 * SECOND).await;
        }
        let (changes, lists) = run.finish().await;
        for Change { key, number, reply } in &changes {
            let len = reply
                .as_ref()
                .unwrap_or_else(|error| panic!("seed {seed}, {size} holders: {error}"));
            assert_eq!(lists[key].get(len - 1), Some(number), "seed {seed}, {size} holders: {key}");
        }
        assert_eq!(lists.values().map(Vec::len).sum::<usize>(), changes.len(), "seed {seed}");
        assert_eq!(warnings.find(&["placement"]), [""; 0], "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_crash_during_a_hand_over_loses_only_what_that_member_held_or_was_offered() {
    for (seed, size) in cases().into_iter().filter(|(_, size)| *size > 1) {
        for crashes_sender in [true, false] {
            let mut run = Run::start(seed, size).await;
            let table = |run: &Run| {
                let selected = placement().among("shards/lists".parse().unwrap());
                let caller = run.cluster.node("caller");
                rumormill::state::Ownership::of(&caller.state().view(), &selected, caller.id())
            };
            let before = table(&run);
            let mut name = run.any_holder();
            run.add("joiner".into()).await;
            // The answers to the first offers are lost with the member.
            while run.holders["joiner"].stats().received == 0 {
                wait(Duration::from_millis(1)).await;
            }
            let after = table(&run);
            if !crashes_sender {
                name = "joiner".into();
            }
            let crashed: NodeId = run.cluster.node(&name).id();
            run.holders.remove(&name);
            run.cluster.power_off(&name).await;
            let (changes, lists) = run.finish().await;
            let is_safe =
                |key: &str| ![&before, &after].iter().any(|it| it.owner(key) == Some(crashed));
            let mut checked = 0;
            for Change { key, number, reply } in
                changes.iter().filter(|change| is_safe(&change.key))
            {
                if let Ok(len) = reply {
                    assert_eq!(
                        lists[key].get(len - 1),
                        Some(number),
                        "seed {seed}, {size} holders: {key}"
                    );
                    checked += 1;
                }
            }
            assert!(checked > 100, "seed {seed}");
            let all = Vec::from_iter(lists.into_values().flatten());
            assert_eq!(BTreeSet::from_iter(&all).len(), all.len(), "no change is applied twice");
        }
    }
}
