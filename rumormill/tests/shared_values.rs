//! What shared values cost, and what they do at their limits and ends. Whole nodes, in virtual time.
#![cfg(all(feature = "testing", feature = "typed"))]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::{
    collections::BTreeMap,
    num::NonZeroU64,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use rumormill::{
    Admission, Codec, Node, NodeBuilder, Preset,
    state::{MAX_SHARED, Merge, Shared, SharedError},
    testing::{Cluster, Link},
};
use rumormill_testkit::Wait;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep_until, timeout};

use crate::seeds::shifted;

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Texts(BTreeMap<u32, String>);

impl Merge for Texts {
    /// Some tests depend on the length of the encoding.
    const CODEC: Codec = Codec::Postcard;

    fn merge(&mut self, other: Self) -> bool {
        let before = self.0.len();
        self.0.extend(other.0);
        self.0.len() > before
    }
}

#[tokio::test(start_paused = true)]
async fn a_long_change_crosses_slow_links_once_for_each_holder() {
    let mut cluster = Cluster::new(shifted(1));
    let (nodes, values) = start(&mut cluster, 10).await;
    cluster.network().set_default_link(slow_link(125_000));
    let before = sent(&nodes);
    values[0].merge(text(0, 400_000)).unwrap();
    have(&values, 1).await;
    pause(20 * SECOND).await;
    let copies = (sent(&nodes) - before) / 400_000;
    assert!((9..=10).contains(&copies), "{copies}");
}

#[tokio::test(start_paused = true)]
async fn long_changes_reach_a_holder_soon_after_its_pause() {
    for (holders, changes, seconds) in [(2, 1, 3), (3, 1, 3), (5, 12, 3), (3, 1, 8)] {
        let mut cluster = Cluster::new(shifted(1));
        let (_nodes, values) =
            start_with(&mut cluster, holders, |node| node.preset(Preset::Lan)).await;
        pause(60 * SECOND).await;
        cluster.pause("n0");
        let end = Instant::now() + seconds * SECOND;
        for (key, value) in (0..changes).zip(values[1..].iter().cycle()) {
            value.merge(text(key, 20_000)).unwrap();
            pause(SECOND / 20).await;
        }
        sleep_until(end).await;
        cluster.resume("n0");
        have(&values, changes as usize).await;
        assert!(
            end.elapsed() < 3 * SECOND,
            "{:?} among {holders} after {seconds} s",
            end.elapsed()
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_distant_holder_catches_up_after_its_pause_while_changes_go_on() {
    let mut cluster = Cluster::new(shifted(1));
    cluster.network().set_default_link(Link { latency: SECOND / 20, ..Link::default() });
    let (_nodes, values) = start_with(&mut cluster, 3, |node| node.preset(Preset::Lan)).await;
    for key in 0..45 {
        match key {
            10 => cluster.pause("n0"),
            25 => cluster.resume("n0"),
            _ => (),
        }
        values[1].merge(text(key, 20_000)).unwrap();
        pause(SECOND / 5).await;
    }
    assert_eq!(values[0].subscribe().borrow().0.range(..25).count(), 25);
}

#[tokio::test(start_paused = true)]
async fn the_change_of_a_node_that_is_just_ready_is_pushed_to_all_holders() {
    let mut cluster = Cluster::new(shifted(1));
    let (nodes, values) = start(&mut cluster, 8).await;
    cluster.network().set_default_link(Link { latency: SECOND / 1000, ..Link::default() });
    let builder = cluster.builder("joiner", Admission::Open).unwrap();
    let joiner = builder.join_all(nodes[0].addresses()).start().await.unwrap();
    joiner.ready().await;
    let value = hold(&joiner);
    let began = Instant::now();
    value.merge(text(0, 1)).unwrap();
    have(&values, 1).await;
    assert!(began.elapsed() < SECOND / 10, "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_joiner_that_lacks_a_state_passes_the_changes_of_others_on_at_once() {
    let mut cluster = Cluster::new(shifted(1));
    let (_nodes, values) = start(&mut cluster, 12).await;
    cluster.start("dead").await.unwrap().ready().await;
    pause(SECOND / 50).await;
    cluster.power_off("dead").await;
    let mut joiners = Vec::new();
    for name in ["a", "b", "c"] {
        let joiner = cluster.start(name).await.unwrap();
        joiners.push(hold(&joiner));
        joiner.ready().await;
    }
    for (key, value) in (0..).zip(&values) {
        pause(SECOND / 50).await;
        let began = Instant::now();
        value.merge(text(key, 1)).unwrap();
        have(&values, key as usize + 1).await;
        assert!(began.elapsed() < SECOND / 10, "{key}: {:?}", began.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn with_message_pack_a_field_is_added_in_a_rolling_upgrade() {
    #[derive(Clone, Default, Serialize, Deserialize)]
    struct Old {
        texts: Texts,
    }
    #[derive(Clone, Default, Serialize, Deserialize)]
    struct New {
        #[serde(default)]
        notes: Texts,
        texts: Texts,
    }
    impl Merge for Old {
        const CODEC: Codec = Codec::MessagePack;

        fn merge(&mut self, other: Self) -> bool {
            self.texts.merge(other.texts)
        }
    }
    impl Merge for New {
        const CODEC: Codec = Codec::MessagePack;

        fn merge(&mut self, other: Self) -> bool {
            self.texts.merge(other.texts) | self.notes.merge(other.notes)
        }
    }

    let mut cluster = Cluster::new(shifted(1));
    let old = cluster.start("old").await.unwrap().state().shared::<Old>("texts").unwrap();
    old.merge(Old { texts: text(0, 1) }).unwrap();
    let first = cluster.start("first").await.unwrap().state().shared::<New>("texts").unwrap();
    first.try_synced().await.unwrap();
    first.merge(New { notes: text(0, 1), texts: text(1, 1) }).unwrap();
    pause(5 * SECOND).await;
    // It may get the value from the old holder, which has dropped the note.
    let second = cluster.start("second").await.unwrap().state().shared::<New>("texts").unwrap();
    pause(300 * SECOND).await;
    assert_eq!(old.read(|old| old.texts.0.len()), 2);
    assert_eq!(second.read(|new| (new.texts.0.len(), new.notes.0.len())), (2, 1));
}

#[tokio::test(start_paused = true)]
async fn a_change_that_postcard_cannot_carry_is_refused_with_the_cause() {
    #[derive(Clone, Default, Serialize, Deserialize)]
    struct Flat {
        #[serde(flatten)]
        texts: BTreeMap<String, u32>,
    }
    impl Merge for Flat {
        const CODEC: Codec = Codec::Postcard;

        fn merge(&mut self, _: Self) -> bool {
            unreachable!("the change is refused before")
        }
    }

    #[derive(Clone, Default, Serialize, Deserialize)]
    struct Sparse {
        #[serde(skip_serializing_if = "Option::is_none")]
        limit: Option<u32>,
    }
    impl Merge for Sparse {
        const CODEC: Codec = Codec::Postcard;

        fn merge(&mut self, _: Self) -> bool {
            unreachable!("the change is refused before")
        }
    }

    let mut cluster = Cluster::new(shifted(1));
    let node = cluster.start("a").await.unwrap();
    let error = node.state().shared::<Sparse>("sparse").unwrap().merge(Sparse::default());
    assert!(error.unwrap_err().to_string().contains("leaves out 'limit'"));
    let error = node.state().shared::<Flat>("flat").unwrap().merge(Flat::default()).unwrap_err();
    assert!(matches!(error, SharedError::Unencodable), "programs of 0.3 match this: {error}");
    assert!(error.to_string().contains("#[serde(flatten)]"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn short_changes_cost_little_even_if_some_are_lost() {
    let mut cluster = Cluster::new(shifted(2));
    let (nodes, values) = start(&mut cluster, 4).await;
    values[0].merge(text(0, 2_000_000)).unwrap();
    have(&values, 1).await;
    let before = sent(&nodes);
    for key in 1..=200 {
        match key {
            20 => cluster.partition(&["n0"]),
            120 => cluster.heal(),
            _ => (),
        }
        values[key as usize % 4].merge(text(key, 4)).unwrap();
        pause(SECOND / 10).await;
    }
    have(&values, 201).await;
    pause(40 * SECOND).await;
    let cost = sent(&nodes) - before;
    assert!(cost < 1_000_000, "{cost}");
}

#[tokio::test(start_paused = true)]
async fn long_changes_of_several_writers_arrive_once_and_at_the_speed_of_the_links() {
    let mut cluster = Cluster::new(shifted(1));
    let (nodes, values) = start_with(&mut cluster, 8, |node| node.preset(Preset::Lan)).await;
    cluster.network().set_default_link(slow_link(125_000));
    let before = sent(&nodes);
    let start = Instant::now();
    for key in 0..40 {
        values[key as usize % 4].merge(text(key, 40_000)).unwrap();
        pause(SECOND / 20).await;
    }
    have(&values, 40).await;
    assert!(start.elapsed() < 12 * SECOND, "one link needs 13 s for all: {:?}", start.elapsed());
    pause(15 * SECOND).await;
    let copies = (sent(&nodes) - before) / (40 * 40_000);
    assert_eq!(copies, 7);
}

#[tokio::test(start_paused = true)]
async fn lost_changes_are_repaired_while_long_ones_keep_arriving() {
    let mut cluster = Cluster::new(shifted(15));
    let (_, values) = start_with(&mut cluster, 2, |node| node.preset(Preset::Lan)).await;
    cluster.network().set_default_link(Link { latency: SECOND / 10, ..Link::default() });
    for key in 0..250 {
        match key {
            10 => cluster.partition(&["n0"]),
            35 => cluster.heal(),
            _ => (),
        }
        values[0].merge(text(key, 17_000)).unwrap();
        pause(SECOND / 5).await;
    }
    assert_eq!(values[1].read(|texts| texts.0.range(..200).count()), 200);
}

#[tokio::test(start_paused = true)]
async fn a_joiner_on_a_slow_link_does_not_delay_the_changes_for_others() {
    let mut cluster = Cluster::new(shifted(16));
    let (_, values) = start_with(&mut cluster, 2, |node| node.preset(Preset::Lan)).await;
    values[0].merge(text(0, 4_000_000)).unwrap();
    have(&values, 1).await;
    for name in ["n0", "n1"] {
        cluster.network().set_link(name, "joiner", slow_link(125_000));
    }
    let joiner =
        hold(&cluster.start_with("joiner", |node| node.preset(Preset::Lan)).await.unwrap());
    for key in 1..80 {
        values[0].merge(text(key, 17_000)).unwrap();
        pause(SECOND / 3).await;
        assert!(values[1].read(|texts| texts.0.contains_key(&key)), "{key}");
    }
    have(&[joiner], 80).await;
}

#[tokio::test(start_paused = true)]
async fn holders_converge_after_a_partition_that_outlasts_their_journals() {
    for minutes in [15, 70] {
        let mut cluster = Cluster::new(shifted(3));
        let (_, values) = start_with(&mut cluster, 2, |node| node.preset(Preset::Wan)).await;
        cluster.partition(&["n0"]);
        values[0].merge(text(0, 1)).unwrap();
        values[1].merge(text(1, 1)).unwrap();
        pause(minutes * 60 * SECOND).await;
        cluster.heal();
        have(&values, 2).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_transfer_takes_as_long_as_the_link_needs() {
    let mut cluster = Cluster::new(shifted(4));
    let (nodes, values) = start_with(&mut cluster, 1, |node| node.preset(Preset::Wan)).await;
    values[0].merge(text(0, 2_000_000)).unwrap();
    cluster.network().set_default_link(slow_link(16_000));
    let joiner =
        hold(&cluster.start_with("joiner", |node| node.preset(Preset::Wan)).await.unwrap());
    assert_eq!(WAIT.soon(joiner.try_synced()).await, Ok(()));
    assert_eq!(joiner.read(|texts| texts.0.len()), 1);
    assert!(sent(&nodes) < 3_000_000, "{}", sent(&nodes));
}

#[tokio::test(start_paused = true)]
async fn writers_are_refused_at_the_limit_and_a_joiner_gets_all_that_they_wrote() {
    let mut cluster = Cluster::new(shifted(5));
    let (_, values) = start(&mut cluster, 2).await;
    values[0].merge(text(0, MAX_SHARED / 2)).unwrap();
    let refused = values[0].merge(text(2, MAX_SHARED / 2));
    assert!(matches!(refused, Err(SharedError::TooLarge { .. })), "{refused:?}");
    values[1].merge(text(1, MAX_SHARED / 2)).unwrap();
    have(&values, 2).await;

    let joiner = hold(&cluster.start("joiner").await.unwrap());
    assert_eq!(WAIT.soon(joiner.try_synced()).await, Ok(()));
    assert!(joiner.read(|texts| texts.0.keys().eq(&[0, 1])));
}

#[tokio::test(start_paused = true)]
async fn a_joiner_with_another_type_costs_little_and_fails_until_the_former_type_is_gone() {
    #[derive(Clone, Default, Serialize, Deserialize)]
    struct Flag(bool);

    impl Merge for Flag {
        const CODEC: Codec = Texts::CODEC;

        fn merge(&mut self, other: Self) -> bool {
            other.0 && !std::mem::replace(&mut self.0, true)
        }
    }

    let mut cluster = Cluster::new(shifted(6));
    let (nodes, values) = start(&mut cluster, 1).await;
    values[0].merge(text(0, 1)).unwrap();
    let joiner = cluster.start("joiner").await.unwrap().state().shared::<Flag>(NAME).unwrap();
    let result = WAIT.soon(joiner.try_synced()).await;
    assert_eq!(result, Err(SharedError::Incompatible { node: nodes[0].id() }));

    let before = sent(&nodes);
    for key in 1..=30 {
        values[0].merge(text(key, 20_000)).unwrap();
        pause(2 * SECOND).await;
    }
    let copies = (sent(&nodes) - before) / (30 * 20_000);
    assert!(copies <= 4, "{copies}");

    timeout(600 * SECOND, joiner.synced()).await.expect_err("its empty value is not the cluster's");
    cluster.leave("n0").await;
    WAIT.soon(joiner.synced()).await;
    assert_eq!(joiner.try_synced().await, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn a_panic_in_merge_is_an_error_from_which_the_holder_recovers() {
    static PANICS: AtomicBool = AtomicBool::new(false);

    #[derive(Clone, Default, Serialize, Deserialize)]
    struct Fragile(Texts);

    impl Merge for Fragile {
        const CODEC: Codec = Texts::CODEC;

        fn merge(&mut self, other: Self) -> bool {
            assert!(!PANICS.load(Relaxed), "as planned");
            self.0.merge(other.0)
        }
    }

    let mut cluster = Cluster::new(shifted(7));
    let (_, values) = start(&mut cluster, 1).await;
    values[0].merge(text(0, 1)).unwrap();
    PANICS.store(true, Relaxed);
    let joiner = cluster.start("joiner").await.unwrap().state().shared::<Fragile>(NAME).unwrap();
    assert!(matches!(WAIT.soon(joiner.try_synced()).await, Err(SharedError::Incompatible { .. })));
    PANICS.store(false, Relaxed);
    timeout(60 * SECOND, joiner.synced()).await.unwrap();
    assert_eq!((joiner.try_synced().await, joiner.read(|value| value.0.0.len())), (Ok(()), 1));
}

#[tokio::test(start_paused = true)]
async fn holders_that_have_all_failed_on_each_other_are_synced_once_the_cause_is_gone() {
    static PANICS: AtomicBool = AtomicBool::new(false);

    #[derive(Clone, Default, Serialize, Deserialize)]
    struct Fragile(Texts);

    impl Merge for Fragile {
        fn merge(&mut self, other: Self) -> bool {
            assert!(!PANICS.load(Relaxed), "as planned");
            self.0.merge(other.0)
        }
    }

    for count in [2, 6] {
        let mut cluster = Cluster::new(shifted(7));
        let mut addresses = cluster.start("n1").await.unwrap().addresses();
        cluster.leave("n1").await;
        // Even the first node has one to join, so none is synced before it knows another holder.
        let mut values = Vec::new();
        for key in 0..count {
            let join = |node: NodeBuilder| node.join_all(std::mem::take(&mut addresses));
            let node = cluster.start_with(&format!("n{key}"), join).await.unwrap();
            let value = node.state().shared::<Fragile>(NAME).unwrap();
            value.merge(Fragile(text(key, 1))).unwrap();
            values.push(value);
        }
        PANICS.store(true, Relaxed);
        for value in &values {
            let result = WAIT.soon(value.try_synced()).await;
            assert!(matches!(result, Err(SharedError::Incompatible { .. })), "{result:?}");
        }
        PANICS.store(false, Relaxed);
        for value in &values {
            timeout(120 * SECOND, value.synced()).await.unwrap();
            assert_eq!(value.read(|value| value.0.0.len()), values.len());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_sync_ends_if_the_holder_never_sends_the_value_or_the_node_leaves() {
    let mut cluster = Cluster::new(shifted(8));
    let (nodes, _values) = start(&mut cluster, 1).await;
    assert!(nodes[0].protocols().stop_serving("rumormill/shared-long/texts/1"));
    let joiner = hold(&cluster.start("joiner").await.unwrap());
    let result = WAIT.soon(joiner.try_synced()).await;
    assert_eq!(result, Err(SharedError::NoReply { node: nodes[0].id() }));

    let leaver = hold(&cluster.start("leaver").await.unwrap());
    cluster.leave("leaver").await;
    assert_eq!(WAIT.soon(leaver.try_synced()).await, Err(SharedError::Closed));
}

#[tokio::test(start_paused = true)]
async fn accepted_changes_are_delivered_after_a_drop_and_before_a_leave() {
    let mut cluster = Cluster::new(shifted(9));
    let (_, mut values) = start(&mut cluster, 3).await;
    let leaver = values.pop().unwrap();
    leaver.merge(text(0, 1_000_000)).unwrap();
    cluster.leave("n2").await;
    assert!(values.iter().all(|value| value.read(|texts| texts.0.len()) == 1));

    // It knows no holder when it writes.
    let brief = cluster.start("brief").await.unwrap();
    hold(&brief).merge(text(1, 100_000)).unwrap();
    hold(&brief).merge(text(2, 1)).unwrap();
    have(&values, 3).await;
}

#[tokio::test(start_paused = true)]
async fn a_leave_that_is_cut_off_delivers_after_the_partition_or_reports_the_loss() {
    for (partition, is_delivered) in [(10 * SECOND, true), (100 * SECOND, false)] {
        let mut cluster = Cluster::new(shifted(17));
        let patient = |node: NodeBuilder| node.set("leave.deadline", "60s");
        let (nodes, values) = start_with(&mut cluster, 2, patient).await;
        cluster.partition(&["n0"]);
        values[0].merge(text(0, 1)).unwrap();
        let healing = async {
            pause(partition).await;
            cluster.heal();
        };
        tokio::join!(biased; nodes[0].leave(), healing);
        assert_eq!(values[1].read(|texts| texts.0.contains_key(&0)), is_delivered);
        assert_eq!(nodes[0].operator().drain_report().unwrap().is_complete(), is_delivered);
    }
}

#[tokio::test(start_paused = true)]
async fn holders_that_leave_together_hand_the_value_to_one_that_stays() {
    let mut cluster = Cluster::new(shifted(18));
    let (nodes, values) = start(&mut cluster, 2).await;
    values[0].merge(text(0, 100_000)).unwrap();
    have(&values, 1).await;
    for name in ["n0", "n1"] {
        cluster.network().set_link(name, "joiner", slow_link(125_000));
    }
    let value = hold(&cluster.start("joiner").await.unwrap());
    for node in &nodes {
        WAIT.soon(node.state().wait_for(|view| view.ready().len() == 3)).await.unwrap();
    }
    tokio::join!(biased; nodes[0].leave(), nodes[1].leave());
    assert_eq!(value.read(|texts| texts.0.len()), 1);
}

#[tokio::test(start_paused = true)]
async fn the_last_synced_holder_hands_the_value_over_when_it_leaves() {
    let mut cluster = Cluster::new(shifted(10));
    let (nodes, values) = start(&mut cluster, 1).await;
    values[0].merge(text(0, 1_000_000)).unwrap();
    let joiner = cluster.start("joiner").await.unwrap();
    let value = hold(&joiner);
    let is_known = |view: &rumormill::View| view.ready().len() == 2;
    WAIT.soon(nodes[0].state().wait_for(is_known)).await.unwrap();
    cluster.leave("n0").await;
    assert_eq!(value.read(|texts| texts.0.len()), 1);
}

#[tokio::test(start_paused = true)]
async fn a_value_outlives_the_runtime_from_which_it_was_first_used() {
    let mut cluster = Cluster::new(shifted(12));
    let (_, values) = start(&mut cluster, 1).await;
    values[0].merge(text(0, 1)).unwrap();
    let node = cluster.start("joiner").await.unwrap();
    let use_briefly = move || {
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        runtime.block_on(async { (hold(&node), node.owners(rumormill::Placement::new("test"))) })
    };
    let (value, mut owners) = std::thread::spawn(use_briefly).join().unwrap();
    have(&[value], 1).await;
    assert!(WAIT.soon(owners.changed()).await.is_some());
}

#[test]
fn a_seed_repeats_with_several_values() {
    let run = async || {
        let mut cluster = Cluster::new(shifted(13));
        cluster.network().record(1 << 20);
        let mut values = Vec::new();
        for name in ["a", "b", "c"] {
            let node = cluster.start(name).await.unwrap();
            values.extend(["one/1", "two/1"].map(|name| node.state().shared(name).unwrap()));
        }
        for (key, value) in (0..).zip(&values) {
            Shared::merge(value, text(key, key as usize)).unwrap();
            pause(SECOND / 3).await;
        }
        format!("{:?}", cluster.network().take_events())
    };
    let history = || {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        runtime.enable_time().start_paused(true).build().unwrap().block_on(run())
    };
    let first = history();
    assert!((0..5).all(|_| history() == first));
}

async fn start(cluster: &mut Cluster, len: usize) -> (Vec<Node>, Vec<Shared<Texts>>) {
    start_with(cluster, len, |node| node).await
}

/// Starts nodes that all hold the value, and know that of each other.
async fn start_with(
    cluster: &mut Cluster,
    len: usize,
    configure: fn(NodeBuilder) -> NodeBuilder,
) -> (Vec<Node>, Vec<Shared<Texts>>) {
    let mut nodes = Vec::new();
    for index in 0..len {
        nodes.push(cluster.start_with(&format!("n{index}"), configure).await.unwrap());
    }
    cluster.converged().await;
    let values: Vec<_> = nodes.iter().map(hold).collect();
    pause(5 * SECOND).await;
    (nodes, values)
}

fn hold(node: &Node) -> Shared<Texts> {
    node.state().shared(NAME).unwrap()
}

fn text(key: u32, len: usize) -> Texts {
    Texts([(key, "x".repeat(len))].into())
}

async fn have(values: &[Shared<Texts>], len: usize) {
    for value in values {
        WAIT.soon(value.subscribe().wait_for(|texts| texts.0.len() == len)).await.unwrap();
    }
}

fn slow_link(bytes_per_second: u64) -> Link {
    Link { latency: SECOND / 1000, bandwidth: NonZeroU64::new(bytes_per_second), ..Link::default() }
}

/// Returns the bytes that the nodes have sent over all transports.
fn sent(nodes: &[Node]) -> u64 {
    let pages: String = nodes.iter().map(Node::prometheus).collect();
    let lines = pages.lines().filter(|line| line.starts_with("rumormill_transport_bytes_total"));
    let sent = lines.filter(|line| line.contains("\"out\""));
    sent.map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).sum()
}

async fn pause(duration: Duration) {
    sleep_until(Instant::now() + duration).await;
}

const NAME: &str = "texts/1";
const SECOND: Duration = Duration::from_secs(1);
const WAIT: Wait = Wait::within(Duration::from_secs(300));
