//! Tests that a full table makes room.

use rumormill_endpoint::Rejected;
use rumormill_simulator::{
    nodes::Transports,
    soak::host::{Host, key, pass},
};
use rumormill_transport_api::{Target, Transport};
use rumormill_transport_mem::{Mem, Settings};

use crate::peers::{Lan, SECOND, assert_all_reach_each_other, cluster};

#[tokio::test(start_paused = true)]
async fn former_members_make_room_for_joiners() {
    let lan = Lan::new(Transports::Both);
    let seed = Host::start(lan.open(0).set("endpoint.max_peers", 4)).await;
    for number in 1..=12 {
        let host = lan.start(number).await;
        assert_eq!(host.join(&seed).await, Ok(()), "node {number}");
        assert!(seed.request(host.id(), "?").await.is_ok(), "node {number}");
        if number % 2 == 0 {
            host.node.leave().await;
        }
        drop(host);
        seed.node
            .gossip()
            .wait_for(|members| members.iter().all(|it| !it.status().is_live()))
            .await;
    }
    assert!(seed.endpoint().peers().len() <= 4);
}

#[tokio::test(start_paused = true)]
async fn live_members_never_make_room() {
    let lan = Lan::new(Transports::Both);
    let hosts = cluster((0..3).map(|number| lan.open(number).set("endpoint.max_peers", 2))).await;
    assert!(lan.start(3).await.join(&hosts[0]).await.is_err());
    assert_all_reach_each_other(&hosts).await;
}

#[tokio::test(start_paused = true)]
async fn a_failed_member_whose_peer_was_removed_is_still_found() {
    let lan = Lan::new(Transports::Both);
    let hosts = lan.cluster(2).await;
    lan.network().partition_both("h0", "h1");
    pass(60 * SECOND).await;
    for (host, other) in [(&hosts[0], &hosts[1]), (&hosts[1], &hosts[0])] {
        assert!(
            host.node.gossip().live_members().is_empty() && host.endpoint().remove_peer(other.id())
        );
    }
    lan.network().heal_both("h0", "h1");
    pass(30 * SECOND).await;
    assert_all_reach_each_other(&hosts).await;
}

#[tokio::test(start_paused = true)]
async fn a_peer_whose_session_was_forgotten_is_heard_again() {
    let lan = Lan::new(Transports::Both);
    let (a, b) = (Host::start(lan.open(0).set("endpoint.max_peers", 2)).await, lan.start(1).await);
    for round in 1..=3 {
        a.endpoint().set_peer_addrs(b.id(), b.node.addresses().clone()).unwrap();
        for _ in 0..10 {
            a.node.send(b.id(), "hello").unwrap();
            pass(SECOND / 10).await;
        }
        assert_eq!(b.received(), 10 * round);
        a.endpoint().remove_peer(b.id());
        for number in 10 * round..10 * round + 2 {
            let other = lan.start(number).await;
            a.endpoint().connect(&other.node.addresses()[1]).await.unwrap();
            assert!(a.endpoint().remove_peer(key(number).node()));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_cluster_grows_beyond_its_limits_of_conns() {
    for (transports, max_conns, max_accepted) in
        [(Transports::Stream, 4, 99), (Transports::Both, 99, 4)]
    {
        let lan = Lan::new(transports);
        let limited = |number| {
            lan.open(number)
                .set("endpoint.max_conns", max_conns)
                .set("endpoint.max_accepted", max_accepted)
        };
        let hosts = cluster((0..7).map(limited)).await;
        assert_all_reach_each_other(&hosts).await;
        for host in &hosts {
            assert_eq!(host.endpoint().snapshot().rejected(Rejected::Crowded), 0);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn strangers_displace_no_conn() {
    let lan = Lan::new(Transports::Stream);
    let (a, b) = (Host::start(lan.open(0).set("endpoint.max_conns", 1)).await, lan.start(1).await);
    b.endpoint().connect(&a.node.addresses()[0]).await.unwrap();
    pass(2 * SECOND).await;
    let stranger = Mem::new(lan.network().clone(), Settings::default());
    let (target, mut conns) = (Target::new("mem://h0:1".parse().unwrap()), Vec::new());
    for _ in 0..20 {
        conns.push(stranger.dial(&target).await.unwrap());
    }
    pass(10 * SECOND).await;
    assert_eq!(a.endpoint().snapshot().rejected(Rejected::Crowded), 4);
    assert!(a.endpoint().internals().live_session(b.id()).is_some());
}
