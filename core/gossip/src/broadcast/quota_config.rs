//! Which values of the quota apply to topics, and which to rumors.

use crate::config::Dissemination;

/// The three values of a quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct QuotaValues {
    pub per_second: usize,
    pub burst: usize,
    pub bytes_per_second: usize,
}

/// The default quota.
pub(crate) const HIGH_QUOTA: QuotaValues =
    QuotaValues { per_second: 120_000, burst: 120_000, bytes_per_second: 48 << 20 };
/// What the default counts as for rumors, and for topics if a member has lowered its quota.
const LOW_QUOTA: QuotaValues =
    QuotaValues { per_second: 5000, burst: 5000, bytes_per_second: 4 << 20 };

/// What a [`Quota`](super::quota::Quota) is computed from.
#[derive(Clone, Copy, Debug)]
pub(crate) struct QuotaConfig {
    pub(crate) values: QuotaValues,
    pub(crate) max_len: usize,
    pub(crate) max_batch: usize,
    /// The values with the lower defaults.
    low: QuotaValues,
}

impl QuotaValues {
    /// Whether a node with this quota accepts what an origin with the default quota publishes.
    pub(crate) fn is_high(self) -> bool {
        self.per_second >= HIGH_QUOTA.per_second
            && self.burst >= HIGH_QUOTA.burst
            && self.bytes_per_second >= HIGH_QUOTA.bytes_per_second
    }
}

impl QuotaConfig {
    /// Returns the quota of rumors, and of topics while a member lacks the feature `HIGH_QUOTA`.
    pub(crate) fn low(self) -> Self {
        Self { values: self.low, ..self }
    }

    /// Returns the highest quota of topics. One value below its default lowers the other defaults, too.
    pub(crate) fn for_topics(self) -> Self {
        if self.values.is_high() { self } else { self.low() }
    }
}

impl From<&Dissemination> for QuotaConfig {
    fn from(config: &Dissemination) -> Self {
        Self {
            values: config.quota(),
            max_len: config.longest,
            max_batch: config.max_batch(),
            low: config.quota_or(LOW_QUOTA),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The values for topics and for rumors.
    fn values(config: &Dissemination) -> [QuotaValues; 2] {
        let quota = QuotaConfig::from(config);
        [quota.for_topics(), quota.low()].map(|quota| quota.values)
    }

    #[test]
    fn the_defaults_count_as_less_for_rumors() {
        assert_eq!(values(&Dissemination::default()), [HIGH_QUOTA, LOW_QUOTA]);
    }

    #[test]
    fn a_chosen_default_applies_as_given_and_leaves_the_other_values_alone() {
        let config = Dissemination { burst: Some(HIGH_QUOTA.burst), ..Dissemination::default() };
        let expected =
            [HIGH_QUOTA, LOW_QUOTA].map(|quota| QuotaValues { burst: HIGH_QUOTA.burst, ..quota });
        assert_eq!(values(&config), expected);
    }

    #[test]
    fn one_value_below_its_default_lowers_the_other_defaults() {
        let config = Dissemination { per_second: Some(119_999), ..Dissemination::default() };
        assert_eq!(values(&config), [QuotaValues { per_second: 119_999, ..LOW_QUOTA }; 2]);
    }
}
