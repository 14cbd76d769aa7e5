//! The metadata of other members: fetched when they change, and kept.
//!
//! A record has only the hash of the metadata, so any member can pass them on. The sender of the
//! record is asked first, since it has requested them before; then the member itself; then random
//! members.
//!
//! So one member of a thousand does not have to reply to a thousand requests.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use bytes::Bytes;
use rumormill_transport_api::NodeId;

use crate::{signed::record::metadata_hash, time::Time};

/// The metadata of other members, and the requests for those that are missing.
#[derive(Debug, Default)]
pub(crate) struct MetadataStore {
    /// The metadata that were received last of each member, with their hash.
    kept: BTreeMap<NodeId, ([u8; 16], Bytes)>,
    pending: BTreeMap<NodeId, PendingRequest>,
    /// When each request is due.
    due: BTreeSet<(Time, NodeId)>,
}

#[derive(Debug)]
struct PendingRequest {
    hash: [u8; 16],
    source: NodeId,
    tries: u32,
    next: Time,
}

/// A request for metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MetadataRequest {
    pub(crate) about: NodeId,
    pub(crate) hash: [u8; 16],
    /// The member to ask; `None` for a random one.
    pub(crate) target: Option<NodeId>,
}

/// The longest time between two requests: this many doublings of the shortest.
const DOUBLINGS: u32 = 5;
/// The hash of empty metadata, which need not be requested.
const EMPTY: [u8; 16] = [0; 16];

impl MetadataStore {
    /// Returns the metadata of a member, if they have this hash.
    pub(crate) fn get(&self, node: NodeId, hash: &[u8; 16]) -> Option<Bytes> {
        if *hash == EMPTY {
            return Some(Bytes::new());
        }
        self.kept.get(&node).filter(|(kept, _)| kept == hash).map(|(_, bytes)| bytes.clone())
    }

    /// Returns the metadata of a member that have this hash or, until those arrive, the ones before.
    pub(crate) fn latest(&self, node: NodeId, hash: &[u8; 16]) -> Option<Bytes> {
        self.get(node, hash).or_else(|| self.kept.get(&node).map(|(_, bytes)| bytes.clone()))
    }

    /// Starts requesting the metadata of a record from its sender, unless they are known.
    pub(crate) fn request(&mut self, node: NodeId, hash: [u8; 16], sender: NodeId, now: Time) {
        self.stop(node);
        if hash == EMPTY {
            self.kept.insert(node, (hash, Bytes::new()));
        } else if self.get(node, &hash).is_none() {
            self.due.insert((now, node));
            self.pending.insert(node, PendingRequest { hash, source: sender, tries: 0, next: now });
        }
    }

    /// Stores received metadata, if they were requested. Returns whether they were.
    pub(crate) fn take(&mut self, node: NodeId, bytes: Bytes) -> bool {
        let hash = metadata_hash(&bytes);
        let is_wanted = self.pending.get(&node).is_some_and(|pending| pending.hash == hash);
        if is_wanted {
            self.stop(node);
            self.kept.insert(node, (hash, bytes));
        }
        is_wanted
    }

    /// Forgets a member.
    pub(crate) fn forget(&mut self, node: NodeId) {
        self.stop(node);
        self.kept.remove(&node);
    }

    /// When the next request is due.
    pub(crate) fn next_due(&self) -> Option<Time> {
        self.due.first().map(|(due, _)| *due)
    }

    /// Returns a request that is due. It is repeated after `interval`, and later each time.
    pub(crate) fn take_due(&mut self, now: Time, interval: Duration) -> Option<MetadataRequest> {
        let (_, about) = self.due.first().copied().filter(|(due, _)| *due <= now)?;
        let pending = self.pending.get_mut(&about)?;
        self.due.remove(&(pending.next, about));
        pending.next = now + interval.saturating_mul(1 << pending.tries.min(DOUBLINGS));
        pending.tries = pending.tries.saturating_add(1);
        self.due.insert((pending.next, about));
        let target = match pending.tries {
            1 => Some(pending.source),
            tries => (tries % 2 == 0).then_some(about),
        };
        Some(MetadataRequest { about, hash: pending.hash, target })
    }

    /// Stops requesting the metadata of a member.
    pub(crate) fn stop(&mut self, node: NodeId) {
        if let Some(pending) = self.pending.remove(&node) {
            self.due.remove(&(pending.next, node));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SUBJECT: NodeId = NodeId([1; 32]);
    const SENDER: NodeId = NodeId([2; 32]);
    const SECOND: Duration = Duration::from_secs(1);

    fn at(seconds: u64) -> Time {
        Time(Duration::from_secs(seconds))
    }

    #[test]
    fn metadata_are_requested_until_they_arrive() {
        let (mut metadata, hash) = (MetadataStore::default(), metadata_hash(b"blue"));
        metadata.request(SUBJECT, hash, SENDER, at(0));
        let mut target_at = |now| metadata.take_due(at(now), SECOND).map(|request| request.target);
        assert_eq!([target_at(0), target_at(0)], [Some(Some(SENDER)), None]);
        assert_eq!([target_at(1), target_at(2)], [Some(Some(SUBJECT)), None]);
        assert_eq!([target_at(3), target_at(7)], [Some(None), Some(Some(SUBJECT))]);
        assert!(!metadata.take(SUBJECT, "red".into()), "no other member can set them");
        assert!(!metadata.take(SENDER, "blue".into()), "not asked for");
        assert_eq!((metadata.get(SUBJECT, &hash), metadata.next_due()), (None, Some(at(15))));
        assert!(metadata.take(SUBJECT, "blue".into()));
        assert_eq!(
            (metadata.get(SUBJECT, &hash), metadata.next_due()),
            (Some("blue".into()), None)
        );
    }

    #[test]
    fn known_metadata_are_not_requested() {
        let (mut metadata, blue) = (MetadataStore::default(), metadata_hash(b"blue"));
        metadata.request(SUBJECT, [0; 16], SENDER, at(0));
        assert_eq!(
            (metadata.get(SUBJECT, &[0; 16]), metadata.next_due()),
            (Some(Bytes::new()), None)
        );
        metadata.request(SUBJECT, blue, SENDER, at(0));
        assert!(metadata.take(SUBJECT, "blue".into()));
        metadata.request(SUBJECT, blue, SENDER, at(1));
        assert_eq!(metadata.next_due(), None);
        metadata.request(SUBJECT, metadata_hash(b"red"), SENDER, at(2));
        assert_eq!(metadata.get(SUBJECT, &metadata_hash(b"red")), None, "the old is not the new");
        metadata.forget(SUBJECT);
        assert_eq!((metadata.get(SUBJECT, &blue), metadata.next_due()), (None, None));
    }

    #[test]
    fn former_metadata_stay_until_the_new_ones_arrive() {
        let mut metadata = MetadataStore::default();
        let mut before = None;
        for text in ["blue", "red", "", "blue"] {
            let hash = metadata_hash(text.as_bytes());
            metadata.request(SUBJECT, hash, SENDER, at(0));
            if !text.is_empty() {
                assert_eq!(metadata.latest(SUBJECT, &hash), before);
                assert!(metadata.take(SUBJECT, text.into()));
            }
            before = Some(Bytes::from(text));
            assert_eq!(metadata.latest(SUBJECT, &hash), before);
        }
    }
}
