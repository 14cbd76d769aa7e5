//! Tests of headers, requests and replies.

use std::time::Duration;

use rumormill_broker::{
    Client, Config, Delivery, Message, OverflowPolicy, PublishError, RequestError, Requester,
    Subscription, TopicConfig, wire::RefusedWhy,
};
use rumormill_testkit::soon;

use crate::client::{
    scripted_broker::message,
    test_broker::{TRANSPORTS, TestBroker, name},
};

async fn broker(scheme: &str, policy: OverflowPolicy) -> TestBroker {
    let any =
        TopicConfig { policy, max_messages: 4, max_message_size: 100, ..TopicConfig::default() };
    TestBroker::with(scheme, Config { topics: [(name(">"), any)].into(), ..Config::default() })
        .await
}

async fn subscribe(client: &Client, pattern: &str) -> Subscription {
    let subscribed = client.subscribe_to(pattern);
    soon(subscribed).await.expect("covered")
}

fn with_headers(topic: &str, payload: &'static str) -> Message {
    let message = Message::new(name(topic), payload).with_reply_to(name("back"));
    message.with_header("Trace", "7").expect("a header")
}

fn parts(delivery: &Delivery) -> (Option<String>, Option<String>, &[u8]) {
    let trace = delivery.headers().get("trace").map(str::to_owned);
    (trace, delivery.reply_to().map(|topic| topic.to_string()), &delivery.payload)
}

#[tokio::test(flavor = "multi_thread")]
async fn headers_arrive_by_name_and_by_pattern() {
    for policy in [OverflowPolicy::DropOldest, OverflowPolicy::Block] {
        for scheme in TRANSPORTS {
            let server = broker(scheme, policy).await;
            let (client, other) = (server.client().await, server.client().await);
            let (mut all, mut one) = (subscribe(&client, ">").await, subscribe(&client, "a").await);
            let plain = Message::new(name("a"), "plain");
            for count in 0..10 {
                let sent = if count % 2 == 0 { with_headers("a", "x") } else { plain.clone() };
                let receipt = other.publish(&sent).expect("room");
                let receipt = soon(receipt).await.expect("accepted");
                assert_eq!((receipt.seq, receipt.subscribers), (count + 1, 2));
                let (at_all, at_one) = (message(&mut all).await, message(&mut one).await);
                assert_eq!((at_all.seq, at_one.seq), (count + 1, count + 1));
                assert_eq!(all.last_topic().as_str(), "a");
                let (seven, back) = (Some("7".into()), Some("back".into()));
                if count % 2 == 0 {
                    assert_eq!(parts(&at_all), (seven, back, &b"x"[..]));
                    assert_eq!(parts(&at_one), parts(&at_all));
                } else {
                    assert_eq!(parts(&at_all), (None, None, &b"plain"[..]));
                }
            }
        }
    }
}

#[tokio::test]
async fn headers_count_for_the_longest_message() {
    let server = broker("mem", OverflowPolicy::DropOldest).await;
    let client = server.client().await;
    let long = with_headers("a", "x").with_header("Long", &"y".repeat(90)).expect("a header");
    let refused = soon(client.publish(&long).expect("room")).await;
    assert_eq!(refused, Err(PublishError::Refused(RefusedWhy::TooLarge)));
    soon(client.publish(&with_headers("a", "x")).expect("room")).await.expect("short enough");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_gets_the_replies_of_all_responders() {
    let server = broker("tcp", OverflowPolicy::DropOldest).await;
    for answer in ["one", "two"] {
        let client = server.client().await;
        let mut requests = subscribe(&client, "time.*").await;
        tokio::spawn(async move {
            loop {
                let request = message(&mut requests).await;
                let reply_to = request.reply_to().expect("a request");
                let reply = Message::new(reply_to, answer).with_header("Answer", answer);
                soon(client.publish(&reply.expect("a header")).expect("room"))
                    .await
                    .expect("there");
            }
        });
    }
    let client = server.client().await;
    let mut requester = soon(client.requester()).await.expect("covered");
    for _ in 0..5 {
        let request = Message::new(name("time.now"), "?");
        let first = requester.request(request, Duration::from_secs(30));
        let first = soon(first).await.expect("a reply");
        let second = soon(requester.next_reply(Duration::from_secs(30))).await.expect("another");
        let mut answers = [&first, &second].map(|reply| reply.payload.to_vec());
        answers.sort();
        assert_eq!(answers, [b"one", b"two"]);
        assert_eq!(first.headers().get("answer").map(str::as_bytes), Some(&*first.payload));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_over_a_new_conn_has_missed_nothing() {
    let mut server = broker("tcp", OverflowPolicy::DropOldest).await;
    let client = server.client().await;
    let mut requester = soon(client.requester()).await.expect("covered");
    server.restart().await;
    let responder = server.client().await;
    let mut requests = subscribe(&responder, "time.*").await;
    tokio::spawn(async move {
        let request = message(&mut requests).await;
        let reply = Message::new(request.reply_to().expect("a request").clone(), "noon");
        soon(responder.publish(&reply).expect("room")).await.expect("there");
    });
    let request = Message::new(name("time.now"), "?");
    let reply = soon(requester.request(request, Duration::from_secs(30))).await;
    assert_eq!(reply.map(|reply| reply.payload), Ok("noon".into()));
}

#[tokio::test(start_paused = true)]
async fn a_request_without_responders_fails_at_once() {
    let server = broker("mem", OverflowPolicy::DropOldest).await;
    let client = server.client().await;
    let mut requester: Requester = soon(client.requester()).await.expect("covered");
    for long in [Duration::from_secs(3_600), Duration::MAX] {
        let failed = soon(requester.request(Message::new(name("time"), "?"), long)).await;
        assert_eq!(failed, Err(RequestError::NoResponders));
    }
    let _silent = subscribe(&client, "time").await;
    let second = Duration::from_secs(1);
    let failed = soon(requester.request(Message::new(name("time"), "?"), second)).await;
    assert_eq!(failed, Err(RequestError::Timeout(second)));
}
