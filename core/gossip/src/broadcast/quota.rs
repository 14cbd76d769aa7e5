//! The limits on the rumors of an origin.

use std::time::Duration;

use rumormill_primitives::{Rate, RateUsage};

use crate::{
    broadcast::quota_config::QuotaConfig,
    signed::{
        batch::{Batch, MAX_ENTRIES, Proof},
        rumor::{BroadcastError, MAX_RUMOR, RUMOR_OVERHEAD},
    },
    time::Time,
};

/// The limits on the rumors of an origin.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Quota {
    rumors: Rate,
    bytes: Rate,
    /// Short batches, so that an origin cannot make members handle each message of its quota singly.
    batches: Rate,
    /// Those of them that are verified.
    signatures: Rate,
    /// The length from which a batch is not short. The bytes bound the number of those.
    min_long_batch: usize,
}

/// How much of a quota is used.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct QuotaUsage {
    rumors: RateUsage<Time>,
    bytes: RateUsage<Time>,
    batches: RateUsage<Time>,
    signatures: RateUsage<Time>,
    /// Whether the last batch was long. Between two long messages, an origin has to sign a short batch.
    was_long: bool,
}

impl Quota {
    /// Returns `times` the quota that an origin applies to itself.
    pub(crate) fn new(config: QuotaConfig, times: u64) -> Self {
        let scaled = |count: usize| (count as u64).saturating_mul(times);
        let per_second = scaled(config.values.per_second);
        let bytes = scaled(config.values.bytes_per_second);
        // Otherwise the longest rumor would never pass.
        let burst = bytes.max((config.max_len.min(MAX_RUMOR) + RUMOR_OVERHEAD) as u64);
        let rumors = Rate::per_second(per_second, scaled(config.values.burst));
        let low = config.low().values;
        let min_long_batch = config.max_batch.div_ceil(2);
        // Those of an idle origin, as many again for repair, and those that are cut short.
        let signatures = [
            2 * BATCHES_PER_SECOND * times,
            scaled(low.bytes_per_second) / min_long_batch as u64,
            scaled(low.per_second) / MAX_ENTRIES as u64,
        ];
        let signatures = signatures.into_iter().fold(0, u64::saturating_add);
        Self {
            rumors,
            bytes: Rate::per_second(bytes, burst),
            batches: Rate::per_second(scaled(low.per_second), scaled(low.burst)),
            signatures: Rate::per_second(signatures, signatures),
            min_long_batch,
        }
    }
}

impl QuotaUsage {
    /// How long it takes until another rumor with a payload of `len` bytes passes.
    pub(crate) fn wait(self, len: usize, quota: Quota, now: Time) -> Duration {
        let bytes = self.bytes.wait((len + RUMOR_OVERHEAD) as u64, quota.bytes, now);
        self.rumors.wait(1, quota.rumors, now).max(bytes)
    }

    pub(crate) fn take(&mut self, len: usize, quota: Quota, now: Time) {
        self.rumors.take(1, quota.rumors, now);
        self.bytes.take((len + RUMOR_OVERHEAD) as u64, quota.bytes, now);
    }

    /// Takes a rumor of this node from the quota, if it passes.
    pub(crate) fn reserve(
        &mut self,
        len: usize,
        quota: Quota,
        now: Time,
    ) -> Result<(), BroadcastError> {
        let wait = self.wait(len, quota, now);
        if wait != Duration::ZERO {
            return Err(BroadcastError::Full { wait });
        }
        self.take(len, quota, now);
        Ok(())
    }

    /// Whether no batch passes now. One that passes may exceed the burst, and later ones pay for that.
    pub(crate) fn is_exceeded(self, proof: Proof, quota: Quota, now: Time) -> bool {
        !self.wait(0, quota, now).is_zero()
            || !self.batches.wait(1, quota.batches, now).is_zero()
            || (proof == Proof::Signature
                && !self.signatures.wait(1, quota.signatures, now).is_zero())
    }

    pub(crate) fn take_batch(&mut self, batch: &Batch, quota: Quota, now: Time) {
        self.rumors.take(batch.count(), quota.rumors, now);
        self.bytes.take(batch.whole.len() as u64, quota.bytes, now);
        let is_long =
            batch.whole.len() >= quota.min_long_batch || batch.count() == MAX_ENTRIES as u64;
        if std::mem::replace(&mut self.was_long, is_long) || is_long {
            return;
        }
        self.batches.take(1, quota.batches, now);
        if batch.proof == Proof::Signature {
            self.signatures.take(1, quota.signatures, now);
        }
    }
}

/// The batches that an origin signs in a second for members to verify, besides full ones.
pub(crate) const BATCHES_PER_SECOND: u64 = 100;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Dissemination;

    fn at(millis: u64) -> Time {
        Time(Duration::from_secs(1000) + Duration::from_millis(millis))
    }

    /// How many are let through at once.
    fn burst(usage: &mut QuotaUsage, quota: Quota, len: usize, now: Time) -> usize {
        let is_allowed = |usage: &mut QuotaUsage| usage.wait(len, quota, now) == Duration::ZERO;
        (0..100_000)
            .take_while(|_| is_allowed(usage).then(|| usage.take(len, quota, now)).is_some())
            .count()
    }

    #[test]
    fn a_burst_passes_and_then_the_rate() {
        let config =
            Dissemination { per_second: Some(10), burst: Some(20), ..Dissemination::default() };
        let (quota, mut usage) = (Quota::new(QuotaConfig::from(&config), 1), QuotaUsage::default());
        assert_eq!(burst(&mut usage, quota, 0, at(0)), 20);
        assert_eq!(usage.wait(0, quota, at(0)), Duration::from_millis(100));
        assert_eq!(burst(&mut usage, quota, 0, at(99)), 0);
        assert_eq!(burst(&mut usage, quota, 0, at(550)), 5);
        assert_eq!(burst(&mut usage, quota, 0, at(1_000_000)), 20, "and no more after a silence");
        let (twice, mut usage) = (Quota::new(QuotaConfig::from(&config), 2), QuotaUsage::default());
        assert_eq!(burst(&mut usage, twice, 0, at(0)), 40);
        assert_eq!(burst(&mut usage, twice, 0, at(1000)), 20);
    }

    #[test]
    fn bytes_count_and_the_longest_always_passes_once() {
        let config = Dissemination {
            per_second: Some(1000),
            burst: Some(1000),
            bytes_per_second: Some(1000),
            longest: 5000,
            ..Dissemination::default()
        };
        let (quota, mut usage) = (Quota::new(QuotaConfig::from(&config), 1), QuotaUsage::default());
        assert_eq!(burst(&mut usage, quota, 5000, at(0)), 1);
        assert_eq!(usage.wait(0, quota, at(0)), Duration::from_millis(RUMOR_OVERHEAD as u64));
        assert_eq!(burst(&mut usage, quota, 500, at(2000)), 3);
    }

    #[test]
    fn zero_and_huge_rates_do_not_panic() {
        for count in [0, 1, usize::MAX] {
            let config = Dissemination {
                per_second: Some(count),
                burst: Some(count),
                bytes_per_second: Some(count),
                longest: 1,
                ..Dissemination::default()
            };
            let (quota, mut usage) =
                (Quota::new(QuotaConfig::from(&config), 2), QuotaUsage::default());
            assert!(1 <= burst(&mut usage, quota, 0, at(0)), "{count}");
        }
    }
}
