//! A leave finishes the work that its node has accepted.
#![cfg(feature = "testing")]

use std::time::Duration;

use rumormill::{
    Admission, Node, NodeBuilder, NodeId, Placement, Preset, Protocol, Readiness, Stream,
    identity::SecretKey,
    protocol::ErrorKind,
    testing::{Cluster, Link, Transports},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    task::JoinSet,
    time::{Instant, sleep_until, timeout},
};

use crate::seeds::shifted;

const SECOND: Duration = Duration::from_secs(1);

async fn pause(duration: Duration) {
    sleep_until(Instant::now() + duration).await;
}

/// Serves calls and streams that take this long.
fn server(node: NodeBuilder, time: Duration, concurrency: usize) -> NodeBuilder {
    let calls = Protocol::bytes("work/1", time, async |time, _, request| {
        pause(time).await;
        Ok(request)
    });
    let streams = Protocol::streams("download/1", time, async |time, mut stream: Stream| {
        pause(time).await;
        if stream.write_all(&[7; 1000]).await.is_ok() {
            stream.shutdown().await.unwrap_or_default();
        }
    });
    node.preset(Preset::Lan)
        .tag("role", "server")
        .serve(calls.concurrency(concurrency))
        .serve(streams)
}

async fn call(client: Node, to: NodeId) -> Result<(), Option<ErrorKind>> {
    client.call_bytes(to, "work/1", "").await.map(drop).map_err(|error| error.kind())
}

async fn download(client: Node, to: NodeId) -> Result<(), Option<ErrorKind>> {
    let mut stream = client.open(to, "download/1").await.map_err(|error| error.kind())?;
    assert_eq!(stream.read_to_end(&mut Vec::new()).await.map_err(|_| None)?, 1000);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_rolling_restart_fails_nothing_of_a_caller_that_follows_readiness() {
    for (transports, preset) in
        [(Transports::Stream, Preset::Lan), (Transports::Both, Preset::Local)]
    {
        let mut cluster = Cluster::new(shifted(1)).with_transports(transports);
        cluster.network().set_default_link(Link { latency: SECOND / 25, ..Link::default() });
        let client = cluster.start_with("client", |node| node.preset(preset)).await.unwrap();
        let server = |node| server(node, 2 * SECOND, 256).preset(preset);
        for name in ["a", "b", "c"] {
            cluster.start_with(name, server).await.unwrap();
        }
        let owners = client.owners(Placement::new("work").among("role=server".parse().unwrap()));
        owners.wait_for(|owners| owners.members().len() == 3).await;
        let load = tokio::spawn(async move {
            let mut work = JoinSet::new();
            for key in 0..300_u32 {
                let owner = owners.current().owner(key.to_be_bytes()).unwrap();
                work.spawn(call(client.clone(), owner));
                work.spawn(download(client.clone(), owner));
                pause(SECOND / 12).await;
            }
            work.join_all().await
        });
        for name in ["a", "b", "c"] {
            pause(2 * SECOND).await;
            let node = cluster.node(name).clone();
            cluster.leave(name).await;
            let report = node.operator().drain_report().unwrap();
            assert!(report.is_complete(), "{report:?}");
            cluster.start_with(name, server).await.unwrap();
        }
        assert!(!load.is_finished());
        let failed: Vec<_> = load.await.unwrap().into_iter().filter_map(Result::err).collect();
        assert_eq!(failed, []);
    }
}

#[tokio::test(start_paused = true)]
async fn a_leave_keeps_its_deadline_and_reports_what_it_cuts_off() {
    let mut cluster = Cluster::new(shifted(1));
    let client = cluster.start("client").await.unwrap();
    let node = cluster.start_with("server", |node| server(node, 600 * SECOND, 1)).await.unwrap();
    cluster.converged().await;
    let calls: JoinSet<_> = (0..3).map(|_| call(client.clone(), node.id())).collect();
    let stream = tokio::spawn(download(client.clone(), node.id()));
    assert_eq!(node.operator().drain_report(), None);

    let start = Instant::now();
    assert!(node.leave().await.leave.unwrap().is_success());
    assert!(start.elapsed() <= 5 * SECOND + SECOND / 100, "{:?}", start.elapsed());
    let report = node.operator().drain_report().unwrap();
    assert_eq!(report.unfinished, ["calls and streams"]);
    assert_eq!((report.refused_calls, report.dropped_calls, report.dropped_streams), (2, 1, 1));
    assert_eq!(report.cut_protocols, ["download/1", "work/1"]);
    let kinds = [ErrorKind::Busy, ErrorKind::Busy, ErrorKind::PeerGone];
    assert_eq!(calls.join_all().await, kinds.map(|kind| Err(Some(kind))));
    assert_eq!(stream.await.unwrap(), Err(None));
}

#[tokio::test(start_paused = true)]
async fn a_leave_without_work_does_not_wait_for_its_deadline() {
    let mut cluster = Cluster::new(shifted(1));
    cluster.start("client").await.unwrap();
    let configure = |node| server(node, SECOND, 1).set("leave.deadline", "1h");
    let node = cluster.start_with("server", configure).await.unwrap();
    cluster.converged().await;
    let start = Instant::now();
    node.leave().await;
    assert!(start.elapsed() < 5 * SECOND, "{:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_node_that_leaves_does_not_become_ready_again() {
    let mut cluster = Cluster::new(shifted(1));
    cluster.start("client").await.unwrap();
    let node = cluster.start_with("server", |node| server(node, SECOND, 1)).await.unwrap();
    cluster.converged().await;
    let health_check = async {
        node.state().set_readiness(Readiness::Ready).unwrap();
        node.state().local().readiness()
    };
    let (_, readiness) = tokio::join!(biased; node.leave(), health_check);
    assert_eq!(readiness, Readiness::Draining);
}

#[tokio::test(start_paused = true)]
async fn a_process_that_loses_its_key_to_another_one_does_not_drain() {
    let mut cluster = Cluster::new(shifted(1));
    let client = cluster.start("client").await.unwrap();
    let start = |host| {
        let node = cluster.builder(host, Admission::Open).unwrap().join_all(client.addresses());
        let node = node.identity(SecretKey::from_bytes(&[7; 32])).set("leave.deadline", "1h");
        server(node, 600 * SECOND, 1).start()
    };
    let first = start("first").await.unwrap();
    first.ready().await;
    // The process that has been a member for longer continues.
    pause(60 * SECOND).await;
    let second = start("second").await.unwrap();
    let _stream = second.open(second.id(), "download/1").await.unwrap();
    timeout(60 * SECOND, second.gossip().key_conflict()).await.unwrap();
    let start = Instant::now();
    second.leave().await;
    assert!(start.elapsed() < 5 * SECOND, "{:?}", start.elapsed());
}

#[cfg(feature = "broker")]
#[tokio::test(start_paused = true)]
async fn the_broker_serves_the_last_handlers_and_its_losses_are_reported() {
    use std::sync::Arc;

    use rumormill::{
        Registry,
        broker::{AckPolicy, Client, ClientConfig},
        transport::Context,
    };

    let mut cluster = Cluster::new(shifted(1));
    let caller = cluster.start("client").await.unwrap();
    let configure = |node| {
        let node = server(node, 600 * SECOND, 1).set("broker.listen", "mem://server:2");
        node.set("topics", "tasks:queue")
    };
    let node = cluster.start_with("server", configure).await.unwrap();
    let registry = Registry::linked().unwrap();
    let mut context = Context::default();
    context.extensions.insert(cluster.network().clone());
    registry.configure("mem", context).unwrap();
    let addrs = node.operator().broker_addresses();
    let client = Client::connect(Arc::new(registry), addrs, ClientConfig::default()).await.unwrap();
    let tasks = client.publisher("tasks".parse().unwrap());
    let _idle_consumer = client.subscribe_to("tasks").ack_policy(AckPolicy::Auto).await.unwrap();
    let publish = async |tasks: rumormill::broker::Publisher, _, request| {
        pause(3 * SECOND).await;
        tasks.publish_acknowledged("last").await.map(|_| request).map_err(|_| "refused".into())
    };
    node.serve(Protocol::bytes("publish/1", tasks, publish)).unwrap();
    cluster.converged().await;

    let _stuck = tokio::spawn(call(caller.clone(), node.id()));
    let published = tokio::spawn(caller.call_bytes(node.id(), "publish/1", "").into_future());
    let start = Instant::now();
    let report = node.leave().await;
    assert!(start.elapsed() <= 5 * SECOND + SECOND / 100, "{:?}", start.elapsed());
    published.await.unwrap().unwrap();
    assert!(report.leave.unwrap().is_success());
    assert_eq!(report.broker.unwrap().left.len(), 1);
    assert_eq!(node.operator().drain_report().unwrap().unfinished, ["calls and streams", "broker"]);
}

#[cfg(feature = "typed")]
#[expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]
mod writes {
    use std::collections::BTreeSet;

    use rumormill::{
        TopicEvent,
        state::{Merge, Shared},
    };
    use serde::{Deserialize, Serialize};

    use super::*;

    #[derive(Clone, Default, Serialize, Deserialize)]
    struct Numbers(BTreeSet<usize>);

    impl Merge for Numbers {
        fn merge(&mut self, other: Self) -> bool {
            let before = self.0.len();
            self.0.extend(other.0);
            self.0.len() > before
        }
    }

    /// Writes to a topic, the state and a shared value until all refuse. Returns how much each has accepted.
    async fn write(node: &Node, shared: &Shared<Numbers>) -> [usize; 3] {
        let topic = node.topic("news").unwrap();
        let mut accepted = [0; 3];
        for number in 1.. {
            let results = [
                topic.publish(number.to_string()).await.is_ok(),
                node.state().set("last", number.to_string()).is_ok(),
                shared.merge(Numbers([number].into())).is_ok(),
            ];
            if results == [false; 3] {
                break;
            }
            accepted = [0, 1, 2].map(|part| accepted[part] + usize::from(results[part]));
            pause(SECOND / 40).await;
        }
        accepted
    }

    /// Returns how much of each part arrives from a member until it has left.
    async fn read(node: Node, shared: Shared<Numbers>, from: NodeId) -> [usize; 3] {
        let mut subscription = node.topic("news").unwrap().subscribe();
        let mut last = 0;
        let has_left = |view: &rumormill::View| {
            let Some(member) = view.get(from) else { return true };
            if let Some(number) = member.state().and_then(|state| state.get("last")) {
                last = str::from_utf8(number).unwrap().parse().unwrap();
            }
            false
        };
        node.state().wait_for(has_left).await;
        let mut messages = 0;
        while let Ok(event) = timeout(5 * SECOND, subscription.recv()).await {
            assert!(matches!(event, Some(TopicEvent::Message(_))), "{event:?}");
            messages += 1;
        }
        [messages, last, shared.read(|numbers| numbers.0.len())]
    }

    #[tokio::test(start_paused = true)]
    async fn all_that_was_accepted_arrives_even_if_a_handler_is_stuck() {
        for (deadline, time, unfinished) in [
            ("5s", 2 * SECOND, &[][..]),
            ("5s", 600 * SECOND, &["calls and streams"]),
            ("2s", 600 * SECOND, &["calls and streams"]),
        ] {
            let mut cluster = Cluster::new(shifted(1)).with_transports(Transports::Both);
            cluster.network().set_default_link(Link { latency: SECOND / 50, ..Link::default() });
            let configure = |node| server(node, time, 1).set("leave.deadline", deadline);
            let mut nodes = Vec::new();
            for name in ["a", "b", "c"] {
                let node = cluster.start_with(name, configure).await.unwrap();
                let shared = node.state().shared::<Numbers>("numbers/1").unwrap();
                shared.synced().await;
                node.ready().await;
                nodes.push((node, shared));
            }
            cluster.converged().await;
            let (node, shared) = nodes.pop().unwrap();
            let _call = tokio::spawn(call(nodes[0].0.clone(), node.id()));
            let read = |(reader, shared)| read(reader, shared, node.id());
            let readers: JoinSet<_> = nodes.into_iter().map(read).collect();
            pause(SECOND / 2).await;

            let (_, accepted) = tokio::join!(biased; node.leave(), write(&node, &shared));
            assert_eq!(readers.join_all().await, [accepted; 2], "{deadline}, {time:?}");
            assert!(accepted.iter().all(|count| *count > 20), "{accepted:?}");
            assert_eq!(node.operator().drain_report().unwrap().unfinished, unfinished);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_leave_counts_the_changes_of_shared_values_that_no_member_has_got() {
        for (has_joined, returns) in [(false, false), (true, false), (false, true), (true, true)] {
            let mut cluster = Cluster::new(shifted(1));
            let seed = cluster.start("seed").await.unwrap();
            let held = seed.state().shared::<Numbers>("numbers/1").unwrap();
            if !has_joined {
                cluster.partition(&["seed"]);
            }
            let node = cluster.start("node").await.unwrap();
            let shared = node.state().shared::<Numbers>("numbers/1").unwrap();
            pause(5 * SECOND).await;
            cluster.partition(&["seed"]);
            pause(60 * SECOND).await;
            shared.merge(Numbers([1].into())).unwrap();
            shared.merge(Numbers([2].into())).unwrap();
            if returns {
                cluster.heal();
                cluster.converged().await;
            }
            let unsent = node.leave().await.report.unsent;
            let report = node.operator().drain_report().unwrap();
            let lost = 2 - held.read(|numbers| numbers.0.len() as u64);
            assert_eq!((lost == 0, report.is_complete()), (returns, returns), "{report:?}");
            assert!(report.unsent_changes == lost && unsent >= lost, "{report:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_report_names_the_parts_that_could_not_deliver() {
        let mut cluster = Cluster::new(shifted(1));
        let configure = |node: NodeBuilder| node.preset(Preset::Lan).set("leave.deadline", "300ms");
        let node = cluster.start_with("a", configure).await.unwrap();
        cluster.start_with("b", configure).await.unwrap().synced().await;
        node.synced().await;
        cluster.partition(&["a"]);
        node.topic("news").unwrap().publish("last").await.unwrap();
        node.state().set("last", "1").unwrap();
        node.leave().await;
        let report = node.operator().drain_report().unwrap();
        assert_eq!(report.unfinished, ["state and shared values", "topics"]);
    }
}

/// Publishes three messages and broadcasts two rumors.
#[expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]
async fn publish_five(node: &Node) {
    for _ in 0..3 {
        node.topic("news").unwrap().publish("message").await.unwrap();
    }
    for _ in 0..2 {
        node.broadcast("rumor").await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_leave_counts_the_broadcasts_of_a_node_that_reaches_no_member() {
    for has_joined in [false, true] {
        let mut cluster = Cluster::new(shifted(1));
        cluster.start("seed").await.unwrap();
        if !has_joined {
            cluster.partition(&["seed"]);
        }
        let node = cluster.start("node").await.unwrap();
        if has_joined {
            cluster.converged().await;
            publish_five(&node).await;
            pause(5 * SECOND).await;
            cluster.partition(&["seed"]);
            pause(60 * SECOND).await;
        }
        publish_five(&node).await;
        assert!(node.leave().await.report.unsent >= 5);
        let report = node.operator().drain_report().unwrap();
        assert_eq!((report.unsent_broadcasts, report.unfinished), (5, vec!["topics", "rumors"]));
    }
}

#[tokio::test(start_paused = true)]
async fn a_leave_counts_no_broadcasts_of_a_cluster_of_one_or_of_a_late_joiner() {
    let mut cluster = Cluster::new(shifted(1));
    let seed = cluster.start("seed").await.unwrap();
    cluster.partition(&["seed"]);
    let late = cluster.start("late").await.unwrap();
    publish_five(&late).await;
    cluster.heal();
    cluster.converged().await;
    let only = Cluster::new(shifted(2)).start("only").await.unwrap();
    for node in [late, seed, only] {
        publish_five(&node).await;
        node.leave().await;
        let report = node.operator().drain_report().unwrap();
        assert!(report.is_complete(), "{node:?}: {report:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_last_node_counts_no_broadcasts_although_a_member_has_failed_before() {
    let mut cluster = Cluster::new(shifted(1));
    for name in ["failed", "left", "last"] {
        cluster.start(name).await.unwrap();
    }
    cluster.converged().await;
    cluster.power_off("failed").await;
    pause(60 * SECOND).await;
    cluster.leave("left").await;
    pause(30 * SECOND).await;
    assert_leaves_in_order(cluster.node("last")).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_that_has_removed_its_seed_counts_no_broadcasts() {
    let cluster = Cluster::new(shifted(1));
    let secret = rumormill::Secret::generate();
    let seed = cluster.builder("seed", secret.clone()).unwrap().start().await.unwrap();
    let builder = cluster.builder("node", secret).unwrap().join_all(seed.addresses());
    let node = builder.start().await.unwrap();
    node.ready().await;
    node.operator().remove(seed.id()).await.unwrap();
    pause(60 * SECOND).await;
    assert_leaves_in_order(&node).await;
}

async fn assert_leaves_in_order(node: &Node) {
    publish_five(node).await;
    node.leave().await;
    let report = node.operator().drain_report().expect("it has left");
    assert!(report.is_complete(), "{report:?}");
}
