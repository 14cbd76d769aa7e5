//! Runs many seeds, on all cores.

use std::{
    env,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    thread,
};

use rumormill_primitives::sync::Mutex;

use crate::Counts;

/// Runs each seed, and returns how often things happened in all of them.
///
/// # Panics
/// If a run panics. The message has its seed.
pub fn sweep(seeds: &[u64], run: impl Fn(u64) -> Counts + Sync) -> Counts {
    let (next, counts) = (AtomicUsize::new(0), Mutex::new(Counts::default()));
    let work = || {
        while let Some(seed) = seeds.get(next.fetch_add(1, Relaxed)) {
            match catch_unwind(AssertUnwindSafe(|| run(*seed))) {
                Ok(count) => *counts.lock() += count,
                Err(_) => panic!("SEED={seed} repeats this"),
            }
        }
    };
    thread::scope(|scope| {
        let workers = thread::available_parallelism().map_or(1, usize::from);
        (0..workers).for_each(|_| _ = scope.spawn(work));
    });
    counts.into_inner()
}

/// Returns the seeds that the environment names: `SEED=7` is one, `SEEDS=500` are 500 in a row,
/// from `FIRST_SEED` or else from 0.
///
/// # Panics
/// If a variable is no number.
#[must_use]
pub fn requested_seeds() -> Option<Vec<u64>> {
    let one = number("SEED").map(|seed| vec![seed]);
    let first = number("FIRST_SEED").unwrap_or(0);
    one.or_else(|| Some((first..first.saturating_add(number("SEEDS")?)).collect()))
}

/// Returns how many times the usual number of seeds a test runs: 5 with `SEED_FACTOR=5`, or else 1.
///
/// # Panics
/// If the variable is no number.
#[must_use]
pub fn seed_factor() -> u64 {
    number("SEED_FACTOR").unwrap_or(1)
}

fn number(name: &str) -> Option<u64> {
    let text = env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name} is a number, not {text:?}")))
}
