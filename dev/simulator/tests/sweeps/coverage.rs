//! Counts of what happened in the runs, to ensure that faults were really tested.

use rumormill_gossip::Event;
use rumormill_simulator::{
    Counts,
    nodes::{CrashKind, ExitReason, LogEvent, RestartAddr, RunReport, Step},
};

/// The events that must happen in the default number of seeds.
const EXPECTED: &[&str] = &[
    "answers",
    "cleared",
    "clones",
    "conflicts of keys",
    "conflicts of names",
    "crashes of machines",
    "crashes of processes",
    "datagrams duplicated",
    "datagrams lost",
    "datagrams unwanted",
    "dials refused",
    "failed",
    "goodbyes",
    "joins",
    "left",
    "messages arrived",
    "messages delayed",
    "partitions",
    "pauses",
    "restarts",
    "restarts elsewhere",
    "returned",
    "rumors heard",
    "rumors said",
    "silences",
    "strangers",
    "streams cut",
    "streams held",
    "suspected",
    "updated",
];

/// Counts the events of a run, and those of its network.
pub(crate) fn count(report: &RunReport) -> Counts {
    let mut counts = report.tally.clone();
    let names = report.log.iter().filter_map(|entry| event_name(&entry.event));
    names.for_each(|name| counts.add(name, 1));
    counts
}

/// Checks that each expected event happened often enough.
pub(crate) fn check(counts: &Counts, seeds: u64) {
    eprintln!("{counts:#?}");
    let min = (seeds / 50).max(1);
    for name in EXPECTED {
        let count = counts.get(name);
        assert!(min <= count, "{name}: {count} in {seeds} seeds, {min} at least");
    }
    assert_eq!(counts.get("events missed"), 0);
}

fn event_name(event: &LogEvent) -> Option<&'static str> {
    Some(match event {
        LogEvent::StepDone(Step::Partition(_)) => "partitions",
        LogEvent::StepDone(Step::PartitionOneWay { .. }) => "silences",
        LogEvent::StepDone(Step::Pause(_)) => "pauses",
        LogEvent::StepDone(Step::Restart(_, RestartAddr::Same)) => "restarts",
        LogEvent::StepDone(Step::Restart(_, RestartAddr::New)) => "restarts elsewhere",
        LogEvent::StepDone(Step::Join) => "joins",
        LogEvent::StepDone(Step::Clone(_)) => "clones",
        LogEvent::StepDone(Step::StartForeignNode(_)) => "strangers",
        LogEvent::StepDone(Step::SetClock { .. }) => "clocks set",
        LogEvent::StepSkipped(_) => "steps skipped",
        LogEvent::Ended { how: ExitReason::Crashed(CrashKind::Machine), .. } => {
            "crashes of machines"
        }
        LogEvent::Ended { how: ExitReason::Crashed(CrashKind::Process), .. } => {
            "crashes of processes"
        }
        LogEvent::Ended { how: ExitReason::Left(Some(report)), .. } if report.is_success() => {
            "goodbyes"
        }
        LogEvent::RequestFinished { is_right: Some(true), .. } => "answers",
        LogEvent::Received { .. } => "messages arrived",
        LogEvent::RumorReceived { .. } => "rumors heard",
        LogEvent::RumorSent { .. } => "rumors said",
        LogEvent::MemberEvent { event, .. } => member_event_name(event),
        _ => return None,
    })
}

fn member_event_name(event: &Event) -> &'static str {
    match event {
        Event::Joined(_) => "joined",
        Event::Suspected { .. } => "suspected",
        Event::Cleared(_) => "cleared",
        Event::Failed { .. } => "failed",
        Event::Returned(_) => "returned",
        Event::Updated(_) => "updated",
        Event::Described(_) => "described",
        Event::Left(_) => "left",
        Event::NameConflict { .. } => "conflicts of names",
        Event::IdentityConflict { .. } => "conflicts of keys",
        _ => "other events",
    }
}
