//! Tests of routing, over each transport.

use std::time::Duration;

use rumormill_broker::{
    ListenError, Routing, TopicConfig, TopicName,
    wire::{AckKind, BrokerFrame, ClientFrame, Hello},
};

use super::raw_client::{RawClient, TestBroker, WAIT, block, topics, with};

async fn every_subscriber_gets_every_message(scheme: &str) {
    let server = TestBroker::on(scheme, topics(&["t", "u"])).await;
    let (mut publisher, mut one, mut other) =
        (server.peer().await, server.peer().await, server.peer().await);
    one.subscribe("t").await;
    one.subscribe("u").await;
    other.subscribe("t").await;
    for at in 0..50 {
        publisher.publish("t", Some(at), &["a", "b"]).await;
        assert_eq!(publisher.recv_receipt().await, 2 * at + 1);
        let wanted = [(2 * at + 1, "a".into()), (2 * at + 2, "b".into())];
        assert_eq!(one.recv_messages(2).await, wanted);
        assert_eq!(other.recv_messages(2).await, wanted);
    }
    publisher.publish("u", None, &["c"]).await;
    assert_eq!(one.recv_messages(1).await, [(1, "c".into())]);
    drop(other);
    WAIT.until(|| server.broker.stats().topics["t"].subscribers == 1).await;
    let stats = server.broker.stats();
    assert_eq!((stats.topics["t"].published.messages, stats.conns), (100, 2));
    assert!(0 < stats.routing.count());
    drop((publisher, one));
    WAIT.until(|| server.broker.stats().memory_used == 0).await;
}

#[tokio::test]
async fn every_subscriber_gets_every_message_over_memory() {
    every_subscriber_gets_every_message("mem").await;
}

#[tokio::test]
async fn every_subscriber_gets_every_message_over_tcp() {
    every_subscriber_gets_every_message("tcp").await;
}

#[cfg(unix)]
#[tokio::test]
async fn every_subscriber_gets_every_message_over_unix_sockets() {
    every_subscriber_gets_every_message("unix").await;
}

#[tokio::test(start_paused = true)]
async fn a_broker_listens_to_streams_only_and_at_several_places() {
    let server = TestBroker::new(topics(&["t"])).await;
    let more = server.broker.listen(&"mem://more:0".parse().expect("an address")).await;
    let more = more.expect("listening");
    assert_eq!(server.broker.addresses(), [server.addr.clone(), more.clone()]);
    let there = TestBroker { addr: more, ..server };
    there.peer().await.ping().await;
    let unknown = there.broker.listen(&"quik://x:1".parse().expect("an address")).await;
    assert!(matches!(unknown, Err(ListenError::Registry(_))), "{unknown:?}");
}

/// Receives a message of a queue. Returns its number, and how often it was delivered before.
async fn take(peer: &mut RawClient) -> (u64, u8) {
    peer.recv(|frame| match frame {
        BrokerFrame::Deliver(deliver) => (deliver.first, deliver.redelivered),
        frame => panic!("{frame:?} instead of a message"),
    })
    .await
}

#[tokio::test(start_paused = true)]
async fn messages_beyond_max_deliveries_reach_the_dead_letter_topic() {
    let dead_letter: TopicName = "dead".parse().expect("a name");
    let queue = TopicConfig {
        routing: Routing::Queue,
        max_deliveries: 2,
        ack_timeout: Duration::from_secs(1),
        dead_letter: Some(dead_letter),
        ..TopicConfig::default()
    };
    let server = TestBroker::new(with([("queue", queue), ("dead", TopicConfig::default())])).await;
    let (mut consumer, mut watcher) = (server.peer().await, server.peer().await);
    consumer.subscribe("queue").await;
    watcher.subscribe("dead").await;
    watcher.publish("queue", None, &["bad"]).await;
    assert_eq!(take(&mut consumer).await, (1, 0));
    let runs = vec![(1, 1)];
    consumer.send(ClientFrame::Settle { topic: "queue", verdict: AckKind::GiveBack, runs }).await;
    assert_eq!(take(&mut consumer).await, (1, 1));
    // The message is not acked, and virtual time runs on.
    assert_eq!(WAIT.soon(watcher.recv_messages(1)).await, [(1, "bad".into())]);
    assert_eq!(server.broker.stats().topics["queue"].dead_lettered, 1);
}

#[tokio::test(start_paused = true)]
async fn messages_of_a_lost_consumer_are_redelivered() {
    let queue = TopicConfig { routing: Routing::Queue, ..TopicConfig::default() };
    let server = TestBroker::new(with([("queue", queue)])).await;
    let (mut gone, mut stays) = (server.peer().await, server.peer().await);
    gone.subscribe("queue").await;
    stays.publish("queue", None, &["m"]).await;
    assert_eq!(take(&mut gone).await, (1, 0));
    stays.subscribe("queue").await;
    drop(gone);
    assert_eq!(take(&mut stays).await, (1, 1));
}

#[tokio::test(start_paused = true)]
async fn only_a_client_that_asks_for_headers_gets_them() {
    let server =
        TestBroker::new(with([("t", TopicConfig::default()), ("q", TopicConfig::queue())])).await;
    let hello = Hello { nonce: [7; 32], node: None };
    for topic in ["t", "q"] {
        let name = format!("{topic} back");
        for (hello, wanted) in [
            (hello.clone(), (topic, block(&["x"]))),
            (hello.clone().with_headers(), (&name, block(&["A: 1\r\n", "x"]))),
        ] {
            let mut client = server.dial().await;
            client.send(ClientFrame::Hello(hello)).await;
            client.next_frame().await.expect("a Welcome");
            client.subscribe(topic).await;
            client.publish(&name, None, &["A: 1\r\n", "x"]).await;
            let frame = client.next_frame().await.expect("the message");
            let Ok(BrokerFrame::Deliver(deliver)) = BrokerFrame::decode(&frame) else {
                panic!("{frame:?} instead of the message");
            };
            assert_eq!((deliver.topic, deliver.block), wanted);
        }
    }
}
