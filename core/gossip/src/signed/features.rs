//! The room for a node's features in its record.
//!
//! Each record has them, since members choose their quota and their alerts by them. Their entry takes one of the eight
//! places for addresses. If there are eight, the last one moves to the end of that entry.

use bytes::{BufMut, Bytes};
use rumormill_endpoint::Features;
use tracing::warn;

use crate::{
    encoding::{
        FEATURES, LAST_ADDRESS_AT, MAX_ADDRESS, pack_features, short_slice, unpack, unpack_broker,
    },
    signed::record::{MAX_ADDRESSES, Profile},
};

impl Profile {
    /// Removes the last addresses of a valid profile until a record has room for the features, too.
    #[doc(hidden)]
    pub fn make_room_for_features(&mut self) {
        while self.check().is_ok()
            && self.try_with_features().is_none()
            && let Some(last) = self.addresses.pop()
        {
            let address = unpack(&last).or_else(|_| unpack_broker(&last)).ok();
            warn!(
                address = address.map(tracing::field::display),
                "the record of this node is full, so its last address is left out; advertise \
                 fewer or shorter addresses"
            );
        }
    }

    /// Returns a valid profile with the features of this version, unless it names its own.
    pub(crate) fn with_features(mut self) -> Self {
        self.make_room_for_features();
        self.try_with_features().expect("invariant: the features fit a record without addresses")
    }

    fn try_with_features(&self) -> Option<Self> {
        let mut profile = self.clone();
        if !has_entry(&profile.addresses) {
            let mut entry = pack_features(Features::SUPPORTED).to_vec();
            if profile.addresses.len() == MAX_ADDRESSES {
                let last = profile.addresses.pop()?;
                entry.resize(LAST_ADDRESS_AT, 0);
                entry.put_u8(u8::try_from(last.len()).ok()?);
                entry.put_slice(&last);
            }
            profile.addresses.push(entry.into());
        }
        profile.check().is_ok().then_some(profile)
    }
}

/// Returns the entries of a record with the address that the features carry as an entry of its own.
pub(super) fn split_features(mut entries: Vec<Bytes>) -> Vec<Bytes> {
    if let Some(at) = entries.iter().position(|entry| entry.starts_with(&FEATURES))
        && let Some(mut rest) = entries[at].get(LAST_ADDRESS_AT..)
        && let Ok(address) = short_slice(&mut rest, MAX_ADDRESS).map(Bytes::copy_from_slice)
    {
        entries[at].truncate(LAST_ADDRESS_AT);
        entries.push(address);
    }
    entries
}

fn has_entry(entries: &[Bytes]) -> bool {
    entries.iter().any(|entry| entry.starts_with(&FEATURES))
}

#[cfg(test)]
mod tests {
    use rumormill_transport_api::NodeId;

    use super::*;
    use crate::{
        encoding::{Zone, pack_zone, remove_features, unpack_features, unpack_zone},
        signed::{
            condition::Condition,
            record::{Record, tests::header},
            signer::{ClusterSigner, TestSigner},
        },
    };

    fn profile(count: u8, len: usize) -> Profile {
        let addresses = (1..=count).map(|byte| vec![byte; len].into()).collect();
        Profile { addresses, ..Profile::default() }
    }

    fn sign_and_read(profile: Profile) -> Record {
        let signer = ClusterSigner::new(TestSigner(NodeId([1; 32])), "test");
        let record = Record::sign(header(1, 1), profile, &signer);
        assert_eq!(Record::read(record.whole()).as_ref(), Ok(&record));
        record
    }

    fn addresses(record: &Record) -> Vec<Bytes> {
        record.addresses.iter().filter(|entry| !entry.starts_with(&FEATURES)).cloned().collect()
    }

    #[test]
    fn each_record_has_features_and_loses_an_address_only_if_its_bytes_are_used_up() {
        for (count, len, kept) in [(0, 0, 0), (7, 43, 7), (8, 37, 8), (8, 39, 7), (4, 79, 3)] {
            let record = sign_and_read(profile(count, len).with_features());
            assert_eq!(unpack_features(&record.addresses), Features::SUPPORTED);
            assert_eq!(addresses(&record), profile(kept, len).addresses, "{count} of {len} bytes");
        }
    }

    #[test]
    fn the_eighth_address_outlasts_changes_of_the_features_the_zone_and_the_condition() {
        let mut full = profile(8, 11).with_features();
        remove_features(&mut full.addresses, Features::CRASHES);
        pack_zone(&mut full.addresses, Zone::named("a"));
        let record = sign_and_read(Condition::Degraded.mark(&full));
        assert_eq!(addresses(&record), profile(8, 11).addresses);
        let features = Features::SUPPORTED.difference(Features::CRASHES);
        assert_eq!(unpack_features(&record.addresses), features);
        assert_eq!(unpack_zone(&record.addresses), Zone::named("a"));
        assert_eq!(record.condition(), Condition::Degraded);
    }
}
