//! A stream is refused only at a limit, and the error names that limit.
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::{
    future::pending,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use rumormill_protocol::{ErrorKind, Protocol, Stream};
use rumormill_testkit::Warnings;
use rumormill_transport_mem::Link;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    task::JoinSet,
    time::Instant,
};

use crate::peer::{MS, Peer, SECOND, network, pair};

/// How the server and its caller end a stream after one byte.
#[derive(Clone, Copy, Debug)]
enum Ending {
    BothShutDown,
    CallerDrops,
    ServerDrops,
    ServerShutsDown,
}

async fn serve_byte(ending: Ending, mut stream: Stream) {
    stream.write_all(b"x").await.unwrap();
    match ending {
        Ending::BothShutDown | Ending::ServerShutsDown => _ = stream.shutdown().await,
        Ending::CallerDrops => stream.closed().await,
        Ending::ServerDrops => stream.flush().await.unwrap(),
    }
}

async fn read_byte(ending: Ending, mut stream: Stream) {
    if matches!(ending, Ending::BothShutDown) {
        stream.shutdown().await.unwrap();
    }
    stream.read_u8().await.unwrap();
    if matches!(ending, Ending::BothShutDown | Ending::ServerShutsDown) {
        assert_eq!(stream.read(&mut [0]).await.unwrap(), 0);
    }
}

/// Returns how many streams are refused to workers that each have one at a time.
async fn refusals(callers: &[(&Peer, usize)], server: &Peer, ending: Ending) -> usize {
    server.serve(Protocol::streams("byte/1", ending, serve_byte).concurrency(8));
    let mut workers = JoinSet::new();
    for (caller, _) in callers.iter().flat_map(|caller| vec![caller; caller.1]) {
        let (protocols, to) = (caller.protocols.clone(), server.id);
        workers.spawn(async move {
            let mut refused = 0;
            for _ in 0..30 {
                match protocols.open(to, "byte/1").await {
                    Ok(stream) => read_byte(ending, stream).await,
                    Err(_) => refused += 1,
                }
            }
            refused
        });
    }
    let refused = workers.join_all().await.into_iter().sum();
    server.protocols.stop_serving("byte/1");
    refused
}

fn hold(concurrency: usize) -> Protocol {
    Protocol::streams("hold/1", (), async |(), stream: Stream| stream.closed().await)
        .concurrency(concurrency)
}

#[tokio::test(start_paused = true)]
async fn workers_with_one_stream_at_a_time_can_use_the_whole_limit() {
    use Ending::{BothShutDown, CallerDrops, ServerDrops, ServerShutsDown};
    let (a, b) = pair(&network(), "stream").await;
    for ending in [BothShutDown, CallerDrops, ServerDrops, ServerShutsDown] {
        for callers in [&[(&a, 6)][..], &[(&b, 6)], &[(&a, 4), (&b, 4)]] {
            assert_eq!(refusals(callers, &b, ending).await, 0, "{ending:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_last_ack_takes_no_place() {
    let network = network();
    let (a, b) = pair(&network, "datagram").await;
    network.set_default_link(Link { loss: 0.03, reorder: 0.1, ..network.link("h1", "h2") });
    assert_eq!(refusals(&[(&a, 6)], &b, Ending::ServerShutsDown).await, 0);
}

#[tokio::test(start_paused = true)]
async fn handlers_that_outlast_their_streams_keep_their_places() {
    let (a, b) = pair(&network(), "stream").await;
    let started = Arc::new(AtomicUsize::new(0));
    let store = async |started: Arc<AtomicUsize>, mut stream: Stream| {
        started.fetch_add(1, Relaxed);
        stream.shutdown().await.unwrap();
        pending().await
    };
    b.serve(Protocol::streams("store/1", started.clone(), store).concurrency(1));
    let open = || a.protocols.open(b.id, "store/1");
    open().await.unwrap().read_to_end(&mut Vec::new()).await.unwrap();

    // Only one waits for the place, and it is refused in time.
    let start = Instant::now();
    let refused = async |timeout| {
        assert_eq!(open().timeout(timeout).await.unwrap_err().kind(), ErrorKind::Busy);
        start.elapsed()
    };
    let (_, second) = tokio::join!(biased; refused(100 * MS), refused(10 * SECOND));
    assert!(second < 10 * MS, "{second:?}");
    // This one is repeated while it waits.
    assert!(refused(10 * SECOND).await < 2 * SECOND);
    assert_eq!(started.load(Relaxed), 1);
    assert_eq!(b.protocols.internals().unfinished_streams(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_refusal_comes_at_once_names_its_limit_and_is_logged_once() {
    let warnings = Warnings::capture();
    let (a, b) = pair(&network(), "stream").await;
    b.serve(hold(8));
    let mut streams = Vec::new();
    let share = "one member may have 6 streams, three quarters of the protocol's concurrency of 8";
    let all = "as many streams as the concurrency of the protocol allows, which is 8";
    for (from, count, limit) in [(&a, 6, share), (&b, 2, all)] {
        for _ in 0..count {
            streams.push(from.protocols.open(b.id, "hold/1").await.unwrap());
        }
        for _ in 0..3 {
            let start = Instant::now();
            let error = from.protocols.open(b.id, "hold/1").await.unwrap_err();
            assert!(start.elapsed() < 10 * MS, "{:?}", start.elapsed());
            let text = error.to_string();
            assert!(text.contains(limit) && text.contains("Protocol::concurrency"), "{text}");
        }
        assert_eq!(warnings.find(&[limit, "hold/1"]).len(), 1, "{:?}", warnings.all());
    }
}
