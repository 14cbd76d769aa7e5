//! Checks of the member lists after the faults.

use super::{Verdict, ensure};
use crate::services::history::History;

pub(super) fn all_agree(history: &History) -> Verdict {
    let expected = history.running().map(|(process, ..)| (process.node_index, false)).collect();
    history.running().try_for_each(|(process, _, snapshot)| {
        ensure(snapshot.live == expected, history.observed_at, || {
            let wrong = snapshot.live.iter().filter(|(node, is)| expected.get(node) != Some(is));
            let missing = expected.keys().filter(|node| !snapshot.live.contains_key(node));
            let wrong: Vec<_> = wrong.map(|(node, _)| node).collect();
            let missing: Vec<_> = missing.collect();
            format!("{process} suspects or wrongly lists {wrong:?}, and lacks {missing:?}")
        })
    })
}

pub(super) fn clients_agree(history: &History) -> Verdict {
    history.running().try_for_each(|(process, _, snapshot)| {
        let Some(listed) = &snapshot.ready_at_client else { return Ok(()) };
        let is_current =
            |(node, epoch)| snapshot.view.get(node).is_some_and(|it| it.epoch == epoch);
        let agrees = listed.len() == snapshot.view.len()
            && listed.iter().all(|(node, epoch)| is_current((node, *epoch)));
        ensure(agrees, history.observed_at, || format!("the client of {process} has {listed:?}"))
    })
}

pub(super) fn none_fails_in_calm(history: &History) -> Verdict {
    let Some(calm_at) = history.calm_at else { return Ok(()) };
    history.running().try_for_each(|(process, lifetime, _)| {
        lifetime.changes.iter().filter(|change| change.at > calm_at).try_for_each(|change| {
            ensure(change.new.is_some(), change.at, || {
                format!("{process} removes n{}", change.node)
            })
        })
    })
}

pub(super) fn leaves_end(history: &History) -> Verdict {
    history.processes.iter().try_for_each(|(process, lifetime)| {
        let Some(at) = lifetime.stopped_at else { return Ok(()) };
        ensure(lifetime.ending.is_some(), at, || format!("{process} is still leaving"))
    })
}
