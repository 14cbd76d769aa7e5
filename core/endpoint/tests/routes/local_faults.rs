//! Tests of dials that fail because this host cannot send, and of the failures that only look like that.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::{io::ErrorKind, time::Duration};

use bytes::Bytes;
use rumormill_endpoint::{
    Class, Config, Event, Presence,
    pool::{Error as PoolError, Idempotency},
};
use rumormill_transport_api::Target;
use rumormill_transport_conformance::Traffic;
use rumormill_transport_mem::Network;
use tokio::time::{Instant, timeout};

use crate::routes::{
    node::{CLASSES, LONG, Node, config, millis, pause},
    transports::DialFault,
};

pub(crate) const NO_ROUTE: DialFault =
    DialFault { kind: ErrorKind::NetworkUnreachable, after: Duration::ZERO };
/// The longest fault that loses nothing.
const SHORT: Duration = Duration::from_secs(3);
/// Three attempts that fail at once take at most this long.
const ATTEMPTS: Duration = Duration::from_millis(500);
const IDLE: Duration = Duration::from_secs(10);

/// Returns two nodes that know each other's addresses, and have never been connected.
async fn strangers(schemes: &[&'static str]) -> (Node, Node) {
    let network = Network::new(1);
    let config = |seed| Config { idle: IDLE, ..config(seed) };
    let one = Node::start_configured((&network, "one", schemes), 1, config(1)).await;
    let other = Node::start_configured((&network, "other", schemes), 2, config(2)).await;
    one.add_peer(&other);
    other.add_peer(&one);
    (one, other)
}

/// Returns two nodes whose conns have become idle, and are closed.
async fn quiet_peers(schemes: &[&'static str]) -> (Node, Node) {
    let (one, other) = strangers(schemes).await;
    one.request(&other, "first").await;
    pause(3 * IDLE).await;
    assert_eq!(one.endpoint.peer_status(other.id()).unwrap().route, None);
    (one, other)
}

fn set_fault(node: &Node, fault: Option<DialFault>) {
    node.at.iter().for_each(|addr| node.transports.set_dial_fault(addr.scheme(), fault));
}

/// Does some work while the node has no route for a short time.
async fn without_route<T>(node: &Node, work: impl Future<Output = T>) -> T {
    set_fault(node, Some(NO_ROUTE));
    let repair = async {
        pause(SHORT).await;
        set_fault(node, None);
    };
    tokio::join!(work, repair).0
}

fn set_live(at: &Node, member: &Node) {
    at.endpoint.internals().set_member(
        member.id(),
        Presence::Live,
        member.endpoint.internals().session(),
        Bytes::new(),
    );
}

async fn time_to_fail(from: &Node, to: &Node) -> Duration {
    let since = Instant::now();
    from.endpoint.request(to.id(), "fails", LONG).await.unwrap_err();
    since.elapsed()
}

/// Returns two nodes at the end of an outage, in which the first one has given up many messages.
async fn after_long_outage(schemes: &[&'static str], class: Class) -> (Node, Node) {
    let (one, other) = quiet_peers(schemes).await;
    set_fault(&one, Some(NO_ROUTE));
    // Each tenth message earns a retry, so the next one finds only a part of one.
    for _ in 0..25 {
        let mut events = one.endpoint.events();
        one.send(&other, class, "lost");
        assert_eq!(events.recv().await, Ok(Event::Unreachable(other.id())));
    }
    set_fault(&one, None);
    (one, other)
}

#[tokio::test(start_paused = true)]
async fn messages_of_all_classes_outlast_each_short_fault() {
    for schemes in [&["tcp"][..], &["udp"], &["udp", "tcp"], &["udp", "tcp", "quic"]] {
        let (one, other) = quiet_peers(schemes).await;
        // The second node has only accepted conns so far.
        for (round, (from, to)) in [(&other, &one), (&one, &other)].repeat(4).iter().enumerate() {
            let label = |class| format!("{class:?} {round}");
            let mut events = from.endpoint.events();
            let took = without_route(from, async {
                CLASSES.into_iter().for_each(|class| from.send(to, class, &label(class)));
                from.request(to, &format!("request {round}")).await
            })
            .await;
            assert!(took < SHORT + millis(400), "{schemes:?}: {took:?}");
            for class in CLASSES {
                to.expect_message(from, &label(class)).await;
            }
            let is_unreachable = |event| matches!(event, Event::Unreachable(_));
            assert!(!std::iter::from_fn(|| events.try_recv().ok()).any(is_unreachable));
            pause(3 * IDLE).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_short_fault_is_not_held_against_the_route_but_a_lasting_one_is() {
    let (one, other) = quiet_peers(&["tcp"]).await;
    let failures = || one.endpoint.peer_status(other.id()).unwrap().failures;
    set_fault(&one, Some(NO_ROUTE));
    let (took, ()) = tokio::join!(time_to_fail(&one, &other), async {
        pause(SHORT).await;
        assert_eq!(failures(), []);
    });
    assert!((SHORT..2 * SHORT).contains(&took), "{took:?}");
    assert!(failures()[0].1.contains("network unreachable"), "{:?}", failures());
    assert!(time_to_fail(&one, &other).await < 2 * ATTEMPTS, "the fault is known by now");
}

#[tokio::test(start_paused = true)]
async fn the_only_transport_that_works_is_dialled_after_the_fault() {
    for blocked in ["tcp", "udp"] {
        let (one, other) = quiet_peers(&["udp", "tcp"]).await;
        one.set_traffic(blocked, Traffic::Blackholed);
        other.set_traffic(blocked, Traffic::Blackholed);
        let took = without_route(&one, one.request(&other, "later")).await;
        assert!(took < SHORT + millis(1500), "{blocked}: {took:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn messages_to_an_address_and_connect_outlast_a_short_fault() {
    let (one, other) = quiet_peers(&["tcp"]).await;
    without_route(&one, async { one.endpoint.send_to(&other.at[0], "addressed").unwrap() }).await;
    other.expect_message(&one, "addressed").await;

    pause(3 * IDLE).await;
    let connect = async {
        pause(millis(1000)).await;
        one.endpoint.connect(&other.at[0]).await
    };
    assert_eq!(without_route(&one, connect).await.unwrap(), other.id());
}

#[tokio::test(start_paused = true)]
async fn a_pool_waits_only_for_an_address_that_it_has_reached() {
    let (one, other) = strangers(&["tcp"]).await;
    let (pool, target) = (one.endpoint.pool(), Target::new(other.at[0].clone()));
    let request = || pool.request(&target, "?", Idempotency::Once, LONG);
    let time_to_fail = async || {
        let since = Instant::now();
        let error = request().await.unwrap_err();
        assert!(matches!(error, PoolError::Dial { .. }) && error.is_retryable(), "{error:?}");
        since.elapsed()
    };
    assert!(without_route(&one, time_to_fail()).await < ATTEMPTS);

    // An endpoint hangs up on such a request, so each one needs a new conn.
    let has_arrived = |result| matches!(result, Err(PoolError::Uncertain { .. }));
    assert!(has_arrived(request().await));
    for round in 0..12 {
        assert!(has_arrived(without_route(&one, request()).await), "round {round}");
    }

    // No dial shows that the first of these faults has ended.
    without_route(&one, pool.request(&target, "?", Idempotency::Once, SHORT)).await.unwrap_err();
    pause(millis(1500)).await;
    assert!(has_arrived(without_route(&one, request()).await));

    set_fault(&one, Some(NO_ROUTE));
    assert!((SHORT..2 * SHORT).contains(&time_to_fail().await));
}

#[tokio::test(start_paused = true)]
async fn a_transfer_waits_for_its_stream_beside_open_datagrams() {
    let (one, other) = quiet_peers(&["udp", "tcp"]).await;
    one.send(&other, Class::Control, "probe");
    other.expect_message(&one, "probe").await;
    let transfer = one.endpoint.transfer(other.id(), None, ["transferred"], LONG);
    without_route(&one, transfer).await.unwrap();
    assert_eq!(other.expect_message(&one, "transferred").await.scheme, "tcp");
}

#[tokio::test(start_paused = true)]
async fn the_first_call_to_a_live_member_outlasts_a_short_fault() {
    let (one, other) = strangers(&["udp", "tcp"]).await;
    set_live(&one, &other);
    without_route(&one, one.request(&other, "first")).await;
}

#[tokio::test(start_paused = true)]
async fn a_member_that_was_never_reached_is_waited_for_once_in_each_fault() {
    for schemes in [&["tcp"][..], &["udp"], &["udp", "tcp"]] {
        for pause_between in [SHORT + millis(100), 5 * SHORT] {
            let (one, other) = strangers(schemes).await;
            set_live(&one, &other);
            set_fault(&one, Some(NO_ROUTE));
            time_to_fail(&one, &other).await;
            assert!(time_to_fail(&one, &other).await < SHORT, "the fault is known by now");
            pause(pause_between).await;
            without_route(&one, one.request(&other, "later")).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_fault_soon_after_a_lasting_one_is_waited_for_again() {
    let (one, other) = after_long_outage(&["tcp"], Class::Bulk).await;
    pause(SHORT + millis(100)).await;
    without_route(&one, one.request(&other, "later")).await;
}

#[tokio::test(start_paused = true)]
async fn a_long_outage_leaves_retries_for_a_later_silent_fault() {
    for scheme in ["tcp", "udp"] {
        // Small datagrams of the other classes are not retransmitted.
        for class in CLASSES.into_iter().filter(|class| scheme == "tcp" || *class == Class::Bulk) {
            let (one, other) = after_long_outage(&[scheme], class).await;
            pause(SHORT + millis(100)).await;
            one.set_traffic(scheme, Traffic::Blackholed);
            one.send(&other, class, "later");
            // The first dial times out even after a cool-down, so only a retry delivers the message.
            pause(config(1).timeouts.dial + millis(1100)).await;
            one.set_traffic(scheme, Traffic::Open);
            other.expect_message(&one, "later").await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_long_outage_delays_no_later_request() {
    let (one, other) = after_long_outage(&["tcp"], Class::Bulk).await;
    pause(SHORT + millis(100)).await;
    let took = one.request(&other, "later").await;
    assert!(took < millis(20), "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn gossip_learns_at_once_that_a_member_cannot_be_dialled() {
    let (one, other) = quiet_peers(&["udp", "tcp"]).await;
    set_live(&one, &other);
    set_fault(&one, Some(NO_ROUTE));
    let mut events = one.endpoint.events();
    one.send(&other, Class::Control, "probe");
    assert_eq!(timeout(ATTEMPTS, events.recv()).await, Ok(Ok(Event::Unreachable(other.id()))));
}

#[tokio::test(start_paused = true)]
async fn an_address_that_never_had_a_route_fails_at_once() {
    let (one, other) = strangers(&["udp", "tcp"]).await;
    set_fault(&one, Some(NO_ROUTE));
    assert!(time_to_fail(&one, &other).await < ATTEMPTS);
    assert_eq!(one.endpoint.peer_status(other.id()).unwrap().failures.len(), 2);
}

#[tokio::test(start_paused = true)]
async fn the_next_route_is_dialled_at_once() {
    for schemes in [["tcp", "quic"], ["tcp", "udp"]] {
        for (one, other) in [strangers(&schemes).await, quiet_peers(&schemes).await] {
            one.transports.set_dial_fault("tcp", Some(NO_ROUTE));
            assert!(one.request(&other, "later").await < millis(20), "{schemes:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_killed_process_is_noticed_at_once_beside_an_address_without_a_route() {
    let (one, other) = quiet_peers(&["tcp", "quic"]).await;
    one.transports.set_dial_fault("quic", Some(NO_ROUTE));
    let (id, since) = (other.id(), Instant::now());
    other.vanish().await;
    one.endpoint.request(id, "fails", LONG).await.unwrap_err();
    assert!(since.elapsed() < ATTEMPTS);
}

#[tokio::test(start_paused = true)]
async fn a_dead_neighbor_gets_only_the_usual_attempts() {
    let (one, other) = quiet_peers(&["tcp"]).await;
    let after = millis(2900);
    set_fault(&one, Some(DialFault { kind: ErrorKind::HostUnreachable, after }));
    assert!(time_to_fail(&one, &other).await < 3 * after + ATTEMPTS);
}

#[tokio::test(start_paused = true)]
async fn a_close_does_not_wait_for_the_route() {
    let (one, other) = quiet_peers(&["udp", "tcp"]).await;
    set_fault(&one, Some(NO_ROUTE));
    one.send(&other, Class::Bulk, "last");
    pause(millis(100)).await;
    let since = Instant::now();
    one.close().await;
    assert!(since.elapsed() < 2 * ATTEMPTS, "{:?}", since.elapsed());
}
