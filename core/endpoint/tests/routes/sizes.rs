//! Tests of long messages: those too long for packets prefer a stream, and those beyond `max_message`
//! are refused.

use std::{num::NonZeroU64, time::Duration};

use rumormill_endpoint::{Class, SendError};
use rumormill_transport_conformance::Traffic;
use rumormill_transport_mem::{Link, Network};
use tokio::time::Instant;

use crate::routes::node::{CLASSES, Node, close_and_check, millis, pause};

const KIB: usize = 1 << 10;
const MIB: usize = 1 << 20;

async fn two(schemes: &[&'static str]) -> (Node, Node) {
    two_in(&Network::new(7), schemes).await
}

pub(crate) async fn two_in(network: &Network, schemes: &[&'static str]) -> (Node, Node) {
    let a = Node::start(network, "a", 1, schemes).await;
    let b = Node::start(network, "b", 2, schemes).await;
    a.add_peer(&b);
    (a, b)
}

#[tokio::test(start_paused = true)]
async fn long_messages_use_streams_and_short_ones_packets() {
    let (a, b) = two(&["udp", "tcp"]).await;
    for round in 0..3 {
        a.send_long(&b, Class::Control, &format!("long {round}"), 60 * KIB);
        a.send_long(&b, Class::Gossip, &format!("longer {round}"), 5 * MIB);
        a.send_long(&b, Class::Bulk, &format!("bulk {round}"), 5 * MIB);
        for class in [Class::Control, Class::Gossip] {
            a.send(&b, class, &format!("small {round} {class:?}"));
        }
        for (label, len, scheme) in [
            (format!("long {round}"), 60 * KIB, "tcp"),
            (format!("longer {round}"), 5 * MIB, "tcp"),
            (format!("bulk {round}"), 5 * MIB, "tcp"),
            (format!("small {round} Control"), 15, "udp"),
            (format!("small {round} Gossip"), 14, "udp"),
        ] {
            let arrival = b.expect_message(&a, &label).await;
            assert_eq!((arrival.len, &*arrival.scheme), (len, scheme), "{label}");
        }
    }
    close_and_check(a, b).await;
}

#[tokio::test(start_paused = true)]
async fn a_message_too_long_for_every_route_is_refused_by_send() {
    let (a, b) = two(&["udp", "tcp", "unix"]).await;
    for class in CLASSES {
        let refused = a.endpoint.send(b.id(), class, vec![0; 11 * MIB]);
        assert!(matches!(refused, Err(SendError::TooLarge { len, max })
            if len == 11 * MIB && (9 * MIB..=10 * MIB).contains(&max)));
    }
    close_and_check(a, b).await;
    let (a, b) = two(&["udp"]).await;
    let refused = a.endpoint.send(b.id(), Class::Control, vec![0; 11 * MIB]);
    let Err(SendError::TooLarge { max, .. }) = refused else { panic!("{refused:?}") };
    assert!((9 * MIB..=10 * MIB).contains(&max), "{max}");
    for class in CLASSES {
        a.send_long(&b, class, &format!("{class:?}"), max);
        assert_eq!(b.expect_message(&a, &format!("{class:?}")).await.len, max);
    }
    a.request(&b, "by packets").await;
    close_and_check(a, b).await;
}

#[tokio::test(start_paused = true)]
async fn datagrams_carry_long_messages_only_while_the_stream_is_down() {
    let (a, b) = two(&["udp", "tcp"]).await;
    a.send(&b, Class::Control, "small");
    b.expect_message(&a, "small").await;
    for node in [&a, &b] {
        node.set_traffic("tcp", Traffic::Refused);
    }
    for class in CLASSES {
        a.send_long(&b, class, &format!("down {class:?}"), MIB);
        a.send_long(&b, class, &format!("fits {class:?}"), 30 * KIB);
    }
    for class in CLASSES {
        assert_eq!(b.expect_message(&a, &format!("fits {class:?}")).await.scheme, "udp");
        assert_eq!(b.expect_message(&a, &format!("down {class:?}")).await.scheme, "udp");
    }
    for node in [&a, &b] {
        node.set_traffic("tcp", Traffic::Open);
    }
    pause(Duration::from_secs(5)).await;
    for class in CLASSES {
        a.send_long(&b, class, &format!("up {class:?}"), MIB);
        assert_eq!(b.expect_message(&a, &format!("up {class:?}")).await.scheme, "tcp");
    }
    close_and_check(a, b).await;
}

/// Only `a` can dial, and no stream has connected the two yet.
#[tokio::test(start_paused = true)]
async fn a_long_request_waits_out_a_short_outage_of_the_streams() {
    for traffic in [Traffic::Refused, Traffic::Blackholed] {
        let (a, b) = two(&["udp", "tcp"]).await;
        let set_streams = |traffic| [&a, &b].map(|node| node.set_traffic("tcp", traffic));
        set_streams(traffic);
        a.send(&b, Class::Control, "small");
        b.expect_message(&a, "small").await;
        a.request(&b, "by packets").await;
        let long = async |from: &Node, to: &Node| {
            from.endpoint.request(to.id(), vec![0; MIB], millis(10_000)).await.map(drop)
        };
        let heal = async {
            pause(millis(3500)).await;
            set_streams(Traffic::Open);
        };
        let (there, back, ()) = tokio::join!(long(&a, &b), long(&b, &a), heal);
        assert_eq!([there, back], [Ok(()); 2], "{traffic:?}");
    }
}

/// The link of the streams is busy for two seconds, and all lanes but that of packets share it.
#[tokio::test(start_paused = true)]
async fn a_long_message_does_not_delay_urgent_ones() {
    let network = Network::new(7);
    let (a, b) = two_in(&network, &["udp", "tcp"]).await;
    let bandwidth = NonZeroU64::new(10 * MIB as u64);
    network.set_default_link(Link { latency: millis(1), bandwidth, ..Link::default() });
    a.send(&b, Class::Control, "first");
    b.expect_message(&a, "first").await;
    for index in 0..20 {
        a.send_long(&b, Class::Bulk, &format!("bulk {index}"), MIB);
        a.send_long(&b, Class::Gossip, &format!("gossip {index}"), 100 * KIB);
        let (label, since) = (format!("urgent {index}"), Instant::now());
        a.send(&b, Class::Control, &label);
        let delay = b.expect_message(&a, &label).await.at - since;
        assert!(delay <= millis(3), "{label} took {delay:?}");
        pause(millis(10)).await;
    }
    assert_eq!(b.find_message(&a, "bulk 9"), None, "long messages were under way all the time");
    b.expect_message(&a, "bulk 19").await;
    close_and_check(a, b).await;
}
