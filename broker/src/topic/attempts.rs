//! Decides when a message of a queue is delivered again, and when it is given up.
//!
//! `max_deliveries` counts how often programs have taken a message, not how often it was sent. A
//! consumer that crashes leaves two questions open:
//!
//! - What had its program taken? A message for which that stays unknown is no longer prefetched, so
//!   that the next crash shows it.
//! - Which message was the cause? Each is *isolated* for its last attempt: a consumer gets it alone.
//!   Then the cause is given up, and the others are not.

use std::time::Duration;

use crate::Backoff;

/// The failed deliveries of a message.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Attempts {
    /// How often a program may have taken it. Consumers see this number.
    pub(super) possible: u8,
    /// How many of these count towards `max_deliveries`.
    counted: u8,
    /// How many of those were counted for a consumer that was gone before it could report them.
    guessed: u8,
    /// Whether a program is known to have taken it.
    pub(super) was_taken: bool,
    /// Whether a consumer has crashed while it held the message.
    pub(super) was_in_crash: bool,
    /// The crashes of which it is not known whether the program had taken the message.
    unclear_crashes: u8,
    pub(super) needs_isolation: bool,
    /// Whether the next failure may give it up.
    pub(super) is_last: bool,
    /// Whether a consumer may still ack an earlier delivery.
    pub(super) has_timed_out: bool,
}

/// A delivery that has ended without an ack.
#[derive(Clone, Copy, Debug)]
pub(super) struct Failure {
    pub(super) taken: Taken,
    pub(super) cause: Cause,
}

/// Why a delivery has ended without an ack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Cause {
    /// The conn of the consumer has ended without notice.
    Crash,
    /// The consumer has unsubscribed or closed.
    Leave,
    Nack,
    Timeout,
}

/// Whether the program of a consumer had taken a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Taken {
    /// The consumer has said so.
    Yes,
    /// It had the message alone, which counts the same.
    Alone,
    /// It was the next one for the program. This counts, but not as the last attempt.
    Probably,
    /// It was behind another one. This does not count.
    Possibly,
    /// It was behind another one, and the program had not asked for it. This does not count either.
    Unlikely,
}

impl Attempts {
    /// Notes a failure. Returns whether the message is delivered again.
    pub(super) fn on_failure(&mut self, failure: Failure, max_deliveries: u8) -> bool {
        let Failure { taken, cause } = failure;
        let max_retries = max_deliveries.saturating_sub(1);
        if cause == Cause::Nack {
            // A program has survived the message, so those consumers had other reasons to go.
            self.counted -= std::mem::take(&mut self.guessed);
        }
        let is_certain = matches!(taken, Taken::Yes | Taken::Alone);
        if is_certain && self.counted >= max_retries {
            return false;
        }
        let is_counted = is_certain || taken == Taken::Probably;
        let is_gone = matches!(cause, Cause::Crash | Cause::Leave);
        self.possible = self.possible.saturating_add(1);
        self.counted = self.counted.saturating_add(is_counted.into());
        if is_counted && is_gone && taken != Taken::Yes {
            self.guessed = self.guessed.saturating_add(1);
        }
        self.is_last = self.counted >= max_retries;
        self.was_taken |= is_certain;
        self.was_in_crash |= cause == Cause::Crash;
        self.has_timed_out |= cause == Cause::Timeout;
        if cause == Cause::Crash && matches!(taken, Taken::Probably | Taken::Possibly) {
            self.unclear_crashes = self.unclear_crashes.saturating_add(1);
        }
        // A task that panics drops its subscription, so a message may also be the cause of a leave.
        let is_in_doubt = is_gone || taken == Taken::Probably;
        self.needs_isolation =
            self.is_last && (self.needs_isolation || (is_counted && is_in_doubt));
        true
    }

    /// Returns how long the message waits after the failure that was noted last, without jitter.
    pub(super) fn delay(&self, failure: Failure, backoff: &Backoff) -> Duration {
        let waits = match (failure.taken, failure.cause) {
            // The message may have done nothing wrong. But the same deployment, or the same message of
            // another queue, must not cut its last attempt short.
            (Taken::Yes | Taken::Alone, Cause::Leave) | (Taken::Probably, Cause::Crash) => {
                self.is_last
            }
            (Taken::Yes | Taken::Alone, _) => true,
            _ => false,
        };
        if waits { backoff.delay(self.counted) } else { Duration::ZERO }
    }

    /// Returns whether its last attempt is repeated if a message of another queue may have ended it.
    pub(super) fn may_be_excused(&self) -> bool {
        self.guessed < MAX_GUESSES
    }

    /// Returns whether the message may be sent to a program that does not wait for it.
    pub(super) fn allows_prefetch(&self) -> bool {
        !self.needs_isolation && self.unclear_crashes <= MAX_UNCLEAR_CRASHES
    }
}

/// After more such crashes, a message is not prefetched. Most single crashes have other causes.
const MAX_UNCLEAR_CRASHES: u8 = 1;
/// After so many, no crash is excused. Two messages that both crash workers could keep meeting.
const MAX_GUESSES: u8 = 16;
