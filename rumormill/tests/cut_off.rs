//! Nodes that their cluster does not admit any more, or never did.
#![cfg(all(feature = "admin", feature = "node", feature = "tcp"))]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::{collections::BTreeSet, path::Path, time::Duration};

use rumormill::{
    Addr, Node, NodeBuilder, NodeId, Preset,
    admin::{AdminAddr, Client},
    config::Loaded,
    identity::SecretKey,
};
use tokio::time::{interval, timeout};

const TEST_TIMEOUT: Duration = Duration::from_secs(90);

fn builder(join: &[Addr]) -> NodeBuilder {
    let builder = Node::builder("cut off", rumormill::Admission::Open).preset(Preset::Local);
    builder.listen("tcp://127.0.0.1:0").join_all(join)
}

/// Starts a node with a key of its own, which a list needs.
async fn start_seed(folder: &Path) -> Node {
    let identity = folder.join("seed.key");
    SecretKey::generate().save(&identity).unwrap();
    builder(&[]).identity_file(identity).start().await.unwrap()
}

/// Lets the node admit itself alone.
async fn close_cluster(seed: &Node) {
    set_admission(seed, Some(BTreeSet::from([seed.id()]))).await;
}

async fn set_admission(node: &Node, nodes: Option<BTreeSet<NodeId>>) {
    let mut config = node.operator().settings();
    config.admission.open = nodes.is_none();
    config.admission.nodes = nodes;
    let loaded = Loaded::of(config, &rumormill::registry().unwrap()).unwrap();
    node.operator().reload(&loaded).await.unwrap();
}

async fn wait_until(what: &str, holds: impl AsyncFn() -> bool) {
    let condition = async {
        let mut ticks = interval(Duration::from_millis(20));
        while !holds().await {
            ticks.tick().await;
        }
    };
    timeout(TEST_TIMEOUT, condition).await.unwrap_or_else(|_| panic!("{what}"));
}

/// Returns why the last attempt to join has failed.
fn reason(node: &Node) -> String {
    let attempt = node.operator().join_attempts().into_iter().next();
    attempt.and_then(|attempt| attempt.outcome.err()).unwrap_or_default().into()
}

#[tokio::test]
async fn a_node_that_is_cut_off_is_not_ready_until_it_is_admitted_again() {
    let folder = tempfile::tempdir().unwrap();
    let seed = start_seed(folder.path()).await;
    let socket = folder.path().join("admin.sock");
    let member = builder(&seed.addresses()).set("admin.socket", socket.display());
    let member = member.start().await.unwrap();
    let client = Client::new(AdminAddr::Socket(socket));
    timeout(TEST_TIMEOUT, member.ready()).await.unwrap();
    assert!(client.get("/readyz").await.is_ok());
    assert_eq!(member.operator().join_attempts()[0].outcome, Ok(seed.id()));

    close_cluster(&seed).await;
    wait_until("it is still ready", async || !member.operator().is_ready()).await;
    assert!(client.get("/readyz").await.is_err());
    // It may learn of the refusal from a probe, before it tries to join again.
    wait_until("no reason", async || reason(&member).contains("not on the list of nodes")).await;
    assert!(seed.operator().is_ready(), "the cluster itself goes on");

    set_admission(&seed, None).await;
    wait_until("it is not ready again", async || member.operator().is_ready()).await;
    assert!(client.get("/readyz").await.is_ok());
}

#[tokio::test]
async fn a_node_without_addresses_to_join_notices_that_it_is_cut_off() {
    let folder = tempfile::tempdir().unwrap();
    let member = builder(&[]).start().await.unwrap();
    let seed = start_seed(folder.path()).await;
    seed.operator().join(&member.addresses()[0]).await.unwrap();
    assert!(member.operator().is_ready());

    close_cluster(&seed).await;
    wait_until("it is still ready", async || !member.operator().is_ready()).await;
    set_admission(&seed, None).await;
    wait_until("it is not ready again", async || member.operator().is_ready()).await;
}

#[tokio::test]
async fn each_address_that_cannot_be_joined_is_kept_with_its_reason() {
    let folder = tempfile::tempdir().unwrap();
    let strict = start_seed(folder.path()).await;
    close_cluster(&strict).await;
    let another = builder(&[]).set("node.cluster", "another").start().await.unwrap();
    let gone = builder(&[]).start().await.unwrap();
    let silent = gone.addresses();
    gone.leave().await;

    let join = [strict.addresses(), another.addresses(), silent].concat();
    let node = builder(&join).start().await.unwrap();
    wait_until("not all were tried", async || node.operator().join_attempts().len() == 3).await;
    let attempts = node.operator().join_attempts();
    for (addr, expected) in
        join.iter().zip(["not on the list of nodes", "of another cluster", "refused"])
    {
        let attempt = attempts.iter().find(|attempt| attempt.address == *addr).unwrap();
        let reason = attempt.outcome.as_ref().unwrap_err();
        assert!(reason.contains(expected), "{addr}: {reason}");
    }
    assert!(!node.operator().is_ready());
}
