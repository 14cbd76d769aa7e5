//! Tests of peers with several addresses, some of which lead nowhere or to another node.

use std::time::Duration;

use rumormill_endpoint::Class;
use rumormill_transport_api::Addr;
use rumormill_transport_mem::{Link, Network};

use crate::routes::node::{Node, close_and_check, millis, pause};

#[tokio::test(start_paused = true)]
async fn addresses_that_lead_nowhere_cause_no_long_delay() {
    let network = Network::new(7);
    let schemes = ["udp", "tcp"];
    let a = Node::start(&network, "a", 1, &schemes).await;
    let b = Node::start(&network, "b", 2, &schemes).await;
    let another = Node::start(&network, "c", 3, &schemes).await;
    let silent = Node::start(&network, "d", 4, &schemes).await;
    for scheme in schemes {
        network.partition_both(&format!("a-{scheme}"), &format!("d-{scheme}"));
    }
    // Two addresses do not answer, one is another node, and one is the dialer itself.
    let closed: Addr = "tcp://unused".parse().expect("an address");
    let nodes = [&silent.at, &another.at, &a.at, &vec![closed], &silent.at, &b.at];
    let all = nodes.into_iter().flatten().cloned().collect();
    a.endpoint.set_peer_addrs(b.id(), all).expect("room");
    let took = a.request(&b, "first").await;
    assert!(took <= millis(600), "{took:?}");
    a.send(&b, Class::Gossip, "second");
    let since = tokio::time::Instant::now();
    let took = b.expect_message(&a, "second").await.at - since;
    assert!(took <= millis(600), "{took:?}");
    let status = a.endpoint.peer_status(b.id()).expect("it is known");
    assert!(b.at.contains(&status.route.clone().expect("a route")), "{status:?}");
    assert_eq!(status.failures.len(), 4, "one for each address that was dialled: {status:?}");
    pause(Duration::from_secs(3)).await;
    a.send(&b, Class::Gossip, "third");
    assert_eq!(b.expect_message(&a, "third").await.scheme, "udp");
    another.close().await;
    silent.close().await;
    close_and_check(a, b).await;
}

/// A conn that the peer has authenticated replaces the one before at the peer. So an attempt that
/// has lost must not get that far, whatever the latencies are.
#[tokio::test(start_paused = true)]
async fn attempts_that_have_lost_leave_no_conn_at_the_peer() {
    for latency in (10..260).step_by(10) {
        let network = Network::new(7);
        let schemes = ["tcp", "quic"];
        let a = Node::start(&network, "a", 1, &schemes).await;
        let b = Node::start(&network, "b", 2, &schemes).await;
        let slow = Link { latency: millis(latency), ..Link::default() };
        network.set_link("a-tcp", "b-tcp", slow);
        network.set_link("b-tcp", "a-tcp", slow);
        a.add_peer(&b);
        a.request(&b, "first").await;
        let [dialled, verified] =
            [a.endpoint.snapshot().links.dialled, b.endpoint.snapshot().links.verified];
        assert_eq!(dialled, verified, "{latency} ms");
        pause(Duration::from_secs(10)).await;
        a.request(&b, "second").await;
        let snapshot = a.endpoint.snapshot();
        assert_eq!(snapshot.class(Class::Bulk).uncertain, 0, "{latency} ms");
        close_and_check(a, b).await;
    }
}
