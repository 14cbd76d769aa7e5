//! Holders that return with outdated copies, and senders whose receiver fails.

use std::sync::atomic::AtomicI64;

use rumormill::{Admission, Preset, endpoint::Clock};

use super::*;
use crate::shards::store::Store;

/// The ways in which a holder is away.
#[derive(Clone, Copy, Debug)]
enum Absence {
    Paused,
    CutOff,
}

impl Absence {
    fn begin(self, cluster: &Cluster) {
        match self {
            Self::Paused => cluster.pause("c"),
            Self::CutOff => cluster.partition(&["c"]),
        }
    }

    fn end(self, cluster: &Cluster) {
        cluster.resume("c");
        cluster.heal();
    }
}

/// Starts three holders, of which two have to agree.
async fn three<T>(hold: impl Fn(&Node, Placement) -> T) -> (Cluster, Vec<T>) {
    let mut cluster = Cluster::new(seed(1));
    let mut holders = Vec::new();
    for name in ["a", "b", "c"] {
        let node = cluster.start_with(name, |node| node.preset(Preset::Lan)).await.unwrap();
        holders.push(hold(&node, placement().min_members(2)));
    }
    cluster.converged().await;
    (cluster, holders)
}

async fn keys_of<T: Value>(shards: &Shards<T>) -> Vec<String> {
    let mut visit = shards.visit();
    let mut keys = Vec::new();
    while let Some(entry) = visit.next().await {
        keys.push(entry.key().to_owned());
    }
    keys
}

/// Reads a key again and again while its holder returns, and checks each reply.
async fn expect<T: Value>(shards: Shards<T>, key: String, expected: Vec<u64>) {
    let end = Instant::now() + 15 * SECOND;
    while Instant::now() < end {
        if let Ok(numbers) = shards.call(&key, Ask::Read).await {
            assert_eq!(numbers, expected, "{key}");
        }
        wait(SECOND / 10).await;
    }
    assert_eq!(shards.call(&key, Ask::Read).await, Ok(expected), "{key}");
}

#[tokio::test(start_paused = true)]
async fn newer_values_and_removals_stay_and_untouched_keys_come_back() {
    // A draining holder sends its old copies, and any other one gets the new ones.
    for (absence, is_draining) in
        [(Absence::Paused, false), (Absence::CutOff, false), (Absence::Paused, true)]
    {
        let (cluster, holders) = three(hold).await;
        let events = Vec::from_iter(holders.iter().map(events_of));
        for key in keys() {
            holders[0].call(key, Push(1)).await.unwrap();
        }
        let away = keys_of(&holders[2]).await;
        absence.begin(&cluster);
        wait(15 * SECOND).await;
        let [changed, removed, untouched, ..] = &away[..] else { panic!("{away:?}") };
        holders[0].call(changed, Push(2)).await.unwrap();
        holders[0].call(removed, Ask::Remove).await.unwrap();
        if is_draining {
            cluster.node("c").state().set_readiness(Readiness::Draining).unwrap();
        }
        // This keeps the newer copy from moving, so the old one could be served meanwhile.
        let _busy = tokio::spawn(holders[0].call(changed, Ask::Wait(9)).into_future());
        absence.end(&cluster);
        expect(holders[2].clone(), changed.clone(), vec![2]).await;
        assert_eq!(holders[2].call(removed, Ask::Read).await.unwrap(), [0; 0], "{absence:?}");
        assert_eq!(holders[2].call(untouched, Ask::Read).await.unwrap(), [1], "{absence:?}");
        let mut losers = BTreeMap::new();
        for event in events.iter().flat_map(|events| std::mem::take(&mut *events.lock())) {
            if let Event::Duplicate { key, value } = event {
                losers.insert(key, value);
            }
        }
        assert_eq!(losers, [changed, removed].map(|key| (key.clone(), vec![1])).into());
    }
}

#[tokio::test(start_paused = true)]
async fn a_copy_that_was_only_read_replaces_no_changed_one() {
    for (absence, is_draining) in
        [(Absence::Paused, false), (Absence::CutOff, false), (Absence::Paused, true)]
    {
        let (cluster, holders) = three(|node, _| hold(node, placement())).await;
        // The values reach `c` in a hand-over.
        cluster.node("c").state().set_readiness(Readiness::Draining).unwrap();
        wait(5 * SECOND).await;
        for key in keys() {
            holders[0].call(key, Push(1)).await.unwrap();
        }
        cluster.node("c").state().set_readiness(Readiness::Ready).unwrap();
        wait(5 * SECOND).await;
        let removed = keys_of(&holders[2]).await.remove(0);
        absence.begin(&cluster);
        wait(15 * SECOND).await;
        holders[0].call(&removed, Ask::Remove).await.unwrap();
        for key in keys() {
            holders[0].call(key, Ask::Read).await.unwrap();
        }
        if is_draining {
            cluster.node("c").state().set_readiness(Readiness::Draining).unwrap();
        }
        absence.end(&cluster);
        wait(30 * SECOND).await;
        for key in keys() {
            let expected = if key == removed { vec![] } else { vec![1] };
            assert_eq!(holders[0].call(&key, Ask::Read).await, Ok(expected), "{key} {absence:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_change_through_a_shared_reference_is_no_read() {
    type Cell = std::sync::Mutex<u64>;
    let (cluster, holders) = three(|node, placement| {
        let cells = node.shards(placement, async |_key| Ok(Cell::default())).unwrap();
        let set = async |cell: &mut Cell, Push(number)| {
            *cell.get_mut().unwrap() = number;
            Ok(0)
        };
        cells.serve(set).unwrap();
        let add = async |cell: Entry<Cell>, _: Ask| {
            let mut number = cell.lock().unwrap();
            *number += 1;
            Ok(vec![*number])
        };
        cells.serve_entry(add).unwrap();
        cells
    })
    .await;
    for key in keys() {
        holders[0].call(key, Push(100)).await.unwrap();
    }
    let key = keys_of(&holders[2]).await.remove(0);
    Absence::Paused.begin(&cluster);
    wait(15 * SECOND).await;
    assert_eq!(holders[0].call(&key, Ask::Read).await, Ok(vec![1]));
    Absence::Paused.end(&cluster);
    wait(15 * SECOND).await;
    assert_eq!(holders[0].call(&key, Ask::Read).await, Ok(vec![2]));
}

#[tokio::test(start_paused = true)]
async fn keys_move_to_and_from_a_holder_that_serves_only_the_offers_of_0_14() {
    let (mut cluster, _, client) = filled(&["a"]).await;
    let old = start(&mut cluster, "old").await;
    assert!(cluster.node("old").protocols().stop_serving("rumormill/offers/3/lists"));
    cluster.leave("a").await;
    assert_eq!((old.stats().keys, kept(&client).await), (100, 100));
    start(&mut cluster, "b").await;
    cluster.leave("old").await;
    assert_eq!(kept(&client).await, 100);
}

#[tokio::test(start_paused = true)]
async fn a_copy_that_was_only_read_wins_if_load_has_returned_something_new() {
    let store = Store::default();
    let (mut cluster, holders) = three(|node, it| store.hold_without_save(node, it)).await;
    for key in keys() {
        holders[0].call(key, Push(1)).await.unwrap();
    }
    let key = keys_of(&holders[2]).await.remove(0);
    cluster.pause("c");
    wait(15 * SECOND).await;
    let writer = store.hold(&cluster.start("writer").await.unwrap(), Placement::new("writer"));
    writer.call(&key, Push(2)).timeout(60 * SECOND).await.unwrap();
    assert_eq!(holders[0].call(&key, Ask::Read).await, Ok(vec![2]));
    cluster.resume("c");
    wait(30 * SECOND).await;
    assert_eq!(holders[0].call(&key, Ask::Read).await, Ok(vec![2]));
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_founded_a_second_cluster_replaces_no_value_of_the_larger_one() {
    for writes in [false, true] {
        let cluster = Cluster::new(seed(1));
        let builder = |name| cluster.builder(name, Admission::Open).unwrap().preset(Preset::Lan);
        let alice = builder("alice").start().await.unwrap();
        let bob = builder("bob").join_all(alice.addresses()).start().await.unwrap();
        let carol = builder("carol").join_all(alice.addresses()).start().await.unwrap();
        let [_, at_bob, _] = [&alice, &bob, &carol].map(|node| hold(node, placement()));
        wait(30 * SECOND).await;
        for key in keys() {
            at_bob.call(key, Push(1)).await.unwrap();
        }
        alice.leave().await;
        drop(alice);
        cluster.partition(&["alice"]);
        let alice = builder("alice").start().await.unwrap();
        let at_alice = hold(&alice, placement());
        wait(20 * SECOND).await;
        for key in keys() {
            assert_eq!(at_alice.call(&key, Ask::Read).timeout(99 * SECOND).await, Ok(vec![]));
            if writes {
                at_alice.call(key, Push(2)).await.unwrap();
            }
        }
        cluster.heal();
        wait(120 * SECOND).await;
        assert_eq!(alice.state().view().len(), 3);
        for key in keys() {
            assert_eq!(at_bob.call(&key, Ask::Read).await, Ok(vec![1]), "{key} {writes}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_holder_whose_machine_has_slept_serves_no_old_value() {
    static STEP: AtomicI64 = AtomicI64::new(0);
    let clock = Clock::monotonic().with_step(&STEP);
    let store = Store::default();
    let node =
        Cluster::new(seed(1)).start_with("a", |node| node.simulated(1, clock)).await.unwrap();
    let rows = store.hold(&node, placement());
    rows.call("k", Push(1)).await.unwrap();
    let other = Cluster::new(seed(2)).start("other").await.unwrap();
    store.hold(&other, placement()).call("k", Push(2)).await.unwrap();
    // The monotonic clock stands still during a sleep.
    STEP.store(10, Relaxed);
    assert_eq!(rows.call("k", Ask::Read).await, Ok(vec![1, 2]));
}

#[tokio::test(start_paused = true)]
async fn a_visit_that_skips_outdated_keys_is_not_complete() {
    let mut cluster = Cluster::new(seed(1));
    let rows = Store::default().hold(&cluster.start("a").await.unwrap(), placement());
    rows.call("k", Push(1)).await.unwrap();
    cluster.pause("a");
    wait(10 * SECOND).await;
    cluster.resume("a");
    wait(10 * SECOND).await;
    assert_eq!(rows.stats().keys, 1);
    let mut visit = rows.visit();
    assert!(visit.next().await.is_none() && !visit.is_complete());
}

#[tokio::test(start_paused = true)]
async fn what_the_smaller_side_of_a_split_has_loaded_replaces_no_value_of_the_majority() {
    let (cluster, holders) = three(|node, _| hold(node, placement())).await;
    for key in keys() {
        holders[0].call(key, Push(1)).await.unwrap();
    }
    cluster.partition(&["c"]);
    wait(60 * SECOND).await;
    for key in keys() {
        holders[2].call(key, Ask::Read).await.unwrap();
    }
    cluster.heal();
    cluster.converged().await;
    for key in keys() {
        assert_eq!(holders[0].call(&key, Ask::Read).await, Ok(vec![1]), "{key}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_holder_that_is_cut_off_alone_does_not_count_silent_members_for_its_side() {
    for seed in (1..=quick_or_full(3, 6)).map(seed) {
        let mut cluster = Cluster::new(seed);
        let mut holders = Vec::new();
        for name in ["a", "b", "c", "x", "y", "z"] {
            let node = cluster.start_with(name, |node| node.preset(Preset::Lan)).await.unwrap();
            holders.extend((name < "x").then(|| hold(&node, placement())));
        }
        cluster.converged().await;
        for key in keys().take(30) {
            holders[0].call(key, Push(1)).await.unwrap();
        }
        cluster.partition(&["c"]);
        for _ in 0..50 {
            for key in keys().take(30) {
                tokio::spawn(holders[2].call(key, Ask::Read).timeout(SECOND).into_future());
            }
            wait(SECOND).await;
        }
        cluster.heal();
        cluster.converged().await;
        for key in keys().take(30) {
            assert_eq!(holders[0].call(&key, Ask::Read).await, Ok(vec![1]), "{key}, seed {seed}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn after_an_even_split_a_holder_keeps_the_keys_that_it_has_gone_on_serving() {
    let mut cluster = Cluster::new(seed(1));
    let mut holders = Vec::new();
    for name in ["a", "b"] {
        let node = cluster.start_with(name, |node| node.preset(Preset::Lan)).await.unwrap();
        holders.push(hold(&node, placement()));
    }
    cluster.converged().await;
    for key in keys() {
        holders[0].call(key, Push(1)).await.unwrap();
    }
    let of_b = keys_of(&holders[1]).await;
    let (used, idle) = of_b.split_at(of_b.len() / 2);
    cluster.partition(&["b"]);
    wait(40 * SECOND).await;
    for key in &of_b {
        holders[0].call(key, Push(2)).await.unwrap();
    }
    for key in used {
        holders[1].call(key, Ask::Read).await.unwrap();
    }
    cluster.heal();
    cluster.converged().await;
    for (keys, expected) in [(used, 1), (idle, 2)] {
        for key in keys {
            assert_eq!(holders[0].call(key, Ask::Read).await, Ok(vec![expected]), "{key}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_returning_holder_with_a_store_serves_no_old_value() {
    for absence in [Absence::Paused, Absence::CutOff] {
        let store = Store::default();
        let (cluster, holders) = three(|node, placement| store.hold(node, placement)).await;
        for key in keys() {
            holders[0].call(key, Push(1)).await.unwrap();
        }
        let away = keys_of(&holders[2]).await;
        absence.begin(&cluster);
        wait(15 * SECOND).await;
        for key in &away {
            holders[0].call(key, Push(2)).await.unwrap();
        }
        absence.end(&cluster);
        let read = |key| expect(holders[2].clone(), key, vec![1, 2]);
        away.into_iter().take(5).map(read).collect::<JoinSet<_>>().join_all().await;
    }
}

#[tokio::test(start_paused = true)]
async fn after_a_split_both_copies_give_way_to_the_store() {
    let store = Store::default();
    let (cluster, holders) = three(|node, _| store.hold(node, placement())).await;
    cluster.partition(&["c"]);
    wait(60 * SECOND).await;
    for key in keys() {
        holders[0].call(&key, Push(1)).await.unwrap();
        holders[2].call(&key, Push(2)).await.unwrap();
    }
    cluster.heal();
    cluster.converged().await;
    for key in keys() {
        assert_eq!(holders[0].call(key, Push(3)).await, Ok(3));
    }
}

/// Starts the holder `new`, and returns during the `step` of its first offer: 0 while the reply to the open is on its
/// way, then the offer, the receipt, and the end of the stream.
async fn join_until(cluster: &mut Cluster, step: u32) -> Lists {
    let latency = SECOND / 20;
    cluster.network().set_default_link(rumormill::testing::Link { latency, ..Default::default() });
    let new = start(cluster, "new").await;
    let protocols = cluster.node("new").protocols();
    while protocols.stats().served["rumormill/offers/3/lists"].running == 0 {
        wait(SECOND / 1000).await;
    }
    wait(latency * step + latency / 2).await;
    new
}

#[tokio::test(start_paused = true)]
async fn a_sender_loads_the_keys_again_whose_receiver_has_failed_before_its_answer() {
    let (mut cluster, holders, _) = filled(&["old"]).await;
    let new = join_until(&mut cluster, 3).await;
    cluster.network().partition("new", "old");
    wait(SECOND).await;
    let key = keys_of(&new).await.remove(0);
    new.call(&key, Ask::Remove).await.unwrap();
    cluster.power_off("new").await;
    cluster.converged().await;
    assert_eq!((holders[0].stats().sent, holders[0].call(key, Ask::Read).await), (0, Ok(vec![])));
}

#[tokio::test(start_paused = true)]
async fn each_key_stays_with_its_sender_unless_the_failed_receiver_had_it() {
    for step in 0..4 {
        let (mut cluster, _, client) = filled(&["old"]).await;
        let new = join_until(&mut cluster, step).await;
        cluster.power_off("new").await;
        let had = new.remaining().await.len();
        cluster.converged().await;
        assert!(kept(&client).await + had >= 100, "step {step}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_silent_member_without_shards_delays_a_token_only_briefly() {
    let (mut cluster, holders) = three(hold).await;
    for key in keys() {
        holders[0].call(key, Push(1)).await.unwrap();
    }
    let key = keys_of(&holders[2]).await.remove(0);
    let mut call = None;
    for round in 0..4 {
        let name = format!("job{round}");
        cluster.start_with(&name, |node| node.preset(Preset::Lan)).await.unwrap();
        wait(SECOND).await;
        cluster.power_off(&name).await;
        if call.is_none() {
            cluster.crash("c").await;
            wait(SECOND).await;
            call = Some(tokio::spawn(holders[0].call(&key, Ask::Read).into_future()));
        }
        wait(2 * SECOND).await;
    }
    assert_eq!(call.unwrap().await.unwrap(), Ok(vec![]));
}

#[tokio::test(start_paused = true)]
async fn a_warning_names_the_member_that_blocks_a_token() {
    let mut cluster = Cluster::new(seed(1));
    let warnings = Warnings::capture();
    let mute = cluster.start("mute").await.unwrap();
    start(&mut cluster, "a").await;
    cluster.converged().await;
    // It announces the shards, and never answers.
    let never = async |(), _, _| std::future::pending().await;
    mute.serve(rumormill::Protocol::bytes("rumormill/tokens/1/lists", (), never).reserved())
        .unwrap();
    mute.state().set_tag("shards/lists", "8").unwrap();
    start(&mut cluster, "b").await;
    cluster.crash("a").await;
    wait(30 * SECOND).await;
    assert_eq!(warnings.find(&["it does not answer", "mute"]).len(), 1, "{:?}", warnings.all());
}

#[tokio::test(start_paused = true)]
async fn holders_with_different_placements_do_not_pass_partitions_back_and_forth() {
    let (mut cluster, holders, client) = filled(&["a"]).await;
    let warnings = Warnings::capture();
    let odd = hold(&cluster.start("odd").await.unwrap(), placement().one_per_name());
    wait(60 * SECOND).await;
    assert!(holders[0].stats().sent <= 64 && odd.stats().sent == 0, "{:?}", odd.stats());
    assert_eq!((kept(&client).await, warnings.find(&["the same placement"]).len()), (100, 1));
}
