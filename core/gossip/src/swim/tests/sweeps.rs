//! Sweeps do no harm without an outage.

use std::collections::BTreeSet;

use rand::RngExt;

use super::*;
use crate::detector::neighbors::MAX_NEIGHBORS;

fn started(size: u8, config: Config, seed: u64) -> World {
    let mut world = World::new(size, config, seed);
    world.processes.iter_mut().for_each(|process| process.events.clear());
    world
}

fn failures(world: &World) -> usize {
    let events = world.processes.iter().flat_map(|process| &process.events);
    events.filter(|event| matches!(event, Event::Failed { .. })).count()
}

#[test]
fn no_member_fails_if_most_are_silent_for_three_seconds() {
    for seed in 0..3 {
        let mut world = started(10, Config::lan(), seed);
        for (is_cut_off, seconds) in [(true, 3), (false, 20)] {
            world.processes[3..].iter_mut().for_each(|process| process.is_cut_off = is_cut_off);
            world.pass(seconds * SECOND);
        }
        assert_eq!(failures(&world), 0, "seed {seed}");
    }
}

#[test]
fn loss_alone_does_not_widen_a_sweep() {
    let config = Config { stream_probe: false, suspicion_mult: 100.0, ..probes() };
    let mut local = TestNode::new(150, config);
    let mut pinged = BTreeSet::new();
    for _ in 0..600 {
        local.pass(SECOND / 10);
        for (to, _, message) in local.sent() {
            let Body::Ping { number, .. } = message.body else { continue };
            pinged.insert(to);
            // A quarter of the packets is lost each way.
            if local.rng.random_bool(0.75 * 0.75) {
                local.receive(to, &Body::Ack { number, digest: local.swim.digest() }, &[]);
            }
        }
    }
    assert!(pinged.len() <= MAX_NEIGHBORS, "{} members were pinged", pinged.len());
}
