//! Tests of patterns: topics that begin when they are named, subscriptions to many, and groups.

use std::{collections::BTreeMap, time::Duration};

use rumormill_broker::{
    Access, AckPolicy, Client, Config, Gap, Limits, OverflowPolicy, PublishError, Receipt, Routing,
    SubscribeError, Subscription, SubscriptionEvent, TopicConfig, UndeliveredState,
    wire::{EndReason, GapReason, RefusedWhy},
};
use rumormill_testkit::{soon, until};
use tokio::{sync::mpsc, task::JoinSet};

use crate::client::test_broker::subscribe_error;
use crate::client::test_broker::{TRANSPORTS, TestBroker, name};

fn config<'a>(topics: impl IntoIterator<Item = (&'a str, TopicConfig)>) -> Config {
    let topics = topics.into_iter().map(|(topic, config)| (name(topic), config));
    Config { topics: topics.collect(), ..Config::default() }
}

async fn broker(scheme: &str, topics: &[&str]) -> TestBroker {
    let topics = topics.iter().map(|topic| (*topic, TopicConfig::default()));
    TestBroker::with(scheme, config(topics)).await
}

async fn publish(client: &Client, topic: &str, message: &str) -> Result<Receipt, PublishError> {
    soon(client.publisher(name(topic)).publish_acknowledged(message)).await
}

async fn subscribe(client: &Client, topic: &str) -> Result<Subscription, SubscribeError> {
    soon(client.subscribe_to(topic).ack_policy(AckPolicy::Auto)).await.map_err(subscribe_error)
}

async fn join(client: &Client, topic: &str, group: &str) -> Subscription {
    soon(client.subscribe_to(topic).ack_policy(AckPolicy::Auto).group(group))
        .await
        .expect("a member")
}

/// Returns the next message with its topic and number.
async fn next(subscription: &mut Subscription) -> (String, u64, String) {
    match soon(subscription.next()).await {
        Some(SubscriptionEvent::Message(message)) => {
            let text = String::from_utf8_lossy(&message.payload).into_owned();
            (subscription.last_topic().to_string(), message.seq, text)
        }
        other => panic!("no message: {other:?}"),
    }
}

/// Returns the next messages by topic, since there is an order only within each topic.
async fn by_topic(subscription: &mut Subscription, count: usize) -> Vec<(String, u64, String)> {
    let mut messages = Vec::new();
    for _ in 0..count {
        messages.push(next(subscription).await);
    }
    messages.sort_by(|one, other| one.0.cmp(&other.0));
    messages
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pattern_covers_current_and_later_topics_in_their_order() {
    for scheme in TRANSPORTS {
        let server = broker(scheme, &["orders.eu.new", "orders.>"]).await;
        let (client, other) = (server.client().await, server.client().await);
        let mut all = subscribe(&client, "orders.>").await.expect("covered");
        let mut new = subscribe(&client, "orders.*.new").await.expect("covered");
        let mut plain = subscribe(&client, "orders.eu.new").await.expect("a topic");
        for (topic, message) in [
            ("orders.eu.new", "a"),
            ("orders.us.old", "b"),
            ("orders.us.new", "c"),
            ("orders.eu.new", "d"),
        ] {
            publish(&other, topic, message).await.expect("accepted");
        }
        let item = |topic: &str, seq, text: &str| (topic.to_owned(), seq, text.to_owned());
        let (a, d) = (item("orders.eu.new", 1, "a"), item("orders.eu.new", 2, "d"));
        let (b, c) = (item("orders.us.old", 1, "b"), item("orders.us.new", 1, "c"));
        assert_eq!(by_topic(&mut all, 4).await, [&a, &d, &c, &b].map(Clone::clone));
        assert_eq!(by_topic(&mut new, 3).await, [&a, &d, &c].map(Clone::clone));
        assert_eq!((next(&mut plain).await, next(&mut plain).await), (a, d));
        soon(all.unsubscribe()).await;
        let receipt = publish(&other, "orders.eu.new", "e").await.expect("accepted");
        assert_eq!((receipt.seq, receipt.subscribers), (3, 2));
        assert_eq!(next(&mut new).await, item("orders.eu.new", 3, "e"));
    }
}

#[tokio::test]
async fn only_covered_names_become_topics() {
    let server = broker("mem", &["_INBOX.>", "fan"]).await;
    let client = server.client().await;
    let mut inbox = subscribe(&client, "_INBOX.abc").await.expect("covered");
    publish(&client, "_INBOX.abc", "hello").await.expect("covered");
    assert_eq!(next(&mut inbox).await.2, "hello");
    for (topic, why) in [
        ("_INBOX", RefusedWhy::UnknownTopic),
        ("other", RefusedWhy::UnknownTopic),
        ("_INBOX.*", RefusedWhy::BadName),
    ] {
        let refused = Err(PublishError::Refused(why));
        assert_eq!(publish(&client, topic, "hello").await, refused, "{topic}");
    }
    let refused = subscribe(&client, "other.>").await.map(drop);
    assert_eq!(refused, Err(SubscribeError::Refused(RefusedWhy::UnknownTopic)));
    let stats = server.broker.stats();
    assert_eq!(stats.topics.keys().map(|it| it.as_str()).collect::<Vec<_>>(), ["_INBOX.>", "fan"]);
    assert_eq!(stats.topics[&name("_INBOX.>")].published.messages, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn unused_topics_end_and_their_memory_is_free_again() {
    let limits = Limits { memory: 16 << 20, ..Limits::default() };
    let config = Config { limits, ..config([(">", TopicConfig::default())]) };
    let server = TestBroker::with("tcp", config).await;
    let client = server.client().await;
    let mut kept = subscribe(&client, "kept").await.expect("covered");
    // More names than the memory for topics could hold.
    for index in 0..5_000 {
        let receipt = client.publisher(name(&format!("reply.{index}"))).submit("x");
        if index % 500 == 0 {
            soon(receipt.expect("room")).await.expect("accepted");
        }
    }
    publish(&client, "kept", "y").await.expect("it is still there");
    assert_eq!(next(&mut kept).await, ("kept".into(), 1, "y".into()));
    let stats = server.broker.stats();
    assert_eq!(stats.topics[&name(">")].published.messages, 5_001);
    assert_eq!(stats.topics[&name(">")].refused, BTreeMap::new());
}

#[tokio::test]
async fn used_topics_stay_within_the_memory_for_topics() {
    let limits = Limits { memory: 1 << 20, publish_window: 1 << 20, ..Limits::default() };
    let config = Config { limits, ..config([(">", TopicConfig::default())]) };
    let server = TestBroker::with("mem", config).await;
    let client = server.client().await;
    let (mut kept, mut refused) = (Vec::new(), 0);
    for index in 0..300 {
        match subscribe(&client, &format!("t.{index}")).await {
            Ok(subscription) => kept.push(subscription),
            Err(error) => {
                assert_eq!(error, SubscribeError::Refused(RefusedWhy::Memory));
                refused += 1;
            }
        }
    }
    assert!((64..200).contains(&kept.len()) && 0 < refused, "{} and {refused}", kept.len());
    publish(&client, "t.0", "x").await.expect("those that are there work");
}

#[tokio::test]
async fn a_slow_subscriber_gets_a_gap_that_names_its_topic() {
    let small = TopicConfig { max_messages: 2, ..TopicConfig::default() };
    let server = TestBroker::with("mem", config([("a.>", small)])).await;
    let (client, other) = (server.client().await, server.client().await);
    let mut all = soon(client.subscribe_to("a.>").window(1)).await.expect("covered");
    publish(&other, "a.b", "0").await.expect("accepted");
    // The first message is in flight, and uses the window. It was taken out of the queue.
    until(|| server.broker.stats().topics[&name("a.>")].queued.messages == 0).await;
    for index in 1..=5 {
        publish(&other, "a.b", &index.to_string()).await.expect("accepted");
    }
    publish(&other, "a.c", "6").await.expect("accepted");
    assert_eq!(next(&mut all).await, ("a.b".into(), 1, "0".into()));
    let gap = Gap { from: 2, to: 4, reason: GapReason::Dropped };
    assert_eq!(soon(all.next()).await, Some(SubscriptionEvent::Gap(gap)));
    assert_eq!(all.last_topic().as_str(), "a.b");
    let mut rest = [next(&mut all).await, next(&mut all).await, next(&mut all).await];
    rest.sort();
    let item = |topic: &str, seq, text: &str| (topic.to_owned(), seq, text.to_owned());
    assert_eq!(rest, [item("a.b", 5, "4"), item("a.b", 6, "5"), item("a.c", 1, "6")]);
}

#[tokio::test(flavor = "multi_thread")]
async fn each_group_gets_every_message_once() {
    const COUNT: usize = 2_000;
    let server = broker("tcp", &["jobs.>"]).await;
    let (sender, mut received) = mpsc::channel(COUNT);
    let mut readers = JoinSet::new();
    for group in ["a", "a", "a", "b", "b"] {
        let (client, sender) = (server.client().await, sender.clone());
        let mut member = join(&client, "jobs.*", group).await;
        readers.spawn(async move {
            loop {
                let (_, _, text) = next(&mut member).await;
                sender.send((group, text)).await.expect("the test waits");
            }
        });
    }
    let publisher = server.client().await;
    for index in 0..COUNT {
        let publisher = publisher.publisher(name(&format!("jobs.{}", index % 7)));
        soon(publisher.publish_when_room(index.to_string())).await.expect("accepted");
    }
    let mut messages = BTreeMap::new();
    for _ in 0..2 * COUNT {
        let message = soon(received.recv()).await.expect("the readers live");
        *messages.entry(message).or_insert(0) += 1;
    }
    assert_eq!(messages.len(), 2 * COUNT);
}

#[tokio::test]
async fn messages_of_a_member_that_leaves_go_to_the_others() {
    let server = broker("mem", &["jobs"]).await;
    let (slow, fast) = (server.client().await, server.client().await);
    let slow = slow.subscribe_to("jobs").group("g").window(1);
    let slow = soon(slow).await.expect("a member");
    let other = server.client().await;
    for index in 0..10 {
        publish(&other, "jobs", &index.to_string()).await.expect("accepted");
    }
    // One message is in flight to the slow member. The others wait for a member with room.
    let mut fast = join(&fast, "jobs", "g").await;
    drop(slow);
    for index in 1..10 {
        assert_eq!(next(&mut fast).await, ("jobs".into(), index + 1, index.to_string()));
    }
}

#[tokio::test]
async fn entries_that_count_for_no_covered_topic_refuse_and_admit_no_client() {
    let secret = TopicConfig { subscribe: Access::Only(vec![]), ..TopicConfig::default() };
    let open = TopicConfig::default();
    let topics = [(">", secret), ("a.>", open.clone()), ("b", open), ("tasks", queue())];
    let server = TestBroker::with("mem", config(topics)).await;
    let client = server.client().await;
    for pattern in ["a.>", "a.*.c"] {
        subscribe(&client, pattern).await.expect("access to all that it covers");
    }
    join(&client, "b", "g").await;
    let refused = client.subscribe_to("tasks").group("g").await.map(drop).map_err(subscribe_error);
    assert_eq!(refused, Err(SubscribeError::Refused(RefusedWhy::UnknownTopic)));
    let refused = subscribe(&client, "c.*").await.map(drop);
    assert_eq!(refused, Err(SubscribeError::Refused(RefusedWhy::NotAllowed)));
}

/// Returns two members of a group that have one message each. The first one has the first message.
async fn members_with_a_message_each(server: &TestBroker) -> [Subscription; 2] {
    let mut members = Vec::new();
    for _ in 0..2 {
        let client = server.client().await;
        let member = client.subscribe_to("jobs").group("g").window(1);
        members.push(soon(member).await.expect("a member"));
    }
    let client = server.client().await;
    let mut numbers = Vec::new();
    for _ in 0..2 {
        publish(&client, "jobs", "x").await.expect("accepted");
    }
    for member in &mut members {
        numbers.push(next(member).await.1);
    }
    if numbers == [2, 1] {
        members.reverse();
    }
    members.try_into().expect("two")
}

#[tokio::test]
async fn an_ack_covers_no_messages_of_other_members() {
    let server = broker("mem", &["jobs"]).await;
    let [_first, mut second] = members_with_a_message_each(&server).await;
    // This acks the second message.
    assert_eq!(second.try_next(), None);
    until(|| server.broker.stats().topics[&name("jobs")].confirmed == 1).await;
    let report = soon(server.broker.stop(Duration::from_millis(100))).await;
    let left: Vec<_> =
        report.left.iter().map(|it| (it.left.from, it.left.to, it.left.state)).collect();
    assert_eq!(left, [(1, 1, UndeliveredState::Unconfirmed)]);
}

#[tokio::test]
async fn a_stop_does_not_wait_for_members_that_have_left() {
    let server = broker("mem", &["jobs"]).await;
    let [mut first, second] = members_with_a_message_each(&server).await;
    assert_eq!(first.try_next(), None);
    drop(second);
    until(|| server.broker.conns().iter().map(|conn| conn.subscriptions).sum::<usize>() == 1).await;
    let report = soon(server.broker.stop(Duration::from_secs(3_600))).await;
    assert_eq!(report.left, []);
}

fn queue() -> TopicConfig {
    TopicConfig { routing: Routing::Queue, ..TopicConfig::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_conn_shows_as_a_gap_of_all_topics() {
    let mut server = broker("tcp", &["a.>"]).await;
    let client = server.client().await;
    let mut all = subscribe(&client, "a.>").await.expect("covered");
    server.restart().await;
    let gap = Gap { from: 0, to: 0, reason: GapReason::Restarted };
    assert_eq!(soon(all.next()).await, Some(SubscriptionEvent::Gap(gap)));
    assert_eq!(all.last_topic().as_str(), "a.>");
    publish(&server.client().await, "a.b", "back").await.expect("accepted");
    assert_eq!(next(&mut all).await, ("a.b".into(), 1, "back".into()));
}

#[tokio::test]
async fn a_reload_moves_topics_between_entries() {
    let server = broker("mem", &["a.>", "b"]).await;
    let client = server.client().await;
    let mut all = subscribe(&client, "a.*").await.expect("covered");
    let mut one = subscribe(&client, "a.b").await.expect("covered");
    let short = TopicConfig { max_message_size: 1, ..TopicConfig::default() };
    let changed = config([("a.>", TopicConfig::default()), ("a.b", short), ("a.c", queue())]);
    server.broker.reload(changed).expect("a valid change");
    let refused = Err(PublishError::Refused(RefusedWhy::TooLarge));
    assert_eq!(publish(&client, "a.b", "long").await, refused);
    publish(&client, "a.b", "x").await.expect("short enough");
    assert_eq!(next(&mut all).await, ("a.b".into(), 1, "x".into()));
    assert_eq!(next(&mut one).await, ("a.b".into(), 1, "x".into()));
    let only_b = config([("b", TopicConfig::default())]);
    server.broker.reload(only_b).expect("a valid change");
    assert_eq!((soon(all.next()).await, soon(one.next()).await), (None, None));
    assert_eq!(all.ended(), Some(EndReason::Removed.into()));
    assert_eq!(one.ended(), Some(EndReason::Removed.into()));
}

#[tokio::test]
async fn a_blocking_topic_waits_for_a_subscription_to_a_pattern() {
    let policy = OverflowPolicy::Block;
    let block = TopicConfig { policy, max_messages: 1, ..TopicConfig::default() };
    let server = TestBroker::with("mem", config([("a.>", block)])).await;
    let (client, other) = (server.client().await, server.client().await);
    let mut all = soon(client.subscribe_to("a.>").window(1)).await.expect("covered");
    let publisher = other.publisher(name("a.b"));
    let receipts: Vec<_> =
        (0..20).map(|index| publisher.submit(index.to_string()).expect("room")).collect();
    for index in 0..20 {
        assert_eq!(next(&mut all).await, ("a.b".into(), index + 1, index.to_string()));
    }
    for receipt in receipts {
        soon(receipt).await.expect("accepted");
    }
}
