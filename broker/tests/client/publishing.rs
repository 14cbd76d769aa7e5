//! Tests of publishing.

use std::time::Duration;

use bytes::Bytes;
use rumormill_broker::{
    Client, ClientConfig, ClientEvent, ClientReport, DisconnectReason, PublishError,
    wire::{BrokerFrame, ClientFrame, LENGTH_PREFIX_LEN, RefusedWhy},
};
use rumormill_endpoint::QueueLimits;
use rumormill_testkit::{soon, until};
use tokio::time::{Instant, sleep_until, timeout};

use crate::client::{
    scripted_broker::{ScriptedBroker, ScriptedConn, topic},
    subscriptions::with_window,
};

const QUIET_TIME: Duration = Duration::from_millis(500);

async fn expect_no_frame(peer: &mut ScriptedConn) {
    let received = timeout(QUIET_TIME, peer.recv()).await;
    assert!(received.is_err(), "{received:?}");
}

/// Publishes a message and acknowledges it, so that others of its length are sent in one block.
pub(crate) async fn ack_first_message(client: &Client, peer: &mut ScriptedConn, len: usize) {
    client.publisher(topic()).publish(vec![0; len]).expect("there is room");
    let (receipt, _) = peer.recv_publish().await;
    peer.send_receipt(receipt.expect("the first of its length asks"), 1).await;
    until(|| client.stats().acknowledged == 1).await;
}

#[tokio::test(start_paused = true)]
async fn the_rest_of_a_block_is_refused() {
    let mut server = ScriptedBroker::new().await;
    let (client, mut peer) = server.client(ClientConfig::default()).await;
    ack_first_message(&client, &mut peer, 1).await;
    let publisher = client.publisher(topic());
    let submitted: Vec<_> = (0..5).map(|_| publisher.submit("m").unwrap()).collect();
    let (receipt, messages) = peer.recv_publish().await;
    assert_eq!(messages.len(), 5);
    let why = RefusedWhy::Full;
    let refused = |receipt, messages| BrokerFrame::Refused {
        why,
        topic: "t",
        receipt,
        messages,
        text: "".into(),
    };
    // The second frame refuses messages that were refused already.
    peer.send_all(&[refused(receipt, 2).encode(), refused(receipt, 2).encode()]).await;
    for (index, submitted) in submitted.into_iter().enumerate() {
        let refused = PublishError::Refused(why);
        let expected = if index < 3 { PublishError::Uncertain } else { refused };
        assert_eq!(soon(submitted).await, Err(expected), "{index}");
    }
    (0..5).for_each(|_| publisher.publish("m").unwrap());
    let (receipt, messages) = peer.recv_publish().await;
    assert_eq!((receipt, messages.len()), (None, 5));
    peer.send(&refused(None, 4)).await;
    until(|| client.stats().refused[&why] == 6).await;
    let stats = client.stats();
    assert_eq!((stats.uncertain, stats.in_flight, stats.sent, stats.published), (3, 1, 0, 11));
}

#[tokio::test(start_paused = true)]
async fn excessive_credit_is_capped() {
    let mut server = ScriptedBroker::new().await;
    let (client, mut peer) = with_window(&mut server, 1000).await;
    ack_first_message(&client, &mut peer, 96).await;
    peer.send(&BrokerFrame::Credit { topic: "t", through: u64::MAX }).await;
    let publisher = client.publisher(topic());
    (0..1000).for_each(|_| publisher.publish([0; 96]).unwrap());
    let mut sent = 0;
    while let Ok((_, messages)) = timeout(QUIET_TIME, peer.recv_publish()).await {
        sent += messages.len();
    }
    assert!((40..=50).contains(&sent), "{sent}");
    assert_eq!(client.stats().waiting, 1000 - sent as u64);
}

#[tokio::test(start_paused = true)]
async fn a_pong_confirms_messages_sent_before_its_ping() {
    let mut server = ScriptedBroker::new().await;
    let (client, mut peer) = server.client(ClientConfig::default()).await;
    ack_first_message(&client, &mut peer, 1).await;
    client.publisher(topic()).publish("m").unwrap();
    peer.recv_publish().await;
    assert_eq!((client.stats().in_flight, client.stats().sent), (1, 0));
    let frame = peer.recv_any().await;
    let Ok(ClientFrame::Ping { token }) = ClientFrame::decode(&frame) else { panic!("{frame:?}") };
    client.publisher(topic()).publish("n").unwrap();
    peer.recv_publish().await;
    peer.send(&BrokerFrame::Pong { token }).await;
    until(|| client.stats().sent == 1).await;
    assert_eq!(client.stats().in_flight, 1, "what was sent behind the Ping");
}

#[tokio::test(start_paused = true)]
async fn a_receipt_may_be_the_last_number_there_is() {
    let mut server = ScriptedBroker::new().await;
    let (client, mut peer) = server.client(ClientConfig::default()).await;
    ack_first_message(&client, &mut peer, 1).await;
    let publisher = client.publisher(topic());
    let (first, second) = (publisher.submit("m").unwrap(), publisher.submit("m").unwrap());
    let (receipt, messages) = peer.recv_publish().await;
    assert_eq!(messages.len(), 2);
    peer.send_receipt(receipt.unwrap(), u64::MAX).await;
    assert_eq!(soon(first).await.unwrap().seq, u64::MAX);
    assert_eq!(soon(second).await.unwrap().seq, u64::MAX);
}

#[tokio::test(start_paused = true)]
async fn messages_published_together_are_sent_in_one_block() {
    let mut server = ScriptedBroker::new().await;
    let (client, mut peer) = server.client(ClientConfig::default()).await;
    let publisher = client.publisher(topic());
    publisher.publish("first").unwrap();
    let (receipt, messages) = peer.recv_publish().await;
    assert_eq!(messages, ["first"], "nobody knows yet whether the topic takes messages so long");
    peer.send_receipt(receipt.expect("the first of its length asks"), 1).await;
    until(|| client.stats().acknowledged == 1).await;
    for number in 0..100 {
        publisher.publish(format!("{number}")).unwrap();
    }
    let (receipt, messages) = peer.recv_publish().await;
    assert_eq!((receipt, messages.len()), (None, 100));
    let stats = client.stats();
    assert_eq!((stats.published, stats.acknowledged, stats.in_flight), (101, 1, 100));
}

#[tokio::test(start_paused = true)]
async fn messages_published_within_the_linger_time_are_sent_in_one_block() {
    let mut server = ScriptedBroker::new().await;
    let linger = Duration::from_millis(2);
    let (client, mut peer) = server.client(ClientConfig { linger, ..Default::default() }).await;
    let publisher = client.publisher(topic());
    publisher.publish("first").unwrap();
    let (receipt, _) = peer.recv_publish().await;
    peer.send_receipt(receipt.expect("the first of its length asks"), 1).await;
    until(|| client.stats().acknowledged == 1).await;
    let began = Instant::now();
    publisher.publish("one").unwrap();
    sleep_until(began + linger / 2).await;
    publisher.publish("other").unwrap();
    assert_eq!(peer.recv_publish().await.1, ["one", "other"]);
    assert!(linger <= began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn credit_is_obeyed() {
    let mut server = ScriptedBroker::new().await;
    let (client, mut peer) = with_window(&mut server, 10 * (LENGTH_PREFIX_LEN as u32 + 6)).await;
    let publisher = client.publisher(topic());
    for number in 0..25 {
        publisher.publish(format!("{number:06}")).unwrap();
    }
    let mut arrived = Vec::new();
    while arrived.len() < 10 {
        arrived.extend(peer.recv_publish().await.1);
    }
    expect_no_frame(&mut peer).await;
    assert_eq!(client.stats().waiting, 15);
    peer.send(&BrokerFrame::Credit { topic: "t", through: 15 * 10 }).await;
    while arrived.len() < 15 {
        arrived.extend(peer.recv_publish().await.1);
    }
    expect_no_frame(&mut peer).await;
    // Lower credit has no effect, and neither has credit for another topic.
    peer.send(&BrokerFrame::Credit { topic: "t", through: 10 }).await;
    peer.send(&BrokerFrame::Credit { topic: "u", through: 1000 }).await;
    expect_no_frame(&mut peer).await;
    peer.send(&BrokerFrame::Credit { topic: "t", through: 1000 }).await;
    while arrived.len() < 25 {
        arrived.extend(peer.recv_publish().await.1);
    }
    let expected: Vec<Bytes> = (0..25).map(|number| format!("{number:06}").into()).collect();
    assert_eq!(arrived, expected);
    let error = publisher.publish([0; 97]).expect_err("longer than the window");
    assert_eq!(error, PublishError::TooLarge { len: 97, max: 96 });
    // A message that needs the whole window.
    peer.send(&BrokerFrame::Credit { topic: "t", through: 250 + 100 }).await;
    publisher.publish("123456").unwrap();
    peer.recv_publish().await;
    publisher.publish([0; 96]).unwrap();
    assert_eq!(peer.recv_publish().await.1, [vec![0; 96]]);
}

#[tokio::test(start_paused = true)]
async fn a_full_buffer_refuses_messages_until_there_is_room() {
    let mut server = ScriptedBroker::new().await;
    let buffer = QueueLimits { messages: 3, bytes: 100 };
    let (client, peer) = server.client(ClientConfig { buffer, ..ClientConfig::default() }).await;
    peer.cut();
    until(|| !client.stats().is_connected).await;
    let publisher = client.publisher(topic());
    let max = 100 - LENGTH_PREFIX_LEN;
    assert_eq!(
        publisher.publish([0; 97]),
        Err(PublishError::TooLarge { len: 97, max }),
        "it would never fit"
    );
    publisher.publish([0; 90]).unwrap();
    assert_eq!(publisher.publish([0; 3]), Err(PublishError::Full), "bytes");
    publisher.publish("").unwrap();
    publisher.publish("").unwrap_err();
    let waiting = tokio::spawn({
        let publisher = publisher.clone();
        async move { publisher.publish_when_room("late").await }
    });
    let mut peer = server.welcomed().await;
    assert_eq!(peer.recv_publish().await.1, [vec![0; 90]]);
    soon(waiting).await.unwrap().unwrap();
    assert_eq!(peer.recv_publish().await.1, [""]);
    assert_eq!(peer.recv_publish().await.1, ["late"]);
    assert_eq!(client.stats().reconnects, 1);
}

#[tokio::test(start_paused = true)]
async fn a_receipt_acknowledges_all_messages_of_its_block() {
    let mut server = ScriptedBroker::new().await;
    let (client, mut peer) = server.client(ClientConfig::default()).await;
    let publisher = client.publisher(topic());
    let submitted: Vec<_> = (0..50).map(|_| publisher.submit("m").unwrap()).collect();
    let mut next = 1;
    while next <= 50 {
        let (receipt, messages) = peer.recv_publish().await;
        peer.send_receipt(receipt.expect("it asks"), next).await;
        next += messages.len() as u64;
    }
    for (index, submitted) in submitted.into_iter().enumerate() {
        let seq = 1 + index as u64;
        let receipt = soon(submitted).await.unwrap();
        assert_eq!((receipt.seq, receipt.subscribers), (seq, 1));
    }
    let acknowledged = tokio::spawn({
        let publisher = publisher.clone();
        async move { publisher.publish_acknowledged("one").await }
    });
    let (receipt, _) = peer.recv_publish().await;
    peer.send_receipt(receipt.unwrap(), 51).await;
    assert_eq!(soon(acknowledged).await.unwrap().unwrap().seq, 51);
    assert_eq!(client.stats().acknowledged, 51);
}

#[tokio::test(start_paused = true)]
async fn sent_messages_of_a_lost_conn_are_uncertain_and_unsent_ones_stay() {
    let mut server = ScriptedBroker::new().await;
    let (client, mut peer) = server.client(ClientConfig::default()).await;
    let publisher = client.publisher(topic());
    let sent = publisher.submit("sent").unwrap();
    peer.recv_publish().await;
    peer.cut();
    assert_eq!(soon(sent).await, Err(PublishError::Uncertain));
    let waits = publisher.submit("waits").unwrap();
    let mut peer = server.welcomed().await;
    let (receipt, messages) = peer.recv_publish().await;
    assert_eq!(messages, ["waits"]);
    peer.send_receipt(receipt.unwrap(), 9).await;
    assert_eq!(soon(waits).await.unwrap().seq, 9);
    let stats = client.stats();
    assert_eq!((stats.uncertain, stats.acknowledged, stats.published), (1, 1, 2));
}

#[tokio::test(start_paused = true)]
async fn a_message_without_a_receipt_becomes_uncertain() {
    let mut server = ScriptedBroker::new().await;
    let (client, mut peer) = server.client(ClientConfig::default()).await;
    let submitted = client.publisher(topic()).submit("m").unwrap();
    let answering = async {
        loop {
            peer.recv().await;
        }
    };
    tokio::select! {
        outcome = soon(submitted) => assert_eq!(outcome, Err(PublishError::Uncertain)),
        () = answering => (),
    }
}

#[tokio::test(start_paused = true)]
async fn refusals_reach_the_publisher() {
    let mut server = ScriptedBroker::new().await;
    let (client, mut peer) = server.client(ClientConfig::default()).await;
    let (mut events, publisher) = (client.events(), client.publisher(topic()));
    let submitted = publisher.submit("m").unwrap();
    let (receipt, _) = peer.recv_publish().await;
    let refused = BrokerFrame::Refused {
        why: RefusedWhy::UnknownTopic,
        topic: "t",
        receipt,
        messages: 1,
        text: "no such topic".into(),
    };
    peer.send(&refused).await;
    let expected = PublishError::Refused(RefusedWhy::UnknownTopic);
    assert_eq!(soon(submitted).await, Err(expected));
    assert_eq!(publisher.publish("again"), Err(expected), "for a moment");
    let event = soon(events.recv()).await.unwrap();
    assert!(matches!(event, ClientEvent::Refused { messages: 1, .. }), "{event:?}");
    tokio::time::advance(Duration::from_secs(2)).await;
    publisher.publish("it may be there by now").unwrap();
    assert_eq!(client.stats().refused[&RefusedWhy::UnknownTopic], 1);
}

#[tokio::test(start_paused = true)]
async fn a_message_longer_than_any_before_is_sent_alone() {
    let mut server = ScriptedBroker::new().await;
    let (client, mut peer) = server.client(ClientConfig::default()).await;
    let publisher = client.publisher(topic());
    publisher.publish("ok").unwrap();
    let (receipt, _) = peer.recv_publish().await;
    peer.send_receipt(receipt.unwrap(), 1).await;
    until(|| client.stats().acknowledged == 1).await;
    for message in ["a", "b", "much too long", "c", "d"] {
        publisher.publish(message).unwrap();
    }
    assert_eq!(peer.recv_publish().await.1, ["a", "b"]);
    let (receipt, messages) = peer.recv_publish().await;
    assert_eq!(messages, ["much too long"]);
    assert_eq!(peer.recv_publish().await.1, ["c", "d"]);
    let (why, text) = (RefusedWhy::TooLarge, "".into());
    peer.send(&BrokerFrame::Refused { why, topic: "t", receipt, messages: 1, text }).await;
    until(|| !client.stats().refused.is_empty()).await;
    let stats = client.stats();
    assert_eq!((stats.in_flight, stats.sent, stats.acknowledged), (4, 0, 1));
}

#[tokio::test(start_paused = true)]
async fn close_sends_what_waits_and_reports_what_it_knows() {
    let mut server = ScriptedBroker::new().await;
    let (client, mut peer) = server.client(ClientConfig::default()).await;
    let publisher = client.publisher(topic());
    let submitted = publisher.submit("acknowledged").unwrap();
    let (receipt, _) = peer.recv_publish().await;
    publisher.publish("forgotten").unwrap();
    let closing = client.close(Duration::from_secs(5));
    let answering = async move {
        let (last, messages) = peer.recv_publish().await;
        assert_eq!(messages, ["forgotten"]);
        assert_eq!(publisher.publish("late"), Err(PublishError::Closed));
        peer.send_receipt(receipt.unwrap(), 1).await;
        peer.send_receipt(last.expect("what is sent while closing asks"), 2).await;
        assert!(peer.recv_to_end().await.is_empty());
    };
    let (report, ()) = tokio::join!(soon(closing), answering);
    assert_eq!((report.unsent, report.uncertain), (0, 0));
    assert!(submitted.await.is_ok());
    assert_eq!(client.stats().acknowledged, 2);
}

#[tokio::test(start_paused = true)]
async fn close_keeps_its_deadline() {
    let mut server = ScriptedBroker::new().await;
    let (client, mut peer) = server.client(ClientConfig::default()).await;
    let publisher = client.publisher(topic());
    let uncertain = publisher.submit("sent").unwrap();
    peer.recv_publish().await;
    let report = client.close(Duration::from_secs(1)).await;
    assert_eq!((report.unsent, report.uncertain), (0, 1));
    assert_eq!(uncertain.await, Err(PublishError::Uncertain));

    let (client, peer) = server.client(ClientConfig::default()).await;
    let publisher = client.publisher(topic());
    peer.cut();
    until(|| !client.stats().is_connected).await;
    let unsent = publisher.submit("unsent").unwrap();
    // No listener accepts conns any more.
    drop(server);
    let report = client.close(Duration::from_secs(1)).await;
    assert_eq!((report.unsent, report.uncertain), (1, 0));
    assert_eq!(unsent.await, Err(PublishError::Unsent));
    let report = client.close(Duration::from_secs(1)).await;
    assert_eq!(report.unsent, 1, "again, it says the same");
}

#[tokio::test(start_paused = true)]
async fn dropping_a_client_resolves_its_pending_messages() {
    let mut server = ScriptedBroker::new().await;
    let (client, mut peer) = server.client(ClientConfig::default()).await;
    let publisher = client.publisher(topic());
    let submitted = publisher.submit("m").unwrap();
    peer.recv_publish().await;
    drop(client);
    assert!(timeout(QUIET_TIME, peer.recv_any()).await.is_err(), "a publisher keeps it");
    drop(publisher);
    assert_eq!(soon(submitted).await, Err(PublishError::Uncertain));
    assert!(peer.recv_to_end().await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn pings_keep_a_conn_open_and_a_silent_broker_is_noticed() {
    let mut server = ScriptedBroker::new().await;
    let (client, mut peer) = server.client(ClientConfig::default()).await;
    for _ in 0..10 {
        let frame = peer.recv_any().await;
        let Ok(ClientFrame::Ping { token }) = ClientFrame::decode(&frame) else {
            panic!("{frame:?}")
        };
        peer.send(&BrokerFrame::Pong { token }).await;
    }
    assert!(client.stats().is_connected);
    let mut events = client.events();
    let event = soon(events.recv()).await.unwrap();
    let ClientEvent::Disconnected { why } = event else { panic!("{event:?}") };
    assert_eq!(why.to_string(), "the broker sent nothing for 30s");
}

#[tokio::test(start_paused = true)]
async fn a_broker_that_closes_first_has_everything() {
    let mut server = ScriptedBroker::new().await;
    let (client, mut peer) = server.client(ClientConfig::default()).await;
    let mut events = client.events();
    let closing = client.close(Duration::from_secs(5));
    let answering = async move {
        let last = peer.recv_any().await;
        let Ok(ClientFrame::Ping { token }) = ClientFrame::decode(&last) else {
            panic!("{last:?}")
        };
        peer.send(&BrokerFrame::Pong { token }).await;
        peer.cut();
    };
    let (report, ()) = tokio::join!(soon(closing), answering);
    assert_eq!(report, ClientReport::default());
    match events.recv().await {
        Ok(ClientEvent::Disconnected { why }) => {
            assert!(matches!(*why, DisconnectReason::Closed), "{why:?}");
        }
        other => panic!("{other:?}"),
    }
}
