//! Tests of conns that are replaced: because they have stalled, or because there is a second one.

use rumormill_simulator::{nodes::Transports, soak::host::pass};
use rumormill_testkit::rows;
use rumormill_transport_mem::Link;

use crate::peers::{Lan, SECOND, assert_all_reach_each_other};

#[tokio::test(start_paused = true)]
async fn a_relay_takes_over_soon_after_a_firewall_appears() {
    for transports in [Transports::Stream, Transports::Datagram, Transports::Both] {
        for tenths in rows([7], [0, 3, 12, 18]) {
            let lan = Lan::new(transports);
            let hosts = lan.cluster(3).await;
            assert_all_reach_each_other(&hosts).await;
            pass(3 * SECOND).await;
            lan.network().partition_both("h1", "h2");
            pass(tenths * SECOND / 10).await;
            let took = hosts[1].request(hosts[2].id(), "?").await;
            assert!(took.is_ok_and(|took| took < 3 * SECOND), "{transports:?} {tenths}: {took:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_relay_takes_over_soon_after_one_direction_is_dropped() {
    for transports in [Transports::Stream, Transports::Datagram, Transports::Both] {
        for (from, to) in [("h1", "h2"), ("h2", "h1")] {
            for tenths in rows([7], [0, 3, 12, 18]) {
                let lan = Lan::new(transports);
                let hosts = lan.cluster(3).await;
                assert_all_reach_each_other(&hosts).await;
                pass(3 * SECOND).await;
                lan.network().partition(from, to);
                pass(tenths * SECOND / 10).await;
                let took = hosts[1].request(hosts[2].id(), "?").await;
                let case = format!("{transports:?}, {from} to {to}, {tenths}");
                assert!(took.is_ok_and(|took| took < 3 * SECOND), "{case}: {took:?}");
            }
        }
    }
}

/// A NAT that has forgotten a mapping drops what comes from outside, and tells neither end.
#[tokio::test(start_paused = true)]
async fn another_route_takes_over_soon_after_one_direction_is_dropped() {
    for (from, to) in [("h0", "h1"), ("h1", "h0")] {
        let lan = Lan::new(Transports::Stream);
        let hosts = lan.cluster(2).await;
        assert_all_reach_each_other(&hosts).await;
        // Links lie between hosts, so this address is on a path of its own.
        let other = hosts[1].endpoint().listen(&"mem://other/h1".parse().unwrap()).await.unwrap();
        let addrs = [&hosts[1].node.addresses()[..], &[other]].concat();
        hosts[0].endpoint().set_peer_addrs(hosts[1].id(), addrs).unwrap();
        pass(3 * SECOND).await;
        lan.network().partition(from, to);
        let took = hosts[0].request(hosts[1].id(), "?").await;
        assert!(
            took.is_ok_and(|took| SECOND < took && took < 3 * SECOND),
            "{from} to {to}: {took:?}"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_healthy_cluster_refuses_nothing() {
    for transports in [Transports::Stream, Transports::Datagram, Transports::Both] {
        let lan = Lan::new(transports);
        let jitter = SECOND / 100;
        lan.network().set_default_link(Link { latency: SECOND / 500, jitter, ..Link::default() });
        let hosts = lan.cluster(4).await;
        // Both ends dial at once, so that one conn replaces the other.
        for _ in 0..10 {
            for (from, to) in hosts.iter().flat_map(|from| hosts.iter().map(move |to| (from, to))) {
                from.node.send(to.id(), "hello").ok();
            }
            pass(SECOND / 100).await;
        }
        hosts[1].join(&hosts[0]).await.unwrap();
        pass(200 * SECOND).await;
        for host in &hosts {
            let mut rejected = host.endpoint().snapshot().rejected;
            rejected.retain(|(_, count)| *count > 0);
            assert_eq!((host.received(), rejected), (30, vec![]), "{transports:?} {}", host.name);
        }
    }
}
