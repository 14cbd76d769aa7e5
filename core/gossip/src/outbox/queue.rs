//! The queue of updates to gossip, and the choice of those that go with the next packet.
//!
//! SWIM's infection-style dissemination: each update is sent a bounded number of times, those that
//! were sent least first. A new update replaces those that it makes obsolete.
//!
//! Small clusters send each update as often as a cluster of ten. With memberlist's count, one
//! update in a hundred would miss a member.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use bytes::{BufMut, Bytes, BytesMut};
use rumormill_transport_api::NodeId;

/// Updates that are being gossiped.
#[derive(Debug)]
pub(crate) struct BroadcastQueue<K> {
    items: BTreeMap<K, Item<K>>,
    /// The order in which they are sent.
    order: BTreeSet<Priority<K>>,
    /// Counts the updates that were added, so that newer ones go first.
    count: u64,
    capacity: usize,
    /// Updates that were removed early because there were too many.
    pub(crate) dropped: u64,
}

/// Identifies an update about members. The queue has one of each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum UpdateKey {
    Record(NodeId),
    Accusation { about: NodeId, by: NodeId },
}

#[derive(Debug)]
struct Item<K> {
    bytes: Bytes,
    priority: Priority<K>,
}

/// How often it was sent, and when it was added.
type Priority<K> = (u32, Reverse<u64>, K);

/// Updates that do not fit and are skipped for one packet, in case smaller ones follow.
const MAX_SKIPPED: usize = 8;

impl BroadcastQueue<UpdateKey> {
    /// Adds a record, which replaces all earlier updates about its member.
    pub(crate) fn put_record(&mut self, node: NodeId, bytes: Bytes) {
        self.forget(node);
        self.put(UpdateKey::Record(node), bytes);
    }

    pub(crate) fn put_accusation(&mut self, about: NodeId, by: NodeId, bytes: Bytes) {
        self.put(UpdateKey::Accusation { about, by }, bytes);
    }

    /// Removes all accusations against a member.
    pub(crate) fn remove_accusations(&mut self, about: NodeId) {
        let first = NodeId([0; 32]);
        let last = NodeId([255; 32]);
        let range =
            UpdateKey::Accusation { about, by: first }..=UpdateKey::Accusation { about, by: last };
        let keys: Vec<UpdateKey> = self.items.range(range).map(|(key, _)| *key).collect();
        keys.into_iter().for_each(|key| self.remove(key));
    }

    /// Removes all updates about a member.
    pub(crate) fn forget(&mut self, node: NodeId) {
        self.remove(UpdateKey::Record(node));
        self.remove_accusations(node);
    }

    /// Returns the key of a queued accusation against a member.
    pub(crate) fn accusation_against(&self, about: NodeId) -> Option<UpdateKey> {
        let from = UpdateKey::Accusation { about, by: NodeId([0; 32]) };
        let (key, _) = self.items.range(from..).next()?;
        matches!(key, UpdateKey::Accusation { about: other, .. } if *other == about).then_some(*key)
    }
}

impl<K: Copy + Ord> BroadcastQueue<K> {
    /// Creates a queue of at most `capacity` updates. Beyond it, those that were sent most are
    /// dropped and counted.
    pub(crate) fn new(capacity: usize) -> Self {
        Self { items: BTreeMap::new(), order: BTreeSet::new(), count: 0, capacity, dropped: 0 }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    /// Appends updates to `buf` until it is `room` bytes long, `first` before all others, and removes those
    /// that were sent `limit` times.
    pub(crate) fn fill(&mut self, buf: &mut BytesMut, room: usize, limit: u32, first: Option<K>) {
        let mut picked = Vec::new();
        self.pick(buf, room, first, &mut picked);
        picked.into_iter().for_each(|key| self.sent(key, limit));
    }

    /// Returns `count` packets that begin with `head` and have different updates, if further ones are left over.
    pub(crate) fn fill_packets(
        &mut self,
        head: &BytesMut,
        count: usize,
        room: usize,
        limit: u32,
    ) -> Option<Vec<BytesMut>> {
        let mut packets = vec![head.clone(); count];
        let mut picked = Vec::new();
        for packet in &mut packets {
            self.pick(packet, room, None, &mut picked);
        }
        if picked.len() == self.items.len() {
            return None;
        }
        picked.into_iter().for_each(|key| self.sent(key, limit));
        Some(packets)
    }

    /// Appends the updates that `buf` has room for and that are not in `picked`.
    fn pick(&self, buf: &mut BytesMut, room: usize, first: Option<K>, picked: &mut Vec<K>) {
        let mut skipped = 0;
        let others = self.order.iter().map(|(_, _, key)| *key).filter(|key| Some(*key) != first);
        for key in first.into_iter().chain(others) {
            let Some(item) = self.items.get(&key).filter(|_| !picked.contains(&key)) else {
                continue;
            };
            match buf.len() + item.bytes.len() <= room {
                true => {
                    buf.put_slice(&item.bytes);
                    picked.push(key);
                }
                false if skipped < MAX_SKIPPED => skipped += 1,
                false => break,
            }
        }
    }

    /// Counts an update as sent half of `limit` times, since most members have got it in another way.
    pub(crate) fn halve(&mut self, key: K, limit: u32) {
        (0..limit / 2).for_each(|_| self.sent(key, limit));
    }

    fn sent(&mut self, key: K, limit: u32) {
        let Some(item) = self.items.get_mut(&key) else { return };
        self.order.remove(&item.priority);
        item.priority.0 += 1;
        if item.priority.0 < limit {
            self.order.insert(item.priority);
        } else {
            self.items.remove(&key);
        }
    }

    /// Adds an update, in place of an earlier one with the same key.
    pub(crate) fn put(&mut self, key: K, bytes: Bytes) {
        self.remove(key);
        if self.capacity <= self.items.len()
            && let Some((_, _, most_sent)) = self.order.last().copied()
        {
            self.remove(most_sent);
            self.dropped += 1;
        }
        self.count += 1;
        let priority = (0, Reverse(self.count), key);
        self.order.insert(priority);
        self.items.insert(key, Item { bytes, priority });
    }

    pub(crate) fn remove(&mut self, key: K) {
        if let Some(item) = self.items.remove(&key) {
            self.order.remove(&item.priority);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(byte: u8) -> NodeId {
        NodeId([byte; 32])
    }

    fn queue(nodes: impl IntoIterator<Item = u8>) -> BroadcastQueue<UpdateKey> {
        let mut queue = BroadcastQueue::new(100);
        nodes.into_iter().for_each(|byte| queue.put_record(node(byte), vec![byte; 10].into()));
        queue
    }

    /// Fills a packet, and returns the first byte of each update in it.
    fn packet(queue: &mut BroadcastQueue<UpdateKey>, room: usize, limit: u32) -> Vec<u8> {
        let mut buf = BytesMut::new();
        queue.fill(&mut buf, room, limit, None);
        assert!(buf.len() <= room);
        buf.chunks(10).map(|update| update[0]).collect()
    }

    #[test]
    fn updates_that_were_sent_least_go_first_and_the_newest_of_them() {
        let mut queue = queue([1, 2, 3]);
        assert_eq!(packet(&mut queue, 25, 2), [3, 2]);
        assert_eq!(packet(&mut queue, 25, 2), [1, 3], "3 was sent twice, which is the limit");
        queue.put_record(node(4), vec![4; 10].into());
        assert_eq!(packet(&mut queue, 100, 2), [4, 2, 1]);
        assert_eq!(packet(&mut queue, 100, 2), [4]);
        assert!(queue.is_empty() && queue.order.is_empty());
    }

    #[test]
    fn a_record_replaces_older_updates_about_its_member() {
        let mut queue = queue([1, 2]);
        queue.put_accusation(node(1), node(2), vec![8; 10].into());
        queue.put_accusation(node(1), node(3), vec![9; 10].into());
        assert_eq!(
            queue.accusation_against(node(1)),
            Some(UpdateKey::Accusation { about: node(1), by: node(2) })
        );
        assert_eq!(
            (queue.accusation_against(node(0)), queue.accusation_against(node(2))),
            (None, None)
        );
        queue.put_record(node(1), vec![7; 10].into());
        assert_eq!(packet(&mut queue, 100, 9), [7, 2]);
        assert_eq!(queue.accusation_against(node(1)), None);
    }

    #[test]
    fn smaller_updates_pass_one_that_does_not_fit() {
        let mut queue = queue([1]);
        queue.put_record(node(2), vec![2; 90].into());
        assert_eq!(packet(&mut queue, 50, 1), [1]);
        assert_eq!(queue.items.len(), 1, "not sent, not counted as sent");
    }

    #[test]
    fn the_update_given_as_first_goes_first_and_once() {
        let (mut queue, mut buf) = (queue([1, 2, 3]), BytesMut::new());
        let first = Some(UpdateKey::Record(node(1)));
        queue.fill(&mut buf, 20, 9, first);
        assert_eq!((buf[0], buf[10], buf.len()), (1, 3, 20));
    }

    #[test]
    fn a_full_queue_drops_the_updates_that_were_sent_most() {
        let mut queue = queue(0..100);
        packet(&mut queue, 10, 9);
        queue.put_record(node(200), vec![200; 10].into());
        assert_eq!((queue.items.len(), queue.dropped), (100, 1));
        assert!(!queue.items.contains_key(&UpdateKey::Record(node(99))));
    }
}
