//! A cluster of whole nodes with the default settings, except that their quotas are lifted.

use std::time::Duration;

use rumormill::{Admission, Node, RumorEvent};
use rumormill_benches::Outcome;
use tokio::time::timeout;

use crate::run::{Publisher, Recorder};

const JOIN_TIMEOUT: Duration = Duration::from_secs(30);

/// Starts a node for each recorder, and waits until all know each other.
pub(crate) async fn start(recorders: &[Recorder]) -> Outcome<Vec<Publisher>> {
    let mut nodes: Vec<Node> = Vec::new();
    for recorder in recorders {
        let node = Node::builder("broadcast", Admission::Open)
            .listen("tcp://127.0.0.1:0")
            .join_all(nodes.first().map(Node::addresses).unwrap_or_default())
            // Otherwise the first node would relay the conns between all others.
            .set("reach.loopback", "true")
            .set("gossip.rumors.per_second", "1000000")
            .set("gossip.rumors.burst", "1000000")
            .set("gossip.rumors.bytes_per_second", "1GiB")
            .start()
            .await?;
        let (mut rumors, recorder) = (node.rumors(), recorder.clone());
        tokio::spawn(async move {
            while let Some(event) = rumors.recv().await {
                if let RumorEvent::Rumor(rumor) = event {
                    recorder.record(&rumor.bytes);
                }
            }
        });
        nodes.push(node);
    }
    for node in &nodes {
        let joined = node.wait_for_members(|members| members.len() + 1 == recorders.len());
        timeout(JOIN_TIMEOUT, joined).await?;
    }
    Ok(nodes.into_iter().map(Publisher::Rumormill).collect())
}
