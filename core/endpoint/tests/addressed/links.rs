//! Messages to addresses over slow links and to many peers, in virtual time.

use std::{num::NonZeroU64, time::Duration};

use bytes::Bytes;
use rumormill_endpoint::{AddressedInbox, Admission, Class, Endpoint, EndpointBuilder, Secret};
use rumormill_identity::SecretKey;
use rumormill_registry::Registry;
use rumormill_testkit::soon;
use rumormill_transport_api::Context;
use rumormill_transport_mem::{Link, Network};
use tokio::time::{Instant, sleep_until, timeout_at};

use super::{addr, recv, registry, start};

#[tokio::test(start_paused = true)]
async fn probes_are_not_late_behind_old_data_and_the_link_is_not_flooded() {
    for delivery in DELIVERIES {
        for (data, probe, max_delay) in [(30_000, 1, 2), (1000, 300, 2), (1000, 900, 7)] {
            let (sender, _receiver, mut inbox) = slow_pair(delivery).await;
            let since = Instant::now();
            let to = addr(RECEIVER);
            let send = async {
                for second in 0..12 {
                    sender.send_to(&to, vec![second; probe]).unwrap();
                    (0..4 * RATE / data).for_each(|_| sender.send_to(&to, vec![0; data]).unwrap());
                    pass(SECOND).await;
                }
                let sent = sender.snapshot().transport("mem").unwrap().bytes_out as usize;
                assert!((9 * RATE..13 * RATE).contains(&sent), "{delivery}, {data}: {sent}");
            };
            let receive = async {
                let mut probes = 0;
                while let Ok(Some(message)) = timeout_at(since + 12 * SECOND, inbox.recv()).await {
                    if message.bytes.len() == probe {
                        let delay = since.elapsed() - SECOND * message.bytes[0].into();
                        assert!(delay < SECOND * max_delay, "{delivery}, {data}: {delay:?}");
                        probes += 1;
                    }
                }
                assert!(probes == 12 || 2 * probe > data, "{delivery}, {data}: {probes}");
            };
            tokio::join!(send, receive);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_sender_that_waits_for_room_loses_nothing() {
    for delivery in DELIVERIES {
        let (sender, _receiver, mut inbox) = slow_pair(delivery).await;
        let since = Instant::now();
        for number in 0..3000_u16 {
            sender.wait_for_room(&addr(RECEIVER)).await;
            sender.send_to(&addr(RECEIVER), number.to_be_bytes().repeat(500)).unwrap();
        }
        assert!(since.elapsed() > 10 * SECOND);
        assert_eq!(sender.close(20 * SECOND).await.unsent, 0);
        for number in 0..3000_u16 {
            assert_eq!(recv(&mut inbox).await.bytes[..2], number.to_be_bytes(), "{delivery}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_close_reports_a_long_message_that_misses_its_deadline() {
    let (sender, _receiver, _inbox) = slow_pair("stream").await;
    sender.send_to(&addr(RECEIVER), vec![0; 3 * RATE]).unwrap();
    assert_eq!(sender.close(SECOND).await.unsent, 1);
}

#[tokio::test(start_paused = true)]
async fn a_close_reports_what_it_finds_unreachable() {
    let (sender, _inbox) = start(on(&Network::new(1), "sender", "stream")).await;
    sender.send_to(&addr(RECEIVER), "dropped before").unwrap();
    pass(10 * SECOND).await;
    sender.send_to(&addr(RECEIVER), "unsent").unwrap();
    for _ in 0..2 {
        assert_eq!(sender.close(30 * SECOND).await.unsent, 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_close_sends_long_gossip_to_an_id() {
    let (sender, _receiver, mut inbox) = slow_pair("stream").await;
    let node = sender.connect(&addr(RECEIVER)).await.unwrap();
    sender.send(node, Class::Gossip, vec![0; 70_000]).unwrap();
    assert_eq!(sender.close(10 * SECOND).await.unsent, 0);
    assert_eq!(recv(&mut inbox).await.bytes.len(), 70_000);
}

#[tokio::test(start_paused = true)]
async fn a_burst_keeps_its_order_and_shares_frames() {
    for is_to_id in [false, true] {
        let network = Network::new(1);
        let (sender, _inbox) = start(on(&network, "sender", "stream")).await;
        let (receiver, mut inbox) = start(on(&network, "receiver", "stream")).await;
        sender.set_peer_addrs(receiver.node(), receiver.addresses()).unwrap();
        let lengths = [30_000, 1].into_iter().chain([1024, 10, 1500, 1024].repeat(200));
        for len in lengths.clone() {
            if is_to_id {
                sender.send(receiver.node(), Class::Gossip, vec![0; len]).unwrap();
            } else {
                sender.send_to(&addr(RECEIVER), vec![0; len]).unwrap();
            }
        }
        for len in lengths {
            assert_eq!(recv(&mut inbox).await.bytes.len(), len);
        }
        let frames = sender.snapshot().transport("mem").unwrap().frames_out;
        assert!(frames < 100, "{frames} frames");
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_reaches_more_new_peers_than_a_queue_or_the_conns_hold() {
    for delivery in DELIVERIES {
        let network = Network::new(1);
        let limited = on(&network, "sender", delivery).config(|config| {
            config.outbox.bytes = 50_000;
            config.max_conns = 8;
        });
        let (sender, _inbox) = start(limited).await;
        let mut peers = start_peers(&network, delivery).await;
        let message = Bytes::from(vec![0; 20_000]);
        peers
            .iter()
            .for_each(|(peer, _)| sender.send_to(&peer.addresses()[0], message.clone()).unwrap());
        for (_, inbox) in &mut peers {
            assert_eq!(recv(inbox).await.bytes, message);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn conns_outlast_rounds_of_probes_and_close_after_them() {
    for delivery in DELIVERIES {
        let network = Network::new(1);
        let (sender, _inbox) = start(on(&network, "sender", delivery)).await;
        let peers = start_peers(&network, delivery).await;
        for (peer, _) in peers.iter().chain(peers.iter().rev()) {
            sender.send_to(&peer.addresses()[0], "probe").unwrap();
            pass(5 * SECOND).await;
        }
        assert_eq!(sender.snapshot().links.dialled, peers.len() as u64, "{delivery}");
        pass(600 * SECOND).await;
        assert_eq!(sender.snapshot().transport("mem").unwrap().active, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_dead_address_is_reported_and_leaves_the_retries_of_others() {
    let network = Network::new(1);
    let (sender, _inbox) = start(on(&network, "sender", "stream")).await;
    let mut unreachable = sender.unreachable_addrs();
    for _ in 0..25 {
        sender.send_to(&addr("mem://gone:1"), "lost").unwrap();
        assert_eq!(soon(unreachable.recv()).await.unwrap().addr, addr("mem://gone:1"));
    }
    assert!(sender.peers().is_empty());
    sender.send_to(&addr(RECEIVER), "early").unwrap();
    pass(SECOND / 5).await;
    let (_receiver, mut inbox) = start(on(&network, "receiver", "stream")).await;
    assert_eq!(recv(&mut inbox).await.bytes, "early");
    assert!(unreachable.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_connect_replaces_the_address_of_a_peer_that_has_moved() {
    let network = Network::new(1);
    let key = SecretKey::generate();
    let (client, _inbox) = start(on(&network, "client", "stream")).await;
    for host in ["old", "new"] {
        let (server, _inbox) = start(on(&network, host, "stream").key(key.clone())).await;
        client.connect(&server.addresses()[0]).await.unwrap();
        assert_eq!(client.peers()[0].routes, server.addresses());
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_to_an_id_does_not_reach_the_next_node_at_its_address() {
    let network = Network::new(1);
    let (sender, _inbox) = start(on(&network, "sender", "datagram")).await;
    let (former, mut inbox) = start(on(&network, "receiver", "datagram")).await;
    sender.send_to(&addr(RECEIVER), "hello").unwrap();
    recv(&mut inbox).await;
    former.close(SECOND).await;
    let (_next, mut inbox) = start(on(&network, "receiver", "datagram")).await;
    sender.internals().send_over_stream(former.node(), Class::Gossip, "private").unwrap();
    pass(10 * SECOND).await;
    sender.send_to(&addr(RECEIVER), "public").unwrap();
    assert_eq!(recv(&mut inbox).await.bytes, "public");
}

#[tokio::test(start_paused = true)]
async fn each_step_of_a_rotation_of_the_secret_admits_the_one_before() {
    let old = Secret::generate();
    let new = Secret::generate();
    let steps = [(&old, &old), (&old, &new), (&new, &old), (&new, &new)];
    let network = Network::new(1);
    let mut nodes = Vec::new();
    for (step, (own, other)) in steps.into_iter().enumerate() {
        let builder = Endpoint::builder("test", own.clone()).also_admit(other.clone());
        nodes.push(
            start(builder.registry(registry(&network)).listen(format!("mem://step{step}"))).await.0,
        );
    }
    for pair in nodes.windows(2) {
        pair[0].connect(&pair[1].addresses()[0]).await.unwrap();
    }
    assert!(nodes[0].connect(&nodes[3].addresses()[0]).await.is_err());
}

/// Returns a sender, and a receiver with its inbox, on a link of [`RATE`].
async fn slow_pair(delivery: &str) -> (Endpoint, Endpoint, AddressedInbox) {
    let network = Network::new(1);
    let bandwidth = NonZeroU64::new(RATE as u64);
    network.set_default_link(Link { latency: SECOND / 100, bandwidth, ..Link::default() });
    let (receiver, inbox) = start(on(&network, "receiver", delivery)).await;
    (start(on(&network, "sender", delivery)).await.0, receiver, inbox)
}

async fn start_peers(network: &Network, delivery: &str) -> Vec<(Endpoint, AddressedInbox)> {
    let mut peers = Vec::new();
    for number in 0..30 {
        peers.push(start(on(network, &format!("peer{number}"), delivery)).await);
    }
    peers
}

pub(super) fn on(network: &Network, host: &str, delivery: &str) -> EndpointBuilder {
    let registry = Registry::linked().expect("the schemes differ");
    let mut context = Context::default();
    context.extensions.insert(network.clone());
    context.options.insert("host", host);
    context.options.insert("delivery", delivery);
    // The default is less than a long path holds.
    context.options.insert("window", "16MiB");
    registry.configure("mem", context).expect("mem is linked");
    Endpoint::builder("test", Admission::Open).registry(registry).listen(format!("mem://{host}:1"))
}

pub(super) async fn pass(time: Duration) {
    sleep_until(Instant::now() + time).await;
}

pub(super) const DELIVERIES: [&str; 2] = ["stream", "datagram"];
pub(super) const RECEIVER: &str = "mem://receiver:1";
/// Bytes per second.
const RATE: usize = 125_000;
pub(super) const SECOND: Duration = Duration::from_secs(1);
