//! A look finds the members without a state, and makes none of them send anything else.

use super::{Network, SECOND};
use crate::member_state::{MemberState, Readiness};

/// Returns what the first node knows of a member.
fn known(network: &Network, of: usize) -> Option<MemberState> {
    network.nodes[0].known_summary(network.id(of))
}

fn look(network: &mut Network) {
    network.nodes[0].look();
    network.run(100 * SECOND);
    assert!(network.nodes[0].has_looked());
}

#[test]
fn each_member_is_asked_once_and_signs_nothing() {
    let mut network = Network::new(1, 50);
    look(&mut network);
    look(&mut network);
    assert!((1..50).all(|of| known(&network, of) == Some(MemberState::default())));
    assert_eq!(network.messages, 2 * 49);
    assert!(network.nodes.iter().all(|node| node.stats().signed == 0));
}

#[test]
fn a_state_that_was_missed_or_is_signed_later_is_shown() {
    let mut network = Network::new(1, 5);
    network.nodes.iter_mut().for_each(|node| node.repair.suspend());
    network.sides[0] = 1;
    network.set(1, "tag/role", "db");
    network.run(100 * SECOND);
    network.sides[0] = 0;
    assert_eq!(known(&network, 1), None);
    look(&mut network);
    assert_eq!(known(&network, 1).unwrap().tag("role"), Some("db"));

    network.set(2, "tag/role", "web");
    network.run(SECOND);
    assert_eq!(known(&network, 2).unwrap().tag("role"), Some("web"));
    let degraded = network.id(3);
    network.nodes[0].set_degraded(network.now, &[degraded]);
    assert_eq!(known(&network, 3).unwrap().readiness(), Readiness::Degraded);
    network.restart(4);
    assert_eq!(known(&network, 4), None);
}

#[test]
fn a_member_that_has_not_replied_is_asked_again_but_not_waited_for() {
    let mut network = Network::new(1, 3);
    network.sides[1] = 1;
    network.nodes[0].look();
    assert!(!network.nodes[0].has_looked());
    network.run(100 * SECOND);
    assert_eq!(known(&network, 1), None);
    network.sides[1] = 0;
    network.nodes[0].look();
    assert!(network.nodes[0].has_looked());
    network.run(SECOND);
    assert_eq!(known(&network, 1), Some(MemberState::default()));
}
