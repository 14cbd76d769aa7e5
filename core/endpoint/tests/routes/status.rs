//! Tests of how a peer is reported: its route, why others do not lead there, and when it is stuck.

use rumormill_endpoint::{Class, PeerStatus};
use rumormill_transport_api::{Addr, Timeouts};
use rumormill_transport_conformance::Traffic;
use rumormill_transport_mem::{Link, Network};
use tokio::time::{Duration, Instant};

use crate::routes::node::{Node, close_and_check, millis, pause};

fn status(of: &Node, peer: &Node) -> PeerStatus {
    of.endpoint.peer_status(peer.id()).expect("it is known")
}

/// Returns the reason why an address does not lead to the peer.
fn reason(status: &PeerStatus, addr: &Addr) -> Option<String> {
    let failure = status.failures.iter().find(|(failed, _)| failed == addr);
    failure.map(|(_, why)| why.to_string())
}

#[tokio::test(start_paused = true)]
async fn the_status_has_route_round_trip_and_reasons() {
    let network = Network::new(7);
    network.set_default_link(Link { latency: millis(20), ..Link::default() });
    let schemes = ["tcp", "quic"];
    let a = Node::start(&network, "a", 1, &schemes).await;
    let b = Node::start(&network, "b", 2, &schemes).await;
    assert_eq!(a.endpoint.peer_status(b.id()), None, "it is not known yet");
    a.add_peer(&b);
    assert_eq!(status(&a, &b), PeerStatus::default(), "nothing was tried");
    a.set_traffic("tcp", Traffic::Refused);
    a.request(&b, "hello").await;
    pause(Duration::from_secs(3)).await;
    let found = status(&a, &b);
    assert_eq!(found.route.as_ref(), Some(&b.at[1]), "{found:?}");
    assert_eq!((found.round_trip, found.is_relayed), (Some(millis(40)), false), "{found:?}");
    assert!(found.last_heard.is_some_and(|ago| ago <= Duration::from_secs(3)), "{found:?}");
    assert!(reason(&found, &b.at[0]).is_some(), "{found:?}");
    assert_eq!(found.failures.len(), 1, "{found:?}");
    let accepted = status(&b, &a);
    assert_eq!(accepted.route.map(|addr| addr.scheme().to_owned()), Some("quic".into()));
    a.set_traffic("tcp", Traffic::Open);
    pause(Duration::from_secs(5)).await;
    let found = status(&a, &b);
    assert_eq!((found.route.as_ref(), found.failures.len()), (Some(&b.at[0]), 0), "{found:?}");
    close_and_check(a, b).await;
}

#[tokio::test(start_paused = true)]
async fn the_status_has_addresses_that_are_never_dialled() {
    let network = Network::new(7);
    let a = Node::start(&network, "a", 1, &["tcp"]).await;
    let b = Node::start(&network, "b", 2, &["tcp"]).await;
    let addr = |text: &str| text.parse::<Addr>().expect("an address");
    let (loopback, unlinked) = (addr("tcp://127.0.0.1:1"), addr("quic://192.0.2.1:1"));
    let advertised = vec![loopback.clone(), unlinked.clone()];
    a.endpoint.internals().set_advertised_addrs(b.id(), advertised).expect("room");
    let found = status(&a, &b);
    assert!(reason(&found, &loopback).is_some_and(|why| why.contains("`loopback`")), "{found:?}");
    assert!(reason(&found, &unlinked).is_some_and(|why| why.contains("no transport 'quic'")));
    let c = Node::start(&network, "c", 3, &["tcp"]).await;
    a.endpoint.set_peer_addrs(b.id(), vec![c.at[0].clone()]).expect("room");
    a.endpoint.request(b.id(), "who are you?", millis(100)).await.expect_err("it is another");
    let found = status(&a, &b);
    let why = reason(&found, &c.at[0]);
    assert!(why.is_some_and(|why| why.contains("another node")), "{found:?}");
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_no_dial_reaches_is_reported() {
    let network = Network::new(7);
    let a = Node::start(&network, "a", 1, &["tcp"]).await;
    let b = Node::start(&network, "b", 2, &["tcp"]).await;
    let mut stuck = a.endpoint.internals().stuck_peers().expect("it was not taken yet");
    assert!(a.endpoint.internals().stuck_peers().is_none(), "there is one");
    a.add_peer(&b);
    a.request(&b, "hello").await;
    network.partition_both("a-tcp", "b-tcp");
    // The open conn is dead, which takes a while to find out.
    a.send(&b, Class::Bulk, "lost?");
    let since = Instant::now();
    assert_eq!(stuck.recv().await, Some(b.id()));
    let took = since.elapsed() - Timeouts::lan().read;
    assert!(took <= millis(600), "{took:?}");
    network.heal_both("a-tcp", "b-tcp");
    b.expect_message(&a, "lost?").await;
    while stuck.try_recv().is_ok() {}
    a.request(&b, "it is back").await;
    assert!(stuck.try_recv().is_err(), "a peer with a conn is not stuck");
    // A refused dial is reported at once.
    b.endpoint.remove_peer(a.id());
    pause(Duration::from_secs(1)).await;
    a.set_traffic("tcp", Traffic::Refused);
    a.send(&b, Class::Bulk, "refused");
    let since = Instant::now();
    assert_eq!(stuck.recv().await, Some(b.id()));
    assert!(since.elapsed() <= millis(200), "{:?}", since.elapsed());
    a.set_traffic("tcp", Traffic::Open);
    b.expect_message(&a, "refused").await;
    close_and_check(a, b).await;
}
