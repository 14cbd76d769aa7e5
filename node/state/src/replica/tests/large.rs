//! States beyond what a head describes.

use bytes::Bytes;
use rand::RngExt;

use super::{Event, HOP, Network, SECOND, Store};
use crate::{
    edit::Edit,
    member_state::{MAX_SMALL, Readiness},
    replica::Step,
    view::Member,
    wire::{Changes, Message},
};

/// Returns an edit that sets so many tasks of 1,000 bytes.
fn tasks(count: usize) -> Edit {
    let mut edit = Edit::default();
    (0..count).for_each(|task| _ = edit.set(&format!("task/{task:04}"), [7; 988]));
    edit
}

fn member(network: &Network, at: usize, of: usize) -> &Member {
    network.nodes[at].view().get(network.id(of)).unwrap()
}

/// Returns the most bytes that a node other than the first receives within a minute.
fn cost(network: &mut Network) -> usize {
    network.received.fill(0);
    network.run(60 * SECOND);
    network.received[1..].iter().copied().max().unwrap()
}

#[test]
fn a_change_is_pushed_and_a_missed_one_costs_its_own_size() {
    let mut network = Network::new(1, 8);
    network.update(0, &tasks(300));
    network.run(100 * SECOND);
    network.set(0, "task/0100", "done");
    network.run(2 * HOP);
    assert!(network.agrees());

    network.sides[3] = 1;
    for step in 0..100 {
        network.update(0, Edit::default().remove(&format!("task/{step:04}")).set("step", [step]));
        network.run(SECOND / 10);
    }
    network.run(10 * SECOND);
    network.sides[3] = 0;
    assert!(cost(&mut network) < 4096 && network.agrees());
}

#[test]
fn busy_nodes_pass_the_summary_on() {
    let mut network = Network::new(1, 12);
    network.busy = (1..9).collect();
    network.update(0, tasks(100).set_tag("role", "db").set_readiness(Readiness::Starting));
    network.run(100 * SECOND);
    network.set(0, "task/0050", "done");
    assert!(cost(&mut network) < 4096);
    assert!((9..12).all(|at| network.state(at, 0) == Some(network.nodes[0].local())));
    let signed = network.nodes[1].store.state(network.id(0)).unwrap();
    let keys = signed.iter().map(|(key, _)| key);
    assert!(keys.eq(["rumormill/digest", "rumormill/readiness", "tag/role"]));
}

#[test]
fn another_member_serves_a_state_whose_own_is_out_of_reach() {
    let mut network = Network::new(1, 3);
    network.update(0, &tasks(100));
    network.run(SECOND);
    network.restart(2);
    network.sides[0] = 1;
    network.run(10 * SECOND);
    assert!(network.agrees());
}

#[test]
fn all_agree_after_faults_while_states_grow_and_shrink() {
    for seed in 0..6 {
        let mut network = Network::new(seed, 5);
        network.loss = 0.2;
        for step in 0..60 {
            let at = network.rng.random_range(0..5);
            let key = format!("key/{}", network.rng.random_range(0..4));
            let mut edit = Edit::default();
            match network.rng.random_range(0..20) {
                0 => network.restart(at),
                1 | 2 => network.sides[at] ^= 1,
                3 => network.detect(),
                4 => network.run(400 * SECOND),
                5 => _ = edit.remove_prefix("key/"),
                6..9 => _ = edit.remove(&key),
                9..14 => _ = edit.set(&key, vec![step; MAX_SMALL]),
                _ => _ = edit.set(&format!("{key}/short"), [step % 2]),
            }
            network.update(at, edit.set("step", [step]));
            let pause = network.rng.random_range(0..400);
            network.run(pause * HOP);
        }
        network.loss = 0.0;
        network.sides.fill(0);
        network.detect();
        network.run(120 * SECOND);
        assert!(network.agrees(), "seed {seed}");
        let is_clean = |node: &super::Replica| node.stats().forged == 0 && node.pulls.is_empty();
        assert!(network.nodes.iter().all(is_clean), "seed {seed}");
    }
}

#[test]
fn the_limit_for_all_states_drops_no_tags_and_causes_no_transfers() {
    let mut network = Network::new(1, 4);
    network.nodes[1].store = Store::new(120_000);
    network.update(2, tasks(100).set_tag("role", "held"));
    network.run(SECOND);
    network.update(0, tasks(100).set_tag("role", "large"));
    network.update(3, tasks(1).set_tag("role", "small"));
    network.run(100 * SECOND);
    network.update(0, Edit::default().set_readiness(Readiness::Draining).remove("task/0000"));
    assert!(cost(&mut network) < 4096);
    let skipped = member(&network, 1, 0);
    assert_eq!((skipped.state(), skipped.tag("role")), (None, Some("large")));
    assert_eq!(skipped.readiness(), Some(Readiness::Draining));
    assert!(network.nodes[1].stats().skipped == 1 && network.nodes[1].has_large_states());

    network.update(2, Edit::default().remove_prefix("task/"));
    network.run(10 * SECOND);
    assert!(network.agrees() && network.nodes[1].stats().skipped == 0);

    network.update(1, &tasks(200));
    network.run(10 * SECOND);
    let small = member(&network, 1, 3);
    assert_eq!((small.state(), small.tag("role"), small.is_ready()), (None, Some("small"), true));
    assert_eq!(network.nodes[1].stats().skipped, 2);
}

#[test]
fn changes_that_the_member_has_not_signed_are_never_shown() {
    let mut network = Network::new(1, 3);
    network.update(0, &tasks(100));
    network.run(100 * SECOND);
    let forged = Edit::default().set("key", "forged").apply(network.nodes[0].local()).unwrap();
    let changes = Changes::of(&forged, 1, 100).unwrap();
    network.update(0, Edit::default().set("key", "genuine").set_tag("role", "db"));
    network.wake(0);
    network.events.clear();

    let push = network.push_of(0);
    network.request(2, 1, Message::LargePush { changes: changes.clone(), push: push.into() });
    assert_eq!(member(&network, 2, 0).tag("role"), Some("db"));
    network.wake(2);
    let pull = network.events.values().find_map(|event| match event {
        Event::Request { call, .. } if matches!(call.step, Step::Pull { .. }) => Some(*call),
        _ => None,
    });
    network.events.clear();
    let entry = network.nodes[0].store.get(network.id(0)).unwrap();
    let signed = Bytes::from(entry.state().unwrap().encoded());
    let reply = Message::Pulled { head: entry.head.clone(), signed, changes };
    network.nodes[2].on_reply(network.now, pull.unwrap(), Some(reply));
    assert_eq!(network.state(2, 0).unwrap().get("key"), None);
    assert_eq!(network.nodes[2].stats().forged, 1);

    network.run(10 * SECOND);
    assert!(network.agrees());
}

#[test]
fn the_large_state_of_a_failed_member_leaves_room_for_the_tags_of_a_joiner() {
    let mut network = Network::new(1, 3);
    network.nodes[0].store = Store::new(400_000);
    network.update(1, &tasks(100));
    network.run(SECOND);
    network.sides[1] = 1;
    network.detect_at(0, |other| other != 2);
    network.update(2, Edit::default().set_tag("role", "db"));
    network.run(2 * HOP);
    network.detect();
    assert_eq!(member(&network, 0, 2).tag("role"), Some("db"));
}
