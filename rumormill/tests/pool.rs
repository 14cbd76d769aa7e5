//! The pool of a node, beside the conns to its members.
#![cfg(feature = "testing")]

use std::time::Duration;

use rumormill::{
    Preset, Protocol,
    endpoint::{Pool, pool::Idempotency::Idempotent},
    testing::{Cluster, Transports},
    transport::{Limits, Target, serve},
};
use tokio::{
    task::JoinSet,
    time::{Instant, interval, sleep_until},
};

use crate::seeds::shifted;

const SECOND: Duration = Duration::from_secs(1);

async fn keep_asking(pool: Pool, target: Target) {
    let mut ticks = interval(SECOND / 250);
    let mut requests = JoinSet::new();
    loop {
        ticks.tick().await;
        let pool = pool.clone();
        let target = target.clone();
        requests.spawn(async move { pool.request(&target, "?", Idempotent, 5 * SECOND).await });
        while requests.try_join_next().is_some() {}
    }
}

#[tokio::test(start_paused = true)]
async fn servers_that_hang_fail_no_call_to_a_member_or_to_another_server() {
    let mut cluster = Cluster::new(shifted(1)).with_transports(Transports::Both);
    let mut nodes = Vec::new();
    for number in 0..10 {
        let echo = Protocol::bytes("echo/1", (), async |(), _, request| Ok(request));
        let name = format!("n{number}");
        let node = cluster.start_with(&name, |node| node.preset(Preset::Lan).serve(echo)).await;
        nodes.push(node.unwrap());
    }
    // A node follows the readiness of members from the first use on.
    drop(nodes[1].watch_members());
    sleep_until(Instant::now() + 20 * SECOND).await;

    let registry = nodes[9].operator().registry();
    let listen = async |addr: &str| registry.listen(&addr.parse().unwrap()).await.unwrap();
    let healthy =
        serve(listen("mem://healthy:1").await, Limits::default(), async |_, request| Some(request));
    let pool = nodes[0].endpoint().pool();
    let mut hanging = Vec::new();
    let mut users = JoinSet::new();
    for addr in ["mem://hanging:1", "mem://hanging:2"] {
        let server = serve(listen(addr).await, Limits::default(), async |_, _| None);
        users.spawn(keep_asking(pool.clone(), Target::new(server.addr().clone())));
        hanging.push(server);
    }

    let healthy = Target::new(healthy.addr().clone());
    for member in nodes[1..].iter().cycle().take(27) {
        sleep_until(Instant::now() + SECOND).await;
        pool.request(&healthy, "?", Idempotent, SECOND).await.unwrap();
        nodes[0].call_bytes(member.id(), "echo/1", "?").timeout(SECOND).await.unwrap();
    }
    assert!(pool.snapshot().waiting > 0, "the servers have taken their share");
    assert_eq!(nodes[1].watch_members().0.ready().len(), 10);
    let metrics = nodes[0].prometheus();
    assert!(metrics.contains("rumormill_transport_conns_idle{scheme=\"mem\"} 1\n"), "{metrics}");
}
