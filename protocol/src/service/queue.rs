//! The calls that wait for a handler, with a fair share for each peer. Pure.

use std::{
    collections::BTreeMap,
    ops::Bound::{Excluded, Unbounded},
};

use rumormill_transport_api::NodeId;

/// A bounded queue from which peers take turns.
#[derive(Debug)]
pub(crate) struct FairQueue<T> {
    /// No queue is empty.
    peers: BTreeMap<NodeId, PeerQueue<T>>,
    /// The number of items that were pushed so far.
    pushed: u64,
    /// The peer whose item was taken last.
    last: Option<NodeId>,
    len: usize,
    bytes: usize,
    max_len: usize,
    max_bytes: usize,
}

#[derive(Debug)]
struct PeerQueue<T> {
    /// The items with their bytes.
    items: BTreeMap<Position, (T, usize)>,
    bytes: usize,
}

/// The id of a call, by which a cancel finds it in a long queue. A caller's ids rise; the number of the push keeps
/// equal ones apart.
type Position = (u64, u64);

impl<T> FairQueue<T> {
    pub(crate) fn new(max_len: usize, max_bytes: usize) -> Self {
        Self { peers: BTreeMap::new(), pushed: 0, last: None, len: 0, bytes: 0, max_len, max_bytes }
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Sets the limit for the next push. The items that are there stay.
    pub(crate) fn set_max_len(&mut self, max_len: usize) {
        self.max_len = max_len.max(self.len);
    }

    /// Adds an item. If that exceeds a limit, removes the newest items of the peer that has most, and
    /// returns them. A single item may exceed the limit of bytes.
    pub(crate) fn push(&mut self, peer: NodeId, id: u64, item: T, bytes: usize) -> Vec<T> {
        let queue = self
            .peers
            .entry(peer)
            .or_insert_with(|| PeerQueue { items: BTreeMap::new(), bytes: 0 });
        queue.items.insert((id, self.pushed), (item, bytes));
        queue.bytes += bytes;
        self.pushed += 1;
        self.len += 1;
        self.bytes += bytes;
        let mut displaced = Vec::new();
        while self.len > self.max_len || (self.bytes > self.max_bytes && self.len > 1) {
            let is_count = self.len > self.max_len;
            let size =
                |queue: &PeerQueue<T>| if is_count { queue.items.len() } else { queue.bytes };
            // Among equals, the newcomer gives way.
            let largest = self.peers.iter().max_by_key(|(id, queue)| (size(queue), **id == peer));
            let Some((&largest, queue)) = largest else { break };
            let (&newest, _) = queue.items.last_key_value().expect("invariant: no queue is empty");
            displaced.extend(self.remove_at(largest, newest));
        }
        displaced
    }

    /// Takes the oldest item of the next peer in turn, among those items for which `is_ready` holds.
    pub(crate) fn pop(&mut self, is_ready: impl Fn(&T) -> bool) -> Option<T> {
        let later = self.peers.range((self.last.map_or(Unbounded, Excluded), Unbounded));
        let (peer, position) = later.chain(&self.peers).find_map(|(peer, queue)| {
            let (position, (item, _)) = queue.items.first_key_value()?;
            is_ready(item).then_some((*peer, *position))
        })?;
        self.last = Some(peer);
        self.remove_at(peer, position)
    }

    /// Returns the oldest item of `peer`.
    pub(crate) fn first_of(&self, peer: NodeId) -> Option<&T> {
        self.peers.get(&peer)?.items.values().next().map(|(item, _)| item)
    }

    pub(crate) fn remove(&mut self, peer: NodeId, id: u64) -> Option<T> {
        let (&position, _) = self.peers.get(&peer)?.items.range((id, 0)..=(id, u64::MAX)).next()?;
        self.remove_at(peer, position)
    }

    /// Removes the items of `peer` that match.
    pub(crate) fn remove_all(&mut self, peer: NodeId, is_match: impl Fn(&T) -> bool) -> Vec<T> {
        let items = self.peers.get(&peer).into_iter().flat_map(|queue| &queue.items);
        let matches: Vec<_> =
            items.filter(|(_, (item, _))| is_match(item)).map(|(position, _)| *position).collect();
        matches.into_iter().filter_map(|position| self.remove_at(peer, position)).collect()
    }

    fn remove_at(&mut self, peer: NodeId, position: Position) -> Option<T> {
        let queue = self.peers.get_mut(&peer)?;
        let (item, bytes) = queue.items.remove(&position)?;
        queue.bytes -= bytes;
        if queue.items.is_empty() {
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
            .flat_map(|(peer, item)| queue.push(peer, item, item, 1))
            .collect();
        assert_eq!(displaced, [5, 4, 3, 8]);
        assert_eq!(from_fn(|| queue.pop(|_| true)).collect::<Vec<_>>(), [1, 6, 2, 7]);
    }

    #[test]
    fn bytes_are_bounded_too() {
        let mut queue = FairQueue::new(9, 100);
        assert_eq!(queue.push(A, 1, "long", 500), [""; 0]);
        assert_eq!(queue.push(B, 2, "short", 1), ["long"]);
        assert_eq!(queue.pop(|item| *item != "short"), None);
        assert_eq!(queue.remove(B, 2), Some("short"));
        assert_eq!((queue.len, queue.bytes, queue.peers.len()), (0, 0, 0));
    }
}
