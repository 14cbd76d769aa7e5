//! What a member's record says about its connection to the cluster.
//!
//! A member that loses most of its packets refutes a suspicion about once a second, and all members pass
//! its record on. So the record arrives where no call or stream would.

use bytes::Bytes;

use crate::{
    encoding::{CONDITION_AT, FEATURES},
    signed::record::{Profile, Record},
};

/// How well a member works, by its own account.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Condition {
    #[default]
    Steady,
    /// It has to refute suspicions again and again.
    Flapping,
    /// It loses most of its traffic or stalls often, and wants no work.
    Degraded,
}

impl Condition {
    /// Returns the profile with this condition behind its features. A profile
    /// without features, or without room, stays as it is.
    pub(crate) fn mark(self, profile: &Profile) -> Profile {
        let byte = match self {
            Self::Steady => return profile.clone(),
            Self::Flapping => FLAPPING,
            Self::Degraded => DEGRADED,
        };
        let mut marked = profile.clone();
        if let Some(entry) = marked.addresses.iter_mut().find(|it| it.starts_with(&FEATURES)) {
            let mut bytes = entry.to_vec();
            bytes.resize(bytes.len().max(CONDITION_AT + 1), 0);
            bytes[CONDITION_AT] = byte;
            *entry = bytes.into();
        }
        if marked.check().is_ok() { marked } else { profile.clone() }
    }
}

impl Record {
    pub(crate) fn condition(&self) -> Condition {
        let entry = self.addresses.iter().find(|entry| entry.starts_with(&FEATURES));
        match entry.and_then(|entry| entry.get(CONDITION_AT)) {
            Some(&FLAPPING) => Condition::Flapping,
            Some(&DEGRADED) => Condition::Degraded,
            _ => Condition::Steady,
        }
    }
}

/// Returns an entry among the addresses of a record, as it is without a condition and a zone.
pub(crate) fn unmarked(entry: &Bytes) -> &[u8] {
    if !entry.starts_with(&FEATURES) {
        return entry;
    }
    let zeros = entry.iter().take(CONDITION_AT).rev().take_while(|byte| **byte == 0).count();
    &entry[..entry.len().min(CONDITION_AT) - zeros]
}

const FLAPPING: u8 = 1;
const DEGRADED: u8 = 2;

#[cfg(test)]
mod tests {
    use rumormill_endpoint::Features;

    use super::*;
    use crate::{
        encoding::{Zone, pack_zone, unpack_zone},
        pack_features, unpack_features,
    };

    #[test]
    fn the_condition_leaves_the_zone_as_it_is() {
        let features = pack_features(Features::SUPPORTED);
        let mut profile = Profile { addresses: vec![features.clone()], ..Profile::default() };
        pack_zone(&mut profile.addresses, Zone::named("a"));
        let marked = Condition::Degraded.mark(&profile).addresses;
        assert_eq!(marked[0][CONDITION_AT..], [DEGRADED, 0x17, 0x76, 0x2f, 0xdd]);
        assert_eq!(unpack_zone(&marked), Zone::named("a"));
        assert_eq!(unmarked(&marked[0]), features);
    }

    #[test]
    fn the_condition_follows_the_features_if_there_is_room() {
        let features = pack_features(Features::from_bytes(&[1]));
        let profile = Profile { addresses: vec![features.clone()], ..Profile::default() };
        let marked = Condition::Degraded.mark(&profile).addresses;
        assert_eq!(*marked[0], [0, 0x40, 1, 0, 0, 0, 0, 0, 0, 0, 2]);
        assert_eq!(unpack_features(&marked), Features::from_bytes(&[1]));
        assert_eq!(unmarked(&marked[0]), features);

        let addresses = vec![Bytes::from(vec![1; 104]); 3].into_iter().chain([features]).collect();
        let full = Profile { addresses, ..profile };
        assert_eq!((full.check(), Condition::Degraded.mark(&full)), (Ok(()), full));
    }
}
