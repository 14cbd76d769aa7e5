//! The ways in which the tasks of shards wait.

use std::{future::pending, time::Duration};

use rumormill_endpoint::{Jitter, Retry};
use tokio::{
    sync::Semaphore,
    time::{Instant, sleep_until},
};

/// An event that happens once. Unlike a `watch` channel, it wakes tasks in order, so a seed repeats a simulation.
pub(crate) struct Latch(Semaphore);

impl Latch {
    pub(crate) const fn new() -> Self {
        Self(Semaphore::const_new(0))
    }

    pub(crate) fn set(&self) {
        self.0.close();
    }

    pub(crate) fn is_set(&self) -> bool {
        self.0.is_closed()
    }

    pub(crate) async fn wait(&self) {
        drop(self.0.acquire().await);
    }
}

/// Returns delays that double without a last attempt. They have no jitter, so a seed repeats a simulation.
pub(crate) const fn doubling(base: Duration, cap: Duration) -> Retry {
    Retry { attempts: u32::MAX, base, cap, jitter: Jitter::None }
}

/// Returns when the next attempt is due after so many failures.
pub(crate) fn retry_at(retry: Retry, failures: u32) -> Instant {
    Instant::now() + retry.wait(failures, &mut rand::rng())
}

pub(crate) async fn sleep_until_some(at: Option<Instant>) {
    match at {
        Some(at) => sleep_until(at).await,
        None => pending().await,
    }
}

/// How long a member waits for what a fault of 3 s may have held up: another member's tag, or late calls.
pub(crate) const LATE_TIMEOUT: Duration = Duration::from_secs(4);
