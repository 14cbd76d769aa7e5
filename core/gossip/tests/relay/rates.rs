//! How fast relayed conns are, and what that costs the relay's own traffic.

use std::{num::NonZeroU64, time::Duration};

use bytes::Bytes;
use rumormill_gossip::Config;
use rumormill_transport_mem::{Link, Network};
use tokio::{
    task::JoinSet,
    time::{Instant, interval, sleep_until},
};

use super::{
    join,
    node::{Node, Setup},
};

/// Starts a relay and further nodes, which reach only the relay. Each link has a latency of 1 ms.
async fn star<const N: usize>(network: &Network, setups: [Setup; N]) -> [Node; N] {
    network.set_default_link(Link { latency: Duration::from_millis(1), ..Link::default() });
    let mut nodes = Vec::new();
    for (number, setup) in (1..).zip(setups) {
        for other in 2..number {
            network.partition_both(&format!("n{other}"), &format!("n{number}"));
        }
        nodes.push(Node::start(network, number, setup).await);
    }
    join(&nodes.iter().collect::<Vec<_>>()).await;
    for pair in nodes[1..].windows(2) {
        pair[0].reaches(&pair[1]).await;
    }
    nodes.try_into().ok().expect("as many as were started")
}

/// Sends a request of `len` bytes, and returns the MiB per second of it and its reply.
async fn rate(from: &Node, to: &Node, len: usize) -> f64 {
    let start = Instant::now();
    assert_eq!(from.asks(to, vec![7; len]).await, Ok(()));
    2.0 * len as f64 / MIB as f64 / start.elapsed().as_secs_f64()
}

/// Returns the sorted times of small requests, one every 10 ms for a second.
async fn latencies(from: &Node, to: &Node) -> Vec<Duration> {
    let mut ticks = interval(Duration::from_millis(10));
    let mut requests = JoinSet::new();
    for _ in 0..100 {
        ticks.tick().await;
        let (endpoint, to) = (from.endpoint.clone(), to.id());
        requests.spawn(async move {
            let start = Instant::now();
            let reply = endpoint.request(to, Bytes::from("hello"), Duration::from_secs(1)).await;
            reply.map(|_| start.elapsed()).expect("a reply")
        });
    }
    let mut times = requests.join_all().await;
    times.sort();
    times
}

/// Starts a relay and two members. All conns from the relay to the last one share one queue,
/// of a link with 100 Mbit/s.
async fn with_slow_link(network: &Network) -> [Node; 3] {
    let nodes = star(network, Default::default()).await;
    let link = Link { bandwidth: NonZeroU64::new(100_000_000 / 8), ..network.link("n1", "n3") };
    network.set_link("n1", "n3", link);
    network.set_link("n3", "n1", link);
    nodes
}

#[tokio::test(start_paused = true)]
async fn a_relayed_conn_uses_a_fast_link() {
    let network = Network::new(7);
    let [relay, one, other] = star(&network, Default::default()).await;
    let rate = rate(&one, &other, 8 * MIB).await;
    // The window allows 62 MiB/s at this round-trip time.
    assert!(rate > 30.0, "{rate} MiB/s");
    assert_eq!(relay.gossip.counters().relay_dropped, 0);
}

#[tokio::test(start_paused = true)]
async fn a_relay_with_100_mbit_keeps_its_own_requests_fast() {
    let network = Network::new(7);
    let [relay, one, other] = with_slow_link(&network).await;
    relay.reaches(&other).await;
    let idle = latencies(&relay, &other).await;
    let (rate, loaded) = tokio::join!(rate(&one, &other, 9 * MIB), async {
        // A conn begins with a burst.
        sleep_until(Instant::now() + Duration::from_millis(300)).await;
        latencies(&relay, &other).await
    });
    assert_eq!(relay.gossip.counters().relay_dropped, 0);
    // A whole window would take 21 ms.
    assert!(loaded[90] <= idle[90] + Duration::from_millis(5), "{idle:?} {loaded:?}");
    assert!(rate > 9.0, "{rate} MiB/s");
}

#[tokio::test(start_paused = true)]
async fn a_load_that_begins_behind_a_queue_does_not_keep_it() {
    let network = Network::new(7);
    let [relay, one, other] = with_slow_link(&network).await;
    // The window of the relay's own conn grows.
    rate(&relay, &other, 8 * MIB).await;
    let after = |millis| sleep_until(Instant::now() + Duration::from_millis(millis));
    let (.., latencies) = tokio::join!(
        async {
            let own = || rate(&relay, &other, MIB);
            tokio::join!(own(), own(), own(), own())
        },
        async {
            after(250).await;
            tokio::join!(rate(&one, &other, 9 * MIB), rate(&one, &other, 9 * MIB))
        },
        async {
            after(1000).await;
            latencies(&relay, &other).await
        }
    );
    assert!(latencies[50] <= Duration::from_millis(9), "{latencies:?}");
}

#[tokio::test(start_paused = true)]
async fn a_relay_with_100_mbit_keeps_half_of_it_and_its_members() {
    let network = Network::new(7);
    let [relay, one, other] = with_slow_link(&network).await;
    let mut events = relay.gossip.events();
    let (relayed, own) = tokio::join!(rate(&one, &other, 9 * MIB), rate(&relay, &other, 5 * MIB));
    assert!(own > 5.5, "{own} MiB/s beside {relayed}");
    assert!(events.try_recv().is_err(), "no member is suspected");
    assert_eq!(relay.gossip.counters().relay_dropped, 0);
}

#[tokio::test(start_paused = true)]
async fn conns_slow_down_to_the_limit_for_each() {
    // A limit below the least one counts as that.
    for (limit, expected) in [(16 * MIB, 14.0..21.0), (0, 6.0..10.0)] {
        let network = Network::new(7);
        let mut setups: [Setup; 3] = Default::default();
        setups[0].config = Config { relay_conn_bytes_per_second: limit, ..Config::local() };
        let [relay, one, other] = star(&network, setups).await;
        let rate = rate(&one, &other, 9 * MIB).await;
        assert!(expected.contains(&rate), "{rate} MiB/s with the limit {limit}");
        assert_eq!(relay.gossip.counters().relay_dropped, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn fast_conns_share_the_total_limit() {
    let network = Network::new(7);
    let mut setups: [Setup; 5] = Default::default();
    setups[0].config = Config { relay_bytes_per_second: 32 * MIB, ..Config::local() };
    let [relay, first, second, third, fourth] = star(&network, setups).await;
    let rates = tokio::join!(
        rate(&first, &second, 9 * MIB),
        rate(&second, &third, 9 * MIB),
        rate(&third, &fourth, 9 * MIB)
    );
    let rates = <[f64; 3]>::from(rates);
    assert!((27.0..40.0).contains(&rates.iter().sum::<f64>()), "{rates:?} MiB/s");
    assert!(rates.iter().all(|rate| *rate > 5.0), "{rates:?} MiB/s");
    assert_eq!(relay.gossip.counters().relay_dropped, 0);
}

const MIB: usize = 1 << 20;
