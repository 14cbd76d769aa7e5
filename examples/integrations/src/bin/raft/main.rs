//! Consensus with openraft among nodes: three elect a leader, and a fourth catches up from a snapshot.

mod network;
mod store;

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use openraft::Config;
use rumormill::{Admission, Node, Preset};

use crate::{
    network::{Network, Raft},
    store::{Set, Store},
};

type Error = Box<dyn std::error::Error + Send + Sync>;

#[tokio::main]
async fn main() -> Result<(), Error> {
    let mut nodes: Vec<Node> = Vec::new();
    for _ in 0..4 {
        let builder = Node::builder("raft", Admission::Open).preset(Preset::Local);
        let seeds = nodes.iter().flat_map(Node::addresses);
        nodes.push(builder.listen("tcp://127.0.0.1:0").join_all(seeds).start().await?);
    }
    let ids: Arc<[_]> = nodes.iter().map(Node::id).collect();
    let mut replicas = Vec::new();
    for (index, node) in (0..).zip(&nodes) {
        node.wait_for_members(|members| members.len() == 3).await;
        let timers = Config { heartbeat_interval: 500, ..Config::default() };
        let config = Config { election_timeout_min: 3000, election_timeout_max: 6000, ..timers };
        let store = Store::default();
        let network = Network::new(node, ids.clone());
        let raft =
            Raft::new(index, config.validate()?.into(), network, store.clone(), store.clone())
                .await?;
        network::serve(node, &raft)?;
        replicas.push((raft, store));
    }

    let first = &replicas[0].0;
    first.initialize(BTreeSet::from([0, 1, 2])).await?;
    let elected =
        first.wait(TIMEOUT).metrics(|now| now.current_leader.is_some(), "election").await?;
    let leader = &replicas[usize::try_from(elected.current_leader.ok_or("no leader")?)?].0;
    // A leader takes writes only once a quorum has acked it.
    leader.wait(TIMEOUT).metrics(|now| now.last_quorum_acked.is_some(), "lease").await?;
    println!("a leader is elected");

    // With the log purged, only a snapshot can bring this write to the fourth node.
    let write = Set { key: "answer".into(), value: "42".into() };
    let written = leader.client_write(write).await?.log_id;
    leader.trigger().snapshot().await?;
    leader.wait(TIMEOUT).metrics(|now| now.snapshot >= Some(written), "snapshot").await?;
    leader.trigger().purge_log(written.index).await?;
    leader.wait(TIMEOUT).metrics(|now| now.purged >= Some(written), "purge").await?;

    leader.add_learner(3, (), false).await?;
    let (learner, store) = &replicas[3];
    learner.wait(TIMEOUT).metrics(|now| now.snapshot >= Some(written), "installation").await?;
    println!("the snapshot is installed: {:?}", store.values());
    Ok(())
}

const TIMEOUT: Option<Duration> = Some(Duration::from_secs(60));
