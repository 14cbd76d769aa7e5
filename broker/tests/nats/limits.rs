//! NATS clients that are slow, silent or want too much are bounded, and disturb no others.

use std::fmt::Write;

use rumormill_broker::{CutReason, Limits, OverflowPolicy, Routing, TopicConfig, TopicStats};
use rumormill_testkit::{quick_or_full, soon, until};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};

use super::raw_client::{CONNECT, RawClient, any_topic, config, publish, start};
use crate::client::test_broker::name;

const TOO_MANY: &str = "-ERR 'maximum subscriptions exceeded'\r\n";

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_consumer_is_cut_and_the_others_get_everything() {
    let (test, addr) = start(any_topic(Limits { memory: 16 << 20, ..Limits::default() }), "").await;
    let slow = RawClient::with(&addr, "SUB a 1\r\n").await;
    let mut other = RawClient::with(&addr, "SUB a 1\r\n").await;
    let payload = "x".repeat(256 << 10);
    while !test.broker.stats().cut.contains_key(&CutReason::Lagging) {
        other.send(&publish("a", &payload)).await;
        assert!(other.message().await.2 == payload);
        assert!(test.broker.stats().memory_used < 6 << 20);
    }
    // An error would keep most clients from connecting again.
    let got = slow.rest().await;
    assert!(!got.contains("-ERR"));
    until(|| test.broker.stats().memory_used == 0).await;
    let missed = |stats: &TopicStats| {
        stats.delivered.messages - stats.published.messages - got.matches("x\r\n").count() as u64
    };
    until(|| {
        let stats = &test.broker.stats().topics[&name(">")];
        // A quarter of the memory has waited for it.
        15 <= missed(stats) && stats.dropped.ended == missed(stats)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_subscriber_that_lags_keeps_no_topics_alive() {
    // There is memory for 2,000 topics.
    const SUBJECTS: usize = 5_000;
    let (_test, addr) =
        start(any_topic(Limits { memory: 18 << 20, ..Limits::default() }), "").await;
    let (mut lagging, payload) = (RawClient::with(&addr, "SUB a.* 1\r\n").await, "x".repeat(100));
    // Two messages are a block, for which a topic begins.
    let block = |it| publish(&format!("a.{it}"), &payload).repeat(2);
    RawClient::with(&addr, &(0..SUBJECTS).map(block).collect::<String>()).await;
    for number in 0..2 * SUBJECTS {
        assert_eq!(lagging.message().await.0, format!("a.{}", number / 2));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unused_topics_take_no_memory_from_many_subscriptions() {
    let (_test, addr) = start(any_topic(Limits { memory: 4 << 20, ..Limits::default() }), "").await;
    let messages: String = (0..300).map(|it| publish(&format!("a.{it}"), "").repeat(2)).collect();
    let groups: String = (0..50).map(|it| format!("SUB a.* g{it} {it}\r\n")).collect();
    let mut client = RawClient::with(&addr, &format!("{messages}{groups}")).await;
    assert_eq!(client.exchange(&messages).await.matches("MSG").count(), 50 * 600);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flood_of_subscriptions_is_refused_beyond_the_limit() {
    let subscriptions = quick_or_full(50_000, 1_000_000);
    let limits = Limits { max_subscriptions: 1_024, ..Limits::default() };
    let (test, addr) = start(any_topic(limits), "").await;
    let (reader, mut writer) = RawClient::with(&addr, "").await.stream.into_inner().into_split();
    let mut ops = String::new();
    (0..subscriptions).for_each(|sid| write!(ops, "SUB a.{sid} {sid}\r\n").expect("room"));
    let flood =
        tokio::spawn(async move { writer.write_all(ops.as_bytes()).await.map(|()| writer) });
    let mut other = RawClient::with(&addr, "SUB b 1\r\n").await;
    assert_eq!(other.exchange(&publish("b", "x")).await, "MSG b 1 1\r\nx\r\n");
    let mut lines = BufReader::new(reader).lines();
    for _ in limits.max_subscriptions..subscriptions {
        let line = soon(lines.next_line()).await.expect("the conn is open");
        assert_eq!(line.as_deref(), Some(TOO_MANY.trim_end()));
    }
    let _writer = flood.await.expect("no panic").expect("all is read");
    assert_eq!(test.broker.conns()[0].subscriptions, limits.max_subscriptions);
}

#[tokio::test(flavor = "multi_thread")]
async fn each_of_many_open_requests_may_have_a_subscription() {
    const REQUESTS: usize = 70_000;
    let (_test, addr) = start(any_topic(Limits::default()), "").await;
    let mut client = RawClient::with(&addr, "").await;
    for first in (0..REQUESTS).step_by(1_000) {
        let ops = (first..first + 1_000).map(|sid| format!("SUB _INBOX.{sid} {sid}\r\n"));
        assert_eq!(client.exchange(&ops.collect::<String>()).await, "");
    }
    let reply = client.exchange(&publish("_INBOX.69999", "x")).await;
    assert_eq!(reply, "MSG _INBOX.69999 69999 1\r\nx\r\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn subscriptions_count_for_the_memory_by_their_levels() {
    let (test, addr) = start(any_topic(Limits { memory: 1 << 20, ..Limits::default() }), "").await;
    let levels = ["a"; 99].join(".");
    let ops: String = (0..100).map(|sid| format!("SUB {sid}.{levels}.* {sid}\r\n")).collect();
    let mut greedy = RawClient::with(&addr, "").await;
    let refused = greedy.exchange(&ops).await.matches(TOO_MANY).count();
    assert!((50..90).contains(&refused), "{refused}");
    drop(greedy);
    until(|| test.broker.stats().conns == 0).await;
    assert_eq!(
        RawClient::with(&addr, "").await.exchange(&ops).await.matches(TOO_MANY).count(),
        refused
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn subscriptions_of_many_conns_leave_memory_for_topics_and_new_clients() {
    let (_test, addr) = start(any_topic(Limits { memory: 4 << 20, ..Limits::default() }), "").await;
    let ops: String = (0..1_000).map(|sid| format!("SUB a.{sid} {sid}\r\n")).collect();
    let (mut greedy, mut refused) = (Vec::new(), 0);
    for _ in 0..5 {
        let mut client = RawClient::with(&addr, "").await;
        refused += client.exchange(&ops).await.matches(TOO_MANY).count();
        greedy.push(client);
    }
    assert!(2_000 < refused, "{refused}");
    let mut other = RawClient::with(&addr, "SUB b.* 1\r\n").await;
    assert_eq!(other.exchange(&publish("b.c", "x")).await, "MSG b.c 1 1\r\nx\r\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_that_is_too_long_for_its_topic_ends_the_conn() {
    let topic = |max_message_size| TopicConfig { max_message_size, ..TopicConfig::default() };
    let (_test, addr) = start(config([("short", topic(2)), ("long", topic(9))]), "").await;
    let mut client = RawClient::with(&addr, &publish("long", "abc")).await;
    assert!(client.info.contains("\"max_payload\":9"), "{}", client.info);
    client.send(&publish("short", "abc")).await;
    assert_eq!(client.rest().await, "-ERR 'Maximum Payload Violation'\r\n");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_answers_no_pings_is_cut() {
    let (test, addr) = start(any_topic(Limits::default()), "?ping_interval=50ms").await;
    let mut client = RawClient::open(&addr).await;
    client.send(CONNECT).await;
    assert_eq!(client.rest().await, "PING\r\nPING\r\n-ERR 'Stale Connection'\r\n");
    until(|| test.broker.stats().cut.contains_key(&CutReason::Idle)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_publisher_that_leaves_while_a_queue_blocks_is_removed() {
    let (routing, policy) = (Routing::Queue, OverflowPolicy::Block);
    let full = TopicConfig { routing, policy, max_messages: 1, ..TopicConfig::default() };
    let (test, addr) = start(config([("a", full)]), "?ping_interval=200ms").await;
    let mut client = RawClient::open(&addr).await;
    client.send(&format!("{CONNECT}{}", publish("a", "x").repeat(2))).await;
    let stats = || test.broker.stats().topics.into_values().next().expect("the queue");
    until(|| stats().parked.messages == 1).await;
    drop(client);
    until(|| test.broker.stats().conns == 0).await;
    assert_eq!((stats().queued.messages, stats().dropped.abandoned), (1, 1));
}

#[tokio::test(flavor = "multi_thread")]
async fn conns_of_both_protocols_count_for_the_limit() {
    let (test, addr) = start(any_topic(Limits { max_conns: 2, ..Limits::default() }), "").await;
    let _both = (test.client().await, RawClient::with(&addr, "").await);
    let refused = RawClient::open(&addr).await.rest().await;
    assert_eq!(refused, "-ERR 'maximum connections exceeded'\r\n");
    assert_eq!(test.broker.stats().refused, 1);
}
