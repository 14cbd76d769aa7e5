//! The node that names no other one, at its first start and after restarts.

use rumormill::{
    state::{Merge, View},
    testing::{EventKind, Link, Transports},
};
use rumormill_testkit::{quick_or_full, rows};

use super::*;
use crate::seeds::shifted;

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Highest(u64);

impl Merge for Highest {
    fn merge(&mut self, other: Self) -> bool {
        let is_higher = other.0 > self.0;
        self.0 = self.0.max(other.0);
        is_higher
    }
}

#[tokio::test(start_paused = true)]
async fn a_first_node_that_restarts_in_order_loses_nothing() {
    // It names no node, remembers them, names itself, or names the others.
    for (seeds, has_state) in
        [(&[][..], false), (&[], true), (&["alice"], false), (&["bob", "carol"], false)]
    {
        let cluster = Cluster::new(shifted(1));
        let dir = tempfile::tempdir().unwrap();
        let start_alice = async |seeds| {
            let builder = builder(&cluster, "alice", seeds);
            let builder = if has_state { builder.state_dir(dir.path()) } else { builder };
            builder.start().await.unwrap()
        };
        let alice = start_alice(&[]).await;
        let bob = start(&cluster, "bob", &["alice"]).await;
        let carol = start(&cluster, "carol", &["alice"]).await;
        let counters = [&alice, &bob, &carol].map(hold_counters);
        let shared = bob.state().shared::<Highest>("highest/1").unwrap();
        shared.merge(Highest(7)).unwrap();
        add_to_all(&counters[0], 3).await;
        alice.leave().await;
        pause(3 * SECOND).await;

        let alice = start_alice(seeds).await;
        let at_alice = alice.state().shared::<Highest>("highest/1").unwrap();
        let read = async {
            at_alice.synced().await;
            at_alice.read(|highest| highest.0)
        };
        let restarted = hold_counters(&alice);
        let seen = tokio::join!(biased; read, add_to_all(&restarted, 1));
        assert_eq!(seen, (7, vec![4; KEYS]), "{seeds:?} {has_state}");
        pause(10 * SECOND).await;
        assert_eq!(add_to_all(&counters[1], 1).await, [5; KEYS], "{seeds:?} {has_state}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_seed_with_a_new_key_is_found_however_it_has_ended() {
    let all = [Transports::Stream, Transports::Datagram, Transports::Both];
    for (transports, size) in all.into_iter().flat_map(|it| rows([(it, 2), (it, 5)], [(it, 8)])) {
        let mut cluster = Cluster::new(shifted(2)).with_transports(transports);
        let mut members = Vec::new();
        let first = cluster.start_with("seed", |it| it.preset(Preset::Lan)).await.unwrap();
        for number in 1..size {
            let builder = builder(&cluster, &format!("n{number}"), &[]);
            members.push(builder.join_all(first.addresses()).start().await.unwrap());
        }
        let mut seed = first;
        // It is silent while it is down, or its host refuses dials.
        for (is_silent, downtime) in [(true, 0), (false, 0), (true, 1), (true, 20), (false, 100)] {
            pause(20 * SECOND).await;
            let hosts = || (1..size).map(|number| format!("n{number}"));
            if is_silent {
                hosts().for_each(|host| cluster.network().partition_both("seed", &host));
            }
            seed.crash().await;
            pause(downtime * SECOND).await;
            hosts().for_each(|host| cluster.network().heal_both("seed", &host));
            seed = start(&cluster, "seed", &[]).await;
            let case = format!("{transports:?}, {size} nodes, {is_silent}, {downtime} s");
            assert!(size_when_synced(&seed).await >= size, "{case}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_crashed_first_node_is_found_within_the_faults_and_round_trips_of_its_preset() {
    use Transports::{Both, Datagram, Stream};
    let quick = [
        (Preset::Lan, Datagram, 250, 2),
        (Preset::Lan, Stream, 400, 12),
        (Preset::Wan, Datagram, 2000, 3),
    ];
    let others = [
        (Preset::Lan, Datagram, 2, 20),
        (Preset::Lan, Both, 400, 2),
        (Preset::Wan, Stream, 2000, 2),
    ];
    for (preset, transports, round_trip, size) in rows(quick, others) {
        let cluster = Cluster::new(shifted(7)).with_transports(transports);
        let latency = Duration::from_millis(round_trip / 2);
        cluster.network().set_default_link(Link { latency, ..Link::default() });
        cluster.network().set_retransmission_backoff(true);
        let start =
            |name: &str, seeds| builder(&cluster, name, &[]).preset(preset).join_all(seeds).start();
        let mut first = start("first", Vec::new()).await.unwrap();
        let mut members = Vec::new();
        for number in 1..size {
            members.push(start(&format!("n{number}"), first.addresses().to_vec()).await.unwrap());
        }
        for late in [0, 1700, 2800, 3000].map(Duration::from_millis) {
            for member in &members {
                let is_whole = |view: &View| view.len() == size && view.get(first.id()).is_some();
                timeout(400 * SECOND, member.state().wait_for(is_whole)).await.unwrap();
            }
            pause(10 * SECOND + late / 7).await;
            // Its host goes away without closing a conn, and is back only some time after the start.
            cluster.partition(&["first"]);
            first.crash().await;
            first = start("first", Vec::new()).await.unwrap();
            pause(late).await;
            cluster.heal();
            let case = format!("{preset:?}, {transports:?}, {round_trip} ms, {late:?} late");
            assert!(size_when_synced(&first).await >= size, "{case}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_node_without_seeds_waits_longer_with_the_preset_wan() {
    for (seeds, seconds) in [(&["a", "b"][..], 4), (&["a"], 7)] {
        let cluster = Cluster::new(shifted(8));
        let start = |name| builder(&cluster, name, seeds).preset(Preset::Wan).start();
        let began = Instant::now();
        let nodes = [start("a").await.unwrap(), start("b").await.unwrap()];
        // A call that is made right at the start still has time for its reply.
        add_to_all(&nodes.each_ref().map(hold_counters)[0], 1).await;
        assert!(began.elapsed() >= seconds * SECOND, "{seeds:?}");
        assert!(began.elapsed() < (seconds + 3) * SECOND, "{seeds:?}: {:?}", began.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn a_seed_that_leaves_and_restarts_at_once_is_found_in_the_next_turns() {
    for size in rows([2, 3], [4, 10]) {
        let cluster = Cluster::new(shifted(2));
        let mut seed = start(&cluster, "seed", &[]).await;
        let mut members = Vec::new();
        for number in 1..size {
            members.push(start(&cluster, &format!("n{number}"), &["seed"]).await);
        }
        for downtime in [0, 200, 700] {
            pause(10 * SECOND).await;
            seed.leave().await;
            pause(Duration::from_millis(downtime)).await;
            seed = start(&cluster, "seed", &[]).await;
            let began = Instant::now();
            assert_eq!(size_when_synced(&seed).await, size, "{downtime} ms");
            assert!(began.elapsed() < 3 * SECOND / 2, "{size}, {downtime}: {:?}", began.elapsed());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_seed_that_is_gone_for_good_does_not_hide_one_that_restarts() {
    let cluster = Cluster::new(shifted(3));
    let mut seed = start(&cluster, "seed", &[]).await;
    let _member = start(&cluster, "member", &["gone", "seed", "lost"]).await;
    for _ in 0..quick_or_full(5, 20) {
        pause(10 * SECOND).await;
        seed.leave().await;
        pause(60 * SECOND).await;
        seed = start(&cluster, "seed", &[]).await;
        assert_eq!(size_when_synced(&seed).await, 2);
    }
}

#[tokio::test(start_paused = true)]
async fn a_cluster_of_any_size_dials_a_missing_seed_about_twice_a_second() {
    for size in rows([1, 2, 12], [24]) {
        let cluster = Cluster::new(shifted(4));
        let mut nodes = vec![start(&cluster, "seed", &["seed", "gone"]).await];
        nodes.push(start(&cluster, "first", &["seed", "gone"]).await);
        for number in 2..size {
            nodes.push(start(&cluster, &format!("n{number}"), &["seed", "gone"]).await);
        }
        pause(10 * SECOND).await;
        if size == 1 {
            nodes.swap_remove(0).leave().await;
        }
        pause(60 * SECOND).await;
        cluster.network().record(1 << 20);
        pause(40 * SECOND).await;
        let events = cluster.network().take_events();
        let dials = events.iter().filter(|it| it.kind == EventKind::Dialed && &*it.to == "gone");
        let dials = dials.count();
        assert!((70..=90).contains(&dials), "{size} nodes: {dials}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_first_node_on_an_ephemeral_port_is_synced_at_once() {
    let began = Instant::now();
    let builder = || Node::builder("ephemeral", Admission::Open).preset(Preset::Local);
    let first = builder().listen("mem://ephemeral:0").start().await.unwrap();
    first.ready().await;
    assert!(first.operator().is_ready());
    let second = builder().join_all(first.addresses()).start().await.unwrap();
    assert_eq!(size_when_synced(&second).await, 2);
    assert!(began.elapsed() < SECOND / 10, "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_client_of_a_restarted_seed_gets_the_whole_list() {
    let cluster = Cluster::new(shifted(5));
    let seed = start(&cluster, "seed", &[]).await;
    let start_client =
        async || builder(&cluster, "client", &["seed"]).start_client().await.unwrap();
    assert_eq!(start_client().await.view().len(), 1, "it waits for a cluster that is new");
    let _member = start(&cluster, "member", &["seed"]).await;
    pause(10 * SECOND).await;
    seed.leave().await;
    cluster.network().partition_both("seed", "member");
    let _seed = start(&cluster, "seed", &[]).await;
    let heal = async {
        pause(2 * SECOND).await;
        cluster.network().heal_both("seed", "member");
    };
    assert_eq!(tokio::join!(biased; start_client(), heal).0.view().len(), 2);
}

#[tokio::test(start_paused = true)]
async fn a_restarted_seed_that_leaves_at_once_delivers_its_change_first() {
    let cluster = Cluster::new(shifted(6));
    let seed = start(&cluster, "seed", &[]).await;
    let member = start(&cluster, "member", &["seed"]).await;
    let shared = member.state().shared::<Highest>("highest/1").unwrap();
    shared.synced().await;
    seed.leave().await;
    pause(10 * SECOND).await;
    let seed = start(&cluster, "seed", &[]).await;
    seed.ready().await;
    let at_seed = seed.state().shared::<Highest>("highest/1").unwrap();
    at_seed.merge(Highest(9)).unwrap();
    seed.leave().await;
    assert_eq!(shared.read(|highest| highest.0), 9);
}
