//! A service on whole nodes under faults: all checks of its history hold.
//!
//! `SEED=n` runs the random scenario of one seed, `SEEDS=n` those of `n` seeds, from `FIRST_SEED` or 0.

use rumormill_simulator::{
    Counts,
    nodes::Scenario,
    requested_seeds, seed_factor,
    services::{SCENARIOS, named_scenario, random_scenario, run, violations},
    sweep,
};

/// The number of fixed seeds. `SEED_FACTOR` raises it.
const FIXED: usize = 3;
/// Larger clusters take too long for each run of the tests.
const MAX_FIXED_NODES: u16 = 4;
const REGRESSION_SEEDS: &[u64] = &[
    // A forgotten node returns with a clock that is behind, and a joiner hears of its former start.
    117,
    // Datagrams of a node behind 140 kbit/s take seconds each, and hold up its probes.
    170,
    // A node joins right after a restart of an origin, and learns of the end of its former start later.
    1003,
    // All nodes start at once on a long path, so no second member confirms the watermarks.
    2362,
    // A joiner on a long path requests a long batch of a second member before the first can have replied.
    5218,
    // A long batch takes over 10 s to its forwarder, and a short one overtakes it.
    1_229_160_290,
    // A node joins through a member that has just restarted, and has not joined again.
    1_229_012,
    // A node joins behind a partition with the watermark of an origin, but never gets the record of that start.
    1_229_220_211,
    // The members that a joiner asks differ on a slow origin, whose own watermark comes last.
    1_229_220_482,
    // A node gets its state from a member that is still joining, and knows no other one.
    1_229_220_569,
    // Expired replies wait in the outbox while a topic takes most of the link.
    1_229_220_658,
    // A frame arrives over a substitute nine seconds after its sender has returned to the conn of its lane.
    1_230_001_594,
    // Two nodes join at once, and one reaches the other before that has reached the cluster.
    1_229_190_653,
    // After a clock was set back, the messages of two starts of an origin arrive out of order.
    20_008,
    20_061,
    // Over datagrams, a node restarts at another address while a caller has an idle conn to it.
    20_171,
    // This seed has failed in a sweep. Neither the violated check nor the cause was recorded.
    20_358,
    // A node that became ready in a minority misses messages of an origin's former start.
    20_361,
    // Clocks are set, and the states or the messages of two starts of a node are confused.
    30_046,
    30_729,
    30_825,
    // A member has left and is forgotten, and a node that was suspended brings it back with an older state.
    41_040,
    // A member has been reported as failed, and then a page of a state exchange brings it back.
    43_741,
    // The gap for a process that the subscriber never knew comes after the next message.
    43_948,
];

#[test]
fn all_checks_hold_for_random_seeds() {
    if let Some(requested) = requested_seeds() {
        sweep(&requested, |seed| check(&random_scenario(seed)));
        return;
    }
    let small = (0..).filter(|seed| random_scenario(*seed).nodes <= MAX_FIXED_NODES);
    let seeds: Vec<u64> = small.take(FIXED * seed_factor() as usize).collect();
    let counts = sweep(&seeds, |seed| check(&random_scenario(seed)));
    for name in ["calls", "streams", "writes", "messages", "gaps", "failed calls", "restarts"] {
        assert!(counts.get(name) > 0, "no {name}: {counts:?}");
    }
}

#[test]
fn all_checks_hold_for_seeds_that_once_failed() {
    sweep(REGRESSION_SEEDS, |seed| check(&random_scenario(seed)));
}

#[test]
fn all_checks_hold_for_the_named_scenarios() {
    let scenarios = SCENARIOS.iter().map(|(name, _)| named_scenario(name).unwrap());
    for scenario in scenarios.filter(|scenario| scenario.nodes <= MAX_FIXED_NODES) {
        check(&scenario);
    }
}

#[test]
fn a_scenario_has_one_history() {
    let scenario = named_scenario("clock-set-back").unwrap();
    assert!(run(&scenario) == run(&scenario), "the same seed took another course");
}

fn check(scenario: &Scenario) -> Counts {
    let history = run(scenario);
    let violations = violations(&history);
    let Scenario { name, seed, .. } = scenario;
    let name = if **name == *"random" { "" } else { name };
    assert!(
        violations.is_empty(),
        "{violations:#?}\nto find the steps that cause it: \
         cargo run -p rumormill-simulator --bin services -- {name} --seed {seed} --shrink"
    );
    history.counts()
}
