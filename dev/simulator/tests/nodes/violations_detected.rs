//! Each check detects a violation: the log of a run that passes is changed, and the check fails.

use std::{sync::LazyLock, time::Duration};

use rumormill_gossip::{Event, Gap, MemberStatus, Version};
use rumormill_simulator::nodes::{
    Cluster, LogEntry, LogEvent, MemberView, ProcessId, RunReport, checks, named_scenario, run,
    violations,
};
use rumormill_transport_api::NodeId;

static CALM: LazyLock<RunReport> = LazyLock::new(|| real("calm"));
static CLONE: LazyLock<RunReport> = LazyLock::new(|| real("clone"));
static CRASH: LazyLock<RunReport> = LazyLock::new(|| real("crash"));
static LEAVE: LazyLock<RunReport> = LazyLock::new(|| real("leave"));
static NAMES: LazyLock<RunReport> = LazyLock::new(|| real("names"));
static RUMORS: LazyLock<RunReport> = LazyLock::new(|| real("rumors"));
static STRANGERS: LazyLock<RunReport> = LazyLock::new(|| real("strangers"));

fn real(name: &str) -> RunReport {
    let report = run(&named_scenario(name).expect("there is such a scenario"));
    assert_eq!(violations(&report), [], "{name} as it was");
    report
}

/// Asserts that `check` fails after the log was changed.
fn check_detects(check: &str, report: &RunReport, change: impl FnOnce(&mut Vec<LogEntry>)) {
    let mut report = report.clone();
    change(&mut report.log);
    let violations = violations(&report);
    let is_detected = violations.iter().any(|violation| violation.check == check);
    assert!(is_detected, "{check} notices nothing: {violations:?}");
}

fn position(log: &[LogEntry], is_match: impl Fn(&LogEvent) -> bool) -> usize {
    log.iter().position(|entry| is_match(&entry.event)).expect("it happens in this scenario")
}

fn last(log: &[LogEntry], is_match: impl Fn(&LogEvent) -> bool) -> usize {
    log.iter().rposition(|entry| is_match(&entry.event)).expect("it happens in this scenario")
}

fn process(index: u16) -> ProcessId {
    ProcessId { node_index: index, start: 0 }
}

fn node(log: &[LogEntry], of: ProcessId) -> NodeId {
    let found = log.iter().find_map(|entry| match entry.event {
        LogEvent::Started { process, node, .. } if process == of => Some(node),
        _ => None,
    });
    found.expect("it started")
}

/// Adds an event right before the end of the observation.
fn add(log: &mut Vec<LogEntry>, event: LogEvent) {
    let at = position(log, |event| *event == LogEvent::ObservationEnded);
    log.insert(at, LogEntry { at: log[at].at, event });
}

fn known(log: &mut [LogEntry], is_match: impl Fn(&MemberView) -> bool) -> &mut MemberView {
    let found = log.iter_mut().rev().find_map(|entry| match &mut entry.event {
        LogEvent::MemberChanged { member, .. } if is_match(member) => Some(member),
        _ => None,
    });
    found.expect("somebody shows it")
}

fn is_failed(event: &LogEvent) -> bool {
    matches!(event, LogEvent::MemberEvent { event: Event::Failed { .. }, .. })
}

#[test]
fn every_check_is_tested_here() {
    let text = include_str!("violations_detected.rs");
    for check in checks() {
        assert!(text.contains(&format!("check_detects(\"{}\"", check.name())), "{}", check.name());
    }
}

#[test]
fn two_steps_that_do_not_follow() {
    let is_joined =
        |event: &LogEvent| matches!(event, LogEvent::MemberEvent { event: Event::Joined(_), .. });
    check_detects("legal steps", &CALM, |log| _ = log.remove(position(log, is_joined)));
    check_detects("legal steps", &CALM, |log| {
        let at = position(log, is_joined);
        log.insert(at, log[at].clone());
    });
    check_detects("legal steps", &CALM, |log| {
        let event = Event::Cleared(node(log, process(1)));
        add(log, LogEvent::MemberEvent { process: process(0), event });
    });
    check_detects("legal steps", &CALM, |log| {
        known(log, |_| true).standing = MemberStatus::Suspected;
    });
}

#[test]
fn a_message_that_is_lost_without_a_fault() {
    check_detects("losses have a cause", &CALM, |log| {
        log.remove(last(log, |event| matches!(event, LogEvent::Received { .. })));
    });
}

#[test]
fn a_failure_without_suspicion() {
    let is_suspicion = |event: &LogEvent| {
        matches!(event, LogEvent::MemberEvent { event: Event::Suspected { .. }, .. })
    };
    check_detects("suspected first", &CRASH, |log| {
        log.retain(|entry| !is_suspicion(&entry.event));
    });
    // A member that still runs gets the full suspicion, and one that has crashed a short one.
    for (is_running, millis) in [(true, 2900), (false, 190)] {
        check_detects("suspected first", &CRASH, |log| {
            log.retain(|entry| !(is_running && matches!(entry.event, LogEvent::Ended { .. })));
            let failed = position(log, is_failed);
            let at = log[failed].at - Duration::from_millis(millis);
            log[..failed].iter_mut().filter(|entry| is_suspicion(&entry.event)).for_each(|entry| {
                entry.at = at;
            });
        });
    }
}

#[test]
fn a_version_that_falls_or_rises_from_the_dead_or_says_two_things() {
    check_detects("versions", &CALM, |log| {
        let at = last(log, |event| matches!(event, LogEvent::MemberChanged { .. }));
        let LogEvent::MemberChanged { process, mut member } = log[at].event else { return };
        member.version = Version { n: 0, ..member.version };
        add(log, LogEvent::MemberChanged { process, member });
    });
    check_detects("versions", &CRASH, |log| {
        let at = last(
            log,
            |event| matches!(event, LogEvent::MemberChanged { member, .. } if member.standing == MemberStatus::Failed),
        );
        let LogEvent::MemberChanged { process, mut member } = log[at].event else { return };
        member.standing = MemberStatus::Alive;
        add(log, LogEvent::MemberChanged { process, member });
    });
    check_detects("versions", &CALM, |log| known(log, |_| true).content_hash ^= 1);
}

#[test]
fn a_node_that_reports_itself() {
    check_detects("never dead in its own eyes", &CALM, |log| {
        let (own, by) = (node(log, process(0)), node(log, process(1)));
        add(
            log,
            LogEvent::MemberEvent {
                process: process(0),
                event: Event::Suspected { node: own, by },
            },
        );
    });
    check_detects("never dead in its own eyes", &CALM, |log| {
        let (own, mut member) = (node(log, process(0)), *known(log, |_| true));
        member.node = own;
        add(log, LogEvent::MemberChanged { process: process(0), member });
    });
}

#[test]
fn a_crash_that_one_node_does_not_report() {
    check_detects("a crash is noticed by all", &CRASH, |log| {
        let gone = node(log, process(3));
        log.retain(|entry| match &entry.event {
            LogEvent::MemberChanged { process, member } => {
                process.node_index != 5
                    || member.node != gone
                    || member.standing == MemberStatus::Alive
            }
            _ => true,
        });
        let at = last(log, |event| matches!(event, LogEvent::Wakes(_)));
        log[at].at += Duration::from_secs(100);
        let over = position(log, |event| *event == LogEvent::ObservationEnded);
        let turns = log.remove(at);
        log.insert(over.min(at), turns);
    });
}

#[test]
fn a_failure_of_a_running_member() {
    check_detects("no false failure in calm", &CRASH, |log| {
        let (node, by) = (node(log, process(1)), node(log, process(0)));
        add(log, LogEvent::MemberEvent { process: process(0), event: Event::Failed { node, by } });
    });
}

#[test]
fn a_member_list_that_differs() {
    check_detects("convergence after calm", &CALM, |log| {
        known(log, |_| true).version.n += 1;
    });
    check_detects("convergence after calm", &CALM, |log| {
        let gone = node(log, process(2));
        log.retain(
            |entry| !matches!(&entry.event, LogEvent::MemberChanged { member, .. } if member.node == gone),
        );
    });
    check_detects("convergence after calm", &CRASH, |log| {
        known(log, |known| known.standing == MemberStatus::Failed).standing = MemberStatus::Alive;
    });
}

#[test]
fn a_member_of_another_cluster() {
    let foreign_process = |log: &[LogEntry]| {
        let found = log.iter().find_map(|entry| match entry.event {
            LogEvent::Started { process, cluster: Cluster::Other, .. } => Some(process),
            _ => None,
        });
        found.expect("there is one")
    };
    check_detects("clusters apart", &STRANGERS, |log| {
        let event = Event::Joined(node(log, foreign_process(log)));
        add(log, LogEvent::MemberEvent { process: process(0), event });
    });
    check_detects("clusters apart", &STRANGERS, |log| {
        let mut member = *known(log, |_| true);
        member.node = node(log, process(0));
        add(log, LogEvent::MemberChanged { process: foreign_process(log), member });
    });
}

#[test]
fn a_conflict_that_is_not_told_or_is_none() {
    let is_key_conflict = |event: &LogEvent| {
        matches!(event, LogEvent::MemberEvent { event: Event::IdentityConflict { .. }, .. })
    };
    check_detects("conflicts are told", &CLONE, |log| {
        // If the conflict had not been reported, the process would still run.
        let at = position(log, is_key_conflict);
        log.remove(at);
        log.retain(
            |entry| !matches!(entry.event, LogEvent::Ended { process, .. } if process == self::process(6)),
        );
    });
    check_detects("conflicts are told", &CLONE, |log| {
        let at = position(log, is_key_conflict);
        let LogEvent::MemberEvent { process, .. } = &mut log[at].event else { return };
        *process = self::process(0);
    });
    check_detects("conflicts are told", &NAMES, |log| {
        let at = position(
            log,
            |event| matches!(event, LogEvent::MemberEvent { process, event: Event::NameConflict { .. } } if process.node_index == 4),
        );
        log.remove(at);
    });
}

#[test]
fn a_message_that_comes_twice_or_was_never_sent() {
    let is_message = |event: &LogEvent| matches!(event, LogEvent::Received { .. });
    check_detects("at most once", &CALM, |log| {
        let at = position(log, is_message);
        log.insert(at, log[at].clone());
    });
    check_detects("at most once", &CALM, |log| {
        let sent = position(log, |event| matches!(event, LogEvent::Sent(_)));
        log.remove(sent);
    });
    check_detects("at most once", &CALM, |log| {
        let at = position(log, is_message);
        let LogEvent::Received { process, .. } = &mut log[at].event else { return };
        process.node_index += 1;
    });
    check_detects("at most once", &CALM, |log| {
        add(log, LogEvent::RequestFinished { process: process(0), is_right: Some(false) });
    });
}

#[test]
fn a_rumor_that_is_heard_twice_or_not_at_all() {
    let is_rumor = |event: &LogEvent| matches!(event, LogEvent::RumorReceived { .. });
    check_detects("rumors reach all", &RUMORS, |log| {
        let at = position(log, is_rumor);
        log.remove(at);
    });
    check_detects("rumors reach all", &RUMORS, |log| {
        let entry = log[position(log, is_rumor)].clone();
        add(log, entry.event);
    });
    check_detects("rumors reach all", &RUMORS, |log| {
        let at = position(log, is_rumor);
        let LogEvent::RumorReceived { is_right, .. } = &mut log[at].event else { return };
        *is_right = false;
    });
    check_detects("rumors reach all", &RUMORS, |log| {
        let LogEvent::RumorReceived { process, id, .. } = log[position(log, is_rumor)].event else {
            return;
        };
        let gap = Gap { origin: id.origin, epoch: id.epoch, from: id.number, to: id.number };
        add(log, LogEvent::RumorGap { process, gap });
    });
    check_detects("rumors reach all", &RUMORS, |log| {
        let LogEvent::RumorReceived { process, mut id, .. } = log[position(log, is_rumor)].event
        else {
            return;
        };
        id.number += 1000;
        add(log, LogEvent::RumorReceived { process, id, is_right: true });
    });
    check_detects("rumors reach all", &RUMORS, |log| {
        let LogEvent::RumorSent { process, id } =
            log[position(log, |event| matches!(event, LogEvent::RumorSent { .. }))].event
        else {
            return;
        };
        add(log, LogEvent::RumorReceived { process, id, is_right: true });
    });
}

#[test]
fn message_counters_that_do_not_add_up() {
    for change in [
        (|snapshot| snapshot.classes[0].sent += 1) as fn(&mut rumormill_endpoint::Snapshot),
        |snapshot| snapshot.classes[2].delivered += 1,
        |snapshot| snapshot.classes[1].delivered += 10_000,
    ] {
        check_detects("ledgers balance", &CALM, |log| {
            let at = position(log, |event| matches!(event, LogEvent::Closed { .. }));
            let LogEvent::Closed { snapshot, .. } = &mut log[at].event else { return };
            change(snapshot);
        });
    }
}

#[test]
fn a_table_that_grows_and_a_task_that_stays() {
    let change_stats =
        |log: &mut Vec<LogEntry>, change: fn(&mut rumormill_simulator::nodes::NodeStats)| {
            let at = last(log, |event| matches!(event, LogEvent::Measured { .. }));
            let LogEvent::Measured { gauge, .. } = &mut log[at].event else { return };
            change(gauge);
        };
    check_detects("within bounds", &CALM, |log| change_stats(log, |gauge| gauge.members += 1));
    check_detects("within bounds", &CALM, |log| change_stats(log, |gauge| gauge.peers += 1));
    check_detects("within bounds", &CALM, |log| change_stats(log, |gauge| gauge.conns += 100));
    check_detects("within bounds", &CALM, |log| change_stats(log, |gauge| gauge.waiting += 10_000));
    check_detects("within bounds", &CALM, |log| {
        let at = position(log, |event| matches!(event, LogEvent::TasksLeft { .. }));
        log[at].event = LogEvent::TasksLeft { tasks: 1 };
    });
}

#[test]
fn too_much_activity() {
    check_detects("a bounded pace", &CALM, |log| add(log, LogEvent::Wakes(1_000_000)));
    check_detects("a bounded pace", &CALM, |log| {
        let event = Event::Updated(node(log, process(1)));
        (0..1000).for_each(|_| {
            add(log, LogEvent::MemberEvent { process: process(0), event: event.clone() })
        });
    });
    check_detects("a bounded pace", &CALM, |log| {
        let at = last(log, |event| matches!(event, LogEvent::Measured { .. }));
        let LogEvent::Measured { gauge, .. } = &mut log[at].event else { return };
        gauge.sent += 100_000;
    });
}

#[test]
fn a_failure_of_a_member_that_left() {
    check_detects("a goodbye is heard", &LEAVE, |log| {
        let at = position(
            log,
            |event| matches!(event, LogEvent::Ended { process, .. } if process.node_index == 5),
        );
        let (node, by) = (node(log, process(5)), node(log, process(0)));
        let event =
            LogEvent::MemberEvent { process: process(0), event: Event::Failed { node, by } };
        log.insert(at + 1, LogEntry { at: log[at].at, event });
    });
}
