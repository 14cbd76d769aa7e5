//! Checks of the example store.

use super::{Verdict, ensure};
use crate::services::history::{Ending, History};

/// A hand-over never leaves fewer than two copies. A process that has ended counts with what it had, so a
/// write is lost only if two processes have taken it with them.
pub(super) fn acked_writes_survive(history: &History) -> Verdict {
    let acked = history.puts.iter().enumerate().filter(|(_, put)| put.is_acked == Some(true));
    for (number, put) in acked {
        let holders = history.processes.iter().filter(|(_, all)| all.stored.contains(&number));
        let holders: Vec<_> = holders.map(|(process, _)| process.to_string()).collect();
        ensure(holders.len() >= 2, put.begun_at, || {
            format!("only {holders:?} have write {number}")
        })?;
    }
    Ok(())
}

/// A crashed process and its successor are never two replicas.
pub(super) fn owners_have_different_names(history: &History) -> Verdict {
    history.puts.iter().enumerate().try_for_each(|(number, put)| {
        ensure(!put.has_twins, put.begun_at, || format!("write {number} has owners of one name"))
    })
}

pub(super) fn drained_is_empty(history: &History) -> Verdict {
    history.processes.iter().try_for_each(|(process, lifetime)| {
        let is_empty = lifetime.ending != Some(Ending::Drained) || lifetime.stored.is_empty();
        ensure(is_empty, history.observed_at, || format!("{process} has {:?}", lifetime.stored))
    })
}

pub(super) fn succeed_in_calm(history: &History) -> Verdict {
    history.puts.iter().enumerate().try_for_each(|(number, put)| {
        let has_failed = put.must_succeed && put.is_acked == Some(false);
        ensure(!has_failed, put.begun_at, || format!("write {number} has failed"))
    })
}

/// What any running node has is at exactly its owners. A single node has no quorum, and owns nothing.
pub(super) fn writes_are_at_their_owners(history: &History) -> Verdict {
    if history.running().count() < 2 {
        return Ok(());
    }
    for (number, put) in history.puts.iter().enumerate() {
        ensure(put.is_acked.is_some(), put.begun_at, || format!("write {number} has not ended"))?;
        let exists = history.running().any(|(_, lifetime, _)| lifetime.stored.contains(&number));
        for (process, lifetime, snapshot) in history.running() {
            let should_have = exists && snapshot.owned.contains(&number);
            ensure(lifetime.stored.contains(&number) == should_have, history.observed_at, || {
                format!("{process} {} write {number}", if should_have { "lacks" } else { "keeps" })
            })?;
        }
    }
    Ok(())
}
