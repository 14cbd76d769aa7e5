//! Checks of streams.

use super::{Verdict, ensure};
use crate::services::history::{Flow, History, Open, Read};

/// No more handlers run than there are opens that may have run.
pub(super) fn open_at_most_once(history: &History) -> Verdict {
    history.accepts.iter().try_for_each(|(lane, handlers)| {
        let opens = || history.opens.iter().filter(|open| open.lane == *lane);
        let possible = opens().filter(|open| open.error.is_none_or(|error| error.may_have_run()));
        ensure(*handlers <= possible.count(), history.observed_at, || {
            format!("{handlers} handlers have run for {:?}", opens().collect::<Vec<_>>())
        })
    })
}

pub(super) fn lost_opens_have_a_cause(history: &History) -> Verdict {
    all_opens(history, |open| {
        open.ended_at
            .is_none_or(|at| !history.is_needless_loss(open.from, open.lane.to, at, open.error))
    })
}

pub(super) fn are_intact(history: &History) -> Verdict {
    all_reads(history, |read, flow| {
        read.flow.is_none() || (!read.is_garbled && flow.is_some_and(|flow| read.len <= flow.len))
    })
}

pub(super) fn only_complete_end(history: &History) -> Verdict {
    all_reads(history, |read, flow| {
        read.error.is_some()
            || flow.is_some_and(|flow| flow.has_begun_shutdown && read.len == flow.len)
    })
}

/// Once `shutdown` has returned, the reader gets all bytes and the end.
pub(super) fn shutdown_means_delivery(history: &History) -> Verdict {
    all_reads(history, |read, flow| {
        read.error.is_none() || !flow.is_some_and(|flow| flow.is_shut_down)
    })
}

/// An opener that leaves may cut its own streams off.
pub(super) fn succeed_in_calm(history: &History) -> Verdict {
    all_opens(history, |open| {
        let is_excused = open.ended_at.is_none_or(|at| history.has_stopped(open.from, at));
        !open.must_succeed || open.is_complete || is_excused
    })
}

pub(super) fn end(history: &History) -> Verdict {
    all_opens(history, |open| open.ended_at.is_some())
}

fn all_opens(history: &History, holds: impl Fn(&Open) -> bool) -> Verdict {
    let mut opens = history.opens.iter();
    opens.try_for_each(|open| ensure(holds(open), open.begun_at, || format!("{open:?}")))
}

fn all_reads(history: &History, holds: impl Fn(&Read, Option<&Flow>) -> bool) -> Verdict {
    history.reads.iter().try_for_each(|read| {
        let flow = read.flow.and_then(|number| history.flows.get(number));
        ensure(holds(read, flow), read.at, || format!("{read:?} of {flow:?}"))
    })
}
