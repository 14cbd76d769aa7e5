//! How many seeds, sizes and rows of a table a slow test runs.
//!
//! A plain `cargo test` runs a few. With `SEED_FACTOR`, which `.ci/run full` sets, a test runs all of them.

use std::env;

/// Whether the tests run all their cases.
pub fn is_full_run() -> bool {
    env::var_os("SEED_FACTOR").is_some()
}

/// Returns `full` in a [full run](is_full_run), and otherwise `quick`.
pub fn quick_or_full<T>(quick: T, full: T) -> T {
    if is_full_run() { full } else { quick }
}

/// Returns the rows of a table: the `quick` ones, and in a [full run](is_full_run) also the `further` ones.
pub fn rows<T>(quick: impl IntoIterator<Item = T>, further: impl IntoIterator<Item = T>) -> Vec<T> {
    quick.into_iter().chain(further.into_iter().filter(|_| is_full_run())).collect()
}
