//! Checks of a history: what docs/guide/ promises of calls, streams, topics and state, and what the example
//! store promises. They read a history and not the nodes, so each is tested with one that was falsified.

mod calls;
mod members;
mod service_calls;
mod state;
mod store;
mod streams;
mod topics;
mod waste;

#[cfg(test)]
mod tests;

use std::time::Duration;

use crate::{nodes::Violation, services::history::History};

/// Returns the first violation that each check finds.
#[must_use]
pub fn violations(history: &History) -> Vec<Violation> {
    let found = checks().filter_map(|(check, holds)| {
        let (at, message) = holds(history).err()?;
        Some(Violation { check, at, message })
    });
    found.collect()
}

/// Whether all running nodes list each other as alive, and no other node.
pub(super) fn has_joined(history: &History) -> bool {
    members::all_agree(history).is_ok()
}

/// Whether all operations have ended, and the nodes agree.
pub(super) fn has_converged(history: &History) -> bool {
    AFTER_FAULTS.iter().all(|(_, holds)| holds(history).is_ok())
}

/// Whether the last operations have had their effects, too.
pub(super) fn is_complete(history: &History) -> bool {
    has_converged(history) && AT_THE_END.iter().all(|(_, holds)| holds(history).is_ok())
}

/// The error has a time, and says what is wrong.
type Verdict = Result<(), (Duration, String)>;
type Check = (&'static str, fn(&History) -> Verdict);

fn checks() -> impl Iterator<Item = Check> {
    ALWAYS.iter().chain(AFTER_FAULTS).chain(AT_THE_END).copied()
}

fn ensure(holds: bool, at: Duration, message: impl FnOnce() -> String) -> Verdict {
    if holds { Ok(()) } else { Err((at, message())) }
}

fn no_task_panics(history: &History) -> Verdict {
    ensure(history.panics == 0, history.observed_at, || "see the standard error".into())
}

fn spans_form_no_chain(history: &History) -> Verdict {
    let Some(name) = history.nested_span else { return Ok(()) };
    Err((history.observed_at, format!("a span '{name}' nests too deeply")))
}

fn tasks_end(history: &History) -> Verdict {
    ensure(history.tasks_left == 0, history.observed_at, || {
        format!("{} tasks run long after all nodes have ended", history.tasks_left)
    })
}

/// Without this, nodes that agree only now and then would be spared the checks of the last operations.
fn agreement_lasts(history: &History) -> Verdict {
    ensure(history.calm_at.is_some(), history.observed_at, || "no last operations were made".into())
}

const ALWAYS: &[Check] = &[
    ("no task panics", no_task_panics),
    ("spans form no chain", spans_form_no_chain),
    ("tasks end with their nodes", tasks_end),
    ("calls run at most once", calls::run_at_most_once),
    ("refused calls do not run", calls::refused_do_not_run),
    ("unsent calls do not run later", calls::unsent_do_not_run_later),
    ("calls to leavers are refused", calls::to_leavers_are_refused),
    ("calls are intact", calls::are_intact),
    ("calls succeed in calm", calls::succeed_in_calm),
    ("lost calls have a cause", calls::lost_have_a_cause),
    ("lost service calls have a cause", service_calls::lost_have_a_cause),
    ("retries are safe", service_calls::retries_are_safe),
    ("service calls succeed in calm", service_calls::succeed_in_calm),
    ("opens run at most once", streams::open_at_most_once),
    ("lost opens have a cause", streams::lost_opens_have_a_cause),
    ("streams are intact", streams::are_intact),
    ("only complete streams end", streams::only_complete_end),
    ("a shutdown means delivery", streams::shutdown_means_delivery),
    ("streams succeed in calm", streams::succeed_in_calm),
    ("topics are in order", topics::are_in_order),
    ("topics are not replayed", topics::are_not_replayed),
    ("gaps are of owed messages", topics::gaps_are_owed),
    ("states are genuine", state::is_genuine),
    ("states never go back", state::never_goes_back),
    ("changes follow each other", state::changes_follow_each_other),
    ("a restart deselects no member", state::restart_deselects_none),
    ("a leave delivers the state", state::leave_delivers),
    ("no member fails in calm", members::none_fails_in_calm),
    ("acked writes survive", store::acked_writes_survive),
    ("owners have different names", store::owners_have_different_names),
    ("a drained store is empty", store::drained_is_empty),
    ("writes succeed in calm", store::succeed_in_calm),
    ("no needless gap", waste::no_needless_gap),
    ("load drops no member", waste::load_drops_no_member),
    ("slow links cost no more bytes", waste::slow_links_cost_no_more),
    ("calls recover from a flood", waste::calls_recover),
    ("the cluster recovers", waste::cluster_recovers),
];

/// These hold some time after the faults have ended.
const AFTER_FAULTS: &[Check] = &[
    ("members agree", members::all_agree),
    ("clients agree", members::clients_agree),
    ("leaves end", members::leaves_end),
    ("calls end in time", calls::end_in_time),
    ("service calls end in time", service_calls::end_in_time),
    ("streams end", streams::end),
    ("states agree", state::all_agree),
    ("changes add up", state::changes_add_up),
    ("shared values agree", state::shared_values_agree),
    ("owners agree", state::owners_agree),
    ("writes are at their owners", store::writes_are_at_their_owners),
];

/// These hold some time after the last operations.
const AT_THE_END: &[Check] = &[
    ("the agreement lasts", agreement_lasts),
    ("handlers end", calls::handlers_end),
    ("topics succeed in calm", topics::succeed_in_calm),
    ("each message or a gap", topics::each_message_or_a_gap),
];
