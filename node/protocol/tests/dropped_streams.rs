//! Streams that are flushed and then dropped without a shutdown, as libraries for sockets do.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::{io, num::NonZeroU64, sync::Arc, time::Duration};

use bytes::{Buf, Bytes};
use rumormill_endpoint::{
    Endpoint,
    named::{NamedKind, NamedReceiver},
};
use rumormill_protocol::{Protocol, Stream};
use rumormill_transport_api::NodeId;
use rumormill_transport_mem::{Link, Network};
use tokio::{
    io::{AsyncReadExt, AsyncWrite, AsyncWriteExt, split},
    sync::mpsc,
    time::{Instant, timeout},
};

use crate::{
    peer::{MS, Peer, SECOND, network, pair, pause},
    streams::open,
};

#[tokio::test(start_paused = true)]
async fn flushed_bytes_arrive_before_the_reset() {
    for (delivery, loss) in [("stream", 0.0), ("datagram", 0.0), ("datagram", 0.2)] {
        let network = network();
        network.set_default_link(Link { loss, reorder: loss, ..network.link("h1", "h2") });
        let (a, b) = pair(&network, delivery).await;
        // The last length exceeds each window.
        for (opener, len) in [(&b, 7), (&a, 0), (&a, 7), (&a, 256 << 10), (&a, 9 << 20)] {
            let (from, to) = open(opener, &b).await;
            tokio::join!(write_and_drop(from, len), read_to_reset(to, len));
        }
        assert_eq!(a.protocols.stats().abandoned_streams, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn flushed_bytes_arrive_from_the_half_of_a_handler_that_returns() {
    let (a, b) = pair(&network(), "stream").await;
    b.serve(Protocol::streams("bye/1", (), async |(), stream| {
        let (_reader, writer) = split(stream);
        write_and_drop(writer, 100_000).await;
    }));
    read_to_reset(a.protocols.open(b.id, "bye/1").await.unwrap(), 100_000).await;
}

#[tokio::test(start_paused = true)]
async fn a_flush_waits_for_no_ack_and_a_dropped_stream_for_no_reader() {
    let (a, b) = pair(&network(), "stream").await;
    let (from, to) = open(&a, &b).await;
    let (closed, start) = (from.closed(), Instant::now());
    write_and_drop(from, 1000).await;
    assert_eq!(start.elapsed(), Duration::ZERO);
    timeout(10 * MS, closed).await.unwrap();
    read_to_reset(to, 1000).await;
}

#[tokio::test(start_paused = true)]
async fn streams_that_are_dropped_at_both_ends_do_not_wait_for_each_other() {
    let (a, b) = pair(&network(), "stream").await;
    let (from, to) = open(&a, &b).await;
    let closed = (from.closed(), to.closed());
    tokio::join!(write_and_drop(from, 1000), write_and_drop(to, 1000));
    timeout(10 * MS, async { tokio::join!(closed.0, closed.1) }).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn bytes_that_were_not_flushed_do_not_delay_the_reset() {
    let (a, b) = pair(&network(), "stream").await;
    let (mut from, _to) = open(&a, &b).await;
    from.write_all(b"cancelled").await.unwrap();
    let closed = from.closed();
    drop(from);
    timeout(MS, closed).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_drain_waits_for_flushed_bytes_through_an_outage() {
    let network = network();
    let (a, b) = pair(&network, "datagram").await;
    let (from, to) = open(&a, &b).await;
    network.partition_both("h1", "h2");
    write_and_drop(from, 1000).await;
    assert!(!a.protocols.internals().drain(Instant::now() + 3 * SECOND).await);
    network.heal_both("h1", "h2");
    assert!(a.protocols.internals().drain(Instant::now() + 30 * SECOND).await);
    a.protocols.close();
    read_to_reset(to, 1000).await;
}

#[tokio::test(start_paused = true)]
async fn a_drain_waits_for_a_stream_that_a_handler_opens_and_drops_meanwhile() {
    let (a, b) = pair(&network(), "stream").await;
    let (_from, to) = open(&b, &a).await;
    let hand_over = async {
        to.draining().await;
        let (from, reader) = open(&a, &b).await;
        write_and_drop(from, 1000).await;
        drop(to);
        reader
    };
    let leave = async {
        assert!(a.protocols.internals().drain(Instant::now() + SECOND).await);
        assert_eq!(a.protocols.internals().unfinished_streams(), 0);
        a.protocols.close();
    };
    read_to_reset(tokio::join!(hand_over, leave).0, 1000).await;
}

#[tokio::test(start_paused = true)]
async fn the_dropped_streams_of_reserved_protocols_are_neither_awaited_nor_counted() {
    let network = network();
    let (a, b) = pair(&network, "stream").await;
    let hold = async |(), stream: Stream| stream.closed().await;
    b.serve(Protocol::streams("rumormill/hold/1", (), hold).reserved());
    let from = a.protocols.open(b.id, "rumormill/hold/1").await.unwrap();
    let closed = from.closed();
    network.partition_both("h1", "h2");
    write_and_drop(from, 1000).await;
    timeout(MS, a.protocols.internals().finish_dropped_streams()).await.unwrap();
    closed.await;
    assert_eq!(a.protocols.stats().abandoned_streams, 0);
}

#[tokio::test(start_paused = true)]
async fn a_handler_that_has_returned_keeps_no_other_caller_out() {
    let network = network();
    let (a, b) = pair(&network, "stream").await;
    let other = Peer::start(&network, 3, "stream").await;
    other.add(&b);
    b.add(&other);
    let greet = async |(), stream| {
        pause(10 * MS).await;
        write_and_drop(stream, 1000).await;
    };
    b.serve(Protocol::streams("greet/1", (), greet).concurrency(1));
    let cut_off = a.protocols.open(b.id, "greet/1").await.unwrap();
    network.partition_both("h1", "h2");
    pause(SECOND).await;
    read_to_reset(other.protocols.open(b.id, "greet/1").await.unwrap(), 1000).await;
    network.heal_both("h1", "h2");
    read_to_reset(cut_off, 1000).await;
}

#[tokio::test(start_paused = true)]
async fn a_handler_is_not_cancelled_for_dropping_its_stream() {
    let (a, b) = pair(&network(), "stream").await;
    let (sender, mut finished) = mpsc::channel(1);
    let greet = async |sender: mpsc::Sender<()>, stream| {
        write_and_drop(stream, 1000).await;
        pause(SECOND).await;
        sender.send(()).await.unwrap();
    };
    b.serve(Protocol::streams("greet/1", sender, greet).cancel_with_caller());
    read_to_reset(a.protocols.open(b.id, "greet/1").await.unwrap(), 1000).await;
    timeout(2 * SECOND, finished.recv()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn dropped_streams_go_on_as_long_as_their_link_makes_progress() {
    let network = network();
    let (a, b) = pair(&network, "stream").await;
    let mut streams = Vec::new();
    for _ in 0..100 {
        streams.push(open(&a, &b).await);
    }
    // The link needs 80 s for the first piece of each stream, so the last ones wait that long for their turn.
    set_bandwidth(&network, 20_000);
    let (writers, readers): (Vec<_>, Vec<_>) = streams.into_iter().unzip();
    for writer in writers {
        write_and_drop(writer, 30_000).await;
    }
    for reader in readers {
        read_to_reset(reader, 30_000).await;
    }
    assert_eq!(a.protocols.stats().abandoned_streams, 0);
}

#[tokio::test(start_paused = true)]
async fn a_writer_that_flushes_and_drops_streams_waits_for_a_slow_link() {
    let network = network();
    let (a, b) = pair(&network, "stream").await;
    let mut streams = Vec::new();
    for _ in 0..100 {
        streams.push(open(&a, &b).await);
    }
    set_bandwidth(&network, 62_500);
    let (writers, readers): (Vec<_>, Vec<_>) = streams.into_iter().unzip();
    for writer in writers {
        write_and_drop(writer, 30_000).await;
        pause(MS).await;
    }
    // The link needs 48 s for all of them.
    assert!(a.protocols.internals().drain(Instant::now() + 10 * SECOND).await);
    a.protocols.close();
    for reader in readers {
        read_to_reset(reader, 30_000).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_flush_fails_if_its_bytes_will_never_be_sent() {
    let (a, b) = pair(&network(), "stream").await;
    let (mut from, _to) = open(&a, &b).await;
    from.write_all(b"late").await.unwrap();
    a.protocols.close();
    assert_eq!(from.flush().await.unwrap_err().kind(), io::ErrorKind::ConnectionAborted);
}

#[tokio::test(start_paused = true)]
async fn a_dropped_stream_gives_up_after_a_minute_without_progress_even_if_its_peer_replies() {
    let (a, b) = pair(&network(), "stream").await;
    let mut streams = Vec::new();
    // Some of them find the congestion window full, and never get a turn.
    for _ in 0..20 {
        streams.push(open(&a, &b).await);
    }
    let receiver = Arc::new(AcksNothing(b.endpoint.clone()));
    b.endpoint.internals().set_named_receiver(Arc::<AcksNothing>::downgrade(&receiver));
    let (writers, _readers): (Vec<_>, Vec<_>) = streams.into_iter().unzip();
    for writer in writers {
        write_and_drop(writer, 16_000).await;
    }
    let start = Instant::now();
    timeout(130 * SECOND, a.protocols.internals().finish_dropped_streams()).await.unwrap();
    assert!(start.elapsed() >= 60 * SECOND);
    assert_eq!(a.protocols.stats().abandoned_streams, 20);
}

/// Replies to each piece and each probe of a stream with an ack of no bytes.
struct AcksNothing(Arc<Endpoint>);

impl NamedReceiver for AcksNothing {
    fn on_requests(&self, _: NodeId, _: u64, _: Instant, _: &mut dyn Iterator<Item = Bytes>) {}

    fn on_message(&self, from: NodeId, mut message: Bytes) {
        if message.get_u8() == 1 {
            let stream = message.get_u64() ^ 1;
            let ack = [&[2][..], &stream.to_be_bytes(), &[0; 24]].concat();
            self.0
                .internals()
                .named_sender(from)
                .unwrap()
                .send_or_drop(NamedKind::Message, ack.into());
        }
    }
}

fn set_bandwidth(network: &Network, bytes_per_second: u64) {
    let bandwidth = NonZeroU64::new(bytes_per_second);
    network.set_default_link(Link { bandwidth, ..network.link("h1", "h2") });
}

fn bytes(len: usize) -> Vec<u8> {
    let mut bytes = (0..=250).collect::<Vec<u8>>().repeat(len / 251 + 1);
    bytes.truncate(len);
    bytes
}

async fn write_and_drop(mut writer: impl AsyncWrite + Unpin, len: usize) {
    writer.write_all(&bytes(len)).await.unwrap();
    writer.flush().await.unwrap();
}

async fn read_to_reset(mut stream: Stream, len: usize) {
    let mut received = Vec::new();
    let end = timeout(3600 * SECOND, stream.read_to_end(&mut received)).await.unwrap();
    assert!(received == bytes(len), "{} of {len} bytes", received.len());
    assert_eq!(end.unwrap_err().kind(), io::ErrorKind::ConnectionReset);
}
