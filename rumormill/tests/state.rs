//! Views, states, owners and shared values of whole nodes, in virtual time.
#![cfg(feature = "testing")]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::{collections::BTreeSet, num::NonZeroU64, time::Duration};

use rumormill::{
    Admission, MemberChange, Node, NodeBuilder, Placement, Preset, Readiness, View,
    state::{Edit, MAX_STATE, MemberChanges, Removal, StateError},
    testing::{Cluster, Link},
};
use rumormill_testkit::Wait;
use rumormill_transport_mem::EventKind;
use tokio::time::{Instant, sleep_until};

use crate::seeds::shifted;

const MINUTE: Duration = Duration::from_secs(60);

#[tokio::test(start_paused = true)]
async fn a_value_is_seen_after_few_round_trips() {
    const ROUND_TRIP: Duration = Duration::from_millis(100);
    let mut cluster = Cluster::new(shifted(1));
    cluster.network().set_default_link(Link { latency: ROUND_TRIP / 2, ..Link::default() });
    let writer = cluster.start("writer").await.unwrap();
    let reader = cluster.start("reader").await.unwrap();
    cluster.converged().await;
    let mut changes = reader.state().watch_keys("value");
    // The window of a new conn is small.
    writer.call_bytes(reader.id(), "none/1", vec![0; 1 << 20]).await.unwrap_err();
    sleep_until(Instant::now() + MINUTE / 10).await;
    for (len, expected) in [(1000, 5), (100_000, 25)] {
        let mut tenths = Vec::new();
        for version in 0..3 {
            sleep_until(Instant::now() + 10 * ROUND_TRIP).await;
            let start = Instant::now();
            writer.state().set("value", vec![version; len]).unwrap();
            changes.next().await.unwrap();
            tenths.push(10 * start.elapsed().as_millis() / ROUND_TRIP.as_millis());
        }
        tenths.sort_unstable();
        assert_eq!(tenths[1], expected, "{len} B: {tenths:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_view_has_the_own_node_and_changes_say_why() {
    let mut cluster = Cluster::new(shifted(1));
    let a = cluster.start("a").await.unwrap();
    let (view, mut changes) = a.watch_members();
    assert!(view.iter().map(|member| (member.name(), member.is_local())).eq([("a", true)]));

    let b = cluster.start_with("b", |node| node.tag("role", "db")).await.unwrap();
    next(&mut changes, |it| matches!(it, MemberChange::Added(member) if member.id() == b.id()))
        .await;
    assert_eq!(
        WAIT.soon(a.state().wait_for(|view| view.ready().len() == 2)).await.unwrap().len(),
        2
    );
    b.state().set_tag("role", "web").unwrap();
    next(&mut changes, |change| change.member().tag("role") == Some("web")).await;

    cluster.start("b").await.unwrap();
    let restart = next(&mut changes, |it| matches!(it, MemberChange::Restarted { .. })).await;
    assert_eq!(restart.member().tag("role"), None);
    cluster.crash("b").await;
    assert_eq!(removal(&mut changes).await, Removal::Failed);

    cluster.start("c").await.unwrap();
    next(&mut changes, |it| matches!(it, MemberChange::Added(_))).await;
    cluster.leave("c").await;
    assert_eq!(removal(&mut changes).await, Removal::Left);

    cluster.leave("a").await;
    WAIT.soon(async { while changes.next().await.is_some() {} }).await;
    assert_eq!(a.state().set("key", "value"), Err(StateError::Closed));
}

#[tokio::test(start_paused = true)]
async fn a_synced_joiner_selects_by_the_tags_of_all() {
    let mut cluster = Cluster::new(shifted(2));
    start(&mut cluster, 2, |node| node.tag("role", "db")).await;
    let plain = cluster.start("plain").await.unwrap();
    cluster.converged().await;
    let joiner = cluster.start("joiner").await.unwrap();
    WAIT.soon(joiner.synced()).await;
    assert_eq!(names(&joiner.select(&"role=db".parse().unwrap())), ["n0", "n1"]);
    assert_eq!(names(&joiner.select(&"!role".parse().unwrap())), ["joiner", "plain"]);

    let (_, mut changes) = joiner.state().watch_selected(&"!role".parse().unwrap());
    plain.state().set_tag("role", "web").unwrap();
    assert_eq!(removal(&mut changes).await, Removal::Deselected);
}

#[tokio::test(start_paused = true)]
async fn a_slow_reader_of_keys_gets_the_present_values() {
    let mut cluster = Cluster::new(shifted(3));
    let nodes = start(&mut cluster, 2, |node| node).await;
    nodes[1].state().update(|edit| _ = edit.set("shard/1", "a").set("other", "b")).unwrap();
    pause(MINUTE).await;
    let mut keys = nodes[0].state().watch_keys("shard/");
    let mut next = async || {
        let change = WAIT.soon(keys.next()).await.unwrap();
        (change.node, change.key.into_string(), change.value)
    };
    let change =
        |key: &str, value: Option<&'static str>| (nodes[1].id(), key.into(), value.map(Into::into));
    assert_eq!(next().await, change("shard/1", Some("a")));

    for step in 0..=100 {
        nodes[1].state().set("shard/2", step.to_string()).unwrap();
        pause(Duration::from_millis(30)).await;
    }
    pause(MINUTE).await;
    assert_eq!(next().await, change("shard/2", Some("100")));
    cluster.crash("n1").await;
    assert_eq!([next().await, next().await], [change("shard/1", None), change("shard/2", None)]);
}

#[tokio::test(start_paused = true)]
async fn a_restart_is_a_restart_in_every_watch() {
    let mut cluster = Cluster::new(shifted(10));
    let db = |node: NodeBuilder| node.tag("role", "db");
    let reader = cluster.start("reader").await.unwrap();
    cluster.start_with("db", db).await.unwrap();
    WAIT.soon(reader.state().wait_for(|view| view.ready().len() == 2)).await.unwrap();
    let (_, mut changes) = reader.state().watch_selected(&"role=db".parse().unwrap());
    let mut keys = reader.state().watch_keys("tag/");
    assert_eq!(WAIT.soon(keys.next()).await.unwrap().value.unwrap(), "db");

    cluster.start_with("db", db).await.unwrap();
    let change = next(&mut changes, |it| !matches!(it, MemberChange::Changed { .. })).await;
    assert!(matches!(change, MemberChange::Restarted { .. }), "{change:?}");
    assert_eq!(change.member().tag("role"), Some("db"));
    assert_eq!(WAIT.soon(keys.next()).await.unwrap().value, None);
    assert_eq!(WAIT.soon(keys.next()).await.unwrap().value.unwrap(), "db");

    cluster.start("db").await.unwrap();
    let change = next(&mut changes, |it| !matches!(it, MemberChange::Changed { .. })).await;
    assert!(matches!(change, MemberChange::Restarted { .. }), "{change:?}");
    assert_eq!(removal(&mut changes).await, Removal::Deselected);
}

#[tokio::test(start_paused = true)]
async fn the_last_change_of_a_state_is_delivered_before_the_leave() {
    let mut cluster = Cluster::new(shifted(11));
    let nodes = start(&mut cluster, 3, |node| node).await;
    // More than may be signed at once, so the last one has to wait.
    for step in 0..30 {
        nodes[0].state().set("step", [step]).unwrap();
        pause(Duration::from_millis(1)).await;
    }
    let has_last = |view: &View| view.get(nodes[0].id())?.state()?.get("step").map(|it| it == [29]);
    let seeing = nodes[1].state().wait_for(|view| has_last(view) == Some(true));
    let (seen, ()) = tokio::join!(WAIT.soon(seeing), cluster.leave("n0"));
    assert!(seen.is_some());
}

#[tokio::test(start_paused = true)]
async fn nodes_that_use_no_state_send_nothing_for_it() {
    let mut cluster = Cluster::new(shifted(4));
    let nodes = start(&mut cluster, 3, |node| node).await;
    pause(MINUTE).await;
    let bulk = |node: &Node| {
        node.operator().metrics().endpoint.class(rumormill::endpoint::Class::Bulk).sent
    };
    assert!(nodes.iter().all(|node| node.operator().is_ready() && bulk(node) == 0));
}

#[tokio::test(start_paused = true)]
async fn the_largest_state_crosses_a_network_of_lossy_datagrams() {
    let mut cluster = Cluster::new(shifted(5));
    let datagrams = |node: NodeBuilder| {
        node.set("transports.mem.delivery", "datagram").set("transports.mem.max_message", 1400)
    };
    let nodes = start(&mut cluster, 3, datagrams).await;
    let latency = Duration::from_millis(1);
    cluster.network().set_default_link(Link { latency, loss: 0.05, ..Link::default() });
    let value = vec![7; MAX_STATE - 6];
    nodes[0].state().set("key", &value).unwrap();
    assert!(matches!(nodes[0].state().set("more", ""), Err(StateError::TooLarge { .. })));
    let joiner = cluster.start_with("joiner", datagrams).await.unwrap();
    let has_it = |view: &View| view.get(nodes[0].id())?.state()?.get("key").map(|it| it == value);
    for node in nodes.iter().chain([&joiner]) {
        WAIT.soon(node.state().wait_for(|view| has_it(view) == Some(true))).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn one_key_of_the_largest_state_costs_each_member_less_than_8_kib() {
    let mut cluster = Cluster::new(shifted(13));
    let lan = |node: NodeBuilder| node.preset(Preset::Lan);
    let readers = start(&mut cluster, 3, lan).await;
    let writer = cluster.start_with("writer", |node| lan(node).state(fill)).await.unwrap();
    assert!(matches!(writer.state().set("more", ""), Err(StateError::TooLarge { .. })));
    pause(MINUTE).await;

    cluster.network().record(1 << 16);
    writer.state().set("task/1234", "done").unwrap();
    pause(Duration::from_secs(3)).await;
    let events = cluster.network().take_events();
    let sent = events.iter().map(|it| if let EventKind::Sent { len } = it.kind { len } else { 0 });
    let bytes = sent.sum::<usize>() / readers.len();
    assert!(bytes <= 8 << 10, "{bytes} bytes, with probes and repair");
    let local = Some(writer.state().local());
    assert!(readers.iter().all(|reader| reader.state().of(writer.id()) == local));
}

#[tokio::test(start_paused = true)]
async fn a_joiner_on_a_slow_link_gets_tags_first_and_then_a_state_that_keeps_changing() {
    let mut cluster = Cluster::new(shifted(14));
    let lan = |node: NodeBuilder| node.preset(Preset::Lan);
    let writer = |node| lan(node).tag("role", "db").state(fill);
    let writer = cluster.start_with("writer", writer).await.unwrap();
    let bandwidth = NonZeroU64::new(125_000);
    let latency = Duration::from_millis(100);
    cluster.network().set_default_link(Link { bandwidth, latency, ..Link::default() });
    let state = writer.state().clone();
    tokio::spawn(async move {
        for step in 0..u32::MAX {
            let step = step.to_string();
            state.update(|edit| _ = edit.set("task/0000", &step).set("task/4095", &step)).unwrap();
            pause(Duration::from_millis(150)).await;
        }
    });
    let begin = Instant::now();
    let joiner = cluster.start_with("joiner", lan).await.unwrap();
    let view = WAIT.soon(joiner.state().wait_for(|view| view.ready().len() == 2)).await.unwrap();
    let member = view.get(writer.id()).unwrap();
    assert!(member.tag("role") == Some("db") && member.state().is_none());

    WAIT.soon(joiner.synced()).await;
    // The bytes alone take 34 s, and a stream leaves a part of the link to the pushes beside it.
    assert!(begin.elapsed() < Duration::from_secs(60), "two transfers would take 68 s");
    let state = joiner.state().of(writer.id()).unwrap();
    assert_eq!((state.len(), state.get("task/0000")), (4097, state.get("task/4095")));
    pause(Duration::from_secs(3)).await;
    let step = |node: &Node| node.state().of(writer.id())?.text("task/0000")?.parse::<u32>().ok();
    assert!(step(&writer).unwrap() - step(&joiner).unwrap() < 5);
}

#[tokio::test(start_paused = true)]
async fn a_long_change_is_delivered_before_the_leave() {
    let mut cluster = Cluster::new(shifted(15));
    let nodes = start(&mut cluster, 2, |node| node.preset(Preset::Lan).tag("role", "db")).await;
    WAIT.soon(nodes[1].synced()).await;
    let bandwidth = NonZeroU64::new(125_000);
    cluster.network().set_default_link(Link { bandwidth, ..Link::default() });
    nodes[0].state().set("last", vec![7; 100_000]).unwrap();
    let has_last = |view: &View| view.get(nodes[0].id())?.state()?.get("last").map(<[u8]>::len);
    let seeing = nodes[1].state().wait_for(|view| has_last(view).is_some());
    let (seen, ()) = tokio::join!(WAIT.soon(seeing), cluster.leave("n0"));
    assert!(seen.is_some());
}

#[tokio::test(start_paused = true)]
async fn a_node_without_room_for_states_has_tags_and_owners() {
    let mut cluster = Cluster::new(shifted(16));
    let large = |node: NodeBuilder| node.state(|edit| _ = edit.set("key", vec![7; 100_000]));
    let writer = cluster.start_with("writer", |node| large(node).tag("role", "db")).await.unwrap();
    let full =
        cluster.start_with("full", |node| node.set("state.max_total", "1KiB")).await.unwrap();
    WAIT.soon(full.synced()).await;
    assert_eq!((full.state().of(writer.id()), full.state().stats().skipped), (None, 1));
    let owners = full.owners(Placement::new("test").among("role=db".parse().unwrap()));
    WAIT.soon(owners.wait_for(|owners| owners.owner("key") == Some(writer.id()))).await.unwrap();
    assert_eq!(&*WAIT.soon(full.state().watch_keys("").next()).await.unwrap().key, "tag/role");

    let refused = cluster.start_with("small", |node| large(node).set("state.max_size", "1KiB"));
    assert!(refused.await.unwrap_err().to_string().contains("state.max_size"));
}

#[tokio::test(start_paused = true)]
async fn keys_of_a_state_without_room_are_removed_only_by_their_member() {
    for is_held_again in [false, true] {
        let mut cluster = Cluster::new(shifted(23));
        let full =
            cluster.start_with("full", |node| node.set("state.max_total", "20KiB")).await.unwrap();
        let mut watch = full.state().watch_keys("task/");
        let mut changes = async || {
            let mut changes = Vec::new();
            while let Ok(change) = tokio::time::timeout(MINUTE, watch.next()).await {
                changes.extend(
                    change.map(|it| format!("{}:{:?}", it.key, it.value.map(|it| it.len()))),
                );
            }
            changes
        };
        let tasks =
            |edit: &mut Edit| (0..3).for_each(|n| _ = edit.set(&format!("task/{n}"), [0; 5000]));
        let worker = cluster.start_with("worker", |node| node.state(tasks)).await.unwrap();
        assert_eq!(changes().await.len(), 3);

        let large = |edit: &mut Edit| _ = edit.set("other", [0; 10_000]);
        cluster.start_with("other", |node| node.state(large)).await.unwrap();
        assert_eq!((changes().await, full.state().of(worker.id())), (vec![], None));
        if is_held_again {
            worker.state().update(|edit| _ = edit.remove("task/0").set("task/1", "new")).unwrap();
            assert_eq!(changes().await, ["task/0:None", "task/1:Some(3)"]);
        } else {
            cluster.leave("worker").await;
            assert_eq!(changes().await, ["task/0:None", "task/1:None", "task/2:None"]);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_reload_changes_the_configured_tags_and_keeps_the_others() {
    let builder = || Node::builder("tags", Admission::Open).preset(Preset::Local).tag("kept", 1);
    let node = builder().tag("role", "db").tag("old", 1).start().await.unwrap();
    node.state().update(|edit| _ = edit.set_tag("kept", "2").set_tag("own", "3")).unwrap();
    node.operator().reload(&builder().tag("role", "web").load().unwrap()).await.unwrap();
    assert!(node.state().local().tags().eq([("kept", "2"), ("own", "3"), ("role", "web")]));
}

#[tokio::test(start_paused = true)]
async fn owners_agree_and_follow_readiness() {
    let mut cluster = Cluster::new(shifted(6));
    let mut nodes = start(&mut cluster, 2, |node| node).await;
    let late =
        cluster.start_with("late", |node| node.readiness(Readiness::Starting)).await.unwrap();
    nodes.push(late.clone());
    let placement = Placement::new("test").partitions(64);
    let mut owners: Vec<_> = nodes.iter().map(|node| node.owners(placement.clone())).collect();
    assert_eq!(owners[2].current().owner("key"), None);
    assert_eq!(WAIT.soon(owners[2].changed()).await.unwrap().gained().count(), 0);
    assert!(!late.operator().is_ready());

    late.state().set_readiness(Readiness::Ready).unwrap();
    let gained: Vec<_> = WAIT.soon(owners[2].changed()).await.unwrap().gained().collect();
    pause(MINUTE).await;
    let all: Vec<_> = owners.iter().map(rumormill::Owners::current).collect();
    assert!(
        late.operator().is_ready()
            && all.iter().all(|one| one.fingerprint() == all[0].fingerprint())
    );
    assert_eq!(all.iter().map(|one| one.my_partitions().count()).sum::<usize>(), 64);

    late.state().set_readiness(Readiness::Draining).unwrap();
    let change = WAIT.soon(owners[2].changed()).await.unwrap();
    assert!(!gained.is_empty() && change.lost().eq(gained) && !late.operator().is_ready());
}

#[tokio::test(start_paused = true)]
async fn a_restart_is_a_change_of_owners_and_a_minority_owns_nothing() {
    let mut cluster = Cluster::new(shifted(7));
    let nodes = start(&mut cluster, 3, |node| node).await;
    let mut owners =
        nodes[0].owners(Placement::new("test").partitions(1).replicas(3).min_members(2));
    assert_eq!(WAIT.soon(owners.changed()).await.unwrap().new.owners("key").len(), 3);

    cluster.start("n2").await.unwrap();
    assert!(WAIT.soon(owners.changed()).await.unwrap().new_owners(0).eq([nodes[2].id()]));
    cluster.partition(&["n0"]);
    WAIT.soon(owners.wait_for(|owners| owners.owner("key").is_none())).await.unwrap();
}

#[cfg(feature = "typed")]
mod shared {
    use rumormill::state::{Merge, Shared, SharedError};

    use super::*;

    #[derive(Clone, Debug, Default, serde::Serialize, serde::Deserialize)]
    struct Set(BTreeSet<u32>);

    impl Merge for Set {
        fn merge(&mut self, other: Self) -> bool {
            let before = self.0.len();
            self.0.extend(other.0);
            self.0.len() > before
        }
    }

    async fn have(values: &[Shared<Set>], len: usize) {
        for value in values {
            WAIT.soon(value.subscribe().wait_for(|set| set.0.len() == len)).await.unwrap();
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_value_reaches_all_holders_joiners_and_both_sides_of_a_partition() {
        let mut cluster = Cluster::new(shifted(8));
        let nodes = start(&mut cluster, 7, |node| node).await;
        let hold = |node: &Node| node.state().shared::<Set>("set/1").unwrap();
        let values: Vec<_> = nodes[..6].iter().map(hold).collect();
        pause(MINUTE).await;
        let begin = Instant::now();
        (0..1000).for_each(|number| values[0].merge(Set([number].into())).unwrap());
        have(&values, 1000).await;
        assert!(begin.elapsed() < Duration::from_millis(100), "pushed, not repaired");

        cluster.partition(&["n0", "n1"]);
        values[0].merge(Set([1000].into())).unwrap();
        values[5].merge(Set([1001].into())).unwrap();
        pause(MINUTE).await;
        assert_eq!(values[1].read(|set| set.0.last().copied()), Some(1000));
        cluster.heal();
        have(&values, 1002).await;

        let joiner = hold(&cluster.start("joiner").await.unwrap());
        WAIT.soon(joiner.synced()).await;
        assert_eq!(joiner.read(|set| set.0.len()), 1002);
    }

    #[tokio::test(start_paused = true)]
    async fn holders_find_each_other_without_room_for_their_states() {
        let mut cluster = Cluster::new(shifted(17));
        let large = |node: NodeBuilder| node.state(|edit| _ = edit.set("key", vec![7; 100_000]));
        let nodes = start(&mut cluster, 2, |node| large(node).set("state.max_total", "1KiB")).await;
        let values = nodes
            .iter()
            .map(|it| it.state().shared("set/1").unwrap())
            .collect::<Vec<Shared<Set>>>();
        values[0].merge(Set([1].into())).unwrap();
        have(&values, 1).await;
    }

    #[tokio::test(start_paused = true)]
    async fn a_name_is_held_once_and_until_its_handle_is_dropped() {
        let node = Cluster::new(shifted(9)).start("a").await.unwrap();
        let hold = |name| node.state().shared::<Set>(name);
        let value = hold("set/1").unwrap();
        assert!(matches!(hold("set/1"), Err(SharedError::Duplicate { .. })));
        assert!(matches!(hold("a set"), Err(SharedError::InvalidName { .. })));
        WAIT.soon(value.synced()).await;
        drop(value);
        assert!(node.state().local().is_empty() && hold("set/1").is_ok());
    }
}

async fn start(
    cluster: &mut Cluster,
    len: usize,
    configure: impl Fn(NodeBuilder) -> NodeBuilder,
) -> Vec<Node> {
    let mut nodes = Vec::new();
    for index in 0..len {
        nodes.push(cluster.start_with(&format!("n{index}"), &configure).await.unwrap());
    }
    cluster.converged().await;
    nodes
}

/// Sets 4,096 keys, which fill a state.
fn fill(edit: &mut Edit) {
    (0..4096).for_each(|task| _ = edit.set(&format!("task/{task:04}"), [7; MAX_STATE / 4096 - 12]));
}

/// Skips changes up to the first one for which `is_it` holds.
async fn next(changes: &mut MemberChanges, is_it: impl Fn(&MemberChange) -> bool) -> MemberChange {
    loop {
        let change = WAIT.soon(changes.next()).await.unwrap();
        if is_it(&change) {
            return change;
        }
    }
}

async fn removal(changes: &mut MemberChanges) -> Removal {
    loop {
        if let MemberChange::Removed { reason, .. } = WAIT.soon(changes.next()).await.unwrap() {
            return reason;
        }
    }
}

fn names(view: &View) -> Vec<&str> {
    view.iter().map(|member| member.name()).collect::<BTreeSet<_>>().into_iter().collect()
}

const WAIT: Wait = Wait::within(Duration::from_secs(180));

async fn pause(duration: Duration) {
    sleep_until(Instant::now() + duration).await;
}
