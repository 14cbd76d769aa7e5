//! A watch on a node whose firewall rejects its packets, on the real kernel.

use std::time::Duration;

use rumormill_testkit::{Wait, in_namespaces, soon};
use tokio::{
    runtime::Runtime,
    time::{Instant, timeout},
};

use super::outages::nft;
use crate::{Admission, Node, Preset, admin_api::member_watch::MemberWatch};

#[test]
fn the_list_stays_while_a_firewall_reports_closed_ports() {
    check("meta l4proto { tcp, udp } reject");
}

#[test]
fn the_list_stays_while_a_firewall_resets_streams() {
    check(
        "tcp flags & rst == 0 reject with tcp reset; add rule inet test output meta l4proto udp reject",
    );
}

fn check(rule: &str) {
    in_namespaces(SET_UP, || Runtime::new().unwrap().block_on(watch_behind(rule)));
}

async fn watch_behind(rule: &str) {
    let builder = |role| {
        let builder = Node::builder("site", Admission::Open).preset(Preset::Local);
        builder.listen("udp://127.0.0.1:0").listen("tcp://127.0.0.1:0").tag("role", role)
    };
    let proxy = builder("proxy").start().await.unwrap();
    let web = async || builder("web").join_all(proxy.addresses()).start().await.unwrap();
    let _servers = [web().await, web().await];
    let mut watch = MemberWatch::new(&proxy, "role=web".parse().unwrap(), Instant::now());
    soon(async { while watch.next().await.unwrap().members.len() < 2 {} }).await;
    conns_settled(&proxy).await;

    nft(&format!("add rule inet test output {rule}"));
    let all_refuse = Wait::within(Duration::from_secs(120)).until(|| {
        proxy.gossip().members().iter().all(|member| {
            let status = proxy.endpoint().peer_status(member.node);
            !member.status().is_live() && status.is_some_and(|it| it.rejection.is_some())
        })
    });
    tokio::select! {
        biased;
        list = watch.next() => panic!("{list:?}"),
        () = all_refuse => (),
    }
    // A watch that keeps members checks again each second.
    let list = timeout(Duration::from_secs(2), watch.next()).await;
    assert!(list.is_err(), "{list:?}");
}

/// Joiners dial each other at once, and close the spare streams. A close just before the fault looks like a crash.
async fn conns_settled(node: &Node) {
    let mut last = (None, Instant::now());
    let has_settled = || {
        let links = node.endpoint().snapshot().links;
        let counts = Some((links.verified, links.ended));
        if counts != last.0 {
            last = (counts, Instant::now());
        }
        last.1.elapsed() > 3 * node.operator().settings().gossip.probe_interval + SETTLE_TIME
    };
    Wait::within(Duration::from_secs(120)).until(has_settled).await;
}

const SETTLE_TIME: Duration = Duration::from_secs(2);
const SET_UP: &str = "export PATH=$PATH:/usr/sbin
    ip link set lo up
    nft 'add table inet test; add chain inet test output { type filter hook output priority 0; }'";
