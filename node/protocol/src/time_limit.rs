//! How long a call, a query or the opening of a stream may take.

use std::time::Duration;

use tokio::time::Instant;

/// A timeout, and the deadline of the call on whose behalf this one is made. The earlier one counts.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct TimeLimit {
    pub(crate) timeout: Option<Duration>,
    pub(crate) inherited: Option<Instant>,
}

impl TimeLimit {
    /// Returns the deadline of work that begins now.
    pub(crate) fn deadline(self) -> Instant {
        let default = if self.inherited.is_some() { MAX_TIMEOUT } else { DEFAULT_TIMEOUT };
        let own = Instant::now() + self.timeout.unwrap_or(default).min(MAX_TIMEOUT);
        self.inherited.map_or(own, |inherited| inherited.min(own))
    }
}

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);
pub(crate) const MAX_TIMEOUT: Duration = Duration::from_secs(24 * 3600);
