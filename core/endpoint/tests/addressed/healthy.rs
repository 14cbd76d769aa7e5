//! What a healthy network must not lose, delay or reorder, in virtual time.

use std::{num::NonZeroU64, time::Duration};

use rumormill_endpoint::{AddressedInbox, Class, Endpoint};
use rumormill_identity::SecretKey;
use rumormill_transport_mem::{Link, Network};
use tokio::time::{Instant, sleep_until};

use super::{
    addr,
    links::{DELIVERIES, RECEIVER, SECOND, on, pass},
    recv, start,
};

#[tokio::test(start_paused = true)]
async fn a_close_dials_after_its_listener_has_ended() {
    for delivery in DELIVERIES {
        let (sender, _receiver, mut inbox) = pair(&network(2, QUICK), delivery).await;
        pass(SECOND).await;
        sender.send_to(&addr(RECEIVER), "last").unwrap();
        assert_eq!(sender.close(5 * SECOND).await.unsent, 0, "{delivery}");
        assert_eq!(recv(&mut inbox).await.bytes, "last");
    }
}

#[tokio::test(start_paused = true)]
async fn a_close_dials_a_peer_that_turns_out_to_have_restarted() {
    let key = SecretKey::generate();
    for next_key in [key.clone(), SecretKey::generate()] {
        let network = network(2, QUICK);
        let (sender, _inbox) = start(on(&network, "sender", "datagram")).await;
        let (former, mut inbox) =
            start(on(&network, "receiver", "datagram").key(key.clone())).await;
        sender.send_to(&addr(RECEIVER), "first").unwrap();
        recv(&mut inbox).await;
        former.close(SECOND).await;
        let (_next, mut inbox) = start(on(&network, "receiver", "datagram").key(next_key)).await;
        sender.send_to(&addr(RECEIVER), "last").unwrap();
        assert_eq!(sender.close(5 * SECOND).await.unsent, 0);
        assert_eq!(recv(&mut inbox).await.bytes, "last");
    }
}

#[tokio::test(start_paused = true)]
async fn a_close_finishes_the_slow_handshake_of_a_live_peer() {
    for round_trip in [1000, 1400] {
        let (sender, _receiver, mut inbox) = pair(&network(round_trip, QUICK), "datagram").await;
        sender.send_to(&addr(RECEIVER), "last").unwrap();
        assert_eq!(sender.close(30 * SECOND).await.unsent, 0, "{round_trip} ms");
        assert_eq!(recv(&mut inbox).await.bytes, "last");
    }
}

#[tokio::test(start_paused = true)]
async fn a_departed_peer_holds_a_close_up_for_one_dial() {
    for delivery in DELIVERIES {
        // The close falls into the wait for an ack, into each attempt to dial, and behind the last one.
        for seconds in 0..20 {
            let network = network(2, QUICK);
            let (sender, _receiver, mut inbox) = pair(&network, delivery).await;
            sender.send_to(&addr(RECEIVER), "first").unwrap();
            recv(&mut inbox).await;
            network.partition_both("sender", "receiver");
            sender.send_to(&addr(RECEIVER), "probe").unwrap();
            pass(seconds * SECOND).await;
            sender.send_to(&addr(RECEIVER), "last").unwrap();
            let since = Instant::now();
            sender.close(30 * SECOND).await;
            let awaits_ack = delivery == "stream" && seconds < 3;
            let limit = if awaits_ack { 5500 * MS } else { 3010 * MS };
            assert!(since.elapsed() <= limit, "{delivery}, {seconds} s: {:?}", since.elapsed());
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_datagram_is_sent_again_and_does_not_throttle_a_long_path() {
    let network = network(150, QUICK);
    let (sender, _receiver, mut inbox) = pair(&network, "datagram").await;
    let since = Instant::now();
    let due = |number: u16| since + MS * number.into();
    let send = async {
        for number in 0..6000 {
            sleep_until(due(number)).await;
            match number {
                3000 => network.partition("sender", "receiver"),
                3002 => network.heal("sender", "receiver"),
                _ => (),
            }
            sender.send_to(&addr(RECEIVER), number.to_be_bytes().repeat(500)).unwrap();
        }
    };
    let receive = async {
        for _ in 0..6000 {
            let bytes = recv(&mut inbox).await.bytes;
            let number = u16::from_be_bytes([bytes[0], bytes[1]]);
            let delay = due(number).elapsed();
            assert!(number < 5000 || delay < 100 * MS, "{number} took {delay:?}");
        }
    };
    tokio::join!(send, receive);
}

/// The peer refuses their copies, and so sends no further ack for their lane.
#[tokio::test(start_paused = true)]
async fn datagrams_that_are_lost_beyond_the_replay_window_do_not_stall_the_rest() {
    let network = network(150, QUICK);
    let (sender, _receiver, mut inbox) = pair(&network, "datagram").await;
    let since = Instant::now();
    let send = async {
        for millis in 0..5000 {
            sleep_until(since + MS * millis).await;
            match millis {
                4000 => network.partition("sender", "receiver"),
                4001 => network.heal("sender", "receiver"),
                _ => (),
            }
            (0..8).for_each(|_| sender.send_to(&addr(RECEIVER), vec![0; 1000]).unwrap());
        }
    };
    let receive = async {
        for _ in 0..8 * 4999 {
            recv(&mut inbox).await;
        }
    };
    tokio::join!(send, receive);
    assert!(since.elapsed() < 6 * SECOND, "{:?}", since.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_sender_that_waits_for_room_keeps_its_order_on_any_link() {
    for (round_trip_ms, rate) in [(40, QUICK), (150, QUICK), (20, SLOW)] {
        let (sender, _receiver, mut inbox) = pair(&network(round_trip_ms, rate), "stream").await;
        let lengths = [16_384, 60_000, 16_384, 500].repeat(20);
        for len in &lengths {
            sender.wait_for_room(&addr(RECEIVER)).await;
            sender.send_to(&addr(RECEIVER), vec![0; *len]).unwrap();
        }
        for len in lengths {
            assert_eq!(recv(&mut inbox).await.bytes.len(), len, "{round_trip_ms} ms");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_sender_that_waits_for_room_leaves_no_long_queue_before_probes() {
    for delivery in DELIVERIES {
        let (sender, _receiver, mut inbox) = pair(&network(20, SLOW), delivery).await;
        let send = async {
            loop {
                sender.wait_for_room(&addr(RECEIVER)).await;
                sender.send_to(&addr(RECEIVER), vec![0; 4000]).unwrap();
            }
        };
        let probe = async {
            // The speed of the link is not known while the first mebibyte is queued.
            pass(5 * SECOND).await;
            for _ in 0..50 {
                let since = Instant::now();
                sender.send_to(&addr(RECEIVER), "probe").unwrap();
                while recv(&mut inbox).await.bytes != "probe" {}
                assert!(since.elapsed() < 500 * MS, "{delivery}: {:?}", since.elapsed());
            }
        };
        tokio::select! {
            () = probe => (),
            never = send => never,
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_message_in_pieces_is_not_passed_in_a_queue_that_was_only_late() {
    let (sender, _receiver, mut inbox) = pair(&network(20, SLOW), "stream").await;
    let messages = [(0, 60_000), (0, 60_000), (0, 60_000), (500, 25_000), (700, 10)];
    for (pause_ms, len) in messages {
        pass(MS * pause_ms).await;
        sender.send_to(&addr(RECEIVER), vec![0; len]).unwrap();
    }
    for (_, len) in messages {
        assert_eq!(recv(&mut inbox).await.bytes.len(), len);
    }
}

#[tokio::test(start_paused = true)]
async fn a_probe_right_behind_a_long_burst_passes_it() {
    for (delivery, is_connected, max_delay) in
        [("datagram", false, SECOND), ("datagram", true, SECOND), ("stream", true, 3 * SECOND)]
    {
        let (sender, _receiver, mut inbox) = pair(&network(20, SLOW), delivery).await;
        if is_connected {
            sender.send_to(&addr(RECEIVER), "hello").unwrap();
            pass(SECOND).await;
        }
        let since = Instant::now();
        (0..800).for_each(|_| sender.send_to(&addr(RECEIVER), vec![0; 1000]).unwrap());
        sender.send_to(&addr(RECEIVER), "probe").unwrap();
        while recv(&mut inbox).await.bytes != "probe" {}
        assert!(since.elapsed() < max_delay, "{delivery}: {:?}", since.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn a_window_of_thousands_of_datagrams_still_makes_its_sender_wait() {
    let (sender, receiver, _inbox) = pair(&network(150, QUICK), "datagram").await;
    let mut arrived = 0;
    for sent in 0..12_000 {
        sender.wait_for_room(&addr(RECEIVER)).await;
        sender.send_to(&addr(RECEIVER), vec![0; 1000]).unwrap();
        if sent % 500 == 0 {
            arrived = receiver.snapshot().transport("mem").unwrap().frames_in;
        }
        assert!(sent < arrived + 6000, "{sent} are sent, and only {arrived} have arrived");
    }
}

/// The guide offers this for data that must not be dropped.
#[tokio::test(start_paused = true)]
async fn bulk_messages_wait_for_a_slow_reader() {
    let network = network(2, QUICK);
    let (endpoint, mut requests) = start(on(&network, "sender", "stream")).await;
    let small = on(&network, "receiver", "stream").config(|config| config.inbox.bytes = 200_000);
    let (receiver, mut inbox) = start(small).await;
    receiver.send_to(&endpoint.addresses()[0], "pull").unwrap();
    let sender = endpoint.sender(recv(&mut requests).await.from).unwrap();
    let send = async {
        for number in 0..250 {
            sender.send(vec![number; 16_384]).await.unwrap();
        }
    };
    let receive = async {
        for number in 0..250 {
            pass(100 * MS).await;
            assert_eq!(recv(&mut inbox).await.bytes[0], number);
        }
    };
    tokio::join!(send, receive);
    assert_eq!(receiver.snapshot().class(Class::Bulk).overflowed, 0);
}

#[tokio::test(start_paused = true)]
async fn a_node_that_is_gone_stays_known_only_if_its_id_was_used() {
    for delivery in DELIVERIES {
        for is_id_used in [false, true] {
            let (sender, receiver, mut inbox) = pair(&network(2, QUICK), delivery).await;
            sender.send_to(&addr(RECEIVER), "hello").unwrap();
            recv(&mut inbox).await;
            if is_id_used {
                sender.send(receiver.node(), Class::Gossip, "to the id").unwrap();
            }
            pass(600 * SECOND).await;
            assert_eq!(sender.peers().len(), 1, "its address may still work");
            receiver.close(SECOND).await;
            sender.send_to(&addr(RECEIVER), "lost").unwrap();
            pass(200 * SECOND).await;
            assert_eq!(sender.peers().len(), usize::from(is_id_used), "{delivery}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_stays_known_while_the_program_has_a_sender_to_it() {
    let (client, server, mut inbox) = pair(&network(2, QUICK), "stream").await;
    client.send_to(&addr(RECEIVER), "hello").unwrap();
    let sender = server.sender(recv(&mut inbox).await.from).unwrap();
    pass(600 * SECOND).await;
    client.send_to(&addr(RECEIVER), "again").unwrap();
    recv(&mut inbox).await;
    sender.send("state").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_large_table_that_is_full_of_dead_addresses_takes_further_ones() {
    let limited = on(&Network::new(1), "sender", "stream").config(|config| config.max_peers = 300);
    let (sender, _inbox) = start(limited).await;
    for port in 1..1000 {
        sender.send_to(&addr(&format!("mem://gone:{port}")), "lost").unwrap();
        pass(10 * MS).await;
    }
}

pub(super) fn network(round_trip_ms: u32, rate: u64) -> Network {
    let network = Network::new(1);
    let latency = MS * round_trip_ms / 2;
    network.set_default_link(Link { latency, bandwidth: NonZeroU64::new(rate), ..Link::default() });
    network
}

async fn pair(network: &Network, delivery: &str) -> (Endpoint, Endpoint, AddressedInbox) {
    let (receiver, inbox) = start(on(network, "receiver", delivery)).await;
    (start(on(network, "sender", delivery)).await.0, receiver, inbox)
}

pub(super) const MS: Duration = Duration::from_millis(1);
/// 100 Mbit/s and 1 Mbit/s, in bytes.
pub(super) const QUICK: u64 = 12_500_000;
const SLOW: u64 = 125_000;
