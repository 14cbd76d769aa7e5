//! The small forms of the runs of large clusters.

use std::time::Duration;

use rumormill_simulator::{
    scale::{MachineCluster, NodeCluster},
    soak::host::{Host, pass},
};

const SECOND: Duration = Duration::from_secs(1);

#[tokio::test(start_paused = true)]
async fn whole_nodes_cost_no_more_in_a_larger_cluster_and_survive_churn() {
    let (small, _) = NodeCluster::start(16, 1).await.unwrap().0.rest().await;
    let (mut cluster, took) = NodeCluster::start(48, 1).await.unwrap();
    assert!(took < 5 * SECOND, "{took:?}");
    let (large, handshakes) = cluster.rest().await;
    assert!(large.bytes <= 1.3 * small.bytes, "{large:?} against {small:?}");
    assert!(handshakes < 4.0, "{handshakes} in a minute");
    let churn = cluster.churn(5).await;
    assert!(churn.is_clean(), "{churn:?}");
}

#[test]
fn state_machines_cost_no_more_in_a_larger_cluster() {
    let [small, large] = [128, 400].map(|size| {
        let (mut cluster, took) = MachineCluster::start(size, 1).unwrap();
        assert!(took < 5 * SECOND, "{size}: {took:?}");
        let costs = [cluster.rest(), cluster.churn(20)];
        cluster.run(60 * SECOND);
        assert_eq!((cluster.false_failures(), cluster.is_converged()), (0, true), "{size}");
        costs
    });
    assert!(large[0].bytes <= 1.05 * small[0].bytes, "{large:?} against {small:?}");
    assert!(large[1].bytes <= 1.5 * small[1].bytes, "{large:?} against {small:?}");
}

#[tokio::test(start_paused = true)]
async fn members_that_are_no_neighbors_reach_each_other_through_a_relay() {
    let (cluster, _) = NodeCluster::start(64, 1).await.unwrap();
    pass(130 * SECOND).await;
    let from = cluster.hosts().last().unwrap();
    let has_no_conn =
        |to: &&Host| from.endpoint().peer_status(to.id()).is_some_and(|it| it.route.is_none());
    let targets: Vec<&Host> = cluster.hosts().filter(has_no_conn).take(5).collect();
    assert_eq!(targets.len(), 5);
    for to in targets {
        cluster.network().partition_both(&from.name, &to.name);
        let took = from.request(to.id(), "?").await;
        assert!(took.is_ok_and(|took| took < 3 * SECOND), "{}: {took:?}", to.name);
    }
}
