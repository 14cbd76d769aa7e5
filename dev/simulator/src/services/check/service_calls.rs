//! Checks of calls to a service and to an owner.

use super::{Verdict, calls::TIMER_ERROR, ensure};
use crate::services::history::{History, ServiceCall};

/// Only an idempotent call runs twice, and an error covers all attempts.
pub(super) fn retries_are_safe(history: &History) -> Verdict {
    all(history, |call| match call.result {
        Some((_, Err(error))) if !error.may_have_run() => call.runs.is_empty(),
        Some((_, Ok(replier))) if !call.runs.contains(&replier) => false,
        _ => call.runs.len() <= if call.is_idempotent { MAX_RUNS } else { 1 },
    })
}

/// A caller that leaves may cut its own calls off.
pub(super) fn succeed_in_calm(history: &History) -> Verdict {
    all(history, |call| match call.result {
        Some((at, Err(_))) => !call.must_succeed || history.has_stopped(call.from, at),
        _ => true,
    })
}

/// The fault has to concern the member that the error names.
pub(super) fn lost_have_a_cause(history: &History) -> Verdict {
    all(history, |call| {
        let Some((at, result)) = call.result else { return true };
        call.lost_to.is_none_or(|to| !history.is_needless_loss(call.from, to, at, result.err()))
    })
}

/// All attempts share one deadline.
pub(super) fn end_in_time(history: &History) -> Verdict {
    all(history, |call| call.result.is_some_and(|(at, _)| at <= call.deadline + TIMER_ERROR))
}

fn all(history: &History, holds: impl Fn(&ServiceCall) -> bool) -> Verdict {
    history.service_calls.iter().enumerate().try_for_each(|(number, call)| {
        let at = call.result.map_or(call.deadline, |(at, _)| at);
        ensure(holds(call), at, || format!("service call {number}: {call:?}"))
    })
}

/// As docs/guide/services.md promises.
const MAX_RUNS: usize = 4;
