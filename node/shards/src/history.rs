//! What a token remembers, so that the newer of two copies of a partition wins. Pure.
//!
//! A member makes a token again while its holder is away. Each key under the newer token was loaded since then, so it
//! wins. Only the keys that were removed need a record.
//!
//! That does not hold for a token that the smaller side of a split has made, since the former holder has probably gone
//! on serving the majority. Such a token counts as the oldest. If the sides are equal, the former holder keeps the keys
//! that it has gone on serving.

use std::collections::BTreeSet;

use bytes::Buf;

/// When a token was made, and the keys that were removed since. It moves with the token.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct History {
    /// In milliseconds since 1970, or 0 if a minority has made it.
    pub(crate) made_at: u64,
    /// Whether exactly half of the members were away then.
    pub(crate) is_tied: bool,
    /// The hashes of those keys.
    pub(crate) removed: BTreeSet<u64>,
}

impl History {
    /// Begins the history of a new token. It is newer than the last one that was here, whatever the clocks show.
    pub(crate) fn restart(&mut self, now_ms: u64) {
        *self = Self { made_at: now_ms.max(self.made_at.saturating_add(1)), ..Self::default() };
    }

    /// Notes the removal of a key from one of so many partitions.
    pub(crate) fn on_removed(&mut self, key: &str, partitions: u32) {
        if self.removed.len() < (MAX_REMOVED / partitions as usize).max(1) {
            self.removed.insert(hash(key));
        }
    }

    pub(crate) fn has_removed(&self, key: &str) -> bool {
        self.removed.contains(&hash(key))
    }
}

fn hash(key: &str) -> u64 {
    blake3::hash(key.as_bytes()).as_bytes().as_slice().get_u64()
}

/// The removed keys that all tokens together remember. Further ones can come back with an outdated copy.
const MAX_REMOVED: usize = 1 << 18;
