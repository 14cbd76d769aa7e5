//! Tests of the rules for the health of a route.

use rand::{SeedableRng, rngs::StdRng};

use super::*;

#[test]
fn searches_slow_down_unless_a_route_has_worked() {
    let mut rng = StdRng::seed_from_u64(7);
    let mut search = |attempt, has_worked| search_delay(attempt, has_worked, &mut rng);
    assert!(search(u32::MAX, true) <= MAX_RETRY_DELAY);
    assert!(search(MAX_QUICK_SEARCHES, false) <= MAX_RETRY_DELAY);
    assert!((20..40).contains(&search(u32::MAX, false).as_secs()));
}

#[test]
fn retry_delays_are_bounded() {
    let mut rng = StdRng::seed_from_u64(7);
    for attempt in [0, 1, 2, 3, 9, 1000, u32::MAX] {
        let wait = retry_delay(attempt, &mut rng);
        assert!((MIN_RETRY_DELAY..=MAX_RETRY_DELAY).contains(&wait), "{attempt}: {wait:?}");
    }
}
