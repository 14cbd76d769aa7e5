//! Tests with many clients that send random frames, while the broker is reloaded.

use std::time::Duration;

use rand::{RngExt, SeedableRng, rngs::StdRng};
use rumormill_broker::{
    Broker, Config, CutReason, OverflowPolicy, Routing, TopicConfig,
    wire::{AckKind, BrokerFrame, ClientFrame, Subscribe},
};
use rumormill_testkit::{soon, until};
use rumormill_transport_api::{Batch, Writer, bytes::Bytes};
use tokio::{task::JoinSet, time::timeout};

use super::raw_client::{RawClient, TestBroker, publish, with};

const NAMES: [&str; 5] = ["fanout", "block", "disconnect", "queue", "gone"];

fn random_config(rng: &mut StdRng) -> Config {
    let topic = |policy, routing| TopicConfig {
        policy,
        routing,
        max_messages: 20,
        block_timeout: Duration::from_millis(5),
        ack_timeout: Duration::from_millis(5),
        dead_letter: (routing == Routing::Queue).then(|| "fanout".parse().expect("a name")),
        ..TopicConfig::default()
    };
    let mut config = with([
        ("fanout", topic(OverflowPolicy::DropOldest, Routing::Fanout)),
        ("block", topic(OverflowPolicy::Block, Routing::Fanout)),
        ("disconnect", topic(OverflowPolicy::Disconnect, Routing::Fanout)),
        ("queue", topic(OverflowPolicy::Block, Routing::Queue)),
    ]);
    config.limits.memory = 4 << 20;
    // Parked messages of a closed publisher wait no longer than this.
    config.limits.idle = Duration::from_secs(1);
    if rng.random_bool(0.5) {
        let name = NAMES[rng.random_range(0..4)];
        config.topics.retain(|topic, topic_config| {
            topic_config.max_messages = rng.random_range(1..40);
            topic.as_str() != name || name == "fanout"
        });
    }
    config
}

fn random_frame(rng: &mut StdRng) -> Bytes {
    let (topic, seq) = (NAMES[rng.random_range(0..5)], rng.random_range(0..500));
    let texts: Vec<_> = (0..rng.random_range(1..30)).map(|at| "x".repeat(at * 20)).collect();
    let texts: Vec<_> = texts.iter().map(String::as_str).collect();
    let frame = match rng.random_range(0..20) {
        0..8 => publish(topic, rng.random_bool(0.5).then_some(seq), &texts),
        8..11 => {
            let window = rng.random_range(0..10_000);
            ClientFrame::Subscribe(Subscribe { topic, window, resume: None })
        }
        11 => ClientFrame::Unsubscribe { topic },
        12..15 => ClientFrame::Seen { topic, through: seq },
        15..19 => {
            let verdict = if rng.random_bool(0.5) { AckKind::Done } else { AckKind::GiveBack };
            ClientFrame::Settle { topic, verdict, runs: vec![(seq, 40), (0, u32::MAX), (seq, 1)] }
        }
        _ => ClientFrame::Ping { token: seq },
    };
    frame.encode()
}

/// Sends random frames, and ends in one of several ways.
async fn client(mut peer: RawClient, mut rng: StdRng) {
    for _ in 0..rng.random_range(0..60) {
        let mut batch: Batch =
            (0..rng.random_range(1..5)).map(|_| random_frame(&mut rng)).collect();
        if rng.random_ratio(1, 100) {
            batch.push("\u{ff}");
        }
        if !matches!(timeout(PAUSE, peer.writer.send(&mut batch)).await, Ok(Ok(()))) {
            return;
        }
        while rng.random_bool(0.7) {
            match timeout(PAUSE, peer.next_frame()).await {
                Ok(Some(frame)) => drop(BrokerFrame::decode(&frame).expect("an answer")),
                Ok(None) => return,
                Err(_) => break,
            }
        }
    }
    if rng.random_bool(0.5) {
        drop(timeout(PAUSE, peer.writer.close()).await);
        while timeout(PAUSE, peer.next_frame()).await.is_ok_and(|frame| frame.is_some()) {}
    }
}

async fn chaos(scheme: &str, seed: u64) {
    let mut rng = StdRng::seed_from_u64(seed);
    let server = TestBroker::on(scheme, random_config(&mut rng)).await;
    let mut clients = JoinSet::new();
    for round in 0..100 {
        let rng = StdRng::seed_from_u64(seed ^ (round << 32));
        clients.spawn(client(server.peer().await, rng));
        if round % 5 == 0 {
            server
                .broker
                .reload(random_config(&mut StdRng::seed_from_u64(round)))
                .expect("a good config");
        }
    }
    soon(clients.join_all()).await;
    nothing_is_left(&server.broker).await;
}

async fn nothing_is_left(broker: &Broker) {
    until(|| broker.stats().conns == 0).await;
    let stats = broker.stats();
    assert_eq!(stats.cut.get(&CutReason::Panicked), None);
    assert!(stats.topics.values().all(|topic| topic.subscribers == 0));
    assert!(stats.topics.values().all(|topic| topic.parked.messages == 0), "{:?}", stats.topics);
    let report = broker.stop(Duration::from_secs(1)).await;
    assert!(report.left.iter().all(|it| it.left.topic.as_str() == "queue" && it.conn.is_none()));
    assert_eq!((report.aborted, broker.stats().memory_used), (0, 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn chaos_leaves_nothing_over_memory() {
    chaos("mem", 1).await;
}

#[cfg(unix)]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn chaos_leaves_nothing_over_unix_sockets() {
    chaos("unix", 2).await;
}

/// How long a client waits for a frame or a write.
const PAUSE: Duration = Duration::from_millis(20);
