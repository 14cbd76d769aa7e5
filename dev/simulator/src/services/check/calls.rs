//! Checks of calls and queries.

use std::time::Duration;

use super::{Verdict, ensure};
use crate::services::history::{Call, History};

pub(super) fn run_at_most_once(history: &History) -> Verdict {
    all(history, |call| call.runs.len() <= 1)
}

pub(super) fn refused_do_not_run(history: &History) -> Verdict {
    all(history, |call| {
        let mut errors = call.results.iter().filter_map(|(_, result)| result.err());
        call.runs.is_empty() || errors.all(|error| error.may_have_run())
    })
}

/// A call that ends while it waits for a conn is withdrawn.
pub(super) fn unsent_do_not_run_later(history: &History) -> Verdict {
    all(history, |call| {
        let is_later = |run: &Duration| call.results.iter().any(|(ended_at, _)| run > ended_at);
        !call.is_unconnected || !call.runs.iter().any(is_later)
    })
}

/// A call to a member that is known to have left is safe to repeat.
pub(super) fn to_leavers_are_refused(history: &History) -> Verdict {
    all(history, |call| {
        let mut results =
            call.results.iter().filter(|(at, _)| !history.has_stopped(call.from, *at));
        !call.is_to_leaver
            || results.all(|(_, result)| result.is_err_and(|error| !error.may_have_run()))
    })
}

pub(super) fn are_intact(history: &History) -> Verdict {
    all(history, |call| !call.is_garbled)
}

/// A caller that leaves may cut its own calls off.
pub(super) fn succeed_in_calm(history: &History) -> Verdict {
    all(history, |call| {
        let mut failures = call.results.iter().filter(|(_, result)| result.is_err());
        !call.must_succeed || failures.all(|(at, _)| history.has_stopped(call.from, *at))
    })
}

pub(super) fn lost_have_a_cause(history: &History) -> Verdict {
    history.calls.iter().try_for_each(|((number, to), call)| {
        call.results.iter().try_for_each(|(at, result)| {
            let is_needless = history.is_needless_loss(call.from, *to, *at, result.err());
            ensure(!is_needless, *at, || format!("call {number} to n{to}: {call:?}"))
        })
    })
}

/// A call has one result by its deadline, and a query has one for each target.
pub(super) fn end_in_time(history: &History) -> Verdict {
    all(history, |call| matches!(call.results[..], [(at, _)] if at <= call.deadline + TIMER_ERROR))
}

pub(super) fn handlers_end(history: &History) -> Verdict {
    history.running().try_for_each(|(process, _, snapshot)| {
        let is_idle = history.calm_at.is_none() || snapshot.busy.is_empty();
        ensure(is_idle, history.observed_at, || format!("{process} runs {:?}", snapshot.busy))
    })
}

fn all(history: &History, holds: impl Fn(&Call) -> bool) -> Verdict {
    history.calls.iter().try_for_each(|((number, to), call)| {
        let at = call.results.first().map_or(call.deadline, |(at, _)| *at);
        ensure(holds(call), at, || format!("call {number} to n{to}: {call:?}"))
    })
}

/// Timers round up to milliseconds.
pub(super) const TIMER_ERROR: Duration = Duration::from_millis(2);
