//! The calls that wait for a handler, with a fair share for each peer. Pure.

use std::{
    collections::{BTreeMap, VecDeque},
    ops::Bound::{Excluded, Unbounded},
};

use rumormill_transport_api::NodeId;

/// A bounded queue from which peers take turns.
#[derive(Debug)]
pub(crate) struct FairQueue<T> {
    /// No queue is empty.
    peers: BTreeMap<NodeId, VecDeque<(T, usize)>>,
    /// The peer whose item was taken last.
    last: Option<NodeId>,
    len: usize,
    bytes: usize,
    max_len: usize,
    max_bytes: usize,
}

impl<T> FairQueue<T> {
    pub(crate) fn new(max_len: usize, max_bytes: usize) -> Self {
        Self { peers: BTreeMap::new(), last: None, len: 0, bytes: 0, max_len, max_bytes }
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn len_of(&self, peer: NodeId) -> usize {
        self.peers.get(&peer).map_or(0, VecDeque::len)
    }

    /// Sets the limit for the next push. The items that are there stay.
    pub(crate) fn set_max_len(&mut self, max_len: usize) {
        self.max_len = max_len.max(self.len);
    }

    /// Returns at most how many items would be taken before another one of `peer`.
    pub(crate) fn ahead_of(&self, peer: NodeId) -> usize {
        self.len.min((self.len_of(peer) + 1) * self.peers.len())
    }

    /// Adds an item. If that exceeds a limit, removes the newest items of the peer that has most, and
    /// returns them. A single item may exceed the limit of bytes.
    pub(crate) fn push(&mut self, peer: NodeId, item: T, bytes: usize) -> Vec<T> {
        self.peers.entry(peer).or_default().push_back((item, bytes));
        self.len += 1;
        self.bytes += bytes;
        let mut displaced = Vec::new();
        while self.len > self.max_len || (self.bytes > self.max_bytes && self.len > 1) {
            let is_count = self.len > self.max_len;
            let size = |items: &VecDeque<(T, usize)>| {
                if is_count { items.len() } else { items.iter().map(|(_, bytes)| bytes).sum() }
            };
            // Among equals, the newcomer gives way.
            let largest = self.peers.iter().max_by_key(|(id, items)| (size(items), **id == peer));
            let Some((&largest, items)) = largest else { break };
            displaced.extend(self.remove_at(largest, items.len() - 1));
        }
        displaced
    }

    /// Takes the oldest item of the next peer in turn, among those items for which `is_ready` holds.
    pub(crate) fn pop(&mut self, is_ready: impl Fn(&T) -> bool) -> Option<T> {
        let later = self.peers.range((self.last.map_or(Unbounded, Excluded), Unbounded));
        let mut peers = later.chain(&self.peers);
        let (&peer, _) =
            peers.find(|(_, items)| items.front().is_some_and(|(item, _)| is_ready(item)))?;
        self.last = Some(peer);
        self.remove_at(peer, 0)
    }

    /// Removes the first item of `peer` for which `is_it` holds.
    pub(crate) fn remove(&mut self, peer: NodeId, is_it: impl Fn(&T) -> bool) -> Option<T> {
        let index = self.peers.get(&peer)?.iter().position(|(item, _)| is_it(item))?;
        self.remove_at(peer, index)
    }

    fn remove_at(&mut self, peer: NodeId, index: usize) -> Option<T> {
        let items = self.peers.get_mut(&peer)?;
        let (item, bytes) = items.remove(index)?;
        if items.is_empty() {
            self.peers.remove(&peer);
        }
        self.len -= 1;
        self.bytes -= bytes;
        Some(item)
    }
}

#[cfg(test)]
mod tests {
    use std::iter::from_fn;

    use super::*;

    const A: NodeId = NodeId([1; 32]);
    const B: NodeId = NodeId([2; 32]);

    #[test]
    fn peers_take_turns_and_the_largest_gives_way() {
        let mut queue = FairQueue::new(4, usize::MAX);
        let displaced: Vec<_> = [(A, 1), (A, 2), (A, 3), (A, 4), (A, 5), (B, 6), (B, 7), (B, 8)]
            .into_iter()
            .flat_map(|(peer, item)| queue.push(peer, item, 1))
            .collect();
        assert_eq!(displaced, [5, 4, 3, 8]);
        assert_eq!(from_fn(|| queue.pop(|_| true)).collect::<Vec<_>>(), [1, 6, 2, 7]);
    }

    #[test]
    fn bytes_are_bounded_too() {
        let mut queue = FairQueue::new(9, 100);
        assert_eq!(queue.push(A, "long", 500), [""; 0]);
        assert_eq!(queue.push(B, "short", 1), ["long"]);
        assert_eq!(queue.pop(|item| *item != "short"), None);
        assert_eq!(queue.remove(B, |item| *item == "short"), Some("short"));
        assert_eq!((queue.len, queue.bytes, queue.peers.len()), (0, 0, 0));
    }
}
