//! Tests of queue consumers.

use std::time::Duration;

use rumormill_broker::{
    AckPolicy, Client, ClientConfig, Routing, Subscription, SubscriptionBatch,
    wire::{AckKind, BrokerFrame, ClientFrame, EndReason},
};
use rumormill_testkit::soon;
use tokio::time::timeout;

use crate::client::scripted_broker::{ScriptedBroker, ScriptedConn, delivery, message, topic};

async fn consumer(
    server: &mut ScriptedBroker,
    settle: AckPolicy,
) -> (Client, ScriptedConn, Subscription) {
    let (client, mut peer) = server.client(ClientConfig::default()).await;
    let subscribing = client.subscribe_to(topic()).ack_policy(settle).window(1000);
    let (subscription, _) = tokio::join!(subscribing, peer.accept_subscribe(Routing::Queue, 5, 10));
    (client, peer, subscription.expect("it is subscribed"))
}

async fn expect_settle(peer: &mut ScriptedConn, expected: (AckKind, &[(u64, u32)])) {
    let frame = peer.recv().await;
    match ClientFrame::decode(&frame) {
        Ok(ClientFrame::Settle { topic: "t", verdict, runs }) => {
            assert_eq!((verdict, &*runs), expected);
        }
        other => panic!("no Settle: {other:?}"),
    }
}

async fn expect_no_message(subscription: &mut Subscription) {
    let nothing = timeout(Duration::from_millis(100), subscription.next()).await;
    assert!(nothing.is_err(), "{nothing:?}");
}

#[tokio::test(start_paused = true)]
async fn a_message_is_settled_when_the_next_is_asked_for() {
    let mut server = ScriptedBroker::new().await;
    let (_client, mut peer, mut subscription) = consumer(&mut server, AckPolicy::Auto).await;
    let frames = [delivery(10, 0, &["a", "b"]), delivery(7, 2, &["c"])];
    peer.send_all(&frames).await;
    for (seq, redelivered) in [(10, 0), (11, 0), (7, 2)] {
        let delivery = message(&mut subscription).await;
        assert_eq!((delivery.seq, delivery.redelivered), (seq, redelivered));
    }
    expect_settle(&mut peer, (AckKind::Done, &[(10, 2)])).await;
    expect_no_message(&mut subscription).await;
    expect_settle(&mut peer, (AckKind::Done, &[(7, 1)])).await;
    peer.deliver(12, &["d"]).await;
    assert_eq!(message(&mut subscription).await.seq, 12);
    let leaving = tokio::spawn(subscription.unsubscribe());
    expect_settle(&mut peer, (AckKind::Done, &[(12, 1)])).await;
    let frame = peer.recv().await;
    assert_eq!(ClientFrame::decode(&frame), Ok(ClientFrame::Unsubscribe { topic: "t" }));
    peer.send(&BrokerFrame::Ended { topic: "t", reason: EndReason::Unsubscribed }).await;
    soon(leaving).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_automatic_ack_of_a_batch_leaves_out_nacked_messages() {
    let mut server = ScriptedBroker::new().await;
    let (_client, mut peer, mut subscription) = consumer(&mut server, AckPolicy::Auto).await;
    peer.deliver(10, &["a", "b", "c", "d", "e", "f"]).await;
    let Some(SubscriptionBatch::Messages(batch)) = soon(subscription.next_batch()).await else {
        panic!("no batch");
    };
    for job in batch.iter().filter(|job| [10, 13, 15].contains(&job.seq())) {
        subscription.nack(&job.to_delivery());
    }
    expect_no_message(&mut subscription).await;
    expect_settle(&mut peer, (AckKind::Done, &[(11, 2), (14, 1)])).await;
    expect_settle(&mut peer, (AckKind::GiveBack, &[(10, 1), (13, 1), (15, 1)])).await;
}

#[tokio::test(start_paused = true)]
async fn messages_are_settled_by_hand() {
    let mut server = ScriptedBroker::new().await;
    let (_client, mut peer, mut subscription) = consumer(&mut server, AckPolicy::Manual).await;
    peer.deliver(10, &["a", "b", "c", "d"]).await;
    let mut taken = Vec::new();
    while taken.len() < 4 {
        taken.push(message(&mut subscription).await);
    }
    subscription.ack(&taken[0]);
    subscription.nack(&taken[1]);
    subscription.ack(&taken[3]);
    expect_no_message(&mut subscription).await;
    expect_settle(&mut peer, (AckKind::Done, &[(10, 1), (13, 1)])).await;
    expect_settle(&mut peer, (AckKind::GiveBack, &[(11, 1)])).await;
}

#[tokio::test(start_paused = true)]
async fn dropping_a_subscription_does_not_ack_its_last_message() {
    let mut server = ScriptedBroker::new().await;
    let (_client, mut peer, mut subscription) = consumer(&mut server, AckPolicy::Auto).await;
    peer.deliver(10, &["a", "b"]).await;
    message(&mut subscription).await;
    message(&mut subscription).await;
    drop(subscription);
    expect_settle(&mut peer, (AckKind::Done, &[(10, 1)])).await;
    let frame = peer.recv().await;
    assert_eq!(ClientFrame::decode(&frame), Ok(ClientFrame::Unsubscribe { topic: "t" }));
}

#[tokio::test(start_paused = true)]
async fn acks_for_messages_of_a_lost_conn_are_not_sent() {
    let mut server = ScriptedBroker::new().await;
    let (_client, mut peer, mut subscription) = consumer(&mut server, AckPolicy::Manual).await;
    peer.deliver(10, &["a", "b"]).await;
    peer.deliver(12, &["c"]).await;
    let old = message(&mut subscription).await;
    peer.cut();
    let mut peer = server.welcomed().await;
    let frame = peer.accept_subscribe(Routing::Queue, 5, 13).await;
    let Ok(ClientFrame::Subscribe(subscribe)) = ClientFrame::decode(&frame) else {
        panic!("{frame:?}")
    };
    assert_eq!(subscribe.resume, None, "a queue has kept everything");
    peer.send_all(&[delivery(12, 1, &["c"])]).await;
    subscription.ack(&old);
    assert_eq!(message(&mut subscription).await.seq, 11, "of a block that it has begun");
    let again = message(&mut subscription).await;
    assert_eq!((again.seq, again.redelivered), (12, 1));
    subscription.ack(&again);
    expect_settle(&mut peer, (AckKind::Done, &[(12, 1)])).await;
}

#[tokio::test(start_paused = true)]
async fn a_small_window_is_settled_at_once() {
    let mut server = ScriptedBroker::new().await;
    let (client, mut peer) = server.client(ClientConfig::default()).await;
    let subscribing = client.subscribe_to(topic()).ack_policy(AckPolicy::Auto).window(1);
    let (subscription, _) = tokio::join!(subscribing, peer.accept_subscribe(Routing::Queue, 5, 1));
    let mut subscription = subscription.unwrap();
    let taking = tokio::spawn(async move {
        for seq in 1..=100 {
            assert_eq!(message(&mut subscription).await.seq, seq);
        }
    });
    for seq in 1..100 {
        peer.deliver(seq, &["m"]).await;
        expect_settle(&mut peer, (AckKind::Done, &[(seq, 1)])).await;
    }
    peer.deliver(100, &["m"]).await;
    soon(taking).await.unwrap();
}
