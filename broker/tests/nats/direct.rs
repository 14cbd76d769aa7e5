//! Short single messages go directly to NATS clients. All that holds for a topic holds for them, too.

use std::time::Duration;

use rumormill_broker::{Access, CutReason, Limits, TopicConfig, Traffic, wire::StartAt};
use rumormill_testkit::{soon, until};

use super::raw_client::{RawClient, any_topic, config, publish, request, start};
use crate::client::{scripted_broker::message, test_broker::name};

#[tokio::test(flavor = "multi_thread")]
async fn they_are_counted_and_have_numbers_if_their_topic_is_there() {
    for (entry, next_seq) in [("a", 4), (">", 1)] {
        let (test, addr) = start(config([(entry, TopicConfig::default())]), "").await;
        let mut nats = RawClient::with(&addr, "SUB a 1\r\nSUB * g 2\r\n").await;
        let got = nats.exchange(&request("a", "hi").repeat(3)).await;
        assert_eq!(got.matches(" back 2\r\nhi\r\n").count(), 6, "{got}");
        let stats = &test.broker.stats().topics[&name(entry)];
        assert_eq!(stats.published, Traffic { messages: 3, bytes: 6 });
        assert_eq!(stats.delivered, Traffic { messages: 6, bytes: 12 });
        assert_eq!((stats.confirmed, stats.next, stats.subscribers), (6, 4, 2));

        let mut ours = test.subscribe("a").await;
        assert_eq!(nats.exchange(&request("a", "ho")).await.matches("ho").count(), 2);
        assert_eq!(message(&mut ours).await.seq, next_seq);
        assert_eq!(test.broker.stats().topics[&name(entry)].subscribers, 3);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn they_are_kept_for_later_subscribers() {
    for entry in ["a", ">"] {
        let mut topic = TopicConfig::default();
        topic.retention.messages = 1;
        let (test, addr) = start(config([(entry, topic)]), "").await;
        RawClient::with(&addr, &request("a", "kept")).await;
        let client = test.client().await;
        let subscribed = client.subscribe_to("a").start(StartAt::Last);
        let mut ours = soon(subscribed).await.expect("covered");
        assert_eq!(message(&mut ours).await.payload, "kept");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_limit_of_their_topic_holds() {
    for entry in ["a.b", "a.*"] {
        let small = TopicConfig { max_message_size: 4, ..TopicConfig::default() };
        let (_test, addr) =
            start(config([(entry, small), (">", TopicConfig::default())]), "").await;
        let mut nats = RawClient::with(&addr, "SUB > 1\r\n").await;
        assert_eq!(nats.exchange(&request("a.b", "four")).await, "MSG a.b 1 back 4\r\nfour\r\n");
        nats.send(&request("a.b", "fifth")).await;
        assert_eq!(nats.rest().await, "-ERR 'Maximum Payload Violation'\r\n");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_consumer_is_cut_and_what_it_has_missed_is_counted() {
    let (test, addr) = start(any_topic(Limits { memory: 4 << 20, ..Limits::default() }), "").await;
    let slow = RawClient::with(&addr, "SUB a 1\r\n").await;
    let mut publisher = RawClient::with(&addr, "").await;
    let requests = request("a", &"x".repeat(1_000)).repeat(100);
    let stats = || test.broker.stats();
    while !stats().cut.contains_key(&CutReason::Lagging) {
        publisher.exchange(&requests).await;
        assert!(stats().memory_used < 2 << 20);
    }
    let received = slow.rest().await.matches("x\r\n").count() as u64;
    until(|| stats().memory_used == 0).await;
    let topic = &stats().topics[&name(">")];
    let missed = topic.delivered.messages - received;
    // Those of the last write count, although some of them have arrived.
    assert!(
        500 < missed && (missed..missed + 300).contains(&topic.dropped.ended),
        "{missed} {topic:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn those_that_were_not_written_are_in_the_report() {
    const MESSAGES: usize = 10_000;
    let (test, addr) = start(any_topic(Limits::default()), "").await;
    let stuck = RawClient::with(&addr, "SUB a.* 1\r\n").await;
    let payload = "x".repeat(2_000);
    let requests: String = (0..MESSAGES).map(|it| request(&format!("a.{it}"), &payload)).collect();
    RawClient::with(&addr, &requests).await;
    let report = test.broker.stop(Duration::from_millis(200)).await;
    let [left] = &*report.left else { panic!("{report:?}") };
    assert_eq!((left.left.topic.as_str(), left.left.from, left.left.to), (">", 0, 0));
    let missed = (MESSAGES - stuck.rest().await.matches("x\r\n").count()) as u64;
    assert!((missed..missed + 300).contains(&left.left.messages), "{missed} {left:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_subscription_may_end_in_the_middle_of_a_run() {
    for group in ["", "g "] {
        let (_test, addr) = start(any_topic(Limits::default()), "").await;
        let ops = format!("SUB back 0\r\nSUB a {group}1\r\nUNSUB 1 70\r\n");
        let mut nats = RawClient::with(&addr, &ops).await;
        let requests: String = (100..200).map(|it| request("a", &it.to_string())).collect();
        let messages = (100..170).map(|it| format!("MSG a 1 back 3\r\n{it}\r\n"));
        let statuses = "HMSG back 0 16 16\r\nNATS/1.0 503\r\n\r\n\r\n".repeat(30);
        assert_eq!(nats.exchange(&requests).await, messages.collect::<String>() + &statuses);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_that_cannot_go_directly_keeps_its_place_in_a_run() {
    let (_test, addr) = start(any_topic(Limits::default()), "").await;
    let mut nats = RawClient::with(&addr, "SUB a 1\r\n").await;
    let payloads = (0..200).map(|it| it.to_string().repeat(if it % 90 == 5 { 3_000 } else { 1 }));
    nats.send(&payloads.clone().map(|it| request("a", &it)).collect::<String>()).await;
    for payload in payloads {
        assert_eq!(nats.message().await.2, payload);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_subject_of_a_run_has_its_own_subscribers_and_rules() {
    let closed = TopicConfig { subscribe: Access::Only(Vec::new()), ..TopicConfig::default() };
    let open = TopicConfig::default;
    let topics = config([(">", open()), ("a.closed.*", closed), ("a.named", open())]);
    let (test, addr) = start(topics, "").await;
    let mut ours = test.subscribe("a.ours").await;
    let mut all = RawClient::with(&addr, "SUB a.> 1\r\n").await;
    let mut one = RawClient::with(&addr, "SUB a.3 1\r\n").await;
    let subjects =
        ["a.1", "a.2", "a.closed.1", "a.1", "a.3", "a.4", "b", "a.named", "a.5", "a.ours"];
    let numbered = || subjects.into_iter().cycle().zip(100..400);
    let ops = numbered().map(|(subject, number)| publish(subject, &number.to_string()));
    RawClient::with(&addr, &ops.collect::<String>()).await;
    let messages = |is_wanted: fn(&str) -> bool| -> String {
        let wanted = numbered().filter(|(subject, _)| is_wanted(subject));
        wanted.map(|(subject, number)| format!("MSG {subject} 1 3\r\n{number}\r\n")).collect()
    };
    assert_eq!(all.exchange("").await, messages(|it| !matches!(it, "b" | "a.closed.1")));
    assert_eq!(one.exchange("").await, messages(|it| it == "a.3"));
    assert_eq!(message(&mut ours).await.payload, "109");
    let published = |entry| test.broker.stats().topics[&name(entry)].published.messages;
    assert_eq!(["a.closed.*", "a.named"].map(published), [30, 30]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_status_for_a_request_comes_before_the_later_messages_of_its_run() {
    let (_test, addr) = start(any_topic(Limits::default()), "").await;
    let mut nats = RawClient::with(&addr, "SUB back 0\r\nSUB a 1\r\n").await;
    let got = nats.exchange(&(request("unwanted", "") + &publish("a", ""))).await;
    assert_eq!(got, "HMSG back 0 16 16\r\nNATS/1.0 503\r\n\r\n\r\nMSG a 1 0\r\n\r\n");
}
