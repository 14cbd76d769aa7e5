//! Decides when a message of a queue is given up.
//!
//! `max_deliveries` counts how often programs have taken a message, not how often it was sent. A
//! consumer that crashes cannot report what it had taken, or which message was the cause. So a
//! message that was involved in several crashes is *isolated*: a consumer gets it alone. Then the
//! cause is given up, and the others are not.

/// The failed deliveries of a message.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Attempts {
    /// How often a program may have taken it. Consumers see this number.
    pub(super) possible: u8,
    /// How many of these count towards `max_deliveries`.
    counted: u8,
    pub(super) crashes: u8,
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
    /// Whether the consumer is gone, and the message may be the cause.
    pub(super) is_crash: bool,
}

/// Whether the program of a consumer had taken a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Taken {
    /// The consumer has said so, or had the message alone.
    Yes,
    /// It was the next one for the program. This counts, but not as the last attempt.
    Probably,
    /// It was behind another one. This does not count.
    Possibly,
}

impl Failure {
    /// A nack, or the timeout of a message that a program has taken.
    pub(super) const OF_PROGRAM: Self = Self { taken: Taken::Yes, is_crash: false };
}

impl Attempts {
    /// Notes a failure. Returns whether the message is delivered again.
    pub(super) fn on_failure(&mut self, failure: Failure, max_deliveries: u8) -> bool {
        let Failure { taken, is_crash } = failure;
        let max_retries = max_deliveries.saturating_sub(1);
        if taken == Taken::Yes && self.counted >= max_retries {
            return false;
        }
        self.possible = self.possible.saturating_add(1);
        self.counted = self.counted.saturating_add((taken != Taken::Possibly).into());
        self.crashes = self.crashes.saturating_add(is_crash.into());
        let is_in_doubt = self.crashes > 0 || taken == Taken::Probably;
        self.is_last = self.counted >= max_retries;
        self.needs_isolation |= self.crashes > MAX_SHARED_CRASHES || (is_in_doubt && self.is_last);
        true
    }
}

/// After more crashes, a message is isolated. Most single crashes have other causes, and isolation
/// is slow.
const MAX_SHARED_CRASHES: u8 = 1;
