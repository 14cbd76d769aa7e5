//! Whole nodes in virtual time: all checks hold for every run, and each check detects a violation.
//!
//! `SEED=n` runs the scenario of one seed, `SEEDS=n` those of `n` seeds, from `FIRST_SEED` or 0.

mod coverage;
mod named_scenarios;
mod random_seeds;
mod violations_detected;
