//! The uplink and the downlink that all conns of a host share.

use std::{future::poll_fn, num::NonZeroU64, pin::pin, time::Duration};

use rumormill_transport_api::{Delivery, Listener, Target, Transport, Writer};
use rumormill_transport_mem::Network;
use tokio::{
    task::JoinHandle,
    time::{Instant, advance},
};

use super::support::{
    MS, assert_closed, assert_cut, datagrams, listen, mem_on, recv, recv_rest, recv_timed, send,
    slow, soon, streams,
};

const RATE: Option<NonZeroU64> = NonZeroU64::new(100_000);

/// Sends so many messages of 1 kB over a new stream, and closes it. The task returns how long they took.
async fn transfer(network: &Network, from: &str, to: &str, count: usize) -> JoinHandle<Duration> {
    let mut listener = listen(&mem_on(network, to, Delivery::Stream), "mem://:0").await;
    let target = Target::new(listener.addr().clone());
    let mut dialed = mem_on(network, from, Delivery::Stream).dial(&target).await.unwrap();
    let mut accepted = listener.accept().await.unwrap();
    let start = Instant::now();
    send(&mut dialed, vec![vec![0; 1000]; count]).await.unwrap();
    dialed.writer.close().await.unwrap();
    tokio::spawn(async move {
        recv_timed(&mut accepted, count, start).await;
        assert_closed(recv(&mut accepted).await);
        start.elapsed()
    })
}

async fn assert_takes(transfer: JoinHandle<Duration>, millis: u32) {
    let time = soon(transfer).await.unwrap().unwrap();
    assert!(time.abs_diff(millis * MS) <= MS, "{time:?}, not {millis} ms");
}

#[tokio::test(start_paused = true)]
async fn streams_share_an_uplink_and_a_short_one_does_not_wait() {
    let network = Network::new(1);
    network.set_uplink("a", RATE);
    let long = transfer(&network, "a", "b", 300).await;
    let medium = transfer(&network, "a", "c", 100).await;
    assert_takes(transfer(&network, "a", "b", 1).await, 30).await;
    assert_takes(transfer(&network, "b", "a", 100).await, 0).await;
    assert_takes(transfer(&network, "a", "a", 100).await, 0).await;
    assert_takes(medium, 2010).await;
    assert_takes(long, 4010).await;
}

#[tokio::test(start_paused = true)]
async fn what_a_slow_downlink_does_not_take_goes_to_other_hosts() {
    let network = Network::new(1);
    network.set_uplink("a", RATE);
    network.set_downlink("slow", NonZeroU64::new(20_000));
    let first = transfer(&network, "a", "slow", 50).await;
    let second = transfer(&network, "b", "slow", 50).await;
    assert_takes(transfer(&network, "a", "b", 90).await, 1000).await;
    assert_takes(first, 5000).await;
    assert_takes(second, 5000).await;
}

#[tokio::test(start_paused = true)]
async fn the_window_does_not_limit_a_long_fast_link() {
    let network = Network::new(1);
    network.set_default_link(slow(125 * MS));
    network.set_uplink("a", NonZeroU64::new(12_500_000));
    assert_takes(transfer(&network, "a", "b", 5000).await, 525).await;
}

#[tokio::test(start_paused = true)]
async fn partitions_and_new_limits_apply_to_what_is_buffered() {
    let network = Network::new(1);
    network.set_uplink("a", RATE);
    let held = transfer(&network, "a", "b", 200).await;
    advance(1000 * MS).await;
    network.partition("a", "b");
    assert_takes(transfer(&network, "a", "c", 300).await, 3000).await;
    network.heal("a", "b");
    advance(500 * MS).await;
    network.set_uplink("a", None);
    assert_takes(held, 4500).await;
}

#[tokio::test(start_paused = true)]
async fn a_stream_without_a_reader_frees_the_uplink() {
    let network = Network::new(1);
    let (mut dialed, accepted) = streams(&network).await;
    network.set_uplink("a", RATE);
    send(&mut dialed, [vec![0; 1 << 20]]).await.unwrap();
    drop(accepted);
    assert_takes(transfer(&network, "a", "c", 100).await, 1000).await;
    assert_cut(send(&mut dialed, ["more"]).await);
}

#[tokio::test(start_paused = true)]
async fn a_reader_is_woken_while_a_long_message_arrives() {
    let network = Network::new(1);
    let (mut dialed, mut accepted) = streams(&network).await;
    network.set_uplink("a", NonZeroU64::new(16_000));
    send(&mut dialed, [vec![0; 30_000]]).await.unwrap();
    let mut receiving = pin!(recv(&mut accepted));
    let mut polls = 0;
    let counting = poll_fn(|context| {
        polls += 1;
        receiving.as_mut().poll(context)
    });
    counting.await.unwrap();
    assert!((20..25).contains(&polls), "{polls}");
}

#[tokio::test(start_paused = true)]
async fn datagrams_beyond_the_queue_are_lost() {
    for is_uplink in [true, false] {
        let network = Network::new(1);
        let (mut dialed, mut accepted) = datagrams(&network).await;
        let rate = NonZeroU64::new(1_000_000);
        network.set_uplink("a", rate.filter(|_| is_uplink));
        network.set_downlink("b", rate.filter(|_| !is_uplink));
        send(&mut dialed, vec![vec![0; 1000]; 200]).await.unwrap();
        let arrived = recv_timed(&mut accepted, 101, Instant::now()).await;
        assert_eq!(arrived[100].0, 101 * MS);
        assert!(recv_rest(&mut accepted).await.is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn a_flood_of_datagrams_takes_half_from_streams() {
    let network = Network::new(1);
    let (mut dialed, mut accepted) = datagrams(&network).await;
    network.set_uplink("a", RATE);
    let stream = transfer(&network, "a", "c", 100).await;
    for _ in 0..2000 {
        send(&mut dialed, [vec![0; 1000]]).await.unwrap();
        advance(MS).await;
    }
    assert_takes(stream, 2000).await;
    // Half of two seconds, and the queue.
    assert_eq!(recv_rest(&mut accepted).await.len(), 115);
}
