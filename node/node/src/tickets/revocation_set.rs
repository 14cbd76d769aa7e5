//! The signed lists of revocations that a node knows. A ticket is revoked if any of them has it.
//!
//! Only an issuer can merge lists into one, so nodes keep several, and drop those that another one covers.
//! The result does not depend on the order in which they arrive, and no list takes a revocation back.
//! No date removes a list either, since the clock may be wrong.

use std::{
    collections::{BTreeMap, BTreeSet},
    iter::once,
    mem::take,
};

use bytes::{BufMut, Bytes};
use rumormill_endpoint::{Denied, MAX_REVOKED, Revocations, Ticket, Tickets, seal::Cluster};
use rumormill_identity::PublicKey;
use rumormill_transport_api::NodeId;

/// Signed lists of revocations, each with its contents.
#[derive(Debug, Default)]
pub(crate) struct RevocationSet {
    lists: BTreeMap<Bytes, Revocations>,
    /// The lists of issuers that the node does not list now. They count again if that was a mistake.
    dormant: BTreeMap<Bytes, Revocations>,
}

/// Why a list was not added.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NotAdded {
    /// It cannot be read, or its signature is wrong.
    Forged,
    /// The set has [`MAX_LISTS`] or [`MAX_BYTES`].
    Full,
    /// It revokes nothing new, or is by an issuer that this node does not list.
    Useless,
}

impl RevocationSet {
    /// Returns the version of a list whose known tickets have all expired after `not_after`. Nodes of
    /// version 0.3 drop the list then, and keep those with lower versions for good.
    pub(crate) fn version_until(not_after: u64) -> u64 {
        ENDS | not_after
    }

    /// Reads the whole lists in a file, which count after [`select`](Self::select). Returns whether the
    /// file is damaged.
    pub(crate) fn restore(&mut self, mut file: &[u8], cluster: &Cluster) -> bool {
        let mut is_damaged = false;
        let mut is_at_list = true;
        while let Some((stated, rest)) = file.split_first_chunk() {
            let stated = usize::from(u16::from_be_bytes(*stated));
            // Where a list has to begin, the damage may be in its length.
            let counts = if is_at_list { MAX_REVOKED } else { 0 };
            let mut lengths = once(stated).chain((1..=counts).map(|count| EMPTY_LEN + 8 * count));
            let found = lengths.find_map(|len| Some((len, verified(rest.get(..len)?, cluster)?)));
            is_at_list = found.is_some();
            is_damaged |= found.as_ref().is_none_or(|(len, _)| *len != stated);
            file = if let Some((len, list)) = found {
                self.dormant.insert(Bytes::copy_from_slice(&rest[..len]), list);
                &rest[len..]
            } else {
                &file[1..]
            };
        }
        is_damaged || !file.is_empty()
    }

    /// Returns the contents of the file that [`restore`](Self::restore) reads.
    pub(crate) fn to_file(&self) -> Vec<u8> {
        encode(self.lists().chain(self.dormant.keys()), usize::MAX)
    }

    /// Lets the lists of these issuers count, and no others. Of the others it keeps [`MAX_BYTES`].
    pub(crate) fn select(&mut self, tickets: &Tickets) {
        let (lists, unlisted): (_, BTreeMap<_, _>) =
            take(&mut self.lists).into_iter().partition(|(_, list)| is_listed(list, tickets));
        self.lists = lists;
        let mut bytes = 0;
        for (signed, list) in unlisted.into_iter().chain(take(&mut self.dormant)) {
            if is_listed(&list, tickets) && self.insert(&signed, &list) != Err(NotAdded::Full) {
                continue;
            }
            bytes += signed.len();
            if bytes <= MAX_BYTES {
                self.dormant.insert(signed, list);
            }
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.lists.is_empty()
    }

    /// Verifies a list and adds it. The cheapest checks come first.
    pub(crate) fn add(
        &mut self,
        signed: &[u8],
        cluster: &Cluster,
        tickets: &Tickets,
    ) -> Result<(), NotAdded> {
        if self.lists.contains_key(signed) {
            return Err(NotAdded::Useless);
        }
        let list = Revocations::unverified(signed).map_err(|_| NotAdded::Forged)?;
        if !is_listed(&list, tickets) || !self.needs(signed, &list) {
            return Err(NotAdded::Useless);
        }
        Revocations::open(cluster, signed, tickets.issuers())
            .map_err(|_: Denied| NotAdded::Forged)?;
        self.insert(signed, &list)
    }

    /// Adds short lists of the same issuer to a new one if the set has many. The new one then replaces them
    /// on all nodes, so that about 100,000 removals fit.
    pub(crate) fn fold_into(&self, new: &mut Revocations) {
        if self.lists.len() < MAX_LISTS / 4 {
            return;
        }
        for list in self.lists.values().filter(|list| list.issuer == new.issuer) {
            if new.serials.len() + list.serials.len() <= MAX_FOLDED {
                new.serials.extend(&list.serials);
                if end(list) > end(new) {
                    new.version = list.version;
                }
            }
        }
    }

    /// Returns `tickets` with the revocations of all lists.
    pub(crate) fn applied_to(&self, mut tickets: Tickets) -> Tickets {
        self.lists.values().for_each(|list| tickets.add_revocations(list));
        tickets
    }

    /// The serials that any issuer has revoked.
    pub(crate) fn serials(&self) -> BTreeSet<u64> {
        self.lists.values().flat_map(|list| &list.serials).copied().collect()
    }

    /// Like [`serials`](Self::serials), with those of issuers that the node does not list any more.
    pub(crate) fn serials_with_dormant(&self) -> BTreeSet<u64> {
        let lists = self.lists.values().chain(self.dormant.values());
        lists.flat_map(|list| &list.serials).copied().collect()
    }

    pub(crate) fn serials_of(&self, issuer: NodeId) -> BTreeSet<u64> {
        let lists = self.lists.values().filter(|list| list.issuer == issuer);
        lists.flat_map(|list| &list.serials).copied().collect()
    }

    /// Returns a test of whether a ticket of this issuer is revoked, or its node removed.
    pub(crate) fn test_for(&self, issuer: NodeId) -> impl Fn(&Ticket) -> bool + use<> {
        let all = self.serials();
        let own = self.serials_of(issuer);
        move |ticket| own.contains(&ticket.serial) || all.contains(&Ticket::serial_of(ticket.node))
    }

    /// The number of revoked tickets, without those that have expired anyway.
    pub(crate) fn count(&self, now: u64) -> usize {
        let lists = self.lists.values().filter(|list| end(list) >= now);
        lists.map(|list| list.serials.len()).sum()
    }

    /// Returns what two nodes with the same lists agree on.
    pub(crate) fn digest(&self) -> [u8; 32] {
        *blake3::hash(&encode(self.lists(), usize::MAX)).as_bytes()
    }

    pub(crate) fn lists(&self) -> impl Iterator<Item = &Bytes> + Clone {
        self.lists.keys()
    }

    /// Whether no known list covers this one. Of two lists that cover each other, all nodes keep the same.
    fn needs(&self, signed: &[u8], list: &Revocations) -> bool {
        let wins = |(bytes, known): (&Bytes, &Revocations)| {
            covers(known, list) && (!covers(list, known) || **bytes < *signed)
        };
        !list.serials.is_empty() && !self.lists.iter().any(wins)
    }

    fn insert(&mut self, signed: &[u8], list: &Revocations) -> Result<(), NotAdded> {
        if !self.needs(signed, list) {
            return Err(NotAdded::Useless);
        }
        let kept = || self.lists.iter().filter(|(_, known)| !covers(list, known));
        let bytes: usize = kept().map(|(bytes, _)| bytes.len()).sum();
        if kept().count() >= MAX_LISTS || bytes + signed.len() > MAX_BYTES {
            return Err(NotAdded::Full);
        }
        self.lists.retain(|_, known| !covers(list, known));
        self.lists.insert(Bytes::copy_from_slice(signed), list.clone());
        Ok(())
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

/// Returns a list if the key that it names has signed it.
fn verified(signed: &[u8], cluster: &Cluster) -> Option<Revocations> {
    let issuer = PublicKey::of(Revocations::unverified(signed).ok()?.issuer)?;
    Revocations::open(cluster, signed, &[issuer]).ok()
}

fn is_listed(list: &Revocations, tickets: &Tickets) -> bool {
    tickets.issuers().iter().any(|issuer| issuer.node() == list.issuer)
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
/// The serials in a list that replaces others. It still fits into a datagram.
pub(crate) const MAX_FOLDED: usize = 100;
/// The length of a signed list without serials.
const EMPTY_LEN: usize = 105;

#[cfg(test)]
mod tests {
    use rumormill_identity::SecretKey;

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

    fn add(set: &mut RevocationSet, list: &[u8]) -> Result<(), NotAdded> {
        set.add(list, &Cluster::named("c"), &tickets())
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
            lists.iter().for_each(|list| add(&mut set, list).unwrap_or_default());
            assert_eq!(set.serials_of(key().node()), [1, 2, 3].into());
            assert_eq!(set.lists().count(), 2);
            digests.push(set.digest());
        }
        assert!(digests.iter().all(|digest| *digest == digests[0]));
    }

    #[test]
    fn a_list_outlasts_its_tickets_and_a_time_without_its_issuer() {
        let mut set = RevocationSet::default();
        add(&mut set, &list(RevocationSet::version_until(50), &[1])).unwrap();
        add(&mut set, &list(3, &[2])).unwrap();
        assert_eq!([50, 51].map(|now| set.count(now)), [2, 1]);
        set.select(&Tickets::by([]));
        assert!(set.is_empty());
        let mut restarted = RevocationSet::default();
        assert!(!restarted.restore(&set.to_file(), &Cluster::named("c")));
        restarted.select(&tickets());
        assert_eq!(restarted.serials(), [1, 2].into());
    }

    #[test]
    fn a_damaged_byte_is_noticed_and_spoils_no_other_list() {
        let whole = encode([1, 2, 3].map(|serial| list(1, &[serial])).iter(), usize::MAX);
        let len = whole.len() / 3;
        for index in (0..len).step_by(16).chain([1, len, len + 1, len + 12, whole.len() - 1]) {
            let mut file = whole.clone();
            file[index] ^= 0x41;
            let mut set = RevocationSet::default();
            assert!(set.restore(&file, &Cluster::named("c")), "{index}");
            set.select(&tickets());
            let is_whole = |serial: &u64| index % len < 2 || (index / len) as u64 + 1 != *serial;
            assert_eq!(set.serials(), (1..=3).filter(is_whole).collect(), "{index}");
        }
        assert!(RevocationSet::default().restore(&whole[..len + 1], &Cluster::named("c")));
    }

    #[test]
    fn more_removals_fit_than_lists() {
        let mut set = RevocationSet::default();
        for serial in 0..MAX_LISTS as u64 + 1 {
            let version = RevocationSet::version_until(serial % 7);
            let mut list = Revocations { issuer: key().node(), version, serials: [serial].into() };
            set.fold_into(&mut list);
            set.insert(&serial.to_be_bytes(), &list).unwrap();
        }
        assert_eq!(set.serials().len(), MAX_LISTS + 1);
    }

    #[test]
    fn changed_and_cut_lists_are_refused() {
        let whole = encode([list(1, &[7])].iter(), usize::MAX);
        for index in 0..whole.len() {
            let (mut set, mut changed) = (RevocationSet::default(), whole.clone());
            changed[index] ^= 1;
            let lists = decode(&changed).chain(decode(&whole[..index]));
            assert_eq!(lists.filter(|list| add(&mut set, list).is_ok()).count(), 0, "{index}");
        }
    }
}
