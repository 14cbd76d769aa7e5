//! Tests that admission is a fact about now.

use rumormill::{
    Admission, NodeBuilder,
    endpoint::{Clock, Event},
    testing::Link,
};
use rumormill_simulator::{
    nodes::Transports,
    soak::{
        NEVER,
        host::{Host, pass},
        identity, issuers,
    },
};

use crate::peers::{Lan, SECOND, assert_all_reach_each_other, cluster};

/// Returns the builder of a node that trusts these issuers, and has a ticket of that one.
fn with_ticket(lan: &Lan, number: u64, trusted: &[u64], issuer: u64) -> NodeBuilder {
    lan.builder(number, issuers(trusted)).identity(identity(issuer, number, NEVER))
}

async fn reload(host: &Host, builder: NodeBuilder) {
    host.node.operator().reload(&builder.load().expect("valid settings")).await.expect("live keys");
}

#[tokio::test(start_paused = true)]
async fn replacing_the_issuer_disconnects_no_member() {
    let lan = Lan::new(Transports::Both);
    let hosts = cluster((0..4).map(|number| with_ticket(&lan, number, &[0], 0))).await;
    assert_all_reach_each_other(&hosts).await;
    let mut events = hosts[0].endpoint().events();
    for (trusted, issuer) in [(&[0, 1][..], 0), (&[0, 1], 1), (&[1], 1)] {
        pass(3 * SECOND).await;
        for (number, host) in (0..).zip(&hosts) {
            reload(host, with_ticket(&lan, number, trusted, issuer)).await;
        }
    }
    assert_all_reach_each_other(&hosts).await;
    assert_eq!(events.try_recv().ok(), None);
}

#[tokio::test(start_paused = true)]
async fn a_renewed_ticket_keeps_the_conns_open() {
    let lan = Lan::new(Transports::Stream);
    // A ticket is also checked against the clock of the system, when it is read.
    let clock = Clock::at(LATER * 1_000_000_000);
    let until = |number, seconds| {
        let builder = lan.builder(number, issuers(&[0])).simulated(number, clock);
        builder.identity(identity(0, number, LATER + seconds))
    };
    let hosts = cluster((0..2).map(|number| until(number, 30))).await;
    let mut events = hosts[0].endpoint().events();
    for (number, host) in (0..).zip(&hosts) {
        reload(host, until(number, 60)).await;
    }
    pass(45 * SECOND).await;
    assert_eq!(events.try_recv().ok(), None);
    pass(10 * SECOND).await;
    assert_eq!(events.try_recv(), Ok(Event::Disconnected(hosts[1].id())));
}

#[tokio::test(start_paused = true)]
async fn a_member_that_is_admitted_again_has_its_addresses() {
    let lan = Lan::new(Transports::Both);
    let hosts = lan.cluster(2).await;
    let (a, b) = (&hosts[0], &hosts[1]);
    reload(a, lan.builder(0, Admission::nodes([a.id()]))).await;
    pass(2 * SECOND).await;
    assert_eq!(a.endpoint().peers(), []);
    reload(a, lan.open(0)).await;
    pass(6 * SECOND).await;
    assert_eq!(a.endpoint().peers()[0].routes, b.node.addresses());
    assert!(a.request(b.id(), "?").await.is_ok());
}

/// Each message takes 100 ms, so the removal falls into each step of the handshake in turn.
#[tokio::test(start_paused = true)]
async fn a_node_that_is_removed_during_its_handshake_is_not_heard() {
    for transports in [Transports::Stream, Transports::Datagram] {
        for step in 0..16 {
            let lan = Lan::new(transports);
            lan.network().set_default_link(Link { latency: SECOND / 10, ..Link::default() });
            let (a, b) = (lan.start(0).await, lan.start(1).await);
            let remove = async {
                pass(SECOND / 40 + step * SECOND / 20).await;
                reload(&a, lan.builder(0, Admission::nodes([a.id()]))).await;
            };
            let addr = &a.node.addresses()[0];
            let (_, ()) = tokio::join!(b.endpoint().connect(addr), remove);
            b.node.send(a.id(), "still here").ok();
            pass(10 * SECOND).await;
            let seen = (a.received(), a.endpoint().internals().live_session(b.id()));
            assert_eq!(seen, (0, None), "{transports:?}, step {step}");
        }
    }
}

/// A time of day in the year 2096.
const LATER: u64 = 4_000_000_000;
