//! Which values of the quota apply to topics, and which to rumors.

use crate::config::Dissemination;

/// The three values of a quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct QuotaValues {
    pub(crate) per_second: usize,
    pub(crate) burst: usize,
    pub(crate) bytes_per_second: usize,
}

/// The default quota.
pub(crate) const HIGH_QUOTA: QuotaValues =
    QuotaValues { per_second: 120_000, burst: 120_000, bytes_per_second: 48 << 20 };
/// What the default counts as for rumors, and for topics if a member has lowered its quota.
const LOW_QUOTA: QuotaValues =
    QuotaValues { per_second: 5000, burst: 5000, bytes_per_second: 4 << 20 };
/// The rumors that version 0.12 gossips in a second by default.
const GOSSIPED_PER_SECOND: usize = 100;

/// The values of the quota that a user has set. They apply as given even if they equal their defaults.
// Complete: it has a flag for each value of the quota in `Dissemination`.
#[derive(Clone, Copy, Debug, Default)]
#[doc(hidden)]
pub struct ChosenQuota {
    /// Whether [`Dissemination::per_second`] is set.
    pub per_second: bool,
    /// Whether [`Dissemination::burst`] is set.
    pub burst: bool,
    /// Whether [`Dissemination::bytes_per_second`] is set.
    pub bytes_per_second: bool,
}

/// What a [`Quota`](super::quota::Quota) is computed from.
#[derive(Clone, Copy, Debug)]
pub(crate) struct QuotaConfig {
    pub(crate) values: QuotaValues,
    pub(crate) max_len: usize,
    pub(crate) max_batch: usize,
    chosen: ChosenQuota,
}

impl QuotaValues {
    /// Whether a node with this quota accepts what an origin with the default quota publishes.
    pub(crate) fn is_high(self) -> bool {
        self.per_second >= HIGH_QUOTA.per_second
            && self.burst >= HIGH_QUOTA.burst
            && self.bytes_per_second >= HIGH_QUOTA.bytes_per_second
    }

    /// Replaces each value of `from` with that of `to`, unless it is chosen.
    fn lowered(self, from: Self, to: Self, chosen: ChosenQuota) -> Self {
        let lowered = |field: fn(Self) -> usize, is_chosen: bool| {
            if field(self) == field(from) && !is_chosen { field(to) } else { field(self) }
        };
        Self {
            per_second: lowered(|quota| quota.per_second, chosen.per_second),
            burst: lowered(|quota| quota.burst, chosen.burst),
            bytes_per_second: lowered(|quota| quota.bytes_per_second, chosen.bytes_per_second),
        }
    }
}

impl QuotaConfig {
    pub(crate) fn new(config: &Dissemination, chosen: ChosenQuota) -> Self {
        let max_batch = config.max_batch();
        Self { values: config.quota(), max_len: config.longest, max_batch, chosen }
    }

    /// Returns the quota of rumors, and of topics while a member lacks the feature `HIGH_QUOTA`.
    pub(crate) fn low(self) -> Self {
        Self { values: self.values.lowered(HIGH_QUOTA, LOW_QUOTA, self.chosen), ..self }
    }

    /// Returns the highest quota of topics. One value below its default lowers the other defaults, too.
    pub(crate) fn for_topics(self) -> Self {
        if self.values.is_high() { self } else { self.low() }
    }

    /// Returns how many rumors an origin of version 0.12 signs singly in a second, while a record has no features.
    pub(crate) fn gossiped_per_second(self) -> usize {
        let per_second = self.low().values.per_second;
        if per_second == LOW_QUOTA.per_second { GOSSIPED_PER_SECOND } else { per_second }
    }
}

#[cfg(test)]
impl From<&Dissemination> for QuotaConfig {
    fn from(config: &Dissemination) -> Self {
        Self::new(config, ChosenQuota::default())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The values for topics and for rumors.
    fn values(config: &Dissemination, chosen: ChosenQuota) -> [QuotaValues; 2] {
        let quota = QuotaConfig::new(config, chosen);
        [quota.for_topics(), quota.low()].map(|quota| quota.values)
    }

    #[test]
    fn the_defaults_count_as_less_for_rumors() {
        let all = values(&Dissemination::default(), ChosenQuota::default());
        assert_eq!(all, [HIGH_QUOTA, LOW_QUOTA]);
    }

    #[test]
    fn a_chosen_default_applies_as_given_and_leaves_the_other_values_alone() {
        let chosen = ChosenQuota { burst: true, ..ChosenQuota::default() };
        let expected =
            [HIGH_QUOTA, LOW_QUOTA].map(|quota| QuotaValues { burst: HIGH_QUOTA.burst, ..quota });
        assert_eq!(values(&Dissemination::default(), chosen), expected);
    }

    #[test]
    fn any_other_value_means_the_same_whether_it_is_chosen_or_not() {
        for per_second in [1, 100, 5000, 119_999, 120_001] {
            let config = Dissemination { per_second, ..Dissemination::default() };
            let chosen = ChosenQuota { per_second: true, ..ChosenQuota::default() };
            let unchosen = values(&config, ChosenQuota::default());
            assert_eq!(values(&config, chosen), unchosen, "{per_second}");
        }
    }
}
