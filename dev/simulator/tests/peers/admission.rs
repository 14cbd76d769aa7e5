//! Tests that admission is a fact about now.

use std::{collections::BTreeSet, sync::Arc};

use rumormill_endpoint::{Admission, Class, Clock, Config, Event};
use rumormill_simulator::{
    nodes::Transports,
    soak::{
        host::{self, Host, key, pass},
        issuers, ticket,
    },
};
use rumormill_transport_mem::Link;

use crate::peers::{Lan, SECOND, assert_all_reach_each_other, open};

fn with_ticket(number: u64, not_after: u64) -> Config {
    let ticket = ticket(0, key(number).node(), not_after);
    Config { ticket, clock: Clock::at(0), ..host::config(issuers(&[0]), number) }
}

fn only(hosts: &[&Host]) -> Admission {
    Admission::Nodes(Arc::new(hosts.iter().map(|host| host.id()).collect::<BTreeSet<_>>()))
}

#[tokio::test(start_paused = true)]
async fn replacing_the_issuer_disconnects_no_member() {
    let lan = Lan::new(Transports::Both);
    let hosts = lan.cluster(4, |number| with_ticket(number, u64::MAX)).await;
    assert_all_reach_each_other(&hosts).await;
    hosts.iter().for_each(|host| assert_eq!(host.endpoint.set_admission(issuers(&[0, 1])), []));
    for host in &hosts {
        host.set_ticket(ticket(1, host.id(), u64::MAX)).await;
    }
    pass(3 * SECOND).await;
    hosts.iter().for_each(|host| assert_eq!(host.endpoint.set_admission(issuers(&[1])), []));
    assert_all_reach_each_other(&hosts).await;
}

#[tokio::test(start_paused = true)]
async fn a_renewed_ticket_keeps_the_conns_open() {
    let lan = Lan::new(Transports::Stream);
    let hosts = lan.cluster(2, |number| with_ticket(number, 30)).await;
    let mut events = hosts[0].endpoint.events();
    for host in &hosts {
        host.set_ticket(ticket(0, host.id(), 60)).await;
    }
    pass(45 * SECOND).await;
    assert_eq!(events.try_recv().ok(), None);
    pass(10 * SECOND).await;
    assert_eq!(events.try_recv(), Ok(Event::Disconnected(hosts[1].id())));
}

#[tokio::test(start_paused = true)]
async fn a_member_that_is_admitted_again_has_its_addresses() {
    let lan = Lan::new(Transports::Both);
    let hosts = lan.cluster(2, open).await;
    let (a, b) = (&hosts[0], &hosts[1]);
    assert_eq!(a.endpoint.set_admission(only(&[a])), [b.id()]);
    pass(2 * SECOND).await;
    assert_eq!(a.endpoint.peers(), []);
    a.endpoint.set_admission(Admission::Open);
    pass(6 * SECOND).await;
    assert_eq!(a.endpoint.peers()[0].routes, b.addrs);
    assert!(a.request(b.id(), "?").await.is_ok());
}

/// Each message takes 100 ms, so the removal falls into each step of the handshake in turn.
#[tokio::test(start_paused = true)]
async fn a_node_that_is_removed_during_its_handshake_is_not_heard() {
    for transports in [Transports::Stream, Transports::Datagram] {
        for step in 0..16 {
            let lan = Lan::new(transports);
            lan.0.set_default_link(Link { latency: SECOND / 10, ..Link::default() });
            let (a, b) = (lan.start(0, open(0)).await, lan.start(1, open(1)).await);
            let remove = async {
                pass(SECOND / 40 + step * SECOND / 20).await;
                a.endpoint.set_admission(only(&[&a]));
            };
            let (_, ()) = tokio::join!(b.endpoint.connect(&a.addrs[0]), remove);
            b.endpoint.send(a.id(), Class::Bulk, "still here").ok();
            pass(10 * SECOND).await;
            let seen = (a.received(), a.endpoint.live_session(b.id()));
            assert_eq!(seen, (0, None), "{transports:?}, step {step}");
        }
    }
}
