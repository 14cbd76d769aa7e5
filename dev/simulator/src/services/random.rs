//! Random sizes, times and bytes.

use std::{sync::LazyLock, time::Duration};

use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::time::{Instant, sleep_until};

/// Returns a number from `low` to `high`, where each doubling is about as likely. `low` is not 0.
pub(super) fn scaled(rng: &mut StdRng, low: u64, high: u64) -> u64 {
    let low = low << rng.random_range(0..=(high / low).ilog2());
    rng.random_range(low..=high.min(2 * low))
}

/// Returns a time from `low` to `high` milliseconds, as [`scaled`] does.
pub(super) fn millis(rng: &mut StdRng, low: u64, high: u64) -> Duration {
    Duration::from_millis(scaled(rng, low, high))
}

/// Returns a generator for another task, whose numbers do not depend on when that runs.
pub(super) fn fork(rng: &mut StdRng) -> StdRng {
    StdRng::seed_from_u64(rng.random())
}

pub(super) async fn pause(duration: Duration) {
    sleep_until(Instant::now() + duration).await;
}

/// Returns up to 1 MiB of bytes that depend on a number, so that their receiver can compare them.
pub(super) fn pattern(number: u64, len: usize) -> &'static [u8] {
    static POOL: LazyLock<Vec<u8>> = LazyLock::new(|| {
        let mut pool = vec![0; 3 * MAX_PATTERN];
        blake3::Hasher::new().finalize_xof().fill(&mut pool);
        pool
    });
    let offset = number.wrapping_mul(104_729) % (2 * MAX_PATTERN as u64);
    &POOL[offset as usize..][..len.min(MAX_PATTERN)]
}

const MAX_PATTERN: usize = 1 << 20;
