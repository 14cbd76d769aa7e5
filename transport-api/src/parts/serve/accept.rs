//! Accepts conns, and retries and reports failed attempts.

use std::time::Duration;

use rumormill_primitives::{EventLimiter, backoff_delay};
use tokio::time::Instant;

use super::{MAX_REPORTS, warn_if_descriptors_are_exhausted};
use crate::{Conn, Error, Listener, Result, with_causes};

/// Accepts a conn as [`Listener::accept`] does, and retries failed attempts with `backoff`.
///
/// The first failure is logged as a warning, with the reason. Later ones are counted, and logged once
/// a minute. If the process has no free file descriptor, see [`warn_if_descriptors_are_exhausted`].
///
/// # Errors
/// Only [`Error::Finished`].
///
/// # Cancel safety
/// Dropping the future loses no conn, and `backoff` keeps the time of the next attempt.
pub async fn accept_next<L: Listener>(
    listener: &mut L,
    backoff: &mut Backoff,
) -> Result<Conn<L::Reader, L::Writer>> {
    loop {
        backoff.wait().await;
        match listener.accept().await {
            Ok(conn) => {
                backoff.succeeded();
                return Ok(conn);
            }
            Err(Error::Finished) => return Err(Error::Finished),
            Err(error) => backoff.report(&error),
        }
    }
}

/// The back-off after failed attempts to accept: 10 ms, then twice as long each time, at most 1 s,
/// until an attempt succeeds. It keeps a process without free file descriptors from spinning.
#[derive(Debug)]
pub struct Backoff {
    until: Option<Instant>,
    consecutive: u32,
    failures: u64,
    reports: EventLimiter,
}

impl Backoff {
    /// Returns how many attempts have failed so far.
    pub fn failures(&self) -> u64 {
        self.failures
    }

    /// Waits until the next attempt is due. For sockets that are no [`Listener`], as are
    /// [`report`](Self::report) and [`succeeded`](Self::succeeded). Cancel-safe.
    pub async fn wait(&self) {
        if let Some(until) = self.until {
            tokio::time::sleep_until(until).await;
        }
    }

    /// Notes that an attempt has failed, and logs it unless many have.
    pub fn report(&mut self, error: &Error) {
        let now = Instant::now();
        if !warn_if_descriptors_are_exhausted(error)
            && let Some(unreported) = self.reports.admit(now)
        {
            let error = with_causes(error);
            let unreported = (unreported > 0).then_some(unreported);
            tracing::warn!(%error, unreported, "no conn can be accepted; trying again");
        }
        self.failed(now);
    }

    fn failed(&mut self, now: Instant) {
        let delay = backoff_delay(MIN_BACKOFF, MAX_BACKOFF, self.consecutive);
        self.until = Some(now + delay);
        self.consecutive = self.consecutive.saturating_add(1);
        self.failures += 1;
    }

    /// Notes that an attempt has succeeded.
    pub fn succeeded(&mut self) {
        (self.until, self.consecutive) = (None, 0);
    }
}

impl Default for Backoff {
    fn default() -> Self {
        Self { until: None, consecutive: 0, failures: 0, reports: EventLimiter::new(MAX_REPORTS) }
    }
}

const MIN_BACKOFF: Duration = Duration::from_millis(10);
const MAX_BACKOFF: Duration = Duration::from_secs(1);
