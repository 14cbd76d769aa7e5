//! The verdict on the routes to a peer shows lasting faults, and no short ones.

use rumormill_endpoint::{Class, RouteFault, RouteVerdict};
use rumormill_transport_conformance::Traffic;
use rumormill_transport_mem::Network;

use crate::routes::{
    node::{Node, millis, pause},
    sizes::two_in,
};

#[tokio::test(start_paused = true)]
async fn a_blocked_transport_is_named_until_it_works_again() {
    for (schemes, blocked, calls, probes) in [
        (&["udp", "tcp"][..], "tcp", "udp", "udp"),
        (&["udp", "tcp"], "udp", "tcp", "tcp"),
        (&["udp", "tcp", "quic"], "tcp", "quic", "udp"),
    ] {
        let (a, b) = two_in(&Network::new(7), schemes).await;
        let healthy = talk(&a, &b, 5).await.pop().expect("a verdict");
        assert_eq!((healthy.fault, in_use(&healthy)), (None, [Some("tcp"), Some("udp")]));

        [&a, &b].iter().for_each(|node| node.set_traffic(blocked, Traffic::Blackholed));
        let verdicts = talk(&a, &b, 300).await;
        for verdict in &verdicts[25..] {
            assert_eq!(verdict.fault, Some(RouteFault::Fallback), "{blocked}: {verdict:?}");
            assert_eq!(in_use(verdict), [Some(calls), Some(probes)]);
            assert_eq!(Vec::from_iter(verdict.failed.iter().map(|it| it.scheme())), [blocked]);
            assert_eq!(verdict.calls_use_datagrams, calls == "udp");
        }

        [&a, &b].iter().for_each(|node| node.set_traffic(blocked, Traffic::Open));
        assert_eq!(talk(&a, &b, 10).await.pop(), Some(healthy));
    }
}

#[tokio::test(start_paused = true)]
async fn no_transport_counts_as_failed_once_one_of_those_that_were_blocked_works() {
    for seconds in [40, 70, 130] {
        let (a, b) = two_in(&Network::new(7), &["udp", "tcp", "quic"]).await;
        let set = |traffic| {
            for scheme in ["udp", "tcp"] {
                [&a, &b].iter().for_each(|node| node.set_traffic(scheme, traffic));
            }
        };
        set(Traffic::Blackholed);
        assert_eq!(talk(&a, &b, seconds).await.pop().expect("a verdict").failed.len(), 2);
        set(Traffic::Open);
        let failed = Vec::from_iter(talk(&a, &b, 90).await.iter().map(|it| it.failed.len()));
        assert!(!failed.contains(&1) && failed.ends_with(&[0]), "{seconds}: {failed:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn short_outages_and_a_transport_that_is_not_needed_are_no_fault() {
    let schemes = ["udp", "tcp", "quic"];
    let (a, b) = two_in(&Network::new(7), &schemes).await;
    b.set_traffic("quic", Traffic::Blackholed);
    let mut verdicts = talk(&a, &b, 20).await;
    for _ in 0..5 {
        for (traffic, seconds) in [(Traffic::Blackholed, 2), (Traffic::Open, 15)] {
            schemes[..2].iter().for_each(|scheme| b.set_traffic(scheme, traffic));
            verdicts.extend(talk(&a, &b, seconds).await);
        }
    }
    let faulty: Vec<_> = verdicts.iter().filter(|verdict| !verdict.failed.is_empty()).collect();
    assert!(faulty.is_empty(), "{faulty:?}");
}

#[tokio::test(start_paused = true)]
async fn a_peer_without_an_address_is_unreachable_only_once_it_was_needed() {
    let (a, b) = two_in(&Network::new(7), &["tcp"]).await;
    a.endpoint.set_peer_addrs(b.id(), Vec::new()).expect("it is a peer");
    assert_eq!(a.endpoint.route_verdict(b.id()), Some(RouteVerdict::default()));
    let verdict = talk(&a, &b, 5).await.pop().expect("a verdict");
    assert_eq!(verdict.fault, Some(RouteFault::Unreachable));
    assert!(!verdict.has_timed_out);
}

#[tokio::test(start_paused = true)]
async fn a_silent_peer_has_timed_out() {
    let (a, b) = two_in(&Network::new(7), &["tcp"]).await;
    [&a, &b].iter().for_each(|node| node.set_traffic("tcp", Traffic::Blackholed));
    let verdict = talk(&a, &b, 30).await.pop().expect("a verdict");
    assert_eq!((verdict.fault, verdict.has_timed_out), (Some(RouteFault::Unreachable), true));
}

/// Sends a probe and a message in each second, and returns the verdict after each.
async fn talk(from: &Node, to: &Node, seconds: usize) -> Vec<RouteVerdict> {
    let mut verdicts = Vec::new();
    for _ in 0..seconds {
        let label = format!("{:?}", tokio::time::Instant::now());
        from.send(to, Class::Control, &format!("probe {label}"));
        from.send(to, Class::Bulk, &label);
        pause(millis(1000)).await;
        verdicts.push(from.endpoint.route_verdict(to.id()).expect("it is a peer"));
    }
    verdicts
}

fn in_use(verdict: &RouteVerdict) -> [Option<&str>; 2] {
    [verdict.calls.as_deref(), verdict.probes.as_deref()]
}
