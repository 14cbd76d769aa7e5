//! Tests of session resumption, and of the identities that resumed sessions prove.

use rumormill_identity::tls::node_of;
use rumormill_testkit::soon;
use rumormill_transport_api::{AnyConn, Error, Expect, Listener};
use rustls::HandshakeKind;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::tls::{
    node::{Node, accept, close, recv_to_end, while_accepting},
    raw_peer::{self, RawPeer},
};

/// Dials once with each of `options`. Returns the kind of each handshake as the listener sees it.
async fn kinds_of_dials(options: &[&str]) -> Vec<HandshakeKind> {
    let (server, client) = (Node::new(), Node::new());
    let peer = RawPeer::of(&server.credentials);
    let (listener, addr) = raw_peer::listen().await;
    let mut kinds = Vec::new();
    for options in options {
        let addr = format!("{addr}{options}").parse().unwrap();
        let (dialled, accepted) = tokio::join!(client.dial(&addr), peer.accept(&listener));
        let (mut dialled, mut accepted) = (dialled.unwrap(), accepted.unwrap());
        assert_eq!(dialled.info.proof, server.proof());
        let (_, session) = accepted.get_ref();
        let certificate = session.peer_certificates().unwrap().first().unwrap();
        assert_eq!(node_of(certificate), Some(client.id()));
        kinds.push(session.handshake_kind().unwrap());
        // The dialer has received its ticket when `close` is done.
        close(&mut dialled.writer).await;
        accepted.shutdown().await.unwrap();
        assert!(matches!(recv_to_end(&mut dialled.reader).await, (_, Error::Closed)));
    }
    kinds
}

/// Accepts three conns. Returns the kind of each handshake as the dialer sees it.
async fn kinds_of_accepts(options: &str) -> Vec<HandshakeKind> {
    let (server, client) = (Node::new(), Node::new());
    let peer = RawPeer::of(&client.credentials);
    let mut listener = server.listen_at(&format!("tls://127.0.0.1:0{options}")).await;
    let addr = listener.addr().clone();
    let mut kinds = Vec::new();
    for _ in 0..3 {
        let (dialled, accepted) = tokio::join!(peer.connect(&addr), accept(&mut listener));
        let (mut dialled, AnyConn { info, mut writer, .. }) = (dialled.unwrap(), accepted);
        assert_eq!(info.proof, client.proof());
        close(&mut writer).await;
        assert_eq!(soon(dialled.read(&mut [0])).await.unwrap(), 0);
        let (_, session) = dialled.get_ref();
        assert_eq!(session.tls13_tickets_received(), 1, "each listener sends one");
        kinds.push(session.handshake_kind().unwrap());
    }
    kinds
}

const FULL: HandshakeKind = HandshakeKind::Full;
const RESUMED: HandshakeKind = HandshakeKind::Resumed;

#[tokio::test]
async fn dialled_sessions_are_resumed_unless_disabled() {
    let options = ["", "", "?resumption=false", "?resumption=true", ""];
    assert_eq!(kinds_of_dials(&options).await, [FULL, RESUMED, FULL, RESUMED, RESUMED]);
}

#[tokio::test]
async fn accepted_sessions_are_resumed_unless_disabled() {
    assert_eq!(kinds_of_accepts("").await, [FULL, RESUMED, RESUMED]);
    assert_eq!(kinds_of_accepts("?resumption=false").await, [FULL; 3]);
}

#[tokio::test]
async fn a_resumed_session_still_checks_the_expected_node() {
    let (server, client) = (Node::new(), Node::new());
    let mut listener = server.listen().await;
    let addr = listener.addr().clone();
    for _ in 0..3 {
        let (mut dialled, _accepted) = client.connect(&mut listener).await;
        close(&mut dialled.writer).await;
    }
    let other = client.dial_expecting(&addr, Expect::Node(client.id()));
    let error = while_accepting(&mut listener, other).await.unwrap_err();
    assert!(matches!(error, Error::Unproven { .. }), "{error:?}");
    let same = client.dial_expecting(&addr, Expect::Node(server.id()));
    let (dialled, _accepted) = tokio::join!(same, accept(&mut listener));
    assert_eq!(dialled.unwrap().info.proof, server.proof());
}

#[tokio::test]
async fn another_key_at_the_same_address_is_noticed() {
    let (first, second, client) = (Node::new(), Node::new(), Node::new());
    let (listener, addr) = raw_peer::listen().await;
    let peer = RawPeer::of(&first.credentials);
    for expect in [Expect::Any, Expect::Node(first.id())] {
        let dialling = client.dial_expecting(&addr, expect);
        let (dialled, _accepted) = tokio::join!(dialling, peer.accept(&listener));
        let mut dialled = dialled.unwrap();
        assert_eq!(dialled.info.proof, first.proof());
        close(&mut dialled.writer).await;
    }
    let peer = RawPeer::of(&second.credentials);
    let (dialled, accepted) = tokio::join!(client.dial(&addr), peer.accept(&listener));
    assert_eq!(dialled.unwrap().info.proof, second.proof());
    let (_, session) = accepted.as_ref().unwrap().get_ref();
    assert_eq!(session.handshake_kind(), Some(FULL));
    let expected = client.dial_expecting(&addr, Expect::Node(first.id()));
    let (dialled, _) = tokio::join!(expected, peer.accept(&listener));
    let error = dialled.unwrap_err();
    assert!(matches!(error, Error::Unproven { .. }), "{error:?}");
}
