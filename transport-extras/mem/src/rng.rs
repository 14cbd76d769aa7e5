//! Repeatable random numbers.
//!
//! They are SplitMix64 for each directed link, and not from a crate, so no new version of a crate
//! can change the results of a seed.

use std::time::Duration;

/// The random numbers of one link: the SplitMix64 generator (Steele, Lea and Flood, 2014).
///
/// It has eight bytes of state. The numbers of a seed never change with the version of another
/// crate.
#[derive(Debug)]
pub(crate) struct LinkRng(u64);

impl LinkRng {
    /// Creates the generator for a network's seed and the direction from one host to another.
    pub(crate) fn new(seed: u64, from: &str, to: &str) -> Self {
        // No text contains the byte 255, so the parts are separated unambiguously.
        let parts = [&seed.to_le_bytes()[..], from.as_bytes(), &[255], to.as_bytes()];
        Self(parts.into_iter().flatten().fold(FNV_OFFSET, fnv))
    }

    /// Returns true with the given probability. A probability of 0 or less uses no random number.
    pub(crate) fn chance(&mut self, probability: f64) -> bool {
        probability > 0.0 && self.unit() < probability
    }

    /// Returns a uniformly distributed duration from zero to `max`, both included.
    pub(crate) fn up_to(&mut self, max: Duration) -> Duration {
        let Some(choices) = max.as_nanos().checked_add(1).filter(|choices| 1 < *choices) else {
            return Duration::ZERO;
        };
        let choices = choices.min(1 << 64);
        Duration::from_nanos(((u128::from(self.next()) * choices) >> 64) as u64)
    }

    /// Returns a number from 0 to just below 1, in steps that an `f64` can represent.
    fn unit(&mut self) -> f64 {
        (self.next() >> 11) as f64 / (1_u64 << 53) as f64
    }

    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }
}

/// One step of the hash FNV-1a, which is the same on every machine and in every version.
fn fnv(hash: u64, byte: &u8) -> u64 {
    (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
}

const FNV_OFFSET: u64 = 0xcbf2_9ce4_8422_2325;

#[cfg(test)]
mod tests {
    use super::*;

    fn first_numbers(seed: u64, from: &str, to: &str) -> [u64; 4] {
        let mut rng = LinkRng::new(seed, from, to);
        std::array::from_fn(|_| rng.next())
    }

    #[test]
    fn the_generator_is_the_published_one() {
        let mut rng = LinkRng(1_234_567);
        let first: [u64; 3] = std::array::from_fn(|_| rng.next());
        assert_eq!(first, [6457827717110365317, 3203168211198807973, 9817491932198370423]);
    }

    #[test]
    fn seeds_and_hosts_have_independent_numbers() {
        let all = [
            first_numbers(1, "a", "b"),
            first_numbers(2, "a", "b"),
            first_numbers(1, "b", "a"),
            first_numbers(1, "ab", ""),
            first_numbers(1, "", "ab"),
        ];
        for (index, one) in all.iter().enumerate() {
            assert!(!all[..index].contains(one), "{index}");
        }
        assert_eq!(all[0], first_numbers(1, "a", "b"));
    }

    #[test]
    fn shares_at_and_beyond_the_ends_are_certain() {
        let mut rng = LinkRng::new(1, "a", "b");
        for _ in 0..1000 {
            assert!(!rng.chance(0.0) && !rng.chance(-1.0) && !rng.chance(f64::NAN));
            assert!(rng.chance(1.0) && rng.chance(2.0));
        }
    }

    #[test]
    fn spans_stay_within_their_bound() {
        let mut rng = LinkRng::new(1, "a", "b");
        let max = Duration::from_nanos(3);
        let mut seen = [0_u32; 4];
        (0..4000).for_each(|_| seen[rng.up_to(max).as_nanos() as usize] += 1);
        assert!(seen.iter().all(|count| (900..1100).contains(count)), "{seen:?}");
        assert_eq!(rng.up_to(Duration::ZERO), Duration::ZERO);
        assert!(rng.up_to(Duration::MAX) <= Duration::MAX);
    }
}
