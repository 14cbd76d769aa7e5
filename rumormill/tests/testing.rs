//! The cluster for users' tests, and the named protocols of whole nodes on it.
#![cfg(feature = "testing")]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::time::Duration;

use rumormill::{
    Admission, Node, Preset, Protocol, Readiness, Secret, StartError,
    gossip::MemberStatus,
    node::NotReady,
    protocol::ErrorKind,
    testing::{Cluster, Event, EventKind, Link, Transports},
};
use tokio::{
    io::{AsyncWriteExt, copy, sink},
    task::JoinSet,
    time::{Instant, sleep_until},
};

use crate::seeds::shifted;

#[tokio::test(start_paused = true)]
async fn one_seed_gives_one_run() {
    let run = events_of(7).await;
    assert!(run.len() >= 8, "{run:?}");
    assert_eq!(events_of(7).await, run);
    assert_eq!(events_of(7).await, run);
    assert_ne!(events_of(8).await, run);
}

#[tokio::test(start_paused = true)]
async fn a_converged_cluster_knows_all_tags_and_readiness() {
    let mut cluster = Cluster::new(shifted(1));
    let latency = Duration::from_millis(20);
    cluster.network().set_default_link(Link { latency, ..Link::default() });
    for name in ["a", "b", "c"] {
        cluster.start_with(name, |node| node.tag("role", "worker")).await.unwrap();
    }
    let caller = cluster.start("caller").await.unwrap();
    let selector = "role=worker".parse().unwrap();
    let workers = || caller.select(&selector).iter().filter(|it| it.is_ready()).count();
    cluster.converged().await;
    assert_eq!(workers(), 3);

    cluster.node("a").state().set_tag("role", "other").unwrap();
    cluster.converged().await;
    assert_eq!(workers(), 2);

    cluster.node("b").state().set_readiness(Readiness::Draining).unwrap();
    cluster.converged().await;
    assert_eq!(workers(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_cluster_converges_while_a_tag_goes_on_changing() {
    let mut cluster = Cluster::new(shifted(1));
    let writer = cluster.start_with("writer", |node| node.tag("load", "none")).await.unwrap();
    let reader = cluster.start("reader").await.unwrap();
    cluster.converged().await;
    writer.state().set_tag("role", "new").unwrap();
    cluster
        .network()
        .set_default_link(Link { latency: Duration::from_millis(50), ..Link::default() });
    let write = async {
        for load in 0..10_000 {
            writer.state().set_tag("load", &load.to_string()).unwrap();
            sleep_until(Instant::now() + Duration::from_millis(1)).await;
        }
    };
    tokio::select! {
        biased;
        () = write => panic!("the cluster has not converged"),
        () = cluster.converged() => (),
    }
    assert_eq!(reader.state().view().get(writer.id()).unwrap().tag("role"), Some("new"));
}

#[tokio::test(start_paused = true)]
async fn a_builder_with_a_state_directory_keeps_the_key_that_the_seed_has_given_it() {
    let mut ids = Vec::new();
    for _run in 0..2 {
        let directory = tempfile::tempdir().unwrap();
        let cluster = Cluster::new(shifted(1));
        for _start in 0..2 {
            let builder = cluster.builder("a", Admission::Open).unwrap();
            let node = builder.state_dir(directory.path()).start().await.unwrap();
            ids.push(node.id());
            node.leave().await;
        }
    }
    assert_eq!(ids, [ids[0]; 4]);
}

#[tokio::test(start_paused = true)]
async fn a_test_can_match_the_events_of_the_network() {
    let mut cluster = Cluster::new(shifted(1));
    cluster.network().record(1000);
    cluster.start("a").await.unwrap();
    cluster.start("b").await.unwrap().ready().await;
    let is_join = |event: &Event| event.kind == EventKind::Dialed && &*event.from == "b";
    assert!(cluster.network().take_events().iter().any(is_join));
}

#[tokio::test(start_paused = true)]
async fn a_node_with_another_secret_or_cluster_says_that_it_is_refused() {
    let cluster = Cluster::new(shifted(1));
    let secret = Secret::generate();
    let seed = cluster.builder("seed", secret.clone()).unwrap().start().await.unwrap();
    let builders = [
        cluster.builder("secret", Secret::generate()).unwrap(),
        cluster.builder("open", Admission::Open).unwrap(),
        cluster.builder("cluster", secret.clone()).unwrap().set("node.cluster", "other"),
    ];
    for builder in builders {
        let node = builder.join_all(seed.addresses()).start().await.unwrap();
        assert_eq!(node.operator().why_not_ready(), Some(NotReady::Joining));
        sleep_until(Instant::now() + Duration::from_secs(10)).await;
        assert_eq!(node.operator().why_not_ready(), Some(NotReady::Refused), "{}", node.name());
    }

    let late = cluster.builder("late", secret.clone()).unwrap().start().await.unwrap();
    cluster.partition(&["late"]);
    let builder = cluster.builder("early", secret).unwrap().set("node.cluster", "other");
    let node = builder.join_all(seed.addresses()).join_all(late.addresses()).start().await.unwrap();
    sleep_until(Instant::now() + Duration::from_secs(10)).await;
    assert_eq!(node.operator().why_not_ready(), Some(NotReady::Joining));
}

#[tokio::test(start_paused = true)]
async fn tasks_that_wait_for_a_node_wake_in_the_order_of_their_calls() {
    let mut cluster = Cluster::new(shifted(1));
    cluster.start("a").await.unwrap();
    let node = cluster.start("b").await.unwrap();
    let mut ready = JoinSet::new();
    let mut with_members = JoinSet::new();
    for number in 0..20 {
        let node = node.clone();
        let other = node.clone();
        ready.spawn(async move {
            node.ready().await;
            number
        });
        with_members.spawn(async move {
            other.wait_for_members(|members| !members.is_empty()).await;
            number
        });
    }
    for tasks in [ready, with_members] {
        assert_eq!(tasks.join_all().await, Vec::from_iter(0..20));
    }
}

#[tokio::test(start_paused = true)]
async fn a_partition_holds_although_an_option_of_mem_is_set() {
    let mut cluster = Cluster::new(shifted(1));
    let mut nodes = Vec::new();
    for name in ["a", "b"] {
        let with_option = |node: rumormill::NodeBuilder| node.set("transports.mem.backlog", 9);
        nodes.push(cluster.start_with(name, with_option).await.unwrap());
    }
    cluster.converged().await;
    cluster.partition(&["a"]);
    pause(60 * SECOND).await;
    assert!(nodes.iter().all(|node| node.gossip().members()[0].status() == MemberStatus::Failed));
}

#[tokio::test(start_paused = true)]
async fn a_node_that_starts_during_a_partition_is_on_one_side_of_it() {
    let mut cluster = Cluster::new(shifted(1));
    for name in ["a", "b", "c", "d"] {
        cluster.start(name).await.unwrap();
    }
    cluster.converged().await;
    cluster.partition(&["a", "b", "c"]);
    cluster.start("later").await.unwrap();
    cluster.start("c").await.unwrap();
    pause(60 * SECOND).await;
    let live = |name| cluster.node(name).gossip().live_members().len();
    assert_eq!(["a", "b", "c", "d", "later"].map(live), [2, 2, 2, 1, 1]);
    cluster.heal();
    cluster.start("after").await.unwrap();
    cluster.converged().await;
}

#[tokio::test(start_paused = true)]
async fn a_node_of_the_builder_is_on_one_side_of_a_partition() {
    for (side, expected) in [("a", [0, 1, 1]), ("own", [1, 1, 0])] {
        let mut cluster = Cluster::new(shifted(1));
        let a = cluster.start("a").await.unwrap();
        let b = cluster.start("b").await.unwrap();
        let builder = cluster.builder("own", Admission::Open).unwrap();
        let own = builder.join_all(a.addresses()).start().await.unwrap();
        own.wait_for_members(|members| members.len() == 2).await;
        pause(5 * SECOND).await;
        cluster.partition(&[side]);
        pause(60 * SECOND).await;
        let live = || [&a, &b, &own].map(|node| node.gossip().live_members().len());
        assert_eq!(live(), expected, "{side}");
        cluster.heal();
        pause(60 * SECOND).await;
        assert_eq!(live(), [2, 2, 2], "{side}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_paused_node_is_reported_failed_and_suspects_no_other() {
    let mut cluster = Cluster::new(shifted(1));
    for name in ["a", "b", "c"] {
        cluster.start(name).await.unwrap();
    }
    cluster.converged().await;
    cluster.pause("c");
    pause(60 * SECOND).await;
    let live = |name| cluster.node(name).gossip().live_members().len();
    assert_eq!(["a", "b", "c"].map(live), [1, 1, 2]);
    cluster.resume("c");
    cluster.converged().await;
}

#[tokio::test(start_paused = true)]
async fn a_test_keeps_nodes_of_its_own_with_any_preset_and_transport() {
    let cluster = Cluster::new(shifted(1)).with_transports(Transports::Both);
    let builder = |name| cluster.builder(name, Admission::Open).unwrap().preset(Preset::Wan);
    let (a, mut inbox) = builder("a").start_with_inbox().await.unwrap();
    let addrs: Vec<_> = a.addresses().iter().map(ToString::to_string).collect();
    assert_eq!(addrs, ["mem+udp://a:1", "mem://a:1"]);
    let b = builder("b").join(&addrs[0]).start().await.unwrap();
    let c = builder("c").join(b.addresses().remove(1)).start().await.unwrap();
    c.wait_for_members(|members| members.len() == 2).await;
    c.send(a.id(), "hello").unwrap();
    assert_eq!(inbox.recv().await.unwrap().from, c.id());
    let status = c.endpoint().peer_status(a.id()).unwrap();
    assert!(status.route.is_some() && !status.is_relayed, "{status:?}");
}

#[tokio::test(start_paused = true)]
async fn datagrams_take_over_from_a_relay_once_they_reach_the_member() {
    let mut cluster = Cluster::new(shifted(1)).with_transports(Transports::Datagram);
    let relay = cluster.start("relay").await.unwrap();
    cluster.network().partition_both("a", "b");
    let a = cluster.start("a").await.unwrap();
    let echo = Protocol::bytes("echo/1", (), async |(), _, request| Ok(request));
    let b = cluster.start_with("b", |node| node.serve(echo)).await.unwrap();
    cluster.converged().await;
    let relayed_bytes = async || {
        let before = relay.gossip().counters().relay_bytes;
        a.call_bytes(b.id(), "echo/1", vec![7; 1000]).await.unwrap();
        relay.gossip().counters().relay_bytes - before
    };
    assert!(relayed_bytes().await > 2000);
    cluster.network().heal_both("a", "b");
    let deadline = Instant::now() + Duration::from_secs(120);
    while relayed_bytes().await > 0 {
        assert!(Instant::now() < deadline, "calls still take the relay");
        sleep_until(Instant::now() + Duration::from_secs(1)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn calls_and_streams_end_when_their_member_fails() {
    let mut cluster = Cluster::new(shifted(1));
    let a = cluster.start("a").await.unwrap();
    let b = cluster.start_with("b", |node| node.serve(stuck()).serve(drain())).await.unwrap();
    cluster.converged().await;
    let mut stream = a.open(b.id(), "drain/1").await.unwrap();
    let (call, start) = (a.call_bytes(b.id(), "stuck/1", "").timeout(999 * SECOND), Instant::now());
    let (called, ()) = tokio::join!(call.into_future(), async {
        pause(SECOND).await;
        cluster.crash("b").await;
    });
    assert_eq!(called.unwrap_err().kind(), Some(ErrorKind::PeerGone));
    assert!(copy(&mut stream, &mut sink()).await.is_err() && start.elapsed() < 30 * SECOND);
    let error = b.call_bytes(a.id(), "any/1", "").await.unwrap_err();
    assert_eq!(error.kind(), Some(ErrorKind::Closed));
}

#[tokio::test(start_paused = true)]
async fn a_stream_goes_on_through_a_relay() {
    let mut cluster = Cluster::new(shifted(1));
    let a = cluster.start("a").await.unwrap();
    let b = cluster.start_with("b", |node| node.serve(drain())).await.unwrap();
    cluster.start("relay").await.unwrap();
    cluster.converged().await;
    let mut stream = a.open(b.id(), "drain/1").await.unwrap();
    stream.write_all(&[0; 100_000]).await.unwrap();
    cluster.network().partition_both("a", "b");
    stream.write_all(&vec![0; 2_000_000]).await.unwrap();
    stream.shutdown().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn served_names_are_labels_and_unknown_ones_are_not() {
    let mut cluster = Cluster::new(shifted(1));
    let echo = Protocol::bytes("a\"b/1", (), async |(), _, bytes| Ok(bytes));
    let node = cluster.start_with("a", |node| node.serve(echo)).await.unwrap();
    node.call_bytes(node.id(), "a\"b/1", "").await.unwrap();
    node.call_bytes(node.id(), "of-a-stranger", "").await.unwrap_err();
    let page = node.prometheus();
    for line in [
        r#"rumormill_protocol_requests_total{protocol="a\"b/1",outcome="ok"} 1"#,
        r#"rumormill_caller_calls_total{protocol="a\"b/1",outcome="ok"} 1"#,
        r#"rumormill_caller_call_seconds_count{protocol="a\"b/1"} 1"#,
        r#"rumormill_caller_calls_total{protocol="other protocols",outcome="unknown_protocol"} 1"#,
        r#"rumormill_protocol_refused_total{reason="unknown"} 1"#,
        r#"rumormill_protocol_call_errors_total{reason="unknown_protocol"} 1"#,
    ] {
        assert!(page.lines().any(|other| other == line), "{line}: {page}");
    }
    assert!(!page.contains("of-a-stranger"));
    let twice = cluster.start_with("b", |node| node.serve(stuck()).serve(stuck())).await;
    assert!(matches!(twice, Err(StartError::Protocol(_))), "{twice:?}");
}

/// Returns the events of one node, with their times, in a run with each kind of fault.
async fn events_of(seed: u64) -> Vec<String> {
    let (mut cluster, start) = (Cluster::new(shifted(seed)), Instant::now());
    let link = Link { latency: SECOND / 100, jitter: SECOND / 100, loss: 0.02, ..Link::default() };
    cluster.network().set_default_link(link);
    let first: Node = cluster.start("a").await.unwrap();
    let (mut events, mut seen) = (first.gossip().events(), Vec::new());
    let record = async {
        while let Ok(event) = events.recv().await {
            seen.push(format!("{:?} {event:?}", start.elapsed()));
        }
    };
    let steps = async {
        for name in ["b", "c", "d", "e"] {
            cluster.start(name).await.unwrap();
        }
        cluster.converged().await;
        cluster.partition(&["e"]);
        pause(30 * SECOND).await;
        cluster.heal();
        cluster.crash("d").await;
        cluster.converged().await;
        cluster.start("d").await.unwrap();
        cluster.leave("c").await;
        cluster.converged().await;
    };
    tokio::select! {
        biased;
        () = record => panic!("the events have ended"),
        () = steps => seen,
    }
}

fn stuck() -> Protocol {
    Protocol::bytes("stuck/1", (), async |(), _, _| std::future::pending().await)
}

fn drain() -> Protocol {
    Protocol::streams("drain/1", (), async |(), mut stream| {
        drop(copy(&mut stream, &mut sink()).await)
    })
}

async fn pause(duration: Duration) {
    sleep_until(Instant::now() + duration).await;
}

const SECOND: Duration = Duration::from_secs(1);
