//! Random scenarios in which clocks are wrong, and keys are copied.

use std::{collections::BTreeMap, time::Duration};

use rand::{RngExt, SeedableRng, rngs::StdRng, seq::IndexedRandom};

use crate::nodes::{
    random_scenario::random_scenario,
    scenario::{NodeIndex, Scenario, Step},
};

/// Returns the random scenario of a seed, in which clocks are also set: while nodes run, while they
/// are down, and back to the right time. In some of them a process starts with a copied key.
#[must_use]
pub fn random_clock_scenario(seed: u64) -> Scenario {
    let mut scenario = random_scenario(seed);
    let mut rng = StdRng::seed_from_u64(!seed);
    let (end, mut ahead) = (scenario.last_step(), BTreeMap::new());
    for _ in 0..rng.random_range(2..=10) {
        let node = rng.random_range(0..scenario.nodes);
        let step = set_clock(node, ahead.entry(node).or_default(), &mut rng);
        scenario.steps.push((end.mul_f64(rng.random()), step));
    }
    scenario.steps.sort_by_key(|(at, _)| *at);
    if rng.random_bool(0.3) {
        // After a partition, each part could have a process with the key.
        let of = rng.random_range(0..scenario.nodes);
        let gap = Duration::from_millis(rng.random_range(1000..6000));
        scenario.steps.extend([(end, Step::Heal), (end + gap, Step::Clone(of))]);
    }
    Scenario { name: "random-clocks".into(), ..scenario }
}

/// Returns a step that sets a clock by seconds, hours or days, or to the right time again. `ahead` is
/// by how many seconds it is ahead.
pub(crate) fn set_clock(node: NodeIndex, ahead: &mut i64, rng: &mut StdRng) -> Step {
    let is_put_right = *ahead != 0 && rng.random_bool(0.4);
    let size = STEPS_SECONDS.choose(rng).copied().unwrap_or_default();
    let by_seconds = match is_put_right {
        true => -*ahead,
        false if rng.random() => size,
        false => -size,
    };
    *ahead += by_seconds;
    Step::SetClock { node, by_seconds }
}

const HOUR: i64 = 3600;
const STEPS_SECONDS: [i64; 7] = [1, 3, 10, 120, 2 * HOUR, 25 * HOUR, 30 * 24 * HOUR];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clocks_are_set_in_order_of_time() {
        for seed in 0..100 {
            let scenario = random_clock_scenario(seed);
            assert_eq!(scenario, random_clock_scenario(seed));
            assert!(scenario.steps.is_sorted_by_key(|(at, _)| *at), "{seed}");
            let is_set = |(_, step): &(_, Step)| matches!(step, Step::SetClock { .. });
            assert!(scenario.steps.iter().any(is_set), "{seed}");
        }
    }
}
