//! Random cases, each from a seed that a failure names.

use std::{
    env,
    panic::{AssertUnwindSafe, catch_unwind},
};

use bytes::Bytes;
use rand::{Rng, RngExt, SeedableRng, rngs::StdRng};
use rumormill_testkit::quick_or_full;

/// The number of cases of a test.
const CASES: u64 = 1000;

/// Calls `check` with a generator for each seed. In the environment, `SEED=7` repeats one case, and
/// `SEED_FACTOR=5` runs five times as many.
pub(crate) fn for_each_seed(check: impl Fn(&mut StdRng)) {
    let number = |name: &str| {
        let text = env::var(name).ok()?;
        Some(text.parse::<u64>().unwrap_or_else(|_| panic!("{name} is a number, not {text:?}")))
    };
    let seeds = match number("SEED") {
        Some(seed) => seed..=seed,
        None => 1..=quick_or_full(200, CASES) * number("SEED_FACTOR").unwrap_or(1),
    };
    for seed in seeds {
        let case = AssertUnwindSafe(|| check(&mut StdRng::seed_from_u64(seed)));
        assert!(catch_unwind(case).is_ok(), "SEED={seed} repeats this");
    }
}

/// Returns random bytes.
pub(crate) fn array<const N: usize>(rng: &mut StdRng) -> [u8; N] {
    let mut bytes = [0; N];
    rng.fill_bytes(&mut bytes);
    bytes
}

/// Returns up to `max` random bytes, mostly few.
pub(crate) fn bytes(rng: &mut StdRng, max: usize) -> Bytes {
    let max = if rng.random_bool(0.9) { max.min(20) } else { max };
    let mut bytes = vec![0; rng.random_range(0..=max)];
    rng.fill_bytes(&mut bytes);
    bytes.into()
}

/// Returns a text of up to `max` bytes, with characters that are encoded, escaped or forbidden
/// somewhere.
pub(crate) fn text(rng: &mut StdRng, max: usize) -> String {
    const UNUSUAL: &str = " %?&=/:[]#+.\"'<\\éß水🙂\u{a0}\u{2028}\u{feff}";
    let mut text = String::new();
    for _ in 0..rng.random_range(0..=max) {
        let unusual = UNUSUAL.chars().nth(rng.random_range(0..60));
        text.push(unusual.unwrap_or_else(|| rng.random_range('0'..='z')));
    }
    while max < text.len() {
        text.pop();
    }
    text
}

/// Returns one of `all`.
pub(crate) fn one_of<T: Clone>(rng: &mut StdRng, all: &[T]) -> T {
    all[rng.random_range(0..all.len())].clone()
}

/// Returns a number, often one at which the number of digits or of bytes changes.
pub(crate) fn number(rng: &mut StdRng) -> u64 {
    let power = 1_u64 << rng.random_range(0..64);
    match rng.random_range(0..4) {
        0 => power,
        1 => power - 1,
        2 => rng.random::<u64>() & (power - 1),
        _ => u64::MAX - (rng.random::<u64>() & (power - 1)),
    }
}
