//! NATS clients never ack, so they consume a queue only if it allows that.

use rumormill_broker::{Access, TopicConfig};

use super::raw_client::{RawClient, config, publish, start, unacked_queue};

#[tokio::test(flavor = "multi_thread")]
async fn a_queue_refuses_nats_consumers_and_keeps_its_jobs() {
    for entry in ["jobs.a", "jobs.*"] {
        let topics = config([(entry, TopicConfig::queue()), (">", TopicConfig::default())]);
        let (test, addr) = start(topics, "").await;
        let mut client = RawClient::with(&addr, &publish("jobs.a", "x").repeat(3)).await;
        assert_eq!(client.exchange("SUB jobs.a 1\r\n").await, refusal(r#""jobs.a""#));
        let of_group = refusal(r#""jobs.a" using queue "workers""#);
        assert_eq!(client.exchange("SUB jobs.a workers 2\r\n").await, of_group);
        assert_eq!(client.exchange("SUB > 3\r\nSUB > workers 4\r\n").await, "");
        let stats = &test.broker.stats().topics[entry];
        assert_eq!((stats.queued.messages, stats.delivered.messages), (3, 0));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_without_access_is_not_told_of_the_key() {
    let closed = TopicConfig { subscribe: Access::Only(vec![]), ..TopicConfig::queue() };
    let (_test, addr) = start(config([("jobs", closed)]), "").await;
    let refused = RawClient::with(&addr, "").await.exchange("SUB jobs 1\r\n").await;
    assert_eq!(refused, "-ERR 'Permissions Violation for Subscription to \"jobs\"'\r\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reload_that_withdraws_the_permission_ends_only_nats_consumers() {
    let (test, addr) = start(config([("jobs", unacked_queue())]), "").await;
    let mut client = RawClient::with(&addr, "SUB jobs 1\r\n").await;
    let _ours = test.subscribe("jobs").await;
    test.broker.reload(config([("jobs", TopicConfig::queue())])).expect("valid");
    assert_eq!(client.line().await, refusal(r#""jobs""#));
    assert_eq!(client.exchange(&publish("jobs", "x")).await, "");
    let stats = &test.broker.stats().topics["jobs"];
    assert_eq!((stats.subscribers, stats.queued.messages), (1, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_nats_client_drains_a_removed_queue_that_a_pattern_covers_now() {
    let any = (">", TopicConfig::default());
    let (test, addr) = start(config([("jobs", unacked_queue()), any.clone()]), "").await;
    let mut client = RawClient::with(&addr, &publish("jobs", "x")).await;
    test.broker.reload(config([any])).expect("valid");
    let denied = |what| format!("-ERR 'Permissions Violation for {what} to \"jobs\"'\r\n");
    assert_eq!(client.exchange(&publish("jobs", "y")).await, denied("Publish"));
    client.send("SUB jobs 1\r\n").await;
    assert_eq!(client.message().await.2, "x");
    assert_eq!(client.line().await, denied("Subscription"));
    assert_eq!(client.exchange(&publish("jobs", "z")).await, "");
}

fn refusal(subscription: &str) -> String {
    format!(
        "-ERR 'Permissions Violation for Subscription to {subscription}: NATS clients do not ack, so a crash \
         would lose the jobs of this queue; to accept that, set allow_unacked = true for the topic'\r\n"
    )
}
