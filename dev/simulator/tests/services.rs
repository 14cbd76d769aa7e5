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
use rumormill_testkit::{is_full_run, quick_or_full, rows};

/// The number of fixed seeds. `SEED_FACTOR` raises it.
const FIXED: usize = 3;
/// Larger clusters take too long for each run of the tests.
const MAX_FIXED_NODES: u16 = 4;

#[test]
fn all_checks_hold_for_random_seeds() {
    if let Some(requested) = requested_seeds() {
        sweep(&requested, |seed| check(&random_scenario(seed)));
        return;
    }
    let small = (0..).filter(|seed| random_scenario(*seed).nodes <= MAX_FIXED_NODES);
    let seeds: Vec<u64> = small.take(quick_or_full(1, FIXED) * seed_factor() as usize).collect();
    let counts = sweep(&seeds, |seed| check(&random_scenario(seed)));
    for name in
        rows(["calls", "streams", "writes", "messages"], ["gaps", "failed calls", "restarts"])
    {
        assert!(counts.get(name) > 0, "no {name}: {counts:?}");
    }
}

#[test]
fn all_checks_hold_for_the_named_scenarios() {
    // The tests of the checks run `full-uplink`, and those of the store have drained joiners.
    let is_further = |name| ["drained-joiners", "full-uplink"].contains(&name);
    let chosen = SCENARIOS.iter().filter(|(name, _)| is_full_run() || !is_further(*name));
    let scenarios = chosen.map(|(name, _)| named_scenario(name).unwrap());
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
         cargo run -p rumormill-simulator --features programs --bin services -- {name} --seed {seed} --shrink"
    );
    history.counts()
}
