//! A cluster of whole nodes. Those with topics have the default settings; for rumors the quota is lifted.

use std::time::Duration;

use rumormill::{Admission, Node, RumorEvent, TopicEvent};
use rumormill_benches::Outcome;
use tokio::time::timeout;

use crate::run::{Publisher, Recorder};

const JOIN_TIMEOUT: Duration = Duration::from_secs(30);
const LIFTED_QUOTA: [(&str, &str); 3] = [
    ("gossip.rumors.per_second", "1000000"),
    ("gossip.rumors.burst", "1000000"),
    ("gossip.rumors.bytes_per_second", "1GiB"),
];

/// Starts a node for each recorder, which gets its rumors.
pub(crate) async fn with_rumors(recorders: &[Recorder]) -> Outcome<Vec<Publisher>> {
    let nodes = start(recorders.len(), &LIFTED_QUOTA).await?;
    for (node, recorder) in nodes.iter().zip(recorders.iter().cloned()) {
        let mut rumors = node.rumors();
        tokio::spawn(async move {
            while let Some(event) = rumors.recv().await {
                if let RumorEvent::Rumor(rumor) = event {
                    recorder.record(&rumor.bytes);
                }
            }
        });
    }
    Ok(nodes.into_iter().map(Publisher::Rumors).collect())
}

/// Starts a node for each recorder, which gets the topic messages of the other nodes.
pub(crate) async fn with_topic(recorders: &[Recorder]) -> Outcome<Vec<Publisher>> {
    let nodes = start(recorders.len(), &[]).await?;
    let mut publishers = Vec::new();
    for (node, recorder) in nodes.into_iter().zip(recorders.iter().cloned()) {
        let topic = node.topic("broadcast")?;
        let mut subscription = topic.subscribe();
        // The task keeps the node running.
        tokio::spawn(async move {
            let own = node.id();
            while let Some(event) = subscription.recv().await {
                if let TopicEvent::Message(message) = event
                    && message.origin != own
                {
                    recorder.record(&message.value);
                }
            }
        });
        publishers.push(Publisher::Topic(topic));
    }
    Ok(publishers)
}

/// Starts nodes, and waits until all know each other.
async fn start(count: usize, settings: &[(&str, &str)]) -> Outcome<Vec<Node>> {
    let mut nodes: Vec<Node> = Vec::new();
    for _ in 0..count {
        let mut builder = Node::builder("broadcast", Admission::Open)
            .listen("tcp://127.0.0.1:0")
            .join_all(nodes.first().map(Node::addresses).unwrap_or_default());
        for (key, value) in settings {
            builder = builder.set(key, value);
        }
        nodes.push(builder.start().await?);
    }
    for node in &nodes {
        timeout(JOIN_TIMEOUT, node.wait_for_members(|members| members.len() + 1 == count)).await?;
    }
    Ok(nodes)
}
