//! Ranks the consumers of a queue by their results, so that a broken one ends no good message.
//!
//! Failures alone say little about a consumer: the messages may be bad, or all consumers may fail.
//! So it counts as broken only if it keeps failing and another one acks.

use std::{collections::VecDeque, time::Duration};

use tokio::time::Instant;

/// The results of a consumer.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Results {
    has_acked: bool,
    /// Whether they began with those of a consumer that is gone, which may have been another worker.
    is_inherited: bool,
    /// Its failures since its last ack. Messages that fail together count once.
    failures: u8,
    /// The numbers of its last failure, and of the one that reached the maximum in a row.
    last_failure: u64,
    reached_max: Option<u64>,
}

/// How likely a consumer is to ack a good message. The best comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Health {
    Acking,
    Unknown,
    /// Few failures in a row may only be bad messages. Among equals the oldest failure is the best, so
    /// consumers take turns until one of them acks.
    Failing {
        has_never_acked: bool,
        failures: u8,
        last_failure: u64,
    },
    /// It has acked, is gone, and may be back soon.
    Restarting,
    Broken {
        last_failure: u64,
    },
}

/// Numbers the results of all consumers of a queue, and keeps those of consumers that are gone.
#[derive(Debug, Default)]
pub(super) struct HealthTracker {
    failures: u64,
    failures_at_last_ack: u64,
    given_up_since_ack: u8,
    departed: VecDeque<Results>,
    restart_deadline: Option<Instant>,
}

impl Health {
    pub(super) fn is_broken(self) -> bool {
        matches!(self, Self::Broken { .. })
    }
}

impl HealthTracker {
    pub(super) fn of(&self, results: Results) -> Health {
        let Results { has_acked, is_inherited, failures, last_failure, reached_max } = results;
        let is_broken = reached_max.is_some_and(|failure| failure <= self.failures_at_last_ack);
        let was_always_broken = is_broken && !has_acked && !is_inherited;
        // The best consumer may be the one that is broken by now, so the others get their turns.
        if failures > 0 && self.given_up_since_ack >= MAX_GIVEN_UP && !was_always_broken {
            return Health::Failing { has_never_acked: false, failures: 0, last_failure };
        }
        if is_broken {
            return Health::Broken { last_failure };
        }
        match (failures, has_acked) {
            (0, true) => Health::Acking,
            (0, false) => Health::Unknown,
            _ => Health::Failing { has_never_acked: !has_acked, failures, last_failure },
        }
    }

    pub(super) fn on_ack(&mut self, results: &mut Results) {
        self.failures_at_last_ack = self.failures;
        self.given_up_since_ack = 0;
        *results = Results { has_acked: true, ..Results::default() };
    }

    pub(super) fn on_failure(&mut self, results: &mut Results) {
        self.failures += 1;
        results.failures = results.failures.saturating_add(1);
        results.last_failure = self.failures;
        let max = if results.has_acked { MAX_FAILURES_AFTER_ACK } else { MAX_FAILURES };
        if results.failures == max {
            results.reached_max = Some(self.failures);
        }
    }

    pub(super) fn on_given_up(&mut self) {
        self.given_up_since_ack = self.given_up_since_ack.saturating_add(1);
    }

    /// Returns the results with which a new consumer begins. A worker that crashes comes back over
    /// a new conn, and would otherwise never seem to have failed.
    pub(super) fn on_subscribe(&mut self) -> Results {
        self.departed.pop_front().unwrap_or_default()
    }

    pub(super) fn on_remove(&mut self, results: Results, now: Instant) {
        if results.has_acked && !self.of(results).is_broken() {
            self.restart_deadline = Some(now + RESTART_TIMEOUT);
        }
        if results.failures > 0 {
            self.departed.truncate(MAX_DEPARTED - 1);
            self.departed.push_back(Results { is_inherited: true, ..results });
        }
    }

    /// Returns [`Health::Restarting`] if there is such a consumer.
    pub(super) fn restarting(&self) -> Option<Health> {
        self.restart_deadline.map(|_| Health::Restarting)
    }

    pub(super) fn expire(&mut self, now: Instant) {
        self.restart_deadline.take_if(|deadline| *deadline <= now);
    }
}

/// After so many failures in a row, a consumer is broken as soon as another one acks. By default,
/// one bad message causes fewer.
const MAX_FAILURES: u8 = 8;
/// The same for a consumer that has acked before, and is more likely to have met a run of bad messages.
const MAX_FAILURES_AFTER_ACK: u8 = 32;
/// After so many messages were given up without an ack in between, earlier acks count for nothing.
const MAX_GIVEN_UP: u8 = 2;
/// The results of further consumers that are gone are forgotten.
const MAX_DEPARTED: usize = 64;
/// For so long, messages rather wait for a consumer that is gone than go to a broken one.
const RESTART_TIMEOUT: Duration = Duration::from_secs(60);
