//! The request of a call for items follows its open at once.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::{
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use rumormill_protocol::{Codec, ErrorKind, ItemSender, Never, PendingItems, Protocol, StreamCall};
use rumormill_transport_mem::{EventKind, Link, Network};
use serde::{Deserialize, Serialize};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::{Instant, timeout},
};

use crate::peer::{MS, Peer, SECOND, network, pause};

const ROUND_TRIP: Duration = Duration::from_millis(100);

/// The only item is the length of the text.
#[derive(Serialize, Deserialize)]
struct Measure(String);

impl StreamCall for Measure {
    const NAME: &str = "measure/1";
    const CODEC: Codec = Codec::Postcard;
    type Item = usize;
    type Error = Never;
}

/// Returns the protocol, whose handlers count themselves in `runs`, and return after `work`.
fn measure(runs: &Arc<AtomicUsize>, work: Duration) -> Protocol {
    Protocol::stream_calls(
        (runs.clone(), work),
        async |(runs, work), Measure(text), items: ItemSender<usize>| {
            runs.fetch_add(1, Relaxed);
            items.send(&text.len()).await?;
            pause(work).await;
            Ok(())
        },
    )
}

fn call(from: &Peer, to: &Peer, len: usize) -> PendingItems<usize, Never> {
    from.protocols.call_stream(to.id, Measure("x".repeat(len)))
}

/// Returns the round trips until the item of a call has arrived.
async fn round_trips(from: &Peer, to: &Peer, len: usize) -> u128 {
    let start = Instant::now();
    let mut items = call(from, to, len).await.unwrap();
    assert_eq!(items.next().await, Some(Ok(len)));
    let elapsed = start.elapsed();
    assert_eq!(items.next().await, None);
    (elapsed + ROUND_TRIP / 2).as_millis() / ROUND_TRIP.as_millis()
}

fn delivered_bytes(network: &Network) -> usize {
    let lens = network.take_events().into_iter().map(|event| match event.kind {
        EventKind::Delivered { len } => len,
        _ => 0,
    });
    lens.sum()
}

/// Returns two peers that are connected.
async fn connect(delivery: &str) -> (Network, Peer, Peer) {
    let network = network();
    network.set_default_link(Link { latency: ROUND_TRIP / 2, ..Link::default() });
    let a = Peer::start(&network, 1, delivery).await;
    let b = Peer::start(&network, 2, delivery).await;
    a.add(&b);
    b.add(&a);
    // The window of a new conn is small.
    for (from, to) in [(&a, &b), (&b, &a)] {
        from.protocols.call_bytes(to.id, "none/1", vec![0; 1 << 20]).await.unwrap_err();
    }
    pause(SECOND).await;
    (network, a, b)
}

#[tokio::test(start_paused = true)]
async fn a_call_takes_one_round_trip_and_two_over_datagrams() {
    for (delivery, len, expected) in
        [("stream", 0, 1), ("stream", 100_000, 1), ("datagram", 500, 2)]
    {
        let (_network, a, b) = connect(delivery).await;
        let runs = Arc::default();
        for (from, to) in [(&a, &b), (&b, &a)] {
            to.serve(measure(&runs, Duration::ZERO));
            assert_eq!(round_trips(from, to, len).await, expected, "{len} B, {delivery}");
            round_trips(from, to, 1_000_000).await;
            pause(SECOND).await;
        }
        assert_eq!(runs.load(Relaxed), 4);
    }
}

#[tokio::test(start_paused = true)]
async fn a_refused_call_runs_no_handler_and_leaves_the_window_to_others() {
    let (_network, a, b) = connect("stream").await;
    let runs = Arc::default();
    // The streams to a peer share a congestion window for as long as one is open.
    b.serve(Protocol::streams("hold/1", (), async |(), stream| stream.closed().await));
    let _held = a.protocols.open(b.id, "hold/1").await.unwrap();
    let refuse = async |kind| {
        for len in [0, 2000, 1_000_000] {
            let error = call(&a, &b, len).await.unwrap_err();
            assert_eq!((error.kind(), error.may_have_run()), (kind, false));
        }
        pause(2 * SECOND).await;
        b.protocols.stop_serving(Measure::NAME);
    };
    refuse(ErrorKind::UnknownProtocol).await;
    b.serve(measure(&runs, Duration::ZERO).allow(|_| false));
    refuse(ErrorKind::Denied).await;
    b.serve(measure(&runs, 60 * SECOND).concurrency(1));
    let first = call(&a, &b, 0).await.unwrap();
    refuse(ErrorKind::Busy).await;
    drop(first);

    b.serve(measure(&runs, Duration::ZERO));
    assert_eq!(round_trips(&a, &b, 2000).await, 1);
    assert!(!b.protocols.internals().drain(Instant::now() + SECOND).await);
    refuse(ErrorKind::Busy).await;
    assert_eq!(runs.load(Relaxed), 2);
}

#[tokio::test(start_paused = true)]
async fn a_large_request_waits_for_its_open_after_a_refusal_and_beside_other_streams() {
    let (network, a, b) = connect("stream").await;
    let runs = Arc::default();
    b.serve(measure(&runs, Duration::ZERO).allow(|_| false));
    network.record(10_000);
    for _ in 0..10 {
        assert!(!call(&a, &b, 100_000).await.unwrap_err().may_have_run());
    }
    assert!((100_000..110_000).contains(&delivered_bytes(&network)));
    b.protocols.stop_serving(Measure::NAME);
    b.serve(measure(&runs, Duration::ZERO));
    assert_eq!(round_trips(&a, &b, 100_000).await, 2);
    pause(60 * SECOND).await;
    assert_eq!(round_trips(&a, &b, 20_000).await, 1);

    b.serve(Protocol::streams("hold/1", (), async |(), stream| stream.closed().await));
    let _held = a.protocols.open(b.id, "hold/1").await.unwrap();
    assert_eq!(round_trips(&a, &b, 20_000).await, 2);
    assert_eq!(round_trips(&a, &b, 2000).await, 1);
    assert_eq!(runs.load(Relaxed), 4);
}

#[tokio::test(start_paused = true)]
async fn a_request_that_has_waited_for_a_place_is_acked_with_its_open() {
    let (_network, a, b) = connect("stream").await;
    b.serve(measure(&Arc::default(), Duration::ZERO).concurrency(1));
    let first = tokio::spawn(call(&a, &b, 0).into_future());
    // The second open arrives while the first stream waits for its last ack.
    pause(ROUND_TRIP * 3 / 4).await;
    let mut second = timeout(ROUND_TRIP * 3 / 2, call(&a, &b, 7)).await.unwrap().unwrap();
    assert_eq!(second.next().await, Some(Ok(7)));
    first.await.unwrap().unwrap().next().await.unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_call_that_is_dropped_before_its_reply_drops_its_handler() {
    let (_network, a, b) = connect("stream").await;
    b.serve(measure(&Arc::default(), 60 * SECOND));
    for len in [0, 1_000_000] {
        timeout(10 * MS, call(&a, &b, len)).await.unwrap_err();
        pause(ROUND_TRIP).await;
        assert_eq!(b.protocols.stats().served[Measure::NAME].running, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_that_is_not_accepted_yet_gets_one_window_at_most() {
    let (network, a, b) = connect("stream").await;
    b.serve(Protocol::incoming_streams(Measure::NAME, (), async |(), incoming| {
        pause(5 * SECOND).await;
        let mut stream = incoming.accept();
        stream.read_to_end(&mut Vec::new()).await.unwrap();
        stream.shutdown().await.unwrap();
    }));
    network.record(10_000);
    let items = tokio::spawn(call(&a, &b, 1_000_000).into_future());
    pause(4 * SECOND).await;
    assert!(delivered_bytes(&network) < 270_000);
    assert_eq!(items.await.unwrap().unwrap().next().await, None);
}
