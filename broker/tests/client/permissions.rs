//! Tests of access where entries of the configuration overlap, and of patterns over closed topics.

use rumormill_broker::{
    Access, AckPolicy, Client, ClientConfig, ClientError, Config, GroupPermission, Principal,
    PublishError, SubscribeError, Subscription, TopicConfig,
    wire::{EndReason, RefusedWhy},
};
use rumormill_identity::SecretKey;
use rumormill_testkit::{soon, until};

use crate::client::{
    scripted_broker::message,
    test_broker::{TestBroker, name},
};

fn key(user: u8) -> SecretKey {
    SecretKey::from_bytes(&[user; 32])
}

fn only(users: &[u8]) -> Access {
    Access::Only(users.iter().map(|user| Principal::Node(key(*user).node())).collect())
}

fn read_by(users: &[u8]) -> TopicConfig {
    TopicConfig { subscribe: only(users), ..open() }
}

fn open() -> TopicConfig {
    TopicConfig::default()
}

fn config<const N: usize>(topics: [(&str, TopicConfig); N]) -> Config {
    Config { topics: topics.map(|(text, topic)| (name(text), topic)).into(), ..Config::default() }
}

/// Returns permissions, each given by its entry, its user and its group.
fn in_groups(mut config: Config, permissions: &[(&str, u8, &str)]) -> Config {
    for (entry, user, group) in permissions {
        let permission = GroupPermission::new(Principal::Node(key(*user).node()), group);
        config.topics.get_mut(*entry).expect("an entry").groups.push(permission);
    }
    config
}

async fn user(server: &TestBroker, user: u8) -> Client {
    server.client_with(ClientConfig { key: Some(key(user)), ..ClientConfig::default() }).await
}

/// Returns which of the users 1 to 3 may subscribe to a topic.
async fn readers(server: &TestBroker, topic: &str) -> Vec<u8> {
    members(server, topic, None).await
}

/// Returns which of them may subscribe to it with a group, or without one.
async fn members(server: &TestBroker, topic: &str, group: Option<&str>) -> Vec<u8> {
    let mut readers = Vec::new();
    for number in 1..=3 {
        let client = user(server, number).await;
        let subscribe = client.subscribe_to(topic).ack_policy(AckPolicy::Auto);
        let subscribe = if let Some(group) = group { subscribe.group(group) } else { subscribe };
        match subscribe.await {
            Ok(_) => readers.push(number),
            Err(ClientError::Subscribe(SubscribeError::Refused(RefusedWhy::NotAllowed))) => (),
            Err(error) => panic!("{topic}: {error}"),
        }
    }
    readers
}

/// Publishes to each topic. Returns the numbers of subscribers.
async fn publish(client: &Client, topics: &[&str]) -> Vec<u32> {
    let mut subscribers = Vec::new();
    for topic in topics {
        subscribers.push(client.publish_to(topic, "x").await.expect("accepted").subscribers);
    }
    subscribers
}

async fn next_topic(subscription: &mut Subscription) -> String {
    message(subscription).await;
    subscription.last_topic().to_string()
}

#[tokio::test(start_paused = true)]
async fn only_a_part_of_a_pattern_is_an_exception_to_its_restriction() {
    let topics = config([
        ("acme.>", open()),
        ("*.billing.*", TopicConfig { publish: only(&[1]), ..read_by(&[1, 2]) }),
        ("*.billing.prices", open()),
        ("beta.>", read_by(&[2, 3])),
        ("beta.news.*", open()),
        ("beta.billing.total", read_by(&[3])),
    ]);
    let server = TestBroker::with("mem", topics).await;
    for (topic, expected) in [
        ("acme.news", &[1, 2, 3][..]),
        ("acme.billing.secret", &[1, 2]),
        ("acme.billing.prices", &[1, 2, 3]),
        ("beta.billing.secret", &[2]),
        ("beta.billing.prices", &[2, 3]),
        ("beta.billing.total", &[3]),
        ("beta.news.today", &[1, 2, 3]),
    ] {
        assert_eq!(readers(&server, topic).await, expected, "{topic}");
    }
    let stranger = user(&server, 3).await;
    let refused = stranger.publish_to("acme.billing.new", "x").await;
    let not_allowed = PublishError::Refused(RefusedWhy::NotAllowed);
    assert!(matches!(refused, Err(ClientError::Publish(why)) if why == not_allowed));
    let _all = stranger.subscribe_to("acme.>").await.expect("some topics are open");
    let topics = ["acme.billing.secret", "acme.billing.new", "acme.news"];
    assert_eq!(publish(&user(&server, 1).await, &topics).await, [0, 0, 1]);
}

#[tokio::test(start_paused = true)]
async fn dead_letters_are_as_restricted_as_their_queues() {
    let queue = |subscribe, to: &str| TopicConfig {
        subscribe,
        dead_letter: Some(name(to)),
        max_deliveries: 1,
        ..TopicConfig::queue()
    };
    let topics = config([
        ("bills", queue(only(&[1, 2]), "dead")),
        ("dead", queue(Access::Anybody, "last")),
        ("last", open()),
        ("wages", queue(only(&[2, 3]), "last")),
        ("taxes", queue(only(&[1]), "audit")),
        ("audit", read_by(&[3])),
        ("news", open()),
    ]);
    let server = TestBroker::with("mem", topics).await;
    for (topic, expected) in [("dead", &[1, 2][..]), ("last", &[2]), ("audit", &[3])] {
        assert_eq!(readers(&server, topic).await, expected, "{topic}");
    }
    let (stranger, worker) = (user(&server, 1).await, user(&server, 2).await);
    let mut all = stranger.subscribe_to(">").await.expect("some topics are open");
    let mut last = worker
        .subscribe_to("last")
        .ack_policy(AckPolicy::Auto)
        .await
        .expect("listed by all queues");
    let mut wages =
        worker.subscribe_to("wages").ack_policy(AckPolicy::Manual).await.expect("listed");
    publish(&worker, &["wages"]).await;
    let job = message(&mut wages).await;
    wages.nack(&job);
    message(&mut last).await;
    publish(&worker, &["news"]).await;
    assert_eq!(next_topic(&mut all).await, "news");
}

#[tokio::test(start_paused = true)]
async fn a_pattern_gets_the_topics_that_are_open_at_the_time() {
    let with = |secret| config([("a.open", open()), ("a.secret", secret)]);
    let server = TestBroker::with("mem", with(read_by(&[]))).await;
    let client = user(&server, 1).await;
    let mut all = client.subscribe_to("a.*").await.expect("some topics are open");
    for (readers, is_open) in [(&[2][..], false), (&[1], true), (&[], false)] {
        server.broker.reload(with(read_by(readers))).expect("a valid change");
        assert_eq!(publish(&client, &["a.secret", "a.open"]).await, [u32::from(is_open), 1]);
        if is_open {
            assert_eq!(next_topic(&mut all).await, "a.secret");
        }
        assert_eq!(next_topic(&mut all).await, "a.open");
    }
    server.broker.reload(config([("a.secret", read_by(&[]))])).expect("a valid change");
    assert_eq!(soon(all.next()).await, None);
    assert_eq!(all.ended(), Some(EndReason::NotAllowed.into()));
}

#[tokio::test(start_paused = true)]
async fn in_a_group_a_closed_topic_goes_to_the_members_that_it_admits() {
    let server = TestBroker::with("mem", config([(">", open()), ("secret", read_by(&[1]))])).await;
    let (trusted, stranger) = (user(&server, 1).await, user(&server, 2).await);
    let mut others = stranger.subscribe_to(">").group("g").await.expect("some topics are open");
    assert_eq!(publish(&stranger, &["secret"]).await, [0]);
    let mut own = trusted.subscribe_to(">").group("g").await.expect("all topics are open");
    for _ in 0..10 {
        assert_eq!(publish(&stranger, &["secret"]).await, [1]);
        assert_eq!(next_topic(&mut own).await, "secret");
    }
    drop(own);
    until(|| server.broker.stats().topics["secret"].subscribers == 0).await;
    assert_eq!(publish(&stranger, &["secret", "news"]).await, [0, 1]);
    assert_eq!(next_topic(&mut others).await, "news");
}

#[tokio::test(start_paused = true)]
async fn a_permission_for_a_group_holds_for_that_group_and_lifts_no_other_restriction() {
    let queue = TopicConfig { dead_letter: Some(name("dead")), ..TopicConfig::queue() };
    let topics = config([
        ("acme.>", read_by(&[1])),
        ("acme.secret", read_by(&[1])),
        ("*.billing.*", read_by(&[1, 3])),
        ("beta.>", open()),
        ("jobs", TopicConfig { subscribe: only(&[1]), ..queue }),
        ("dead", open()),
    ]);
    let topics = in_groups(
        topics,
        &[("acme.>", 2, "g"), ("acme.>", 3, "g"), ("*.billing.*", 2, "h"), ("dead", 2, "g")],
    );
    let server = TestBroker::with("mem", topics).await;
    for (topic, group, expected) in [
        ("acme.news", Some("g"), &[1, 2, 3][..]),
        ("acme.*", Some("g"), &[1, 2, 3]),
        ("acme.news", Some("h"), &[1]),
        ("acme.news", None, &[1]),
        ("acme.*", None, &[1]),
        ("acme.secret", Some("g"), &[1]),
        ("acme.billing.total", Some("g"), &[1, 3]),
        ("acme.billing.total", Some("h"), &[1]),
        ("beta.billing.total", Some("h"), &[1, 2, 3]),
        ("dead", Some("g"), &[1]),
    ] {
        assert_eq!(members(&server, topic, group).await, expected, "{topic} {group:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_reload_applies_the_permissions_for_groups_together_with_the_topics() {
    let with = |users| config([("a.*", read_by(users)), ("b", read_by(users))]);
    let server = TestBroker::with("mem", with(&[1])).await;
    let client = user(&server, 1).await;
    let mut member = client.subscribe_to(">").group("g").await.expect("listed");
    let reload = |groups| server.broker.reload(in_groups(with(&[]), groups));
    reload(&[("a.*", 1, "g")]).expect("a valid change");
    assert_eq!(publish(&client, &["b", "a.new"]).await, [0, 1]);
    assert_eq!(next_topic(&mut member).await, "a.new");
    let changes = reload(&[("a.*", 1, "h"), ("b", 1, "g")]).expect("a valid change");
    assert_eq!(changes.changed, [name("a.*"), name("b")]);
    assert_eq!(publish(&client, &["a.new", "b"]).await, [0, 1]);
    assert_eq!(next_topic(&mut member).await, "b");
    reload(&[]).expect("a valid change");
    assert_eq!(soon(member.next()).await, None);
    assert_eq!(member.ended(), Some(EndReason::NotAllowed.into()));
}
