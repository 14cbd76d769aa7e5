//! What a node holds of one member: its latest head, its summary, and its state if there is room.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use bytes::Bytes;
use rumormill_primitives::RateUsage;

use crate::{
    member_state::{MemberState, decode_entries, encode_entry},
    ring::Forwarded,
    wire::{Changes, Digest, Head, Version},
};

#[derive(Debug)]
pub(super) struct Entry {
    pub(super) head: Head,
    /// What the head describes: a small state, or the summary of a large one with its digest.
    pub(super) held: Held,
    /// The latest changes of that, as far as they are short together, each with the version that it follows.
    deltas: VecDeque<(Version, Bytes)>,
    /// The tags and the reserved keys, which stay when the state finds no room.
    pub(super) summary: Option<MemberState>,
    pub(super) large: Option<Large>,
    /// Whether its member is live in the epoch of the head. Other entries are neither shown nor offered.
    pub(super) is_current: bool,
    pub(super) forwarded: Forwarded,
    pub(super) quota: RateUsage<Duration>,
    pub(super) expiry: Option<Duration>,
    pub(super) fingerprint: u64,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Held {
    State(MemberState),
    /// The state found no room.
    Skipped,
    /// The state has to be fetched again. The head stays, so that no older version is taken.
    Dropped,
}

/// A state that is too large for its head.
#[derive(Debug)]
pub(super) struct Large {
    /// The digest of the latest version.
    pub(super) digest: Digest,
    /// The latest version that has arrived whole.
    pub(super) whole: Option<Whole>,
    /// The oldest version that may still be shown.
    pub(super) oldest: Version,
    /// The changes that lead to the latest version, if they are short.
    pub(super) changes: Option<Changes>,
    /// Whether the state found no room.
    pub(super) is_skipped: bool,
}

/// A state with the proof that its member had it.
#[derive(Debug)]
pub(super) struct Whole {
    pub(super) head: Head,
    pub(super) signed: MemberState,
    pub(super) state: MemberState,
    /// 0 for the last small state before a large one.
    pub(super) revision: u64,
}

impl Entry {
    /// Returns the entry of a version. It shows the state of `previous` until a large one has arrived.
    pub(super) fn new(
        head: Head,
        signed: MemberState,
        delta: Option<Bytes>,
        previous: Option<Self>,
    ) -> Self {
        let quota = previous.as_ref().map(|previous| previous.quota).unwrap_or_default();
        let mut previous =
            previous.filter(|previous| previous.head.version.epoch == head.version.epoch);
        let mut deltas = VecDeque::new();
        if let Some((previous, delta)) = previous.as_mut().zip(delta) {
            deltas = std::mem::take(&mut previous.deltas);
            deltas.push_back((previous.head.version, delta));
        }
        let len = usize::from(head.len);
        let max_deltas = if len > MAX_DELTA { MAX_DELTAS } else { 1 };
        let mut bytes: usize = deltas.iter().map(|(_, delta)| delta.len()).sum();
        while (deltas.len() > max_deltas || bytes >= len.min(MAX_DELTA))
            && let Some((_, oldest)) = deltas.pop_front()
        {
            bytes -= oldest.len();
        }
        let large = Digest::find(&signed).map(|digest| match previous {
            Some(Self { large: Some(large), .. }) => Large { digest, changes: None, ..large },
            previous => Large {
                digest,
                whole: previous.and_then(Self::into_whole),
                oldest: head.version,
                changes: None,
                is_skipped: false,
            },
        });
        Self {
            deltas,
            summary: Some(head.version.restore(&signed).summary()),
            held: Held::State(signed),
            large,
            is_current: true,
            forwarded: Forwarded::default(),
            quota,
            expiry: None,
            fingerprint: head.fingerprint(),
            head,
        }
    }

    /// Returns what the head describes.
    pub(super) fn state(&self) -> Option<&MemberState> {
        match &self.held {
            Held::State(state) => Some(state),
            Held::Skipped | Held::Dropped => None,
        }
    }

    /// Whether what the head describes is worth a round trip to avoid a copy of it.
    pub(super) fn is_long(&self) -> bool {
        self.state().is_some_and(|state| state.encoded_len() > MAX_DELTA)
    }

    pub(super) fn last_delta(&self) -> Option<Bytes> {
        self.deltas.back().map(|(_, delta)| delta.clone())
    }

    /// Returns the changes since a version, if they are kept.
    pub(super) fn delta_since(&self, version: Version) -> Option<Bytes> {
        let first = self.deltas.iter().position(|(before, _)| *before == version)?;
        let mut entries = BTreeMap::new();
        for (_, delta) in self.deltas.range(first..) {
            entries.extend(decode_entries(delta)?);
        }
        let mut delta = Vec::new();
        entries.into_iter().for_each(|entry| encode_entry(entry, &mut delta));
        Some(delta.into())
    }

    /// Returns the latest whole state, as a program sees it.
    pub(super) fn shown(&self) -> Option<MemberState> {
        match &self.large {
            Some(large) => large.whole.as_ref().map(|whole| whole.state.clone()),
            None => self.state().map(|state| self.head.version.restore(state)),
        }
    }

    pub(super) fn is_skipped(&self) -> bool {
        self.held == Held::Skipped || self.large.as_ref().is_some_and(|large| large.is_skipped)
    }

    /// The bytes that it holds.
    pub(super) fn len(&self) -> usize {
        let whole = self.large.as_ref().and_then(|large| large.whole.as_ref());
        let state = whole.map(|whole| &whole.state).or_else(|| self.state());
        self.summary_len().max(state.map_or(0, MemberState::encoded_len))
    }

    /// The bytes that [`skip`](Self::skip) would free.
    pub(super) fn spare_len(&self) -> usize {
        let has_state = self.large.as_ref().is_none_or(|large| large.whole.is_some());
        if has_state { self.len() - self.summary_len() } else { 0 }
    }

    /// Lets go of the state, and keeps the summary.
    pub(super) fn skip(&mut self) {
        if let Some(large) = &mut self.large {
            large.whole = None;
            large.changes = None;
            large.is_skipped = true;
        } else {
            self.held = Held::Skipped;
            self.deltas.clear();
        }
    }

    /// Lets go of all but the head.
    pub(super) fn drop_state(&mut self) {
        self.held = Held::Dropped;
        self.deltas.clear();
        self.summary = None;
        self.large = None;
    }

    fn summary_len(&self) -> usize {
        self.summary.as_ref().map_or(0, MemberState::encoded_len)
    }

    fn into_whole(self) -> Option<Whole> {
        let state = self.shown()?;
        Some(Whole { signed: self.state()?.clone(), head: self.head, state, revision: 0 })
    }
}

impl Large {
    /// The revision that has arrived; 0 if none has.
    pub(super) fn revision(&self) -> u64 {
        self.whole.as_ref().map_or(0, |whole| whole.revision)
    }

    pub(super) fn is_behind(&self) -> bool {
        self.revision() < self.digest.revision
    }

    /// Returns the state to which the changes since a revision apply.
    pub(super) fn base(&self, since: u64) -> Option<MemberState> {
        if since == 0 {
            return Some(MemberState::default());
        }
        self.whole.as_ref().filter(|whole| whole.revision >= since).map(|whole| whole.state.clone())
    }
}

impl Whole {
    pub(super) fn new(head: Head, signed: MemberState, state: MemberState) -> Self {
        Self { head, signed, revision: state.pages().revision(), state }
    }
}

/// The length from which a change is pushed as all that the head describes, and that is offered first.
pub(super) const MAX_DELTA: usize = 4096;
/// The deltas that are kept of a long state. A member that is further behind gets the whole state.
const MAX_DELTAS: usize = 128;
