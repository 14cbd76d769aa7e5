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
//! A few failures do not count, since the message is unlikely to be their cause. Whatever the reasons,
//! it runs at most [`MAX_EXTRA_RUNS`] times more than `max_deliveries`.

use std::time::Duration;

use super::consumer::Flow;
use crate::Backoff;

/// The failed deliveries of a message.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Attempts {
    pub(super) stage: Stage,
    /// How often a consumer had it and did not ack it. Consumers see this number.
    pub(super) possible: u8,
    /// How many of these count towards `max_deliveries`.
    counted: u16,
    /// How many others a program may have run.
    waived: u16,
    /// How many were counted for a consumer that is gone, and could not report what it took.
    guessed: u16,
    /// The crashes of which it is not known whether the program had taken the message.
    unclear_crashes: u8,
    /// Whether a program is known to have taken it.
    pub(super) was_taken: bool,
    /// Whether a consumer may still ack an earlier delivery.
    pub(super) has_timed_out: bool,
    /// Whether another message, or the end of a consumer, may have cost it a delivery.
    has_shared_failure: bool,
}

/// How a message is delivered next. Each stage keeps the restrictions of those before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    /// Any consumer may get it.
    #[default]
    Open,
    /// It was in a crash, so a consumer has to ask for it.
    Requested,
    /// A broken consumer has failed it, so it waits for those with the best health.
    Reserved,
    /// The next failure gives it up, so it is in no batch.
    Last,
    /// It may have ended a consumer, so it is isolated until other suspects are acked.
    Suspect,
    /// Its last attempt has lost its consumer, and is repeated in isolation.
    Repeated,
}

/// A delivery that has ended without an ack.
#[derive(Clone, Copy, Debug)]
pub(super) struct Failure {
    pub(super) taken: Taken,
    pub(super) cause: Cause,
}

/// The likely cause of a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Blame {
    /// The queue has no back-off or no redeliveries, and counts each failure.
    Message,
    Unknown,
    /// The consumer is broken, but has acked before, or no other one acks.
    Outage,
    /// It was a trial, or the consumer was always broken while another one acks.
    Consumer,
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
    /// It was behind another one. This counts only after other waived failures.
    Possibly,
    /// It was behind another one, and the program had not asked for it.
    Unlikely,
}

impl Attempts {
    /// Notes a failure. Returns whether the message is delivered again.
    pub(super) fn on_failure(
        &mut self,
        failure: Failure,
        flow: Flow,
        blame: Blame,
        max_deliveries: u8,
    ) -> bool {
        let Failure { taken, cause } = failure;
        let max_deliveries = u16::from(max_deliveries);
        if cause == Cause::Nack {
            // A program has survived the message, so those consumers had other reasons to go.
            self.counted -= std::mem::take(&mut self.guessed);
        }
        let is_certain = matches!(taken, Taken::Yes | Taken::Alone);
        let is_likely = is_certain || taken == Taken::Probably;
        let is_gone = matches!(cause, Cause::Crash | Cause::Leave);
        let is_unclear =
            cause == Cause::Crash && matches!(taken, Taken::Probably | Taken::Possibly);
        // Even a spare message may have run. After a crash, it is seldom sent as one.
        let is_first_crash = cause == Cause::Crash && self.stage == Stage::Open;
        let may_have_run = is_likely || is_unclear || is_first_crash;
        let is_waived = self.may_be_waived() && (blame == Blame::Consumer || !is_likely);
        let is_counted = may_have_run && !is_waived;
        self.possible = self.possible.saturating_add(1);
        self.counted += u16::from(is_counted);
        self.waived += u16::from(may_have_run && is_waived);
        self.guessed +=
            u16::from(flow == Flow::Push && is_counted && is_gone && taken != Taken::Yes);
        self.unclear_crashes = self.unclear_crashes.saturating_add(is_unclear.into());
        self.has_shared_failure |= is_counted && is_gone;
        self.was_taken |= is_certain;
        self.has_timed_out |= cause == Cause::Timeout;

        // A task that panics drops its subscription, so a message may also be the cause of a leave.
        let is_in_doubt = is_counted && (is_gone || !is_certain);
        let was_in_company = is_gone && taken == Taken::Yes && self.stage < Stage::Suspect;
        let is_repeated = !is_certain || (was_in_company && blame != Blame::Message);
        self.stage = match max_deliveries.saturating_sub(self.counted) {
            0 if is_counted && !is_repeated => return false,
            0 if is_counted => Stage::Repeated,
            1 if is_in_doubt => Stage::Suspect,
            0 | 1 => self.stage.max(Stage::Last),
            _ if matches!(blame, Blame::Outage | Blame::Consumer) => Stage::Reserved,
            _ if self.stage >= Stage::Reserved => Stage::Reserved,
            _ if cause == Cause::Crash => Stage::Requested,
            _ => self.stage,
        };
        !may_have_run || self.counted + self.waived < max_deliveries + MAX_EXTRA_RUNS
    }

    /// One extra run is left for [`Stage::Repeated`].
    pub(super) fn may_be_waived(&self) -> bool {
        self.waived < MAX_EXTRA_RUNS - 1
    }

    /// Lets the message run beside others again.
    pub(super) fn end_isolation(&mut self) {
        if self.stage == Stage::Suspect {
            self.stage = Stage::Last;
        }
        if self.stage == Stage::Last || self.counted <= 1 {
            self.unclear_crashes = self.unclear_crashes.min(MAX_UNCLEAR_CRASHES);
        }
    }

    /// Returns how long the message waits after the failure that was noted last, without jitter.
    pub(super) fn delay(&self, failure: Failure, backoff: &Backoff) -> Duration {
        let is_last = self.stage >= Stage::Last;
        let waits = match (failure.taken, failure.cause) {
            (Taken::Possibly, Cause::Crash) => self.stage >= Stage::Suspect,
            (Taken::Possibly | Taken::Unlikely, _) | (Taken::Probably, Cause::Timeout) => false,
            // The message may have done nothing wrong. But the same deployment, or the same message of
            // another queue, must not cut its last attempt short.
            (_, Cause::Leave) | (Taken::Probably, _) => is_last,
            _ => true,
        };
        if !waits {
            Duration::ZERO
        } else if is_last && self.has_shared_failure {
            // An outage may have begun only now, so this delay alone has to outlast it.
            let sum: Duration = (1..=self.counted).map(|failures| backoff.delay(failures)).sum();
            sum.min(MAX_OUTAGE).max(backoff.delay(self.counted))
        } else {
            backoff.delay(self.counted)
        }
    }

    /// Returns how many of `count` messages that have failed together stay together. Nacked ones are
    /// split in steps: that singles out a bad one, and leaves batches after a short outage.
    pub(super) fn split(&mut self, count: u32, cause: Cause, max_deliveries: u8) -> u32 {
        let len = count.isqrt();
        let is_late = self.counted + MIN_SINGLE_DELIVERIES >= max_deliveries.into();
        if len == 1 || is_late || cause != Cause::Nack || self.has_timed_out {
            return 1;
        }
        self.has_shared_failure = true;
        len
    }

    /// Returns whether the message may be sent to a program that does not wait for it.
    pub(super) fn allows_prefetch(&self) -> bool {
        self.stage < Stage::Suspect && self.unclear_crashes <= MAX_UNCLEAR_CRASHES
    }
}

/// After more such crashes, a message is not prefetched. Most single crashes have other causes.
const MAX_UNCLEAR_CRASHES: u8 = 1;
/// A message is given up after so many runs beyond `max_deliveries`, whatever has ended them.
const MAX_EXTRA_RUNS: u16 = 3;
/// For so many of its last deliveries, a delayed message is in no batch.
const MIN_SINGLE_DELIVERIES: u16 = 2;
/// The last delay is not extended beyond this time.
const MAX_OUTAGE: Duration = Duration::from_secs(60);
