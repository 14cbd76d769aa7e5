//! Tests of replayed records, and of several processes with one key.

use rand::seq::SliceRandom;
use rumormill_testkit::quick_or_full;

use super::*;

/// Restarts a node several times, each time with its clock set back, and returns the records of all
/// its starts.
fn records_of_earlier_starts(world: &mut World, key: u8) -> Vec<Record> {
    let mut at = world.start(key, key, 6 * HOUR, Some(0));
    world.pass(5 * SECOND);
    for hours in [5, 4, 3, 2, 1] {
        at = world.restart(at, hours * HOUR);
        world.pass(5 * SECOND);
    }
    world.stop(at, ProcessState::Ended);
    let of_key = world.records.iter().filter(|record| record.node == node(key));
    of_key.cloned().collect()
}

#[test]
fn replayed_records_of_earlier_starts_never_end_a_running_process() {
    let mut world = World::new(3, Config::lan(), 1);
    let mut records = records_of_earlier_starts(&mut world, 7);
    assert!(10 < records.len(), "{}", records.len());
    for round in 0..300 {
        let ahead = [0, -HOUR, 3 * HOUR][round % 3];
        let at = world.start(7, 7, ahead, None);
        for _ in 0..3 {
            records.shuffle(&mut world.rng);
            world.replay(at, node(0), &records);
        }
        assert!(world.processes[at].is_running(), "round {round}");
        world.stop(at, ProcessState::Ended);
    }
}

#[test]
fn a_member_stays_one_while_records_of_its_earlier_starts_are_replayed() {
    for seed in 0..10 {
        let mut world = World::new(3, Config::lan(), seed);
        let mut records = records_of_earlier_starts(&mut world, 7);
        let at = world.start(7, 7, 0, Some(0));
        for _ in 0..30 {
            records.shuffle(&mut world.rng);
            for to in [0, 1, 2, at] {
                world.replay(to, node(if to == 1 { 2 } else { 1 }), &records[..3]);
            }
            world.pass(SECOND / 2);
        }
        assert!(world.processes[at].is_running());
        world.pass(5 * SECOND);
        world.assert_stable();
    }
}

#[test]
fn replayed_records_do_not_bring_a_dead_node_back() {
    // A day is a minute here.
    let day = 60 * SECOND;
    let config = Config {
        failed_kept: day,
        tombstones_kept: 2 * day,
        record_age_max: day,
        resign_interval: day / 4,
        ..Config::lan()
    };
    let mut world = World::new(3, config, 1);
    let mut records = records_of_earlier_starts(&mut world, 7);
    world.pass(30 * SECOND);
    world.processes.iter_mut().for_each(|process| process.events.clear());
    for _ in 0..600 {
        records.shuffle(&mut world.rng);
        (0..3).for_each(|to| world.replay(to, node((to as u8 + 1) % 3), &records));
        world.pass(SECOND);
        for process in world.running() {
            let standing = process.swim.member(node(7)).map(Member::status);
            assert!(standing.is_none_or(|it| it == MemberStatus::Failed), "{standing:?}");
        }
    }
}

#[test]
fn earlier_records_do_not_revive_a_member_whose_last_one_has_a_wrong_date() {
    for has_left in [true, false] {
        for ahead in [25 * HOUR, -25 * HOUR] {
            let mut world = World::new(3, Config::lan(), 1);
            let first = world.start(7, 7, 0, Some(0));
            world.pass(5 * SECOND);
            let earlier = world.processes[first].swim.own().clone();
            let last = world.restart(first, ahead);
            world.pass(10 * SECOND);
            if has_left {
                world.handle(last, Input::Leave(SECOND));
                world.pass(5 * SECOND);
            }
            world.stop(last, ProcessState::Ended);
            world.pass(60 * SECOND);
            let newcomer = world.start(8, 8, 0, Some(0));
            world.pass(10 * SECOND);
            world.replay(newcomer, node(1), &[earlier]);
            let standing = world.processes[newcomer].swim.member(node(7)).map(Member::status);
            let is_live = standing.is_some_and(MemberStatus::is_live);
            assert!(!is_live, "{standing:?}, left: {has_left}, ahead: {ahead}");
        }
    }
}

#[test]
fn of_clones_that_start_together_exactly_one_continues() {
    for seed in 0..quick_or_full(7, 30) {
        let mut world = World::new(4, Config::lan(), seed);
        let clones = 2 + seed as u8 % 5;
        for host in 0..clones {
            world.start(7, 10 + host, [0, -5, HOUR][seed as usize / 3 % 3], Some(host % 4));
        }
        world.pass(30 * SECOND);
        assert_eq!(world.running_with(7).len(), 1, "seed {seed}");
        let is_reported = world.processes[..4].iter().any(TestProcess::reports_conflict);
        assert!(is_reported, "seed {seed}: no member reports the conflict");
        world.assert_stable();
    }
}

#[test]
fn of_two_processes_with_one_key_the_one_that_was_a_member_for_longer_continues() {
    for seed in 0..quick_or_full(5, 30) {
        let mut world = World::new(4, Config::lan(), seed);
        world.pass(30 * SECOND);
        let ahead = [0, -5, -HOUR, HOUR, 3 * DAY][seed as usize % 5];
        let clone = world.start(2, 10, ahead, Some(seed as u8 % 2));
        world.pass(30 * SECOND);
        assert_eq!(world.running_with(2), [2], "seed {seed}");
        let events = &world.processes[clone].events;
        assert!(events.iter().any(|event| matches!(event, Event::IdentityConflict { .. })));
        let is_reported = |at: usize| world.processes[at].reports_conflict();
        assert!(is_reported(2) && (is_reported(0) || is_reported(1)), "seed {seed}");
        world.assert_stable();
    }
}

#[test]
fn clones_that_were_parted_from_each_other_meet_and_the_older_member_continues() {
    for seed in 0..quick_or_full(3, 10) {
        let mut world = World::new(4, Config::lan(), seed);
        let (first, ahead) = (world.start(7, 7, 0, Some(0)), [0, -HOUR, HOUR][seed as usize % 3]);
        world.pass(60 * SECOND);
        // Another cluster, of two nodes, which only knows the clone.
        let contact = world.start(20, 20, 0, None);
        world.start(7, 21, ahead, Some(20));
        world.pass(10 * SECOND);
        assert_eq!(world.running_with(7).len(), 2, "they know nothing of each other");
        world.connect(contact, 0);
        world.handle(contact, Input::Contact(node(0)));
        world.pass(30 * SECOND);
        assert_eq!(world.running_with(7), [first], "seed {seed}");
        world.assert_stable();
    }
}

#[test]
fn an_old_record_from_another_part_of_the_cluster_is_no_conflict() {
    let mut world = World::new(4, Config::lan(), 1);
    let at = world.start(7, 7, 5 * HOUR, Some(0));
    world.pass(5 * SECOND);
    let record = world.processes[at].swim.own().clone();
    // Nodes that do not know of its first start.
    world.stop(at, ProcessState::Ended);
    let contact = world.start(20, 20, 0, None);
    let at = world.start(7, 21, 0, Some(20));
    world.pass(60 * SECOND);
    world.replay(contact, node(7), std::slice::from_ref(&record));
    world.connect(contact, 0);
    world.handle(contact, Input::Contact(node(0)));
    world.pass(30 * SECOND);
    assert!(world.processes[at].is_running());
    assert!(!world.processes.iter().any(TestProcess::reports_conflict));
    assert!(record.version < world.processes[at].swim.own().version);
    world.assert_stable();
}
