//! A NATS client gets the messages of a publisher in their order, whatever their subjects.

use std::collections::BTreeMap;

use rand::{RngExt, SeedableRng, rngs::StdRng};
use rumormill_broker::{Limits, OverflowPolicy, TopicConfig};
use rumormill_testkit::{soon, until};
use tokio::task::JoinSet;

use super::raw_client::{RawClient, any_topic, config, publish, request, start};
use crate::client::{scripted_broker::message, test_broker::name};

/// Returns messages with a publisher and rising numbers, in runs to random subjects. Some are requests.
fn numbered(publisher: u64, count: usize, subjects: u32) -> String {
    let (mut rng, mut subject) = (StdRng::seed_from_u64(publisher), 0);
    let message = |number| {
        if rng.random_ratio(1, 8) {
            subject = rng.random_range(0..subjects);
        }
        let encode = if rng.random_ratio(1, 4) { request } else { publish };
        encode(&format!("a.{subject}"), &format!("{publisher} {number}"))
    };
    (0..count).map(message).collect()
}

async fn next_number(client: &mut RawClient) -> (u64, usize) {
    let (_, _, payload) = client.message().await;
    let (publisher, number) = payload.split_once(' ').expect("two numbers");
    (publisher.parse().expect("a number"), number.parse().expect("a number"))
}

#[tokio::test(flavor = "multi_thread")]
async fn the_order_holds_while_topics_begin_and_end() {
    const MESSAGES: usize = 20_000;
    // A topic has room for fewer messages than a block has.
    let small = TopicConfig { max_messages: 2, ..TopicConfig::default() };
    let (test, addr) = start(config([(">", small)]), "").await;
    let (mut subscriber, mut publishers) =
        (RawClient::with(&addr, "SUB a.* 1\r\n").await, JoinSet::new());
    for number in 0..3 {
        let mut publisher = RawClient::with(&addr, "").await;
        publishers
            .spawn(async move { publisher.exchange(&numbered(number, MESSAGES, 5_000)).await });
    }
    let mut next = BTreeMap::new();
    for _ in 0..3 * MESSAGES {
        let (publisher, number) = next_number(&mut subscriber).await;
        assert_eq!(next.insert(publisher, number + 1).unwrap_or(0), number);
    }
    assert_eq!(publishers.join_all().await, [""; 3]);
    until(|| test.broker.stats().memory_used == 0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_order_holds_while_our_subscribers_and_reloads_come_and_go() {
    const MESSAGES: usize = 20_000;
    let (test, addr) = start(any_topic(Limits::default()), "").await;
    let mut subscriber = RawClient::with(&addr, "SUB a.* 1\r\n").await;
    let mut publisher = RawClient::with(&addr, "").await;
    tokio::spawn(async move { publisher.exchange(&numbered(0, MESSAGES, 3)).await });
    let receiving = tokio::spawn(async move {
        for number in 0..MESSAGES {
            assert_eq!(next_number(&mut subscriber).await, (0, number));
        }
    });
    // Each of these changes whether single messages go directly to the NATS client.
    for (round, topic) in ["a.0", "a.*", "a.1"].into_iter().cycle().enumerate() {
        let _ours = test.subscribe(topic).await;
        let changed = TopicConfig { max_messages: 1_000 + round % 2, ..TopicConfig::default() };
        test.broker.reload(config([(">", changed)])).expect("valid");
        if receiving.is_finished() {
            break;
        }
    }
    receiving.await.expect("all came in order");
    assert_eq!(test.broker.stats().topics[&name(">")].published.messages, MESSAGES as u64);
}

#[tokio::test(flavor = "multi_thread")]
async fn members_that_drain_lose_no_message_of_their_group() {
    const MESSAGES: usize = 30_000;
    let (_test, addr) = start(any_topic(Limits::default()), "").await;
    let mut steady = RawClient::with(&addr, "SUB a.* g 1\r\nSUB a.* g 2\r\n").await;
    let (mut restless, mut publisher) =
        (RawClient::with(&addr, "").await, RawClient::with(&addr, "").await);
    let publishing =
        tokio::spawn(async move { publisher.exchange(&numbered(0, MESSAGES, 3)).await });
    let mut received = String::new();
    while !publishing.is_finished() {
        received += &restless.exchange("SUB a.* g 1\r\nSUB a.* g 2\r\nUNSUB 2 3\r\n").await;
        received += &restless.exchange("UNSUB 1\r\nUNSUB 2\r\n").await;
    }
    received += &steady.exchange("").await;
    let payloads = received.lines().filter_map(|line| line.strip_prefix("0 "));
    let mut numbers: Vec<usize> = payloads.map(|it| it.parse().expect("a number")).collect();
    numbers.sort_unstable();
    assert!(numbers.iter().copied().eq(0..MESSAGES), "{} messages", numbers.len());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_publisher_waits_for_a_topic_that_blocks() {
    const MESSAGES: usize = 300;
    let (policy, block_timeout) = (OverflowPolicy::Block, std::time::Duration::from_secs(60));
    let blocking = TopicConfig { policy, block_timeout, max_messages: 4, ..TopicConfig::default() };
    let (test, addr) = start(config([(">", blocking)]), "").await;
    let client = test.client().await;
    let mut slow = soon(client.subscribe_to("a.0").window(1)).await.expect("covered");
    let mut subscriber = RawClient::with(&addr, "SUB a.* 1\r\n").await;
    let mut publisher = RawClient::open(&addr).await;
    let messages = numbered(0, MESSAGES, 2);
    publisher.send("CONNECT {\"verbose\":false,\"echo\":false}\r\nSUB a.* 1\r\n").await;
    publisher.send(&messages).await;
    until(|| test.broker.stats().topics[&name(">")].parked.messages != 0).await;
    for _ in 0..messages.matches("PUB a.0 ").count() {
        message(&mut slow).await;
    }
    for number in 0..MESSAGES {
        assert_eq!(next_number(&mut subscriber).await, (0, number));
    }
    // Nor do messages that have waited come back to a client without echo.
    assert_eq!(publisher.exchange("").await, "");
}
