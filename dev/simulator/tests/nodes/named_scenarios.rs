//! The named scenarios, each with what it must lead to.

use std::time::Duration;

use rumormill_gossip::{Event, MemberStatus};
use rumormill_simulator::nodes::{
    Cluster, ExitReason, LogEvent, RunReport, SCENARIOS, Scenario, Step, Transports,
    named_scenario, run, violations,
};
use rumormill_testkit::rows;

fn check(name: &str) -> RunReport {
    let scenario = named_scenario(name).expect("there is such a scenario");
    for transports in rows([], [Transports::Stream, Transports::Datagram]) {
        check_run(Scenario { transports, ..scenario.clone().with_seed(2) });
    }
    check_run(scenario)
}

fn check_run(scenario: Scenario) -> RunReport {
    let report = run(&scenario);
    let violations = violations(&report);
    let replay = format!(
        "cargo run --release -p rumormill-simulator --bin simulate -- {} --seed {}",
        scenario.name, scenario.seed
    );
    assert!(violations.is_empty(), "{:?}: {violations:#?}\n{replay}", scenario.transports);
    report
}

fn count_events(report: &RunReport, is_match: impl Fn(&Event) -> bool) -> usize {
    let events = report.log.iter().filter_map(|entry| match &entry.event {
        LogEvent::MemberEvent { event, .. } => Some(event),
        _ => None,
    });
    events.filter(|event| is_match(event)).count()
}

fn failures(report: &RunReport) -> usize {
    count_events(report, |event| matches!(event, Event::Failed { .. }))
}

fn conflicts(report: &RunReport) -> usize {
    count_events(report, |event| matches!(event, Event::IdentityConflict { .. }))
}

/// The reports that two processes run with the key of a member.
fn key_reports(report: &RunReport) -> usize {
    count_events(
        report,
        |event| matches!(event, Event::NameConflict { holder, rival, .. } if holder == rival),
    )
}

#[test]
fn no_member_is_suspected_without_faults() {
    let report = check("calm");
    assert_eq!(count_events(&report, |event| matches!(event, Event::Suspected { .. })), 0);
    let answers = report.log.iter().filter(|entry| {
        matches!(entry.event, LogEvent::RequestFinished { is_right: Some(true), .. })
    });
    assert_eq!(answers.count(), 16, "every question is answered");
}

#[test]
fn a_crash_is_noticed_by_all() {
    // Nine nodes report the first crash, and eight the second one.
    assert_eq!(failures(&check("crash")), 17);
}

#[test]
fn a_member_with_a_new_address_returns() {
    let report = check("moved");
    assert_eq!(count_events(&report, |event| matches!(event, Event::Returned(_))), 7);
}

#[test]
fn a_member_that_leaves_does_not_fail() {
    let report = check("leave");
    assert_eq!(failures(&report), 0);
    let is_success = |entry: &&_| match entry {
        LogEvent::Ended { how: ExitReason::Left(report), .. } => {
            report.is_some_and(|report| report.is_success())
        }
        _ => false,
    };
    let ends: Vec<_> = report.log.iter().map(|entry| entry.event.clone()).collect();
    assert_eq!(ends.iter().filter(is_success).count(), 2);
}

#[test]
fn partitions_merge_after_healing() {
    let report = check("partition");
    // Each of four nodes reports five others, and each of five reports four.
    assert_eq!(failures(&report), 40);
    assert_eq!(count_events(&report, |event| matches!(event, Event::Returned(_))), 40);
}

#[test]
fn a_member_that_one_node_cannot_hear_does_not_fail() {
    assert_eq!(failures(&check("oneway")), 0);
}

#[test]
fn a_long_pause_is_a_failure_that_passes() {
    let report = check("pause");
    assert!(6 <= failures(&report), "all others miss it");
    let histories = report.timeline();
    let last = histories.values().filter_map(|history| history.last());
    assert!(last.into_iter().all(|(_, standing)| *standing == Some(MemberStatus::Alive)));
}

#[test]
fn packet_loss_makes_no_running_member_fail() {
    let report = check("lossy");
    assert!(
        50 < report.tally.get("datagrams lost") && 50 < report.tally.get("datagrams duplicated")
    );
    assert_eq!(failures(&report), 7, "one has crashed");
}

#[test]
fn a_wide_area_only_takes_longer() {
    assert_eq!(failures(&check("wide")), 7);
}

#[test]
fn rumors_reach_all_though_halves_are_parted_for_a_while() {
    let report = check("rumors");
    let sent =
        report.log.iter().filter(|entry| matches!(entry.event, LogEvent::RumorSent { .. })).count();
    let received = report
        .log
        .iter()
        .filter(|entry| matches!(entry.event, LogEvent::RumorReceived { .. }))
        .count();
    assert_eq!(
        (sent, received),
        (73, 7 * 73),
        "each of eight broadcasts nine times, and one once more"
    );
}

#[test]
fn members_come_and_go() {
    let report = check("churn");
    let starts = report.log.iter().filter(|entry| matches!(entry.event, LogEvent::Started { .. }));
    assert_eq!(starts.count(), 16);
}

#[test]
fn nodes_whose_clocks_were_set_return_as_members() {
    let report = check("clock");
    assert_eq!(conflicts(&report) + key_reports(&report), 0);
    let received =
        report.log.iter().filter(|entry| matches!(entry.event, LogEvent::RumorReceived { .. }));
    assert_eq!(received.count(), 6 * 6, "all others hear the restarted nodes");
}

#[test]
fn the_later_of_two_processes_with_one_key_ends_and_members_report_it() {
    let report = check("clone");
    let find = |is_match: fn(&LogEvent) -> bool| {
        report.log.iter().find(|entry| is_match(&entry.event)).expect("it happens")
    };
    let cloned = find(|event| matches!(event, LogEvent::StepDone(Step::Clone(_))));
    let ended = find(|event| {
        matches!(event, LogEvent::MemberEvent { event: Event::IdentityConflict { .. }, .. })
    });
    let LogEvent::MemberEvent { process, .. } = &ended.event else { unreachable!() };
    assert_eq!((conflicts(&report), process.node_index), (1, 6), "only the clone ends");
    assert!(ended.at - cloned.at < Duration::from_secs(3), "{:?}", ended.at - cloned.at);
    assert!(2 <= key_reports(&report), "members report it");
}

#[test]
fn a_name_conflict_is_reported() {
    let report = check("names");
    assert_eq!(count_events(&report, |event| matches!(event, Event::NameConflict { .. })), 5);
}

#[test]
fn strangers_on_recycled_addresses_stay_strangers() {
    let report = check("strangers");
    let foreign = report
        .log
        .iter()
        .filter(|entry| matches!(entry.event, LogEvent::Started { cluster: Cluster::Other, .. }));
    assert_eq!(foreign.count(), 2);
    assert_eq!(conflicts(&report), 0);
}

#[test]
fn every_name_is_tested_here() {
    let text = include_str!("named_scenarios.rs");
    assert!(SCENARIOS.iter().all(|(name, _)| text.contains(&format!("check(\"{name}\")"))));
}
