//! Tests of stopping a broker.

use std::{collections::BTreeSet, time::Duration};

use rumormill_broker::{
    ListenError, Routing, ServeError, StopReport, TopicConfig, UndeliveredState,
    wire::{BrokerFrame, ClientFrame, EndReason, RefusedWhy, Subscribe},
};
use rumormill_transport_api::{Batch, Writer};
use tokio::{runtime::Handle, task::JoinSet, time::Instant};

use super::raw_client::{RawClient, TestBroker, WAIT, publish, subscribe, topics, with};

const DEADLINE: Duration = Duration::from_secs(8);

#[tokio::test(start_paused = true)]
async fn a_stop_ends_all_subscriptions_and_conns() {
    let server = TestBroker::new(topics(&["t"])).await;
    let (mut peer, mut publisher) = (server.peer().await, server.peer().await);
    peer.subscribe("t").await;
    let (broker, since) = (server.broker.clone(), Instant::now());
    let stopped = tokio::spawn(async move { broker.stop(DEADLINE).await });
    let ended = BrokerFrame::Ended { topic: "t", reason: EndReason::Stopping };
    peer.recv(|frame| assert_eq!(frame, ended)).await;
    peer.expect_end().await;
    publisher.expect_end().await;
    drop((peer, publisher));
    assert_eq!(WAIT.soon(stopped).await.expect("no panic"), StopReport::default());
    assert!(since.elapsed() < Duration::from_secs(1));
    let anywhere = "mem://x:0".parse().expect("an address");
    assert!(matches!(server.broker.listen(&anywhere).await, Err(ListenError::Stopped)));
    let (_peer, conn) = RawClient::pair(&server).await;
    assert_eq!(server.broker.serve(conn), Err(ServeError::Stopped));
    assert!(server.broker.reload(topics(&["t"])).is_err());
    assert!(server.broker.addresses().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_stop_delivers_what_is_queued_and_takes_no_more() {
    let server = TestBroker::new(topics(&["t"])).await;
    let (mut publisher, mut subscriber) = (server.peer().await, server.peer().await);
    subscriber
        .send(ClientFrame::Subscribe(Subscribe { topic: "t", window: 1, resume: None }))
        .await;
    subscriber.next_frame().await.expect("subscribed");
    for receipt in 0..10 {
        publisher.publish("t", Some(receipt), &["m"]).await;
        publisher.recv_receipt().await;
    }
    let broker = server.broker.clone();
    let stopped = tokio::spawn(async move { broker.stop(DEADLINE).await });
    assert_eq!(subscriber.recv_messages(5).await.len(), 5);
    publisher.publish("t", Some(11), &["late"]).await;
    assert_eq!(publisher.recv_refusal().await, RefusedWhy::Stopping);
    assert_eq!(subscriber.recv_messages(5).await.len(), 5);
    let ended = BrokerFrame::Ended { topic: "t", reason: EndReason::Stopping };
    subscriber.recv(|frame| assert_eq!(frame, ended)).await;
    drop((subscriber, publisher));
    assert_eq!(WAIT.soon(stopped).await.expect("no panic"), StopReport::default());
}

#[tokio::test(start_paused = true)]
async fn a_stop_reports_what_it_could_not_deliver() {
    let queue = TopicConfig { routing: Routing::Queue, ..TopicConfig::default() };
    let server = TestBroker::new(with([("t", TopicConfig::default()), ("queue", queue)])).await;
    let (mut publisher, mut stalled) = (server.peer().await, server.peer().await);
    stalled.subscribe("t").await;
    publisher.publish("t", Some(1), &["a", "b"]).await;
    publisher.recv_receipt().await;
    publisher.publish("queue", Some(2), &["c"]).await;
    publisher.recv_receipt().await;
    let label = server.broker.conns()[1].label.clone();
    let since = Instant::now();
    let report = server.broker.stop(DEADLINE).await;
    assert!(since.elapsed() <= DEADLINE);
    let left: Vec<_> = report.left.iter().map(|it| (&it.left, it.conn.as_ref())).collect();
    let [(held, None), (sent, Some(conn))] = left[..] else { panic!("{left:?}") };
    assert_eq!((held.topic.as_str(), held.from, held.to), ("queue", 1, 1));
    assert_eq!((sent.from, sent.to, sent.messages), (1, 2, 2));
    assert_eq!(
        (held.state, sent.state, conn),
        (UndeliveredState::Held, UndeliveredState::Unconfirmed, &label)
    );
    assert_eq!(report.aborted, 2);
}

#[tokio::test(start_paused = true)]
async fn a_handshake_during_a_stop_is_refused() {
    let server = TestBroker::new(topics(&["t"])).await;
    let (mut late, mut stalled) = (server.dial().await, server.peer().await);
    stalled.subscribe("t").await;
    stalled.publish("t", None, &["m"]).await;
    WAIT.until(|| server.broker.stats().topics["t"].published.messages == 1).await;
    let broker = server.broker.clone();
    let stopped = tokio::spawn(async move { broker.stop(DEADLINE).await });
    assert_eq!(late.recv_refusal().await, RefusedWhy::Stopping);
    late.expect_end().await;
    drop((late, stalled));
    WAIT.soon(stopped).await.expect("no panic");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_broker_that_is_dropped_leaves_no_task() {
    let before = Handle::current().metrics().num_alive_tasks();
    for scheme in [
        "mem",
        "tcp",
        #[cfg(unix)]
        "unix",
    ] {
        let server = TestBroker::on(scheme, topics(&["t"])).await;
        let (mut one, mut other, silent) =
            (server.peer().await, server.peer().await, server.dial().await);
        one.subscribe("t").await;
        other.send(subscribe("t")).await;
        other.publish("t", None, &["m"]).await;
        let clone = server.broker.clone();
        drop(clone);
        one.recv_messages(1).await;
        drop(server);
        while one.next_frame().await.is_some() {}
        while other.next_frame().await.is_some() {}
        drop(silent);
    }
    WAIT.until(|| Handle::current().metrics().num_alive_tasks() <= before).await;
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_stop_can_be_resumed() {
    let server = TestBroker::new(topics(&["t"])).await;
    let mut peer = server.peer().await;
    peer.subscribe("t").await;
    peer.publish("t", None, &["m"]).await;
    WAIT.until(|| server.broker.stats().topics["t"].published.messages == 1).await;
    let brief = tokio::time::timeout(Duration::from_millis(1), server.broker.stop(DEADLINE));
    assert!(brief.await.is_err());
    assert_eq!(peer.recv_messages(1).await, [(1, "m".into())]);
    let broker = server.broker.clone();
    let stopped = tokio::spawn(async move { broker.stop(DEADLINE).await });
    peer.recv(|frame| assert!(matches!(frame, BrokerFrame::Ended { .. }), "{frame:?}")).await;
    drop(peer);
    assert_eq!(WAIT.soon(stopped).await.expect("no panic"), StopReport::default());
}

/// Reads until the end. Returns the numbers of the messages. Acks them if `confirms` is true.
async fn read_to_end(mut peer: RawClient, acks: bool) -> BTreeSet<u64> {
    let mut seen = BTreeSet::new();
    while let Some(frame) = peer.next_frame().await {
        if let BrokerFrame::Deliver(deliver) = BrokerFrame::decode(&frame).expect("an answer") {
            let after = deliver.first + u64::from(deliver.block.count());
            seen.extend(deliver.first..after);
            if acks {
                let mut seen =
                    Batch::from_iter([
                        ClientFrame::Seen { topic: "t", through: after - 1 }.encode()
                    ]);
                // The broker may have closed the conn.
                drop(WAIT.soon(peer.writer.send(&mut seen)).await);
            }
        }
    }
    seen
}

/// Publishes until the broker refuses. Returns the numbers of the acknowledged messages.
async fn publish_to_end(mut peer: RawClient) -> BTreeSet<u64> {
    let mut acknowledged = BTreeSet::new();
    for receipt in 0.. {
        let mut publish = Batch::from_iter([publish("t", Some(receipt), &["a", "b"]).encode()]);
        if WAIT.soon(peer.writer.send(&mut publish)).await.is_err() {
            break;
        }
        let Some(frame) = peer.next_frame().await else { break };
        match BrokerFrame::decode(&frame).expect("an answer") {
            BrokerFrame::Receipt { first, count, .. } => {
                acknowledged.extend(first..first + u64::from(count));
            }
            BrokerFrame::Refused { why: RefusedWhy::Stopping, .. } => break,
            BrokerFrame::Credit { .. } => (),
            frame => panic!("{frame:?}"),
        }
    }
    acknowledged
}

async fn acknowledged_messages_are_delivered_or_reported(scheme: &str) {
    let server = TestBroker::on(scheme, topics(&["t"])).await;
    let (mut good, mut bad) = (server.peer().await, server.peer().await);
    good.subscribe("t").await;
    bad.send(ClientFrame::Subscribe(Subscribe { topic: "t", window: 1_000, resume: None })).await;
    bad.next_frame().await.expect("subscribed");
    let label = server.broker.conns()[1].label.clone();
    let good = tokio::spawn(read_to_end(good, true));
    let bad = tokio::spawn(read_to_end(bad, false));
    let mut publishers = JoinSet::new();
    for _ in 0..3 {
        publishers.spawn(publish_to_end(server.peer().await));
    }
    let published = || server.broker.stats().topics["t"].published.messages;
    WAIT.until(|| 1_000 < published()).await;
    let report = server.broker.stop(Duration::from_secs(1)).await;
    let acknowledged: BTreeSet<_> =
        WAIT.soon(publishers.join_all()).await.into_iter().flatten().collect();
    let (good, mut bad) =
        (WAIT.soon(good).await.expect("no panic"), WAIT.soon(bad).await.expect("no panic"));
    assert!(1_000 < acknowledged.len() && good.is_superset(&acknowledged));
    assert!(!bad.is_superset(&acknowledged));
    for it in report.left {
        assert_eq!(it.conn.as_ref(), Some(&label));
        bad.extend(it.left.from..=it.left.to);
    }
    assert!(bad.is_superset(&acknowledged));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_messages_are_delivered_or_reported_over_memory() {
    acknowledged_messages_are_delivered_or_reported("mem").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_messages_are_delivered_or_reported_over_tcp() {
    acknowledged_messages_are_delivered_or_reported("tcp").await;
}

#[tokio::test(start_paused = true)]
async fn messages_of_a_conn_that_is_being_closed_are_counted() {
    let server = TestBroker::new(topics(&["t"])).await;
    let mut publisher = server.peer().await;
    let broker = server.broker.clone();
    let _stopped = tokio::spawn(async move { broker.stop(DEADLINE).await });
    publisher.expect_end().await;
    publisher.publish("t", None, &["late", "later"]).await;
    WAIT.until(|| server.broker.discarded().while_closing == 2).await;
}
