//! A few seeds of random faults. The test target `sweeps` runs many.

use rumormill_simulator::{
    network::{FaultKinds, run_seed},
    requested_seeds, sweep,
};
use rumormill_testkit::quick_or_full;

#[test]
fn invariants_hold_under_random_faults() {
    let seeds = requested_seeds().unwrap_or_else(|| (0..quick_or_full(5, 20)).collect());
    for kinds in [FaultKinds::Network, FaultKinds::All] {
        sweep(&seeds, |seed| run_seed(seed, kinds));
    }
}

#[test]
fn invariants_hold_under_load_while_clusters_change_their_size() {
    let seeds = requested_seeds().unwrap_or_else(|| (0..quick_or_full(2, 4)).collect());
    sweep(&seeds, |seed| run_seed(seed, FaultKinds::Load));
}
