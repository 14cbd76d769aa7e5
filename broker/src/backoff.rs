//! The delays before a queue delivers a message again.

use std::{
    hash::{DefaultHasher, Hash, Hasher},
    sync::Arc,
    time::Duration,
};

/// The delays before the redeliveries of a queue's message.
///
/// The default is 0, 2, 15 and 50 s. Jitter makes each delay up to half longer. The last delay is also the
/// time between two tries of a [parked job](crate::ParkedJob).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Backoff {
    delays: Arc<[Duration]>,
}

impl Backoff {
    /// Returns the back-off with these delays before the first redelivery, the second, and so on. The
    /// last delay repeats. One of more than a day counts as a day.
    pub fn new(delays: impl IntoIterator<Item = Duration>) -> Self {
        Self { delays: delays.into_iter().map(|delay| delay.min(MAX_DELAY)).collect() }
    }

    /// Returns the back-off without delays. With it, a parked job is tried each second.
    pub fn off() -> Self {
        Self { delays: Arc::default() }
    }

    /// Returns the delays, without jitter.
    pub fn delays(&self) -> &[Duration] {
        &self.delays
    }

    pub(crate) fn is_off(&self) -> bool {
        self.delays.iter().all(Duration::is_zero)
    }

    /// Returns the delay after so many failed deliveries, without jitter.
    pub(crate) fn delay(&self, failures: u16) -> Duration {
        self.delays.iter().take(failures.into()).next_back().copied().unwrap_or_default()
    }
}

impl Default for Backoff {
    fn default() -> Self {
        Self::new([0, 2, 15, 50].map(Duration::from_secs))
    }
}

/// Adds the jitter of a message to its delay. A hash spreads messages as well as a random number does,
/// and a seed still repeats a simulation.
pub(crate) fn with_jitter(delay: Duration, message: impl Hash) -> Duration {
    let mut hasher = DefaultHasher::new();
    message.hash(&mut hasher);
    delay + (delay / 2).mul_f64(hasher.finish() as f64 / u64::MAX as f64)
}

const MAX_DELAY: Duration = Duration::from_secs(24 * 3600);
