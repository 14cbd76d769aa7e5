//! Finds the watches of keys that a change of the view concerns.
//!
//! Two views are compared once for all watches. A watch that is not concerned is not woken, and holds no view, so
//! it keeps no old states in memory either.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem,
    ops::Bound,
    sync::Arc,
};

use rumormill_transport_api::NodeId;
use tokio::sync::Notify;

use crate::{
    member_state::{MemberState, join},
    view::{Member, View},
};

/// The watches of keys on one node.
#[derive(Default)]
pub(crate) struct KeyWatches {
    by_prefix: BTreeMap<Box<[u8]>, BTreeMap<u64, Watch>>,
    last_id: u64,
    /// The present view, while there are watches.
    view: View,
    /// The members of which readers have keys, although this node has let their state go.
    unheld: BTreeSet<NodeId>,
}

/// A member as a reader has it, and as it is now.
pub(crate) type Versions = (NodeId, Option<Member>, Option<Member>);

struct Watch {
    /// The members whose watched keys may have changed, as they were before.
    changed: BTreeMap<NodeId, Option<Member>>,
    reader: Arc<Notify>,
}

impl KeyWatches {
    /// Adds a watch that begins at the present view. Returns its id.
    pub(crate) fn add(&mut self, prefix: &str, view: &View, reader: Arc<Notify>) -> u64 {
        self.update(view);
        self.view = view.clone();
        self.last_id += 1;
        let watches = self.by_prefix.entry(prefix.as_bytes().into()).or_default();
        watches.insert(self.last_id, Watch { changed: BTreeMap::new(), reader });
        self.last_id
    }

    pub(crate) fn remove(&mut self, prefix: &str, id: u64) {
        let watches = self.of(prefix.as_bytes());
        watches.remove(&id);
        if watches.is_empty() {
            self.by_prefix.remove(prefix.as_bytes());
        }
        if self.by_prefix.is_empty() {
            *self = Self::default();
        }
    }

    /// Returns the members that have changed for a watch since the last call. `is_unheld` says whether its reader
    /// already has keys of a member without that member's state.
    pub(crate) fn take(
        &mut self,
        prefix: &str,
        id: u64,
        is_unheld: impl Fn(NodeId) -> bool,
    ) -> Vec<Versions> {
        let watch =
            self.of(prefix.as_bytes()).get_mut(&id).expect("invariant: the watch was added");
        let mut versions = Vec::new();
        for (node, old) in mem::take(&mut watch.changed) {
            let new = self.view.get(node);
            let has_keys = |old: &Member| old.state().is_some() || is_unheld(node);
            if old.as_ref().is_some_and(|old| has_keys(old) && lacks_state(old, new)) {
                self.unheld.insert(node);
            }
            versions.push((node, old, new.cloned()));
        }
        versions
    }

    /// Takes the present view, and wakes the watches of the keys that differ in it.
    pub(crate) fn update(&mut self, view: &View) {
        if self.by_prefix.is_empty() || Arc::ptr_eq(&self.view.members, &view.members) {
            return;
        }
        let before = mem::replace(&mut self.view, view.clone());
        for (node, old, new) in join(before.ids().zip(&before), view.ids().zip(view)) {
            for prefix in self.concerned(node, old, new) {
                for watch in self.of(&prefix).values_mut() {
                    watch.changed.entry(node).or_insert_with(|| old.cloned());
                    watch.reader.notify_one();
                }
            }
        }
    }

    pub(crate) fn wake_all(&self) {
        let watches = self.by_prefix.values().flat_map(BTreeMap::values);
        watches.for_each(|watch| watch.reader.notify_one());
    }

    /// Returns the watched prefixes that the change of a member concerns.
    fn concerned(
        &mut self,
        node: NodeId,
        old: Option<&Member>,
        new: Option<&Member>,
    ) -> Vec<Box<[u8]>> {
        // Only the readers know which keys they have of such a member.
        if !old.is_some_and(|old| lacks_state(old, new)) && self.unheld.remove(&node) {
            return self.by_prefix.keys().cloned().collect();
        }
        let empty = MemberState::default();
        let mut prefixes = BTreeSet::new();
        for members in steps(old, new) {
            let states = members.map(|member| member?.state());
            let summaries = members.map(|member| member?.summary.as_ref());
            for parts in [states, summaries] {
                let [old, new] = parts.map(|part| part.unwrap_or(&empty));
                if !old.pages().is_clone_of(new.pages()) {
                    old.changes_to(new, "").for_each(|(key, _)| self.find(key, &mut prefixes));
                }
            }
        }
        prefixes.into_iter().map(Box::from).collect()
    }

    /// Finds the watched prefixes of a key.
    fn find<'a>(&'a self, key: &str, into: &mut BTreeSet<&'a [u8]>) {
        let mut end = Bound::Included(key.as_bytes());
        while let Some((last, _)) =
            self.by_prefix.range::<[u8], _>((Bound::Unbounded, end)).next_back()
        {
            let common = last.iter().zip(key.as_bytes()).take_while(|(a, b)| a == b).count();
            if common == last.len() {
                into.insert(last);
                end = Bound::Excluded(last);
            } else {
                // A longer prefix of the key would be sorted after `last`.
                end = Bound::Included(&last[..common]);
            }
        }
    }

    fn of(&mut self, prefix: &[u8]) -> &mut BTreeMap<u64, Watch> {
        self.by_prefix.get_mut(prefix).expect("invariant: the prefix is watched")
    }
}

/// Returns the steps from one version of a member to another. A restart removes all keys first.
pub(crate) fn steps<'a>(
    old: Option<&'a Member>,
    new: Option<&'a Member>,
) -> impl Iterator<Item = [Option<&'a Member>; 2]> {
    let has_restarted = old.zip(new).is_some_and(|(old, new)| old.epoch() != new.epoch());
    let removal = has_restarted.then_some([old, None]);
    removal.into_iter().chain([[old.filter(|_| !has_restarted), new]])
}

/// Whether the process of `old` is still live, and this node does not hold its state.
fn lacks_state(old: &Member, new: Option<&Member>) -> bool {
    new.is_some_and(|new| new.epoch() == old.epoch() && new.state().is_none())
}
