//! Whole nodes, and their subscriptions to a topic or to rumors.

use std::time::Duration;

use rumormill::{Admission, Node, RumorEvent, Secret, TopicEvent};
use rumormill_benches::Outcome;
use tokio::time::timeout;

use crate::run::{Publisher, Recorder};

const JOIN_TIMEOUT: Duration = Duration::from_secs(30);
/// The settings of nodes that broadcast rumors.
pub(crate) const LIFTED_QUOTA: [(&str, &str); 3] = [
    ("gossip.rumors.per_second", "1000000"),
    ("gossip.rumors.burst", "1000000"),
    ("gossip.rumors.bytes_per_second", "1GiB"),
];

/// Passes the rumors of each node to its recorder.
pub(crate) fn with_rumors(nodes: &[Node], recorders: &[Recorder]) -> Vec<Publisher> {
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
    nodes.iter().cloned().map(Publisher::Rumors).collect()
}

/// Passes the topic messages that each node gets from the others to its recorder.
pub(crate) fn with_topic(nodes: &[Node], recorders: &[Recorder]) -> Outcome<Vec<Publisher>> {
    let mut publishers = Vec::new();
    for (node, recorder) in nodes.iter().zip(recorders.iter().cloned()) {
        let topic = node.topic("broadcast")?;
        let mut subscription = topic.subscribe();
        let own = node.id();
        tokio::spawn(async move {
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

/// Starts nodes that join `contact`. If that is empty, the first one begins a cluster with a new secret.
pub(crate) async fn start(
    count: usize,
    contact: &str,
    settings: &[(&str, &str)],
) -> Outcome<(Vec<Node>, String)> {
    let (secret, mut first) = match contact.split_once(' ') {
        Some((secret, addr)) => (secret.parse()?, Some(addr.to_owned())),
        None => (Secret::generate(), None),
    };
    let mut nodes = Vec::new();
    for _ in 0..count {
        let mut builder = Node::builder("broadcast", Admission::secret(secret.clone()))
            .listen("tcp://127.0.0.1:0");
        if let Some(first) = &first {
            builder = builder.join(first.as_str());
        }
        for (key, value) in settings {
            builder = builder.set(key, value);
        }
        let node = builder.start().await?;
        first.get_or_insert_with(|| node.addresses()[0].to_string());
        nodes.push(node);
    }
    Ok((nodes, format!("{} {}", secret.reveal(), first.unwrap_or_default())))
}

/// Waits until each of `nodes` knows the whole cluster.
pub(crate) async fn wait_for_cluster(nodes: &[Node], size: usize) -> Outcome {
    for node in nodes {
        timeout(JOIN_TIMEOUT, node.wait_for_members(|members| members.len() + 1 == size)).await?;
    }
    Ok(())
}
