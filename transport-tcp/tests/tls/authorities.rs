//! Tests of nodes whose names are certified by authorities.

use std::sync::Arc;

use rumormill_identity::SecretKey;
use rumormill_transport_api::{
    Addr, AnyConn, AnyListener, Batch, Credentials, Error, Expect, Listener, PeerIdentity, Reader,
    Writer,
};

use rumormill_testkit::{Authority, KeyType, soon};
use tokio_rustls::TlsAcceptor;

use crate::tls::{
    node::{Node, accept, exchange, while_accepting},
    raw_peer::{self, RawPeer},
};

/// Returns a node with a certificate for these names.
fn certified(authority: &Authority, names: &[&str]) -> Node {
    Node::of(credentials(authority, names, Authority::FAR_FUTURE, KeyType::P256))
}

fn credentials(authority: &Authority, names: &[&str], year: i32, key_type: KeyType) -> Credentials {
    let certificate = authority.issue(names, year, key_type);
    Credentials {
        node: SecretKey::generate().node(),
        chain: vec![certificate.der],
        key: certificate.key_der.into(),
        authorities: vec![authority.certificate().der.clone()],
    }
}

fn expect_name(name: &str) -> Expect {
    Expect::Name(name.into())
}

/// Returns the address of a listener with the host name `localhost`.
fn localhost(listener: &AnyListener) -> Addr {
    let port = listener.addr().rest().rsplit(':').next().unwrap();
    format!("tls://localhost:{port}").parse().unwrap()
}

async fn check_unproven(client: &Node, listener: &mut AnyListener, expect: Expect, reason: &str) {
    let addr = localhost(listener);
    let error = while_accepting(listener, client.dial_expecting(&addr, expect)).await.unwrap_err();
    assert!(matches!(error, Error::Unproven { .. }), "{error:?}");
    assert!(error.to_string().contains(reason), "{error}");
}

/// Dials a listener that refuses the client, and checks what `recv`, `close` and `send` report.
async fn check_refused(client: &Node, listener: &mut AnyListener, reason: &str) {
    let addr = localhost(listener);
    for way in 0..3 {
        let refused = async {
            let mut conn = client.dial(&addr).await.expect("a listener has the last word");
            loop {
                let mut batch: Batch = ["let me in"].into_iter().collect();
                let result = match way {
                    0 => conn.reader.recv(&mut Vec::new()).await,
                    1 => conn.writer.close().await,
                    _ => conn.writer.send(&mut batch).await,
                };
                if let Err(error) = result {
                    return error;
                }
            }
        };
        let error = while_accepting(listener, soon(refused)).await;
        assert!(matches!(error, Error::Refused { .. }), "by way {way}: {error:?}");
        assert!(error.to_string().contains(reason), "{error}");
    }
}

#[tokio::test]
async fn both_sides_learn_the_others_name() {
    let authority = Authority::generate();
    let server = certified(&authority, &["server.example", "localhost", "127.0.0.1"]);
    let client = certified(&authority, &["client.example"]);
    let mut listener = server.listen().await;
    let by_name = localhost(&listener);
    let by_address = listener.addr().clone();
    for (addr, expect, proven) in [
        (&by_name, Expect::Any, "localhost"),
        (&by_address, Expect::Any, "127.0.0.1"),
        (&by_address, expect_name("server.example"), "server.example"),
    ] {
        let dialling = async { client.dial_expecting(addr, expect).await.unwrap() };
        let (mut dialled, mut accepted) = tokio::join!(dialling, accept(&mut listener));
        assert_eq!(dialled.info.proof, Some(PeerIdentity::Name(proven.into())));
        assert_eq!(accepted.info.proof, Some(PeerIdentity::Name("client.example".into())));
        exchange(&mut dialled, &mut accepted).await;
    }
}

#[tokio::test]
async fn another_name_is_unproven() {
    let authority = Authority::generate();
    let (server, client) =
        (certified(&authority, &["server.example"]), certified(&authority, &["client"]));
    let mut listener = server.listen().await;
    check_unproven(&client, &mut listener, Expect::Any, "not valid for name").await;
    check_unproven(&client, &mut listener, expect_name("other.example"), "not valid for name")
        .await;
    while_accepting(&mut listener, server.wait_for_failed_handshakes(2)).await;
    // An earlier conn does not count for another name than the one that was proven in it.
    let addr = localhost(&listener);
    let right = client.dial_expecting(&addr, expect_name("server.example"));
    let (dialled, mut accepted) = tokio::join!(right, accept(&mut listener));
    exchange(&mut dialled.unwrap(), &mut accepted).await;
    check_unproven(&client, &mut listener, expect_name("other.example"), "not valid for name")
        .await;
}

#[tokio::test]
async fn node_ids_and_invalid_names_cannot_be_expected() {
    let client = certified(&Authority::generate(), &["client.example"]);
    let addr = "tls://127.0.0.1:1".parse().unwrap();
    for expect in
        [Expect::Node(client.id()), expect_name(""), expect_name("no name"), expect_name("-")]
    {
        let error = client.dial_expecting(&addr, expect).await.unwrap_err();
        assert!(matches!(error, Error::Unsupported { .. }), "{error:?}");
    }
}

#[tokio::test]
async fn an_expired_certificate_proves_nothing() {
    let authority = Authority::generate();
    let (good, expired) = (
        certified(&authority, &["localhost"]),
        Node::of(credentials(&authority, &["localhost"], 2001, KeyType::P256)),
    );
    let mut listener = expired.listen().await;
    check_unproven(&good, &mut listener, Expect::Any, "expired").await;
    let mut listener = good.listen().await;
    check_refused(&expired, &mut listener, "our certificate has expired").await;
    while_accepting(&mut listener, good.wait_for_failed_handshakes(3)).await;
}

#[tokio::test]
async fn certificates_of_an_untrusted_authority_are_refused() {
    let (one, other) = (
        certified(&Authority::generate(), &["localhost"]),
        certified(&Authority::generate(), &["localhost"]),
    );
    let mut listener = one.listen().await;
    check_unproven(&other, &mut listener, Expect::Any, "no authority that this side trusts").await;
    // A client that trusts the listener's authority, but has a certificate from another one.
    let authority = Authority::generate();
    let client = Credentials {
        authorities: vec![authority.certificate().der.clone()],
        ..credentials(&Authority::generate(), &["client"], Authority::FAR_FUTURE, KeyType::P256)
    };
    let mut listener = certified(&authority, &["localhost"]).listen().await;
    check_refused(&Node::of(client), &mut listener, "authority of our certificate").await;
}

#[tokio::test]
async fn nodes_with_and_without_an_authority_do_not_mix() {
    let authority = Authority::generate();
    // Its key has the type that nodes use.
    let server =
        Node::of(credentials(&authority, &["localhost"], Authority::FAR_FUTURE, KeyType::Ed25519));
    let node = Node::new();
    let mut listener = server.listen().await;
    check_refused(&node, &mut listener, "authority").await;
    let mut listener = node.listen().await;
    let addr = localhost(&listener);
    let error = while_accepting(&mut listener, server.dial(&addr)).await.unwrap_err();
    assert!(matches!(error, Error::Unproven { .. }), "{error:?}");
}

/// Both halves report the refusal in their own tasks, even if the listener keeps the stream open.
#[tokio::test]
async fn both_halves_report_a_refusal() {
    let authority = Authority::generate();
    let server = credentials(&authority, &["localhost"], Authority::FAR_FUTURE, KeyType::Ed25519);
    let peer = RawPeer::of(&server.into());
    let (listener, addr) = raw_peer::listen().await;
    for _ in 0..20 {
        let refusing = async {
            let (stream, _) = listener.accept().await.unwrap();
            let acceptor = TlsAcceptor::from(Arc::new(peer.server.clone()));
            let (_, stream) = acceptor.accept(stream).into_fallible().await.unwrap_err();
            stream
        };
        let dialling = async { Node::new().dial(&addr).await.unwrap() };
        let (AnyConn { mut reader, mut writer, .. }, _stream) = tokio::join!(dialling, refusing);
        let receiving = tokio::spawn(async move { reader.recv(&mut Vec::new()).await });
        let closing = tokio::spawn(async move { writer.close().await });
        for result in [soon(receiving).await, soon(closing).await] {
            let error = result.unwrap().unwrap_err();
            assert!(matches!(error, Error::Refused { .. }), "{error:?}");
        }
    }
}
