//! Decides which pending handshakes are kept and which get a slot, without tasks and clocks.
//!
//! A source address has at most as many slots as are free, which leaves room for new sources
//! without a fixed quota. Waiting for a slot has a timeout of its own, since the listener causes
//! it: one deadline for everything would cut off honest clients when a thousand come at once.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    net::IpAddr,
};

use crate::source_of;

/// The pending handshakes: silent ones, each with an `S`; queued ones, which wait for a slot, each
/// with a `W`; and those that have a slot.
///
/// Every operation takes logarithmic time.
pub(super) struct HandshakeTable<S, W> {
    sources: HashMap<IpAddr, Source<S>>,
    /// Sources with silent handshakes, ordered by their number.
    silent: BTreeSet<(usize, IpAddr)>,
    /// Sources with queued handshakes, ordered by the number of slots that they hold, then by their
    /// oldest queued handshake.
    slot_queue: BTreeSet<(usize, Seq, IpAddr)>,
    waiting: BTreeMap<Seq, (IpAddr, W)>,
    last_seq: Seq,
    len: usize,
    max: usize,
    free_slots: usize,
}

/// A sequence number. A handshake gets one when it starts, and a new one when it is queued.
type Seq = u64;

/// The key of a handshake in the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct HandshakeId {
    pub(super) source: IpAddr,
    seq: Seq,
}

/// The handshakes of one source.
struct Source<S> {
    silent: BTreeMap<Seq, S>,
    waiting: BTreeSet<Seq>,
    slots: usize,
}

impl<S, W> HandshakeTable<S, W> {
    pub(super) fn new(max: usize, slots: usize) -> Self {
        Self {
            sources: HashMap::new(),
            silent: BTreeSet::new(),
            slot_queue: BTreeSet::new(),
            waiting: BTreeMap::new(),
            last_seq: 0,
            len: 0,
            max: max.max(1),
            free_slots: slots,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    /// Whether the table is full and holds no silent handshake that could be evicted.
    pub(super) fn is_full(&self) -> bool {
        self.max <= self.len && self.silent.is_empty()
    }

    /// If the table is full, removes the oldest silent handshake of the source with the most of
    /// them.
    pub(super) fn evict_silent(&mut self) -> Option<S> {
        if self.len < self.max {
            return None;
        }
        let (_, source) = *self.silent.last()?;
        self.len -= 1;
        self.change(source, |entry| entry.silent.pop_first()).map(|(_, silent)| silent)
    }

    /// Adds a handshake whose dialer has not sent anything yet.
    pub(super) fn insert_silent(&mut self, from: IpAddr, silent: S) -> HandshakeId {
        self.len += 1;
        let id = HandshakeId { source: source_of(from), seq: self.next() };
        self.change(id.source, |entry| entry.silent.insert(id.seq, silent));
        id
    }

    /// Moves a silent handshake to the queue for slots.
    pub(super) fn queue(&mut self, id: HandshakeId, waiting: W) {
        let seq = self.next();
        self.change(id.source, |entry| {
            entry.silent.remove(&id.seq);
            entry.waiting.insert(seq);
        });
        self.waiting.insert(seq, (id.source, waiting));
    }

    /// Gives a slot to the next queued handshake, if there is one.
    ///
    /// That is the oldest one of the source with the fewest slots. If even that source holds as
    /// many slots as are free, these are kept for other sources.
    pub(super) fn take_slot(&mut self) -> Option<(HandshakeId, W)> {
        let (held, seq, source) = *self.slot_queue.first()?;
        if self.free_slots <= held {
            return None;
        }
        self.free_slots -= 1;
        self.change(source, |entry| {
            entry.waiting.remove(&seq);
            entry.slots += 1;
        });
        let (_, waiting) = self.waiting.remove(&seq)?;
        Some((HandshakeId { source, seq }, waiting))
    }

    /// Returns the oldest queued handshake.
    pub(super) fn first_waiting(&self) -> Option<&W> {
        self.waiting.first_key_value().map(|(_, (_, waiting))| waiting)
    }

    /// Removes the handshake that [`first_waiting`](Self::first_waiting) returns.
    pub(super) fn pop_oldest_waiting(&mut self) -> Option<HandshakeId> {
        let (seq, (source, _)) = self.waiting.pop_first()?;
        self.len -= 1;
        self.change(source, |entry| entry.waiting.remove(&seq));
        Some(HandshakeId { source, seq })
    }

    /// Removes a silent handshake.
    pub(super) fn remove_silent(&mut self, id: HandshakeId) {
        self.len -= 1;
        self.change(id.source, |entry| entry.silent.remove(&id.seq));
    }

    /// Removes a handshake that has a slot, and frees the slot.
    pub(super) fn release_slot(&mut self, id: HandshakeId) {
        self.len -= 1;
        self.free_slots += 1;
        self.change(id.source, |entry| entry.slots -= 1);
    }

    fn next(&mut self) -> Seq {
        self.last_seq += 1;
        self.last_seq
    }

    /// Changes the entry of `source` and updates the ordered sets.
    fn change<R>(&mut self, source: IpAddr, change: impl FnOnce(&mut Source<S>) -> R) -> R {
        let entry = self.sources.entry(source).or_insert_with(Source::new);
        if !entry.silent.is_empty() {
            self.silent.remove(&(entry.silent.len(), source));
        }
        if let Some(first) = entry.waiting.first() {
            self.slot_queue.remove(&(entry.slots, *first, source));
        }
        let result = change(entry);
        if !entry.silent.is_empty() {
            self.silent.insert((entry.silent.len(), source));
        }
        if let Some(first) = entry.waiting.first() {
            self.slot_queue.insert((entry.slots, *first, source));
        }
        if entry.is_empty() {
            self.sources.remove(&source);
        }
        result
    }
}

impl<S> Source<S> {
    fn new() -> Self {
        Self { silent: BTreeMap::new(), waiting: BTreeSet::new(), slots: 0 }
    }

    fn is_empty(&self) -> bool {
        self.silent.is_empty() && self.waiting.is_empty() && self.slots == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const A: &str = "10.0.0.1";
    const B: &str = "10.0.0.2";

    fn insert(table: &mut HandshakeTable<u32, u32>, from: &str, name: u32) -> HandshakeId {
        table.insert_silent(from.parse().unwrap(), name)
    }

    fn queue_all(table: &mut HandshakeTable<u32, u32>, from: &str, names: std::ops::Range<u32>) {
        for name in names {
            let id = insert(table, from, name);
            table.queue(id, name);
        }
    }

    fn take_slots(table: &mut HandshakeTable<u32, u32>) -> Vec<u32> {
        std::iter::from_fn(|| table.take_slot()).map(|(_, name)| name).collect()
    }

    #[test]
    fn a_full_table_evicts_the_oldest_silent_handshake_of_the_busiest_source() {
        let mut table = HandshakeTable::new(4, 1);
        for (from, name) in [(B, 0), (A, 1), (A, 2)] {
            insert(&mut table, from, name);
        }
        assert_eq!(table.evict_silent(), None, "there is room");
        insert(&mut table, B, 3);
        insert(&mut table, A, 4);
        assert_eq!([table.evict_silent(), table.evict_silent()], [Some(1), Some(0)]);
        assert_eq!((table.len(), table.evict_silent()), (3, None));
    }

    #[test]
    fn handshakes_past_their_hello_are_not_evicted() {
        let mut table = HandshakeTable::new(2, 1);
        queue_all(&mut table, A, 0..1);
        assert!(!table.is_full());
        queue_all(&mut table, B, 1..2);
        assert!(table.is_full());
        assert_eq!(table.evict_silent(), None);
        assert_eq!(table.first_waiting(), Some(&0));
        table.pop_oldest_waiting().unwrap();
        assert!(!table.is_full());
        assert_eq!(table.first_waiting(), Some(&1));
    }

    #[test]
    fn one_source_gets_half_of_the_slots() {
        let mut table = HandshakeTable::new(100, 8);
        queue_all(&mut table, A, 0..20);
        assert_eq!(take_slots(&mut table), [0, 1, 2, 3]);
        queue_all(&mut table, B, 20..40);
        assert_eq!(take_slots(&mut table), [20, 21]);
        for source in 0..=3 {
            queue_all(&mut table, &format!("10.1.0.{source}"), 40..41);
        }
        assert_eq!(take_slots(&mut table), [40, 40]);
    }

    #[test]
    fn a_slot_goes_to_the_source_with_the_fewest_slots() {
        let mut table = HandshakeTable::new(100, 4);
        queue_all(&mut table, A, 0..4);
        let (first, _) = table.take_slot().unwrap();
        queue_all(&mut table, B, 4..5);
        assert_eq!(take_slots(&mut table), [4, 1]);
        table.release_slot(first);
        assert_eq!(take_slots(&mut table), [2]);
    }

    #[test]
    fn removed_handshakes_leave_no_entries() {
        let mut table = HandshakeTable::new(3, 2);
        let silent = insert(&mut table, A, 0);
        queue_all(&mut table, A, 1..3);
        let (slot, _) = table.take_slot().unwrap();
        table.remove_silent(silent);
        table.pop_oldest_waiting().unwrap();
        table.release_slot(slot);
        assert!(table.sources.is_empty() && table.silent.is_empty() && table.slot_queue.is_empty());
        assert_eq!((table.len(), table.free_slots, table.waiting.len()), (0, 2, 0));
    }
}
