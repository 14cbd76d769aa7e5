//! Tests of what a node still does for members that have failed.

use super::*;

/// Returns the members that node 0 dials in so many heal intervals.
fn sought(local: &mut TestNode, intervals: usize) -> Vec<u8> {
    let mut sought = Vec::new();
    for _ in 0..intervals {
        local.pass(Duration::from_secs(5));
        let sent = local.sent().into_iter();
        sought.extend(sent.filter(|(_, via, _)| *via == Via::Anew).map(|(to, ..)| to));
    }
    sought
}

/// A config without probes, in which one accusation makes a member fail.
fn healing() -> Config {
    let (probe_interval, heal_interval) =
        (Duration::from_secs(1 << 30), Config::lan().heal_interval);
    Config { probe_interval, heal_interval, second_opinion: false, ..probes() }
}

#[test]
fn few_nodes_of_a_large_cluster_dial_a_failed_member() {
    let mut local = TestNode::new(200, healing());
    local.learn(1, &[accusation(AccusationKind::Failed, 2, FIRST, 1)]);
    let dials = sought(&mut local, 1000).len();
    assert!((20..=60).contains(&dials), "{dials}, where 8 in 200 are expected");
}

#[test]
fn members_that_are_long_gone_do_not_hide_one_that_has_just_failed() {
    let mut local = TestNode::new(200, healing());
    for byte in 2..=200 {
        local.pass(Duration::from_secs(2));
        local.learn(1, &[accusation(AccusationKind::Failed, byte, FIRST, 1)]);
    }
    local.outputs();
    let dials = sought(&mut local, 400).into_iter().filter(|to| *to == 200).count();
    assert!(dials >= 12, "{dials}, where 1 in 16 is expected");
}

#[test]
fn joiners_get_no_watermarks_of_forgotten_members() {
    let config = Config { failed_kept: Duration::from_secs(60), ..healing() };
    let mut local = TestNode::new(3, config);
    local.receive_batches(1, &[1, 2].map(|origin| rumor(origin, 1, 1, b"news").whole));
    local.learn(1, &[accusation(AccusationKind::Failed, 2, FIRST, 1)]);
    local.pass(Duration::from_secs(180));
    local.outputs();
    local.receive(9, &Body::WatermarksRequest, &[]);
    let sent = local.sent();
    let [(9, _, Message { body: Body::Watermarks { watermarks, .. }, .. })] = &sent[..] else {
        panic!("{sent:?}")
    };
    assert_eq!(watermarks.iter().map(|watermark| watermark.by).collect::<Vec<_>>(), [[1; 8]]);
}

#[test]
fn a_newer_record_that_has_failed_elsewhere_does_not_revive_a_member() {
    let mut local = TestNode::new(3, healing());
    local.learn(1, &[accusation(AccusationKind::Failed, 2, FIRST, 1)]);
    local.outputs();
    let state = Body::State { wanted: vec![] };
    let accused = |kind, n| {
        [encode_record(&record(2, 1, n)), accusation(kind, 2, Version { epoch: 1, n }, 3)]
    };
    local.receive(1, &state, &accused(AccusationKind::Failed, 2));
    assert_eq!((local.events(), local.standing(2)), (vec![], MemberStatus::Failed));
    local.learn(1, &[encode_record(&record(2, 1, 2))]);
    assert_eq!(local.standing(2), MemberStatus::Failed);
    local.receive(1, &state, &accused(AccusationKind::Suspect, 3));
    assert_eq!(local.events()[0], Event::Returned(node(2)));
}
