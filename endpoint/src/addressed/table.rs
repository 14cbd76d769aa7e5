//! Which node was found at which address, and the messages that wait while an address is dialled.

use std::{
    collections::{BTreeMap, VecDeque},
    mem,
};

use bytes::Bytes;
use rumormill_transport_api::Addr;

use crate::{
    config::Config,
    endpoint::error::SendToError,
    peer::outbox::{OVERHEAD, QueueLimits},
    seal::NodeSession,
};

/// The addresses that the program sends to.
#[derive(Debug)]
pub(crate) struct AddressTable {
    /// The addresses that were used lately. When it is full, it replaces `older`. So those that are not used
    /// give way, and each costs a dial if it is used again.
    recent: BTreeMap<Addr, NodeSession>,
    older: BTreeMap<Addr, NodeSession>,
    max_recent: usize,
    /// A queue for each address that is being dialled.
    queues: BTreeMap<Addr, Queue>,
    max_queues: usize,
    /// The messages of one queue, and the bytes of all together.
    limits: QueueLimits,
    /// The sum of the costs of all queues.
    cost: usize,
}

#[derive(Debug, Default)]
struct Queue {
    messages: VecDeque<Bytes>,
    /// Their length with [`OVERHEAD`], in bytes.
    cost: usize,
    /// The number of messages that were removed so far.
    taken: u64,
}

impl AddressTable {
    pub(crate) fn new(config: &Config) -> Self {
        Self {
            recent: BTreeMap::new(),
            older: BTreeMap::new(),
            max_recent: config.max_peers,
            queues: BTreeMap::new(),
            max_queues: config.max_peers,
            limits: config.outbox,
            cost: 0,
        }
    }

    /// Returns the node that was found at `addr`, and marks the address as used.
    pub(super) fn node_at(&mut self, addr: &Addr) -> Option<NodeSession> {
        if let Some(node) = self.recent.get(addr) {
            return Some(*node);
        }
        let (addr, node) = self.older.remove_entry(addr)?;
        self.insert(addr, node);
        Some(node)
    }

    pub(crate) fn insert(&mut self, addr: Addr, node: NodeSession) {
        self.remove(&addr);
        if self.recent.len() >= self.max_recent {
            self.older = mem::take(&mut self.recent);
        }
        self.recent.insert(addr, node);
    }

    pub(super) fn remove(&mut self, addr: &Addr) -> Option<NodeSession> {
        self.recent.remove(addr).or_else(|| self.older.remove(addr))
    }

    pub(super) fn is_dialling(&self, addr: &Addr) -> bool {
        self.queues.contains_key(addr)
    }

    /// Adds a message to the queue of `addr`, which is created if there is none. Returns how many older
    /// messages gave way: those of the longest queue, so that a dead address cannot keep out the others.
    ///
    /// # Errors
    /// [`SendToError::TooManyAddresses`].
    pub(super) fn push(&mut self, addr: &Addr, message: Bytes) -> Result<u64, SendToError> {
        if !self.is_dialling(addr) && self.queues.len() >= self.max_queues {
            return Err(SendToError::TooManyAddresses { limit: self.max_queues });
        }
        let queue = self.queues.entry(addr.clone()).or_default();
        queue.cost += cost(&message);
        self.cost += cost(&message);
        queue.messages.push_back(message);
        let mut displaced = 0;
        if queue.messages.len() > self.limits.messages {
            self.cost -= queue.pop().as_ref().map_or(0, cost);
            displaced += 1;
        }
        while self.cost > self.limits.bytes {
            let longest = self.queues.values_mut().max_by_key(|queue| queue.cost);
            let oldest =
                longest.and_then(Queue::pop).expect("invariant: the cost is that of the queues");
            self.cost -= cost(&oldest);
            displaced += 1;
        }
        Ok(displaced)
    }

    /// Returns the position behind the last message for `addr`.
    pub(super) fn position(&self, addr: &Addr) -> u64 {
        self.queues.get(addr).map_or(0, |queue| queue.taken + queue.messages.len() as u64)
    }

    /// Drops the messages for `addr` that are before `position`, and returns their number.
    pub(super) fn drop_until(&mut self, addr: &Addr, position: u64) -> u64 {
        self.take_until(addr, position).len() as u64
    }

    /// Removes and returns all messages for `addr`. Its queue stays.
    pub(super) fn take_waiting(&mut self, addr: &Addr) -> Vec<Bytes> {
        self.take_until(addr, u64::MAX)
    }

    /// Returns whether there was an empty queue for `addr`.
    pub(super) fn remove_queue_if_empty(&mut self, addr: &Addr) -> bool {
        let is_empty = self.queues.get(addr).is_some_and(|queue| queue.messages.is_empty());
        is_empty && self.queues.remove(addr).is_some()
    }

    fn take_until(&mut self, addr: &Addr, position: u64) -> Vec<Bytes> {
        let Some(queue) = self.queues.get_mut(addr) else { return Vec::new() };
        let next = || if queue.taken < position { queue.pop() } else { None };
        let taken: Vec<Bytes> = std::iter::from_fn(next).collect();
        self.cost -= taken.iter().map(cost).sum::<usize>();
        taken
    }
}

impl Queue {
    fn pop(&mut self) -> Option<Bytes> {
        let message = self.messages.pop_front()?;
        self.cost -= cost(&message);
        self.taken += 1;
        Some(message)
    }
}

fn cost(message: &Bytes) -> usize {
    message.len() + OVERHEAD
}

#[cfg(test)]
mod tests {
    use rumormill_transport_api::NodeId;

    use super::*;
    use crate::Admission;

    fn addr(number: u64) -> Addr {
        Addr::new("mem", &number.to_string()).unwrap()
    }

    #[test]
    fn unused_addresses_give_way_and_used_ones_stay() {
        let config = Config { max_peers: 4, ..Config::new("test", Admission::Open) };
        let mut table = AddressTable::new(&config);
        let node = |session| NodeSession { node: NodeId([1; 32]), session };
        for number in 0..1000 {
            table.insert(addr(number), node(number));
            assert_eq!(table.node_at(&addr(0)), Some(node(0)));
            assert!(table.recent.len() + table.older.len() <= 8);
        }
        assert_eq!(table.node_at(&addr(1)), None);
        assert_eq!(table.node_at(&addr(999)), Some(node(999)));
    }
}
