//! Datagrams carry whatever a stream does, alone or in its place.

use std::time::Duration;

use rumormill_endpoint::Class;
use rumormill_transport_conformance::Traffic;
use rumormill_transport_mem::{Link, Network};

use super::{
    node::{CLASSES, close_and_check, millis, pause},
    sizes::two_in,
    transports::host,
};

#[tokio::test(start_paused = true)]
async fn large_messages_survive_loss_reordering_and_duplicates() {
    let network = Network::new(7);
    network.set_default_link(Link {
        latency: millis(2),
        loss: 0.1,
        reorder: 0.1,
        duplicate: 0.1,
        ..Link::default()
    });
    let (a, b) = two_in(&network, &["udp"]).await;
    for len in [1200, 66_000, 300_000] {
        CLASSES.iter().for_each(|class| a.send_long(&b, *class, &format!("{class:?} {len}"), len));
        for class in CLASSES {
            assert_eq!(b.expect_message(&a, &format!("{class:?} {len}")).await.len, len);
        }
    }
    close_and_check(a, b).await;
}

#[tokio::test(start_paused = true)]
async fn hundreds_of_lost_frames_are_all_sent_again() {
    for (schemes, from, to, outage) in [
        (&["udp"][..], host("a", "udp"), host("b", "udp"), 300),
        (&["udp"], host("b", "udp"), host("a", "udp"), 3000),
        (&["udp", "tcp"], host("a", "tcp"), host("b", "tcp"), 3000),
        (&["udp", "tcp"], host("b", "tcp"), host("a", "tcp"), 3000),
    ] {
        let network = network(millis(40));
        let (a, b) = two_in(&network, schemes).await;
        for number in 0..5000 {
            if number == 1000 {
                network.partition(&from, &to);
            } else if number == 1000 + outage {
                network.heal(&from, &to);
            }
            a.send_long(&b, Class::Bulk, &number.to_string(), 900);
            pause(millis(1)).await;
        }
        for number in 0..5000 {
            b.expect_message(&a, &number.to_string()).await;
        }
        assert_eq!(a.close().await.class(Class::Bulk).uncertain, 0, "{schemes:?} {from}");
    }
}

/// Each message needs two packets, of which the second is nearly empty.
#[tokio::test(start_paused = true)]
async fn messages_just_over_a_packet_keep_up_on_a_lossy_path() {
    const COUNT: usize = 8000;
    let network = Network::new(7);
    network.set_default_link(Link { latency: millis(25), loss: 0.01, ..Link::default() });
    let (a, b) = two_in(&network, &["udp"]).await;
    for number in 0..COUNT {
        a.send_long(&b, Class::Bulk, &number.to_string(), 1300);
        pause(millis(4)).await;
    }
    pause(millis(2000)).await;
    let missing = (0..COUNT).filter(|number| b.find_message(&a, &number.to_string()).is_none());
    assert_eq!(missing.count(), 0);
    close_and_check(a, b).await;
}

#[tokio::test(start_paused = true)]
async fn a_close_waits_for_the_acks_of_datagrams() {
    for len in [100, 500_000] {
        let network = network(millis(5));
        let (a, b) = two_in(&network, &["udp"]).await;
        a.request(&b, "first").await;
        network.partition(&host("a", "udp"), &host("b", "udp"));
        a.send_long(&b, Class::Bulk, "last", len);
        tokio::join!(a.close(), async {
            pause(millis(100)).await;
            network.heal(&host("a", "udp"), &host("b", "udp"));
        });
        assert!(b.vanish().await.iter().any(|(label, _)| label == "last"), "{len}");
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_large_frame_of_a_blocked_stream_is_given_up() {
    let (a, b) = two_in(&Network::new(7), &["udp", "tcp"]).await;
    a.send_long(&b, Class::Bulk, "before", 3_000_000);
    b.expect_message(&a, "before").await;
    [&a, &b].iter().for_each(|node| node.set_traffic("tcp", Traffic::Blackholed));
    a.send_long(&b, Class::Bulk, "in flight", 500_000);
    assert!(a.request(&b, "small").await < millis(3000));
    // It has more pieces than may pass that frame.
    a.send_long(&b, Class::Bulk, "later", 10_000_000);
    assert_eq!(b.expect_message(&a, "later").await.scheme, "udp");
    assert_eq!(a.endpoint.snapshot().class(Class::Bulk).uncertain, 1);
    close_and_check(a, b).await;
}

fn network(latency: Duration) -> Network {
    let network = Network::new(7);
    network.set_default_link(Link { latency, ..Link::default() });
    network
}
