//! Conns between two nodes.

use std::time::Duration;

use rumormill_testkit::{Wait, soon};
use rumormill_transport_api::{
    Batch, Error, Expect, Listener, PeerIdentity, Target, Transport, Writer,
};

use crate::support::{accept, listen, node, recv, send};

#[tokio::test]
async fn nodes_prove_themselves_to_each_other_in_both_versions() {
    let ((alice_id, alice), (bob_id, bob)) = (node(), node());
    let mut listener = listen(&alice).await;
    for version in ["1.2", "1.3"] {
        let addr = format!("{}?version={version}", listener.addr()).parse().unwrap();
        let target = Target { expect: Expect::Node(alice_id), ..Target::new(addr) };
        let mut dialled = soon(bob.dial(&target)).await.unwrap();
        let mut accepted = accept(&mut listener).await;
        assert_eq!(dialled.info.proof, Some(PeerIdentity::Node(alice_id)));
        assert_eq!(accepted.info.proof, Some(PeerIdentity::Node(bob_id)));
        for message in ["hello", ""] {
            send(&mut dialled.writer, message).await;
            assert_eq!(recv(&mut accepted.reader).await.unwrap(), [message]);
            send(&mut accepted.writer, message).await;
            assert_eq!(recv(&mut dialled.reader).await.unwrap(), [message]);
        }
        soon(accepted.writer.close()).await.unwrap();
        assert!(matches!(recv(&mut dialled.reader).await, Err(Error::Closed)), "{version}");
        assert!(matches!(recv(&mut accepted.reader).await, Err(Error::Closed)), "{version}");
        let late = soon(dialled.writer.send(&mut Batch::from_iter(["late"]))).await;
        assert!(matches!(late, Err(Error::Closed)), "{late:?}");
    }
}

#[tokio::test]
async fn another_node_is_not_dialled() {
    let ((_, alice), (bob_id, bob)) = (node(), node());
    let listener = listen(&alice).await;
    let expect = Expect::Node(bob_id);
    let target = Target { expect, ..Target::new(listener.addr().clone()) };
    let error = soon(bob.dial(&target)).await.map(drop).unwrap_err();
    assert!(matches!(error, Error::Unproven { .. }), "{error:?}");
}

#[tokio::test(start_paused = true)]
async fn a_silent_address_is_unreachable() {
    let silent = tokio::net::UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let addr = format!("dtls://{}", silent.local_addr().unwrap());
    let wait = Wait::within(Duration::from_secs(30));
    let error = wait.soon(node().1.dial(&Target::new(addr.parse().unwrap()))).await.map(drop);
    let error = error.unwrap_err();
    assert!(matches!(error, Error::Unreachable { .. }) && error.is_retryable(), "{error:?}");
}
