//! Sets of lanes.

use std::sync::atomic::{AtomicU8, Ordering::SeqCst};

use crate::frame::Lane;

/// A set of lanes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Lanes(u8);

/// A set of lanes that is changed under a lock, and read without it.
#[derive(Debug, Default)]
pub(crate) struct AtomicLanes(AtomicU8);

impl Lanes {
    /// Returns the lanes that match.
    pub(crate) fn matching(is_match: impl Fn(Lane) -> bool) -> Self {
        Self(Lane::ALL.into_iter().filter(|lane| is_match(*lane)).map(bit).sum())
    }

    pub(crate) fn has(self, lane: Lane) -> bool {
        self.0 & bit(lane) != 0
    }

    pub(crate) fn is_empty(self) -> bool {
        self.0 == 0
    }

    pub(crate) fn intersection(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }
}

impl AtomicLanes {
    pub(crate) fn get(&self) -> Lanes {
        Lanes(self.0.load(SeqCst))
    }

    pub(crate) fn set(&self, lanes: Lanes) {
        self.0.store(lanes.0, SeqCst);
    }

    pub(crate) fn insert(&self, lane: Lane) {
        if !self.get().has(lane) {
            self.0.fetch_or(bit(lane), SeqCst);
        }
    }

    pub(crate) fn remove(&self, lane: Lane) {
        self.0.fetch_and(!bit(lane), SeqCst);
    }
}

fn bit(lane: Lane) -> u8 {
    1 << lane as u8
}
