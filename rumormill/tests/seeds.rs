//! The seeds of simulated clusters. `SEED=7` adds 7 to each, since no test may depend on its seed.
#![cfg(feature = "testing")]

use std::env;

/// Returns the seed that a test names, shifted by `SEED`.
pub(crate) fn shifted(seed: u64) -> u64 {
    let Ok(shift) = env::var("SEED") else { return seed };
    eprintln!("SEED={shift} repeats this");
    seed.wrapping_add(shift.parse().expect("SEED is a number"))
}
