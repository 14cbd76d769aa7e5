//! Checks of the states of members, their watches, the shared value and the owners.

use std::collections::{BTreeMap, BTreeSet};

use rumormill::state::Removal;

use super::{Verdict, ensure};
use crate::{
    nodes::ProcessId,
    services::history::{Change, History},
};

/// A view shows only states that their member has had.
pub(super) fn is_genuine(history: &History) -> Verdict {
    all_changes(history, |_, change| {
        change.new.is_none_or(|shown| {
            shown.version.is_none_or(|(writer, number)| {
                let written = history.processes.get(&writer).and_then(|all| all.states.get(number));
                written == shown.digest.as_ref()
            })
        })
    })
}

/// A view never shows an older state after a newer one, even if the member was forgotten between them. Only
/// their clocks order two starts, so one whose clock was ahead may be reported as a restart of its successor.
pub(super) fn never_goes_back(history: &History) -> Verdict {
    let mut newest = BTreeMap::new();
    let mut newest_by_start = BTreeMap::new();
    all_changes(history, |process, change| {
        let Some(shown) = change.new.filter(|shown| shown.digest.is_some()) else { return true };
        let key = (process, change.node);
        // Epochs give no order: a node that was forgotten may start again with a lower one.
        match shown.version {
            Some(version) => {
                let start = history.set_back.contains(&change.node).then_some(version.0);
                let in_start = newest_by_start.insert((key, start), version);
                let before = newest.insert(key, (shown.epoch, version));
                in_start.is_none_or(|before| before <= version)
                    && before.is_none_or(|(epoch, before)| before <= version || epoch < shown.epoch)
            }
            None => newest.get(&key).is_none_or(|(epoch, _)| *epoch != shown.epoch),
        }
    })
}

/// Each change begins where the last one has ended, and another epoch is reported as a restart.
pub(super) fn changes_follow_each_other(history: &History) -> Verdict {
    for (process, lifetime) in &history.processes {
        for watch in [&lifetime.changes, &lifetime.selected_changes] {
            let mut last = BTreeMap::new();
            for change in watch {
                let is_restart =
                    change.old.zip(change.new).is_some_and(|(old, new)| old.epoch != new.epoch);
                let before = last.insert(change.node, change.new).flatten();
                let follows = before == change.old && is_restart == change.is_restart;
                ensure(follows, change.at, || {
                    format!("{process} sees {change:?} after {before:?}")
                })?;
            }
        }
    }
    Ok(())
}

/// A member whose new tags have not arrived yet does not look like one that has lost them.
pub(super) fn restart_deselects_none(history: &History) -> Verdict {
    history.processes.iter().try_for_each(|(process, lifetime)| {
        lifetime.selected_changes.iter().try_for_each(|change| {
            let is_deselected = change.removal == Some(Removal::Deselected);
            // The watch reports the restart without the tags once it gives up on them.
            let follows_restart = change.old.is_some_and(|old| old.digest.is_none());
            ensure(!is_deselected || follows_restart, change.at, || {
                format!("{process} sees {change:?}")
            })
        })
    })
}

/// In an orderly run, the members see the last state of a node before they see it go.
pub(super) fn leave_delivers(history: &History) -> Verdict {
    all_changes(history, |process, change| {
        let is_checked = history.is_orderly && !history.has_stopped(process, change.at);
        let last_seen = change.old.filter(|_| is_checked && change.new.is_none());
        let version = last_seen.and_then(|shown| shown.version);
        version.is_none_or(|(writer, number)| number + 1 == history.processes[&writer].states.len())
    })
}

pub(super) fn all_agree(history: &History) -> Verdict {
    for (writer, lifetime, own) in history.running() {
        let expected = own.view.get(&writer.node_index);
        let last = lifetime.states.len().checked_sub(1).map(|number| (writer, number));
        for (process, _, snapshot) in history.running() {
            let shown = snapshot.view.get(&writer.node_index);
            let is_last = shown.is_some_and(|shown| shown.version == last);
            ensure(is_last && shown == expected, history.observed_at, || {
                format!("{process} shows {shown:?} of {writer}, which has {expected:?}")
            })?;
        }
    }
    Ok(())
}

/// The reported changes of the members and of their keys give the view.
pub(super) fn changes_add_up(history: &History) -> Verdict {
    history.running().try_for_each(|(process, lifetime, snapshot)| {
        let mut view = BTreeMap::new();
        for change in &lifetime.changes {
            match change.new {
                Some(shown) => view.insert(change.node, shown),
                None => view.remove(&change.node),
            };
        }
        let at = history.observed_at;
        ensure(view == snapshot.view, at, || format!("{process} has missed a change of a member"))?;
        ensure(lifetime.keys == snapshot.keys, at, || format!("{process} has missed a key"))
    })
}

/// All nodes have what any of them has or has merged. In an orderly run that includes nodes that left.
pub(super) fn shared_values_agree(history: &History) -> Verdict {
    let mut expected = BTreeSet::new();
    for lifetime in history.processes.values() {
        if history.is_orderly || lifetime.stopped_at.is_none() {
            expected.extend(lifetime.merged.iter().copied());
        }
        expected.extend(lifetime.snapshot.iter().flat_map(|snapshot| &snapshot.shared));
    }
    history.running().try_for_each(|(process, lifetime, snapshot)| {
        let at = history.observed_at;
        ensure(lifetime.is_synced, at, || format!("{process} is not synced"))?;
        ensure(snapshot.shared == expected, at, || {
            format!("{process} lacks {:?}", expected.difference(&snapshot.shared))
        })
    })
}

pub(super) fn owners_agree(history: &History) -> Verdict {
    let expected = history.running().next().map(|(.., snapshot)| snapshot.owners_of_view);
    history.running().try_for_each(|(process, lifetime, snapshot)| {
        let at = history.observed_at;
        ensure(Some(snapshot.owners) == expected, at, || format!("{process} has other owners"))?;
        ensure(lifetime.partitions == snapshot.partitions, at, || {
            format!("{process} has missed a change of its partitions")
        })
    })
}

fn all_changes(history: &History, mut holds: impl FnMut(ProcessId, &Change) -> bool) -> Verdict {
    for (process, lifetime) in &history.processes {
        for change in &lifetime.changes {
            ensure(holds(*process, change), change.at, || format!("{process} sees {change:?}"))?;
        }
    }
    Ok(())
}
