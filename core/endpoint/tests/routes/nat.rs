//! Tests of peers behind a NAT: they dial, and cannot be dialled.

use std::time::Duration;

use rumormill_endpoint::{Class, Event};
use rumormill_transport_mem::Network;

use crate::routes::{
    node::{CLASSES, Node, close_and_check, millis, pause},
    transports::host,
};

/// A node behind a NAT, one that it has dialled, and the address that the other takes for that of
/// the first: nothing answers there.
struct Nat {
    inside: Node,
    outside: Node,
    nowhere: Node,
}

impl Nat {
    async fn start(schemes: &'static [&'static str], first: Class) -> Self {
        let network = Network::new(7);
        let inside = Node::start(&network, "a", 1, schemes).await;
        let outside = Node::start(&network, "b", 2, schemes).await;
        let nowhere = Node::start(&network, "c", 3, schemes).await;
        for scheme in schemes {
            network.partition_both(&host("b", scheme), &host("c", scheme));
        }
        inside.add_peer(&outside);
        outside.endpoint.set_peer_addrs(inside.id(), nowhere.at.clone()).expect("room");
        inside.send(&outside, first, "hello");
        outside.expect_message(&inside, "hello").await;
        Self { inside, outside, nowhere }
    }

    async fn close(self) {
        self.nowhere.close().await;
        close_and_check(self.inside, self.outside).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_first_message_takes_an_open_conn() {
    for schemes in [&["udp", "tcp"][..], &["udp"], &["tcp"]] {
        for first in CLASSES {
            let nat = Nat::start(schemes, first).await;
            let took = nat.outside.request(&nat.inside, "who is there?").await;
            assert!(took <= millis(300), "{schemes:?} {first:?}: {took:?}");
            for class in CLASSES {
                let label = format!("{class:?}");
                nat.outside.send(&nat.inside, class, &label);
                pause(millis(300)).await;
                assert!(nat.inside.find_message(&nat.outside, &label).is_some(), "{label}");
            }
            let took = nat.outside.request(&nat.inside, "and now?").await;
            assert!(took <= millis(10), "{schemes:?} {first:?}: {took:?}");
            nat.close().await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn the_only_conn_is_kept_alive() {
    for schemes in [&["udp", "tcp"][..], &["udp"], &["tcp"]] {
        let nat = Nat::start(schemes, Class::Gossip).await;
        let mut events = nat.outside.endpoint.events();
        for silence in [95, 1000, 10_000] {
            pause(Duration::from_secs(silence)).await;
            let took = nat.outside.request(&nat.inside, &format!("after {silence} s")).await;
            assert!(took <= millis(150), "{schemes:?}: {took:?} after {silence} s");
        }
        let is_disconnect = |event| matches!(event, Event::Disconnected(_));
        assert!(!std::iter::from_fn(|| events.try_recv().ok()).any(is_disconnect));
        nat.close().await;
    }
}

#[tokio::test(start_paused = true)]
async fn conns_of_peers_that_can_be_dialled_are_closed_when_idle() {
    let network = Network::new(7);
    let a = Node::start(&network, "a", 1, &["udp", "tcp"]).await;
    let b = Node::start(&network, "b", 2, &["udp", "tcp"]).await;
    a.add_peer(&b);
    b.add_peer(&a);
    a.send(&b, Class::Gossip, "hello");
    a.request(&b, "hello, too").await;
    pause(Duration::from_secs(300)).await;
    for node in [&a, &b] {
        assert!(node.endpoint.peers().iter().all(|peer| !peer.is_connected), "{}", node.name);
    }
    close_and_check(a, b).await;
}

#[tokio::test(start_paused = true)]
async fn a_peer_is_dialled_in_turn_only_once_its_conn_is_unused_or_old() {
    for (minutes, dials_in_use) in [(5, 0), (12, 1)] {
        let network = Network::new(7);
        let dialer = Node::start(&network, "a", 1, &["udp"]).await;
        let listener = Node::start(&network, "b", 2, &["udp"]).await;
        dialer.add_peer(&listener);
        listener.add_peer(&dialer);
        let dials =
            || listener.endpoint.snapshot().transports.iter().map(|it| it.dialled).sum::<u64>();
        for round in 0..minutes {
            dialer.request(&listener, &round.to_string()).await;
            pause(Duration::from_secs(60)).await;
        }
        assert_eq!(dials(), dials_in_use);
        pause(Duration::from_secs(180)).await;
        assert_eq!(dials(), 1);
        assert_eq!(listener.endpoint.internals().live_session(dialer.id()), None);
    }
}
