//! Counts the failed deliveries of a message of a queue, and decides what follows each.
//!
//! A delivery counts if a program has taken the message, and not if it was merely sent. A consumer that
//! crashes may not have reported what it took. A message that was in two such crashes is no longer
//! prefetched, so the next crash shows whether it is the cause.

use std::time::Duration;

use crate::TopicConfig;

/// The failed deliveries of a message.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Attempts {
    /// How often a consumer had it and did not ack it. Consumers see this number.
    pub(super) possible: u8,
    /// How many of these count as deliveries.
    counted: u16,
    /// How many others a program may have run.
    waived: u8,
    /// The crashes of which it is not known whether the program had taken the message.
    unclear_crashes: u8,
    pub(super) was_in_crash: bool,
    /// Whether a broken consumer has failed it, so that it waits for another one.
    pub(super) is_reserved: bool,
    /// Whether it is parked, or is being tried as a parked job.
    pub(super) is_parked: bool,
    /// Whether its last failure has ended or held its worker.
    pub(super) is_costly: bool,
    /// How many tries in a row have failed like that since it was parked.
    pub(super) costly_tries: u8,
    /// Whether a program is known to have taken it.
    pub(super) was_taken: bool,
    /// Whether a consumer may still ack an earlier delivery.
    pub(super) has_timed_out: bool,
}

/// A delivery that has ended without an ack.
#[derive(Clone, Copy, Debug)]
pub(super) struct Failure {
    pub(super) taken: Taken,
    pub(super) cause: Cause,
}

/// What else may have caused a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Doubt {
    None,
    /// The consumer fails all messages, and another one does not.
    Consumer,
    /// The consumer has ended with several messages.
    OtherMessage,
    /// Several of those have used their deliveries, perhaps all for the sake of one.
    OtherLastDelivery,
}

/// Why a delivery has ended without an ack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    /// The conn of the consumer has ended without notice.
    Crash,
    /// The consumer has unsubscribed or closed.
    Leave,
    Nack,
    Timeout,
}

/// Whether the program of a consumer had taken a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Taken {
    /// It was behind another one, and the program had not asked for it.
    Unlikely,
    /// It was behind another one.
    Possibly,
    /// It was the next one for the program.
    Probably,
    /// The consumer has said so.
    Yes,
}

/// What happens to a message after a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Next {
    /// The failure does not count, so the message goes back as it was.
    Return,
    /// It is delivered again after this delay and its jitter.
    Redeliver(Duration),
    Park,
    GiveUp,
}

impl Attempts {
    pub(super) fn on_failure(
        &mut self,
        failure: Failure,
        doubt: Doubt,
        config: &TopicConfig,
    ) -> Next {
        let Failure { taken, cause } = failure;
        let is_unclear =
            cause == Cause::Crash && matches!(taken, Taken::Probably | Taken::Possibly);
        // Even a spare message may have run. After a crash, it is seldom sent as one.
        let may_have_run =
            taken >= Taken::Probably || is_unclear || (cause == Cause::Crash && !self.was_in_crash);
        self.possible = self.possible.saturating_add(1);
        self.unclear_crashes = self.unclear_crashes.saturating_add(is_unclear.into());
        self.was_in_crash |= cause == Cause::Crash;
        self.was_taken |= taken == Taken::Yes;
        self.has_timed_out |= cause == Cause::Timeout;
        if cause == Cause::Timeout {
            // The program may be one that waits for further messages before it acks.
            self.unclear_crashes = 0;
        }
        if !may_have_run {
            return Next::Return;
        }
        if (taken < Taken::Probably || doubt == Doubt::Consumer) && self.may_be_waived() {
            self.waived = self.waived.saturating_add(1);
            return Next::Return;
        }
        self.counted = self.counted.saturating_add(1);
        self.is_costly = cause != Cause::Nack;
        // A job that has failed together with other suspects must not wait longer for their sake.
        let tries = self.costly_tries.saturating_add((doubt != Doubt::OtherLastDelivery).into());
        self.costly_tries = if self.is_costly && self.is_parked { tries } else { 0 };
        let delay = config.backoff.delay(self.counted);
        if self.counted < config.deliveries() {
            // A deployment is no reason to wait. But a program may also leave because its database is down.
            let waits = cause != Cause::Leave || self.is_last(config);
            return Next::Redeliver(if waits { delay } else { Duration::ZERO });
        }
        let is_certain = taken == Taken::Yes && matches!(doubt, Doubt::None | Doubt::Consumer);
        let keeps_all = config.max_deliveries == 0 && config.dead_letter.is_none();
        if !is_certain && self.counted == config.deliveries() {
            Next::Redeliver(delay)
        } else if keeps_all || doubt == Doubt::OtherLastDelivery || taken < Taken::Probably {
            // Such jobs are tried one at a time, which shows the one that ends its consumer.
            Next::Park
        } else {
            Next::GiveUp
        }
    }

    /// Returns whether a failure that likely has another cause would not count.
    pub(super) fn may_be_waived(&self) -> bool {
        self.waived < MAX_WAIVED || self.is_parked
    }

    /// Returns whether the next failure uses up the deliveries.
    pub(super) fn is_last(&self, config: &TopicConfig) -> bool {
        self.counted >= config.deliveries() - 1
    }

    /// Returns whether any consumer may get the message, also in a batch.
    pub(super) fn is_open(&self, config: &TopicConfig) -> bool {
        !self.is_reserved && !self.is_parked && !self.is_last(config)
    }

    /// Returns how many of `count` messages that have failed together stay together. Nacked ones are
    /// split in steps: that singles out a bad one, and leaves batches after a short outage.
    pub(super) fn part_len(&self, count: u32, delay: Duration, config: &TopicConfig) -> u32 {
        let is_late = self.counted + MIN_SINGLE_DELIVERIES >= config.deliveries();
        if self.is_last(config) {
            1
        } else if delay.is_zero() {
            count
        } else if is_late || self.has_timed_out || self.was_in_crash {
            1
        } else {
            count.isqrt()
        }
    }

    /// Returns whether the message may be sent to a program that does not wait for it.
    pub(super) fn allows_prefetch(&self) -> bool {
        self.unclear_crashes <= MAX_UNCLEAR_CRASHES
    }
}

/// After more such crashes, a message is not prefetched. Most single crashes have other causes.
const MAX_UNCLEAR_CRASHES: u8 = 1;
/// With the delivery that is repeated in doubt, a message runs three times more than its topic says.
const MAX_WAIVED: u8 = 2;
/// For so many of its last deliveries, a delayed message is in no batch.
const MIN_SINGLE_DELIVERIES: u16 = 2;
