//! After an outage, several dials of a node can succeed. Each stream that it used would get all unacked frames again.

use std::num::NonZeroU64;

use rumormill_endpoint::Class;
use rumormill_transport_mem::{Link, Network};

use super::{
    node::{Node, close_and_check, millis, pause},
    sizes::two_in,
    transports::host,
};

#[tokio::test(start_paused = true)]
async fn a_node_replaces_a_stalled_stream_only_once() {
    for outage in [2200, 2600, 3000] {
        let network = Network::new(7);
        let bandwidth = NonZeroU64::new(1_250_000);
        network.set_default_link(Link { latency: millis(20), bandwidth, ..Link::default() });
        network.set_retransmission_backoff(true);
        let (a, b) = two_in(&network, &["udp", "tcp"]).await;
        b.add_peer(&a);
        a.request(&b, "first").await;
        // Otherwise the stream for urgent messages would be dialled later, and counted below.
        a.send_long(&b, Class::Control, "urgent", 5000);
        exchange(&a, &b, "before", 2000).await;
        let before = [&a, &b].map(dialled);
        network.partition_both(&host("a", "tcp"), &host("b", "tcp"));
        exchange(&a, &b, "during", outage).await;
        network.heal_both(&host("a", "tcp"), &host("b", "tcp"));
        exchange(&a, &b, "after", 5000).await;
        let added = [dialled(&a) - before[0], dialled(&b) - before[1]];
        assert!(added.iter().all(|count| *count <= 1), "{added:?} after {outage} ms");
        close_and_check(a, b).await;
    }
}

/// Sends bulk messages in both directions, at 40 % of the bandwidth.
async fn exchange(a: &Node, b: &Node, label: &str, duration_ms: u64) {
    for number in 0..duration_ms / 40 {
        a.send_long(b, Class::Bulk, &format!("{label} {number}"), 20_000);
        b.send_long(a, Class::Bulk, &format!("{label} {number}"), 20_000);
        pause(millis(40)).await;
    }
}

fn dialled(node: &Node) -> u64 {
    node.endpoint.snapshot().transport("tcp").expect("it is linked").dialled
}
