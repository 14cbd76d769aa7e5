//! Random faults, each run with its seed, and the convergence after them.

use rumormill_simulator::{
    Counts,
    network::{Burst, FaultKinds, MessageKind, SECOND, run_seed},
    requested_seeds, seed_factor, sweep,
};

/// The number of seeds, from 0, with faults of the network and with all kinds. `SEED_FACTOR` raises
/// both.
const NETWORK_SEEDS: u64 = 295;
const MACHINE_SEEDS: u64 = 98;
/// Seeds that have failed with faults of the network.
const REGRESSIONS: [u64; 4] = [
    // Two restarted nodes send each other their former records in turns: until gossip brings the new
    // ones or, where duplicates outweigh losses, until memory is exhausted.
    1_000_478, 1_001_787, 1_002_035, 1_004_577,
];
/// Seeds that have failed with all kinds of faults.
const MACHINE_REGRESSIONS: [u64; 2] = [
    // Two starts of a node replace the same former record, and so choose the same version.
    4_000_000_521,
    4_000_004_330,
];
/// What has to happen in each sweep.
const NETWORK_FAULTS: &[&str] = &[
    "changed",
    "crashed",
    "deafened",
    "doubled",
    "failed",
    "joined",
    "leaving",
    "left",
    "lost",
    "overtaken",
    "parted",
    "queued",
    "restarted",
    "suspected",
];
/// What happens only with all kinds of faults.
const MACHINE_FAULTS: &[&str] = &["clocks set", "drifted", "replayed", "slept", "turns"];

/// Runs these seeds, or those that the environment names, and checks that each
/// of these faults happened often enough.
fn check(seeds: Vec<u64>, kinds: FaultKinds, faults: &[&str], min: u64) {
    let requested = requested_seeds();
    let counts = sweep(requested.as_ref().unwrap_or(&seeds), |seed| run_seed(seed, kinds));
    for fault in faults.iter().filter(|_| requested.is_none()) {
        let count = counts.get(fault);
        assert!(min <= count, "{fault} has happened {count} times only");
    }
}

#[test]
fn invariants_hold_under_random_faults() {
    let seeds = (0..NETWORK_SEEDS * seed_factor()).chain(REGRESSIONS).collect();
    check(seeds, FaultKinds::Network, NETWORK_FAULTS, 100);
}

#[test]
fn invariants_hold_while_clocks_are_wrong_and_machines_sleep() {
    let faults = [NETWORK_FAULTS, MACHINE_FAULTS].concat();
    let seeds = (0..MACHINE_SEEDS * seed_factor()).chain(MACHINE_REGRESSIONS).collect();
    check(seeds, FaultKinds::All, &faults, 50);
}

#[test]
fn invariants_hold_under_load_while_clusters_change_their_size() {
    let faults = ["backlogs", "full uplinks", "grown", "shrunk", "turns", "unresponsive"];
    // These seeds begin once with each size on either side of a rule.
    check((0..78 * seed_factor()).collect(), FaultKinds::Load, &faults, 20);
}

#[test]
fn topics_in_zones_keep_up_with_a_burst() {
    let burst = Burst {
        size: 60,
        zones: 3,
        hosts_per_core: 30,
        round_trip: SECOND / 2500,
        kind: MessageKind::Topic,
        per_second: 600,
    };
    let report = burst.check(1);
    assert!(report.refused == 0 && report.delay < SECOND, "{report:?}");
}

#[test]
fn clusters_recover_from_bursts_on_slow_processors() {
    let seeds = requested_seeds().unwrap_or_else(|| (0..4 * seed_factor()).collect());
    sweep(&seeds, |seed| {
        let mut counts = Counts::default();
        counts.add("refused", Burst::random(seed).check(seed).refused);
        counts
    });
}
