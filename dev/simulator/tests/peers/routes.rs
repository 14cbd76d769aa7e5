//! Tests of conns that are replaced: because they have stalled, or because there is a second one.

use rumormill_endpoint::Class;
use rumormill_simulator::{nodes::Transports, soak::host::pass};
use rumormill_transport_mem::Link;

use crate::peers::{Lan, SECOND, assert_all_reach_each_other, open};

#[tokio::test(start_paused = true)]
async fn a_relay_takes_over_soon_after_a_firewall_appears() {
    for transports in [Transports::Stream, Transports::Datagram, Transports::Both] {
        for tenths in [0, 3, 7, 12, 18] {
            let lan = Lan::new(transports);
            let hosts = lan.cluster(3, open).await;
            assert_all_reach_each_other(&hosts).await;
            pass(3 * SECOND).await;
            lan.0.partition_both("h1", "h2");
            pass(tenths * SECOND / 10).await;
            let took = hosts[1].request(hosts[2].id(), "?").await;
            assert!(took.is_ok_and(|took| took < 3 * SECOND), "{transports:?} {tenths}: {took:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_healthy_cluster_refuses_nothing() {
    for transports in [Transports::Stream, Transports::Datagram, Transports::Both] {
        let lan = Lan::new(transports);
        let jitter = SECOND / 100;
        lan.0.set_default_link(Link { latency: SECOND / 500, jitter, ..Link::default() });
        let hosts = lan.cluster(4, open).await;
        // Both ends dial at once, so that one conn replaces the other.
        for _ in 0..10 {
            for (from, to) in hosts.iter().flat_map(|from| hosts.iter().map(move |to| (from, to))) {
                from.endpoint.send(to.id(), Class::Bulk, "hello").ok();
            }
            pass(SECOND / 100).await;
        }
        hosts[1].join(&hosts[0]).await.unwrap();
        pass(200 * SECOND).await;
        for host in &hosts {
            let mut rejected = host.endpoint.snapshot().rejected;
            rejected.retain(|(_, count)| *count > 0);
            assert_eq!((host.received(), rejected), (30, vec![]), "{transports:?} {}", host.name);
        }
    }
}
