//! Decides when a message of a queue is delivered again, and when it is given up.
//!
//! `max_deliveries` counts how often programs have taken a message, not how often it was sent. A
//! consumer that crashes leaves two questions open:
//!
//! - What had its program taken? A message for which that stays unknown is no longer prefetched, so
//!   that the next crash shows it.
//! - Which message was the cause? Each is *isolated* for its last attempt: a consumer gets it alone.
//!   Then the cause is given up, and the others are not.
//!
//! A few failures are *waived*: they do not count, since the message is unlikely to be their cause.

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
    /// Whether its current delivery tests the consumer.
    pub(super) is_trial: bool,
    /// How many failures were waived because of their consumers.
    waived: u8,
    /// Whether it stays isolated even if other suspects are acked.
    stays_isolated: bool,
    /// Whether another message, or the end of a consumer, may have cost it a delivery.
    has_shared_failure: bool,
}

/// Which failures of a consumer are waived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Leniency {
    None,
    /// Those of trials, and of last attempts that have lost their consumer without being isolated.
    Unclear,
    /// The consumer is broken, and another one is not.
    All,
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

impl Taken {
    pub(super) fn is_counted(self) -> bool {
        matches!(self, Self::Yes | Self::Alone | Self::Probably)
    }
}

impl Attempts {
    /// Notes a failure. Returns whether the message is delivered again.
    pub(super) fn on_failure(
        &mut self,
        failure: Failure,
        leniency: Leniency,
        max_deliveries: u8,
    ) -> bool {
        let Failure { taken, cause } = failure;
        let max_retries = max_deliveries.saturating_sub(1);
        if cause == Cause::Nack {
            // A program has survived the message, so those consumers had other reasons to go.
            self.counted -= std::mem::take(&mut self.guessed);
        }
        let is_certain = matches!(taken, Taken::Yes | Taken::Alone);
        let is_gone = matches!(cause, Cause::Crash | Cause::Leave);
        let is_counted = taken.is_counted() && !self.waive(leniency);
        if is_certain && is_counted && self.counted >= max_retries {
            let may_have_other_cause = is_gone && taken == Taken::Yes && !self.needs_isolation;
            if leniency == Leniency::None || !may_have_other_cause {
                return false;
            }
            self.stays_isolated = true;
        }
        self.possible = self.possible.saturating_add(1);
        self.counted = self.counted.saturating_add(is_counted.into());
        if is_counted && is_gone && taken != Taken::Yes {
            self.guessed = self.guessed.saturating_add(1);
        }
        self.is_last = self.counted >= max_retries;
        self.has_shared_failure |= is_counted && is_gone;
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

    /// Waives a failure if it is likely to be the fault of the consumer. Returns whether it did.
    fn waive(&mut self, leniency: Leniency) -> bool {
        let applies = leniency == Leniency::All || (leniency == Leniency::Unclear && self.is_trial);
        let is_waived = applies && self.may_be_waived();
        self.waived += u8::from(is_waived);
        self.is_trial = false;
        is_waived
    }

    pub(super) fn may_be_waived(&self) -> bool {
        self.waived < MAX_WAIVED
    }

    /// Returns whether the message waits for the consumers with the best health.
    pub(super) fn is_reserved(&self) -> bool {
        self.is_last || self.waived > 0
    }

    pub(super) fn may_end_isolation(&self) -> bool {
        !self.allows_prefetch() && !self.stays_isolated
    }

    /// Lets a suspect run beside other messages again, once.
    pub(super) fn end_isolation(&mut self) {
        if self.may_end_isolation() {
            self.stays_isolated = true;
            self.needs_isolation = false;
            self.unclear_crashes = self.unclear_crashes.min(MAX_UNCLEAR_CRASHES);
        }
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
            // A worker that does not pull may have left because it had failed.
            (Taken::Probably, Cause::Leave) => self.is_last,
            _ => false,
        };
        if !waits {
            Duration::ZERO
        } else if self.is_last && self.has_shared_failure {
            // An outage may have begun only now, so this delay alone has to outlast it.
            let sum: Duration = (1..=self.counted).map(|failures| backoff.delay(failures)).sum();
            sum.min(MAX_OUTAGE).max(backoff.delay(self.counted))
        } else {
            backoff.delay(self.counted)
        }
    }

    /// Returns how many of `count` messages that have failed together stay together. Nacked ones are
    /// split in steps: that singles out a bad one, and leaves batches after a short outage.
    pub(super) fn split(&mut self, count: u32, max_deliveries: u8) -> u32 {
        let len = count.isqrt();
        let is_late = max_deliveries.saturating_sub(self.counted) <= MIN_SINGLE_DELIVERIES;
        if len == 1 || is_late || self.is_reserved() || self.was_in_crash || self.has_timed_out {
            return 1;
        }
        self.has_shared_failure = true;
        len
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
/// Further failures count, so that a bad message is given up whatever its consumers do.
const MAX_WAIVED: u8 = 2;
/// For so many of its last deliveries, a delayed message is in no batch.
const MIN_SINGLE_DELIVERIES: u8 = 2;
/// The last delay is not extended beyond this time.
const MAX_OUTAGE: Duration = Duration::from_secs(60);
