//! Tests of the calls that take addresses and names as text.

use std::time::Duration;

use rumormill_broker::{
    AckPolicy, Client, ClientError, Config, PublishBatch, RequestError, StartAt, TopicConfig,
    connect,
};
use rumormill_testkit::soon;
use tokio::task::JoinSet;

use crate::client::{
    scripted_broker::message,
    test_broker::{TestBroker, name},
};

async fn broker(scheme: &str) -> TestBroker {
    let dead_letter = Some(name("dead"));
    let jobs = TopicConfig { max_deliveries: 2, dead_letter, ..TopicConfig::queue() };
    let topics = [(">", TopicConfig::default()), ("jobs", jobs), ("dead", TopicConfig::queue())];
    let topics = topics.map(|(text, topic)| (name(text), topic)).into();
    TestBroker::with(scheme, Config { topics, ..Config::default() }).await
}

/// Replies to each request with its payload.
async fn start_echo(client: Client, topic: &str) {
    let mut requests = soon(client.subscribe_to(topic)).await.expect("covered");
    tokio::spawn(async move {
        loop {
            let request = message(&mut requests).await;
            let reply_to = request.reply_to().expect("a request");
            client.publish_to(reply_to, request.payload).await.expect("covered");
        }
    });
}

#[tokio::test]
async fn a_client_connects_publishes_and_subscribes_by_text() -> Result<(), ClientError> {
    let server = broker("tcp").await;
    let client = connect(server.addr.to_string()).await?;
    let mut events = client.subscribe_to("events").await?;
    let receipt = client.publish_to("events", "one").header("Trace", "7").await?;
    assert_eq!((receipt.seq, receipt.subscribers), (1, 1));
    let mut batch = PublishBatch::default();
    batch.push("two");
    client.publish_batch_to("events", &mut batch).await?;
    assert_eq!(message(&mut events).await.headers().get("trace"), Some("7"));
    assert_eq!(message(&mut events).await.payload, "two");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn wrong_text_is_an_error_of_its_kind() {
    assert!(matches!(connect("127.0.0.1:4322").await, Err(ClientError::Address(_))));
    let unknown = connect("quik://127.0.0.1:1").await.expect_err("no such transport");
    assert!(unknown.to_string().contains("no transport 'quik'"), "{unknown}");
    let server = broker("mem").await;
    let client = server.client().await;
    assert!(matches!(client.subscribe_to("a b").await, Err(ClientError::Name(_))));
    assert!(matches!(client.subscribe_to("a").group("").await, Err(ClientError::Name(_))));
    for subscribe in [client.subscribe_to("a.*"), client.subscribe_to("a").group("g")] {
        assert!(matches!(subscribe.start(StartAt::Last).await, Err(ClientError::Start)));
    }
    for publish in [client.publish_to("a.*", ""), client.publish_to("a", "").reply_to(">")] {
        assert!(matches!(publish.await, Err(ClientError::Pattern { .. })));
    }
    let injected = client.publish_to("a", "").header("A", "1\r\nB: 2").await;
    assert!(matches!(injected, Err(ClientError::Header(_))));
}

#[tokio::test(start_paused = true)]
async fn a_job_keeps_its_headers_when_redelivered_and_as_a_dead_letter() -> Result<(), ClientError>
{
    let server = broker("mem").await;
    let client = server.client().await;
    client.publish_to("jobs", "job").header("Trace", "7").reply_to("done").await?;
    for (topic, redeliveries) in [("jobs", 0..2), ("dead", 0..1)] {
        let mut jobs = client.subscribe_to(topic).ack_policy(AckPolicy::Manual).await?;
        for redelivered in redeliveries {
            let job = message(&mut jobs).await;
            assert_eq!((job.redelivered, &*job.payload), (redelivered, &b"job"[..]));
            assert_eq!(job.headers().get("trace"), Some("7"));
            assert_eq!(job.reply_to(), Some(name("done")));
            jobs.nack(&job);
        }
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_kept_message_is_replayed_with_its_headers() -> Result<(), ClientError> {
    let server = broker("mem").await;
    server.keep(">", 1);
    let client = server.client().await;
    client.publish_to("price", "7").header("Currency", "EUR").await?;
    let mut prices = client.subscribe_to("price").start(StartAt::Last).await?;
    assert_eq!(message(&mut prices).await.headers().get("currency"), Some("EUR"));
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn headers_count_for_the_window() -> Result<(), ClientError> {
    let server = broker("mem").await;
    let (client, long) = (server.client().await, "x".repeat(1_000));
    for topic in ["events", "jobs"] {
        let before = client.stats().received;
        let mut subscription =
            client.subscribe_to(topic).ack_policy(AckPolicy::Auto).window(3_500).await?;
        for _ in 0..20 {
            client.publish_to(topic, "").header("Long", &long).await?;
        }
        assert_eq!(client.stats().received - before, 3, "{topic}");
        for seq in 1..=20 {
            assert_eq!(message(&mut subscription).await.seq, seq);
        }
    }
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn many_requests_wait_at_once_with_one_subscription() -> Result<(), ClientError> {
    let server = broker("mem").await;
    let client = server.client().await;
    let failed = client.request("echo", "").await;
    assert!(matches!(failed, Err(ClientError::Request(RequestError::NoResponders))));
    start_echo(server.client().await, "echo").await;
    let mut requests = JoinSet::new();
    for number in (0..300).map(|number| number.to_string()) {
        let request = client.request("echo", number.clone()).timeout(Duration::from_secs(60));
        requests.spawn(async move { assert_eq!(request.await.expect("a reply").payload, number) });
    }
    requests.join_all().await;
    assert_eq!(server.broker.conns()[0].subscriptions, 1);
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_request_without_a_reply_times_out() -> Result<(), ClientError> {
    let server = broker("mem").await;
    let client = server.client().await;
    let (_silent, second) = (client.subscribe_to("time").await?, Duration::from_secs(1));
    let failed = client.request("time", "?").timeout(second).await;
    assert!(
        matches!(failed, Err(ClientError::Request(RequestError::Timeout(after))) if after == second)
    );
    Ok(())
}
