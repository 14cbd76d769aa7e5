//! What the subscribers of a restarted node get, whichever node dials first.
#![cfg(feature = "testing")]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::{collections::BTreeMap, time::Duration};

use rumormill::{
    Addr, Admission, Node, Preset, RumorEvent, TopicEvent,
    identity::SecretKey,
    testing::{Cluster, Link, Transports},
};
use rumormill_testkit::{quick_or_full, rows};
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::seeds::shifted;

const SECOND: Duration = Duration::from_secs(1);
const INTERVAL: Duration = Duration::from_millis(500);

/// Members that publish the number of intervals since `began`.
struct Publishers {
    cluster: Cluster,
    count: usize,
    began: Instant,
}

#[tokio::test(start_paused = true)]
async fn a_restarted_node_gets_the_messages_since_its_start_whatever_its_seeds_are() {
    for (count, latency) in rows([(1, 0), (3, 75)], [(3, 1)]) {
        let mut members = Publishers::start(count, Duration::from_millis(latency)).await;
        let dead = members.cluster.start("seed").await.unwrap().addresses();
        members.cluster.leave("seed").await;
        let live = members.cluster.node("p0").addresses();
        let mut node = members.start_subscriber(1, &live).await;
        pause(130 * SECOND).await;
        for seeds in [live, Vec::new(), node.addresses(), dead] {
            eprintln!("{count} members, {latency} ms, seeds {seeds:?}");
            node.crash().await;
            pause(SECOND / 10).await;
            node = members.start_subscriber(1, &seeds).await;
            let mut rumors = node.rumors();
            members.check(&node).await;
            while let Ok(Some(event)) = timeout_at(Instant::now(), rumors.recv()).await {
                assert!(!matches!(event, RumorEvent::Rumor(it) if it.bytes == "earlier"));
            }
            members.cluster.node("p0").broadcast("earlier").await.unwrap();
            pause(SECOND).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn restarted_nodes_that_meet_each_other_first_get_the_messages_since_their_start() {
    let members = Publishers::start(3, SECOND / 1000).await;
    pause(130 * SECOND).await;
    let first = members.start_subscriber(1, &[]).await;
    let second = members.start_subscriber(2, &first.addresses()).await;
    let merge = async {
        pause(2 * SECOND).await;
        members.cluster.node("p0").gossip().join(&first.addresses()[0]).await.unwrap();
    };
    tokio::join!(members.check(&first), members.check(&second), merge);
}

#[tokio::test(start_paused = true)]
async fn a_ready_node_that_dials_a_younger_member_gets_the_messages_since_its_start() {
    let members = Publishers::start(3, SECOND / 1000).await;
    pause(130 * SECOND).await;
    let node = members.start_subscriber(1, &[]).await;
    let join = async {
        pause(2 * SECOND).await;
        let younger = members.start_subscriber(2, &members.cluster.node("p0").addresses()).await;
        younger.ready().await;
        node.gossip().join(&younger.addresses()[0]).await.unwrap();
        younger
    };
    tokio::join!(members.check(&node), join);
}

#[tokio::test(start_paused = true)]
async fn the_former_start_of_a_publisher_that_is_met_first_causes_no_gap() {
    // After a second, the watermarks still leave out the end marker.
    meet_restarted_publisher_first(SECOND).await;
    meet_restarted_publisher_first(20 * SECOND).await;
}

#[tokio::test(start_paused = true)]
async fn the_joiner_of_a_node_that_still_dials_gets_the_messages_since_its_start() {
    let members = Publishers::start(3, SECOND / 200).await;
    pause(130 * SECOND).await;
    for key in 1..quick_or_full(2, 4) {
        let dialling =
            members.start_subscriber(10 + key, &["mem://absent:1".parse().unwrap()]).await;
        let seeds = [dialling.addresses(), members.cluster.node("p1").addresses()].concat();
        members.check(&members.start_subscriber(key, &seeds).await).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_gets_exactly_the_rumors_since_it_was_ready() {
    let members = Publishers::start(2, SECOND / 1000).await;
    let origin = members.cluster.node("p0");
    origin.broadcast("old").await.unwrap();
    pause(20 * SECOND).await;
    let first = members.start_subscriber(1, &[]).await;
    let second = members.start_subscriber(2, &first.addresses()).await;
    let alone = members.start_subscriber(3, &[]).await;
    let broadcaster = members.start_subscriber(4, &origin.addresses()).await;
    broadcaster.broadcast("hello").await.unwrap();
    let mut receivers = Vec::new();
    for node in [&first, &second, &alone, &broadcaster] {
        receivers.push(node.rumors());
        node.ready().await;
    }
    origin.broadcast("new").await.unwrap();
    pause(SECOND).await;
    for node in [&first, &alone] {
        origin.gossip().join(&node.addresses()[0]).await.unwrap();
    }
    let end = Instant::now() + 150 * SECOND;
    for (index, rumors) in receivers.iter_mut().enumerate() {
        let mut got = Vec::new();
        while let Ok(event) = timeout_at(end, rumors.recv()).await {
            let Some(RumorEvent::Rumor(rumor)) = event else { panic!("{index}: {event:?}") };
            got.extend((rumor.origin == origin.id()).then_some(rumor.bytes));
        }
        assert_eq!(got, ["new"], "{index}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_killed_publisher_is_one_gap_within_seconds_and_none_for_a_later_joiner() {
    let members = Publishers::start(2, SECOND / 1000).await;
    let seeds = members.cluster.node("p0").addresses();
    let writer = members.start_subscriber(1, &seeds).await;
    writer.topic("other").unwrap().publish("old").await.unwrap();
    pause(20 * SECOND).await;
    let mut events = members.cluster.node("p0").topic("other").unwrap().subscribe();
    writer.crash().await;
    let event = timeout_at(Instant::now() + 11 * SECOND, events.recv()).await;
    assert!(matches!(event, Ok(Some(TopicEvent::Gap(_)))), "{event:?}");
    pause(20 * SECOND).await;
    let joiner = members.start_subscriber(2, &seeds).await;
    let later = joiner.topic("other").unwrap().subscribe();
    pause(20 * SECOND).await;
    let writer = members.start_subscriber(1, &seeds).await;
    writer.topic("other").unwrap().publish("new").await.unwrap();
    for mut events in [events, later] {
        let event = timeout_at(Instant::now() + 20 * SECOND, events.recv()).await;
        assert!(matches!(event, Ok(Some(TopicEvent::Message(_)))), "{event:?}");
    }
}

async fn meet_restarted_publisher_first(downtime: Duration) {
    let members = Publishers::start(1, SECOND / 1000).await;
    let survivor = members.cluster.node("p0");
    let former = members.start_subscriber(2, &survivor.addresses()).await;
    former.ready().await;
    former.topic("other").unwrap().publish("old").await.unwrap();
    former.leave().await;
    pause(downtime).await;
    let first = members.start_subscriber(1, &[]).await;
    let merge = async {
        let second = members.start_subscriber(2, &first.addresses()).await;
        second.ready().await;
        second.topic("other").unwrap().publish("new").await.unwrap();
        pause(SECOND).await;
        survivor.gossip().join(&first.addresses()[0]).await.unwrap();
        second
    };
    tokio::join!(members.check(&first), merge);
}

impl Publishers {
    async fn start(count: usize, latency: Duration) -> Self {
        let mut cluster = Cluster::new(shifted(1)).with_transports(Transports::Both);
        cluster.network().set_default_link(Link { latency, ..Link::default() });
        let began = Instant::now();
        for index in 0..count {
            let node = cluster.start_with(&format!("p{index}"), |it| it.preset(Preset::Lan)).await;
            let topic = node.unwrap().topic("orders").unwrap();
            tokio::spawn(async move {
                let mut number = 0_u32;
                while topic.publish(number.to_string()).await.is_ok() {
                    number += 1;
                    sleep_until(began + INTERVAL * number).await;
                }
            });
        }
        Self { cluster, count, began }
    }

    async fn start_subscriber(&self, key: u8, seeds: &[Addr]) -> Node {
        let builder = self.cluster.builder(&format!("s{key}"), Admission::Open).unwrap();
        let builder = builder.preset(Preset::Lan).identity(SecretKey::from_bytes(&[key; 32]));
        builder.join_all(seeds).start().await.unwrap()
    }

    /// Checks that a node which has just started gets all that it is owed soon, and nothing old.
    async fn check(&self, node: &Node) {
        let started = Instant::now();
        let mut events = node.topic("orders").unwrap().subscribe();
        node.ready().await;
        let ready = Instant::now();
        node.gossip().wait_for(|members| members.len() >= self.count).await;
        let found = Instant::now();
        let mut last = BTreeMap::new();
        let mut delay = Duration::ZERO;
        while let Ok(event) = timeout_at(found + 15 * SECOND, events.recv()).await {
            let Some(TopicEvent::Message(message)) = event else { panic!("{event:?}") };
            let number: u32 = str::from_utf8(&message.value).unwrap().parse().unwrap();
            let published = self.began + INTERVAL * number;
            assert!(published + INTERVAL >= started, "a replay: {:?}", started - published);
            let before = last.insert(message.origin, published).unwrap_or(ready);
            assert!(published <= before + INTERVAL, "a message before {number} is missing");
            delay = delay.max(published.max(found).elapsed());
        }
        eprintln!("found after {:?}, messages up to {delay:?} later", found - started);
        // Members look for a failed one every 5 s.
        assert!(found - started < 7 * SECOND);
        assert!(delay < 3 * SECOND);
        assert_eq!(last.len(), self.count);
    }
}

async fn pause(time: Duration) {
    sleep_until(Instant::now() + time).await;
}
