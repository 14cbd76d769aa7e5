//! Peers whose names an authority has certified.

use rumormill_testkit::{Authority, KeyType, soon};
use rumormill_transport_api::{Error, Expect, Listener, PeerIdentity, Target, Transport};

use crate::support::{accept, certified, listen, node, recv, send};

#[tokio::test]
async fn peers_prove_names_on_both_curves() {
    let authority = Authority::generate();
    let alice = certified(&authority, "localhost", KeyType::P384).unwrap();
    let bob = certified(&authority, "bob.example", KeyType::P256).unwrap();
    let mut listener = listen(&alice).await;
    let port = listener.addr().rest().rsplit_once(':').unwrap().1.to_owned();
    for version in ["1.2", "1.3"] {
        let addr = format!("dtls://localhost:{port}?version={version}").parse().unwrap();
        let mut dialled = soon(bob.dial(&Target::new(addr))).await.unwrap();
        let mut accepted = accept(&mut listener).await;
        assert_eq!(dialled.info.proof, Some(PeerIdentity::Name("localhost".into())));
        assert_eq!(accepted.info.proof, Some(PeerIdentity::Name("bob.example".into())));
        send(&mut dialled.writer, "hello").await;
        assert_eq!(recv(&mut accepted.reader).await.unwrap(), ["hello"]);
    }
}

#[tokio::test]
async fn unknown_authorities_names_and_nodes_are_refused() {
    let authority = Authority::generate();
    let alice = certified(&authority, "localhost", KeyType::P256).unwrap();
    let bob = certified(&authority, "bob.example", KeyType::P256).unwrap();
    let stranger = certified(&Authority::generate(), "bob.example", KeyType::P256).unwrap();
    let listener = listen(&alice).await;
    let port = listener.addr().rest().rsplit_once(':').unwrap().1;
    let localhost = Target::new(format!("dtls://localhost:{port}").parse().unwrap());
    let other = Target { expect: Expect::Name("carol.example".into()), ..localhost.clone() };
    for (dialer, target) in [(&stranger, &localhost), (&bob, &other), (&node().1, &localhost)] {
        let error = soon(dialer.dial(target)).await.map(drop).unwrap_err();
        assert!(matches!(error, Error::Unproven { .. }), "{error:?}");
    }
}

#[test]
fn other_keys_than_those_of_ecdsa_are_refused_with_a_hint() {
    let error =
        certified(&Authority::generate(), "localhost", KeyType::Ed25519).map(drop).unwrap_err();
    let text = error.to_string();
    assert!(text.contains("'key'") && text.contains("openssl genpkey -algorithm EC"), "{text}");
}
