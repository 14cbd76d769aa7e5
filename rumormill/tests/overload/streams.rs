//! Streams that write as much as they can.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

use rumormill::{Node, Protocol, Stream, testing::Link};
use rumormill_testkit::rows;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    task::JoinSet,
};

use super::{Net, Path, SECOND, pause};

/// Starts a stream, and returns the count of the bytes that its reader has got.
async fn flood(from: &Node, to: &Node, writers: &mut JoinSet<()>) -> Arc<AtomicUsize> {
    let read = Arc::<AtomicUsize>::default();
    let sink = async |read: Arc<AtomicUsize>, mut stream: Stream| {
        let mut buffer = vec![0; 64 << 10];
        while let Ok(len @ 1..) = stream.read(&mut buffer).await {
            read.fetch_add(len, Relaxed);
        }
    };
    to.protocols().serve(Protocol::streams("sink/1", read.clone(), sink)).unwrap();
    let mut stream = from.open(to.id(), "sink/1").await.unwrap();
    let chunk = vec![0; 64 << 10];
    writers.spawn(async move { while stream.write_all(&chunk).await.is_ok() {} });
    read
}

/// Checks that a stream gets this share of the link, and sends little twice.
async fn check_share(path: Path, least: f64) {
    let net = Net::start(2, path, |node| node).await;
    let mut writers = JoinSet::new();
    let read = flood(&net.nodes[0], &net.nodes[1], &mut writers).await;
    pause(20 * path.round_trip).await;
    read.store(0, Relaxed);
    let before = net.bytes("out");
    let time = (SECOND * 20_000 / path.kbit as u32).max(4 * path.round_trip);
    pause(time).await;
    let read = read.load(Relaxed) as f64;
    let share = read / path.bytes_per_second() / time.as_secs_f64();
    let copies = (net.bytes("out") - before) / read;
    eprintln!("a stream over {path:?}: share={share:.2} copies={copies:.2}");
    assert!(share >= least && copies <= 1.2);
    net.assert_no_member_was_dropped();
}

#[tokio::test(start_paused = true)]
async fn a_stream_fills_its_link() {
    for (kbit, millis) in
        rows([(1000, 250), (10_000, 30)], [(1000, 2), (20_000, 10), (100_000, 2), (100_000, 250)])
    {
        check_share(Path::new(kbit, millis), 0.85).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_stream_over_datagrams_slows_down_to_its_link() {
    for millis in [2, 100] {
        check_share(Path::new(1000, millis).with_datagrams(), 0.5).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_path_that_gets_longer_and_loses_datagrams_is_not_taken_for_a_full_link() {
    let rate_after = async |first_round_trip_ms| {
        let net =
            Net::start(2, Path::new(3000, first_round_trip_ms).with_datagrams(), |it| it).await;
        let mut writers = JoinSet::new();
        let read = flood(&net.nodes[0], &net.nodes[1], &mut writers).await;
        pause(SECOND).await;
        let lossy = Link { latency: SECOND * 15 / 100, loss: 0.05, ..Link::default() };
        net.cluster.network().set_default_link(lossy);
        pause(30 * SECOND).await;
        read.store(0, Relaxed);
        pause(60 * SECOND).await;
        read.load(Relaxed)
    };
    assert!(rate_after(40).await > rate_after(300).await / 2);
}

#[tokio::test(start_paused = true)]
async fn neither_direction_starves_the_other() {
    let path = Path::new(5000, 30);
    let net = Net::start(2, path, |node| node).await;
    let mut writers = JoinSet::new();
    let there = flood(&net.nodes[0], &net.nodes[1], &mut writers).await;
    pause(2 * SECOND).await;
    let back = flood(&net.nodes[1], &net.nodes[0], &mut writers).await;
    there.store(0, Relaxed);
    pause(20 * SECOND).await;
    let least = there.load(Relaxed).min(back.load(Relaxed));
    let share = least as f64 / path.bytes_per_second() / 20.0;
    eprintln!("streams in both directions over {path:?}: share={share:.2}");
    assert!(share >= 0.6);
}
