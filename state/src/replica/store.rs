//! The latest known version of each member, within a limit of bytes.

use std::{collections::BTreeMap, time::Duration};

use bytes::Bytes;
use rumormill_transport_api::{NodeId, RateUsage};
use tracing::warn;

use crate::{
    member_state::MemberState,
    ring::Forwarded,
    wire::{Head, RANGES, Version, range_of},
};

#[derive(Debug)]
pub(super) struct Store {
    entries: BTreeMap<NodeId, Box<Entry>>,
    /// The last version of each member that is no longer listed, and since when. It may return in the same
    /// start, while other members still have an older version.
    forgotten: BTreeMap<NodeId, (Version, Duration)>,
    bytes: usize,
    max_bytes: usize,
    next_expiry: Option<Duration>,
    has_skipped: bool,
}

#[derive(Debug)]
pub(super) struct Entry {
    pub(super) head: Head,
    pub(super) held: Held,
    /// The changes since the previous version, if they are short.
    pub(super) delta: Option<Bytes>,
    /// Whether its member is live in the epoch of the head. Other entries are neither shown nor offered.
    pub(super) is_current: bool,
    pub(super) forwarded: Forwarded,
    pub(super) quota: RateUsage<Duration>,
    expiry: Option<Duration>,
    fingerprint: u64,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Held {
    State(MemberState),
    /// The state found no room.
    Skipped,
    /// The state has to be fetched again. The head stays, so that no older version is taken.
    Dropped,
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
        self.listed().filter(|entry| entry.held == Held::Skipped).count()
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
        let (count, bytes) =
            hidden.fold((0, 0), |(count, bytes), entry| (count + 1, bytes + entry.len()));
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
        let len = usize::from(head.len);
        let fingerprint = head.fingerprint();
        let quota = self.get(node).map(|entry| entry.quota).unwrap_or_default();
        self.remove(node);
        let entry = Entry {
            head,
            held: Held::State(state),
            delta: delta.filter(|delta| delta.len() < len.min(MAX_DELTA)),
            is_current: true,
            forwarded: Forwarded::default(),
            quota,
            expiry: None,
            fingerprint,
        };
        self.entries.insert(node, Box::new(entry));
        self.bytes += len;
        std::iter::from_fn(|| self.displace(node, own)).collect()
    }

    pub(super) fn remove(&mut self, node: NodeId) {
        self.bytes -= self.entries.remove(&node).map_or(0, |entry| entry.len());
    }

    /// Removes the entry of a member that is no longer listed, and keeps its version.
    pub(super) fn forget(&mut self, now: Duration, node: NodeId) {
        let Some(version) = self.get(node).map(|entry| entry.head.version) else { return };
        self.remove(node);
        self.forgotten.insert(node, (version, now));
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
            self.bytes -= entry.release(Held::Dropped);
            is_listed(*node)
        });
        self.next_expiry = self.entries.values().filter_map(|entry| entry.expiry).min();
    }

    /// Marks skipped states for which there is room now as to be fetched. Returns their members.
    pub(super) fn unskip(&mut self) -> Vec<NodeId> {
        let mut room = self.max_bytes.saturating_sub(self.bytes);
        let skipped = self.entries.values_mut().filter(|entry| entry.held == Held::Skipped);
        let unskip = |entry: &mut Box<Entry>| {
            room = room.checked_sub(entry.head.len.into())?;
            entry.held = Held::Dropped;
            Some(entry.head.node)
        };
        skipped.filter_map(unskip).collect()
    }

    /// Beyond the limit, drops the largest state: of a hidden member first, and of `new` among equals.
    fn displace(&mut self, new: NodeId, own: NodeId) -> Option<NodeId> {
        if self.bytes <= self.max_bytes {
            return None;
        }
        let others = self.entries.values_mut().filter(|entry| entry.head.node != own);
        let entry = others
            .filter(|entry| entry.len() > 0)
            .max_by_key(|entry| (!entry.is_current, entry.len(), entry.head.node == new))?;
        self.bytes -= entry.release(Held::Skipped);
        if !std::mem::replace(&mut self.has_skipped, true) {
            warn!(
                limit = self.max_bytes,
                "the states of all members exceed the limit of bytes; the largest are not held"
            );
        }
        Some(entry.head.node)
    }
}

impl Entry {
    pub(super) fn state(&self) -> Option<&MemberState> {
        match &self.held {
            Held::State(state) => Some(state),
            Held::Skipped | Held::Dropped => None,
        }
    }

    fn len(&self) -> usize {
        self.state().map_or(0, |state| state.encoded().len())
    }

    /// Lets go of the state, and returns its length.
    fn release(&mut self, held: Held) -> usize {
        let len = self.len();
        self.held = held;
        self.delta = None;
        len
    }
}

/// Hidden entries, beyond which versions of members that are not known yet are dropped and counted.
const MAX_EARLY: usize = 1024;
/// The versions of forgotten members that are kept. Beyond that, the oldest is dropped.
const MAX_FORGOTTEN: usize = 16_384;
/// The length from which a change is pushed as the whole state.
const MAX_DELTA: usize = 4096;
