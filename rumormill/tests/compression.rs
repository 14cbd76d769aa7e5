//! Compression in whole nodes, while it is turned on and while members restart.
#![cfg(all(feature = "compression", feature = "testing"))]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::{num::NonZeroU64, time::Duration};

use rumormill::{
    Admission, Compression, Node, Protocol, TopicEvent, identity::SecretKey, testing::Cluster,
    transport::bytes::Bytes,
};
use rumormill_testkit::soon;
use tokio::time::{Instant, interval, sleep_until};

const NAME: &str = "reports/1";
const LEN: usize = 20_000;
const TICK: Duration = Duration::from_millis(10);

fn report(number: usize) -> Bytes {
    format!("{number:>10}").repeat(LEN / 10).into()
}

async fn start(cluster: &Cluster, number: u8, seed: Option<&Node>) -> Node {
    let builder = cluster.builder(&format!("n{number}"), Admission::Open).unwrap();
    let echo = Protocol::bytes(NAME, (), async |(), _, request| Ok(request));
    let builder = builder.identity(SecretKey::from_bytes(&[number; 32])).serve(echo);
    let node = builder.start().await.unwrap();
    if let Some(seed) = seed {
        node.operator().join(&seed.addresses()[0]).await.unwrap();
    }
    node
}

fn received_bytes(node: &Node) -> usize {
    node.endpoint().snapshot().transports.iter().map(|transport| transport.bytes_in as usize).sum()
}

#[tokio::test(start_paused = true)]
async fn a_member_that_restarts_with_compressed_frames_unacked_goes_on() {
    let cluster = Cluster::new(1);
    let origin = start(&cluster, 1, None).await;
    let member = start(&cluster, 2, Some(&origin)).await;
    origin.protocols().set_compression(NAME, Compression::Lz4);
    let topic = origin.topic(NAME).unwrap().compression(Compression::Lz4);
    let exchange = async |member: &Node, first: usize| {
        let mut events = member.topic(NAME).unwrap().subscribe();
        let earlier = received_bytes(member);
        for number in first..first + 10 {
            topic.publish(report(number)).await.unwrap();
            let reply = origin.call_bytes(member.id(), NAME, report(number)).await;
            assert!(reply.unwrap() == report(number));
            let event = soon(events.recv()).await.unwrap();
            assert!(matches!(event, TopicEvent::Message(it) if it.value == report(number)));
        }
        received_bytes(member) - earlier
    };
    assert!(exchange(&member, 0).await < 2 * LEN);

    cluster.partition(&["n2"]);
    topic.publish(report(10)).await.unwrap();
    let unacked = tokio::spawn(origin.call_bytes(member.id(), NAME, report(10)).into_future());
    sleep_until(Instant::now() + TICK).await;
    member.crash().await;
    cluster.heal();
    let member = start(&cluster, 2, Some(&origin)).await;
    // As after any restart, it is either served or may have run.
    match unacked.await.unwrap() {
        Ok(reply) => assert!(reply == report(10)),
        Err(error) => assert!(error.may_have_run(), "{error}"),
    }
    member.synced().await;
    sleep_until(Instant::now() + 100 * TICK).await;
    assert!(exchange(&member, 11).await < 2 * LEN);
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
