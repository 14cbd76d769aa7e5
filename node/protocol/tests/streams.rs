//! Streams of bytes.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::{io, num::NonZeroU64, time::Duration};

use rumormill_protocol::{Error, ErrorKind, Protocol, Stream};
use rumormill_testkit::quick_or_full;
use rumormill_transport_mem::Link;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt, copy, sink, split},
    sync::mpsc,
    task::JoinSet,
    time::{Instant, timeout},
};

use crate::peer::{MS, Peer, SECOND, echo, network, pair, pause};

/// Opens a stream, and returns both of its ends.
pub(crate) async fn open(from: &Peer, to: &Peer) -> (Stream, Stream) {
    let (sender, mut accepted) = mpsc::channel(1);
    let accept = async |sender: mpsc::Sender<Stream>, stream| sender.send(stream).await.unwrap();
    to.serve(Protocol::streams("ends/1", sender, accept));
    let opened = from.protocols.open(to.id, "ends/1").timeout(60 * SECOND).await.unwrap();
    to.protocols.stop_serving("ends/1");
    (opened, accepted.recv().await.unwrap())
}

/// Sends bytes in which no block repeats at a piece's length, and checks what arrives.
async fn transfer(mut from: Stream, mut to: Stream, len: usize) {
    let sent = &(0..=250).collect::<Vec<u8>>().repeat(len / 251 + 1)[..len];
    let write = async {
        from.write_all(sent).await.unwrap();
        from.shutdown().await.unwrap();
    };
    let read = async move {
        let mut received = Vec::new();
        to.read_to_end(&mut received).await.unwrap();
        assert!(received == sent, "{} of {len} bytes", received.len());
    };
    timeout(3600 * SECOND, async { tokio::join!(write, read) }).await.unwrap();
}

fn kind(error: &io::Error) -> ErrorKind {
    error.get_ref().unwrap().downcast_ref::<Error>().unwrap().kind()
}

#[tokio::test(start_paused = true)]
async fn both_directions_work_at_once_also_to_the_own_node() {
    let (a, b) = pair(&network(), "stream").await;
    b.serve(Protocol::streams("echo/1", (), async |(), stream| {
        let (mut reader, mut writer) = split(stream);
        copy(&mut reader, &mut writer).await.unwrap();
        writer.shutdown().await.unwrap();
    }));
    for (from, len) in [(&a, 0), (&a, 1), (&a, 256 << 10), (&a, 3_000_000), (&b, 3_000_000)] {
        let (mut reader, mut writer) = split(from.protocols.open(b.id, "echo/1").await.unwrap());
        let write = async {
            writer.write_all(&vec![7; len]).await.unwrap();
            writer.shutdown().await.unwrap();
        };
        let mut received = Vec::new();
        tokio::join!(write, reader.read_to_end(&mut received)).1.unwrap();
        assert!(received == vec![7; len]);
    }
    pause(SECOND).await;
    let stats = &b.protocols.stats().served["echo/1"];
    assert_eq!((stats.ok, stats.panicked, stats.running), (5, 0, 0));
}

#[tokio::test(start_paused = true)]
async fn all_bytes_arrive_over_datagrams_that_are_lost_repeated_and_reordered() {
    let network = network();
    let link = Link { loss: 0.1, duplicate: 0.05, reorder: 0.1, ..network.link("h1", "h2") };
    network.set_default_link(link);
    let (a, b) = pair(&network, "datagram").await;
    for len in [0, 1, 100_000, 5_000_000] {
        let (from, to) = open(&a, &b).await;
        transfer(from, to, len).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_long_stream_arrives_whole_while_another_route_takes_over() {
    let network = network();
    let (a, b) = pair(&network, "stream").await;
    let (mut from, mut to) = open(&a, &b).await;
    // Each block begins with its number, so none can stand for another.
    let mut block: Vec<u8> = (0..=250).cycle().take(1 << 16).collect();
    let (mut expected, mut received) = (block.clone(), block.clone());
    // A full run sends a gibibyte.
    let blocks: u32 = quick_or_full(1 << 10, 1 << 14);
    let write = async {
        for number in 0..blocks {
            if number == blocks / 3 {
                network.partition_both("h1", "h2");
                let other = b.endpoint.listen(&"mem://other:1".parse().unwrap()).await.unwrap();
                a.endpoint.set_peer_addrs(b.id, vec![b.addr.clone(), other]).unwrap();
            }
            block[..4].copy_from_slice(&number.to_be_bytes());
            from.write_all(&block).await.unwrap();
        }
        from.shutdown().await.unwrap();
    };
    let read = async {
        for number in 0..blocks {
            expected[..4].copy_from_slice(&number.to_be_bytes());
            to.read_exact(&mut received).await.unwrap();
            assert!(received == expected, "block {number}");
        }
        assert_eq!(to.read(&mut received).await.unwrap(), 0);
    };
    timeout(3600 * SECOND, async { tokio::join!(write, read) }).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_window_grows_to_fill_a_long_link() {
    let network = network();
    let bandwidth = NonZeroU64::new(12_500_000);
    network.set_default_link(Link { latency: 50 * MS, bandwidth, ..Link::default() });
    let (a, b) = pair(&network, "stream").await;
    let ((from, to), start) = (open(&a, &b).await, Instant::now());
    transfer(from, to, 50_000_000).await;
    assert!(
        start.elapsed() <= 5 * SECOND,
        "{:?} for what the link carries in 4 s",
        start.elapsed()
    );
}

#[tokio::test(start_paused = true)]
async fn calls_take_few_round_trips_beside_streams_that_fill_the_link() {
    for (bytes_per_second, latency, streams) in
        [(12_500_000, 2, 1), (1_250_000, 20, 1), (12_500_000, 5, 8)]
    {
        let (network, bandwidth) = (network(), NonZeroU64::new(bytes_per_second));
        network.set_default_link(Link { latency: latency * MS, bandwidth, ..Link::default() });
        let (a, b) = pair(&network, "stream").await;
        b.serve(echo("echo/1", Duration::ZERO));
        let call = async || {
            let start = Instant::now();
            a.protocols.call_bytes(b.id, "echo/1", "").await.unwrap();
            start.elapsed()
        };
        let (_, idle, mut transfers) = (call().await, call().await, JoinSet::new());
        let start = Instant::now();
        for _ in 0..streams {
            let (from, to) = open(&a, &b).await;
            transfers.spawn(transfer(from, to, (3 * bytes_per_second / streams) as usize));
        }
        let mut longest = Duration::ZERO;
        while transfers.try_join_next().transpose().unwrap().is_none() {
            let took = call().await;
            // The window has to learn the link first.
            longest = if start.elapsed() < SECOND { took } else { longest.max(took) };
        }
        let case = format!("{streams} at {bytes_per_second} B/s");
        assert!(longest <= 3 * idle, "{case}: {longest:?}, and {idle:?} without streams");
        assert!(start.elapsed() > 2 * SECOND, "{case}: one stream has had more than its share");
        transfers.join_all().await;
        assert!(start.elapsed() < 3750 * MS, "{case}: {:?} for 3 s of the link", start.elapsed());
    }
}

#[tokio::test(start_paused = true)]
async fn streams_that_are_dropped_leave_their_part_of_the_link_to_others() {
    let network = network();
    let (a, b) = pair(&network, "stream").await;
    let (from, to) = open(&a, &b).await;
    for _ in 0..4 {
        let (mut cut, other_end) = open(&a, &b).await;
        drop(other_end);
        cut.write_all(&vec![0; 1 << 20]).await.unwrap_err();
    }
    transfer(from, to, 1 << 20).await;
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_is_not_read_takes_its_window_and_holds_up_no_call() {
    let (a, b) = pair(&network(), "stream").await;
    b.serve(echo("echo/1", Duration::ZERO));
    let (mut from, mut to) = open(&a, &b).await;
    let mut written = 0;
    while let Ok(len) = timeout(300 * SECOND, from.write(&[0; 10_000])).await {
        written += len.unwrap();
    }
    assert_eq!(written, 256 << 10);
    a.protocols.call_bytes(b.id, "echo/1", "").timeout(20 * MS).await.unwrap();
    from.shutdown().await.unwrap();
    assert_eq!(copy(&mut to, &mut sink()).await.unwrap(), 256 << 10);
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_was_cut_never_looks_complete() {
    let network = network();
    let (a, b) = pair(&network, "stream").await;
    let read = async |mut stream: Stream| kind(&copy(&mut stream, &mut sink()).await.unwrap_err());

    let (mut from, to) = open(&a, &b).await;
    from.write_all(b"a part").await.unwrap();
    drop(from);
    assert_eq!(read(to).await, ErrorKind::Reset);

    let (mut from, to) = open(&a, &b).await;
    drop(to);
    assert_eq!(kind(&from.write_all(&vec![0; 1 << 20]).await.unwrap_err()), ErrorKind::Reset);

    let (from, to) = open(&a, &b).await;
    network.partition_both("h1", "h2");
    assert_eq!(tokio::join!(read(from), read(to)), (ErrorKind::Timeout, ErrorKind::Timeout));
    network.heal_both("h1", "h2");
    pause(60 * SECOND).await;

    let (from, to) = open(&a, &b).await;
    b.endpoint.close(Duration::ZERO).await;
    assert_eq!(read(to).await, ErrorKind::Closed);
    drop(b);
    pause(SECOND).await;
    let _b = Peer::start(&network, 2, "stream").await;
    assert_eq!(read(from).await, ErrorKind::PeerRestarted);
}

#[tokio::test(start_paused = true)]
async fn streams_beyond_the_limit_are_refused_and_one_peer_gets_not_all() {
    let (a, b) = pair(&network(), "stream").await;
    let hold = async |(), mut stream: Stream| drop(copy(&mut stream, &mut sink()).await);
    b.serve(Protocol::streams("few/1", (), hold).concurrency(4));
    b.serve(Protocol::streams("closed/1", (), hold).allow(|_| false));
    let mut streams = Vec::new();
    for (from, count) in [(&a, 3), (&b, 1)] {
        for _ in 0..count {
            streams.push(from.protocols.open(b.id, "few/1").await.unwrap());
        }
        assert_eq!(from.protocols.open(b.id, "few/1").await.unwrap_err().kind(), ErrorKind::Busy);
    }
    for (name, expected) in
        [("closed/1", ErrorKind::Denied), ("none/1", ErrorKind::UnknownProtocol)]
    {
        assert_eq!(a.protocols.open(b.id, name).await.unwrap_err().kind(), expected);
    }
    streams.clear();
    pause(SECOND).await;
    a.protocols.open(b.id, "few/1").await.unwrap();
}

/// Together, the windows of these streams would take all the memory that a peer's streams get.
#[tokio::test(start_paused = true)]
async fn idle_streams_give_their_windows_back() {
    let network = network();
    network.set_default_link(Link { latency: 50 * MS, ..Link::default() });
    let (client, server) = pair(&network, "stream").await;
    server.serve(Protocol::streams("sink/1", (), async |(), mut stream: Stream| {
        let mut buffer = vec![0; 1 << 20];
        while stream.read(&mut buffer).await.is_ok_and(|len| len > 0) {}
    }));
    let bytes = vec![0; 16 << 20];
    let mut streams = Vec::new();
    for _ in 0..12 {
        streams.push(client.protocols.open(server.id, "sink/1").await.unwrap());
    }
    for index in (0..12).chain([0]) {
        let start = Instant::now();
        streams[index].write_all(&bytes).await.unwrap();
        // The initial window would need 6.4 s.
        assert!(start.elapsed() < 3 * SECOND, "stream {index}: {:?}", start.elapsed());
        pause(3 * SECOND).await;
    }
}

#[tokio::test(start_paused = true)]
async fn shutdown_succeeds_if_the_peer_has_got_all_bytes_and_has_closed() {
    let (a, b) = pair(&network(), "stream").await;
    // The end may also be under way when the peer closes.
    for (opener, delay) in [(&a, Duration::ZERO), (&a, SECOND), (&b, SECOND)] {
        let (mut client, mut server) = open(opener, &b).await;
        server.write_all(b"hello").await.unwrap();
        client.read_exact(&mut [0; 5]).await.unwrap();
        client.shutdown().await.unwrap();
        drop(client);
        pause(delay).await;
        assert_eq!(server.read(&mut [0]).await.unwrap(), 0);
        server.shutdown().await.unwrap();
        server.write_all(b"late").await.unwrap_err();
    }
}

#[tokio::test(start_paused = true)]
async fn shutdown_fails_if_the_peer_lacks_bytes_or_has_not_closed() {
    let (a, b) = pair(&network(), "stream").await;
    let (mut client, mut server) = open(&a, &b).await;
    client.shutdown().await.unwrap();
    drop(client);
    server.write_all(b"late").await.unwrap();
    assert_eq!(kind(&server.shutdown().await.unwrap_err()), ErrorKind::Reset);

    let (client, mut server) = open(&a, &b).await;
    drop(client);
    assert_eq!(kind(&server.shutdown().await.unwrap_err()), ErrorKind::Reset);
}
