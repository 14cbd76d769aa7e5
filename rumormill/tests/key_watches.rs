//! Many watches of keys on one node, in virtual time.
#![cfg(feature = "testing")]

use std::{
    collections::BTreeMap,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
    task::{Context, Wake, Waker},
    time::Duration,
};

use futures_util::FutureExt;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use rumormill::testing::Cluster;
use rumormill_testkit::quick_or_full;
use tokio::time::{Instant, sleep_until};

use crate::seeds::shifted;

#[tokio::test(start_paused = true)]
async fn only_its_own_keys_wake_a_watch() {
    struct Wakes(AtomicUsize);

    impl Wake for Wakes {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, SeqCst);
        }
    }

    let mut cluster = Cluster::new(shifted(1));
    let node = cluster.start("a").await.unwrap();
    let wakes = Arc::new(Wakes(AtomicUsize::new(0)));
    let waker = Waker::from(wakes.clone());
    let mut watch = node.state().watch_keys("room/1/");
    let mut next = pin!(watch.next());
    assert!(next.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());

    node.state().set("room/1", "").unwrap();
    cluster.start("b").await.unwrap().state().set("room/10/ann", "").unwrap();
    node.state().watch_keys("room/10/").next().await.unwrap();
    cluster.leave("b").await;
    assert_eq!(wakes.0.load(SeqCst), 0);
    node.state().set("room/1/ann", "").unwrap();
    assert_eq!(wakes.0.load(SeqCst), 1);
}

#[tokio::test(start_paused = true)]
async fn slow_readers_of_nested_prefixes_end_up_with_the_view() {
    let mut rng = StdRng::seed_from_u64(shifted(2));
    let mut cluster = Cluster::new(shifted(2));
    // It often has no room for a state.
    let node =
        cluster.start_with("reader", |node| node.set("state.max_total", "10KiB")).await.unwrap();
    let names = ["a", "b", "c"];
    for name in names {
        cluster.start(name).await.unwrap();
    }
    let prefixes = ["", "a", "a", "aa", "aab", "ab", "b", "bé", "bè"];
    let start = |prefix| (prefix, node.state().watch_keys(prefix), BTreeMap::new());
    let mut readers = prefixes.map(start);
    for _ in 0..quick_or_full(150, 600) {
        let name = names[rng.random_range(0..names.len())];
        let key = ["a", "aa", "aac", "ab", "ba", "bé", "c"][rng.random_range(0..7)];
        let state = cluster.node(name).state();
        let index = rng.random_range(0..readers.len());
        match rng.random_range(0..30) {
            0 => drop(cluster.start(name).await.unwrap()),
            1 => readers[index] = start(prefixes[index]),
            2..16 => state.remove(key).unwrap(),
            _ => state.set(key, vec![0; rng.random_range(0..3000)]).unwrap(),
        }
        sleep_until(Instant::now() + Duration::from_millis(200)).await;

        let view = node.state().view();
        let (prefix, watch, keys) = &mut readers[index];
        while let Some(change) = watch.next().now_or_never().flatten() {
            let key = (change.node, String::from(change.key));
            match change.value {
                Some(value) => assert_ne!(keys.insert(key, value.len()), Some(value.len())),
                None => assert!(keys.remove(&key).is_some()),
            }
        }
        for member in &view {
            let Some(state) = member.state() else { continue };
            let read = keys.iter().filter(|((node, _), _)| *node == member.id());
            let held = state.with_prefix(prefix).map(|(key, value)| (key, value.len()));
            assert!(read.map(|((_, key), len)| (&**key, *len)).eq(held), "{prefix}: {keys:?}");
        }
    }
}
