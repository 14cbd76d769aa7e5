//! Tests of `test_route`, by which an operator finds out why two nodes cannot talk.

use std::{collections::BTreeSet, io, time::Duration};

use rumormill_endpoint::{Admission, Class, Config, Endpoint, Signing};
use rumormill_identity::SecretKey;
use rumormill_registry::Registry;
use rumormill_transport_api::Factory;
use rumormill_transport_conformance::Traffic;
use rumormill_transport_mem::{Link, Network};

use crate::routes::{
    node::{CLASSES, Node, close_and_check, config, millis, pause},
    sizes::two_in,
    transports::DialFault,
};

#[tokio::test(start_paused = true)]
async fn each_route_is_measured_without_losing_a_message_or_leaving_the_best_one() {
    let network = Network::new(7);
    network.set_default_link(Link { latency: millis(10), ..Link::default() });
    let (a, b) = two_in(&network, &["udp", "tcp", "quic"]).await;
    for round in 0..2 {
        for addr in &b.at {
            let label = format!("{addr} {round}");
            a.send_long(&b, Class::Gossip, &label, 100_000);
            let report = a.endpoint.internals().test_route(addr, Some(b.id())).await;
            assert_eq!(
                (report.node, report.carries_long),
                (Some(b.id()), Some(true)),
                "{report:?}"
            );
            assert!(report.round_trip.is_some_and(|it| (millis(20)..millis(50)).contains(&it)));
            assert_eq!(report.loss, (addr.scheme() == "udp").then_some(0.0));
            b.expect_message(&a, &label).await;
        }
    }
    a.send_long(&b, Class::Gossip, "later", 100_000);
    assert_eq!(b.expect_message(&a, "later").await.scheme, "tcp");
    close_and_check(a, b).await;
}

#[tokio::test(start_paused = true)]
async fn a_test_replaces_no_conn_on_either_side() {
    let (a, b) = two_in(&Network::new(7), &["udp", "tcp", "quic"]).await;
    for class in CLASSES {
        a.send_long(
            &b,
            class,
            &format!("{class:?}"),
            if class == Class::Control { 20 } else { 9000 },
        );
    }
    pause(Duration::from_secs(10)).await;
    let handshakes = || [&a, &b].map(|node| node.endpoint.snapshot().links.verified);
    let before = handshakes();
    let reports = a.endpoint.internals().test_routes(&b.at, b.id()).await;
    assert!(reports.iter().all(|report| report.carries_long == Some(true)), "{reports:?}");
    pause(Duration::from_secs(10)).await;
    assert_eq!(handshakes(), before);
}

#[tokio::test(start_paused = true)]
async fn a_peer_that_only_signs_is_measured_too() {
    let network = Network::new(7);
    let start = |name, key: u8| {
        let config = Config { signing: Signing::Always, ..config(key.into()) };
        Node::start_configured((&network, name, &["udp", "tcp"]), key, config)
    };
    let (a, b) = tokio::join!(start("a", 1), start("b", 2));
    let report = a.endpoint.internals().test_route(&b.at[0], None).await;
    assert_eq!((report.carries_long, report.loss), (Some(true), Some(0.0)));
}

#[tokio::test(start_paused = true)]
async fn the_loss_of_datagrams_is_measured_in_either_direction() {
    for is_inbound in [false, true] {
        let network = Network::new(crate::seeds::requested().unwrap_or(7));
        let (a, b) = two_in(&network, &["udp"]).await;
        let [from, to] = if is_inbound { ["b-udp", "a-udp"] } else { ["a-udp", "b-udp"] };
        network.set_link(from, to, Link { loss: 0.1, ..Link::default() });
        let report = a.endpoint.internals().test_route(&b.at[0], Some(b.id())).await;
        assert!(report.loss.is_some_and(|loss| (0.02..0.25).contains(&loss)), "{report:?}");
        assert_eq!(report.carries_long, Some(true));
    }
}

#[tokio::test(start_paused = true)]
async fn a_loss_of_half_or_of_twice_the_limit_is_measured_on_its_side_of_it() {
    for (loss, latency) in [(0.01, 0), (0.01, 75), (0.04, 0), (0.04, 75)] {
        let network = Network::new(crate::seeds::requested().unwrap_or(7));
        let link = Link { latency: millis(latency), ..Link::default() };
        network.set_default_link(link);
        let (a, b) = two_in(&network, &["udp"]).await;
        network.set_link("a-udp", "b-udp", Link { loss, ..link });
        let mut wrong = Vec::new();
        for _ in 0..40 {
            let report = a.endpoint.internals().test_route(&b.at[0], Some(b.id())).await;
            if report.loss.is_none_or(|measured| (measured >= 0.02) != (loss >= 0.02)) {
                wrong.push(report);
            }
        }
        // One test in 160 loses none of its first probes on the worse path, and ends.
        assert!(wrong.len() <= if loss < 0.02 { 1 } else { 3 }, "{loss}: {wrong:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_loss_of_datagrams_is_measured_as_none_on_a_path_that_reorders_them() {
    let network = Network::new(crate::seeds::requested().unwrap_or(7));
    network.set_default_link(Link { latency: millis(20), jitter: millis(120), ..Link::default() });
    let (a, b) = two_in(&network, &["udp"]).await;
    for _ in 0..20 {
        assert_eq!(a.endpoint.internals().test_route(&b.at[0], Some(b.id())).await.loss, Some(0.0));
    }
}

#[tokio::test(start_paused = true)]
async fn a_route_passes_although_its_peer_has_just_dialled_a_conn_with_precedence() {
    for is_swapped in [false, true] {
        let (a, b) = two_in(&Network::new(7), &["tcp"]).await;
        let (a, b) = if is_swapped { (b, a) } else { (a, b) };
        b.endpoint.connect(&a.at[0]).await.expect("a conn");
        let report = a.endpoint.internals().test_route(&b.at[0], None).await;
        assert_eq!(report.carries_long, Some(true), "{report:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_blocked_route_and_a_refusal_are_told_apart() {
    let network = Network::new(7);
    let (a, b) = two_in(&network, &["udp", "tcp"]).await;
    b.set_traffic("udp", Traffic::Blackholed);
    let blocked = a.endpoint.internals().test_route(&b.at[0], Some(b.id())).await;
    assert_eq!((blocked.connects, blocked.problem), (false, Some("no answer within 3s".into())));

    let config =
        Config { admission: Admission::Nodes(BTreeSet::from([b.id()]).into()), ..config(3) };
    let closed = Node::start_configured((&network, "c", &["udp", "tcp"]), 3, config).await;
    for addr in &closed.at {
        let refused = a.endpoint.internals().test_route(addr, None).await;
        assert_eq!((refused.connects, refused.node), (true, None), "{refused:?}");
        assert!(refused.problem.is_some_and(|problem| problem.contains("not on the list")));
    }
}

#[tokio::test(start_paused = true)]
async fn a_late_reply_is_not_taken_for_a_firewall() {
    // The peer stops before the first trial: beside an open conn, or as a stranger.
    for (is_known, begin, length) in [(true, 25, 1800), (false, 0, 3500)] {
        let network = Network::new(7);
        network.set_default_link(Link { latency: millis(10), ..Link::default() });
        let a = Node::start(&network, "a", 1, &["udp"]).await;
        let b = Node::start(&network, "b", 2, &["udp"]).await;
        if is_known {
            a.add_peer(&b);
            a.request(&b, "open").await;
        }
        let pausing = async {
            pause(millis(begin)).await;
            b.endpoint.pause_tasks();
            pause(millis(length)).await;
            b.endpoint.resume_tasks();
        };
        let internals = a.endpoint.internals();
        let ((), report) = tokio::join!(pausing, internals.test_route(&b.at[0], None));
        assert_eq!((report.node, report.only_own_socket), (Some(b.id()), false), "{report:?}");
        assert_eq!(report.problem, None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_local_error_is_not_taken_for_a_firewall() {
    let (a, b) = two_in(&Network::new(7), &["udp"]).await;
    a.request(&b, "open").await;
    let fault = DialFault { kind: io::ErrorKind::OutOfMemory, after: Duration::ZERO };
    a.transports.set_dial_fault("udp", Some(fault));
    let report = a.endpoint.internals().test_route(&b.at[0], Some(b.id())).await;
    assert_eq!((report.carries_long, report.only_own_socket), (Some(true), false), "{report:?}");
    let expected = "this node cannot send from a new socket: out of memory";
    assert_eq!(report.problem.as_deref(), Some(expected));
}

#[tokio::test]
async fn a_route_over_dtls_is_measured() {
    let start = || start_with([rumormill_transport_dtls::FACTORY]);
    let (a, b) = (start(), start());
    let addr = b.listen(&"dtls://127.0.0.1:0".parse().expect("an address")).await.expect("a port");
    let report = a.internals().test_route(&addr, None).await;
    assert_eq!((report.node, report.carries_long), (Some(b.node()), Some(true)), "{report:?}");
    assert!(report.loss.is_some(), "{report:?}");
}

#[cfg(target_os = "linux")]
#[test]
fn a_path_that_drops_full_packets_passes_only_the_short_probe() {
    const NETWORK: &str = "PATH=$PATH:/usr/sbin
        ip link set lo up mtu 1500
        echo 'table ip t { chain c { type filter hook input priority 0; meta length > 1000 drop; }; }' | nft -f -";
    let start = || start_with([rumormill_transport_udp::FACTORY, rumormill_transport_tcp::FACTORY]);
    let test = async |addr: &str| {
        let (a, b) = (start(), start());
        let addr = b.listen(&addr.parse().expect("an address")).await.expect("a free port");
        let report = a.internals().test_route(&addr, None).await;
        assert!(report.round_trip.is_some() && report.carries_long == Some(false), "{report:?}");
    };
    rumormill_testkit::in_namespaces(NETWORK, || {
        let both = async { tokio::join!(test("udp://127.0.0.1:0"), test("tcp://127.0.0.1:0")) };
        tokio::runtime::Runtime::new().expect("a runtime").block_on(both);
    });
}

/// Starts an endpoint with real sockets.
fn start_with(factories: impl IntoIterator<Item = Factory>) -> Endpoint {
    let key = SecretKey::generate();
    let registry = Registry::of(factories).expect("distinct schemes");
    let registry = registry.with_credentials(key.credentials().into());
    let config = Config::new("routes", Admission::Open);
    Endpoint::start(registry.into(), key, config).expect("a config").0
}
