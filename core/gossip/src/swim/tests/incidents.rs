//! Tests of a node that learns that it was stalled or dropped.

use super::*;
use crate::{Incident, Incidents};

fn last(local: &TestNode) -> Vec<Incident> {
    local.swim.incidents().since(Incidents::default()).map(|(_, incident)| incident).collect()
}

#[test]
fn a_drop_counts_once_even_after_its_refutation_and_names_the_stall_before_it() {
    let mut local = TestNode::new(3, probes());
    let length = 7 * SECOND;
    local.now = local.swim.deadline().unwrap() + length;
    local.learn(1, &[accusation(AccusationKind::Suspect, 0, FIRST, 1)]);
    assert_eq!(last(&local), [Incident::Stalled { length }]);
    for by in [2, 3] {
        local.learn(by, &[accusation(AccusationKind::Failed, 0, FIRST, by)]);
    }
    assert_eq!(last(&local)[1], Incident::Dropped { by: node(2), stall: Some(length) });
    assert_eq!((local.swim.incidents().stalls, local.swim.incidents().drops), (1, 1));
}

#[test]
fn the_failure_of_another_start_or_a_forged_one_is_no_drop() {
    let mut local = TestNode::new(3, probes());
    let mut forged = accusation(AccusationKind::Failed, 0, FIRST, 1).to_vec();
    *forged.last_mut().unwrap() ^= 1;
    local.learn(1, &[forged.into()]);
    local.learn(1, &[accusation(AccusationKind::Failed, 0, Version { epoch: 0, n: 1 }, 1)]);
    assert_eq!(last(&local), []);
}

#[test]
fn only_a_member_that_sends_its_refutation_itself_is_informed_of_its_failure() {
    for (from, is_informed) in [(2, true), (3, false)] {
        let mut local = TestNode::new(3, Config { second_opinion: false, ..probes() });
        local.learn(1, &[accusation(AccusationKind::Failed, 2, FIRST, 1)]);
        local.outputs();
        local.learn(from, &[encode_record(&record(2, 1, 2))]);
        let sent = local.sent().into_iter().filter(|(to, ..)| *to == 2);
        let mut updates = sent.flat_map(|(_, _, message)| message.updates);
        assert_eq!(updates.any(|it| matches!(it, Update::Accusation(_))), is_informed);
    }
}
