//! Delay, loss, duplicates and reordering of messages.

use std::time::Duration;

use rand::{Rng, RngExt};

/// The properties of all links between hosts. Streams have the delay, but no loss, no duplicates
/// and no reordering.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Link {
    /// The probability that a packet is lost.
    pub loss: f64,
    /// The mean delay of a message.
    pub delay: Duration,
    /// The distribution of the delay.
    pub delay_distribution: DelayDistribution,
    /// The probability that a packet arrives twice.
    pub duplicate: f64,
    /// The probability that a packet takes up to twenty mean delays longer, so that later ones
    /// overtake it.
    pub reorder: f64,
}

/// How delays are distributed around their mean.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DelayDistribution {
    /// Uniform between half and one and a half of the mean.
    Uniform,
    /// Exponential, without a maximum.
    Exponential,
}

/// What a partition lets through between its sides.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartitionKind {
    /// Nothing.
    Full,
    /// Packets, except those to this side, which can send and not receive. No stream passes,
    /// because streams need both directions.
    OneWay(u8),
}

impl Default for Link {
    /// No loss, and a mean delay of two milliseconds.
    fn default() -> Self {
        let delay = Duration::from_millis(2);
        Self {
            loss: 0.0,
            delay,
            delay_distribution: DelayDistribution::Uniform,
            duplicate: 0.0,
            reorder: 0.0,
        }
    }
}

impl Link {
    /// Returns a random delay for a message.
    pub(super) fn sample_delay(&self, rng: &mut impl Rng) -> Duration {
        let factor = match self.delay_distribution {
            DelayDistribution::Uniform => rng.random_range(0.5..1.5),
            DelayDistribution::Exponential => -(1.0 - rng.random::<f64>()).ln(),
        };
        self.delay.mul_f64(factor)
    }

    /// Returns the additional delay of a packet; zero unless it is reordered.
    pub(super) fn sample_reorder_delay(&self, rng: &mut impl Rng) -> Duration {
        if happens(self.reorder, rng) {
            self.delay.mul_f64(rng.random_range(0.0..20.0))
        } else {
            Duration::ZERO
        }
    }
}

/// Returns whether an event with this probability happens. Uses no randomness if the probability is
/// zero.
pub(super) fn happens(chance: f64, rng: &mut impl Rng) -> bool {
    0.0 < chance && rng.random_bool(chance)
}
