//! A few random scenarios. The test target `sweeps` runs many.
//!
//! `SEED=n` runs the scenarios of one seed, `SEEDS=n` those of `n` seeds, from `FIRST_SEED` or 0.

use rumormill_simulator::{
    nodes::{random_clock_scenario, random_scenario, run, summary, violations},
    requested_seeds, sweep,
};
use rumormill_testkit::quick_or_full;

#[test]
fn all_checks_hold_for_random_seeds() {
    let seeds = requested_seeds().unwrap_or_else(|| (0..quick_or_full(1, 3)).collect());
    for scenario in [random_scenario, random_clock_scenario] {
        sweep(&seeds, |seed| {
            let report = run(&scenario(seed));
            assert_eq!(violations(&report), [], "{}", summary(&report));
            report.tally
        });
    }
}
