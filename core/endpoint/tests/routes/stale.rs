//! Tests that what is left of a pause, an outage or a former conn delays nothing afterwards.

use rumormill_endpoint::Class;
use rumormill_transport_mem::{Link, Network};
use tokio::time::{Instant, timeout};

use crate::routes::{
    node::{millis, pause},
    sizes::two_in,
    transports::host,
};

const SCHEMES: [&str; 2] = ["udp", "tcp"];

#[tokio::test(start_paused = true)]
async fn a_relay_is_sought_when_the_last_conn_ends_during_a_dial() {
    for is_starved in [false, true] {
        let network = Network::new(7);
        let (a, b) = two_in(&network, &SCHEMES).await;
        a.send(&b, Class::Control, "probe");
        assert_eq!(b.expect_message(&a, "probe").await.scheme, "udp");
        pause(millis(1000)).await;
        let mut stuck = a.endpoint.internals().stuck_peers().unwrap();
        a.endpoint.internals().set_starved(is_starved);
        cut(&network);
        // Datagrams are given up after 2 s, and the dial of the stream after 3 or 12 s.
        a.endpoint.request(b.id(), "call", millis(2500)).await.unwrap_err();
        assert_eq!(stuck.try_recv(), Ok(b.id()), "{is_starved}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_path_is_noticed_as_soon_after_a_pause_as_without_one() {
    for paused in [millis(0), millis(1500)] {
        let network = Network::new(7);
        let (a, b) = two_in(&network, &["tcp"]).await;
        a.request(&b, "first").await;
        b.endpoint.pause_tasks();
        a.send(&b, Class::Bulk, "acked late");
        pause(paused).await;
        b.endpoint.resume_tasks();
        pause(millis(1000)).await;
        let mut stalled = a.endpoint.internals().stalled_peers();
        cut(&network);
        a.send(&b, Class::Bulk, "message");
        assert_eq!(timeout(millis(2500), stalled.recv()).await, Ok(Ok(b.id())), "{paused:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn messages_wait_for_no_back_off_when_a_member_returns() {
    // The first dial fails after 3 s.
    for outage in (3500..9000).step_by(500).map(millis) {
        let network = Network::new(7);
        let (a, b) = two_in(&network, &SCHEMES).await;
        cut(&network);
        a.endpoint.internals().set_in_doubt(b.id(), true);
        a.send(&b, Class::Bulk, "message");
        pause(outage).await;
        for scheme in SCHEMES {
            network.heal_both(&host("a", scheme), &host("b", scheme));
        }
        let since = Instant::now();
        a.endpoint.internals().set_in_doubt(b.id(), false);
        let took = b.expect_message(&a, "message").await.at - since;
        assert!(took < millis(100), "{took:?} after {outage:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn late_pieces_of_a_replaced_conn_are_not_taken_for_another_message() {
    let network = Network::new(7);
    let (a, b) = two_in(&network, &["tcp"]).await;
    a.send(&b, Class::Gossip, "first");
    b.expect_message(&a, "first").await;
    pause(millis(1000)).await;
    // Only the first pieces are so slow. Their conn stalls, and a new one brings the whole message before them.
    let set_latency = |latency| network.set_default_link(Link { latency, ..Link::default() });
    set_latency(millis(2500));
    a.send_long(&b, Class::Gossip, "long", 500_000);
    pause(millis(100)).await;
    set_latency(millis(0));
    pause(millis(2350)).await;
    assert!(b.find_message(&a, "long").is_some());
    pause(millis(500)).await;
    assert_eq!(b.endpoint.internals().gossip_arriving(), None);
}

fn cut(network: &Network) {
    for scheme in SCHEMES {
        network.partition_both(&host("a", scheme), &host("b", scheme));
    }
}
