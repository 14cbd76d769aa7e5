//! Tests of fanout subscriptions, handshakes and reconnects.

use std::{sync::Arc, time::Duration};

use rumormill_broker::{
    Client, ClientConfig, ClientEvent, ConnectAttemptError, ConnectError, Ended, Gap, PublishError,
    Routing, Side, SubscribeError, SubscriptionEvent, proof_digest,
    wire::{
        BrokerFrame, ClientFrame, EndReason, GapReason, LENGTH_PREFIX_LEN, NONCE, RefusedWhy,
        Resume, Welcome,
    },
};
use rumormill_identity::{PublicKey, Purpose, SecretKey};
use rumormill_testkit::{soon, until};
use tokio::time::timeout;

use crate::client::test_broker::subscribe_error;
use crate::client::{
    publishing::ack_first_message,
    scripted_broker::{ScriptedBroker, ScriptedConn, delivery, message, topic, welcome},
};

async fn subscribed(
    server: &mut ScriptedBroker,
) -> (Client, ScriptedConn, rumormill_broker::Subscription) {
    let (client, mut peer) = server.client(ClientConfig::default()).await;
    let subscribing = client.subscribe_to(topic());
    let (subscription, _) =
        tokio::join!(subscribing, peer.accept_subscribe(Routing::Fanout, 5, 10));
    (client, peer, subscription.expect("it is subscribed"))
}

/// Accepts a client that may publish `publish_window` bytes before the first Credit.
async fn welcomed_with(server: &mut ScriptedBroker, publish_window: u32) -> ScriptedConn {
    let mut peer = server.accept().await;
    peer.recv().await;
    peer.send(&BrokerFrame::Welcome(Welcome { publish_window, ..welcome() })).await;
    peer
}

pub(crate) async fn with_window(
    server: &mut ScriptedBroker,
    publish_window: u32,
) -> (Client, ScriptedConn) {
    let addrs = [server.addr.clone()];
    let connecting = Client::connect(server.registry.clone(), addrs, ClientConfig::default());
    let (client, peer) = tokio::join!(connecting, welcomed_with(server, publish_window));
    (client.expect("it is welcome"), peer)
}

/// Receives `count` messages in blocks that fit into the window, and grants credit after each
/// block. Returns how many messages each block had.
async fn blocks_within(
    peer: &mut ScriptedConn,
    window: usize,
    count: usize,
    before: usize,
) -> Vec<usize> {
    let (mut blocks, mut through) = (Vec::new(), before);
    while blocks.iter().sum::<usize>() < count {
        let (receipt, messages) = peer.recv_publish().await;
        let len: usize = messages.iter().map(|message| LENGTH_PREFIX_LEN + message.len()).sum();
        assert!(len <= window, "{len} bytes");
        if let Some(receipt) = receipt {
            let first = 1000 + blocks.iter().sum::<usize>() as u64;
            peer.send_receipt(receipt, first).await;
        }
        blocks.push(messages.len());
        through += len;
        peer.send(&BrokerFrame::Credit { topic: "t", through: (through + window) as u64 }).await;
    }
    blocks
}

async fn gap(subscription: &mut rumormill_broker::Subscription) -> Gap {
    match soon(subscription.next()).await {
        Some(SubscriptionEvent::Gap(gap)) => gap,
        other => panic!("no gap: {other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn messages_arrive_in_order_and_are_acked() {
    let mut server = ScriptedBroker::new().await;
    let (_client, mut peer, mut subscription) = subscribed(&mut server).await;
    peer.deliver(10, &["a", "b"]).await;
    peer.deliver(12, &["c"]).await;
    for (seq, text) in [(10, "a"), (11, "b"), (12, "c")] {
        let delivery = message(&mut subscription).await;
        assert_eq!((delivery.seq, &*delivery.payload), (seq, text.as_bytes()));
    }
    // The last message is acked when the next one is asked for.
    let asking = tokio::spawn(async move { subscription.next().await });
    let frame = peer.recv().await;
    assert_eq!(ClientFrame::decode(&frame), Ok(ClientFrame::Seen { topic: "t", through: 12 }));
    asking.abort();
}

#[tokio::test(start_paused = true)]
async fn next_is_cancel_safe() {
    let mut server = ScriptedBroker::new().await;
    let (_client, mut peer, mut subscription) = subscribed(&mut server).await;
    for round in 0..100 {
        let nothing = timeout(Duration::from_millis(1), subscription.next()).await;
        assert!(nothing.is_err(), "{nothing:?}");
        peer.deliver(10 + 2 * round, &["x", "y"]).await;
        assert_eq!(message(&mut subscription).await.seq, 10 + 2 * round);
        assert_eq!(message(&mut subscription).await.seq, 11 + 2 * round);
    }
}

#[tokio::test(start_paused = true)]
async fn gaps_are_shown_where_they_are() {
    let mut server = ScriptedBroker::new().await;
    let (_client, mut peer, mut subscription) = subscribed(&mut server).await;
    let (topic, reason) = ("t", GapReason::Dropped);
    let gap_frame = BrokerFrame::Gap { topic, from: 11, to: 13, reason }.encode();
    let frames =
        [delivery(10, 0, &["a"]), gap_frame, delivery(14, 0, &["b"]), delivery(17, 0, &["c"])];
    peer.send_all(&frames).await;
    // Duplicates are not shown.
    peer.deliver(16, &["?", "c", "d"]).await;
    assert_eq!(message(&mut subscription).await.seq, 10);
    assert_eq!(gap(&mut subscription).await, Gap { from: 11, to: 13, reason });
    assert_eq!(message(&mut subscription).await.seq, 14);
    let own = gap(&mut subscription).await;
    assert_eq!((own, own.missing()), (Gap { from: 15, to: 16, reason }, Some(2)));
    assert_eq!(message(&mut subscription).await.seq, 17);
    assert_eq!(&*message(&mut subscription).await.payload, b"d");
}

#[tokio::test(start_paused = true)]
async fn a_subscription_is_resumed() {
    let mut server = ScriptedBroker::new().await;
    let (_client, mut peer, mut subscription) = subscribed(&mut server).await;
    peer.deliver(10, &["a", "b"]).await;
    assert_eq!(message(&mut subscription).await.seq, 10);
    peer.cut();
    let mut peer = server.welcomed().await;
    let frame = peer.accept_subscribe(Routing::Fanout, 5, 20).await;
    let Ok(ClientFrame::Subscribe(subscribe)) = ClientFrame::decode(&frame) else {
        panic!("{frame:?}")
    };
    assert_eq!(subscribe.resume, Some(Resume { epoch: 5, after: 11 }));
    let reason = GapReason::Away;
    peer.send(&BrokerFrame::Gap { topic: "t", from: 12, to: 19, reason }).await;
    peer.deliver(20, &["c"]).await;
    assert_eq!(message(&mut subscription).await.seq, 11, "it has arrived before");
    assert_eq!(gap(&mut subscription).await, Gap { from: 12, to: 19, reason });
    assert_eq!(message(&mut subscription).await.seq, 20);
}

#[tokio::test(start_paused = true)]
async fn a_restarted_topic_is_reported_as_a_gap() {
    let mut server = ScriptedBroker::new().await;
    let (_client, mut peer, mut subscription) = subscribed(&mut server).await;
    peer.deliver(10, &["a"]).await;
    peer.send(&BrokerFrame::Ended { topic: "t", reason: EndReason::Stopping }).await;
    peer.cut();
    let mut peer = server.welcomed().await;
    peer.accept_subscribe(Routing::Fanout, 6, 3).await;
    let reason = GapReason::Restarted;
    peer.send(&BrokerFrame::Gap { topic: "t", from: 1, to: 2, reason }).await;
    peer.deliver(3, &["c"]).await;
    assert_eq!(message(&mut subscription).await.seq, 10);
    let gap = gap(&mut subscription).await;
    assert_eq!((gap, gap.missing()), (Gap { from: 1, to: 2, reason }, None));
    assert_eq!(message(&mut subscription).await.seq, 3);
}

#[tokio::test(start_paused = true)]
async fn ends_have_reasons() {
    for reason in [EndReason::Removed, EndReason::Lagging, EndReason::NotAllowed] {
        let mut server = ScriptedBroker::new().await;
        let (client, mut peer, mut subscription) = subscribed(&mut server).await;
        peer.deliver(10, &["last"]).await;
        peer.send(&BrokerFrame::Ended { topic: "t", reason }).await;
        assert_eq!(message(&mut subscription).await.seq, 10);
        assert_eq!(subscription.ended(), None);
        assert_eq!(soon(subscription.next()).await, None);
        assert_eq!(subscription.ended(), Some(Ended::Broker(reason)));
        drop(subscription);
        let subscribing = client.subscribe_to(topic());
        let (again, _) = tokio::join!(subscribing, peer.accept_subscribe(Routing::Fanout, 5, 11));
        assert!(again.is_ok());
    }
}

#[tokio::test(start_paused = true)]
async fn a_closed_client_ends_its_subscriptions() {
    let mut server = ScriptedBroker::new().await;
    let (client, mut peer, mut subscription) = subscribed(&mut server).await;
    peer.deliver(10, &["last"]).await;
    let closing = tokio::spawn(async move { client.close(Duration::from_secs(5)).await });
    peer.recv_to_end().await;
    peer.cut();
    assert_eq!(soon(closing).await.unwrap().unsent, 0);
    assert_eq!(message(&mut subscription).await.seq, 10);
    assert_eq!(soon(subscription.next()).await, None);
    assert_eq!(subscription.ended(), Some(Ended::Closed));
}

#[tokio::test(start_paused = true)]
async fn subscribing_fails_with_reasons() {
    let mut server = ScriptedBroker::new().await;
    let (client, mut peer, subscription) = subscribed(&mut server).await;
    let twice = client.subscribe_to(topic()).await.expect_err("one per topic");
    assert_eq!(subscribe_error(twice), SubscribeError::Already(topic()));

    let (why, text) = (RefusedWhy::UnknownTopic, "".into());
    let refusing = async {
        peer.recv().await;
        peer.send(&BrokerFrame::Refused { why, topic: "u", receipt: None, messages: 0, text })
            .await;
    };
    let name: rumormill_broker::TopicName = "u".parse().unwrap();
    let (refused, ()) = tokio::join!(client.subscribe_to(&name), refusing);
    assert_eq!(subscribe_error(refused.expect_err("unknown")), SubscribeError::Refused(why));

    let silence = client.subscribe_to(&name).await.expect_err("no answer");
    assert_eq!(subscribe_error(silence), SubscribeError::Timeout(Duration::from_secs(5)));
    let frames = [peer.recv().await, peer.recv().await];
    assert!(matches!(ClientFrame::decode(&frames[0]), Ok(ClientFrame::Subscribe(_))));
    assert_eq!(ClientFrame::decode(&frames[1]), Ok(ClientFrame::Unsubscribe { topic: "u" }));

    drop(subscription);
    let report = client.close(Duration::ZERO).await;
    assert_eq!(report.unsent, 0);
    let closed = client.subscribe_to(name).await.expect_err("closed");
    assert_eq!(subscribe_error(closed), SubscribeError::Closed);
}

#[tokio::test(start_paused = true)]
async fn a_new_subscription_gets_no_messages_of_the_old_one() {
    let mut server = ScriptedBroker::new().await;
    let (client, mut peer, subscription) = subscribed(&mut server).await;
    drop(subscription);
    let frame = peer.recv().await;
    assert_eq!(ClientFrame::decode(&frame), Ok(ClientFrame::Unsubscribe { topic: "t" }));
    let subscribing = client.subscribe_to(topic());
    let answering = async {
        // A message of the old subscription.
        peer.deliver(10, &["old"]).await;
        peer.send(&BrokerFrame::Ended { topic: "t", reason: EndReason::Unsubscribed }).await;
        peer.accept_subscribe(Routing::Fanout, 5, 11).await;
        peer.deliver(11, &["new"]).await;
    };
    let (subscription, ()) = tokio::join!(subscribing, answering);
    let mut subscription = subscription.unwrap();
    assert_eq!(message(&mut subscription).await.seq, 11);
    let leaving = tokio::spawn(subscription.unsubscribe());
    while !matches!(ClientFrame::decode(&peer.recv().await), Ok(ClientFrame::Unsubscribe { .. })) {}
    assert!(!leaving.is_finished());
    peer.send(&BrokerFrame::Ended { topic: "t", reason: EndReason::Unsubscribed }).await;
    soon(leaving).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_broker_that_floods_is_cut_off() {
    let mut server = ScriptedBroker::new().await;
    let (client, mut peer, _subscription) = subscribed(&mut server).await;
    let mut events = client.events();
    let long = "x".repeat(1 << 20);
    let frames: Vec<_> = (10..20).map(|seq| delivery(seq, 0, &[&long])).collect();
    peer.try_send_all(&frames).await;
    let event = soon(events.recv()).await.unwrap();
    let ClientEvent::Disconnected { why } = event else { panic!("{event:?}") };
    assert_eq!(why.to_string(), "the broker sent more than the window of a subscription");
    let frame = server.welcomed().await.accept_subscribe(Routing::Fanout, 5, 20).await;
    let Ok(ClientFrame::Subscribe(subscribe)) = ClientFrame::decode(&frame) else {
        panic!("{frame:?}")
    };
    let resume = Some(Resume { epoch: 5, after: 12 });
    assert_eq!(subscribe.resume, resume, "what was too much did not arrive");
}

#[tokio::test(start_paused = true)]
async fn nonsense_ends_the_conn() {
    let mut server = ScriptedBroker::new().await;
    let (client, mut peer) = server.client(ClientConfig::default()).await;
    let mut events = client.events();
    peer.send_all(&["nonsense".into()]).await;
    let event = soon(events.recv()).await.unwrap();
    let ClientEvent::Disconnected { why } = event else { panic!("{event:?}") };
    assert_eq!(
        why.to_string(),
        "the broker breaks the protocol: the kind of a frame cannot be 110"
    );
    let mut peer = server.welcomed().await;
    until(|| client.stats().is_connected).await;
    peer.send(&BrokerFrame::Welcome(welcome())).await;
    let event = soon(async {
        loop {
            if let ClientEvent::Disconnected { why } = events.recv().await.unwrap() {
                return why;
            }
        }
    });
    assert_eq!(event.await.to_string(), "the broker sent a frame at the wrong moment");
}

#[tokio::test(start_paused = true)]
async fn both_sides_prove_who_they_are() {
    let mut server = ScriptedBroker::new().await;
    let (mine, theirs) = (SecretKey::from_bytes(&[1; 32]), SecretKey::from_bytes(&[2; 32]));
    let other = SecretKey::from_bytes(&[3; 32]);
    for expect_broker in [None, Some(theirs.node()), Some(other.node())] {
        let config =
            ClientConfig { key: Some(mine.clone()), expect_broker, ..ClientConfig::default() };
        let connecting =
            Client::connect(Arc::clone(&server.registry), [server.addr.clone()], config);
        let handshake = async {
            let mut peer = server.accept().await;
            let frame = peer.recv().await;
            let Ok(ClientFrame::Hello(hello)) = ClientFrame::decode(&frame) else {
                panic!("{frame:?}")
            };
            assert_eq!(hello.node, Some(mine.node()));
            let (node, nonce) = (Some(theirs.node()), [9; NONCE]);
            let digest = |side| proof_digest(side, hello.node, &hello.nonce, node, &nonce);
            let signature = theirs.sign(Purpose::Broker, &digest(Side::Broker));
            let broker = Some((theirs.node(), signature));
            peer.send(&BrokerFrame::Welcome(Welcome { nonce, broker, ..welcome() })).await;
            if expect_broker == Some(other.node()) {
                return peer;
            }
            let frame = peer.recv().await;
            let Ok(ClientFrame::Prove { signature }) = ClientFrame::decode(&frame) else {
                panic!("{frame:?}")
            };
            let key = PublicKey::of(mine.node()).unwrap();
            assert!(key.verifies(Purpose::Broker, &digest(Side::Client), &signature));
            peer
        };
        let (client, _peer) = tokio::join!(soon(connecting), handshake);
        match (client, expect_broker == Some(other.node())) {
            (Ok(client), false) => assert!(client.stats().is_connected),
            (Err(ConnectError::Nobody(failed)), true) => {
                assert!(matches!(failed[0].1, ConnectAttemptError::Unproven { .. }), "{failed:?}");
            }
            (other, _) => panic!("{other:?}"),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn connecting_fails_with_reasons() {
    let mut server = ScriptedBroker::new().await;
    let connect = |addrs: &[&str]| {
        let addrs: Vec<_> = addrs.iter().map(|addr| addr.parse().unwrap()).collect();
        Client::connect(Arc::clone(&server.registry), addrs, ClientConfig::default())
    };
    let none = connect(&[]).await.expect_err("no address");
    assert_eq!(none.to_string(), "no address of a broker was given");
    let text = connect(&["mem://nobody", "tpc://x"]).await.expect_err("nobody").to_string();
    assert!(
        text.starts_with("no broker could be reached: mem://nobody: no peer answers"),
        "{text}"
    );
    assert!(text.contains("; tpc://x: no transport 'tpc'"), "{text}");
    let text = connect(&["mem://x?delivery=datagram"]).await.expect_err("no stream").to_string();
    assert!(text.contains("mem:// is no stream"), "{text}");

    let connecting = connect(&["mem://broker"]);
    let refusing = async {
        let mut peer = server.accept().await;
        peer.recv().await;
        let (why, text) = (RefusedWhy::TooManyConns, "1,000 \u{1b}[31m".into());
        peer.send(&BrokerFrame::Refused { why, topic: "", receipt: None, messages: 0, text }).await;
        peer
    };
    let (refused, _peer) = tokio::join!(connecting, refusing);
    let text = refused.expect_err("refused").to_string();
    assert!(text.contains("the broker has too many conns (1,000"), "{text}");
    assert!(!text.contains('\u{1b}'), "{text}");
}

#[tokio::test(start_paused = true)]
async fn blocks_are_no_longer_than_a_short_window() {
    const WINDOW: usize = 16 << 10;
    let mut server = ScriptedBroker::new().await;
    let (client, mut peer) = with_window(&mut server, WINDOW as u32).await;
    ack_first_message(&client, &mut peer, 100).await;
    let publisher = client.publisher(topic());
    (0..1000).for_each(|_| publisher.publish([0; 100]).unwrap());
    let blocks = blocks_within(&mut peer, WINDOW, 1000, LENGTH_PREFIX_LEN + 100).await;
    assert!(blocks.len() < 20, "{blocks:?}");
    assert!(client.stats().refused.is_empty(), "{:?}", client.stats());
}

#[tokio::test(start_paused = true)]
async fn blocks_are_parted_for_a_broker_that_takes_less() {
    const WINDOW: usize = 16 << 10;
    let mut server = ScriptedBroker::new().await;
    let (client, mut peer) = server.client(ClientConfig::default()).await;
    ack_first_message(&client, &mut peer, 100).await;
    let publisher = client.publisher(topic());
    peer.cut();
    until(|| !client.stats().is_connected).await;
    let submitted: Vec<_> = (0..1000).map(|_| publisher.submit([0; 100]).unwrap()).collect();
    let long = publisher.submit([0; WINDOW]).unwrap();
    publisher.publish("last").unwrap();
    let mut peer = welcomed_with(&mut server, WINDOW as u32).await;
    let blocks = blocks_within(&mut peer, WINDOW, 1001, 0).await;
    assert!(blocks.len() < 20, "{blocks:?}");
    for (index, submitted) in submitted.into_iter().enumerate() {
        assert_eq!(soon(submitted).await.unwrap().seq, 1000 + index as u64);
    }
    assert_eq!(soon(long).await, Err(PublishError::Refused(RefusedWhy::TooLarge)));
    let stats = client.stats();
    assert_eq!((stats.refused[&RefusedWhy::TooLarge], stats.waiting), (1, 0));
}
