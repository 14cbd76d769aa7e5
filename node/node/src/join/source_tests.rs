//! Tests of nodes that join by sources, in virtual time.

use std::{
    fs,
    future::pending,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use rumormill::{Admission, Node, NodeBuilder, Preset};
use rumormill_discovery::{Announcement, Candidate, Error, Source};
use tokio::{
    sync::watch,
    time::{interval, timeout},
};

/// A source whose answer the test sets. `None` never answers.
#[derive(Clone, Default)]
struct Scripted {
    answer: watch::Sender<Option<Result<Vec<Candidate>, Error>>>,
    changes: Arc<tokio::sync::Notify>,
    announced: watch::Sender<Option<Announcement>>,
    calls: Arc<AtomicUsize>,
}

impl Source for Scripted {
    async fn candidates(&self) -> Result<Vec<Candidate>, Error> {
        self.calls.fetch_add(1, Relaxed);
        let answer = self.answer.borrow().clone();
        match answer {
            Some(answer) => answer,
            None => pending().await,
        }
    }

    async fn changed(&self) {
        self.changes.notified().await;
    }

    async fn announce(&self, node: &Announcement) -> Result<(), Error> {
        self.announced.send_replace(Some(node.clone()));
        Ok(())
    }
}

impl Scripted {
    fn of(addrs: &[&str]) -> Self {
        let source = Self::default();
        source.answer.send_replace(Some(Ok(candidates(addrs))));
        source
    }

    fn change(&self, answer: Option<Result<Vec<Candidate>, Error>>) {
        self.answer.send_replace(answer);
        self.changes.notify_one();
    }
}

fn candidates(addrs: &[&str]) -> Vec<Candidate> {
    addrs.iter().map(|addr| Candidate::new(addr.parse().unwrap())).collect()
}

fn builder(name: &str) -> NodeBuilder {
    Node::builder("sources", Admission::Open).preset(Preset::Local).listen(format!("mem://{name}"))
}

async fn start(name: &str, source: &Scripted) -> Node {
    builder(name).discover_with("scripted", source.clone()).start().await.unwrap()
}

/// Whether the condition holds within so many seconds.
async fn holds_within(seconds: u64, mut condition: impl FnMut() -> bool) -> bool {
    let mut ticks = interval(Duration::from_millis(50));
    let wait = async {
        while !condition() {
            ticks.tick().await;
        }
    };
    timeout(Duration::from_secs(seconds), wait).await.is_ok()
}

fn has_problem(node: &Node, text: &str) -> bool {
    node.operator().sources()[0].problem.as_ref().is_some_and(|problem| problem.contains(text))
}

#[tokio::test(start_paused = true)]
async fn a_node_is_the_first_member_only_if_its_source_lists_it_alone() {
    let source = Scripted::of(&[]);
    let node = start("first", &source).await;
    assert!(
        !holds_within(60, || node.operator().is_ready()).await && has_problem(&node, "is empty")
    );
    for answer in [
        Err(Error::failed("down")),
        Err(Error::partial(candidates(&["mem://first"]), "cut short")),
        Ok(candidates(&["mem://first", "mem://first-other"])),
    ] {
        source.change(Some(answer));
        assert!(!holds_within(60, || node.operator().is_ready()).await);
    }
    source.change(Some(Ok(candidates(&["mem://first"]))));
    assert!(holds_within(90, || node.operator().is_ready()).await);
    assert_eq!(
        *source.announced.borrow(),
        Some(Announcement::new(node.id(), node.operator().advertised()))
    );
    node.leave().await;
    assert!(holds_within(1, || Arc::strong_count(&source.calls) == 1).await, "it is dropped");
}

#[tokio::test(start_paused = true)]
async fn an_empty_failed_or_slow_answer_keeps_the_last_list() {
    for (name, answer, problem) in [
        ("empty", Some(Ok(Vec::new())), "the list is empty"),
        ("failed", Some(Err(Error::failed("it is down"))), "it is down"),
        ("slow", None, "no answer within 10s"),
    ] {
        let source = Scripted::of(&[&format!("mem://{name}-seed")]);
        let node = start(name, &source).await;
        assert!(holds_within(1, || node.operator().sources()[0].found == 1).await);
        source.change(answer);
        assert!(
            holds_within(30, || has_problem(&node, problem)).await,
            "{:?}",
            node.operator().sources()
        );
        let _seed = builder(&format!("{name}-seed")).start().await.unwrap();
        assert!(
            holds_within(60, || node.operator().is_ready()).await
                && node.operator().sources()[0].found == 1
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_change_is_joined_at_once_and_merges_clusters() {
    let source = Scripted::of(&["mem://change"]);
    let node = start("change", &source).await;
    let mut others = Vec::new();
    for name in ["change-a", "change-b"] {
        assert!(!holds_within(101, || node.gossip().live_members().len() != others.len()).await);
        others.push(builder(name).start().await.unwrap());
        source.change(Some(Ok(candidates(&[&format!("mem://{name}")]))));
        assert!(holds_within(1, || node.gossip().live_members().len() == others.len()).await);
    }
    assert!(source.calls.load(Relaxed) < 30, "{:?} calls in 200 s", source.calls);
}

#[tokio::test(start_paused = true)]
async fn the_dial_policy_holds_for_candidates() {
    let _denied = builder("policy-denied").start().await.unwrap();
    let source = Scripted::of(&["mem://policy-denied", "stdio://true", "mem://a?b=c", "none://a"]);
    let node = builder("policy").set("reach.local", false).discover_with("scripted", source);
    let node = node.start().await.unwrap();
    assert!(!holds_within(60, || !node.operator().join_attempts().is_empty()).await);
    let status = &node.operator().sources()[0];
    assert_eq!((status.found, status.skipped), (4, 4));
    assert!(has_problem(&node, "is not dialled: "), "{status:?}");
}

#[tokio::test(start_paused = true)]
async fn a_joiner_stops_after_a_few_joins() {
    let mut members = vec![builder("few-0").start().await.unwrap()];
    for index in 1..20 {
        members.push(builder(&format!("few-{index}")).join("mem://few-0").start().await.unwrap());
    }
    assert!(
        holds_within(60, || members.iter().all(|node| node.gossip().live_members().len() == 19))
            .await
    );
    let addrs: Vec<_> = members.iter().map(|node| node.addresses()[0].to_string()).collect();
    let node = start("few", &Scripted::of(&addrs.iter().map(|it| &**it).collect::<Vec<_>>())).await;
    assert!(!holds_within(20, || node.operator().join_attempts().len() > 10).await);
    assert_eq!(node.gossip().live_members().len(), 20);
}

#[tokio::test(start_paused = true)]
async fn a_reload_replaces_the_sources() {
    let folder = tempfile::tempdir().unwrap();
    let (_seed, path) =
        (builder("reload-seed").start().await.unwrap(), folder.path().join("peers"));
    fs::write(&path, "mem://reload-seed").unwrap();
    let with = |path: &str| builder("reload").discover(format!("file://{path}"));
    let node = with("missing").start().await.unwrap();
    assert!(holds_within(30, || has_problem(&node, "missing cannot be read")).await);
    node.operator().reload(&with(path.to_str().unwrap()).load().unwrap()).await.unwrap();
    assert!(
        holds_within(30, || node.operator().is_ready()).await
            && node.operator().sources().len() == 1
    );

    let wrong = builder("wrong").discover("fiel:///a").discover("file:///a?prot=1").load();
    let wrong = rumormill_transport_api::with_causes(&wrong.unwrap_err());
    assert!(
        wrong.contains("did you mean 'file'?") && wrong.contains("did you mean 'port'?"),
        "{wrong}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_cluster_restarts_without_its_seed() {
    let folder = tempfile::tempdir().unwrap();
    let file = |name: &str| folder.path().join(name).join("members");
    let start = async |name: &str| {
        let builder = builder(name).state_dir(folder.path().join(name));
        // The first has no address to join, and is ready alone.
        let seeds = (name != "again-a").then_some("mem://again-seed");
        builder.join_all(seeds).start().await.unwrap()
    };
    let names = ["again-a", "again-b", "again-c"];
    let mut nodes = vec![builder("again-seed").join("mem://again-a").start().await.unwrap()];
    for name in names {
        nodes.push(start(name).await);
    }
    let lines = |name| fs::read_to_string(file(name)).unwrap_or_default().lines().count();
    assert!(holds_within(60, || names.into_iter().all(|name| lines(name) == 4)).await);
    for node in nodes.drain(..) {
        node.leave().await;
    }
    fs::write(file("again-c"), b"\xff\x00 damaged").unwrap();

    nodes.push(start("again-c").await);
    assert!(holds_within(1, || has_problem(&nodes[0], "the file may be deleted")).await);
    nodes.push(start("again-a").await);
    assert!(holds_within(5, || nodes[1].operator().is_ready()).await);
    nodes.push(start("again-b").await);
    let is_whole =
        |node: &Node| node.operator().is_ready() && node.gossip().live_members().len() == 2;
    assert!(holds_within(10, || nodes.iter().all(is_whole)).await);
}
