//! The calls that wait for a handler, with a fair share for each peer. Pure.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::{
        Bound::{Excluded, Unbounded},
        Range,
    },
    time::Duration,
};

use rumormill_transport_api::NodeId;
use tokio::time::Instant;

use crate::{
    call_queue::{CallQueue, Timed},
    overload::last_turn,
};

/// A bounded queue from which peers take turns.
#[derive(Debug)]
pub(crate) struct FairQueue<T> {
    /// No queue is empty.
    peers: BTreeMap<NodeId, PeerQueue<T>>,
    by_last_turn: BTreeSet<(Instant, Position, NodeId)>,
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
    items: CallQueue<Position, (T, usize)>,
    /// The arrival and the deadline of the latest calls that have had their turn, by id.
    served: BTreeMap<u64, Range<Instant>>,
    bytes: usize,
}

/// The id of a call, by which a cancel finds it in a long queue. A caller's ids rise; the number of the push keeps
/// equal ones apart.
type Position = (u64, u64);

impl<T: Timed> Timed for (T, usize) {
    fn lifetime(&self) -> Range<Instant> {
        self.0.lifetime()
    }
}

impl<T: Timed> FairQueue<T> {
    pub(crate) fn new(max_len: usize, max_bytes: usize) -> Self {
        Self {
            peers: BTreeMap::new(),
            by_last_turn: BTreeSet::new(),
            pushed: 0,
            last: None,
            len: 0,
            bytes: 0,
            max_len,
            max_bytes,
        }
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
        let queue = self.peers.entry(peer).or_insert_with(|| PeerQueue {
            items: CallQueue::default(),
            served: BTreeMap::new(),
            bytes: 0,
        });
        self.by_last_turn.insert((last_turn(item.lifetime()), (id, self.pushed), peer));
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
            let (&newest, _) =
                queue.items.iter().next_back().expect("invariant: no queue is empty");
            displaced.extend(self.remove_at(largest, newest));
        }
        displaced
    }

    /// Takes the first item of the next peer in turn, among those items for which `is_ready` holds. `remaining`
    /// returns the time that an item needs after its turn.
    pub(crate) fn pop(
        &mut self,
        is_ready: impl Fn(&T) -> bool,
        remaining: impl Fn(&T) -> Duration,
        now: Instant,
    ) -> Option<T> {
        let later = self.peers.range((self.last.map_or(Unbounded, Excluded), Unbounded));
        let (&peer, _) = later.chain(&self.peers).find(|(_, queue)| {
            queue.items.first(now).is_some_and(|(_, (item, _))| is_ready(item))
        })?;
        self.last = Some(peer);
        let PeerQueue { items, served, .. } = self.peers.get_mut(&peer)?;
        items.defer(|(item, _)| remaining(item), now);
        let (&position, first) = items.first(now)?;
        served.insert(position.0, first.lifetime());
        if served.len() > MAX_SERVED {
            served.pop_first();
        }
        self.remove_at(peer, position)
    }

    /// Takes an item that is past its [`last_turn`], wherever it waits.
    pub(crate) fn pop_expiring(&mut self, now: Instant) -> Option<T> {
        let &(_, position, peer) = self.by_last_turn.first().filter(|(time, ..)| *time < now)?;
        self.remove_at(peer, position)
    }

    /// Returns the item of `peer` whose turn is next.
    pub(crate) fn first_of(&self, peer: NodeId, now: Instant) -> Option<&T> {
        self.peers.get(&peer)?.items.first(now).map(|(_, (item, _))| item)
    }

    /// Notes that `peer` has given up a call, and removes it. Returns whether it was still queued.
    pub(crate) fn cancel(&mut self, peer: NodeId, id: u64, now: Instant) -> bool {
        let queued = self.remove(peer, id);
        // If handlers or replies are dropped with their callers, each call of an overload may get its turn.
        if let Some(queue) = self.peers.get_mut(&peer)
            && let Some(call) =
                queued.as_ref().map(T::lifetime).or_else(|| queue.served.remove(&id))
        {
            queue.items.on_given_up(call, now);
        }
        queued.is_some()
    }

    pub(crate) fn remove(&mut self, peer: NodeId, id: u64) -> Option<T> {
        let position = self.peers.get(&peer)?.items.find((id, 0)..(id, u64::MAX))?;
        self.remove_at(peer, position)
    }

    /// Removes the items of `peer` that match.
    pub(crate) fn remove_all(&mut self, peer: NodeId, is_match: impl Fn(&T) -> bool) -> Vec<T> {
        let items = self.peers.get(&peer).into_iter().flat_map(|queue| queue.items.iter());
        let matches: Vec<_> =
            items.filter(|(_, (item, _))| is_match(item)).map(|(position, _)| *position).collect();
        matches.into_iter().filter_map(|position| self.remove_at(peer, position)).collect()
    }

    fn remove_at(&mut self, peer: NodeId, position: Position) -> Option<T> {
        let queue = self.peers.get_mut(&peer)?;
        let (item, bytes) = queue.items.remove(position)?;
        queue.bytes -= bytes;
        if queue.items.len() == 0 {
            self.peers.remove(&peer);
        }
        self.by_last_turn.remove(&(last_turn(item.lifetime()), position, peer));
        self.len -= 1;
        debug_assert_eq!(self.len, self.by_last_turn.len());
        self.bytes -= bytes;
        Some(item)
    }
}

/// The calls that the queue of a peer remembers after their turn. It does not notice if an older one is given up.
const MAX_SERVED: usize = 4096;

#[cfg(test)]
mod tests {
    use std::{iter::from_fn, sync::LazyLock};

    use super::*;

    const A: NodeId = NodeId([1; 32]);
    const B: NodeId = NodeId([2; 32]);

    impl Timed for u64 {
        fn lifetime(&self) -> Range<Instant> {
            static START: LazyLock<Instant> = LazyLock::new(Instant::now);
            *START..*START
        }
    }

    fn pop(queue: &mut FairQueue<u64>, is_ready: bool) -> Option<u64> {
        queue.pop(|_| is_ready, |_| Duration::ZERO, Instant::now())
    }

    #[test]
    fn peers_take_turns_and_the_largest_gives_way() {
        let mut queue = FairQueue::new(4, usize::MAX);
        let displaced: Vec<_> = [(A, 1), (A, 2), (A, 3), (A, 4), (A, 5), (B, 6), (B, 7), (B, 8)]
            .into_iter()
            .flat_map(|(peer, item)| queue.push(peer, item, item, 1))
            .collect();
        assert_eq!(displaced, [5, 4, 3, 8]);
        assert_eq!(from_fn(|| pop(&mut queue, true)).collect::<Vec<_>>(), [1, 6, 2, 7]);
    }

    #[test]
    fn bytes_are_bounded_too() {
        let mut queue = FairQueue::new(9, 100);
        assert_eq!(queue.push(A, 1, 1, 500), [0_u64; 0]);
        assert_eq!(queue.push(B, 2, 2, 1), [1]);
        assert_eq!(pop(&mut queue, false), None);
        assert_eq!(queue.remove(B, 2), Some(2));
        assert_eq!((queue.len, queue.bytes, queue.peers.len()), (0, 0, 0));
    }
}
