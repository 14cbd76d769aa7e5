//! The latest known version of each member, within a limit of bytes. Tags and readiness are held beyond it.

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use rumormill_transport_api::NodeId;
use tracing::warn;

use super::entry::{Entry, Held, Large, Whole};
use crate::{
    member_state::MemberState,
    wire::{Changes, Head, RANGES, Version, range_of},
};

#[derive(Debug)]
pub(super) struct Store {
    entries: BTreeMap<NodeId, Box<Entry>>,
    /// The last version of each removed entry, and since when. A member that is no longer listed may return
    /// in the same start, even after it has left, while other members still have an older version.
    forgotten: BTreeMap<NodeId, (Version, Duration)>,
    bytes: usize,
    max_bytes: usize,
    next_expiry: Option<Duration>,
    has_skipped: bool,
}

impl Store {
    pub(super) fn new(max_bytes: usize) -> Self {
        Self {
            entries: BTreeMap::new(),
            forgotten: BTreeMap::new(),
            bytes: 0,
            max_bytes,
            next_expiry: None,
            has_skipped: false,
        }
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn skipped(&self) -> usize {
        self.listed().filter(|entry| entry.is_skipped()).count()
    }

    pub(super) fn next_expiry(&self) -> Option<Duration> {
        self.next_expiry
    }

    pub(super) fn get(&self, node: NodeId) -> Option<&Entry> {
        self.entries.get(&node).map(|entry| &**entry)
    }

    pub(super) fn get_mut(&mut self, node: NodeId) -> Option<&mut Entry> {
        self.entries.get_mut(&node).map(|entry| &mut **entry)
    }

    pub(super) fn state(&self, node: NodeId) -> Option<&MemberState> {
        self.get(node)?.state()
    }

    pub(super) fn large(&self, node: NodeId) -> Option<&Large> {
        self.get(node)?.large.as_ref()
    }

    /// Returns the entries that repair compares, by id.
    pub(super) fn listed(&self) -> impl Iterator<Item = &Entry> {
        let entries = self.entries.values().map(|entry| &**entry);
        entries.filter(|entry| entry.is_current && entry.held != Held::Dropped)
    }

    pub(super) fn sums(&self) -> [u64; RANGES] {
        let mut sums = [0_u64; RANGES];
        for entry in self.listed() {
            let sum = &mut sums[range_of(entry.head.node)];
            *sum = sum.wrapping_add(entry.fingerprint);
        }
        sums
    }

    /// Whether there is room for a version whose member is not known to be live in its epoch.
    pub(super) fn has_room_for_early(&self, head: &Head) -> bool {
        let hidden = self.entries.values().filter(|entry| entry.expiry.is_some());
        // Large states do not count, or those of two failed members would keep out the tags of all joiners.
        let lens = hidden.map(|entry| entry.len().min(entry.head.len.into()));
        let (count, bytes) = lens.fold((0, 0), |(count, bytes), len| (count + 1, bytes + len));
        count < MAX_EARLY && bytes + usize::from(head.len) <= self.max_bytes / 8
    }

    /// Replaces the entry of a member. Returns the members whose states had to make room.
    pub(super) fn insert(
        &mut self,
        head: Head,
        state: MemberState,
        delta: Option<Bytes>,
        own: NodeId,
    ) -> Vec<NodeId> {
        let node = head.node;
        let previous = self.entries.remove(&node).map(|entry| *entry);
        self.bytes -= previous.as_ref().map_or(0, Entry::len);
        let entry = Entry::new(head, state, delta, previous);
        self.bytes += entry.len();
        let is_skipped = entry.is_skipped();
        self.entries.insert(node, Box::new(entry));
        if is_skipped && self.has_room(node, own) {
            self.change(node, |entry| entry.large.iter_mut().for_each(|it| it.is_skipped = false));
        }
        std::iter::from_fn(|| self.displace(node, own)).collect()
    }

    /// Stores a version of a large state. Returns the members whose states had to make room.
    pub(super) fn insert_whole(
        &mut self,
        whole: Whole,
        changes: Option<Changes>,
        own: NodeId,
    ) -> Vec<NodeId> {
        let node = whole.head.node;
        self.change(node, |entry| {
            let Some(large) = &mut entry.large else { return };
            large.oldest = whole.head.version;
            large.whole = Some(whole);
            large.changes = changes;
            large.is_skipped = false;
        });
        std::iter::from_fn(|| self.displace(node, own)).collect()
    }

    /// Skips a large state before it is pulled, if it would not be held.
    pub(super) fn skip_if_full(&mut self, node: NodeId, own: NodeId) {
        if !self.has_room(node, own) {
            self.skip(node);
        }
    }

    /// Removes the entry of a member that has left, has restarted or is no longer listed, and keeps its version.
    pub(super) fn forget(&mut self, now: Duration, node: NodeId) {
        let Some(entry) = self.entries.remove(&node) else { return };
        self.bytes -= entry.len();
        self.forgotten.insert(node, (entry.head.version, now));
        if self.forgotten.len() > MAX_FORGOTTEN
            && let Some((&oldest, _)) = self.forgotten.iter().min_by_key(|(_, (_, since))| *since)
        {
            self.forgotten.remove(&oldest);
        }
    }

    /// Whether this node had a later version of that start before it forgot the member.
    pub(super) fn is_before_forgotten(&self, node: NodeId, version: Version) -> bool {
        let last = self.forgotten.get(&node);
        last.is_some_and(|(last, _)| last.epoch == version.epoch && version < *last)
    }

    /// Marks an entry as current, or hides it and sets when it expires.
    pub(super) fn set_expiry(&mut self, node: NodeId, expiry: Option<Duration>) {
        let Some(entry) = self.entries.get_mut(&node) else { return };
        entry.is_current = expiry.is_none();
        entry.expiry = expiry.map(|expiry| entry.expiry.unwrap_or(expiry));
        self.next_expiry = self.next_expiry.into_iter().chain(entry.expiry).min();
    }

    /// Removes the entries that have expired. A member that is still listed keeps its head.
    pub(super) fn expire(&mut self, now: Duration, is_listed: impl Fn(NodeId) -> bool) {
        if self.next_expiry.is_none_or(|expiry| expiry > now) {
            return;
        }
        self.entries.retain(|node, entry| {
            if entry.expiry.take_if(|expiry| *expiry <= now).is_none() {
                return true;
            }
            self.bytes -= entry.len();
            entry.drop_state();
            is_listed(*node)
        });
        self.next_expiry = self.entries.values().filter_map(|entry| entry.expiry).min();
    }

    /// Marks skipped states for which there is room now as to be fetched. Returns their members.
    pub(super) fn unskip(&mut self) -> Vec<NodeId> {
        let mut room = self.max_bytes.saturating_sub(self.bytes);
        let skipped = self.entries.values_mut().filter(|entry| entry.is_skipped());
        let unskip = |entry: &mut Box<Entry>| {
            room = room.checked_sub(needed(entry).saturating_sub(entry.len()))?;
            match &mut entry.large {
                Some(large) => large.is_skipped = false,
                None => entry.held = Held::Dropped,
            }
            Some(entry.head.node)
        };
        skipped.filter_map(unskip).collect()
    }

    /// Whether the latest state of a member fits, if need be in the place of hidden states and of those
    /// that are twice as large. States of similar sizes would take each other's place without end.
    fn has_room(&self, node: NodeId, own: NodeId) -> bool {
        let Some(entry) = self.get(node) else { return false };
        let len = needed(entry);
        let excess = (self.bytes - entry.len()).saturating_add(len).saturating_sub(self.max_bytes);
        let others = self.entries.values().filter(|other| ![node, own].contains(&other.head.node));
        let yielding = others.filter(|other| !other.is_current || other.spare_len() / 2 > len);
        excess == 0 || yielding.map(|other| other.spare_len()).sum::<usize>() >= excess
    }

    /// Beyond the limit, drops the largest state: of a hidden member first, and of `new` among equals.
    fn displace(&mut self, new: NodeId, own: NodeId) -> Option<NodeId> {
        if self.bytes <= self.max_bytes {
            return None;
        }
        let others = self.entries.values().filter(|entry| entry.head.node != own);
        let entry = others
            .filter(|entry| entry.spare_len() > 0)
            .max_by_key(|entry| (!entry.is_current, entry.spare_len(), entry.head.node == new))?;
        let node = entry.head.node;
        self.skip(node);
        Some(node)
    }

    fn skip(&mut self, node: NodeId) {
        self.change(node, Entry::skip);
        if !std::mem::replace(&mut self.has_skipped, true) {
            warn!(
                limit = self.max_bytes,
                "the states of all members exceed state.max_total; of the largest, only tags and readiness are held"
            );
        }
    }

    /// Changes an entry, and counts its bytes again.
    fn change(&mut self, node: NodeId, change: impl FnOnce(&mut Entry)) {
        let Some(entry) = self.entries.get_mut(&node) else { return };
        self.bytes -= entry.len();
        change(entry);
        self.bytes += entry.len();
    }
}

/// The room that the latest state of an entry needs. A skipped large one needs an eighth more, so that
/// small changes near the limit do not cause it to be pulled again and again.
fn needed(entry: &Entry) -> usize {
    match &entry.large {
        Some(large) if large.digest.len > MAX_LARGE => usize::MAX,
        Some(large) if large.is_skipped => large.digest.len + large.digest.len / 8,
        Some(large) => large.digest.len,
        None => entry.head.len.into(),
    }
}

/// The length from which a state is skipped, however much room there is. No node can be set to sign one.
const MAX_LARGE: usize = 128 << 20;
/// Hidden entries, beyond which versions of members that are not known yet are dropped and counted.
const MAX_EARLY: usize = 1024;
/// The versions of forgotten members that are kept. Beyond that, the oldest is dropped.
const MAX_FORGOTTEN: usize = 16_384;
