//! Tests of kept messages that give way, and of requests that wait for a later subscriber.

use std::time::Duration;

use rumormill_broker::{
    AckPolicy, ClientError, Config, Limits, RequestError, StartAt, TopicConfig,
};
use rumormill_testkit::until;
use tokio::time::advance;

use crate::client::{
    scripted_broker::message,
    test_broker::{TestBroker, name},
};

/// Starts a broker with 1 MiB of memory, whose topics `kept.>` keep up to 10,000 messages each.
async fn broker() -> TestBroker {
    let topics = [(">", TopicConfig::default()), ("kept.>", TopicConfig::default())];
    let topics = topics.into_iter().chain([("jobs", TopicConfig::queue())]);
    let topics = topics.map(|(text, topic)| (name(text), topic)).collect();
    let limits = Limits { memory: 1 << 20, ..Limits::default() };
    let server = TestBroker::with("mem", Config { topics, limits }).await;
    server.keep("kept.>", 10_000);
    server
}

#[tokio::test(start_paused = true)]
async fn long_histories_give_way_first_and_jobs_never() -> Result<(), ClientError> {
    let server = broker().await;
    let client = server.client().await;
    client.publish_to("kept.price", "7").await?;
    client.publish_to("jobs", "first").await?;
    for _ in 0..300 {
        client.publish_to("kept.log", vec![0; 10_000]).await?;
    }
    let mut log =
        client.subscribe_to("kept.log").start(StartAt::Ago(Duration::from_secs(60))).await?;
    assert_eq!(message(&mut log).await.seq, server.broker.discarded().evicted + 1);
    drop(log);
    let mut price = client.subscribe_to("kept.price").start(StartAt::Last).await?;
    assert_eq!(message(&mut price).await.payload, "7");
    until(|| server.broker.stats().topics["kept.>"].subscribers == 1).await;

    // Jobs may take all of the memory.
    for _ in 0..100 {
        client.publish_to("jobs", vec![0; 10_000]).await?;
    }
    assert_eq!(server.broker.discarded().evicted, 301);
    assert_eq!(
        message(&mut client.subscribe_to("jobs").ack_policy(AckPolicy::Auto).await?).await.payload,
        "first"
    );
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn topics_that_only_keep_messages_give_way_to_new_ones() -> Result<(), ClientError> {
    let server = broker().await;
    let client = server.client().await;
    let mut watched = client.subscribe_to("kept.0").await?;
    // The memory has room for about 120 topics.
    for number in 0..500 {
        client.publish_to(format!("kept.{number}"), "x").await?;
        advance(Duration::from_millis(1)).await;
    }
    assert!(server.broker.discarded().evicted > 300);
    client.publish_to("kept.0", "y").await?;
    assert_eq!([message(&mut watched).await.seq, message(&mut watched).await.seq], [1, 2]);
    let mut recent = client.subscribe_to("kept.490").start(StartAt::Last).await?;
    assert_eq!(message(&mut recent).await.payload, "x");
    Ok(())
}

#[tokio::test(start_paused = true)]
async fn a_request_has_no_responders_only_if_it_is_gone() -> Result<(), ClientError> {
    let server = broker().await;
    let (client, worker) = (server.client().await, server.client().await);
    let failed = client.request("gone", "?").await;
    assert!(matches!(failed, Err(ClientError::Request(RequestError::NoResponders))));
    for (topic, entry) in [("jobs", "jobs"), ("kept.a", "kept.>")] {
        let request = tokio::spawn(client.request(topic, "?").into_future());
        until(|| server.broker.stats().topics[entry].published.messages == 1).await;
        let mut requests =
            worker.subscribe_to(topic).ack_policy(AckPolicy::Auto).start(StartAt::Last).await?;
        let reply_to = message(&mut requests).await.reply_to().expect("a request");
        worker.publish_to(reply_to, "!").await?;
        assert_eq!(request.await.expect("no panic")?.payload, "!");
    }
    Ok(())
}
