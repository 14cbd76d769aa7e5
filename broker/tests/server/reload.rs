//! Tests of reloads while messages are published.

use rumormill_broker::{
    Access, Config, ConfigFault, Principal, Routing, TopicConfig, TopicName, UndeliveredState,
    wire::{BrokerFrame, ClientFrame, EndReason, RefusedWhy},
};

use super::raw_client::{TestBroker, subscribe, topics, with};

fn names(names: &[&str]) -> Vec<TopicName> {
    names.iter().map(|name| name.parse().expect("a name")).collect()
}

#[tokio::test(start_paused = true)]
async fn topics_come_change_and_go() {
    let server = TestBroker::new(topics(&["stays", "goes"])).await;
    let (mut publisher, mut subscriber) = (server.peer().await, server.peer().await);
    subscriber.subscribe("stays").await;
    subscriber.subscribe("goes").await;
    publisher.publish("comes", Some(1), &["m"]).await;
    assert_eq!(publisher.recv_refusal().await, RefusedWhy::UnknownTopic);

    let mut config = topics(&["stays", "comes"]);
    config.topics.get_mut("stays").expect("it is there").max_messages = 9;
    config.limits.batch_size = 7;
    let changes = server.broker.reload(config.clone()).expect("a good config");
    assert_eq!(changes.added, names(&["comes"]));
    assert_eq!(changes.changed, names(&["stays"]));
    assert_eq!(changes.removed, names(&["goes"]));
    assert_eq!(changes.limits, ["batch_size"]);
    assert_eq!(server.broker.config(), config);
    assert!(server.broker.reload(config).expect("the same").is_empty());

    let ended = BrokerFrame::Ended { topic: "goes", reason: EndReason::Removed };
    subscriber.recv(|frame| assert_eq!(frame, ended)).await;
    publisher.publish("goes", Some(2), &["m"]).await;
    assert_eq!(publisher.recv_refusal().await, RefusedWhy::UnknownTopic);
    publisher.publish("comes", Some(3), &["m"]).await;
    assert_eq!(publisher.recv_receipt().await, 1);
    publisher.publish("stays", None, &["m"]).await;
    assert_eq!(subscriber.recv_messages(1).await, [(1, "m".into())]);
    assert_eq!(server.broker.conns()[1].subscriptions, 1);
}

#[tokio::test(start_paused = true)]
async fn a_topic_that_comes_back_is_another_one() {
    let server = TestBroker::new(topics(&["t"])).await;
    let mut peer = server.peer().await;
    peer.subscribe("t").await;
    peer.publish("t", None, &["m"]).await;
    peer.recv_messages(1).await;
    server.broker.reload(Config::default()).expect("a good config");
    let mut config = topics(&["t"]);
    config.topics.get_mut("t").expect("it is there").routing = Routing::Queue;
    server.broker.reload(config).expect("a good config");
    peer.recv(|frame| assert!(matches!(frame, BrokerFrame::Ended { .. }), "{frame:?}")).await;
    assert_eq!(peer.subscribe("t").await, 1);
    peer.publish("t", Some(1), &["m"]).await;
    assert_eq!(peer.recv_receipt().await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_config_that_is_no_good_leaves_the_old_one() {
    let server = TestBroker::new(topics(&["a", "b"])).await;
    let mut peer = server.peer().await;
    peer.subscribe("a").await;
    let old = server.broker.config();
    let mut bad = topics(&["a", "c"]);
    bad.topics.get_mut("c").expect("it is there").max_messages = 0;
    server.broker.reload(bad).expect_err("deliveries");
    let mut bad = topics(&["a", "c"]);
    bad.topics.get_mut("a").expect("it is there").routing = Routing::Queue;
    bad.limits.publish_window = 2 << 20;
    let error = server.broker.reload(bad).expect_err("routing");
    let [a] = &names(&["a"])[..] else { panic!("one name") };
    let restart = ConfigFault::NeedsRestart { limit: "publish_window" };
    assert_eq!(error.faults(), [restart, ConfigFault::RoutingChanged { topic: a.clone() }]);
    assert_eq!(server.broker.config(), old);
    peer.publish("b", Some(1), &["m"]).await;
    peer.recv_receipt().await;
    peer.publish("a", None, &["m"]).await;
    assert_eq!(peer.recv_messages(1).await, [(1, "m".into())]);
    peer.send(subscribe("c")).await;
    assert_eq!(peer.recv_refusal().await, RefusedWhy::UnknownTopic);
}

#[tokio::test(start_paused = true)]
async fn a_reload_ends_subscriptions_that_lost_access() {
    let server = TestBroker::new(topics(&["t", "u"])).await;
    let (mut peer, mut config) = (server.peer().await, topics(&["t", "u"]));
    peer.subscribe("t").await;
    peer.subscribe("u").await;
    peer.publish("t", None, &["m"]).await;
    peer.recv_messages(1).await;
    let only = Access::Only(vec![Principal::Uid(1)]);
    let topic = config.topics.get_mut("t").expect("it is there");
    (topic.publish, topic.subscribe) = (only.clone(), only);
    server.broker.reload(config.clone()).expect("a good config");
    let ended = BrokerFrame::Ended { topic: "t", reason: EndReason::NotAllowed };
    peer.recv(|frame| assert_eq!(frame, ended)).await;
    peer.publish("t", Some(1), &["m"]).await;
    assert_eq!(peer.recv_refusal().await, RefusedWhy::NotAllowed);
    peer.send(subscribe("t")).await;
    assert_eq!(peer.recv_refusal().await, RefusedWhy::NotAllowed);
    assert_eq!(server.broker.conns()[0].subscriptions, 1);
    server.broker.reload(topics(&["t", "u"])).expect("a good config");
    peer.subscribe("t").await;
    peer.publish("t", None, &["m"]).await;
    assert_eq!(peer.recv_messages(1).await, [(2, "m".into())]);
}

/// Publishes `count` messages, with the expected result for each. Returns the credit in all:
/// accepted and refused messages must both be granted anew, or the client would have to stop.
async fn grants(
    peer: &mut super::raw_client::RawClient,
    wanted: Option<RefusedWhy>,
    count: u64,
) -> u64 {
    let (mut granted, long) = (0, "x".repeat(100_000));
    for receipt in 0..count {
        peer.publish("t", Some(receipt), &[&long]).await;
        let mut is_answered = false;
        while !is_answered {
            peer.recv(|frame| match frame {
                BrokerFrame::Credit { through, .. } => {
                    assert!(granted < through);
                    granted = through;
                }
                BrokerFrame::Refused { why, .. } => {
                    assert_eq!(Some(why), wanted);
                    is_answered = true;
                }
                BrokerFrame::Receipt { .. } => {
                    assert_eq!(wanted, None);
                    is_answered = true;
                }
                frame => panic!("{frame:?}"),
            })
            .await;
        }
    }
    peer.send(ClientFrame::Ping { token: 1 }).await;
    while peer
        .recv(|frame| match frame {
            BrokerFrame::Credit { through, .. } => {
                granted = through;
                true
            }
            _ => false,
        })
        .await
    {}
    granted
}

#[tokio::test(start_paused = true)]
async fn credit_outlives_refusals_and_topics() {
    let server = TestBroker::new(Config::default()).await;
    let mut peer = server.peer().await;
    let sent = 100_004;
    // The topic is unknown, then exists, then refuses the client, then is removed, and exists
    // again.
    let granted = grants(&mut peer, Some(RefusedWhy::UnknownTopic), 20).await;
    assert!(20 * sent < granted, "{granted}");
    server.broker.reload(topics(&["t"])).expect("a good config");
    let granted = grants(&mut peer, None, 20).await;
    assert!(40 * sent < granted, "{granted}");
    let publish = Access::Only(vec![]);
    server
        .broker
        .reload(with([("t", TopicConfig { publish, ..TopicConfig::default() })]))
        .expect("a good config");
    let granted = grants(&mut peer, Some(RefusedWhy::NotAllowed), 20).await;
    assert!(60 * sent < granted, "{granted}");
    server.broker.reload(Config::default()).expect("a good config");
    let granted = grants(&mut peer, Some(RefusedWhy::UnknownTopic), 20).await;
    assert!(80 * sent < granted, "{granted}");
    server.broker.reload(topics(&["t"])).expect("a good config");
    let granted = grants(&mut peer, None, 20).await;
    assert!(100 * sent < granted && granted < 100 * sent + (2 << 20), "{granted}");
}

#[tokio::test(start_paused = true)]
async fn credit_outlives_a_removed_queue() {
    let server = TestBroker::new(with([("t", TopicConfig::queue())])).await;
    let mut peer = server.peer().await;
    let sent = 100_004;
    grants(&mut peer, None, 20).await;
    server.broker.reload(Config::default()).expect("a good config");
    let granted = grants(&mut peer, Some(RefusedWhy::UnknownTopic), 20).await;
    assert!(40 * sent < granted && granted < 40 * sent + (2 << 20), "{granted}");
    server.broker.reload(with([("t", TopicConfig::queue())])).expect("a good config");
    let granted = grants(&mut peer, None, 20).await;
    assert!(60 * sent < granted && granted < 60 * sent + (2 << 20), "{granted}");
}

#[tokio::test(start_paused = true)]
async fn a_removed_fanout_topic_reports_its_undelivered_messages() {
    let server = TestBroker::new(topics(&["t"])).await;
    let (mut publisher, mut subscriber) = (server.peer().await, server.peer().await);
    subscriber.subscribe("t").await;
    publisher.publish("t", Some(1), &["a", "b"]).await;
    publisher.recv_receipt().await;
    subscriber.recv(|frame| assert!(matches!(frame, BrokerFrame::Deliver(_)), "{frame:?}")).await;
    let changes = server.broker.reload(Config::default()).expect("a good config");
    let left: Vec<_> = changes.left.iter().map(|it| (&it.left, &it.conn)).collect();
    let [(left, Some(_))] = left[..] else { panic!("{left:?}") };
    assert_eq!((left.topic.as_str(), left.from, left.to), ("t", 1, 2));
    assert_eq!((left.messages, left.state), (2, UndeliveredState::Unconfirmed));
}
