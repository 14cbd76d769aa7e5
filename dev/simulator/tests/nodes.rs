//! Whole nodes in virtual time: all checks hold for every run, and each check detects a violation.

mod named_scenarios;
mod random_seeds;
mod violations_detected;
