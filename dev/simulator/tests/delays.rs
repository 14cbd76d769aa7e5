//! Broadcasts reach all members at once, also while those change.

use std::time::Duration;

use rumormill_simulator::{
    delays::{Conditions, Writers},
    requested_seeds,
};
use rumormill_testkit::quick_or_full;

const SECOND: Duration = Duration::from_secs(1);

#[tokio::test(start_paused = true)]
async fn first_messages_take_under_a_second_in_a_start_and_in_an_update() {
    // Beyond 96 members, topics take the tree on any network.
    check(quick_or_full(20, 104), 0, true).await;
}

#[tokio::test(start_paused = true)]
async fn messages_to_quiet_joiners_in_zones_take_under_a_second() {
    check(quick_or_full(20, 54), 3, false).await;
}

async fn check(size: usize, zones: usize, joiners_write: bool) {
    for seed in requested_seeds().unwrap_or_else(|| vec![1]) {
        eprintln!("SEED={seed}");
        let mut writers = Writers::start(Conditions { size, zones, joiners_write, seed }).await;
        writers.report().await.assert_within(SECOND);
        writers.update(2).await;
        writers.report().await.assert_within(SECOND);
    }
}
