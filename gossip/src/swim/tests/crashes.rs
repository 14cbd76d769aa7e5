//! Alerts about members that refuse dials, and what shortens a suspicion.

use rumormill_endpoint::{Evidence, Features, Liveness};

use super::*;
use crate::{
    pack_features,
    signed::record::{RecordHeader, RecordState},
};

const ALERT: Body = Body::Refused { node: NodeId([5; 32]), is_closed: true };
const FLOOR: Duration = Duration::from_millis(500);

fn profile() -> Profile {
    Profile { addresses: vec![pack_features(Features::CRASHES)], ..Profile::default() }
}

fn record_of(byte: u8, n: u32) -> Bytes {
    encode_record(&Record::sign(header(1, n), profile(), &signer(byte)))
}

/// Returns node 0 with the members from 1 to 9. It sends no probe in the time of a test.
fn local() -> TestNode {
    let mut local = TestNode::new(0, Config { probe_interval: 3600 * SECOND, ..probes() });
    local.swim.handle(local.now, Input::Changed(profile()), &mut local.rng);
    (1..=9).for_each(|byte| local.learn(1, &[record_of(byte, 1)]));
    local.outputs();
    local
}

/// Has member 8 report that member 5 refuses dials. Returns whether that causes a check.
fn alert(local: &mut TestNode, n: u32) -> bool {
    local.receive(8, &ALERT, &[accusation(AccusationKind::Suspect, 5, Version { epoch: 1, n }, 8)]);
    local.swim.next_check(|_| false).is_some()
}

fn end_check(local: &mut TestNode, liveness: Liveness) {
    local.swim.on_checked(node(5), FIRST, liveness, local.now, &mut local.rng);
}

#[test]
fn only_an_own_refusal_shortens_a_suspicion() {
    for (liveness, status) in [
        (Liveness::Refuses(Evidence::None), MemberStatus::Failed),
        (Liveness::Unknown, MemberStatus::Suspected),
    ] {
        let mut local = local();
        assert!(alert(&mut local, 1));
        end_check(&mut local, liveness);
        local.pass(FLOOR - Duration::from_millis(1));
        assert_eq!(local.standing(5), MemberStatus::Suspected);
        local.pass(SECOND);
        assert_eq!(local.standing(5), status);
    }
}

#[test]
fn a_refutation_follows_the_alert_and_a_liar_causes_no_second_check() {
    let mut local = local();
    assert!(alert(&mut local, 1));
    end_check(&mut local, Liveness::Refuses(Evidence::None));
    let mut alerted: Vec<u8> = local.sent().into_iter().map(|(to, ..)| to).collect();
    assert!(alerted.contains(&1) && alerted.contains(&2), "its successors: {alerted:?}");
    local.learn(6, &[record_of(5, 2)]);
    let has_record = |message: &Message| message.updates.iter().any(|it| is_about(it, 5));
    let sent = local.sent().into_iter().filter(|(.., message)| has_record(message));
    alerted.push(8);
    assert_eq!(sent.map(|(to, ..)| to).collect::<Vec<_>>(), alerted);
    assert!(!alert(&mut local, 2));
    local.pass(10 * SECOND);
    assert_eq!(local.standing(5), MemberStatus::Suspected);
}

#[test]
fn refusals_cause_no_suspicion_of_a_member_that_has_refuted_one_until_they_pause() {
    let mut local = local();
    end_check(&mut local, Liveness::Refuses(Evidence::Closed));
    local.learn(6, &[record_of(5, 2)]);
    for (seconds, status) in
        [(50, MemberStatus::Alive), (50, MemberStatus::Alive), (60, MemberStatus::Suspected)]
    {
        local.pass(seconds * SECOND);
        let refusal = Liveness::Refuses(Evidence::Closed);
        local.swim.on_checked(
            node(5),
            Version { n: 2, ..FIRST },
            refusal,
            local.now,
            &mut local.rng,
        );
        assert_eq!(local.standing(5), status);
    }
}

#[test]
fn an_outdated_alert_is_answered_with_the_refutation_or_the_leave() {
    for state in [RecordState::Alive, RecordState::Leaving] {
        let mut local = local();
        let record = Record::sign(RecordHeader { state, ..header(1, 2) }, profile(), &signer(5));
        local.learn(1, &[encode_record(&record)]);
        local.outputs();
        assert!(!alert(&mut local, 1));
        let [(8, _, reply)] = &local.sent()[..] else { panic!("no reply about {state:?}") };
        assert!(matches!(&reply.updates[..], [Update::Record(sent)] if sent.state == state));
    }
}

#[test]
fn a_node_that_hears_no_other_member_drops_none() {
    let mut local = local();
    local.pass(SECOND);
    end_check(&mut local, Liveness::Refuses(Evidence::Closed));
    local.pass(3 * SECOND);
    assert_eq!(local.standing(5), MemberStatus::Suspected);
    local.learn(1, &[]);
    local.pass(FLOOR);
    assert_eq!(local.standing(5), MemberStatus::Failed);
}

#[test]
fn a_refusal_without_evidence_only_goes_to_the_watchers() {
    let mut local = local();
    end_check(&mut local, Liveness::Refuses(Evidence::None));
    assert_eq!(local.sent().into_iter().map(|(to, ..)| to).collect::<Vec<_>>(), [4, 3]);
    assert_eq!(local.standing(5), MemberStatus::Alive);
}

#[test]
fn a_suspected_member_is_checked_by_its_watchers_alone() {
    let mut local = local();
    for about in [2, 5] {
        local.learn(8, &[accusation(AccusationKind::Suspect, about, FIRST, 8)]);
    }
    assert_eq!(local.swim.next_check(|_| false), Some((node(2), FIRST)));
    assert_eq!(local.swim.next_check(|_| false), None);
}

#[test]
fn a_refusal_of_an_earlier_record_does_not_count() {
    let mut local = local();
    local.learn(1, &[record_of(5, 2)]);
    end_check(&mut local, Liveness::Refuses(Evidence::Closed));
    assert_eq!(local.standing(5), MemberStatus::Alive);
}
