//! The small forms of the runs of large clusters.

use std::time::Duration;

use rumormill_simulator::{
    scale::{MachineCluster, NodeCluster},
    soak::host::{Host, pass},
};
use tokio::runtime::Builder;

const SECOND: Duration = Duration::from_secs(1);
/// Over 30 seeds, 400 state machines see each other after 4.9 s on average, with a standard deviation of 0.7 s.
/// For the mean of five seeds, the limit is over three standard deviations above that.
const MAX_MEAN_START: Duration = Duration::from_secs(6);
const START_SEEDS: u64 = 5;

#[test]
fn whole_nodes_cost_no_more_in_a_larger_cluster_and_survive_churn() {
    let [small, large] = [16, 48].map(|size| {
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
        let runtime = runtime.unwrap();
        let (mut cluster, took) = runtime.block_on(NodeCluster::start(size, 1)).unwrap();
        assert!(took < 5 * SECOND, "{size}: {took:?}");
        let (cost, handshakes) = runtime.block_on(cluster.rest());
        assert!(handshakes < 4.0, "{size}: {handshakes} in a minute");
        // They stand for the processor time, which depends on the machine.
        let allocations = allocation_counter::measure(|| runtime.block_on(pass(30 * SECOND)));
        if size > 16 {
            let churn = runtime.block_on(cluster.churn(5));
            assert!(churn.is_clean(), "{churn:?}");
        }
        [cost.bytes, allocations.count_total as f64 / size as f64]
    });
    assert!((0..2).all(|at| large[at] <= 1.3 * small[at]), "{large:?} against {small:?}");
}

#[test]
fn state_machines_cost_no_more_in_a_larger_cluster() {
    let [small, large] = [128, 400].map(|size| {
        let start = |seed| MachineCluster::start(size, seed).unwrap();
        let mut times: Vec<Duration> = (1..START_SEEDS).map(|seed| start(seed).1).collect();
        let (mut cluster, took) = start(0);
        times.push(took);
        let mean = times.iter().sum::<Duration>() / times.len() as u32;
        assert!(mean < MAX_MEAN_START, "{size}: {times:?}");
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
