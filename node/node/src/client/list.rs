//! The list of members that a client has, and how the frames of a member change it. Pure.

use std::collections::{BTreeMap, BTreeSet};

use rumormill_gossip::MemberStatus;
use rumormill_transport_api::NodeId;

use super::wire::Entry;

/// The members as one of them lists them, including those that have failed or left.
#[derive(Debug, Default)]
pub(super) struct List {
    /// Each entry with the length of its frame.
    entries: BTreeMap<NodeId, (Entry, usize)>,
    bytes: usize,
}

/// The frames since the last commit.
#[derive(Debug, Default)]
pub(super) struct Update {
    /// An entry with the length of its frame, or `None` if it is removed.
    changes: BTreeMap<NodeId, Option<(Entry, usize)>>,
    bytes: usize,
}

/// A list or an update is beyond [`MAX_LIST_BYTES`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct TooLong;

impl Update {
    /// Adds a frame of `len` bytes, which sets the entry of a node or removes it.
    pub(super) fn add(
        &mut self,
        node: NodeId,
        entry: Option<Entry>,
        len: usize,
    ) -> Result<(), TooLong> {
        self.bytes += len;
        self.changes.insert(node, entry.map(|entry| (entry, len)));
        if self.bytes > MAX_LIST_BYTES { Err(TooLong) } else { Ok(()) }
    }

    /// Returns the entries that it sets.
    pub(super) fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.changes.values().flatten().map(|(entry, _)| entry)
    }
}

impl List {
    pub(super) fn get(&self, node: NodeId) -> Option<&Entry> {
        self.entries.get(&node).map(|(entry, _)| entry)
    }

    /// Returns all entries, by id.
    pub(super) fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.entries.values().map(|(entry, _)| entry)
    }

    /// Turns the whole list of another member into an update of this one.
    ///
    /// A live member that it lacks counts as failed until the next such list. The new sender may have
    /// restarted and know only itself, and then the others are still there to be asked.
    pub(super) fn update_to(&self, mut whole: Update) -> Update {
        for (node, (entry, len)) in &self.entries {
            whole.changes.entry(*node).or_insert_with(|| {
                let mut entry = entry.info.standing.is_live().then(|| entry.clone())?;
                entry.info.standing = MemberStatus::Failed;
                Some((entry, *len))
            });
        }
        whole
    }

    /// Applies an update, and returns the nodes whose entries differ now. After an error nothing has changed.
    pub(super) fn apply(&mut self, update: Update) -> Result<BTreeSet<NodeId>, TooLong> {
        let replaced = update.changes.keys().filter_map(|node| self.entries.get(node));
        let bytes = self.bytes - replaced.map(|(_, len)| len).sum::<usize>()
            + update.changes.values().flatten().map(|(_, len)| len).sum::<usize>();
        if bytes > MAX_LIST_BYTES {
            return Err(TooLong);
        }
        self.bytes = bytes;
        let mut changed = BTreeSet::new();
        for (node, mut new) in update.changes {
            let old = self.entries.remove(&node);
            if let (Some((old, old_len)), Some((new, len))) = (&old, &mut new)
                && keep_summary(old, new)
            {
                self.bytes += old_len.saturating_sub(*len);
                *len = *old_len.max(len);
            }
            if old != new {
                changed.insert(node);
            }
            self.entries.extend(new.map(|new| (node, new)));
        }
        Ok(changed)
    }

    /// The number of members that are live and not suspected.
    pub(super) fn alive(&self) -> usize {
        count_alive(self.entries())
    }

    /// Returns the members that are suspected or have failed.
    pub(super) fn troubled(&self) -> impl Iterator<Item = &Entry> {
        let is_troubled = |status| matches!(status, MemberStatus::Suspected | MemberStatus::Failed);
        self.entries().filter(move |entry| is_troubled(entry.info.standing))
    }

    /// Whether its sender may be cut off from at least half of the cluster, or removed by it.
    pub(super) fn is_doubtful(&self) -> bool {
        self.troubled().count() >= self.alive()
    }
}

pub(super) fn count_alive<'a>(entries: impl Iterator<Item = &'a Entry>) -> usize {
    entries.filter(|entry| entry.info.standing == MemberStatus::Alive).count()
}

/// Keeps the tags of a live member that the sender of `new` does not have yet. Returns whether it has.
fn keep_summary(old: &Entry, new: &mut Entry) -> bool {
    let is_same_start = old.info.version.epoch == new.info.version.epoch;
    let is_kept = is_same_start && new.info.standing.is_live() && new.summary.is_none();
    if is_kept {
        new.summary.clone_from(&old.summary);
    }
    is_kept
}

/// The bytes of all frames of a list. A client does not follow a member that sends more.
pub(super) const MAX_LIST_BYTES: usize = 32 << 20;

#[cfg(test)]
mod tests {
    use MemberStatus::{Alive, Failed, Left};

    use super::*;
    use crate::client::wire::tests::entry;

    fn update(entries: impl IntoIterator<Item = Entry>) -> Update {
        let mut update = Update::default();
        for entry in entries {
            update.add(entry.info.node, Some(entry), 100).unwrap();
        }
        update
    }

    fn statuses(list: &List) -> Vec<(u8, MemberStatus)> {
        list.entries().map(|entry| (entry.info.node.0[0], entry.info.standing)).collect()
    }

    #[test]
    fn members_that_a_new_list_lacks_count_as_failed_until_the_next_one() {
        let mut list = List::default();
        list.apply(update([1, 2, 3].map(|id| entry(id, Alive)))).unwrap();
        list.apply(update([entry(4, Left)])).unwrap();
        assert!(!list.is_doubtful());

        let changed = list.apply(list.update_to(update([entry(1, Alive)]))).unwrap();
        assert_eq!(statuses(&list), [(1, Alive), (2, Failed), (3, Failed)]);
        assert!(list.is_doubtful() && changed.len() == 3);

        list.apply(list.update_to(update([entry(1, Alive)]))).unwrap();
        assert_eq!((statuses(&list), list.bytes), (vec![(1, Alive)], 100));
    }

    #[test]
    fn tags_outlast_a_sender_that_lacks_them_but_not_a_restart() {
        let mut list = List::default();
        list.apply(update([entry(1, Alive)])).unwrap();
        let mut bare = Entry { summary: None, ..entry(1, Alive) };
        assert_eq!(list.apply(update([bare.clone()])), Ok(BTreeSet::new()));
        bare.info.version.epoch += 1;
        list.apply(update([bare.clone()])).unwrap();
        assert_eq!(list.get(bare.info.node), Some(&bare));
    }

    #[test]
    fn neither_one_update_nor_many_exceed_the_limit() {
        let half = |id| {
            let mut update = Update::default();
            update.add(NodeId([id; 32]), Some(entry(id, Alive)), MAX_LIST_BYTES / 2).unwrap();
            update
        };
        assert_eq!(half(1).add(NodeId([1; 32]), None, MAX_LIST_BYTES), Err(TooLong));
        let mut list = List::default();
        [1, 2, 1].into_iter().for_each(|id| drop(list.apply(half(id)).unwrap()));
        assert_eq!(list.apply(half(3)), Err(TooLong));
        assert_eq!(statuses(&list), [(1, Alive), (2, Alive)]);
    }
}
