//! Whole nodes, over real sockets.
#![cfg(all(feature = "node", feature = "tcp", feature = "udp"))]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::{collections::BTreeSet, fs, sync::Arc, time::Duration};

use rumormill::{
    Addr, Node, NodeBuilder,
    config::{Loaded, Preset, Settings},
    endpoint::Inbox,
    gossip::{Event, MemberStatus, RumorEvent},
    identity::SecretKey,
    node::{ReloadError, StartError},
    transport::NodeId,
};
use tokio::time::timeout;

const TEST_TIMEOUT: Duration = Duration::from_secs(30);

fn builder(name: &str, listen: &[&str]) -> NodeBuilder {
    let builder =
        Node::builder("test", rumormill::Admission::Open).name(name).preset(Preset::Local);
    listen.iter().fold(builder, NodeBuilder::listen)
}

async fn start(name: &str, listen: &[&str], join: &[Addr]) -> (Node, Inbox) {
    builder(name, listen).join_all(join).start_with_inbox().await.unwrap()
}

fn loaded(config: &Settings) -> Loaded {
    Loaded::of(config.clone(), &rumormill::registry().unwrap()).unwrap()
}

/// Returns the same address with a host name.
fn by_name(addr: &Addr) -> Addr {
    addr.to_string().replace("127.0.0.1", "localhost").parse().unwrap()
}

async fn wait_for_live_members(node: &Node, count: usize) {
    let is_enough = |members: &Vec<_>| live_count(members) == count;
    timeout(TEST_TIMEOUT, node.wait_for_members(is_enough)).await.expect("not all are seen");
}

fn live_count(members: &[rumormill::gossip::MemberInfo]) -> usize {
    members.iter().filter(|member| member.standing.is_live()).count()
}

async fn wait_for_status(node: &Node, member: NodeId, status: MemberStatus) {
    let has_status = |members: &Vec<rumormill::gossip::MemberInfo>| {
        members.iter().any(|info| info.node == member && info.standing == status)
    };
    timeout(TEST_TIMEOUT, node.wait_for_members(has_status))
        .await
        .expect("it is not held for that");
}

#[tokio::test]
async fn three_nodes_find_each_other_and_talk() {
    let (alice, _a) = start("alice", &["tcp://127.0.0.1:0", "udp://127.0.0.1:0"], &[]).await;
    assert!(timeout(TEST_TIMEOUT, alice.ready()).await.is_ok() && alice.operator().is_ready());
    let by_tcp = by_name(&alice.addresses()[0]);
    let (bob, mut inbox) = start("bob", &["udp://127.0.0.1:0"], &[by_tcp]).await;
    timeout(TEST_TIMEOUT, bob.ready()).await.unwrap();
    let (carol, _c) = start("carol", &["tcp://127.0.0.1:0"], &bob.addresses()).await;
    for node in [&alice, &bob, &carol] {
        wait_for_live_members(node, 2).await;
    }

    let mut receivers = [alice.rumors(), bob.rumors()];
    let id = carol.broadcast("to all").await.unwrap();
    for rumors in &mut receivers {
        match timeout(TEST_TIMEOUT, rumors.recv()).await.unwrap() {
            Some(RumorEvent::Rumor(rumor)) => {
                assert_eq!((rumor.id(), &*rumor.bytes), (id, &b"to all"[..]))
            }
            other => panic!("{other:?}"),
        }
    }

    let replying = async {
        let request = inbox.recv().await.unwrap();
        assert_eq!((request.from, &*request.bytes), (alice.id(), &b"who?"[..]));
        bob.reply(&request, bob.name().to_string()).unwrap();
    };
    let (reply, ()) = tokio::join!(alice.request(bob.id(), "who?", TEST_TIMEOUT), replying);
    assert_eq!(reply.unwrap(), "bob");
    assert!(1 < alice.operator().metrics().endpoint.links.verified);
    assert_eq!(alice.operator().metrics().members[0], (MemberStatus::Alive, 2));

    let mut events = bob.gossip().events();
    let report = timeout(TEST_TIMEOUT, carol.leave()).await.unwrap();
    assert!(report.leave.is_some_and(|leave| leave.is_success()), "{report:?}");
    assert_eq!(timeout(TEST_TIMEOUT, carol.leave()).await.unwrap(), report);
    timeout(TEST_TIMEOUT, carol.operator().left()).await.unwrap();
    assert!(!carol.operator().is_ready() && carol.send(bob.id(), "late").is_err());
    wait_for_status(&alice, carol.id(), MemberStatus::Left).await;
    wait_for_status(&bob, carol.id(), MemberStatus::Left).await;
    while let Ok(event) = events.try_recv() {
        assert!(!matches!(event, Event::Failed { .. }), "{event:?}");
    }
}

#[tokio::test]
async fn a_node_that_can_join_only_itself_becomes_ready() {
    // All nodes of a cluster may join by one host name, which leads the first node only to itself.
    let port = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
    let own = format!("tcp://127.0.0.1:{port}");
    let (node, _inbox) = start("first", &[&own], &[own.parse().unwrap()]).await;
    timeout(TEST_TIMEOUT, node.ready()).await.expect("it waits for others");
    assert!(node.gossip().members().is_empty());
}

#[tokio::test]
async fn joining_is_retried_until_a_member_answers() {
    let port = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
    let addr = format!("tcp://127.0.0.1:{port}");
    let (early, _e) = start("early", &["udp://127.0.0.1:0"], &[addr.parse().unwrap()]).await;
    assert!(!early.operator().is_ready());
    let (late, _l) = start("late", &[&addr], &[]).await;
    wait_for_live_members(&early, 1).await;
    wait_for_live_members(&late, 1).await;
    timeout(TEST_TIMEOUT, early.ready()).await.unwrap();
}

#[tokio::test]
async fn a_node_without_live_members_joins_again() {
    let directory = tempfile::tempdir().unwrap();
    let identity = directory.path().join("key");
    SecretKey::generate().save(&identity).unwrap();
    let first = |listen: &str| builder("first", &[listen]).identity_file(&identity);
    let (node, inbox) = first("tcp://127.0.0.1:0").start_with_inbox().await.unwrap();
    let (id, addr) = (node.id(), node.addresses()[0].clone());
    let (other, _o) = start("other", &["udp://127.0.0.1:0"], std::slice::from_ref(&addr)).await;
    wait_for_live_members(&node, 1).await;
    wait_for_live_members(&other, 1).await;
    timeout(TEST_TIMEOUT, node.leave()).await.unwrap();
    drop((node, inbox));
    wait_for_status(&other, id, MemberStatus::Left).await;
    // The first node has forgotten the other one, which has to find it by itself.
    let node = first(&addr.to_string()).start().await.unwrap();
    wait_for_live_members(&node, 1).await;
    wait_for_live_members(&other, 1).await;
}

#[tokio::test]
async fn a_reload_is_all_or_nothing() {
    let directory = tempfile::tempdir().unwrap();
    let identity = directory.path().join("key");
    SecretKey::generate().save(&identity).unwrap();
    let alice =
        builder("alice", &["tcp://127.0.0.1:0"]).identity_file(identity).start().await.unwrap();
    let (bob, _b) = start("bob", &["tcp://127.0.0.1:0"], &alice.addresses()).await;
    wait_for_live_members(&alice, 1).await;
    alice.set_metadata("of the program").await.unwrap();

    let before = alice.operator().settings();
    let mut wanted = before.clone();
    wanted.node.name = "alicia".into();
    wanted.endpoint.max_conns += 1;
    match alice.operator().reload(&loaded(&wanted)).await {
        Err(ReloadError::NeedsRestart(needs)) => assert_eq!(&*needs.keys[0], "endpoint.max_conns"),
        other => panic!("{other:?}"),
    }
    assert_eq!(alice.operator().settings(), before);

    wanted.endpoint.max_conns -= 1;
    let changed = alice.operator().reload(&loaded(&wanted)).await.unwrap();
    assert_eq!(changed.iter().map(|it| &*it.key).collect::<Vec<_>>(), ["node.name"]);
    let is_renamed = |members: &Vec<rumormill::gossip::MemberInfo>| {
        members.iter().any(|member| {
            &*member.name == "alicia" && member.metadata.as_deref() == Some(&b"of the program"[..])
        })
    };
    timeout(TEST_TIMEOUT, bob.wait_for_members(is_renamed))
        .await
        .expect("the name has not arrived");
    assert_eq!(&*alice.name(), "alicia");

    // A node that is no longer listed is removed from the peers.
    wanted.admission.open = false;
    wanted.admission.nodes = Some(BTreeSet::from([alice.id()]));
    alice.operator().reload(&loaded(&wanted)).await.unwrap();
    let removed = async {
        while alice.endpoint().peers().iter().any(|peer| peer.node == bob.id()) {
            tokio::task::yield_now().await;
        }
    };
    timeout(TEST_TIMEOUT, removed).await.expect("it is still a peer");

    timeout(TEST_TIMEOUT, alice.leave()).await.unwrap();
    assert!(matches!(alice.operator().reload(&loaded(&wanted)).await, Err(ReloadError::Over)));
}

#[tokio::test]
async fn advertised_addresses_follow_a_reload() {
    let (alice, _a) = start("alice", &["tcp://127.0.0.1:0"], &[]).await;
    let mut config = alice.operator().settings();
    assert_eq!(alice.operator().advertised(), alice.addresses());
    config.advertise = vec!["tcp://192.0.2.1:7946".parse().unwrap()];
    alice.operator().reload(&loaded(&config)).await.unwrap();
    assert_eq!(alice.operator().advertised(), config.advertise);
}

#[tokio::test]
async fn reload_refuses_another_identity_key() {
    let directory = tempfile::tempdir().unwrap();
    let identity = directory.path().join("key");
    SecretKey::generate().save(&identity).unwrap();
    let node = builder("", &["tcp://127.0.0.1:0"]).identity_file(&identity).start().await.unwrap();
    let config = node.operator().settings();
    assert!(node.operator().reload(&loaded(&config)).await.unwrap().is_empty());
    fs::remove_file(&identity).unwrap();
    SecretKey::generate().save(&identity).unwrap();
    assert!(matches!(
        node.operator().reload(&loaded(&config)).await,
        Err(ReloadError::AnotherKey(_))
    ));
}

#[tokio::test]
async fn failed_start_explains_why_and_frees_its_addresses() {
    let wrong = builder("", &["tcp://127.0.0.1:0"]).settings(|settings| {
        settings.gossip.probe_timeout = 2 * settings.gossip.probe_interval;
        settings.node.cluster = "".into();
    });
    let error = wrong.start().await.unwrap_err().to_string();
    assert!(error.contains("node.cluster is \"\""), "{error}");
    assert!(error.contains("gossip.probe_timeout"), "{error}");

    let taken = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let taken_addr = format!("tcp://{}", taken.local_addr().unwrap());
    let free = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let first = format!("tcp://{free}");
    match builder("", &[&first, &taken_addr]).start().await {
        Err(StartError::Listen { addr, .. }) => assert_eq!(addr.to_string(), taken_addr),
        other => panic!("{other:?}"),
    }
    let freed = async {
        while std::net::TcpListener::bind(free).is_err() {
            tokio::task::yield_now().await;
        }
    };
    timeout(TEST_TIMEOUT, freed).await.expect("the first address is still taken");
}

#[tokio::test]
async fn dropping_the_last_handle_frees_the_address() {
    let (node, inbox) = start("", &["tcp://127.0.0.1:0"], &[]).await;
    let (weak, last) = (node.downgrade(), Arc::new(node.clone()));
    drop(node);
    assert!(weak.upgrade().is_some());
    let addr = last.addresses()[0].rest().to_owned();
    drop((last, inbox));
    assert!(weak.upgrade().is_none());
    let freed = async {
        while std::net::TcpListener::bind(&addr).is_err() {
            tokio::task::yield_now().await;
        }
    };
    timeout(TEST_TIMEOUT, freed).await.expect("the address is still taken");
}

/// The admin socket fails last, after the node's own socket was created.
#[cfg(all(feature = "admin", feature = "unix", unix))]
#[tokio::test(flavor = "multi_thread")]
async fn failed_admin_start_removes_the_node_socket_at_once() {
    let folder = tempfile::tempdir().unwrap();
    let socket = folder.path().join("admin.sock");
    let _taken = std::os::unix::net::UnixListener::bind(&socket).unwrap();
    let listen = format!("unix://{}/node.sock", folder.path().display());
    let free = || builder("bob", &[&listen]);
    for _ in 0..20 {
        let refused = free().set("admin.socket", socket.display()).start().await;
        assert!(matches!(refused, Err(StartError::Admin(_))), "{refused:?}");
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }
    free().start().await.unwrap();
}

#[cfg(feature = "broker")]
#[tokio::test]
async fn a_node_hosts_a_broker_until_it_leaves() {
    use rumormill::broker::{Client, ClientConfig, TopicConfig};

    let host = builder("host", &["tcp://127.0.0.1:0"]).settings(|settings| {
        let broker = &mut settings.broker;
        broker.listen = vec!["tcp://127.0.0.1:0".parse().unwrap()];
        broker.config.topics.insert("tasks".parse().unwrap(), TopicConfig::default());
    });
    let node = host.start().await.unwrap();
    let mut config = node.operator().settings();
    let registry = Arc::new(rumormill::registry().unwrap());
    let client_config = ClientConfig { expect_broker: Some(node.id()), ..ClientConfig::default() };
    let client =
        Client::connect(registry, node.operator().broker_addresses(), client_config).await.unwrap();
    let tasks = client.publisher("tasks".parse().unwrap());
    tasks.publish_acknowledged("one").await.unwrap();

    // A reload adds a topic.
    config.broker.config.topics.insert("more".parse().unwrap(), TopicConfig::default());
    let changed = node.operator().reload(&loaded(&config)).await.unwrap();
    assert_eq!(changed.iter().map(|it| &*it.key).collect::<Vec<_>>(), ["topics.more"]);
    client.publisher("more".parse().unwrap()).publish_acknowledged("two").await.unwrap();
    let stats = node.broker().unwrap().stats();
    assert_eq!(stats.topics.values().map(|topic| topic.published.messages).sum::<u64>(), 2);
    config.broker.listen.clear();
    config.broker.config.topics.clear();
    let refused = node.operator().reload(&loaded(&config)).await.unwrap_err();
    assert!(matches!(refused, ReloadError::NeedsRestart(_)), "{refused}");

    let report = timeout(TEST_TIMEOUT, node.leave()).await.unwrap();
    assert_eq!(report.broker.map(|report| report.left.len()), Some(0));
    let report = client.close(Duration::ZERO).await;
    assert_eq!((report.unsent, report.uncertain), (0, 0));
}
