//! Tasks that run on one member.

use rumormill::shards::Stop;

use super::*;
use crate::shards::rooms::{cases, churn, lan, start_all};

/// The nodes on which a task runs, and what has happened so far.
#[derive(Clone, Default)]
struct Runs(Arc<Mutex<Log>>);

#[derive(Default)]
struct Log {
    running: Vec<String>,
    starts: usize,
    overlaps: usize,
    /// The runs that have ended by themselves after their stop.
    stops: usize,
}

struct Running(Runs, String);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.0.lock().running.retain(|name| *name != self.1);
    }
}

impl Runs {
    fn begin(&self, name: &str) -> Running {
        let mut log = self.0.lock();
        log.starts += 1;
        log.overlaps += log.running.len();
        log.running.push(name.into());
        Running(self.clone(), name.into())
    }

    /// Registers a task that takes so long to stop.
    fn register(&self, node: &Node, placement: impl Into<Placement>, stop_time: Duration) {
        let (runs, name) = (self.clone(), node.name().to_string());
        let task = async move |mut stop: Stop| {
            let _running = runs.begin(&name);
            (&mut stop).await;
            wait(stop_time).await;
            stop.await;
            runs.0.lock().stops += 1;
            Ok(())
        };
        node.singleton(placement, task).unwrap();
    }

    fn running(&self) -> Vec<String> {
        self.0.lock().running.clone()
    }

    /// Waits until the task runs on another node than this one, and returns how long that has taken.
    async fn moved_from(&self, name: &str) -> Duration {
        let began = Instant::now();
        while self.running().iter().all(|it| it == name) {
            assert!(began.elapsed() < 60 * SECOND);
            wait(SECOND / 100).await;
        }
        began.elapsed()
    }
}

async fn three(placement: Placement, stop_time: Duration) -> (Cluster, Runs, String) {
    let mut cluster = Cluster::new(seed(1));
    let runs = Runs::default();
    start_all(&mut cluster, 3, |node| runs.register(node, placement.clone(), stop_time)).await;
    wait(15 * SECOND).await;
    let [runner] = runs.running().try_into().unwrap();
    (cluster, runs, runner)
}

#[tokio::test(start_paused = true)]
async fn two_never_run_at_once_through_joins_drains_leaves_and_short_faults() {
    for (seed, size) in cases() {
        let mut cluster = Cluster::new(seed);
        // Several of them, so that some move in each case.
        let all = [(); 6].map(|()| Runs::default());
        let register = |node: &Node| {
            for (runs, number) in all.iter().zip(0..) {
                runs.register(node, format!("task{number}"), SECOND / 2 * number);
            }
        };
        start_all(&mut cluster, size, register).await;
        churn(&mut cluster, seed, size, register).await;
        wait(10 * SECOND).await;
        for log in all.iter().map(|runs| runs.0.lock()) {
            let expected = (1, 0, log.starts - 1);
            assert_eq!((log.running.len(), log.overlaps, log.stops), expected, "seed {seed}");
        }
        assert!(all.iter().any(|runs| runs.0.lock().stops > 0), "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_task_that_ignores_its_stop_is_dropped_before_the_next_one_starts() {
    let warnings = Warnings::capture();
    let (mut cluster, runs, runner) = three("task".into(), 3600 * SECOND).await;
    cluster.leave(&runner).await;
    runs.moved_from(&runner).await;
    assert_eq!(runs.0.lock().overlaps, 0);
    assert!(!warnings.find(&["has not stopped in time"]).is_empty());
}

#[tokio::test(start_paused = true)]
async fn the_leave_of_the_last_member_waits_for_its_task() {
    let mut cluster = Cluster::new(seed(1));
    let runs = Runs::default();
    start_all(&mut cluster, 1, |node| runs.register(node, "task", 7 * SECOND)).await;
    wait(SECOND).await;
    cluster.leave("n0").await;
    assert_eq!((runs.running().len(), runs.0.lock().stops), (0, 1));
}

#[tokio::test(start_paused = true)]
async fn after_a_crash_the_task_starts_as_soon_as_a_key_would_answer() {
    let (mut cluster, runs, runner) = three("task".into(), SECOND).await;
    cluster.crash(&runner).await;
    let time = runs.moved_from(&runner).await;
    assert!(time < 3 * SECOND && runs.0.lock().overlaps == 0, "{time:?}");
}

#[tokio::test(start_paused = true)]
async fn the_task_starts_again_if_a_draining_member_crashes_before_it_has_stopped() {
    let (mut cluster, runs, runner) = three("task".into(), 9 * SECOND).await;
    cluster.node(&runner).state().set_readiness(Readiness::Draining).unwrap();
    wait(7 * SECOND).await;
    cluster.crash(&runner).await;
    assert!(runs.moved_from(&runner).await < 4 * SECOND);
}

#[tokio::test(start_paused = true)]
async fn a_task_stops_on_the_side_of_a_split_that_lacks_min_members() {
    let (cluster, runs, runner) = three(Placement::new("task").min_members(2), SECOND).await;
    cluster.partition(&[&runner]);
    wait(60 * SECOND).await;
    assert!(matches!(&runs.running()[..], [other] if *other != runner));
    cluster.heal();
    wait(60 * SECOND).await;
    assert_eq!(runs.running(), [runner]);
}

#[tokio::test(start_paused = true)]
async fn a_task_stops_on_a_node_that_was_removed() {
    let (cluster, secret) = (Cluster::new(seed(1)), rumormill::Secret::generate());
    let runs = Runs::default();
    let mut nodes = Vec::<Node>::new();
    for name in ["a", "b", "c"] {
        let builder = cluster.builder(name, secret.clone()).unwrap();
        let node = builder.join_all(nodes.iter().flat_map(Node::addresses)).start().await.unwrap();
        runs.register(&node, "task", SECOND);
        nodes.push(node);
    }
    wait(30 * SECOND).await;
    let [runner] = runs.running().try_into().unwrap();
    nodes.sort_by_key(|node| *node.name() == runner);
    nodes[0].operator().remove(nodes[2].id()).await.unwrap();
    wait(60 * SECOND).await;
    assert!(matches!(&runs.running()[..], [other] if *other != runner), "{:?}", runs.running());
}

#[tokio::test(start_paused = true)]
async fn after_a_split_or_a_pause_one_task_is_left() {
    for is_pause in [false, true] {
        let (cluster, runs, runner) = three("task".into(), SECOND).await;
        if is_pause {
            cluster.pause(&runner)
        } else {
            cluster.partition(&[&runner])
        }
        wait(60 * SECOND).await;
        assert_eq!(runs.running().len(), 2, "it is no lock");
        cluster.resume(&runner);
        cluster.heal();
        wait(60 * SECOND).await;
        assert_eq!(runs.running(), [runner]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_task_that_fails_starts_again_with_a_back_off_and_one_that_is_done_does_not() {
    let node = Cluster::new(seed(1)).start_with("a", lan).await.unwrap();
    let names = ["fails", "panics", "returns"];
    let all = names.map(|name| {
        let runs = Runs::default();
        let own = runs.clone();
        let task = async move |_stop| {
            drop(own.begin(name));
            assert_ne!(name, "panics");
            if name == "fails" { Err("it fails".into()) } else { Ok(()) }
        };
        node.singleton(name, task).unwrap();
        runs
    });
    wait(120 * SECOND).await;
    let starts = all.map(|runs| runs.0.lock().starts);
    assert!(matches!(starts, [8..15, 8..15, 1]), "{starts:?}");
    let second = node.singleton("fails", async |_stop| Ok(()));
    assert!(matches!(second, Err(ShardsError::Duplicate { .. })));
}

#[tokio::test(start_paused = true)]
async fn a_metric_shows_where_the_task_runs() {
    let (cluster, _, runner) = three("task".into(), SECOND).await;
    for name in ["n0", "n1", "n2"] {
        let page = cluster.node(name).prometheus();
        let sample = format!(
            "rumormill_singleton_running{{singleton=\"task\"}} {}\n",
            u8::from(name == runner)
        );
        assert!(page.contains(&sample) && !page.contains("placement=\"task\""), "{name}: {page}");
    }
}
