//! Tests of routes that are blocked from the start, and of peers with a single usable route.

use std::time::Duration;

use rumormill_endpoint::Class;
use rumormill_transport_api::Timeouts;
use rumormill_transport_conformance::Traffic;
use rumormill_transport_mem::{Link, Network};
use tokio::time::Instant;

use crate::routes::{
    node::{Node, close_and_check, millis, pause},
    transports::{ALL, host},
};

const SECOND: Duration = Duration::from_secs(1);

/// Sends a message in each direction every tenth of a second, for so many seconds. Returns the
/// schemes that carried the last ones.
async fn exchange_messages(
    a: &Node,
    b: &Node,
    class: Class,
    round: u32,
    seconds: u32,
) -> [String; 2] {
    let label = |index: u32| format!("{round}: {class:?} {index}");
    for index in 0..10 * seconds {
        a.send(b, class, &label(index));
        b.send(a, class, &label(index));
        pause(millis(100)).await;
    }
    let last = label(10 * seconds - 1);
    [b.expect_message(a, &last).await.scheme, a.expect_message(b, &last).await.scheme]
}

/// The routes in `down` are blocked from the start. Once they are opened, both sides have to use
/// them.
async fn check_blocked_route(
    schemes: &'static [&'static str],
    down: &[&'static str],
    class: Class,
    expected: [&str; 2],
) {
    let network = Network::new(7);
    let (a, b) = (
        Node::start(&network, "a", 1, schemes).await,
        Node::start(&network, "b", 2, schemes).await,
    );
    for scheme in down {
        network.partition_both(&host("a", scheme), &host("b", scheme));
    }
    a.add_peer(&b);
    b.add_peer(&a);
    let since = Instant::now();
    a.send(&b, class, "first");
    let took = b.expect_message(&a, "first").await.at - since;
    let max_duration = Timeouts::lan().dial * down.len() as u32 + millis(100);
    assert!(took <= max_duration, "{schemes:?} without {down:?}: {took:?}");
    let via = exchange_messages(&a, &b, class, 1, 5).await;
    assert_eq!(via, [expected[0]; 2], "{schemes:?} without {down:?}");
    for scheme in down {
        network.heal_both(&host("a", scheme), &host("b", scheme));
    }
    pause(5 * SECOND).await;
    let via = exchange_messages(&a, &b, class, 2, 1).await;
    assert_eq!(via, [expected[1]; 2], "{schemes:?} with {down:?} again");
    close_and_check(a, b).await;
}

#[tokio::test(start_paused = true)]
async fn a_datagram_route_that_is_blocked_at_first_is_used_later() {
    check_blocked_route(&["udp", "tcp"], &["udp"], Class::Gossip, ["tcp", "udp"]).await;
    check_blocked_route(&["udp", "tcp", "quic"], &["udp", "tcp"], Class::Gossip, ["quic", "udp"])
        .await;
}

#[tokio::test(start_paused = true)]
async fn a_stream_route_that_is_blocked_at_first_is_used_later() {
    check_blocked_route(&["udp", "tcp"], &["tcp"], Class::Bulk, ["udp", "tcp"]).await;
    check_blocked_route(&["tcp", "quic"], &["tcp"], Class::Bulk, ["quic", "tcp"]).await;
    check_blocked_route(&["tcp", "quic"], &["tcp"], Class::Control, ["quic", "tcp"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_local_route_comes_first_wherever_it_is_listed() {
    check_blocked_route(&ALL, &["unix"], Class::Bulk, ["tcp", "unix"]).await;
}

/// Two better routes are dialled one after the other, and each dial times out.
#[tokio::test(start_paused = true)]
async fn the_best_of_several_routes_is_found_in_time() {
    check_blocked_route(&["tcp", "quic", "unix"], &["unix", "tcp"], Class::Bulk, ["quic", "unix"])
        .await;
    let network = Network::new(7);
    let schemes = ["tcp", "quic", "unix"];
    let a = Node::start(&network, "a", 1, &schemes).await;
    let b = Node::start(&network, "b", 2, &schemes).await;
    a.add_peer(&b);
    for scheme in ["unix", "tcp"] {
        network.partition_both(&host("a", scheme), &host("b", scheme));
    }
    a.request(&b, "first").await;
    assert_eq!(b.expect_message(&a, "first").await.scheme, "quic");
    // As soon as one of them is restored, it is used.
    for round in 0..20_u64 {
        pause(millis(1000 + 370 * round)).await;
        network.heal_both("a-tcp", "b-tcp");
        pause(5 * SECOND).await;
        let label = format!("round {round}");
        assert!(a.request(&b, &label).await < millis(50));
        assert_eq!(b.expect_message(&a, &label).await.scheme, "tcp");
        network.partition_both("a-tcp", "b-tcp");
        a.request(&b, &format!("{label}, and away")).await;
    }
    network.heal_both("a-tcp", "b-tcp");
    close_and_check(a, b).await;
}

#[tokio::test(start_paused = true)]
async fn a_refused_route_causes_no_delay() {
    let network = Network::new(7);
    let schemes = ["udp", "tcp", "quic"];
    let a = Node::start(&network, "a", 1, &schemes).await;
    let b = Node::start(&network, "b", 2, &schemes).await;
    a.add_peer(&b);
    for scheme in ["udp", "tcp"] {
        b.set_traffic(scheme, Traffic::Refused);
        a.set_traffic(scheme, Traffic::Refused);
    }
    assert!(a.request(&b, "at once").await < millis(50));
    let since = Instant::now();
    a.send(&b, Class::Control, "at once, too");
    assert!(b.expect_message(&a, "at once, too").await.at - since < millis(50));
    close_and_check(a, b).await;
}

#[tokio::test(start_paused = true)]
async fn a_burst_in_flight_is_sent_again_completely() {
    let network = Network::new(7);
    // With this latency, messages are queued before the next conn is there.
    network.set_default_link(Link { latency: millis(20), ..Link::default() });
    let schemes = ["tcp", "quic"];
    let a = Node::start(&network, "a", 1, &schemes).await;
    let b = Node::start(&network, "b", 2, &schemes).await;
    a.add_peer(&b);
    a.request(&b, "first").await;
    network.partition_both("a-tcp", "b-tcp");
    // More frames than are sent again at once, followed by newer ones.
    let count = 700;
    for index in 0..count {
        a.send(&b, Class::Bulk, &format!("{index}"));
        pause(millis(10)).await;
    }
    let arrivals: Vec<_> = {
        b.expect_message(&a, &format!("{}", count - 1)).await;
        (0..count).map(|index| b.find_message(&a, &format!("{index}"))).collect()
    };
    assert!(arrivals.iter().all(Option::is_some), "all of them");
    let snapshot = a.endpoint.snapshot();
    assert_eq!(snapshot.class(Class::Bulk).uncertain, 0, "{snapshot:?}");
    network.heal_both("a-tcp", "b-tcp");
    close_and_check(a, b).await;
}

/// A route that has just failed is dialled again if there is no other.
#[tokio::test(start_paused = true)]
async fn a_failed_route_is_retried_if_no_other_is_left() {
    let network = Network::new(7);
    let schemes = ["udp", "tcp"];
    let a = Node::start(&network, "a", 1, &schemes).await;
    let b = Node::start(&network, "b", 2, &schemes).await;
    a.add_peer(&b);
    a.send(&b, Class::Control, "by udp");
    assert_eq!(b.expect_message(&a, "by udp").await.scheme, "udp");
    for round in 0..10_u64 {
        network.partition_both("a-udp", "b-udp");
        let label = format!("{round}, by tcp");
        a.send(&b, Class::Control, &label);
        assert_eq!(b.expect_message(&a, &label).await.scheme, "tcp");
        a.request(&b, &label.replace("tcp", "a stream")).await;
        pause(millis(1000 + 700 * round)).await;
        network.heal_both("a-udp", "b-udp");
        a.set_traffic("tcp", Traffic::Refused);
        let label = format!("{round}, by packets");
        assert!(a.request(&b, &label).await < 3 * SECOND + millis(100));
        assert_eq!(b.expect_message(&a, &label).await.scheme, "udp");
        a.set_traffic("tcp", Traffic::Open);
        pause(5 * SECOND).await;
    }
    close_and_check(a, b).await;
}

#[tokio::test(start_paused = true)]
async fn a_route_that_only_one_side_knows_is_restored() {
    let network = Network::new(7);
    let schemes = ["udp", "tcp"];
    let a = Node::start(&network, "a", 1, &schemes).await;
    let b = Node::start(&network, "b", 2, &schemes).await;
    a.add_peer(&b);
    network.partition_both("a-udp", "b-udp");
    a.send(&b, Class::Gossip, "by stream");
    assert_eq!(b.expect_message(&a, "by stream").await.scheme, "tcp");
    network.heal_both("a-udp", "b-udp");
    pause(5 * SECOND).await;
    a.send(&b, Class::Gossip, "by packet");
    assert_eq!(b.expect_message(&a, "by packet").await.scheme, "udp");
    close_and_check(a, b).await;
}

/// Only `b` knows a route within the machine. When that fails, `a` dials another one.
async fn check_one_sided_route(keys: (u8, u8)) {
    let (network, schemes) = (Network::new(7), ["quic", "unix"]);
    let a = Node::start(&network, "a", keys.0, &schemes).await;
    let b = Node::start(&network, "b", keys.1, &schemes).await;
    let known = b.at.iter().filter(|addr| addr.scheme() == "quic").cloned().collect();
    a.endpoint.set_peer_addrs(b.id(), known).expect("room");
    b.add_peer(&a);
    b.request(&a, "first").await;
    assert_eq!(a.expect_message(&b, "first").await.scheme, "unix");
    for round in 0..5 {
        network.partition_both("a-unix", "b-unix");
        let label = format!("{round}: who is there?");
        a.request(&b, &label).await;
        assert_eq!(b.expect_message(&a, &label).await.scheme, "quic", "{keys:?}");
        assert_eq!(
            exchange_messages(&a, &b, Class::Bulk, 2 * round, 3).await,
            ["quic"; 2],
            "{keys:?}"
        );
        network.heal_both("a-unix", "b-unix");
        pause(5 * SECOND).await;
        assert_eq!(
            exchange_messages(&a, &b, Class::Bulk, 2 * round + 1, 1).await,
            ["unix"; 2],
            "{keys:?}"
        );
        let dialled = || [&a, &b].map(|node| node.endpoint.snapshot().links.dialled);
        let before = dialled();
        pause(20 * SECOND).await;
        assert_eq!(dialled(), before, "{keys:?}: and there it stays");
    }
    close_and_check(a, b).await;
}

#[tokio::test(start_paused = true)]
async fn a_restored_local_route_is_used_again_whichever_side_dialled() {
    check_one_sided_route((1, 2)).await;
    check_one_sided_route((2, 1)).await;
}

#[tokio::test(start_paused = true)]
async fn different_route_orders_cause_no_reconnects() {
    let (network, schemes) = (Network::new(7), ["tcp", "quic"]);
    let a = Node::start(&network, "a", 1, &schemes).await;
    let b = Node::start(&network, "b", 2, &schemes).await;
    a.add_peer(&b);
    b.endpoint.set_peer_addrs(a.id(), a.at.iter().rev().cloned().collect()).expect("room");
    exchange_messages(&a, &b, Class::Bulk, 1, 1).await;
    let dialled = || [&a, &b].map(|node| node.endpoint.snapshot().links.dialled);
    let before = dialled();
    exchange_messages(&a, &b, Class::Bulk, 2, 30).await;
    assert_eq!(dialled(), before);
    close_and_check(a, b).await;
}
