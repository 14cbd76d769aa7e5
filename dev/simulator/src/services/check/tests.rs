//! Plants a defect for each check in the history of a real run.

use std::{collections::BTreeSet, io, time::Duration};

use rumormill::{protocol::ErrorKind, state::Removal};

use super::{checks, topics, violations};
use crate::{
    fault_log::FaultLog,
    nodes::{ProcessId, RestartAddr, Step},
    services::{
        history::{
            Call, Change, Ending, History, Lifetime, Read, Received, ServiceCall, Shown, Snapshot,
        },
        named_scenarios::{base, named_scenario},
        run,
    },
};

#[test]
fn each_check_finds_its_planted_defects() {
    let scenario = base(3)
        .then(4_000, Step::Drain(2))
        .then(4_001, Step::Restart(2, RestartAddr::Same))
        .then(7_000, Step::Idle);
    let real = run(&scenario);
    assert_eq!(violations(&real), []);
    let defects = || OF_PROTOCOLS.iter().chain(OF_TOPICS).chain(OF_STATE).chain(OF_THE_REST);
    for (number, (check, plant)) in defects().enumerate() {
        let mut history = real.clone();
        plant(&mut history);
        let found = violations(&history);
        assert!(found.iter().any(|found| found.check == *check), "{number}, {check}: {found:?}");
    }
    let planted: BTreeSet<_> = defects().chain(OF_LOAD).map(|(check, _)| *check).collect();
    assert_eq!(planted, checks().map(|(check, _)| check).collect());

    let mut history = real.clone();
    replace_by_gap(&mut history, 1);
    history.is_orderly = false;
    assert_eq!(violations(&history), [], "a gap is enough after a fault");

    let mut history = real;
    lose_last_message_after_gap(&mut history);
    assert!(topics::each_message_or_a_gap(&history).is_err(), "its origin is still a member");
    for lifetime in history.processes.values_mut() {
        let first = lifetime.selected_changes[0];
        lifetime.selected_changes.push(Change { at: Duration::ZERO, node: 1, new: None, ..first });
    }
    assert_eq!(topics::each_message_or_a_gap(&history), Ok(()), "no member hears of it again");
}

#[test]
fn each_check_of_a_loaded_run_finds_its_planted_defects() {
    let real = run(&named_scenario("full-uplink").unwrap());
    assert_eq!(violations(&real), []);
    for (check, plant) in OF_LOAD {
        let mut history = real.clone();
        plant(&mut history);
        let found = violations(&history);
        assert!(found.iter().any(|found| found.check == *check), "{check}: {found:?}");
    }
}

type Defect = (&'static str, fn(&mut History));

const OF_PROTOCOLS: &[Defect] = &[
    ("calls run at most once", |history| call(history).runs.push(Duration::ZERO)),
    ("refused calls do not run", |history| call(history).results[0].1 = Err(ErrorKind::NotSent)),
    ("unsent calls do not run later", |history| {
        call(history).is_unconnected = true;
        call(history).runs[0] += Duration::from_secs(3);
    }),
    ("calls to leavers are refused", |history| {
        call(history).is_to_leaver = true;
        call(history).results[0].1 = Err(ErrorKind::Lost);
    }),
    ("lost calls have a cause", |history| {
        history.faults = FaultLog::default();
        call(history).results[0].1 = Err(ErrorKind::Lost);
    }),
    ("lost service calls have a cause", |history| {
        let from = service_call(history).from.node_index;
        history.faults = FaultLog::default();
        // The fault of a third node is no cause.
        history.faults.add(Duration::ZERO, &Step::Leave((from + 1) % 3));
        service_call(history).lost_to = Some((from + 2) % 3);
        fail_service_call(history, ErrorKind::Lost);
    }),
    ("lost opens have a cause", |history| {
        history.faults = FaultLog::default();
        history.opens[0].error = Some(ErrorKind::Lost);
    }),
    ("calls are intact", |history| call(history).is_garbled = true),
    ("calls succeed in calm", |history| call(history).results[0].1 = Err(ErrorKind::Timeout)),
    ("calls end in time", |history| call(history).results.clear()),
    ("calls end in time", |history| call(history).results[0].0 += Duration::from_secs(11)),
    ("retries are safe", |history| {
        service_call(history).is_idempotent = false;
        service_call(history).runs.push(0);
    }),
    ("retries are safe", |history| service_call(history).runs.clear()),
    ("retries are safe", |history| fail_service_call(history, ErrorKind::Busy)),
    ("service calls succeed in calm", |history| fail_service_call(history, ErrorKind::Timeout)),
    ("service calls end in time", |history| service_call(history).result = None),
    ("handlers end", |history| snapshot(history).busy.push("call/1".into())),
    ("opens run at most once", |history| history.accepts.values_mut().for_each(|runs| *runs += 1)),
    ("opens run at most once", |history| {
        history.opens.last_mut().unwrap().error = Some(ErrorKind::Unreachable);
    }),
    ("streams are intact", |history| read(history).is_garbled = true),
    ("only complete streams end", |history| read(history).len -= 1),
    ("only complete streams end", |history| {
        history.flows.last_mut().unwrap().has_begun_shutdown = false;
    }),
    ("a shutdown means delivery", |history| read(history).error = Some(io::ErrorKind::Other)),
    ("streams succeed in calm", |history| history.opens.last_mut().unwrap().is_complete = false),
    ("streams end", |history| history.opens[0].ended_at = None),
];

const OF_TOPICS: &[Defect] = &[
    ("topics are in order", |history| received(history).reverse()),
    ("topics are in order", |history| received(history).extend_from_within(..1)),
    ("topics are in order", |history| received(history)[0].1 = Received::Garbled),
    ("topics are not replayed", |history| {
        let successor = history.processes.values_mut().next_back().unwrap();
        successor.started_at += Duration::from_secs(60);
    }),
    ("gaps are of owed messages", |history| replace_by_gap(history, 10)),
    ("gaps are of owed messages", |history| {
        received(history).push((Duration::ZERO, Received::Gap { origin: Some(9), count: None }));
    }),
    ("topics succeed in calm", |history| _ = received(history).pop()),
    // The last message of a process that has left.
    ("each message or a gap", |history| {
        let position = last_of_leaver(history);
        received(history).remove(position);
        history.is_orderly = false;
    }),
    // A gap that comes too early, one that is too short, and one in an orderly run.
    ("each message or a gap", |history| {
        let position = last_of_leaver(history);
        replace_by_gap(history, 1);
        received(history)[position].0 = Duration::ZERO;
        history.is_orderly = false;
    }),
    ("each message or a gap", |history| {
        replace_by_gap(history, 0);
        history.is_orderly = false;
    }),
    ("each message or a gap", |history| replace_by_gap(history, 1)),
    ("no needless gap", add_gap),
];

const OF_LOAD: &[Defect] = &[
    ("no needless gap", add_gap),
    ("load drops no member", |history| {
        lifetime(history).selected_changes[0].removal = Some(Removal::Failed);
    }),
    // At the slow node, and at another one.
    ("slow links cost no more bytes", |history| waste_bytes(history, 1, 25)),
    ("slow links cost no more bytes", |history| waste_bytes(history, 0, 100)),
    ("calls recover from a flood", |history| history.recoveries[0].error = Some(ErrorKind::Busy)),
    ("the cluster recovers", |history| history.calm_at = Some(Duration::from_secs(120))),
];

const OF_STATE: &[Defect] = &[
    ("states are genuine", |history| lifetime(history).states.fill([0; 8])),
    ("states never go back", |history| lifetime(history).changes.reverse()),
    ("states never go back", |history| {
        history.set_back.extend(0..3);
        lifetime(history).changes.reverse();
    }),
    ("states never go back", |history| show_leaver_again(history, u64::MAX)),
    ("states never go back", |history| {
        history.set_back.insert(LEAVER.node_index);
        show_leaver_again(history, 0);
    }),
    ("changes follow each other", |history| change(history).old = None),
    ("changes follow each other", |history| change(history).is_restart ^= true),
    ("changes follow each other", |history| {
        lifetime(history).selected_changes[0].is_restart = true
    }),
    ("a restart deselects no member", |history| {
        lifetime(history).selected_changes[0].removal = Some(Removal::Deselected);
    }),
    ("a leave delivers the state", |history| {
        history.processes.get_mut(&LEAVER).unwrap().states.push([0; 8]);
    }),
    ("states agree", |history| snapshot(history).view.get_mut(&1).unwrap().digest = None),
    ("changes add up", |history| change(history).new = None),
    ("changes add up", |history| lifetime(history).keys.clear()),
    ("shared values agree", |history| _ = snapshot(history).shared.pop_first()),
    ("shared values agree", |history| lifetime(history).is_synced = false),
    ("shared values agree", |history| {
        history.processes.get_mut(&LEAVER).unwrap().merged.push(u64::MAX);
    }),
    ("owners agree", |history| snapshot(history).owners += 1),
    ("owners agree", |history| lifetime(history).partitions.clear()),
];

const OF_THE_REST: &[Defect] = &[
    ("no task panics", |history| history.panics = 1),
    ("spans form no chain", |history| history.nested_span = Some("handle")),
    ("tasks end with their nodes", |history| history.tasks_left = 1),
    ("the agreement lasts", |history| history.calm_at = None),
    ("members agree", |history| _ = snapshot(history).live.insert(9, false)),
    ("clients agree", |history| _ = snapshot(history).ready_at_client.as_mut().unwrap().pop_last()),
    ("leaves end", |history| history.processes.get_mut(&LEAVER).unwrap().ending = None),
    ("no member fails in calm", |history| {
        let at = history.observed_at;
        *change(history) = Change { at, new: None, ..*change(history) };
    }),
    ("acked writes survive", |history| {
        history.processes.values_mut().skip(1).for_each(|lifetime| lifetime.stored.clear());
    }),
    ("owners have different names", |history| history.puts[0].has_twins = true),
    ("a drained store is empty", |history| lifetime(history).ending = Some(Ending::Drained)),
    ("writes succeed in calm", |history| history.puts.last_mut().unwrap().is_acked = Some(false)),
    ("writes are at their owners", |history| _ = lifetime(history).stored.pop_first()),
];

const LEAVER: ProcessId = ProcessId { node_index: 2, start: 0 };

/// Returns what the first node has recorded, which runs throughout.
fn lifetime(history: &mut History) -> &mut Lifetime {
    history.processes.values_mut().next().unwrap()
}

fn snapshot(history: &mut History) -> &mut Snapshot {
    lifetime(history).snapshot.as_mut().unwrap()
}

fn change(history: &mut History) -> &mut Change {
    lifetime(history).changes.iter_mut().rfind(|change| change.old.is_some()).unwrap()
}

/// Shows the last state of the process that has left after those of its successor.
fn show_leaver_again(history: &mut History, epoch: u64) {
    let changes = &mut lifetime(history).changes;
    let is_of_leaver = |shown: &Shown| shown.version.is_some_and(|(writer, _)| writer == LEAVER);
    let last = changes.iter().filter_map(|change| change.new).rfind(is_of_leaver).unwrap();
    let new = Some(Shown { epoch, ..last });
    changes.push(Change { node: LEAVER.node_index, new, ..changes[0] });
}

fn call(history: &mut History) -> &mut Call {
    history.calls.values_mut().next_back().unwrap()
}

fn service_call(history: &mut History) -> &mut ServiceCall {
    history.service_calls.last_mut().unwrap()
}

fn fail_service_call(history: &mut History, error: ErrorKind) {
    service_call(history).result.as_mut().unwrap().1 = Err(error);
}

fn read(history: &mut History) -> &mut Read {
    history.reads.iter_mut().rfind(|read| read.len > 0).unwrap()
}

fn received(history: &mut History) -> &mut Vec<(Duration, Received)> {
    &mut lifetime(history).received[0]
}

fn add_gap(history: &mut History) {
    received(history).push((Duration::ZERO, Received::Gap { origin: Some(1), count: None }));
}

/// Gives all nodes their traffic of the quick links, and one of them so many percent more.
fn waste_bytes(history: &mut History, node: u16, percent: u64) {
    history.traffic = history.load.as_ref().unwrap().quick_traffic.clone();
    let traffic = history.traffic.get_mut(&node).unwrap();
    traffic.sent += (traffic.sent + traffic.received) * percent / 100;
}

fn last_of_leaver(history: &mut History) -> usize {
    let is_of_leaver = |event| matches!(event, Received::Message { origin: LEAVER, .. });
    received(history).iter().rposition(|(_, event)| is_of_leaver(*event)).unwrap()
}

fn replace_by_gap(history: &mut History, count: usize) {
    let position = last_of_leaver(history);
    let origin = Some(LEAVER.node_index);
    received(history)[position].1 = Received::Gap { origin, count: Some(count) };
}

/// Has node 1 publish a message that reaches no process, after all have got a gap of unknown size.
fn lose_last_message_after_gap(history: &mut History) {
    history.is_orderly = false;
    for (process, lifetime) in &mut history.processes {
        lifetime.received[0].push((Duration::ZERO, Received::Gap { origin: Some(1), count: None }));
        if process.node_index == 1 {
            lifetime.published[0].push(history.observed_at);
        }
    }
}
