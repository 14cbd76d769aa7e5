//! What a dial is for, which decides how long its handshake goes on.

use tokio::time::Instant;

use crate::link::Link;

/// What a dial is for.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Goal<'a> {
    AnyRoute,
    /// The ack of this conn has been overdue since that time, and may still come.
    Replacement {
        of: &'a Link,
        since: Instant,
    },
    /// Another conn carries the messages, so the dial is given up at this time.
    BetterRoute {
        until: Instant,
    },
}

impl Goal<'_> {
    /// Whether no new conn is needed any more.
    pub(crate) fn is_obsolete(self) -> bool {
        let Self::Replacement { of: link, since } = self else { return false };
        !link.lanes().is_empty() && link.lock().sent_frames.last_ack() >= Some(since)
    }

    pub(crate) fn deadline(self) -> Option<Instant> {
        match self {
            Self::AnyRoute | Self::Replacement { .. } => None,
            Self::BetterRoute { until } => Some(until),
        }
    }
}
