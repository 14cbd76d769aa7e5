//! Ranks the consumers of a queue by their results, so that a broken one ends no good message.

/// The results of a consumer.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Results {
    pub(super) has_acked: bool,
    /// Its failures since its last ack. Messages that fail together count once.
    pub(super) failures: u8,
    /// How many messages were given up for them.
    pub(super) given_up: u8,
    /// The queue's turn at its last failure.
    last_failure: u64,
}

/// How likely a consumer is to ack a good message. The best comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Health {
    Acking,
    Unknown,
    /// Among equals the oldest failure is the best, so consumers take turns until one of them acks.
    Failing {
        is_unproven: bool,
        failures: u8,
        last_failure: u64,
    },
}

impl Results {
    pub(super) fn health(self) -> Health {
        let Self { has_acked, failures, given_up, last_failure } = self;
        let is_unproven = !has_acked || given_up >= MAX_GIVEN_UP;
        match (has_acked, failures) {
            (true, ..=MAX_ACKING_FAILURES) => Health::Acking,
            (false, 0) => Health::Unknown,
            _ => Health::Failing { is_unproven, failures, last_failure },
        }
    }

    pub(super) fn is_broken(self) -> bool {
        self.failures == MAX_FAILURES
    }

    pub(super) fn on_ack(&mut self) {
        *self = Self { has_acked: true, ..Self::default() };
    }

    pub(super) fn on_failure(&mut self, turn: u64) {
        self.failures = (self.failures + 1).min(MAX_FAILURES);
        self.last_failure = turn;
    }
}

/// The health of a consumer that has acked, is gone, and may be back soon: just above the worst.
pub(super) const RESTARTING: Health =
    Health::Failing { is_unproven: true, failures: MAX_FAILURES, last_failure: 0 };
/// So many failures in a row are likely to be bad messages, and cost a consumer no rank.
const MAX_ACKING_FAILURES: u8 = 2;
/// After so many failures in a row, a consumer is broken. By default, one bad message causes fewer.
const MAX_FAILURES: u8 = 8;
/// After so many, the earlier acks of a failing consumer count for nothing: it may be broken by now.
const MAX_GIVEN_UP: u8 = 2;
