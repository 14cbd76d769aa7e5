//! Alerts about members that refuse dials, and what shortens a suspicion.

use rumormill_endpoint::{Evidence, Features, Identify};

use super::*;
use crate::{
    Conns, pack, pack_features,
    signed::record::{RecordHeader, RecordState},
    swim::crash::check::{Check, Finding},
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
    next_check(local).is_some()
}

fn next_check(local: &mut TestNode) -> Option<Check> {
    local.swim.next_check(|_| false, local.now, &mut local.rng)
}

fn end_check(local: &mut TestNode, finding: Finding) {
    local.swim.on_checked(node(5), FIRST, finding, local.now, &mut local.rng);
    local.pass(Duration::ZERO);
}

#[test]
fn only_two_own_refusals_with_a_witness_shorten_a_suspicion() {
    let refuses = Finding::Refuses(Evidence::None);
    for (first, last, status) in [
        (refuses, Some(Finding::StillRefuses), MemberStatus::Failed),
        (refuses, Some(Finding::Unknown), MemberStatus::Suspected),
        (refuses, Some(Finding::Unwitnessed(Evidence::None)), MemberStatus::Suspected),
        (Finding::Unknown, None, MemberStatus::Suspected),
    ] {
        let mut local = local();
        assert!(alert(&mut local, 1));
        end_check(&mut local, first);
        local.pass(FLOOR - Duration::from_millis(1));
        assert_eq!(next_check(&mut local), None);
        local.pass(SECOND);
        assert_eq!(local.standing(5), MemberStatus::Suspected);
        assert_eq!(next_check(&mut local).map(|check| check.is_last), last.map(|_| true));
        last.into_iter().for_each(|finding| end_check(&mut local, finding));
        assert_eq!(local.standing(5), status);
    }
}

#[test]
fn a_member_whose_address_leads_elsewhere_may_refute_unless_it_has_a_successor() {
    struct Replaced;
    impl Conns for Replaced {
        fn is_replaced(&self, _peer: NodeId) -> bool {
            true
        }
    }
    let record = |byte, epoch, name: &str| {
        let mut profile = Profile { name: name.into(), ..profile() };
        profile.addresses.extend(pack(&"tcp://10.0.0.5:1".parse().unwrap()));
        encode_record(&Record::sign(header(epoch, 2), profile, &signer(byte)))
    };
    for (epoch, name, has_ended) in [(3, "same", true), (3, "other", false), (1, "same", false)] {
        let mut local = local();
        local.swim.conns = Arc::new(Replaced);
        local.learn(1, &[record(5, 2, "same"), record(9, epoch, name)]);
        local.swim.on_lost(node(5));
        assert_eq!(next_check(&mut local).is_some(), has_ended, "{epoch}, {name}");
        let refusal = Finding::Refuses(Evidence::Refused);
        let version = Version { epoch: 2, n: 2 };
        local.swim.on_checked(node(5), version, refusal, local.now, &mut local.rng);
        local.pass(Duration::ZERO);
        assert_eq!(local.standing(5), MemberStatus::Suspected);
        let is_last = next_check(&mut local).is_some_and(|check| check.is_last);
        assert_eq!(is_last, has_ended, "{epoch}, {name}");
    }
}

#[test]
fn a_refutation_follows_the_alert_and_a_liar_causes_no_second_check() {
    let mut local = local();
    assert!(alert(&mut local, 1));
    end_check(&mut local, Finding::Refuses(Evidence::None));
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
    end_check(&mut local, Finding::Refuses(Evidence::Closed));
    local.learn(6, &[record_of(5, 2)]);
    for (seconds, status) in
        [(50, MemberStatus::Alive), (50, MemberStatus::Alive), (60, MemberStatus::Suspected)]
    {
        local.pass(seconds * SECOND);
        let refusal = Finding::Refuses(Evidence::Closed);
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
fn a_refusal_without_a_witness_is_kept_for_a_later_check() {
    let mut local = local();
    end_check(&mut local, Finding::Unwitnessed(Evidence::Closed));
    end_check(&mut local, Finding::Refuses(Evidence::None));
    assert_eq!((local.standing(5), local.sent().len()), (MemberStatus::Alive, 0));
    local.now = local.swim.next_alert_due().unwrap();
    local.swim.on_alert_timer(local.now);
    assert_eq!(next_check(&mut local).map(|check| check.node), Some(node(5)));
    local.swim.on_checked(
        node(5),
        FIRST,
        Finding::Refuses(Evidence::None),
        local.now,
        &mut local.rng,
    );
    assert_eq!(local.standing(5), MemberStatus::Suspected);
}

#[test]
fn a_refusal_without_a_witness_defers_the_earlier_ones_of_other_members() {
    let mut local = local();
    end_check(&mut local, Finding::Refuses(Evidence::Closed));
    let unwitnessed = Finding::Unwitnessed(Evidence::None);
    local.swim.on_checked(node(6), FIRST, unwitnessed, local.now, &mut local.rng);
    // A last check may have been under way.
    local.swim.on_checked(node(5), FIRST, Finding::StillRefuses, local.now, &mut local.rng);
    local.now = local.swim.next_alert_due().unwrap();
    local.swim.on_alert_timer(local.now);
    assert_eq!(next_check(&mut local).map(|it| (it.node, it.is_last)), Some((node(5), false)));

    let refuses = Finding::Refuses(Evidence::None);
    local.swim.on_checked(node(5), FIRST, refuses, local.now, &mut local.rng);
    let time_to_refute = local.swim.next_alert_due().unwrap().since(local.now);
    assert!(time_to_refute > 3600 * SECOND, "a probe interval, not {time_to_refute:?}");
}

#[test]
fn another_node_at_an_address_counts_unless_members_have_long_shared_it() {
    let mut local = local();
    for byte in [5, 6] {
        let mut profile = profile();
        profile.addresses.extend(pack(&"tcp://10.0.0.1:1".parse().unwrap()));
        local.learn(1, &[encode_record(&Record::sign(header(1, 2), profile, &signer(byte)))]);
    }
    for (later, identify) in [(0, Identify::AfterEnd), (5, Identify::Never)] {
        local.now = local.now + later * 3600 * SECOND;
        local.swim.request_check(node(5));
        assert_eq!(next_check(&mut local).map(|check| check.identify), Some(identify));
    }
}

#[test]
fn a_refusal_without_evidence_only_goes_to_the_watchers() {
    let mut local = local();
    end_check(&mut local, Finding::Refuses(Evidence::None));
    assert_eq!(local.sent().into_iter().map(|(to, ..)| to).collect::<Vec<_>>(), [4, 3]);
    assert_eq!(local.standing(5), MemberStatus::Alive);
}

#[test]
fn a_suspected_member_is_checked_by_its_watchers_alone() {
    let mut local = local();
    for about in [2, 5] {
        local.learn(8, &[accusation(AccusationKind::Suspect, about, FIRST, 8)]);
    }
    assert_eq!(next_check(&mut local).map(|check| check.node), Some(node(2)));
    assert_eq!(next_check(&mut local), None);
}

#[test]
fn a_refusal_of_an_earlier_record_does_not_count() {
    let mut local = local();
    local.learn(1, &[record_of(5, 2)]);
    end_check(&mut local, Finding::Refuses(Evidence::Closed));
    assert_eq!(local.standing(5), MemberStatus::Alive);
}
