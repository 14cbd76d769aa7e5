//! Compression in whole nodes, whose links it relieves.
#![cfg(all(feature = "compression", feature = "testing"))]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::{num::NonZeroU64, time::Duration};

use rumormill::{Compression, TopicEvent, testing::Cluster, transport::bytes::Bytes};
use rumormill_testkit::soon;
use tokio::time::{Instant, interval};

const NAME: &str = "reports/1";
const LEN: usize = 20_000;
const TICK: Duration = Duration::from_millis(10);

fn report(number: usize) -> Bytes {
    format!("{number:>10}").repeat(LEN / 10).into()
}

#[tokio::test(start_paused = true)]
async fn a_compressed_topic_carries_more_than_its_uplink_would_without() {
    let mut cluster = Cluster::new(2);
    for name in ["origin", "a", "b", "c"] {
        cluster.start(name).await.unwrap();
    }
    cluster.converged().await;
    // The three plain copies of each tick would need six times that.
    cluster.set_bandwidth("origin", NonZeroU64::new(1_000_000));
    let topic = cluster.node("origin").topic(NAME).unwrap().compression(Compression::Lz4);
    let mut events = cluster.node("c").topic(NAME).unwrap().subscribe();
    let start = Instant::now();
    let mut ticks = interval(TICK);
    for number in 0..200 {
        ticks.tick().await;
        topic.publish(report(number)).await.unwrap();
    }
    for number in 0..200 {
        let event = soon(events.recv()).await.unwrap();
        assert!(matches!(event, TopicEvent::Message(it) if it.value == report(number)));
    }
    assert!(start.elapsed() < 210 * TICK, "{:?}", start.elapsed());
}
