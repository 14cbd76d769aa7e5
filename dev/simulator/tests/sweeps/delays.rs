//! The delays of broadcasts in the largest clusters.

use std::time::Duration;

use rumormill_simulator::{
    delays::{Conditions, Writers},
    requested_seeds,
};

const SECOND: Duration = Duration::from_secs(1);

#[tokio::test(start_paused = true)]
async fn messages_reach_200_nodes_in_a_start_in_an_update_and_after_an_outage() {
    let mut writers = start(200, 0).await;
    writers.update(2).await;
    writers.report().await.assert_within(SECOND);
    writers.outage(15 * SECOND).await;
    writers.report().await.assert_within(10 * SECOND);
}

#[tokio::test(start_paused = true)]
async fn messages_reach_120_nodes_in_zones_in_an_update_with_loss() {
    let mut writers = start(120, 3).await;
    writers.set_loss(0.01);
    writers.update(3).await;
    writers.report().await.assert_within(SECOND * 5 / 2);
}

async fn start(size: usize, zones: usize) -> Writers {
    let seed = requested_seeds().and_then(|seeds| seeds.first().copied()).unwrap_or(1);
    let mut writers = Writers::start(Conditions { size, zones, joiners_write: true, seed }).await;
    writers.report().await.assert_within(SECOND);
    writers
}
