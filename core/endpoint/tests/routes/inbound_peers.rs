//! Tests of peers that cannot be dialled, and of conns that only one side uses.

use std::time::Duration;

use rumormill_endpoint::{Class, Event};
use rumormill_transport_mem::Network;

use crate::routes::node::{CLASSES, Node, close_and_check, pause};

/// A peer that only dials gets replies and messages of all classes over the conns that it has.
async fn check_dialling_peer(
    schemes: &'static [&'static str],
    first: Class,
    len: usize,
    max_len: usize,
) {
    let network = Network::new(7);
    let client = Node::start(&network, "a", 1, schemes).await;
    let server = Node::start(&network, "b", 2, schemes).await;
    client.add_peer(&server);
    client.send_long(&server, first, "hello", len);
    server.expect_message(&client, "hello").await;
    for class in CLASSES {
        let (small, long) = (format!("small {class:?}"), format!("long {class:?}"));
        server.send(&client, class, &small);
        server.send_long(&client, class, &long, max_len);
        client.expect_message(&server, &small).await;
        assert_eq!(
            client.expect_message(&server, &long).await.len,
            max_len,
            "{schemes:?} {first:?}"
        );
    }
    client.request(&server, "a question").await;
    server.request(&client, "one back").await;
    close_and_check(client, server).await;
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_only_dials_receives_all_messages() {
    for first in CLASSES {
        check_dialling_peer(&["udp", "tcp"], first, 100 << 10, 1 << 20).await;
        check_dialling_peer(&["tcp"], first, 100, 1 << 20).await;
        check_dialling_peer(&["udp"], first, 100, 60 << 10).await;
        check_dialling_peer(&["udp", "tcp", "unix"], first, 100, 60 << 10).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_conn_that_one_side_uses_stays_open_for_both() {
    for schemes in [&["udp", "tcp"], &["tcp", "unix"]] {
        let network = Network::new(7);
        let a = Node::start(&network, "a", 1, schemes).await;
        let b = Node::start(&network, "b", 2, schemes).await;
        a.add_peer(&b);
        let (mut events, classes) = (b.endpoint.events(), [Class::Gossip, Class::Bulk]);
        // These messages also authenticate the conns: otherwise they would not be kept.
        a.send(&b, Class::Gossip, "first");
        a.request(&b, "first, too").await;
        b.expect_message(&a, "first").await;
        let ended = || [&a, &b].map(|node| node.endpoint.snapshot().links.ended);
        let before = ended();
        for index in 0..100 {
            for class in classes {
                a.send(&b, class, &format!("{class:?} {index}"));
            }
            pause(Duration::from_secs(10)).await;
        }
        for class in classes {
            b.expect_message(&a, &format!("{class:?} 99")).await;
        }
        let is_disconnect = |event| matches!(event, Event::Disconnected(_));
        assert!(!std::iter::from_fn(|| events.try_recv().ok()).any(is_disconnect));
        assert_eq!(ended(), before, "{schemes:?}");
        // When the conn is idle on both sides, both close it.
        pause(Duration::from_secs(100)).await;
        for node in [&a, &b] {
            let info = node.endpoint.peers();
            assert!(info.iter().all(|peer| !peer.is_connected), "{schemes:?} {}", node.name);
        }
        close_and_check(a, b).await;
    }
}
