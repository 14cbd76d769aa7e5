//! One call to many nodes.

use std::collections::BTreeMap;

use rumormill_protocol::ErrorKind;
use tokio::time::Instant;

use crate::peer::{MS, Peer, SECOND, echo, network, pause};

/// Returns four nodes. The first one knows the others, of which the last two are slow and stuck.
async fn nodes() -> Vec<Peer> {
    let (network, mut nodes) = (network(), Vec::<Peer>::new());
    for (n, work) in [(1, MS), (2, MS), (3, SECOND), (4, 999 * SECOND)] {
        let node = Peer::start(&network, n, "stream").await;
        node.serve(echo("echo/1", work));
        nodes.iter().take(1).for_each(|first| first.add(&node));
        nodes.push(node);
    }
    nodes
}

#[tokio::test(start_paused = true)]
async fn each_node_is_named_with_its_reply_or_its_error() {
    let nodes = nodes().await;
    let ids = nodes.iter().map(|node| node.id);
    let query = nodes[0].protocols.query_bytes(ids.clone().chain(ids), "echo/1", "hi");
    let (mut query, mut results) = (query.timeout(2 * SECOND), BTreeMap::new());
    while let Some((node, result)) = query.next().await {
        assert_eq!(results.insert(node, result.map_err(|error| error.kind())), None);
    }
    assert!(nodes[..3].iter().all(|node| results[&node.id] == Ok("hi".into())), "{results:?}");
    assert_eq!(results[&nodes[3].id], Err(Some(ErrorKind::Timeout)));
}

#[tokio::test(start_paused = true)]
async fn a_quorum_does_not_wait_for_slower_nodes_which_still_get_the_call() {
    let (nodes, start) = (nodes().await, Instant::now());
    let query = |name| nodes[0].protocols.query_bytes(nodes.iter().map(|node| node.id), name, "");
    let replies = query("echo/1").first(2).await.unwrap();
    assert_eq!(replies.iter().map(|(id, _)| *id).collect::<Vec<_>>(), [nodes[0].id, nodes[1].id]);
    assert!(start.elapsed() < SECOND);
    pause(2 * SECOND).await;
    assert_eq!(nodes[2].protocols.stats().served["echo/1"].ok, 1);

    let error = query("echo/1").first(4).await.unwrap_err();
    assert_eq!((error.replies.len(), error.errors[0].0), (3, nodes[3].id), "{error}");
    assert_eq!(query("other/1").first(4).await.unwrap_err().errors.len(), 1);
    assert!(query("echo/1").first(5).await.unwrap_err().to_string().contains("too few nodes"));
}

#[tokio::test(start_paused = true)]
async fn all_nodes_are_called_at_once_unless_the_concurrency_is_limited() {
    let network = network();
    let root = Peer::start(&network, 0, "stream").await;
    let mut nodes = Vec::new();
    for n in 1..=70 {
        let node = Peer::start(&network, n, "stream").await;
        node.serve(echo("echo/1", 600 * MS));
        root.add(&node);
        nodes.push(node);
    }
    let ids = nodes.iter().map(|node| node.id);
    let query = || root.protocols.query_bytes(ids.clone(), "echo/1", "").timeout(SECOND);
    query().first(70).await.unwrap();
    assert_eq!(query().concurrency(10).first(11).await.unwrap_err().replies.len(), 10);
}
