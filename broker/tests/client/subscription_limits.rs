//! Tests of a subscription whose broker makes mistakes or changes after a restart.

use std::time::Duration;

use rumormill_broker::{
    AckPolicy, Client, ClientConfig, Gap, Routing, Subscription, SubscriptionEvent,
    wire::{AckKind, BrokerFrame, ClientFrame, EndReason, GapReason, RefusedWhy},
};
use rumormill_testkit::{soon, until};
use tokio::time::{Instant, timeout};

use crate::client::scripted_broker::{ScriptedBroker, ScriptedConn, delivery, message, topic};

async fn subscribed(
    server: &mut ScriptedBroker,
    routing: Routing,
    settle: AckPolicy,
) -> (Client, ScriptedConn, Subscription) {
    let (client, mut peer) = server.client(ClientConfig::default()).await;
    let subscribing = client.subscribe_to(topic()).ack_policy(settle).window(1000);
    let (subscription, _) = tokio::join!(subscribing, peer.accept_subscribe(routing, 5, 10));
    (client, peer, subscription.expect("it is subscribed"))
}

async fn gap(subscription: &mut Subscription) -> Gap {
    match soon(subscription.next()).await {
        Some(SubscriptionEvent::Gap(gap)) => gap,
        other => panic!("no gap: {other:?}"),
    }
}

/// Asks for a message that does not come. This acks those before.
async fn expect_no_message(subscription: &mut Subscription) {
    let nothing = timeout(Duration::from_millis(100), subscription.next()).await;
    assert!(nothing.is_err(), "{nothing:?}");
}

/// Accepts the next conn. Returns the window that the client asks for.
async fn window(server: &mut ScriptedBroker, next: u64) -> (ScriptedConn, u32) {
    let mut peer = server.welcomed().await;
    let frame = peer.accept_subscribe(Routing::Fanout, 5, next).await;
    match ClientFrame::decode(&frame) {
        Ok(ClientFrame::Subscribe(subscribe)) => (peer, subscribe.window),
        other => panic!("no Subscribe: {other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn a_queue_may_come_back_as_fanout() {
    let mut server = ScriptedBroker::new().await;
    let (_client, mut peer, mut subscription) =
        subscribed(&mut server, Routing::Queue, AckPolicy::Auto).await;
    peer.deliver(10, &["a"]).await;
    message(&mut subscription).await;
    peer.cut();
    let mut peer = server.welcomed().await;
    peer.accept_subscribe(Routing::Fanout, 6, 3).await;
    peer.deliver(3, &["b", "c"]).await;
    assert_eq!(gap(&mut subscription).await.reason, GapReason::Restarted);
    assert_eq!(message(&mut subscription).await.seq, 3);
    assert_eq!(message(&mut subscription).await.seq, 4);
    expect_no_message(&mut subscription).await;
    let frame = peer.recv().await;
    assert_eq!(ClientFrame::decode(&frame), Ok(ClientFrame::Seen { topic: "t", through: 4 }));
    assert_eq!(subscription.routing(), Routing::Fanout);
}

#[tokio::test(start_paused = true)]
async fn a_fanout_topic_may_come_back_as_a_queue() {
    for settle in [AckPolicy::Auto, AckPolicy::Manual] {
        let mut server = ScriptedBroker::new().await;
        let (_client, mut peer, mut subscription) =
            subscribed(&mut server, Routing::Fanout, settle).await;
        peer.deliver(10, &["a", "b"]).await;
        assert_eq!(message(&mut subscription).await.seq, 10);
        peer.deliver(12, &["c"]).await;
        peer.cut();
        let mut peer = server.welcomed().await;
        peer.accept_subscribe(Routing::Queue, 6, 1).await;
        peer.deliver(1, &["d"]).await;
        // Fanout messages of the old conn are still valid.
        assert_eq!(message(&mut subscription).await.seq, 11);
        assert_eq!(message(&mut subscription).await.seq, 12);
        let delivery = message(&mut subscription).await;
        assert_eq!(delivery.seq, 1);
        if settle == AckPolicy::Manual {
            subscription.ack(&delivery);
        }
        expect_no_message(&mut subscription).await;
        let (topic, verdict, runs) = ("t", AckKind::Done, vec![(1, 1)]);
        let frame = peer.recv().await;
        assert_eq!(ClientFrame::decode(&frame), Ok(ClientFrame::Settle { topic, verdict, runs }));
        assert_eq!(subscription.routing(), Routing::Queue);
    }
}

#[tokio::test(start_paused = true)]
async fn unacked_queue_messages_do_not_fill_the_inbox() {
    let mut server = ScriptedBroker::new().await;
    let (_client, mut peer, mut subscription) =
        subscribed(&mut server, Routing::Queue, AckPolicy::Manual).await;
    let long = "x".repeat(600 << 10);
    for seq in 10..13 {
        peer.deliver(seq, &[&long]).await;
        assert_eq!(message(&mut subscription).await.seq, seq);
    }
    let frames = [delivery(13, 0, &["a"]), delivery(14, 0, &["b"]), delivery(15, 0, &["c"])];
    peer.send_all(&frames).await;
    for seq in 13..16 {
        assert_eq!(message(&mut subscription).await.seq, seq);
    }
}

#[tokio::test(start_paused = true)]
async fn queue_messages_beyond_the_window_are_dropped_as_stale() {
    let mut server = ScriptedBroker::new().await;
    let (client, mut peer, mut subscription) =
        subscribed(&mut server, Routing::Queue, AckPolicy::Manual).await;
    let long = "x".repeat(600 << 10);
    let frames: Vec<_> = (10..20).map(|seq| delivery(seq, 0, &[&long])).collect();
    peer.send_all(&frames).await;
    until(|| client.stats().received == 10).await;
    for seq in 18..20 {
        assert_eq!(message(&mut subscription).await.seq, seq);
    }
}

#[tokio::test(start_paused = true)]
async fn unacked_messages_shrink_the_window_of_the_next_conn() {
    let mut server = ScriptedBroker::new().await;
    let (_client, mut peer, mut subscription) =
        subscribed(&mut server, Routing::Fanout, AckPolicy::Auto).await;
    let text = "x".repeat(396);
    for (seq, expected) in [(10, 600), (11, 200), (12, 62)] {
        peer.deliver(seq, &[&text]).await;
        peer.cut();
        let window_asked;
        (peer, window_asked) = window(&mut server, seq + 1).await;
        assert_eq!(window_asked, expected);
    }
    for seq in 10..13 {
        assert_eq!(message(&mut subscription).await.seq, seq);
    }
    // The window of this conn is small, so the ack is urgent.
    peer.deliver(13, &[&"m".repeat(60)]).await;
    assert_eq!(message(&mut subscription).await.seq, 13);
    let since = Instant::now();
    let asking = tokio::spawn(async move {
        expect_no_message(&mut subscription).await;
        subscription
    });
    let frame = peer.recv().await;
    assert_eq!(ClientFrame::decode(&frame), Ok(ClientFrame::Seen { topic: "t", through: 13 }));
    assert_eq!(since.elapsed(), Duration::ZERO);
    let _subscription = soon(asking).await.unwrap();
    peer.cut();
    assert_eq!(window(&mut server, 14).await.1, 1000);
}

#[tokio::test(start_paused = true)]
async fn wrong_gaps_hide_no_message() {
    let mut server = ScriptedBroker::new().await;
    let (_client, mut peer, mut subscription) =
        subscribed(&mut server, Routing::Fanout, AckPolicy::Auto).await;
    let reason = GapReason::Dropped;
    let gap_frame = |from, to| BrokerFrame::Gap { topic: "t", from, to, reason }.encode();
    // Only the end of each gap counts, and only if it is ahead. Adjacent gaps are merged.
    let mut frames = vec![gap_frame(1, 9), gap_frame(100, 100)];
    frames.extend((101..200).map(|seq| gap_frame(seq, seq)));
    frames.extend([
        gap_frame(50, 60),
        delivery(203, 0, &["a"]),
        gap_frame(0, u64::MAX),
        gap_frame(7, u64::MAX),
    ]);
    peer.send_all(&frames).await;
    assert_eq!(gap(&mut subscription).await, Gap { from: 10, to: 202, reason });
    assert_eq!(message(&mut subscription).await.seq, 203);
    assert_eq!(gap(&mut subscription).await, Gap { from: 204, to: u64::MAX, reason });
    expect_no_message(&mut subscription).await;
}

#[tokio::test(start_paused = true)]
async fn a_queue_shows_no_gap() {
    let mut server = ScriptedBroker::new().await;
    let (_client, mut peer, mut subscription) =
        subscribed(&mut server, Routing::Queue, AckPolicy::Auto).await;
    let (topic, reason) = ("t", GapReason::Dropped);
    let gap_frame = BrokerFrame::Gap { topic, from: 10, to: 19, reason }.encode();
    peer.send_all(&[gap_frame, delivery(20, 0, &["a"])]).await;
    assert_eq!(message(&mut subscription).await.seq, 20);
}

#[tokio::test(start_paused = true)]
async fn a_topic_that_ends_during_an_unsubscribe_can_be_subscribed_to_again() {
    let crossings = [
        (EndReason::Removed, RefusedWhy::UnknownTopic),
        (EndReason::Removed, RefusedWhy::NotSubscribed),
        (EndReason::Stopping, RefusedWhy::Stopping),
    ];
    for (reason, why) in crossings {
        let mut server = ScriptedBroker::new().await;
        let (client, mut peer, subscription) =
            subscribed(&mut server, Routing::Fanout, AckPolicy::Auto).await;
        let leaving = tokio::spawn(subscription.unsubscribe());
        let frame = peer.recv().await;
        assert_eq!(ClientFrame::decode(&frame), Ok(ClientFrame::Unsubscribe { topic: "t" }));
        peer.send(&BrokerFrame::Ended { topic: "t", reason }).await;
        let text = "".into();
        peer.send(&BrokerFrame::Refused { why, topic: "t", receipt: None, messages: 0, text })
            .await;
        let since = Instant::now();
        soon(leaving).await.unwrap();
        assert!(since.elapsed() < Duration::from_secs(1), "it need not wait in vain");
        let subscribing = client.subscribe_to(topic());
        let (again, _) = tokio::join!(subscribing, peer.accept_subscribe(Routing::Fanout, 6, 1));
        again.expect("it is subscribed");
    }
}
