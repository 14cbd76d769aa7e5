//! Tests with clients that break the protocol. Other clients do not notice them.

use rumormill_broker::{
    CutReason,
    wire::{AckKind, BrokerFrame, ClientFrame, Hello, Malformed, RefusedWhy, Resume, Subscribe},
};
use rumormill_registry::Registry;
use rumormill_transport_api::bytes::Bytes;

use super::{
    faulty_transport::{FAILURES, FATAL, FAULTY_MEM},
    raw_client::{TestBroker, WAIT, publish, subscribe, topics},
};

/// Returns one frame of each kind that a client may send after the handshake.
fn frames() -> Vec<Bytes> {
    let resume = Some(Resume { epoch: 3, after: 4 });
    let requests = [
        publish("t", Some(1), &["one", "", "three"]),
        publish("t", None, &["one"]),
        ClientFrame::Subscribe(Subscribe { topic: "t", window: 9, resume }),
        ClientFrame::Unsubscribe { topic: "t" },
        ClientFrame::Seen { topic: "t", through: 5 },
        ClientFrame::Settle { topic: "t", verdict: AckKind::GiveBack, runs: vec![(1, 2), (3, 4)] },
        ClientFrame::Ping { token: 6 },
    ];
    requests.iter().map(ClientFrame::encode).collect()
}

/// Returns frames that are malformed in every possible way.
fn malformed() -> Vec<Bytes> {
    let mut bad = vec![Bytes::new(), Bytes::from_static(b"\xff\xff\xff\xff")];
    for frame in frames() {
        let cuts = (0..frame.len()).map(|end| frame.slice(..end));
        let longer = Bytes::from([&frame[..], &[0]].concat());
        bad.extend(cuts.chain([longer]).filter(|frame| ClientFrame::decode(frame).is_err()));
    }
    let mut text = publish("t", None, &["one"]).encode().to_vec();
    text[3] = 0xff;
    bad.push(text.into());
    bad
}

#[tokio::test(start_paused = true)]
async fn malformed_frames_cost_their_conn_and_no_other() {
    let server = TestBroker::new(topics(&["t"])).await;
    let (mut publisher, mut subscriber) = (server.peer().await, server.peer().await);
    subscriber.subscribe("t").await;
    let bad = malformed();
    assert!(100 < bad.len());
    for (at, frame) in (1..).zip(&bad) {
        let mut peer = server.peer().await;
        peer.subscribe("t").await;
        // Frames after the malformed one are ignored.
        peer.send_frames([frame.clone(), publish("t", None, &["never"]).encode()]).await;
        assert_eq!(peer.recv_refusal().await, RefusedWhy::Malformed, "{frame:?}");
        peer.expect_end().await;
        publisher.publish("t", None, &["m"]).await;
        assert_eq!(subscriber.recv_messages(1).await, [(at, "m".into())]);
    }
    publisher.ping().await;
    let stats = server.broker.stats();
    assert_eq!(stats.cut[&CutReason::Malformed], bad.len() as u64);
}

#[tokio::test(start_paused = true)]
async fn malformed_hellos_are_refused() {
    let server = TestBroker::new(topics(&["t"])).await;
    let hello = ClientFrame::Hello(Hello { nonce: [1; 32], node: None }).encode();
    for end in 0..hello.len() {
        let frame = hello.slice(..end);
        assert_eq!(ClientFrame::decode(&frame), Err(Malformed::Short));
        let mut peer = server.dial().await;
        peer.send_frames([frame]).await;
        assert_eq!(peer.recv_refusal().await, RefusedWhy::Malformed, "{end}");
        peer.expect_end().await;
    }
    let mut peer = server.dial().await;
    peer.send_frames(["GET / HTTP/1.1\r\n".into()]).await;
    assert_eq!(peer.recv_refusal().await, RefusedWhy::Malformed);
}

#[tokio::test]
async fn bytes_that_are_no_frames_disturb_no_other_client() {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let server = TestBroker::on("tcp", topics(&["t"])).await;
    let mut subscriber = server.peer().await;
    subscriber.subscribe("t").await;
    for bytes in [&b"GET / HTTP/1.1\r\n\r\n"[..], b"\xff\xff\xff\xff", b"\0\0\0\x05ab", b""] {
        let mut stream = tokio::net::TcpStream::connect(server.addr.rest()).await.expect("a conn");
        stream.write_all(bytes).await.expect("sent");
        stream.shutdown().await.expect("ended");
        let mut reply = Vec::new();
        let _ = WAIT.soon(stream.read_to_end(&mut reply)).await;
    }
    let mut publisher = server.peer().await;
    publisher.publish("t", None, &["m"]).await;
    assert_eq!(subscriber.recv_messages(1).await, [(1, "m".into())]);
    WAIT.until(|| server.broker.stats().conns == 2).await;
}

#[tokio::test(start_paused = true)]
async fn names_are_checked_and_unknown_ones_are_refused() {
    let server = TestBroker::new(topics(&["t"])).await;
    let mut peer = server.peer().await;
    let cases = [
        ("nobody", RefusedWhy::UnknownTopic),
        ("", RefusedWhy::BadName),
        ("a\tb", RefusedWhy::BadName),
        (".a", RefusedWhy::BadName),
    ];
    for (name, wanted) in cases {
        peer.publish(name, Some(8), &["a", "b"]).await;
        peer.recv(|frame| match frame {
            BrokerFrame::Refused { why, topic, receipt, messages, .. } => {
                assert_eq!((why, topic, receipt, messages), (wanted, name, Some(8), 2));
            }
            frame => panic!("{frame:?}"),
        })
        .await;
        peer.send(subscribe(name)).await;
        assert_eq!(peer.recv_refusal().await, wanted);
        peer.send(ClientFrame::Unsubscribe { topic: name }).await;
        assert_eq!(peer.recv_refusal().await, wanted);
    }
    peer.ping().await;
}

#[tokio::test(start_paused = true)]
async fn acks_without_a_subscription_are_counted_and_ignored() {
    let server = TestBroker::new(topics(&["t"])).await;
    let mut peer = server.peer().await;
    peer.send(ClientFrame::Unsubscribe { topic: "t" }).await;
    assert_eq!(peer.recv_refusal().await, RefusedWhy::NotSubscribed);
    // The subscription may have ended while these frames were in transit.
    for topic in ["t", "gone"] {
        peer.send(ClientFrame::Seen { topic, through: 1 }).await;
        peer.send(ClientFrame::Settle { topic, verdict: AckKind::Done, runs: vec![(1, 1)] }).await;
    }
    peer.subscribe("t").await;
    assert_eq!(server.broker.stats().late_confirmations, 4);
    peer.send(subscribe("t")).await;
    assert_eq!(peer.recv_refusal().await, RefusedWhy::AlreadySubscribed);
    peer.ping().await;
}

#[tokio::test(start_paused = true)]
async fn a_panic_in_a_task_of_a_conn_costs_no_more_than_the_conn() {
    let server =
        TestBroker::with(Registry::of([FAULTY_MEM]).expect("one"), None, topics(&["t"])).await;
    let (mut other, mut peer) = (server.peer().await, server.peer().await);
    other.subscribe("t").await;
    peer.subscribe("t").await;
    peer.send_frames([Bytes::from_static(FATAL)]).await;
    peer.expect_end().await;
    WAIT.until(|| server.broker.stats().conns == 1).await;
    let stats = server.broker.stats();
    assert_eq!((stats.cut[&CutReason::Panicked], stats.topics["t"].subscribers), (1, 1));
    other.publish("t", None, &["m"]).await;
    assert_eq!(other.recv_messages(1).await, [(1, "m".into())]);
}

#[tokio::test(start_paused = true)]
async fn a_listener_that_lacks_descriptors_goes_on() {
    let server =
        TestBroker::with(Registry::of([FAULTY_MEM]).expect("one"), None, topics(&["t"])).await;
    server.peer().await.ping().await;
    assert_eq!(server.broker.stats().failed_accepts, FAILURES);
}
