//! Each invariant is violated on purpose, and the checker detects it.

use std::collections::BTreeMap;

use rumormill_gossip::{Event, MemberStatus, RecordState, Version, Via};
use rumormill_simulator::network::{
    FaultKinds, InvariantViolation, Observation, Tamper, id, run_seed_with,
};
use rumormill_testkit::quick_or_full;
use rumormill_transport_api::NodeId;

/// Seeds that are tried until one has the event that the test changes.
const SEEDS: u64 = 50;

/// Checks that `expected` is the first violation that is detected when `tamper` changes what the
/// checker is shown.
fn check(
    expected: InvariantViolation,
    tamper: impl FnMut(Observation) -> Option<Observation> + Clone + 'static,
) {
    let first = |seed| {
        let tamper: Tamper = Box::new(tamper.clone());
        run_seed_with(seed, FaultKinds::All, Some(tamper)).violations.first().copied()
    };
    assert_eq!((0..SEEDS).find_map(first), Some(expected));
}

fn older(version: Version) -> Version {
    Version { epoch: version.epoch - 1, ..version }
}

#[test]
fn an_unchanged_run_has_no_violation() {
    (0..quick_or_full(5, SEEDS)).for_each(|seed| {
        assert_eq!(run_seed_with(seed, FaultKinds::All, Some(Box::new(Some))).violations, [])
    });
}

#[test]
fn a_false_suspicion_is_detected() {
    let mut count = 0;
    check(InvariantViolation::FalseSuspicion, move |observation| match observation {
        Observation::FinalMembers { .. } => {
            count += 1;
            let event = Event::Failed { node: id(0), by: id(1) };
            let accusation = Observation::Event { host: 2, event, member: None, is_calm: true };
            Some(if count == 1 { accusation } else { observation })
        }
        observation => Some(observation),
    });
}

#[test]
fn a_missing_member_is_detected() {
    check(InvariantViolation::MemberMissing, |mut observation| {
        if let Observation::FinalMembers { listed, .. } = &mut observation {
            listed.pop_last();
        }
        Some(observation)
    });
}

#[test]
fn a_missing_broadcast_is_detected() {
    let tamper: Tamper = Box::new(|mut observation| {
        if let Observation::Broadcasts { known, .. } = &mut observation {
            *known -= 1;
        }
        Some(observation)
    });
    let violations = run_seed_with(0, FaultKinds::Load, Some(tamper)).violations;
    assert_eq!(violations.first(), Some(&InvariantViolation::BroadcastMissing));
}

#[test]
fn a_crash_that_is_not_reported_is_detected() {
    check(InvariantViolation::FailureUndetected, |mut observation| {
        if let Observation::FinalMembers { listed, .. } = &mut observation {
            listed.insert(99);
        }
        Some(observation)
    });
}

#[test]
fn too_many_wakes_are_detected() {
    check(InvariantViolation::TooManyWakes, |mut observation| {
        if let Observation::Woken { times, .. } = &mut observation {
            *times *= 100;
        }
        Some(observation)
    });
}

#[test]
fn too_many_messages_in_flight_are_detected() {
    check(InvariantViolation::TooManyMessages, |mut observation| {
        if let Observation::InFlight { messages, limit, .. } = &mut observation {
            *messages *= *limit;
        }
        Some(observation)
    });
}

#[test]
fn an_endless_exchange_is_detected() {
    check(InvariantViolation::EndlessExchange, |mut observation| {
        if let Observation::InFlight { depth, .. } = &mut observation {
            *depth *= 100;
        }
        Some(observation)
    });
}

#[test]
fn a_confirmation_of_an_unknown_leave_is_detected() {
    check(InvariantViolation::UnknownLeaveConfirmed, |mut observation| {
        if let Observation::LeaveConfirmed { knows, .. } = &mut observation {
            *knows = false;
        }
        Some(observation)
    });
}

#[test]
fn an_old_record_is_detected() {
    let mut count = 0;
    check(InvariantViolation::VersionDecreased, move |mut observation| {
        if let Observation::Member { member, .. } = &mut observation {
            count += 1;
            if count % 100 == 0 {
                member.version = older(member.version);
            }
        }
        Some(observation)
    });
}

#[test]
fn a_host_that_forgets_its_own_version_is_detected() {
    let mut count = 0;
    check(InvariantViolation::VersionDecreased, move |mut observation| {
        if let Observation::Own { host: 0, version, .. } = &mut observation {
            count += 1;
            *version = if count == 9 { older(*version) } else { *version };
        }
        Some(observation)
    });
}

#[test]
fn an_event_in_an_older_version_is_detected() {
    check(InvariantViolation::VersionDecreased, |mut observation| {
        if let Observation::Event { event: Event::Cleared(_), member: Some(member), .. } =
            &mut observation
        {
            member.version = older(member.version);
        }
        Some(observation)
    });
}

#[test]
fn too_large_a_table_is_detected() {
    check(InvariantViolation::TableOverflow, |mut observation| {
        if let Observation::Table { members, limit, .. } = &mut observation {
            *members += *limit;
        }
        Some(observation)
    });
}

#[test]
fn a_message_that_had_no_room_is_detected() {
    check(InvariantViolation::TableOverflow, |mut observation| {
        if let Observation::Table { unsent, .. } = &mut observation {
            *unsent = 1;
        }
        Some(observation)
    });
}

#[test]
fn a_node_that_reports_itself_gone_is_detected() {
    check(InvariantViolation::ReportedItself, |mut observation| {
        if let Observation::Own { state, .. } = &mut observation {
            *state = RecordState::Leaving;
        }
        Some(observation)
    });
}

#[test]
fn a_node_that_suspects_itself_is_detected() {
    check(InvariantViolation::ReportedItself, |mut observation| {
        if let Observation::Event { host, event: Event::Suspected { node, .. }, .. } =
            &mut observation
        {
            *node = id(*host);
        }
        Some(observation)
    });
}

#[test]
fn too_long_a_packet_is_detected() {
    check(InvariantViolation::PacketTooLong, |mut observation| {
        if let Observation::Sent { via: Via::Packet, len, limit, .. } = &mut observation {
            *len += *limit;
        }
        Some(observation)
    });
}

#[test]
fn an_overstated_leave_report_is_detected() {
    check(InvariantViolation::LeaveReportOverstated, |mut observation| {
        if let Observation::Left { report, .. } = &mut observation {
            report.confirmed = report.asked + 1;
        }
        Some(observation)
    });
}

#[test]
fn a_confirmation_that_was_not_given_is_detected() {
    check(InvariantViolation::LeaveReportOverstated, |observation| match observation {
        Observation::LeaveConfirmed { .. } => None,
        observation => Some(observation),
    });
}

#[test]
fn a_revival_in_the_same_version_is_detected() {
    let mut dead = BTreeMap::<(usize, NodeId), Version>::new();
    check(InvariantViolation::RevivedInSameVersion, move |mut observation| {
        if let Observation::Member { host, member } = &mut observation
            && !member.standing.is_live()
            && dead.insert((*host, member.node), member.version) == Some(member.version)
        {
            member.standing = MemberStatus::Alive;
        }
        Some(observation)
    });
}

#[test]
fn a_return_event_in_the_same_version_is_detected() {
    let mut dead = BTreeMap::<(usize, NodeId), Version>::new();
    check(InvariantViolation::RevivedInSameVersion, move |mut observation| {
        if let Observation::Event { host, event, member: Some(member), .. } = &mut observation {
            match event {
                Event::Failed { node, .. } | Event::Left(node) => {
                    dead.insert((*host, *node), member.version);
                }
                Event::Returned(node) => {
                    let version = dead.get(&(*host, *node));
                    member.version = version.copied().unwrap_or(member.version);
                }
                _ => (),
            }
        }
        Some(observation)
    });
}

#[test]
fn an_event_out_of_order_is_detected() {
    check(InvariantViolation::IllegalTransition, |mut observation| {
        if let Observation::Event { event, .. } = &mut observation
            && let Event::Suspected { node, .. } = *event
        {
            *event = Event::Cleared(node);
        }
        Some(observation)
    });
}

#[test]
fn a_lost_event_is_detected() {
    check(InvariantViolation::IllegalTransition, |observation| match observation {
        Observation::Event { event: Event::Joined(_), .. } => None,
        observation => Some(observation),
    });
}

#[test]
fn a_dead_member_that_returns_is_detected() {
    check(InvariantViolation::DeadRevived, |observation| match observation {
        Observation::FinalMembers { host, .. } => {
            Some(Observation::Revived { host, node: id(host + 1) })
        }
        observation => Some(observation),
    });
}

#[test]
fn a_false_key_conflict_is_detected() {
    check(InvariantViolation::FalseKeyConflict, |observation| match observation {
        Observation::FinalMembers { host, .. } => Some(Observation::KeyConflict { host }),
        observation => Some(observation),
    });
}

#[test]
fn an_unknown_member_is_detected() {
    check(InvariantViolation::UnknownNode, |mut observation| {
        if let Observation::Member { member, .. } = &mut observation {
            member.node = NodeId([9; 32]);
        }
        Some(observation)
    });
}

#[test]
fn two_records_of_one_version_are_detected() {
    let mut count = 0;
    check(InvariantViolation::ConflictingRecords, move |mut observation| {
        if let Observation::Member { member, .. } = &mut observation {
            count += 1;
            if count == 200 {
                member.bytes = member.bytes.slice(1..);
            }
        }
        Some(observation)
    });
}

#[test]
fn a_failure_without_a_suspicion_is_detected() {
    check(InvariantViolation::FailedWithoutSuspicion, |observation| match observation {
        Observation::Event { event: Event::Suspected { node, .. }, host, member, .. } => {
            // The first host to suspect it reports at once that it has failed.
            let event = Event::Failed { node, by: id(host) };
            Some(Observation::Event { host, event, member, is_calm: false })
        }
        observation => Some(observation),
    });
}
