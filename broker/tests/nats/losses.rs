//! Messages of NATS clients are not lost by the way, and those that end are counted.

use rumormill_broker::{
    AckPolicy, Config, Limits, SubscriptionEvent, TopicConfig, wire::RefusedWhy,
};
use rumormill_testkit::{soon, until};

use super::raw_client::{RawClient, any_topic, config, publish, request, start, unacked_queue};

#[tokio::test(flavor = "multi_thread")]
async fn a_message_that_is_too_long_takes_no_earlier_ones_along() {
    let small = TopicConfig { max_message_size: 10, ..TopicConfig::default() };
    let (test, addr) = start(config([("small", small), (">", TopicConfig::default())]), "").await;
    let mut subscriber = RawClient::with(&addr, "SUB small 1\r\n").await;
    let mut publisher = RawClient::with(&addr, "").await;
    publisher
        .send(&(publish("small", "valid").repeat(10) + &publish("small", "far too long")))
        .await;
    assert!(publisher.rest().await.contains("Maximum Payload"));
    assert_eq!(subscriber.exchange("").await.matches("MSG small").count(), 10);
    assert_eq!(test.broker.stats().topics["small"].refused[&RefusedWhy::TooLarge], 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_that_waits_in_a_queue_gets_no_status() {
    let topics = config([("jobs", unacked_queue()), (">", TopicConfig::default())]);
    let (_test, addr) = start(topics, "").await;
    let mut client =
        RawClient::with(&addr, &format!("SUB back 1\r\n{}", request("jobs", "x"))).await;
    assert!(client.exchange(&request("gone", "x")).await.contains("NATS/1.0 503"));
    client.send("SUB jobs 2\r\n").await;
    assert_eq!(client.line().await, "MSG jobs 2 back 1\r\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_without_a_topic_or_a_subscriber_are_counted() {
    let (test, addr) = start(config([("a.>", TopicConfig::default())]), "").await;
    let mut client = RawClient::with(&addr, "").await;
    let messages =
        [publish("a.*", "x"), publish("b", "x").repeat(2), publish("a.b", "x").repeat(3)];
    client
        .exchange(&(messages.concat() + &publish("a.c", "x") + &request("a.d", "x").repeat(2)))
        .await;
    let discarded = test.broker.discarded();
    let refused = [(RefusedWhy::BadName, 1), (RefusedWhy::UnknownTopic, 2)];
    assert_eq!((discarded.without_topic, discarded.without_subscribers), (refused.into(), 6));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_that_has_arrived_in_part_counts_for_the_memory() {
    const PART: usize = 900 << 10;
    let (test, addr) = start(any_topic(Limits { memory: 4 << 20, ..Limits::default() }), "").await;
    let (message, used) =
        (publish("big", &"x".repeat(1 << 20)), || test.broker.stats().memory_used);
    let (start, rest) = message.split_at(PART);
    let mut holders = Vec::new();
    for count in 1..=2 {
        let mut client = RawClient::with(&addr, "").await;
        client.send(start).await;
        until(|| used() == count * PART).await;
        holders.push(client);
    }
    // Such parts have half of the memory at most. The conn goes on after the message that is refused.
    let mut third = RawClient::with(&addr, "SUB * 1\r\n").await;
    third.send(start).await;
    until(|| test.broker.discarded().without_topic.get(&RefusedWhy::Memory) == Some(&1)).await;
    assert_eq!(third.exchange(&format!("{rest}PUB a 0\r\n\r\n")).await, "MSG a 1 0\r\n\r\n");
    holders[0].send(rest).await;
    assert_eq!(third.message().await.2.len(), 1 << 20);
    drop(holders);
    until(|| used() == 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_of_a_conn_that_is_being_closed_are_counted() {
    let (test, addr) = start(any_topic(Limits::default()), "").await;
    let mut client = RawClient::with(&addr, "").await;
    client.send(&format!("CONNECT [\r\n{}", publish("a", "late").repeat(3))).await;
    until(|| test.broker.discarded().while_closing == 3).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn jobs_wait_while_the_memory_is_full() {
    const MEMORY: usize = 2 << 20;
    // Jobs that come in blocks, one by one, and in several reads.
    for (len, message) in
        [(1_000, publish as fn(&str, &str) -> String), (1_000, request), (300_000, publish)]
    {
        let limits = Limits { memory: MEMORY, ..Limits::default() };
        let topics = Config { limits, ..config([("jobs", TopicConfig::queue())]) };
        let (test, addr) = start(topics, "").await;
        let count = 3 * MEMORY / len;
        let job = move |number: usize| format!("{number:<8}{}", "x".repeat(len));
        let mut client = RawClient::with(&addr, "").await;
        let jobs: String = (0..count).map(|number| message("jobs", &job(number))).collect();
        let publisher = tokio::spawn(async move { client.exchange(&jobs).await });
        until(|| test.broker.stats().memory_used > MEMORY - len.max(70_000) - 2_000).await;

        let worker = test.client().await;
        let mut queue =
            worker.subscribe_to("jobs").ack_policy(AckPolicy::Manual).await.expect("a queue");
        for number in 0..count {
            let Some(SubscriptionEvent::Message(got)) = soon(queue.next()).await else {
                panic!("no job")
            };
            assert!(got.payload == job(number), "job {number} of {len} bytes is missing");
            queue.ack(&got);
        }
        assert_eq!(publisher.await.expect("no panic"), "");
        assert!(test.broker.stats().topics["jobs"].refused.is_empty());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_job_whose_queue_cannot_be_created_gets_an_error() {
    let limits = Limits { memory: 1 << 20, ..Limits::default() };
    let (test, addr) =
        start(Config { limits, ..config([("jobs.*", TopicConfig::queue())]) }, "").await;
    let jobs: String = (0..300).map(|tenant| publish(&format!("jobs.{tenant}"), "x")).collect();
    let errors = RawClient::with(&addr, "").await.exchange(&jobs).await;
    let refused = errors.matches("memory for messages is full").count() as u64;
    assert!(refused > 0);
    assert_eq!(test.broker.stats().topics["jobs.*"].queued.messages + refused, 300);
}
