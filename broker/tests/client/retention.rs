//! Tests of messages that a topic keeps for later subscribers.

use rumormill_broker::{
    Client, ClientError, Gap, Subscription, SubscriptionEvent,
    wire::{GapReason, StartAt},
};
use rumormill_testkit::soon;

use crate::client::{
    scripted_broker::message,
    test_broker::{TRANSPORTS, TestBroker, name},
};

async fn from(client: &Client, start: StartAt) -> Subscription {
    let subscribed = client.subscribe_to("fan").start(start);
    soon(subscribed).await.expect("a topic")
}

#[tokio::test(flavor = "multi_thread")]
async fn later_subscribers_get_the_messages_that_are_kept() {
    for scheme in TRANSPORTS {
        let server = TestBroker::new(scheme).await;
        server.keep("fan", 3);
        let client = server.client().await;
        let publisher = client.publisher(name("fan"));
        for count in 1..=5 {
            soon(publisher.publish_acknowledged(count.to_string())).await.expect("accepted");
        }
        let mut last = from(&server.client().await, StartAt::Last).await;
        assert_eq!(message(&mut last).await.seq, 5);
        let mut all = from(&server.client().await, StartAt::Message(1)).await;
        let gap = Gap { from: 1, to: 2, reason: GapReason::Away };
        assert_eq!(soon(all.next()).await, Some(SubscriptionEvent::Gap(gap)));
        for seq in 3..=5 {
            assert_eq!(message(&mut all).await.seq, seq);
        }
        let mut new = server.subscribe("fan").await;
        soon(publisher.publish_acknowledged("6")).await.expect("accepted");
        for subscription in [&mut last, &mut all, &mut new] {
            assert_eq!(message(subscription).await.seq, 6);
        }
    }
}

#[tokio::test]
async fn patterns_begin_with_new_messages() {
    let server = TestBroker::new("mem").await;
    let client = server.client().await;
    let refused = client.subscribe_to("*").start(StartAt::Last).await.map(drop);
    assert!(matches!(refused, Err(ClientError::Start)), "{refused:?}");
}
