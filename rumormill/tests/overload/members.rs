//! Membership of a node whose link is slow.

use std::{num::NonZeroU64, time::Duration};

use rumormill::{Node, Protocol, testing::Link};
use rumormill_testkit::rows;
use tokio::{task::JoinSet, time::Instant};

use super::{MS, Net, Path, SECOND, pause};

/// Cuts the slow node off for six seconds. Returns how long it then takes until all nodes list each other for
/// good, and its link carries less than a quarter of what it can.
async fn recovery_time(size: usize, path: Path) -> Duration {
    let net = Net::start(size, Path { kbit: 1_000_000, ..path }, |node| node).await;
    pause(10 * SECOND).await;
    net.cluster.set_bandwidth("n0", NonZeroU64::new(path.bytes_per_second() as u64));
    net.cluster.partition(&["n0"]);
    pause(6 * SECOND).await;
    net.cluster.heal();

    let healed = Instant::now();
    let bytes = || net.bytes("in") + net.bytes("out");
    let window = 5 * SECOND;
    let mut recovered = Duration::ZERO;
    while healed.elapsed() < 25 * SECOND {
        let before = bytes();
        pause(window).await;
        let is_quiet = bytes() - before < path.bytes_per_second() * window.as_secs_f64() / 4.0;
        let lacks_members = |node: &Node| node.gossip().live_members().len() < size - 1;
        if !is_quiet || net.nodes.iter().any(lacks_members) {
            recovered = healed.elapsed();
        }
    }
    recovered
}

#[tokio::test(start_paused = true)]
async fn dials_and_probes_do_not_keep_a_slow_link_full_after_an_outage() {
    let path = Path::new(1000, 2);
    for (size, path) in rows([(12, path)], [(16, path.with_streams()), (24, path.with_datagrams())])
    {
        let time = recovery_time(size, path).await;
        eprintln!("{size} members after an outage, {path:?}: quiet after {time:?}");
        assert!(time <= 15 * SECOND);
    }
}

#[tokio::test(start_paused = true)]
async fn distant_members_do_not_delay_relays_to_near_ones() {
    let echo = || Protocol::bytes("echo/1", (), async |(), _, request| Ok(request));
    let net = Net::start(11, Path::new(1_000_000, 10), |node| node.serve(echo())).await;
    let network = net.cluster.network();
    let mut callers = JoinSet::new();
    for (index, distant) in net.nodes.iter().enumerate().take(4).skip(1) {
        let link = Link { latency: 350 * MS, ..Link::default() };
        network.set_link("n0", &format!("n{index}"), link);
        network.set_link(&format!("n{index}"), "n0", link);
        let node = net.nodes[0].clone();
        let distant = distant.id();
        callers.spawn(async move {
            loop {
                _ = node.call_bytes(distant, "echo/1", "").await;
            }
        });
    }
    pause(40 * SECOND).await;

    (6..11).for_each(|index| network.partition_both("n0", &format!("n{index}")));
    let cut = Instant::now();
    let mut reached = JoinSet::new();
    for near in net.nodes[6..].iter().map(Node::id) {
        let node = net.nodes[0].clone();
        reached.spawn(async move {
            while node.call_bytes(near, "echo/1", "").await.is_err() && cut.elapsed() < 60 * SECOND
            {
                pause(100 * MS).await;
            }
        });
    }
    reached.join_all().await;
    assert!(cut.elapsed() < 8 * SECOND, "{:?}", cut.elapsed());
}
