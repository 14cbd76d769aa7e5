//! Nodes whose addresses leave no room for their features, or whose profile lacks those.
#![cfg(feature = "testing")]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::time::Duration;

use rumormill::{
    Addr, Node, NodeBuilder, TopicEvent,
    gossip::{Profile, pack},
    testing::Cluster,
};
use tokio::time::timeout;

use crate::seeds::shifted;

const DEADLINE: Duration = Duration::from_secs(30);

#[tokio::test(start_paused = true)]
async fn a_node_with_eight_addresses_gets_topic_messages_and_keeps_all_addresses() {
    let further = (2..=8).map(|port| format!("mem://reader:{port}"));
    let (_cluster, origin, reader) = start(further).await;
    check_topic(&origin, &reader).await;
    assert_eq!(reader.operator().advertised().len(), 8);
    assert_eq!(origin.gossip().members()[0].addresses, reader.operator().advertised());
}

#[tokio::test(start_paused = true)]
async fn a_node_with_a_full_record_gets_topic_messages_and_loses_its_last_address() {
    // With the first address, these take all 320 bytes.
    let further = ["a", "b", "c"].map(|host| format!("mem://{}:1", host.repeat(94)));
    let (_cluster, origin, reader) = start(further).await;
    check_topic(&origin, &reader).await;
    assert_eq!(reader.operator().advertised().len(), 3);
    assert_eq!(origin.gossip().members()[0].addresses, reader.operator().advertised());
}

#[tokio::test(start_paused = true)]
async fn a_node_with_its_own_profile_gets_topic_messages() {
    let (_cluster, origin, reader) = start([]).await;
    let addresses = reader.operator().advertised().iter().filter_map(pack).collect();
    let profile = Profile { name: "renamed".into(), addresses, ..Profile::default() };
    reader.gossip().change(profile).await.unwrap();
    origin.gossip().wait_for(|members| &*members[0].name == "renamed").await;
    check_topic(&origin, &reader).await;
}

/// Starts an origin, and a reader that advertises these addresses after the one at which it listens.
async fn start(further: impl IntoIterator<Item = String>) -> (Cluster, Node, Node) {
    let mut cluster = Cluster::new(shifted(1));
    let origin = cluster.start("origin").await.unwrap();
    let first: Addr = "mem://reader:1".parse().unwrap();
    let advertise = |builder: NodeBuilder| {
        further.into_iter().fold(builder.advertise(first), NodeBuilder::advertise)
    };
    let reader = cluster.start_with("reader", advertise).await.unwrap();
    cluster.converged().await;
    (cluster, origin, reader)
}

async fn check_topic(origin: &Node, reader: &Node) {
    let mut subscription = reader.topic("t").unwrap().subscribe();
    origin.topic("t").unwrap().publish("x").await.unwrap();
    let event = timeout(DEADLINE, subscription.recv()).await;
    assert!(matches!(event, Ok(Some(TopicEvent::Message(_)))), "{event:?}");
}
