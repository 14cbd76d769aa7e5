//! The signed lists of revocations that a node knows. A ticket is revoked if any of them has it.
//!
//! Only an issuer can merge lists into one, so nodes keep several, and drop those that another one covers.
//! The result does not depend on the order in which they arrive, and no list takes a revocation back.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{BufMut, Bytes};
use rumormill_endpoint::{Denied, Revocations, Tickets, seal::Cluster};
use rumormill_transport_api::NodeId;

/// Signed lists of revocations, each with its contents.
#[derive(Debug, Default)]
pub(crate) struct RevocationSet(BTreeMap<Bytes, Revocations>);

/// Why a list was not added.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NotAdded {
    /// It cannot be read, or its signature is wrong.
    Forged,
    /// The set has [`MAX_LISTS`] or [`MAX_BYTES`].
    Full,
    /// It revokes nothing new, has ended, or is by an issuer that this node does not list.
    Useless,
}

impl RevocationSet {
    /// Returns the version of a list whose tickets have all expired after `not_after`, when the list may
    /// be dropped. Lists with lower versions are kept for good.
    pub(crate) fn version_until(not_after: u64) -> u64 {
        ENDS | not_after
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Verifies a list and adds it. The cheapest checks come first.
    pub(crate) fn add(
        &mut self,
        signed: &[u8],
        cluster: &Cluster,
        tickets: &Tickets,
        now: u64,
    ) -> Result<(), NotAdded> {
        if self.0.contains_key(signed) {
            return Err(NotAdded::Useless);
        }
        let list = Revocations::unverified(signed).map_err(|_| NotAdded::Forged)?;
        // Of two lists that cover each other, all nodes keep the same.
        let wins = |(bytes, known): (&Bytes, &Revocations)| {
            covers(known, &list) && (!covers(&list, known) || **bytes < *signed)
        };
        if !is_in_force(&list, tickets, now) || self.0.iter().any(wins) {
            return Err(NotAdded::Useless);
        }
        Revocations::open(cluster, signed, tickets.issuers())
            .map_err(|_: Denied| NotAdded::Forged)?;
        let kept = || self.0.iter().filter(|(_, known)| !covers(&list, known));
        let bytes: usize = kept().map(|(bytes, _)| bytes.len()).sum();
        if kept().count() >= MAX_LISTS || bytes + signed.len() > MAX_BYTES {
            return Err(NotAdded::Full);
        }
        self.0.retain(|_, known| !covers(&list, known));
        self.0.insert(Bytes::copy_from_slice(signed), list);
        Ok(())
    }

    /// Drops the lists that have ended, and those of former issuers. Returns whether there were any.
    pub(crate) fn prune(&mut self, tickets: &Tickets, now: u64) -> bool {
        let before = self.0.len();
        self.0.retain(|_, list| is_in_force(list, tickets, now));
        self.0.len() < before
    }

    /// Returns `tickets` with the revocations of all lists.
    pub(crate) fn applied_to(&self, mut tickets: Tickets) -> Tickets {
        self.0.values().for_each(|list| tickets.add_revocations(list));
        tickets
    }

    pub(crate) fn serials_of(&self, issuer: NodeId) -> BTreeSet<u64> {
        let lists = self.0.values().filter(|list| list.issuer == issuer);
        lists.flat_map(|list| &list.serials).copied().collect()
    }

    /// The number of revoked tickets.
    pub(crate) fn count(&self) -> usize {
        self.0.values().map(|list| list.serials.len()).sum()
    }

    /// Returns what two nodes with the same lists agree on.
    pub(crate) fn digest(&self) -> [u8; 32] {
        *blake3::hash(&encode(self.lists(), usize::MAX)).as_bytes()
    }

    pub(crate) fn lists(&self) -> impl Iterator<Item = &Bytes> + Clone {
        self.0.keys()
    }
}

/// Writes each list behind its length, as far as they fit into `max` bytes.
pub(crate) fn encode<'a>(lists: impl Iterator<Item = &'a Bytes>, max: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    for list in lists {
        if bytes.len() + 2 + list.len() <= max {
            bytes.put_u16(list.len() as u16);
            bytes.put_slice(list);
        }
    }
    bytes
}

/// Returns the lists that [`encode`] has written, up to the first one that is cut.
pub(crate) fn decode(mut bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let (len, rest) = bytes.split_first_chunk()?;
        let (list, rest) = rest.split_at_checked(u16::from_be_bytes(*len).into())?;
        bytes = rest;
        Some(list)
    })
}

fn is_in_force(list: &Revocations, tickets: &Tickets, now: u64) -> bool {
    let is_listed = tickets.issuers().iter().any(|issuer| issuer.node() == list.issuer);
    is_listed && !list.serials.is_empty() && end(list) >= now
}

fn covers(list: &Revocations, other: &Revocations) -> bool {
    end(list) >= end(other)
        && list.serials.is_superset(&other.serials)
        && list.issuer == other.issuer
}

fn end(list: &Revocations) -> u64 {
    list.version.checked_sub(ENDS).unwrap_or(u64::MAX)
}

/// The bit of a list's version which says that the other bits are its end.
const ENDS: u64 = 1 << 63;
/// The limits of the set. Further lists are refused, and the node warns.
pub(crate) const MAX_LISTS: usize = 4096;
const MAX_BYTES: usize = 1 << 20;

#[cfg(test)]
mod tests {
    use rumormill_identity::{PublicKey, SecretKey};

    use super::*;

    fn key() -> SecretKey {
        SecretKey::from_bytes(&[1; 32])
    }

    fn tickets() -> Tickets {
        Tickets::by(PublicKey::of(key().node()))
    }

    fn list(version: u64, serials: &[u64]) -> Bytes {
        let serials = serials.iter().copied().collect();
        Revocations { issuer: key().node(), version, serials }.sign(&Cluster::named("c"), &key())
    }

    fn add(set: &mut RevocationSet, list: &[u8], now: u64) -> Result<(), NotAdded> {
        set.add(list, &Cluster::named("c"), &tickets(), now)
    }

    #[test]
    fn any_order_gives_the_same_union() {
        let mut lists =
            [list(1, &[1]), list(2, &[1, 2]), list(2, &[1, 3]), list(9, &[]), list(8, &[1, 2])];
        let mut digests = Vec::new();
        for turn in 0..10 {
            if turn == 5 {
                lists.reverse()
            } else {
                lists.rotate_left(1)
            }
            let mut set = RevocationSet::default();
            lists.iter().for_each(|list| add(&mut set, list, 0).unwrap_or_default());
            assert_eq!(set.serials_of(key().node()), [1, 2, 3].into());
            assert_eq!(set.lists().count(), 2);
            digests.push(set.digest());
        }
        assert!(digests.iter().all(|digest| *digest == digests[0]));
    }

    #[test]
    fn a_list_is_dropped_once_its_tickets_have_expired() {
        let (mut set, ending) =
            (RevocationSet::default(), list(RevocationSet::version_until(50), &[1]));
        add(&mut set, &ending, 0).unwrap();
        add(&mut set, &list(3, &[2]), 0).unwrap();
        assert_eq!([50, 51].map(|now| set.prune(&tickets(), now)), [false, true]);
        assert_eq!((add(&mut set, &ending, 51), set.count()), (Err(NotAdded::Useless), 1));
        assert!(set.prune(&Tickets::by([]), 51) && set.is_empty());
    }

    #[test]
    fn changed_and_cut_lists_are_refused() {
        let whole = encode([list(1, &[7])].iter(), usize::MAX);
        for index in 0..whole.len() {
            let (mut set, mut changed) = (RevocationSet::default(), whole.clone());
            changed[index] ^= 1;
            let lists = decode(&changed).chain(decode(&whole[..index]));
            assert_eq!(lists.filter(|list| add(&mut set, list, 0).is_ok()).count(), 0, "{index}");
        }
    }
}
