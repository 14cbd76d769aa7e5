//! Random scenarios: the same seeds in each run.

use rumormill_simulator::{
    Counts,
    nodes::{Scenario, random_clock_scenario, random_scenario, run, summary, violations},
    requested_seeds, seed_factor, sweep,
};

use crate::coverage;

/// The number of fixed seeds, from 0. `SEED_FACTOR` raises it, and the next one.
const FIXED: u64 = 60;
/// The number of fixed seeds with clocks that are set and keys that are copied.
const FIXED_CLOCKS: u64 = 8;
/// Seeds that have failed, each for a reason of its own.
const REGRESSIONS: [u64; 13] = [
    // Two members take the name of a third one, which is told of only one of them.
    2_774_325_476,
    // Rumors that are requested together do not fit in a datagram.
    1_100_000_973,
    // A member that had failed before others joined leaves, and those do not list it.
    1_100_001_730,
    1_100_001_968,
    // The last of four nodes probes so slowly that it detects the crash of the third one late.
    1_100_003_450,
    // Of two processes with one key, no other node knows the one that takes a name.
    2_000_001_080,
    // The other nodes know only two processes with one key, and each of the two is the first of a
    // cluster.
    3_000_000_238,
    // The first node that others join by crashes before it knows the rest, which never learn of
    // them.
    3_000_006_394,
    // The only member that a node knows restarts at another address, and joins others first.
    3_000_014_598,
    // A node learns of a member only after that member has crashed.
    3_000_014_953,
    // Of the members that some nodes know, only one is left, and it has joined by others.
    3_000_015_418,
    // All nodes that a node could join by restart before it has joined.
    3_000_016_499,
    // Only a node that has crashed knew the first node, which has no other node to join by.
    3_000_040_658,
];
/// One of so many seeds is run twice.
const REPEATED_EVERY: u64 = 20;

#[test]
fn all_checks_hold_for_every_seed() {
    let seeds: Vec<u64> = (0..FIXED * seed_factor()).chain(REGRESSIONS).collect();
    let count = seeds.len() as u64;
    let counts = run_all(random_scenario, seeds);
    counts.into_iter().for_each(|counts| coverage::check(&counts, count));
}

#[test]
fn all_checks_hold_for_every_seed_while_clocks_are_set() {
    let counts = run_all(random_clock_scenario, (0..FIXED_CLOCKS * seed_factor()).collect());
    let is_set = |counts: Counts| FIXED_CLOCKS <= counts.get("clocks set");
    assert!(counts.is_none_or(is_set), "clocks are set in each scenario");
}

/// Runs the scenarios of these seeds, and returns what happened in them; or runs those that the
/// environment names, with a summary of each.
fn run_all(scenario: fn(u64) -> Scenario, seeds: Vec<u64>) -> Option<Counts> {
    let Some(requested) = requested_seeds() else {
        return Some(sweep(&seeds, |seed| check(&scenario(seed))));
    };
    sweep(&requested, |seed| {
        eprintln!("{}", summary(&run(&scenario(seed))));
        check(&scenario(seed))
    });
    None
}

fn replay(Scenario { name, seed, .. }: &Scenario) -> String {
    format!("to replay it: cargo run -p rumormill-simulator --bin simulate -- {name} --seed {seed}")
}

fn check(scenario: &Scenario) -> Counts {
    let report = run(scenario);
    let violations = violations(&report);
    assert!(violations.is_empty(), "{scenario:#?}\n{violations:#?}\n{}", replay(scenario));
    if scenario.seed.is_multiple_of(REPEATED_EVERY) {
        let repeated = run(scenario);
        let differs = report.log.iter().zip(&repeated.log).find(|(one, other)| one != other);
        assert_eq!(differs, None, "the same seed took another course");
        assert_eq!(report, repeated, "the same seed took another course");
    }
    coverage::count(&report)
}
