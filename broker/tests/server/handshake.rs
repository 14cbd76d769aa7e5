//! Tests of the handshake and of access control.

use std::time::Duration;

use rumormill_broker::{
    Access, Config, CutReason, Principal, Side, TopicConfig, proof_digest,
    wire::{BrokerFrame, ClientFrame, Hello, RefusedWhy, Welcome},
};
use rumormill_identity::{PublicKey, Purpose, SecretKey};
use rumormill_transport_api::NodeId;

use super::raw_client::{RawClient, TestBroker, publish, registry, subscribe, topics, with};

const NONCE: [u8; 32] = [7; 32];

fn key(seed: u8) -> SecretKey {
    SecretKey::from_bytes(&[seed; 32])
}

async fn server_with_key(key: Option<SecretKey>, config: Config) -> TestBroker {
    TestBroker::with(registry(), key, config).await
}

async fn hello(peer: &mut RawClient, node: Option<NodeId>) -> Welcome {
    peer.send(ClientFrame::Hello(Hello { nonce: NONCE, node })).await;
    peer.recv(|frame| match frame {
        BrokerFrame::Welcome(welcome) => welcome,
        frame => panic!("{frame:?} instead of a welcome"),
    })
    .await
}

fn signature(key: &SecretKey, welcome: &Welcome) -> [u8; 64] {
    let broker = welcome.broker.map(|(node, _)| node);
    let digest = proof_digest(Side::Client, Some(key.node()), &NONCE, broker, &welcome.nonce);
    key.sign(Purpose::Broker, &digest)
}

#[tokio::test(start_paused = true)]
async fn a_broker_with_a_key_proves_itself() {
    let server = server_with_key(Some(key(9)), topics(&["t"])).await;
    for node in [None, Some(key(1).node())] {
        let welcome = hello(&mut server.dial().await, node).await;
        let (broker, signature) = welcome.broker.expect("a proof");
        let digest = proof_digest(Side::Broker, node, &NONCE, Some(broker), &welcome.nonce);
        assert_eq!(broker, key(9).node());
        let key = PublicKey::of(broker).expect("a key");
        assert!(key.verifies(Purpose::Broker, &digest, &signature));
    }
}

#[tokio::test(start_paused = true)]
async fn a_welcome_tells_the_limits() {
    let server = TestBroker::new(topics(&["t"])).await;
    let welcome = hello(&mut server.dial().await, None).await;
    assert_eq!((welcome.idle_ms, welcome.broker), (30_000, None));
    assert!(1 << 20 <= welcome.publish_window && welcome.publish_window < welcome.max_frame);
}

#[tokio::test(start_paused = true)]
async fn only_a_node_that_proves_itself_is_that_node() {
    let access = Access::Only(vec![Principal::Node(key(1).node())]);
    let config = with([("t", TopicConfig { publish: access, ..TopicConfig::default() })]);
    for broker in [None, Some(key(9))] {
        let server = server_with_key(broker, config.clone()).await;
        let mut peer = server.dial().await;
        let welcome = hello(&mut peer, Some(key(1).node())).await;
        peer.send(ClientFrame::Prove { signature: signature(&key(1), &welcome) }).await;
        peer.publish("t", Some(1), &["m"]).await;
        assert_eq!(peer.recv_receipt().await, 1);
        assert!(server.broker.conns()[0].label.contains(&key(1).node().to_string()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_without_a_valid_signature_is_refused() {
    let server = server_with_key(Some(key(9)), topics(&["t"])).await;
    // Signatures with another key and for another nonce, and none at all.
    let mut peer = server.dial().await;
    let welcome = hello(&mut peer, Some(key(1).node())).await;
    peer.send(ClientFrame::Prove { signature: signature(&key(2), &welcome) }).await;
    assert_eq!(peer.recv_refusal().await, RefusedWhy::Unproven);
    peer.expect_end().await;

    let mut peer = server.dial().await;
    hello(&mut peer, Some(key(1).node())).await;
    peer.send(ClientFrame::Prove { signature: signature(&key(1), &welcome) }).await;
    assert_eq!(peer.recv_refusal().await, RefusedWhy::Unproven);
    peer.expect_end().await;

    let mut peer = server.dial().await;
    hello(&mut peer, Some(key(1).node())).await;
    peer.send(subscribe("t")).await;
    assert_eq!(peer.recv_refusal().await, RefusedWhy::Unexpected);
    peer.expect_end().await;

    let weak = NodeId([0; 32]);
    let mut peer = server.dial().await;
    hello(&mut peer, Some(weak)).await;
    peer.send(ClientFrame::Prove { signature: [0; 64] }).await;
    assert_eq!(peer.recv_refusal().await, RefusedWhy::Unproven);
}

#[tokio::test(start_paused = true)]
async fn an_anonymous_client_need_not_wait_for_the_welcome() {
    let server = TestBroker::new(topics(&["t"])).await;
    let mut peer = server.dial().await;
    let hello = ClientFrame::Hello(Hello { nonce: NONCE, node: None });
    let publish = publish("t", Some(5), &["m"]);
    peer.send_frames([hello.encode(), subscribe("t").encode(), publish.encode()]).await;
    peer.recv(|frame| assert!(matches!(frame, BrokerFrame::Welcome(_)), "{frame:?}")).await;
    peer.recv(|frame| assert!(matches!(frame, BrokerFrame::Subscribed(_)), "{frame:?}")).await;
    assert_eq!(peer.recv_receipt().await, 1);
    assert_eq!(peer.recv_messages(1).await, [(1, "m".into())]);
}

#[tokio::test(start_paused = true)]
async fn a_conn_must_begin_with_one_hello() {
    let server = TestBroker::new(topics(&["t"])).await;
    let mut peer = server.dial().await;
    peer.send(ClientFrame::Ping { token: 1 }).await;
    assert_eq!(peer.recv_refusal().await, RefusedWhy::Unexpected);
    peer.expect_end().await;
    let mut peer = server.peer().await;
    peer.send(ClientFrame::Hello(Hello { nonce: NONCE, node: None })).await;
    assert_eq!(peer.recv_refusal().await, RefusedWhy::Unexpected);
    peer.expect_end().await;
}

#[tokio::test(start_paused = true)]
async fn an_unfinished_handshake_times_out() {
    let server = TestBroker::new(topics(&["t"])).await;
    let (mut silent, mut half) = (server.dial().await, server.dial().await);
    hello(&mut half, Some(key(1).node())).await;
    silent.expect_end().await;
    half.expect_end().await;
    assert_eq!(server.broker.stats().cut[&CutReason::Handshake], 2);
}

/// Returns whether a client over a Unix socket may publish, and whether it may subscribe.
#[cfg(unix)]
async fn may(publish: Access, subscribe: Access) -> (bool, bool) {
    let config = with([("t", TopicConfig { publish, subscribe, ..TopicConfig::default() })]);
    let server = TestBroker::on("unix", config).await;
    let mut peer = server.peer().await;
    let denied = |frame: BrokerFrame<'_>| match frame {
        BrokerFrame::Refused { why: RefusedWhy::NotAllowed, .. } => false,
        BrokerFrame::Subscribed(_) | BrokerFrame::Receipt { .. } => true,
        frame => panic!("{frame:?}"),
    };
    peer.publish("t", Some(1), &["m"]).await;
    let may_publish = peer.recv(denied).await;
    peer.send(super::raw_client::subscribe("t")).await;
    (may_publish, peer.recv(denied).await)
}

#[cfg(unix)]
#[tokio::test]
async fn a_unix_socket_proves_users_and_groups() {
    let own_file = tempfile::tempfile().unwrap();
    let me = std::os::unix::fs::MetadataExt::uid(&own_file.metadata().unwrap());
    let only = |principal| Access::Only(vec![principal]);
    let (mine, others) = (only(Principal::Uid(me)), only(Principal::Uid(me + 1)));
    assert_eq!(may(mine.clone(), others.clone()).await, (true, false));
    assert_eq!(may(others, mine).await, (false, true));
    assert_eq!(may(Access::Only(vec![]), Access::Anybody).await, (false, true));
    let name = only(Principal::Name("a.example".into()));
    assert_eq!(may(name.clone(), name).await, (false, false));
}

#[tokio::test(start_paused = true)]
async fn names_proven_by_a_transport_are_admitted() {
    use rumormill_transport_api::PeerIdentity;
    let access = Access::Only(vec![Principal::Name("a.example".into())]);
    let config = with([("t", TopicConfig { publish: access, ..TopicConfig::default() })]);
    let server = TestBroker::new(config).await;
    for (name, is_accepted) in [("a.example", true), ("b.example", false)] {
        let (mut peer, mut conn) = RawClient::pair(&server).await;
        conn.info.proof = Some(PeerIdentity::Name(name.into()));
        server.broker.serve(conn).expect("room");
        hello(&mut peer, None).await;
        peer.publish("t", Some(1), &["m"]).await;
        if is_accepted {
            peer.recv_receipt().await;
        } else {
            assert_eq!(peer.recv_refusal().await, RefusedWhy::NotAllowed)
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_handshake_that_takes_long_but_not_too_long_is_good() {
    let server = TestBroker::new(topics(&["t"])).await;
    let mut peer = server.dial().await;
    tokio::time::advance(Duration::from_secs(4)).await;
    hello(&mut peer, None).await;
    peer.ping().await;
}
