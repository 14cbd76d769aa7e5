//! Tests of whole endpoints under random faults, in virtual time.
//!
//! Each seed gives its own simulation. Nodes send messages and requests, remove peers, stop, crash
//! and restart, while links are partitioned and lose, duplicate, reorder and cut messages.
//! `checker` has the invariants. `SEED=n` replays one simulation and prints its log.

mod checker;
mod node;
mod runner;

use checker::Coverage;
use rumormill_testkit::{is_full_run, quick_or_full};
use runner::{SeedResult, simulate};

use crate::seeds;

/// The number of seeds. Every fifth of them is run twice, to check that runs are repeatable.
const SEEDS: u64 = 200;
const REPEAT_EVERY: u64 = 5;

#[test]
fn endpoint_invariants_hold_under_random_faults() {
    if let Some(seed) = seeds::requested() {
        check(seed);
        return;
    }
    let mut coverage = Coverage::default();
    seeds::sweep(quick_or_full(20, SEEDS), check).iter().for_each(|covered| coverage.add(covered));
    // A few seeds do not reach every rare event.
    if is_full_run() {
        coverage.check();
    }
}

fn check(seed: u64) -> Coverage {
    let first = run(seed);
    if seed.is_multiple_of(REPEAT_EVERY) {
        let second = run(seed);
        let differs = first.log.iter().zip(&second.log).position(|(a, b)| a != b);
        let difference =
            differs.map(|difference| (difference, &first.log[difference], &second.log[difference]));
        assert_eq!(difference, None, "the same seed took another course");
        assert_eq!(first.log.len(), second.log.len(), "the same seed took another course");
    }
    first.coverage
}

fn run(seed: u64) -> SeedResult {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .expect("a runtime");
    runtime.block_on(simulate(seed))
}
