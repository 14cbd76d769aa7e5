//! One fault at a time, under load: each acknowledged write survives or is replaced by a later one.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::{collections::BTreeMap, time::Duration};

use rumormill::{
    Node, NodeBuilder, Readiness,
    testing::{Cluster, Link},
};
use rumormill_kv::Store;
use rumormill_testkit::rows;
use tokio::time::{Instant, sleep_until};

#[tokio::test(start_paused = true)]
async fn writes_of_both_sides_of_a_partition_are_merged() {
    let mut test = Test::start(1, &["a", "b", "c", "d", "e"]).await;
    test.cluster.partition(&["a", "b"]);
    test.write(30).await;
    assert!(test.nodes["a"].1.put("only/a", Some(vec![1])).await.is_ok());
    assert_eq!(test.nodes["e"].1.get("only/a").await.unwrap(), None);
    test.acked.insert("only/a".into(), vec![vec![1]]);
    test.cluster.heal();
    test.write(1).await;
    test.check().await;
}

#[tokio::test(start_paused = true)]
async fn the_shards_of_a_crashed_node_get_a_third_replica_again() {
    let mut test = Test::start(2, &["a", "b", "c", "d"]).await;
    test.cluster.crash("b").await;
    test.nodes.remove("b");
    assert_eq!(test.write(2).await, 0, "two owners are enough");
    test.check().await;
}

#[tokio::test(start_paused = true)]
async fn a_restarted_node_gets_its_shards_back() {
    let mut test = Test::start(3, &["a", "b", "c"]).await;
    test.add("b").await;
    test.write(1).await;
    test.check().await;
}

#[tokio::test(start_paused = true)]
async fn a_joiner_takes_its_shards_over() {
    let mut test = Test::start(4, &["a", "b", "c"]).await;
    test.add("d").await;
    test.write(2).await;
    test.check().await;
}

#[tokio::test(start_paused = true)]
async fn all_nodes_can_be_replaced_at_once_by_draining() {
    let mut test = Test::start(5, &["a", "b", "c"]).await;
    for name in ["d", "e", "f"] {
        test.add(name).await;
    }
    let [a, b, c] = ["a", "b", "c"].map(|name| test.nodes.remove(name).unwrap());
    tokio::try_join!(a.1.drain(&a.0), b.1.drain(&b.0), c.1.drain(&c.0)).unwrap();
    for name in ["a", "b", "c"] {
        test.cluster.leave(name).await;
    }
    test.check().await;
}

/// The old nodes hand shards to the joiners while those hand them back.
#[tokio::test(start_paused = true)]
async fn joiners_can_be_drained_while_they_get_their_shards() {
    for millis in rows([1000], [500, 1500, 2500]) {
        let mut test = Test::start(6, &["a", "b", "c"]).await;
        let link = Link { latency: Duration::from_millis(100), ..Link::default() };
        test.cluster.network().set_default_link(link);
        for name in ["x", "y", "z"] {
            test.add(name).await;
        }
        test.nodes["a"].0.state().wait_for(|view| view.ready().len() == 6).await;
        pause(Duration::from_millis(millis)).await;
        let [x, y, z] = ["x", "y", "z"].map(|name| test.nodes.remove(name).unwrap());
        tokio::try_join!(x.1.drain(&x.0), y.1.drain(&y.0), z.1.drain(&z.0)).unwrap();
        for name in ["x", "y", "z"] {
            test.cluster.leave(name).await;
        }
        test.check().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_drain_fails_while_no_two_nodes_can_take_the_shards() {
    let mut test = Test::start(7, &["a", "b"]).await;
    let (node, store) = test.nodes.remove("a").unwrap();
    assert!(store.drain(&node).await.unwrap_err().to_string().starts_with("too few"));
    for name in ["c", "d"] {
        test.add(name).await;
    }
    pause(Duration::from_secs(5)).await;
    store.drain(&node).await.unwrap();
    test.cluster.leave("a").await;
    test.check().await;
}

#[tokio::test(start_paused = true)]
async fn a_node_with_a_fresh_key_gets_the_shards_of_its_name() {
    let mut test = Test::start(8, &["a", "b", "c", "d"]).await;
    let shards = |test: &Test, host| test.nodes[host].1.ownership().my_partitions().collect();
    let before: Vec<u32> = shards(&test, "d");
    test.cluster.crash("d").await;
    test.nodes.remove("d");
    test.add_with("next-host", |node| node.name("d")).await;
    assert_eq!(test.write(5).await, 0, "two healthy owners are left");
    test.check().await;
    assert_eq!(shards(&test, "next-host"), before);
}

struct Test {
    cluster: Cluster,
    nodes: BTreeMap<&'static str, (Node, Store)>,
    /// For each key, the last acknowledged value and all that were written after it.
    acked: BTreeMap<String, Vec<Vec<u8>>>,
    writes: usize,
}

impl Test {
    async fn start(seed: u64, names: &[&'static str]) -> Self {
        let (nodes, acked) = (BTreeMap::new(), BTreeMap::new());
        let mut test = Self { cluster: Cluster::new(seed), nodes, acked, writes: 0 };
        for name in names {
            test.add(name).await;
        }
        pause(Duration::from_secs(10)).await;
        assert_eq!(test.write(5).await, 0);
        test
    }

    async fn add(&mut self, name: &'static str) {
        self.add_with(name, |node| node).await;
    }

    async fn add_with(&mut self, name: &'static str, configure: fn(NodeBuilder) -> NodeBuilder) {
        let starting = |node| configure(node).readiness(Readiness::Starting);
        let node = self.cluster.start_with(name, starting).await.unwrap();
        self.nodes.insert(name, (node.clone(), Store::start(&node).unwrap()));
    }

    /// Writes through all nodes in turn for some seconds, and returns how many writes have failed. Every
    /// other write has a new key, which no later write can repair.
    async fn write(&mut self, seconds: u64) -> usize {
        let (end, mut failed) = (Instant::now() + Duration::from_secs(seconds), 0);
        while Instant::now() < end {
            self.writes += 1;
            let number = if self.writes.is_multiple_of(2) { self.writes } else { self.writes % 14 };
            let (key, value) = (format!("key/{number}"), self.writes.to_string().into_bytes());
            let (_, store) = self.nodes.values().nth(self.writes / 2 % self.nodes.len()).unwrap();
            if store.put(&key, Some(value.clone())).await.is_ok() {
                self.acked.insert(key, vec![value]);
            } else {
                self.acked.entry(key).and_modify(|values| values.push(value));
                failed += 1;
            }
            pause(Duration::from_millis(100)).await;
        }
        failed
    }

    /// Checks that exactly the three owners of each key have one value, which is not older than the last
    /// acknowledged one.
    async fn check(&self) {
        self.cluster.converged().await;
        pause(Duration::from_secs(40)).await;
        let (_, reader) = self.nodes.values().next().unwrap();
        for (key, allowed) in &self.acked {
            let value = reader.get(key).await.unwrap();
            assert!(
                value.as_ref().is_some_and(|value| allowed.contains(value)),
                "{key} is {value:?}"
            );
            assert_eq!(reader.ownership().owners(key).len(), 3);
            for (name, (_, store)) in &self.nodes {
                let expected = value.clone().filter(|_| store.ownership().is_mine(key));
                assert_eq!(store.local(key), expected, "{key} at {name}");
            }
        }
    }
}

async fn pause(duration: Duration) {
    sleep_until(Instant::now() + duration).await;
}
