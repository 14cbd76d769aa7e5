//! What a token remembers, so that the newer of two copies of a partition wins. Pure.
//!
//! A member makes a token again while its holder is away. Each key under the newer token was loaded since then, so it
//! wins. Only the keys that were removed need a record.
//!
//! That does not hold for a token that the smaller side of a split has made, since the former holder has probably gone
//! on serving the majority. Such a token counts as the oldest. If the sides are equal, the former holder keeps the keys
//! that it has gone on serving. A node that has founded a second cluster has seen no member fail, so it is found to be
//! the smaller side only when the tokens meet.
//!
//! Nor does it hold for a copy that was only read. If `load` has returned the same for both copies, the other one has
//! all that this one has.

use std::collections::BTreeSet;

use bytes::Buf;

/// When a token was made, and the keys that were removed since. It moves with the token.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct History {
    /// In milliseconds since 1970, or 0 if a minority has made it.
    pub(crate) made_at: u64,
    /// Whether exactly half of the members were away then.
    pub(crate) is_tied: bool,
    /// The members that its maker has reached then, including itself, or 0 if that is unknown.
    pub(crate) side: u32,
    /// The hashes of those keys.
    pub(crate) removed: BTreeSet<u64>,
}

/// What `load` has returned for one copy of a key. It moves with the value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Origin {
    pub(crate) hash: u64,
    /// Whether the copy has been borrowed mutably since.
    pub(crate) is_changed: bool,
}

impl History {
    /// Begins the history of a new token. It is newer than the last one that was here, whatever the clocks show.
    pub(crate) fn restart(&mut self, now_ms: u64) {
        *self = Self { made_at: now_ms.max(self.made_at.saturating_add(1)), ..Self::default() };
    }

    /// Whether the keys of this token win over those of another one. `started_before` counts the present members that
    /// were running at a time.
    pub(crate) fn outranks(&self, other: &Self, started_before: impl Fn(u64) -> usize) -> bool {
        let is_newer = self.made_at > other.made_at;
        let (older, newer) = if is_newer { (other, self) } else { (self, other) };
        // The first tokens of any cluster may be made by few members, and still win over those of a known minority.
        let is_comparable = older.made_at > 0 && older.made_at < newer.made_at && newer.side > 0;
        let is_minority = is_comparable && started_before(newer.made_at) > 2 * newer.side as usize;
        is_newer != is_minority
    }

    /// Notes the removal of a key from one of so many partitions.
    pub(crate) fn on_removed(&mut self, key: &str, partitions: u32) {
        if !self.is_full(partitions) {
            self.removed.insert(hash(key.as_bytes()));
        }
    }

    pub(crate) fn has_removed(&self, key: &str) -> bool {
        self.removed.contains(&hash(key.as_bytes()))
    }

    /// Whether removals may have gone unrecorded.
    pub(crate) fn is_full(&self, partitions: u32) -> bool {
        self.removed.len() >= (MAX_REMOVED / partitions as usize).max(1)
    }
}

impl Origin {
    /// Returns the origin of a value that `load` has just returned, and that has this encoding.
    pub(crate) fn new(encoded: &[u8]) -> Self {
        Self { hash: hash(encoded), is_changed: false }
    }

    /// Whether this copy has all that another one has, and a change, too.
    pub(crate) fn is_ahead_of(self, other: Self) -> bool {
        self.hash == other.hash && self.is_changed && !other.is_changed
    }
}

fn hash(bytes: &[u8]) -> u64 {
    blake3::hash(bytes).as_bytes().as_slice().get_u64()
}

/// The removed keys that all tokens together remember. Further ones can come back with an outdated copy.
const MAX_REMOVED: usize = 1 << 18;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newer_token_wins_unless_more_members_were_running_elsewhere() {
        let made = |made_at, side| History { made_at, side, ..History::default() };
        for (older, newer, running, does_newer_win) in [
            (made(5, 1), made(9, 2), 3, true),
            (made(5, 1), made(9, 1), 2, true),
            (made(5, 1), made(9, 1), 3, false),
            // A holder of 0.14 has passed it on.
            (made(5, 1), made(9, 0), 3, true),
            (made(0, 0), made(9, 1), 3, true),
        ] {
            let started_before = |time| if time == 9 { running } else { 99 };
            assert_eq!(newer.outranks(&older, started_before), does_newer_win, "{newer:?}");
            assert_eq!(older.outranks(&newer, started_before), !does_newer_win, "{newer:?}");
            assert!(!newer.outranks(&newer, started_before));
        }
    }
}
