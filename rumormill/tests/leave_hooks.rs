//! The program takes part in each leave of its node.
#![cfg(feature = "testing")]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::{
    future::pending,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use rumormill::{
    Admission, Node, Placement, Preset, Protocol, Readiness, identity::SecretKey,
    protocol::Protocols, testing::Cluster,
};
use rumormill_testkit::{Warnings, until};
use tokio::{
    sync::oneshot,
    time::{Instant, sleep_until, timeout},
};

use crate::seeds::shifted;

const SECOND: Duration = Duration::from_secs(1);

async fn pause(duration: Duration) {
    sleep_until(Instant::now() + duration).await;
}

/// Returns a cluster with the nodes `leaver` and `other`.
async fn start() -> (Cluster, Node, Node) {
    let mut cluster = Cluster::new(shifted(1));
    let other = cluster.start_with("other", |node| node.preset(Preset::Lan)).await.unwrap();
    let leaver = cluster.start_with("leaver", |node| node.preset(Preset::Lan)).await.unwrap();
    cluster.converged().await;
    (cluster, leaver, other)
}

/// Registers a hook that takes a second, and returns how often it has begun.
fn count_runs(node: &Node) -> Arc<AtomicUsize> {
    let runs = Arc::new(AtomicUsize::new(0));
    let counter = runs.clone();
    let hook = node.before_leave("count", async move |_, _| {
        counter.fetch_add(1, Relaxed);
        pause(SECOND).await;
        Ok(())
    });
    hook.unwrap();
    runs
}

fn failures(node: &Node) -> Vec<String> {
    let hooks = node.operator().drain_report().unwrap().failed_hooks;
    hooks.iter().map(|hook| format!("{}: {}", hook.name, hook.reason)).collect()
}

#[tokio::test(start_paused = true)]
async fn a_hook_runs_after_the_keys_have_moved_while_calls_work_in_both_directions() {
    let (mut cluster, leaver, other) = start().await;
    let fetch = async |protocols: Protocols, caller: rumormill::Caller, _| {
        Ok(protocols.call_bytes(caller.node(), "document/1", "").await.unwrap())
    };
    other.serve(Protocol::bytes("fetch/1", other.protocols().clone(), fetch)).unwrap();
    let views = [&leaver, &other].map(|node| node.owners(Placement::new("documents")));
    views[1].wait_for(|owners| owners.members().len() == 2).await;
    let (done, reply) = oneshot::channel();
    // The node serves no protocol when its leave begins.
    let hook = leaver.before_leave("documents", async move |node, _| {
        assert!(views.iter().all(|owners| owners.current().members().len() == 1));
        node.draining().await;
        node.serve(Protocol::bytes("document/1", (), async |(), _, _| Ok("text".into())))?;
        let owner = views[0].current().owner("key").ok_or("no owner")?;
        done.send(node.call_bytes(owner, "fetch/1", "").await?).unwrap();
        Ok(())
    });
    hook.unwrap();
    cluster.leave("leaver").await;
    let report = leaver.operator().drain_report().unwrap();
    assert!(report.is_complete(), "{report:?}");
    assert_eq!(reply.await.unwrap(), "text");
    leaver.before_leave("late", async |_, _| Ok(())).unwrap_err();
}

#[tokio::test(start_paused = true)]
async fn hooks_that_fail_are_reported_and_keep_neither_others_nor_the_leave_from_ending() {
    let (_cluster, leaver, _other) = start().await;
    let warnings = Warnings::capture();
    let (given, deadline) = oneshot::channel();
    let hook = leaver.before_leave("hangs", async |_, deadline| {
        given.send(deadline).unwrap();
        pending().await
    });
    hook.unwrap();
    leaver.before_leave("panics", async |_, _| panic!("as requested")).unwrap();
    leaver.before_leave("fails", async |_, _| Err("3 documents are left".into())).unwrap();
    let hook = leaver.before_leave("leaves", async |node, _| {
        node.leave().await;
        Ok(())
    });
    hook.unwrap();
    let runs = count_runs(&leaver);

    let start = Instant::now();
    assert!(leaver.leave().await.leave.unwrap().is_success());
    assert_eq!(deadline.await.unwrap() - start, 15 * SECOND / 4);
    assert!((15 * SECOND / 4..=5 * SECOND).contains(&start.elapsed()), "{:?}", start.elapsed());
    assert_eq!(runs.load(Relaxed), 1);
    let expected = [
        "hangs: it was cut off; make it faster, or raise leave.deadline",
        "panics: it has panicked",
        "fails: 3 documents are left",
        "leaves: it has called leave, which waits for it; remove that call",
    ];
    assert_eq!(failures(&leaver), expected);
    assert!(!leaver.operator().drain_report().unwrap().is_complete());
    assert_eq!(warnings.all().len(), 4, "{:?}", warnings.all());
}

#[tokio::test(start_paused = true)]
async fn a_hook_waits_for_keys_that_settle_slowly_and_fails_if_they_stay() {
    for (settle, has_moved) in [(2 * SECOND, true), (10 * SECOND, false)] {
        let (_cluster, leaver, _other) = start().await;
        let owners = leaver.owners(Placement::new("documents").settle(settle));
        owners.wait_for(|owners| owners.members().len() == 2).await;
        let (done, kept) = oneshot::channel();
        let hook = leaver.before_leave("documents", async move |_, _| {
            done.send(owners.current().my_partitions().count()).unwrap();
            Ok(())
        });
        hook.unwrap();
        leaver.leave().await;
        assert_eq!(kept.await.unwrap() == 0, has_moved);
        let is_early = |failure: &String| failure.contains("before the node's keys had moved");
        let early: Vec<_> = failures(&leaver).iter().map(is_early).collect();
        assert_eq!(early, if has_moved { vec![] } else { vec![true] });
    }
}

#[tokio::test(start_paused = true)]
async fn the_last_member_has_no_keys_in_its_hooks() {
    let mut cluster = Cluster::new(shifted(1));
    let node = cluster.start_with("alone", |node| node.preset(Preset::Lan)).await.unwrap();
    let owners = node.owners(Placement::new("documents"));
    owners.wait_for(|owners| owners.is_mine("key")).await;
    let hook = node.before_leave("documents", async move |_, _| {
        owners.current().owner("key").ok_or("no owner")?;
        Ok(())
    });
    hook.unwrap();
    node.leave().await;
    assert_eq!(failures(&node), ["documents: no owner"]);
}

#[tokio::test(start_paused = true)]
async fn a_hook_runs_once_in_leaves_that_overlap_or_are_dropped() {
    let (_cluster, leaver, _other) = start().await;
    let runs = count_runs(&leaver);
    timeout(2 * SECOND, leaver.leave()).await.unwrap_err();
    assert_eq!(runs.load(Relaxed), 1);
    tokio::join!(leaver.leave(), leaver.leave());
    assert_eq!((runs.load(Relaxed), failures(&leaver)), (1, vec![]));
}

#[tokio::test(start_paused = true)]
async fn a_hook_may_await_the_leave_of_another_node() {
    let (_cluster, leaver, other) = start().await;
    let hook = leaver.before_leave("other", async move |_, _| {
        other.leave().await;
        Ok(())
    });
    hook.unwrap();
    leaver.leave().await;
    assert_eq!(failures(&leaver), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn neither_a_hook_nor_a_wait_for_the_drain_keeps_a_dropped_node_running() {
    let cluster = Cluster::new(shifted(1));
    let node = cluster.builder("node", Admission::Open).unwrap().start().await.unwrap();
    let (runs, draining, weak) = (count_runs(&node), node.draining(), node.downgrade());
    drop(node);
    timeout(SECOND, draining).await.unwrap();
    assert!(weak.upgrade().is_none());
    assert_eq!((runs.load(Relaxed), Arc::strong_count(&runs)), (0, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hook_that_blocks_past_its_deadline_does_not_keep_the_node() {
    let builder = Node::builder("blocked", Admission::Open).preset(Preset::Local);
    let builder = builder.listen("mem://blocked-hook").set("leave.deadline", "1s");
    let node = builder.start().await.unwrap();
    let (_release, released) = std::sync::mpsc::channel::<()>();
    let hook = node.before_leave("blocks", |_, _| async move {
        tokio::task::block_in_place(move || released.recv())?;
        Ok(())
    });
    hook.unwrap();
    node.leave().await;
    assert!(failures(&node)[0].contains("cut off"), "{:?}", failures(&node));
    let weak = node.downgrade();
    drop(node);
    until(|| weak.upgrade().is_none()).await;
}

#[tokio::test(start_paused = true)]
async fn a_crash_ends_the_hooks() {
    let (mut cluster, leaver, _other) = start().await;
    let runs = count_runs(&leaver);
    timeout(2 * SECOND, leaver.leave()).await.unwrap_err();
    cluster.crash("leaver").await;
    pause(SECOND / 100).await;
    assert_eq!(Arc::strong_count(&runs), 1);
}

#[tokio::test(start_paused = true)]
async fn a_process_that_has_lost_its_key_reports_its_hooks_and_runs_none() {
    let (cluster, _, other) = start().await;
    let start = |host| {
        let node = cluster.builder(host, Admission::Open).unwrap().join_all(other.addresses());
        node.identity(SecretKey::from_bytes(&[7; 32])).start()
    };
    let _first = start("first").await.unwrap();
    // The process that has been a member for longer continues.
    pause(60 * SECOND).await;
    let second = start("second").await.unwrap();
    let runs = count_runs(&second);
    timeout(60 * SECOND, second.gossip().key_conflict()).await.unwrap();
    second.leave().await;
    assert_eq!((runs.load(Relaxed), failures(&second).len()), (0, 1));
}

#[tokio::test(start_paused = true)]
async fn any_task_can_await_a_drain_or_a_leave() {
    let (_cluster, leaver, other) = start().await;
    timeout(60 * SECOND, leaver.draining()).await.unwrap_err();
    leaver.state().set_readiness(Readiness::Draining).unwrap();
    timeout(2 * SECOND, leaver.draining()).await.unwrap();
    leaver.state().set_readiness(Readiness::Ready).unwrap();
    pause(SECOND).await;
    timeout(60 * SECOND, leaver.draining()).await.unwrap_err();

    tokio::select! {
        biased;
        () = other.draining() => (),
        _ = other.leave() => panic!("it has left without a drain"),
    }
}

#[cfg(all(unix, feature = "admin"))]
#[tokio::test(start_paused = true)]
async fn a_leave_through_the_admin_api_runs_each_hook_once_and_reports_one_that_hangs() {
    use rumormill::admin::{AdminAddr, Client, json::LeaveReport};

    let (mut cluster, _, _) = start().await;
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join("admin.sock");
    let node = cluster.start_with("node", |node| node.set("admin.socket", socket.display()));
    let node = node.await.unwrap();
    cluster.converged().await;
    let runs = count_runs(&node);
    node.before_leave("hangs", async |_, _| pending().await).unwrap();

    let admin = Client::new(AdminAddr::Socket(socket)).with_deadline(600 * SECOND);
    let reply = admin.post("/leave", "").await.unwrap();
    let report: LeaveReport = serde_json::from_slice(&reply).unwrap();
    let names: Vec<_> = report.failed_hooks.iter().map(|hook| &*hook.name).collect();
    assert_eq!(names, ["hangs"]);
    node.leave().await;
    assert_eq!(runs.load(Relaxed), 1);
}
