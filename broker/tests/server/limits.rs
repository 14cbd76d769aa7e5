//! Tests of the limits for a client, and that other clients do not notice when it exceeds them.

use std::time::Duration;

use rumormill_broker::{
    CutReason, OverflowPolicy, Routing, TopicConfig,
    wire::{AckKind, BrokerFrame, ClientFrame, EndReason, RefusedWhy, Subscribe},
};
use rumormill_transport_api::{Batch, Reader, Writer};
use tokio::time::Instant;

use super::raw_client::{RawClient, TestBroker, WAIT, publish, subscribe, topics, with};

#[tokio::test(start_paused = true)]
async fn subscriptions_of_a_conn_are_bounded() {
    let names: Vec<_> = (0..10_000).map(|at| format!("t{at}")).collect();
    let names: Vec<_> = names.iter().map(String::as_str).collect();
    let mut config = topics(&names);
    config.limits.max_subscriptions = 1_000;
    let server = TestBroker::new(config).await;
    let (mut peer, mut other) = (server.peer().await, server.peer().await);
    let (mut accepted, mut refused) = (0, 0);
    for some in names.chunks(100) {
        peer.send_frames(some.iter().map(|name| subscribe(name).encode())).await;
        for name in some {
            peer.recv(|frame| match frame {
                BrokerFrame::Subscribed(subscribed) if subscribed.topic == *name => accepted += 1,
                BrokerFrame::Refused { why: RefusedWhy::TooManySubscriptions, topic, .. }
                    if topic == *name =>
                {
                    refused += 1;
                }
                frame => panic!("{frame:?}"),
            })
            .await;
        }
    }
    assert_eq!((accepted, refused), (1_000, 9_000));
    assert_eq!(server.broker.conns()[0].subscriptions, 1_000);
    // Room for another subscription.
    peer.send(ClientFrame::Unsubscribe { topic: "t0" }).await;
    peer.recv(|frame| assert!(matches!(frame, BrokerFrame::Ended { .. }), "{frame:?}")).await;
    peer.subscribe("t9999").await;
    other.publish("t9999", None, &["m"]).await;
    assert_eq!(peer.recv_messages(1).await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn frequent_subscribes_and_unsubscribes_disturb_no_other_client() {
    let server = TestBroker::new(topics(&["t"])).await;
    let (mut storm, mut publisher, mut subscriber) =
        (server.peer().await, server.peer().await, server.peer().await);
    subscriber.subscribe("t").await;
    let round = [subscribe("t").encode(), ClientFrame::Unsubscribe { topic: "t" }.encode()];
    for at in 1..=200 {
        storm.send_frames(round.iter().cycle().take(20).cloned()).await;
        publisher.publish("t", None, &["m"]).await;
        assert_eq!(subscriber.recv_messages(1).await, [(at, "m".into())]);
    }
    let (mut subscribed, mut ended, mut is_in) = (0, 0, false);
    while ended < 2_000 {
        storm
            .recv(|frame| match frame {
                BrokerFrame::Subscribed(_) => {
                    subscribed += 1;
                    assert!(!std::mem::replace(&mut is_in, true));
                }
                BrokerFrame::Ended { .. } => {
                    ended += 1;
                    assert!(std::mem::replace(&mut is_in, false));
                }
                // Only while it is subscribed.
                BrokerFrame::Deliver(_) => assert!(is_in),
                frame => panic!("{frame:?}"),
            })
            .await;
    }
    assert_eq!(subscribed, 2_000);
    assert_eq!(server.broker.stats().topics["t"].subscribers, 1);
}

#[tokio::test(start_paused = true)]
async fn conns_beyond_max_conns_are_refused() {
    let mut config = topics(&["t"]);
    config.limits.max_conns = 2;
    let server = TestBroker::new(config).await;
    let (mut first, second) = (server.peer().await, server.peer().await);
    let mut third = server.dial().await;
    assert_eq!(third.recv_refusal().await, RefusedWhy::TooManyConns);
    third.expect_end().await;
    first.ping().await;
    drop(second);
    WAIT.until(|| server.broker.stats().conns == 1).await;
    server.peer().await.ping().await;
    assert_eq!(server.broker.stats().refused, 1);
}

#[tokio::test(start_paused = true)]
async fn silent_conns_give_way_to_clients() {
    let mut config = topics(&["t"]);
    config.limits.max_conns = 3;
    let server = TestBroker::new(config).await;
    let mut established = server.peer().await;
    let _silent = (server.dial().await, server.dial().await);
    WAIT.until(|| server.broker.stats().conns == 3).await;
    assert_eq!(server.dial().await.recv_refusal().await, RefusedWhy::TooManyConns);
    tokio::time::advance(Duration::from_secs(1)).await;
    let mut clients = (server.peer().await, server.peer().await);
    assert_eq!(server.dial().await.recv_refusal().await, RefusedWhy::TooManyConns);
    for client in [&mut established, &mut clients.0, &mut clients.1] {
        client.ping().await;
    }
    WAIT.until(|| server.broker.stats().cut[&CutReason::Handshake] == 2).await;
    assert_eq!(server.broker.stats().conns, 3);
}

#[tokio::test(start_paused = true)]
async fn refused_conns_get_the_reason_however_many_are_silent() {
    let mut config = topics(&["t"]);
    config.limits.max_conns = 1;
    let server = TestBroker::new(config).await;
    let _only = server.peer().await;
    let mut silent = Vec::new();
    for _ in 0..1_000 {
        silent.push(server.dial().await);
        tokio::task::yield_now().await;
    }
    let mut last = server.dial().await;
    assert_eq!(last.recv_refusal().await, RefusedWhy::TooManyConns);
    assert_eq!(server.broker.stats().refused, 1_001);
}

#[tokio::test(start_paused = true)]
async fn the_stats_of_a_conn_count_the_messages_that_wait_for_it() {
    let queue = TopicConfig { routing: Routing::Queue, ..TopicConfig::default() };
    let server = TestBroker::new(with([("t", TopicConfig::default()), ("q", queue)])).await;
    let (mut slow, mut publisher) = (server.peer().await, server.peer().await);
    slow.subscribe("t").await;
    let text = "x".repeat(100_000);
    for receipt in 0..30 {
        publisher.publish("t", Some(receipt), &[&text]).await;
        publisher.recv_receipt().await;
    }
    let waiting = || server.broker.conns()[0].waiting as u64;
    // At most the window, 1 MiB, has left the topic.
    let queued = server.broker.stats().topics["t"].queued.bytes;
    assert_eq!((waiting(), 1_900_000 < queued), (queued, true), "{queued}");
    slow.recv_messages(30).await;
    assert_eq!(waiting(), 0);

    // Messages of a queue count until they are acked, with 4 bytes more for each.
    slow.subscribe("q").await;
    publisher.publish("q", Some(99), &["four"]).await;
    publisher.recv_receipt().await;
    slow.recv(|frame| assert!(matches!(frame, BrokerFrame::Deliver(_)), "{frame:?}")).await;
    assert_eq!(waiting(), 8);
    let (topic, runs) = ("q", vec![(1, 1)]);
    slow.send(ClientFrame::Settle { topic, verdict: AckKind::Done, runs }).await;
    slow.ping().await;
    assert_eq!(waiting(), 0);
}

#[tokio::test(start_paused = true)]
async fn idle_conns_are_closed_unless_they_ping() {
    let server = TestBroker::new(topics(&["t"])).await;
    let (mut silent, mut alive) = (server.peer().await, server.peer().await);
    let since = Instant::now();
    for _ in 0..8 {
        tokio::time::advance(Duration::from_secs(10)).await;
        alive.ping().await;
    }
    silent.expect_end().await;
    assert_eq!((server.broker.stats().cut[&CutReason::Idle], server.broker.conns().len()), (1, 1));
    let age = server.broker.conns()[0].age;
    assert!(since.elapsed() <= age && server.broker.conns()[0].silent < Duration::from_secs(1));
}

/// Returns a subscriber that never reads again, after more was published than its transport holds.
async fn stall(server: &TestBroker) -> RawClient {
    let mut stalled = server.peer().await;
    stalled.subscribe("t").await;
    let (mut publisher, long) = (server.peer().await, "x".repeat(60_000));
    for _ in 0..40 {
        publisher.publish("t", None, &[&long]).await;
    }
    publisher.send(ClientFrame::Ping { token: 1 }).await;
    while !publisher.recv(|frame| matches!(frame, BrokerFrame::Pong { .. })).await {}
    stalled
}

#[tokio::test(start_paused = true)]
async fn a_client_that_never_reads_is_closed_even_if_it_pings() {
    let server = TestBroker::new(topics(&["t"])).await;
    let mut stalled = stall(&server).await;
    let since = Instant::now();
    while server.broker.stats().topics["t"].subscribers == 1 {
        assert!(since.elapsed() < Duration::from_secs(60));
        tokio::time::advance(Duration::from_secs(5)).await;
        // The conn may be closed.
        let mut ping = Batch::from_iter([ClientFrame::Ping { token: 1 }.encode()]);
        drop(WAIT.soon(stalled.writer.send(&mut ping)).await);
    }
    assert_eq!(server.broker.stats().cut[&CutReason::Stuck], 1);
}

#[tokio::test(start_paused = true)]
async fn a_client_that_reads_no_replies_is_not_read_either() {
    let mut config = topics(&["t"]);
    config.limits.channel_capacity = 16;
    let server = TestBroker::new(config).await;
    let (RawClient { mut reader, mut writer, .. }, mut other) =
        (server.peer().await, server.peer().await);
    // More frames than the transport holds.
    let asking = tokio::spawn(async move {
        for token in 0..100_000 {
            let mut ping = Batch::from_iter([ClientFrame::Ping { token }.encode()]);
            writer.send(&mut ping).await.expect("the broker takes it");
        }
        writer
    });
    for _ in 0..100 {
        other.ping().await;
    }
    let waiting = server.broker.conns()[0].waiting;
    assert!((16 * 9..100 * 9).contains(&waiting), "{waiting}");
    assert!(!asking.is_finished(), "it is not read");
    // When it reads its replies, the broker goes on. Nothing was lost.
    let mut pongs = Vec::new();
    while pongs.len() < 100_000 {
        WAIT.soon(reader.recv(&mut pongs)).await.expect("answers");
    }
    let wanted = (0..).map(|token| BrokerFrame::Pong { token }.encode());
    assert!(pongs.into_iter().zip(wanted).all(|(pong, wanted)| pong == wanted));
    WAIT.soon(asking).await.expect("no panic");
}

#[tokio::test(start_paused = true)]
async fn messages_that_are_too_long_are_refused() {
    let topic = TopicConfig { max_message_size: 10, ..TopicConfig::default() };
    let server = TestBroker::new(with([("t", topic)])).await;
    let mut peer = server.peer().await;
    peer.subscribe("t").await;
    peer.publish("t", Some(1), &["short", "eleven long"]).await;
    peer.recv(|frame| match frame {
        BrokerFrame::Refused { why, receipt, messages, .. } => {
            assert_eq!((why, receipt, messages), (RefusedWhy::TooLarge, Some(1), 2));
        }
        frame => panic!("{frame:?}"),
    })
    .await;
    peer.publish("t", Some(2), &["ten chars."]).await;
    assert_eq!(peer.recv_receipt().await, 1);
}

#[tokio::test(start_paused = true)]
async fn a_subscription_is_refused_if_its_transport_takes_too_short_frames() {
    let server = TestBroker::new(topics(&["t"])).await;
    let at = "mem://short:0?max_message=1000".parse().expect("an address");
    let short = TestBroker { addr: server.broker.listen(&at).await.expect("listening"), ..server };
    let mut peer = short.peer().await;
    peer.send(subscribe("t")).await;
    assert_eq!(peer.recv_refusal().await, RefusedWhy::TooLarge);
}

#[tokio::test(start_paused = true)]
async fn a_subscriber_that_blocks_publishers_is_disconnected() {
    let topic =
        TopicConfig { max_messages: 2, policy: OverflowPolicy::Block, ..TopicConfig::default() };
    let server = TestBroker::new(with([("t", topic)])).await;
    let mut publisher = server.peer().await;
    let mut stalled = server.peer().await;
    // It gets one message at a time, and sends no acks.
    stalled.send(ClientFrame::Subscribe(Subscribe { topic: "t", window: 1, resume: None })).await;
    stalled.next_frame().await.expect("subscribed");
    for receipt in 1..=4 {
        publisher.send(publish("t", Some(receipt), &["m"])).await;
    }
    for first in 1..=3 {
        assert_eq!(publisher.recv_receipt().await, first);
    }
    let since = Instant::now();
    assert_eq!(publisher.recv_receipt().await, 4);
    assert!(Duration::from_secs(4) < since.elapsed() && since.elapsed() < Duration::from_secs(6));
    stalled.recv(|frame| assert!(matches!(frame, BrokerFrame::Deliver(_)), "{frame:?}")).await;
    stalled
        .recv(|frame| {
            let reason = EndReason::Blocking;
            assert_eq!(frame, BrokerFrame::Ended { topic: "t", reason });
        })
        .await;
    stalled.expect_end().await;
    drop(stalled);
    WAIT.until(|| server.broker.stats().conns == 1).await;
    assert_eq!(server.broker.stats().cut[&CutReason::Lagging], 1);
}

#[tokio::test(start_paused = true)]
async fn credit_is_granted_for_refused_frames() {
    let mut config = topics(&["t"]);
    config.limits.publish_window = 1_000;
    config.topics.get_mut("t").expect("it is there").max_message_size = 1_000;
    let server = TestBroker::new(config).await;
    let mut peer = server.peer().await;
    peer.subscribe("t").await;
    let messages = vec!["x"; 1_000];
    peer.publish("t", Some(1), &messages).await;
    peer.recv(|frame| assert!(matches!(frame, BrokerFrame::Credit { .. }), "{frame:?}")).await;
    assert_eq!(peer.recv_refusal().await, RefusedWhy::TooLarge);
    peer.publish("t", None, &[&"x".repeat(1_000)]).await;
    while !peer.recv(|frame| matches!(frame, BrokerFrame::Deliver(_))).await {}
}

#[tokio::test(start_paused = true)]
async fn blocks_are_split_for_a_transport_that_takes_short_frames() {
    let topic = TopicConfig { max_message_size: 500, ..TopicConfig::default() };
    let server = TestBroker::new(with([("t", topic)])).await;
    let mut publisher = server.peer().await;
    let at = "mem://short:0?max_message=1000".parse().expect("an address");
    let short = TestBroker { addr: server.broker.listen(&at).await.expect("listening"), ..server };
    let mut subscriber = short.peer().await;
    subscriber.subscribe("t").await;
    let texts: Vec<_> = (0..100).map(|at| "x".repeat(at * 5)).collect();
    let messages: Vec<_> = texts.iter().map(String::as_str).collect();
    publisher.publish("t", None, &messages).await;
    let seen = subscriber.recv_messages(100).await;
    assert!(seen.iter().map(|(seq, _)| *seq).eq(1..=100));
    assert!(seen.iter().map(|(_, text)| text).eq(&texts));
}

#[tokio::test(start_paused = true)]
async fn a_write_waits_for_its_batch_up_to_the_flush_interval() {
    let mut config = topics(&["t"]);
    (config.limits.flush_interval, config.limits.batch_size) = (Duration::from_millis(500), 4);
    let server = TestBroker::new(config).await;
    let (mut publisher, mut subscriber) = (server.peer().await, server.peer().await);
    subscriber.subscribe("t").await;
    let since = Instant::now();
    publisher.publish("t", None, &["m"]).await;
    subscriber.recv_messages(1).await;
    let took = since.elapsed();
    assert!(Duration::from_millis(500) <= took && took < Duration::from_millis(600), "{took:?}");
    // A full batch is written at once.
    let since = Instant::now();
    for _ in 0..4 {
        publisher.publish("t", None, &["m"]).await;
    }
    assert_eq!(subscriber.recv_messages(4).await.len(), 4);
    assert!(since.elapsed() < Duration::from_millis(100), "{:?}", since.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_client_that_never_reads_delays_no_other_subscriber() {
    let topic = TopicConfig { max_messages: 10, ..TopicConfig::default() };
    let server = TestBroker::new(with([("t", topic)])).await;
    let (mut publisher, mut alive) = (server.peer().await, server.peer().await);
    let _stalled = stall(&server).await;
    let next = alive.subscribe("t").await;
    for at in next..next + 100 {
        publisher.publish("t", None, &[&"x".repeat(60_000)]).await;
        assert_eq!(alive.recv_messages(1).await[0].0, at);
    }
    assert!(0 < server.broker.stats().topics["t"].dropped.oldest);
}

/// Returns a subscriber that gets one message and acks none.
async fn slow_subscriber(server: &TestBroker) -> RawClient {
    let mut peer = server.peer().await;
    peer.send(ClientFrame::Subscribe(Subscribe { topic: "t", window: 1, resume: None })).await;
    peer.next_frame().await.expect("subscribed");
    peer
}

#[tokio::test(start_paused = true)]
async fn a_slow_subscriber_is_disconnected_by_policy() {
    let topic = TopicConfig {
        max_messages: 5,
        policy: OverflowPolicy::Disconnect,
        ..TopicConfig::default()
    };
    let server = TestBroker::new(with([("t", topic)])).await;
    let (mut publisher, mut alive) = (server.peer().await, server.peer().await);
    let mut lagging = slow_subscriber(&server).await;
    alive.subscribe("t").await;
    for at in 1..=20 {
        publisher.publish("t", Some(at), &["m"]).await;
        assert_eq!(publisher.recv_receipt().await, at);
        assert_eq!(alive.recv_messages(1).await, [(at, "m".into())]);
    }
    lagging.recv(|frame| assert!(matches!(frame, BrokerFrame::Deliver(_)), "{frame:?}")).await;
    let ended = BrokerFrame::Ended { topic: "t", reason: EndReason::Lagging };
    lagging.recv(|frame| assert_eq!(frame, ended)).await;
    lagging.expect_end().await;
}

#[tokio::test(start_paused = true)]
async fn memory_for_messages_is_bounded_and_given_back() {
    let mut config = topics(&["t"]);
    config.limits.memory = 2 << 20;
    let server = TestBroker::new(config).await;
    let (mut publisher, lagging) = (server.peer().await, slow_subscriber(&server).await);
    let (long, mut taken, mut refused) = ("x".repeat(100_000), 0, 0);
    for receipt in 0..40 {
        publisher.publish("t", Some(receipt), &[&long]).await;
        let mut is_answered = false;
        while !is_answered {
            publisher
                .recv(|frame| match frame {
                    BrokerFrame::Receipt { .. } => (is_answered, taken) = (true, taken + 1),
                    BrokerFrame::Refused { why: RefusedWhy::Memory, messages: 1, .. } => {
                        (is_answered, refused) = (true, refused + 1);
                    }
                    BrokerFrame::Credit { .. } => (),
                    frame => panic!("{frame:?}"),
                })
                .await;
        }
        assert!(server.broker.stats().memory_used <= 2 << 20);
    }
    assert_eq!((taken, refused), (20, 20));
    drop(lagging);
    WAIT.until(|| server.broker.stats().memory_used == 0).await;
    publisher.publish("t", Some(40), &[&long]).await;
    publisher.recv_receipt().await;
}

#[tokio::test(start_paused = true)]
async fn parked_messages_are_delivered_after_their_publisher_closed() {
    let topic =
        TopicConfig { max_messages: 2, policy: OverflowPolicy::Block, ..TopicConfig::default() };
    let server = TestBroker::new(with([("t", topic)])).await;
    let (mut publisher, mut slow) = (server.peer().await, slow_subscriber(&server).await);
    // Its own subscription would block the messages that it has published.
    publisher.subscribe("t").await;
    for _ in 0..20 {
        publisher.publish("t", None, &["m"]).await;
    }
    WAIT.soon(publisher.writer.close()).await.expect("closed");
    assert!(slow.recv_messages(20).await.iter().map(|(seq, _)| *seq).eq(1..=20));
    while publisher.next_frame().await.is_some() {}
    drop(publisher);
    WAIT.until(|| server.broker.stats().conns == 1).await;
    assert_eq!(server.broker.stats().closed, 1);
}
