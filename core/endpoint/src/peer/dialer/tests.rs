//! Properties of the dialer under random events. `SEED=7` repeats one seed.

mod world;

use std::time::Duration;

use rand::{RngExt, seq::IndexedRandom};
use tokio::time::Instant;

use self::world::{DIAL_TIMEOUT, Network, World};
use super::{Action, DialEvent, DialReason};
use crate::{frame::Lane, peer::conns::ConnRole};

#[test]
fn work_that_waits_has_a_running_dial_or_a_deadline() {
    for_seeds(|world| {
        for _ in 0..STEPS {
            random_step(world);
            for lane in Lane::ALL.into_iter().filter(|lane| world.is_waiting(*lane)) {
                assert!(world.will_go_on(), "{lane:?} waits for ever");
            }
        }
        // Then each message is sent or given up.
        world.pass(Duration::from_secs(60));
        assert!(!Lane::ALL.into_iter().any(|lane| world.is_waiting(lane)));
    });
}

#[test]
fn each_role_has_at_most_one_dial() {
    for_seeds(|world| {
        (0..STEPS).for_each(|_| random_step(world));
        assert_eq!(world.max_dials_of_a_role, 1);
    });
}

#[test]
fn nothing_is_given_up_in_a_fault_of_three_seconds() {
    for_seeds(|world| {
        world.queue(Lane::Bulk);
        world.pass(Duration::from_secs(1));
        for _ in 0..10 {
            world.network = *[Network::Silent, Network::NoRoute].choose(&mut world.rng).unwrap();
            world.close_conns();
            let end = world.now + millis(world.rng.random_range(2000..=3000));
            while world.now < end {
                world.queue(Lane::Bulk);
                random_request(world);
                let pause = millis(world.rng.random_range(0..1000));
                world.pass(pause.min(end - world.now));
            }
            world.network = Network::Up;
            world.pass(Duration::from_secs(10));
            assert!(!world.is_waiting(Lane::Bulk));
        }
        assert_eq!(world.count(|action| matches!(action, Action::GiveUp { .. })), 0);
    });
}

#[test]
fn the_number_of_dials_is_bounded_under_any_events() {
    for_seeds(|world| {
        let began = world.now;
        for _ in 0..STEPS {
            random_step(world);
        }
        let seconds = (world.now - began).as_secs() as usize + 1;
        let dials = world.count(|action| action == Action::Dial);
        assert!(dials <= STEPS + MAX_DIALS_PER_SECOND * seconds, "{dials} in {seconds} s");
    });
}

#[test]
fn frequent_messages_for_a_dead_peer_cause_few_dials() {
    for_seeds(|world| {
        world.network = Network::Refusing;
        for _ in 0..2000 {
            world.queue(Lane::Bulk);
            world.pass(millis(5));
        }
        let dials = world.count(|action| action == Action::Dial);
        assert!(dials <= 10 * MAX_DIALS_PER_SECOND, "{dials} in 10 s");
    });
}

#[test]
fn the_dialer_of_a_removed_peer_does_nothing() {
    for_seeds(|world| {
        (0..STEPS / 4).for_each(|_| random_step(world));
        world.actions.clear();
        world.remove_peer();
        (0..STEPS / 4).for_each(|_| random_step(world));
        assert_eq!(world.count(|action| action != Action::End), 0);
        assert_eq!(world.jobs().count(), 0);
    });
}

#[test]
fn a_close_leaves_only_the_last_messages_the_time_of_a_dial() {
    for_seeds(|world| {
        (0..STEPS / 4).for_each(|_| random_step(world));
        // A reply at this very instant would extend the close.
        world.pass(millis(1));
        world.close_endpoint();
        assert!(world.jobs().all(|job| job.reason == DialReason::NoConn));
        world.pass(DIAL_TIMEOUT);
        assert_eq!(world.jobs().count(), 0);
    });
}

#[test]
fn a_further_reason_joins_a_hanging_dial_and_restarts_it() {
    for reason in [DialReason::Watch, DialReason::NewKey, DialReason::Doubt] {
        let mut world = World::new(0);
        world.network = Network::Silent;
        world.request(ConnRole::Bulk, DialReason::Overdue(world.now));
        world.network = Network::Up;
        world.request(ConnRole::Bulk, reason);
        assert_eq!(world.jobs().count(), 1);
        world.pass(millis(50));
        assert_eq!(world.jobs().count(), 0, "the dial still hangs after {reason:?}");
    }
}

#[test]
fn messages_do_not_wait_for_a_dial_that_began_during_an_outage() {
    for reason in [DialReason::Watch, DialReason::Doubt, DialReason::Overdue(Instant::now())] {
        let mut world = World::new(0);
        world.network = Network::Silent;
        world.request(ConnRole::Bulk, reason);
        world.network = Network::Up;
        world.queue(Lane::Bulk);
        world.pass(millis(50));
        assert!(!world.is_waiting(Lane::Bulk), "they wait for {reason:?}");
    }
}

#[test]
fn repeated_doubts_restart_a_dial_for_messages_only_once() {
    let mut world = World::new(0);
    world.queue(Lane::Bulk);
    for _ in 0..4 {
        world.pass(millis(10));
        world.request(ConnRole::Bulk, DialReason::Doubt);
    }
    assert!(!world.is_waiting(Lane::Bulk));
}

#[test]
fn a_peer_that_has_moved_is_dialled_at_once_at_its_new_address() {
    let mut world = World::new(0);
    world.network = Network::Silent;
    world.queue(Lane::Bulk);
    world.network = Network::Up;
    world.move_peer(&["tcp"]);
    world.request(ConnRole::Bulk, DialReason::Doubt);
    world.pass(millis(50));
    assert!(!world.is_waiting(Lane::Bulk));
    assert_eq!(world.count(|action| action == Action::CountRetry), 0);
}

fn for_seeds(check: impl Fn(&mut World)) {
    let requested = std::env::var("SEED").ok().map(|seed| seed.parse().expect("SEED is a number"));
    for seed in requested.map_or(0..SEEDS, |seed| seed..seed + 1) {
        // A test that fails shows its output, of which this is the last line.
        eprintln!("SEED={seed}");
        let mut world = World::new(seed);
        let schemes = SCHEMES.choose(&mut world.rng).unwrap();
        world.move_peer(schemes);
        world.is_channel = seed % 4 == 3;
        check(&mut world);
    }
}

fn random_step(world: &mut World) {
    let role = *ConnRole::ALL.choose(&mut world.rng).unwrap();
    match world.rng.random_range(0..120) {
        0..30 => {
            let lane = *Lane::ALL.choose(&mut world.rng).unwrap();
            world.queue(lane);
        }
        30..55 => random_request(world),
        55..65 => world.close_conns(),
        65..75 => {
            let networks = [Network::Up, Network::Silent, Network::Refusing, Network::NoRoute];
            world.network = *networks.choose(&mut world.rng).unwrap();
        }
        75..80 => {
            let schemes = SCHEMES.choose(&mut world.rng).unwrap();
            world.move_peer(schemes);
        }
        // A peer that only dials has no addresses.
        80..82 => world.move_peer(&[]),
        82..86 => world.accept_conn(role),
        86..90 => world.close_conn(role),
        90..94 => {
            let event = *[DialEvent::HungUp, DialEvent::KeyLost].choose(&mut world.rng).unwrap();
            world.report(event);
            world.close_conn(role);
        }
        94..98 => {
            let event = *[DialEvent::Accepted, DialEvent::Extended].choose(&mut world.rng).unwrap();
            world.report(event);
        }
        98..100 => world.has_room = !world.has_room,
        _ => {
            let max = *[10, 300, 4000].choose(&mut world.rng).unwrap();
            let pause = millis(world.rng.random_range(0..max));
            world.pass(pause);
        }
    }
}

fn random_request(world: &mut World) {
    let reasons = [
        DialReason::BetterRoute,
        DialReason::NewKey,
        DialReason::UntriedRoutes,
        DialReason::Doubt,
        DialReason::Overdue(world.now),
        DialReason::Watch,
        DialReason::Transfer,
    ];
    let reason = *reasons.choose(&mut world.rng).unwrap();
    let role = *ConnRole::ALL.choose(&mut world.rng).unwrap();
    world.request(role, reason);
}

fn millis(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

const SEEDS: u64 = 100;
const STEPS: usize = 200;
const SCHEMES: [&[&str]; 3] = [&["tcp"], &["udp"], &["tcp", "udp"]];
/// Each of the three roles, once in each pause for a fault of this host.
const MAX_DIALS_PER_SECOND: usize = 12;
