//! What the program learns while its node has not found the cluster.

use rumormill::{node::NotReady, state::SharedError};

use super::first_node::Highest;
use super::*;

#[tokio::test(start_paused = true)]
async fn each_error_says_that_the_node_has_not_joined_and_why() {
    let cluster = Cluster::new(1);
    let node = start(&cluster, "alone", &["gone"]).await;
    let counters = hold_counters(&node);
    let owners = node.owners(Placement::new("keys"));
    let service = node.service("role=web".parse().unwrap());
    let shared = node.state().shared::<Highest>("highest/1").unwrap();
    let not_synced = shared.try_synced().await.unwrap_err();
    assert!(matches!(not_synced, SharedError::NotJoined { .. }), "{not_synced}");
    for error in [
        counters.call("key", Add(1)).await.unwrap_err().to_string(),
        owners.call("key", Add(1)).await.unwrap_err().to_string(),
        service.call(Add(1)).await.unwrap_err().to_string(),
        not_synced.to_string(),
    ] {
        let cause = "this node has not joined its cluster: it cannot join mem://gone:1: no peer";
        assert!(error.contains(cause), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_first_node_is_not_ready_and_owns_nothing_while_it_waits_to_be_found() {
    let cluster = Cluster::new(1);
    let node = start(&cluster, "first", &[]).await;
    node.ready().await;
    let owners = node.owners(Placement::new("keys"));
    let error = owners.call("key", Add(1)).timeout(3 * SECOND).await.unwrap_err().to_string();
    assert!(error.contains("has not joined its cluster: it has just started"), "{error}");
    assert_eq!(node.operator().why_not_ready(), Some(NotReady::Joining));
    assert_eq!(owners.current().owner("key"), None);
    owners.wait_for(|owners| owners.owner("key") == Some(node.id())).await.unwrap();
    assert_eq!(node.operator().why_not_ready(), None);
}
