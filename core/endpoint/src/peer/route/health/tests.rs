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

const SECOND: Duration = Duration::from_secs(1);

/// Returns for how many seconds a condition holds from `now` on.
fn seconds(now: Instant, condition: impl Fn(Instant) -> bool) -> u32 {
    (0..10_000).find(|seconds| !condition(now + SECOND * *seconds)).expect("it ends")
}

#[test]
fn a_late_ack_leaves_no_trace() {
    let mut health = RouteHealth::default();
    let now = Instant::now();
    health.on_overdue(now);
    let doubting = DialPlan { fault: Some(PathFault::Stalled), probe: Probe::Urgent };
    assert_eq!(health.plan(Need::Delivery, now), doubting);
    assert!(!health.is_avoided(now));
    health.on_late_ack(now);
    assert_eq!(health.plan(Need::Delivery, now + SECOND), DialPlan::default());
}

#[test]
fn small_packets_last_until_a_probe_passes_or_the_evidence_is_old() {
    let mut health = RouteHealth::default();
    let now = Instant::now();
    assert!(health.on_probe_lost(now));
    assert!(!health.on_plan_passed(health.plan(Need::Delivery, now), true));
    assert_eq!(health.plan(Need::LastResort, now).probe, Probe::None);
    assert_eq!(seconds(now, |now| health.loses_long_frames(now)), 180);
    assert_eq!(seconds(now, |now| health.plan(Need::Delivery, now).has_small_packets()), 3600);
    assert!(!health.on_plan_passed(health.plan(Need::FullPackets, now), false));
    assert!(health.on_plan_passed(health.plan(Need::FullPackets, now), true));
    assert_eq!(health.plan(Need::Delivery, now), DialPlan::default());
}

#[test]
fn only_a_later_dial_confirms_a_lost_probe() {
    let mut health = RouteHealth::default();
    let began = Instant::now();
    health.on_probe_lost(began + SECOND);
    let dials = [began, began, began + 6 * SECOND, began + 16 * SECOND];
    assert_eq!(dials.map(|began| health.confirms_small_mtu(began)), [false, false, true, false]);
}

#[test]
fn probes_back_off() {
    let mut health = RouteHealth::default();
    let mut now = Instant::now();
    for expected in [5, 10, 20, 40, 80, 120, 120] {
        assert_eq!(health.on_probe_lost(now), expected == 5);
        assert_eq!(seconds(now, |now| health.is_avoided(now)), expected);
        now += SECOND * expected;
    }
}

#[test]
fn a_route_is_avoided_once_a_new_conn_has_stalled_too() {
    let mut health = RouteHealth::default();
    let start = Instant::now();
    let at = |seconds: u32| start + SECOND * seconds;
    let opened_at = |seconds| Stall { opened: at(seconds), worked_at: at(seconds), unacked: 0 };
    health.on_stalled(opened_at(0), true, at(2));
    health.on_stalled(opened_at(1), true, at(3));
    assert!(!health.is_avoided(at(3)), "one outage has stopped both");
    health.on_failed(Failure::Race, "slow".into(), at(3), &mut StdRng::seed_from_u64(7));
    health.on_stalled(opened_at(4), true, at(6));
    assert_eq!(seconds(at(6), |now| health.is_avoided(now)), 60);
    health.on_stalled(opened_at(300), true, at(302));
    assert!(health.has_stalled(at(302)) && !health.is_avoided(at(302)));
}
