//! The exchange of member tables between two nodes.
//!
//! One node sends the fingerprints of its members. The other replies with the members that differ,
//! and with the fingerprints that it does not know; the first then sends those members. Neither
//! keeps state between these steps, and equal tables cost eight bytes a member. Large tables
//! are first compared by [`RangeSums`], and only the ranges that differ take these steps.
//!
//! About one join in a hundred misses a member. So tables that differ in two acks in a row are
//! exchanged, and a node that has joined soon exchanges state with a second member. A page is
//! shorter than the longest message, so that it fits a datagram.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bytes::{BufMut, Bytes};
use rumormill_transport_api::NodeId;

use crate::{
    members::{
        member::{Member, MemberStatus, fingerprint},
        ranges::RangeSums,
        table::MemberTable,
    },
    message::{
        Body, MAX_FINGERPRINTS, MAX_PAGE, StateRequest, encode_accusation, encode_body,
        encode_record,
    },
    signed::{
        accusation::ShortId,
        record::{Record, RecordState},
    },
    time::Time,
};

/// All members that a node knows, including itself.
#[derive(Clone, Copy)]
pub(crate) struct LocalState<'a> {
    pub(crate) own: &'a Record,
    pub(crate) table: &'a MemberTable,
}

/// How many pages were sent in the current second, in all and to each node.
///
/// A small request can cause a large reply. One node may use up the regular pages; the others are
/// then served from a reserve, so that a greedy one does not keep them from learning the members.
#[derive(Debug)]
pub(crate) struct PageLimit {
    since: Time,
    total: usize,
    by_node: BTreeMap<NodeId, usize>,
}

const FIRST: NodeId = NodeId([0; 32]);
const LAST: NodeId = NodeId([255; 32]);

impl RangeSums {
    /// Returns the sums of a table and its own node.
    pub(crate) fn of(state: LocalState<'_>) -> Self {
        let mut sums = state.table.range_sums().clone();
        sums.add(state.own.node, own_fingerprint(state.own));
        sums
    }

    /// Returns the requests for the ranges in which another node's sums differ from `state`.
    pub(crate) fn requests(&self, state: LocalState<'_>) -> Vec<Bytes> {
        let Some(spans) = self.differing(&Self::of(state)) else { return requests(state) };
        spans.into_iter().flat_map(|(first, last)| requests_between(state, first, last)).collect()
    }
}

impl PageLimit {
    pub(crate) fn new(now: Time) -> Self {
        Self { since: now, total: 0, by_node: BTreeMap::new() }
    }

    /// Whether a request of `node` may be served.
    pub(crate) fn allows(&mut self, node: NodeId, now: Time) -> bool {
        if Duration::from_secs(1) <= now.since(self.since) {
            *self = Self::new(now);
        }
        let sent = self.by_node.get(&node).copied().unwrap_or_default();
        let is_reserved = sent < FEW_PAGES && self.total < MAX_PAGES + RESERVED_PAGES;
        self.total < MAX_PAGES || is_reserved
    }

    /// Counts pages that are sent to `node`. A reply without any counts as one.
    pub(crate) fn count(&mut self, node: NodeId, pages: usize) {
        let pages = pages.max(1);
        self.total += pages;
        *self.by_node.entry(node).or_default() += pages;
    }
}

/// The digest of the live members, including this node.
pub(crate) fn digest(state: LocalState<'_>) -> u64 {
    match state.own.state {
        RecordState::Alive => state.table.digest().wrapping_add(own_fingerprint(state.own)),
        RecordState::Leaving => state.table.digest(),
    }
}

/// Returns requests that together cover all known members.
pub(crate) fn requests(state: LocalState<'_>) -> Vec<Bytes> {
    requests_between(state, FIRST, LAST)
}

/// Returns the request for the members with a short id that this node does not know.
pub(crate) fn request_for(id: ShortId) -> Bytes {
    let mut request = StateRequest { first: FIRST, last: LAST, fingerprints: Vec::new() };
    request.first.0[..id.len()].copy_from_slice(&id);
    request.last.0[..id.len()].copy_from_slice(&id);
    encode_body(&Body::StateRequest(request)).freeze()
}

/// Returns requests that together cover the ids from `from` to `to`.
fn requests_between(state: LocalState<'_>, from: NodeId, to: NodeId) -> Vec<Bytes> {
    let known: Vec<(NodeId, u64)> = fingerprints(state, from, to);
    let mut pages: Vec<_> = known.chunks(MAX_FINGERPRINTS).collect();
    if pages.is_empty() {
        pages.push(&[]);
    }
    let firsts = pages.iter().map(|page| page.first().map_or(from, |(node, _)| *node));
    let mut firsts: Vec<NodeId> = firsts.collect();
    firsts.first_mut().into_iter().for_each(|first| *first = from);
    let ends = firsts.iter().skip(1).map(|first| previous_id(*first)).chain([to]);
    let request = |((first, last), page): ((NodeId, NodeId), &[(NodeId, u64)])| {
        let fingerprints = page.iter().map(|(_, fingerprint)| *fingerprint).collect();
        encode_body(&Body::StateRequest(StateRequest { first, last, fingerprints })).freeze()
    };
    firsts.iter().copied().zip(ends).zip(pages).map(request).collect()
}

/// Returns the reply to a request, in pages: the members that the requester lacks, and the
/// fingerprints that this node wants from it.
pub(crate) fn reply(state: LocalState<'_>, request: &StateRequest) -> Vec<Bytes> {
    let theirs: BTreeSet<u64> = request.fingerprints.iter().copied().collect();
    let ours: BTreeSet<u64> = fingerprints(state, request.first, request.last)
        .into_iter()
        .map(|(_, fingerprint)| fingerprint)
        .collect();
    let wanted: Vec<u64> = theirs.difference(&ours).copied().collect();
    let missing =
        entries(state, request.first, request.last, |fingerprint| !theirs.contains(&fingerprint));
    pages(&wanted, missing)
}

/// Returns the members that another node has asked for.
pub(crate) fn wanted_entries(state: LocalState<'_>, wanted: &[u64]) -> Vec<Bytes> {
    let wanted: BTreeSet<u64> = wanted.iter().copied().collect();
    pages(&[], entries(state, FIRST, LAST, |fingerprint| wanted.contains(&fingerprint)))
}

fn fingerprints(state: LocalState<'_>, first: NodeId, last: NodeId) -> Vec<(NodeId, u64)> {
    let others =
        state.table.range(first, last).map(|member| (member.record.node, member.fingerprint));
    let mut all: Vec<_> = others.collect();
    if (first..=last).contains(&state.own.node) {
        let index = all.partition_point(|(node, _)| *node < state.own.node);
        all.insert(index, (state.own.node, own_fingerprint(state.own)));
    }
    all
}

fn own_fingerprint(own: &Record) -> u64 {
    match own.state {
        RecordState::Alive => fingerprint(own, MemberStatus::Alive),
        RecordState::Leaving => fingerprint(own, MemberStatus::Left),
    }
}

fn entries(
    state: LocalState<'_>,
    first: NodeId,
    last: NodeId,
    is_wanted: impl Fn(u64) -> bool,
) -> Vec<Bytes> {
    let others = state.table.range(first, last).filter(|member| is_wanted(member.fingerprint));
    // Without its accusation, the record of a failed member would pass for that of a live one.
    let others = others.filter(|member| !member.has_withheld_failure());
    let mut all: Vec<Bytes> = others.map(entry).collect();
    if (first..=last).contains(&state.own.node) && is_wanted(own_fingerprint(state.own)) {
        all.push(encode_record(state.own));
    }
    all
}

/// A record and, if the member has failed, the accusation.
fn entry(member: &Member) -> Bytes {
    let record = encode_record(&member.record);
    match &member.failure {
        Some(failure) => [record, encode_accusation(failure)].concat().into(),
        None => record,
    }
}

fn pages(wanted: &[u64], entries: Vec<Bytes>) -> Vec<Bytes> {
    let mut pages = vec![encode_body(&Body::State { wanted: wanted.to_vec() })];
    for entry in entries {
        let is_full = pages.last().is_none_or(|page| MAX_PAGE < page.len() + entry.len());
        if is_full {
            pages.push(encode_body(&Body::State { wanted: Vec::new() }));
        }
        pages.iter_mut().next_back().into_iter().for_each(|page| page.put_slice(&entry));
    }
    if wanted.is_empty() && pages.first().is_some_and(|page| page.len() == EMPTY_PAGE_LEN) {
        pages.clear();
    }
    pages.into_iter().map(Into::into).collect()
}

/// Bytes of a page without members and wanted fingerprints.
const EMPTY_PAGE_LEN: usize = 4;

/// Pages in a second, to any nodes. The reply that exceeds a limit is still sent; further requests are
/// dropped and counted, and the peers repeat them.
const MAX_PAGES: usize = 512;

/// Further pages in a second, to nodes that got few.
const RESERVED_PAGES: usize = 512;

/// How many pages are few.
const FEW_PAGES: usize = 16;

/// The id just before this one, which is not the first.
fn previous_id(node: NodeId) -> NodeId {
    let mut id = node.0;
    for byte in id.iter_mut().rev() {
        let (less, has_borrowed) = byte.overflowing_sub(1);
        *byte = less;
        if !has_borrowed {
            break;
        }
    }
    NodeId(id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        config::Config,
        message::{Message, Update},
        signed::{
            record::{
                Profile,
                tests::{header, record},
            },
            signer::{ClusterSigner, Grant, TestSigner},
        },
        time::Time,
    };

    fn table(nodes: impl IntoIterator<Item = u8>) -> MemberTable {
        let mut table = MemberTable::new(&Config::lan());
        for byte in nodes {
            table.admit(record(byte, 1, 1), &Grant::Member, Time::default());
        }
        table
    }

    fn read(bytes: &Bytes) -> (Body, Vec<u8>) {
        let message = Message::read(bytes).unwrap();
        let node = |update: &Update| match update {
            Update::Record(record) => record.node.0[0],
            Update::Accusation(accusation) => accusation.about[0],
            _ => panic!("state is of members alone"),
        };
        (message.body, message.updates.iter().map(node).collect())
    }

    #[test]
    fn only_differences_are_sent() {
        let (one, other) = (table([2, 3, 9]), table([1, 3, 7, 9]));
        let (own_one, own_other) = (record(1, 1, 1), record(2, 1, 1));
        let one = LocalState { own: &own_one, table: &one };
        let other = LocalState { own: &own_other, table: &other };
        let [request] = &requests(one)[..] else { panic!("one page is enough") };
        let Body::StateRequest(request) = Message::read(request).unwrap().body else { panic!() };
        assert_eq!(request.fingerprints.len(), 4);
        let [page] = &reply(other, &request)[..] else { panic!("one page is enough") };
        assert_eq!(read(page), (Body::State { wanted: vec![] }, vec![7]));
        let [request] = &requests(other)[..] else { panic!("one page is enough") };
        let Body::StateRequest(request) = Message::read(request).unwrap().body else { panic!() };
        let [page] = &reply(one, &request)[..] else { panic!("one page is enough") };
        let (Body::State { wanted }, updates) = read(page) else { panic!() };
        assert_eq!((wanted.len(), updates), (1, vec![]));
        let [page] = &wanted_entries(other, &wanted)[..] else { panic!("one page is enough") };
        assert_eq!(read(page), (Body::State { wanted: vec![] }, vec![7]));
        assert_ne!(digest(one), digest(other));
    }

    #[test]
    fn equal_tables_exchange_no_records() {
        let (one, other) = (table([2, 3]), table([1, 3]));
        let (own_one, own_other) = (record(1, 1, 1), record(2, 1, 1));
        let one = LocalState { own: &own_one, table: &one };
        let other = LocalState { own: &own_other, table: &other };
        assert_eq!(digest(one), digest(other));
        let Body::StateRequest(request) = Message::read(&requests(one)[0]).unwrap().body else {
            panic!()
        };
        assert!(reply(other, &request).is_empty());
    }

    #[test]
    fn large_tables_take_several_pages_and_none_is_too_long() {
        let (mut table, own) = (MemberTable::new(&Config::lan()), record(1, 1, 1));
        for count in 0..5000_u16 {
            let mut id = [7; 32];
            id[..2].copy_from_slice(&count.to_be_bytes());
            let signer = ClusterSigner::new(TestSigner(NodeId(id)), "test");
            let record = Record::sign(header(1, 1), Profile::default(), &signer);
            table.admit(record, &Grant::Member, Time::default());
        }
        let (full, empty) =
            (LocalState { own: &own, table: &table }, MemberTable::new(&Config::lan()));
        let ours = requests(full);
        assert_eq!(ours.len(), 2);
        let newcomer = record(200, 1, 1);
        let empty = LocalState { own: &newcomer, table: &empty };
        let (mut received, mut covered) = (0, FIRST);
        for request in &ours {
            let Body::StateRequest(request) = Message::read(request).unwrap().body else {
                panic!()
            };
            assert!(request.first == covered || previous_id(request.first) == covered);
            covered = request.last;
            assert!(reply(full, &request).is_empty(), "it has shown all");
            let pages = reply(empty, &request);
            let Body::State { wanted } = Message::read(&pages[0]).unwrap().body else { panic!() };
            for page in wanted_entries(full, &wanted) {
                assert!(page.len() <= MAX_PAGE);
                received += Message::read(&page).unwrap().updates.len();
            }
        }
        assert_eq!((received, covered), (5001, LAST));
    }

    #[test]
    fn a_greedy_node_does_not_starve_the_others() {
        let (node, now) = (|byte| NodeId([byte; 32]), Time(Duration::from_secs(1000)));
        let mut limit = PageLimit::new(now);
        let serve = |limit: &mut PageLimit, byte, requests: usize, at: Time| {
            let requests = (0..requests).filter(|_| {
                let is_allowed = limit.allows(node(byte), at);
                if is_allowed {
                    limit.count(node(byte), 1);
                }
                is_allowed
            });
            requests.count()
        };
        assert_eq!(serve(&mut limit, 1, 9999, now), MAX_PAGES);
        assert_eq!(serve(&mut limit, 2, 10, now), 10);
        assert_eq!(serve(&mut limit, 1, 1, now), 0);
        let others: usize = (3..=255).map(|byte| serve(&mut limit, byte, 9999, now)).sum();
        assert_eq!(others, RESERVED_PAGES - 10, "all together are limited, too");
        let later = now + Duration::from_secs(1);
        assert_eq!(serve(&mut limit, 1, 1, later), 1);
        assert_eq!(limit.by_node.len(), 1, "only this second is kept");
    }
}
