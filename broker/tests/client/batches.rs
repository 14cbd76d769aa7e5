//! Tests of messages that are published and received in batches.

use std::time::Duration;

use rumormill_broker::{
    AckPolicy, ClientConfig, DeliveryBatch, PublishBatch, PublishError, Routing, Subscription,
    SubscriptionBatch,
    wire::{AckKind, ClientFrame},
};
use rumormill_endpoint::QueueLimits;
use rumormill_testkit::{quick_or_full, soon};

use crate::client::{
    publishing::ack_first_message,
    scripted_broker::{ScriptedBroker, delivery, message, topic},
    test_broker::{TRANSPORTS, TestBroker, name},
};

async fn messages(subscription: &mut Subscription) -> DeliveryBatch {
    match soon(subscription.next_batch()).await {
        Some(SubscriptionBatch::Messages(messages)) => messages,
        other => panic!("no messages: {other:?}"),
    }
}

fn batch(messages: &[&str]) -> PublishBatch {
    let mut batch = PublishBatch::default();
    messages.iter().for_each(|message| batch.push(message));
    batch
}

#[tokio::test]
async fn batches_keep_the_order_of_their_messages() {
    for scheme in TRANSPORTS.into_iter().take(quick_or_full(1, TRANSPORTS.len())) {
        for topic in ["fan", "queue"] {
            let server = TestBroker::new(scheme).await;
            let mut subscription = server.subscribe(topic).await;
            let client = server.client().await;
            let publisher = client.publisher(name(topic));
            let publishing = tokio::spawn(async move {
                let mut batch = PublishBatch::default();
                for number in 0..30_000_u32 {
                    // Some messages are longer than a block.
                    let len = if number % 5000 == 7 { 100_000 } else { number as usize % 50 };
                    batch.push([&number.to_be_bytes(), &*vec![b'.'; len]].concat());
                    if number % 1000 == 999 {
                        publisher.publish_batch_when_room(&mut batch).await.unwrap();
                    }
                }
                assert!(batch.is_empty());
            });
            let mut next = 0_u32;
            while next < 30_000 {
                let messages = messages(&mut subscription).await;
                assert_eq!(messages.iter().len(), messages.len());
                for message in &messages {
                    assert_eq!(message.seq(), u64::from(next) + 1);
                    assert_eq!(message[..4], next.to_be_bytes());
                    next += 1;
                }
            }
            soon(publishing).await.unwrap();
            let report = soon(client.close(Duration::from_secs(30))).await;
            assert_eq!((report.unsent, report.uncertain), (0, 0), "{scheme}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_batch_is_sent_with_the_messages_before_it() {
    let mut server = ScriptedBroker::new().await;
    let (client, mut peer) = server.client(ClientConfig::default()).await;
    ack_first_message(&client, &mut peer, 5).await;
    let publisher = client.publisher(topic());
    publisher.publish("one").unwrap();
    publisher.publish_batch(&mut batch(&["two", "", "three"])).unwrap();
    publisher.publish("four").unwrap();
    assert_eq!(peer.recv_publish().await.1, ["one", "two", "", "three", "four"]);
    // It is not known whether the topic accepts a message of 6 bytes.
    publisher.publish_batch(&mut batch(&["a", "longer", "b"])).unwrap();
    for expected in ["a", "longer", "b"] {
        assert_eq!(peer.recv_publish().await.1, [expected]);
    }
    assert_eq!(client.stats().waiting, 0);
}

#[tokio::test(start_paused = true)]
async fn a_batch_is_accepted_as_far_as_there_is_room() {
    let mut server = ScriptedBroker::new().await;
    let buffer = QueueLimits { messages: 3, bytes: 16 };
    let (client, mut peer) = server.client(ClientConfig { buffer, ..Default::default() }).await;
    ack_first_message(&client, &mut peer, 5).await;
    let publisher = client.publisher(topic());
    let mut some = batch(&["12345", "1234", "1", ""]);
    // A message counts with 4 bytes more.
    assert_eq!(publisher.publish_batch(&mut some), Err(PublishError::Full));
    assert_eq!((some.len(), client.stats().waiting), (3, 1));
    soon(publisher.publish_batch_when_room(&mut some)).await.unwrap();
    assert!(some.is_empty());
    let mut received = Vec::new();
    while received.len() < 4 {
        received.extend(peer.recv_publish().await.1);
    }
    assert_eq!(received, ["12345", "1234", "1", ""]);
    let mut long = batch(&["a", "a message of 20 byte"]);
    let error = publisher.publish_batch(&mut long);
    assert_eq!((error, long.len()), (Err(PublishError::TooLarge { len: 20, max: 12 }), 2));
    long.clear();
    assert!(long.is_empty() && publisher.publish_batch(&mut long).is_ok());
}

#[tokio::test(start_paused = true)]
async fn a_batch_of_a_queue_is_acked_as_a_whole() {
    let mut server = ScriptedBroker::new().await;
    let (client, mut peer) = server.client(ClientConfig::default()).await;
    let subscribing = client.subscribe_to(topic()).ack_policy(AckPolicy::Auto);
    let (subscription, _) = tokio::join!(subscribing, peer.accept_subscribe(Routing::Queue, 5, 10));
    let mut subscription = subscription.unwrap();
    peer.send_all(&[delivery(10, 1, &["a", "b", "c"]), delivery(20, 0, &["d"])]).await;
    assert_eq!(message(&mut subscription).await.seq, 10);
    let rest = messages(&mut subscription).await;
    let kept: Vec<_> = rest.iter().map(|message| message.to_delivery()).collect();
    let seen: Vec<_> = kept.iter().map(|it| (it.seq, it.redelivered, &*it.payload)).collect();
    assert_eq!(seen, [(11, 1, &b"b"[..]), (12, 1, b"c")]);
    assert_eq!(messages(&mut subscription).await.len(), 1);
    let frame = peer.recv().await;
    let runs = vec![(10, 3)];
    let settle = ClientFrame::Settle { topic: "t", verdict: AckKind::Done, runs };
    assert_eq!(ClientFrame::decode(&frame), Ok(settle));
}
