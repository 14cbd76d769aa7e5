//! The tree that carries rumors and topic messages.
//!
//! Every node knows all members, so it computes the tree and keeps no state for it (El-Ansary, Alima,
//! Brand, Haridi: *Efficient Broadcast in Structured P2P Networks*, IPTPS 2003). The members form a
//! [ring]. A node that is responsible for a range of it splits the range among its children. Ranges
//! never overlap, so each member gets one copy, even if the views of the members differ. In a small
//! cluster an origin sends its topic messages to all members [directly](direct), and with [zones] each of
//! those has a tree of its own.
//!
//! # What each message can change
//!
//! - **A batch** is delivered and kept if its signature is valid, or if it has topic messages and its origin
//!   has sent it. Only a verified copy is passed on.
//! - **A bound** is not signed. One that is too narrow leaves members to repair. One that is too wide
//!   ends before the origin and the sender, and a node passes a batch to each part of the ring once,
//!   however often it arrives.
//! - **An ack** by a forwarder that withholds the batch leaves its range to repair.
//! - **Digests and watermarks** cause requests, as those of [rumors](crate::broadcast::rumors) do. Those of
//!   [topics](crate::broadcast::topics) can also cause a gap, but those of one member hide none.

pub(crate) mod children;
pub(crate) mod compressed;
pub(crate) mod copies;
pub(crate) mod direct;
pub(crate) mod early;
pub(crate) mod forwards;
pub(crate) mod joins;
pub(crate) mod lagging;
mod missing;
pub(crate) mod pace;
pub(crate) mod ring;
pub(crate) mod store;
pub(crate) mod summary;
pub(crate) mod wire;
pub(crate) mod zones;

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use rumormill_primitives::{Rate, RateUsage};
use rumormill_transport_api::NodeId;

use crate::{
    broadcast::{
        quota::BATCHES_PER_SECOND,
        quota_config::QuotaConfig,
        topics::Topics,
        tree::{
            copies::Copies,
            direct::Direct,
            early::EarlyForwards,
            forwards::Forwards,
            joins::Joins,
            lagging::Lagging,
            missing::Missing,
            pace::Pace,
            ring::{Range, Ring},
            store::BatchStore,
            zones::{Scope, Zones},
        },
    },
    config::Config,
    signed::batch::{BatchId, Entry, MAX_ENTRIES, Sequence},
    time::Time,
};

/// The state of a node's part in the tree.
#[derive(Debug)]
pub(crate) struct Tree {
    pub(crate) ring: Ring,
    pub(crate) zones: Zones,
    pub(crate) direct: Direct,
    pub(crate) pace: Pace,
    pub(crate) lagging: Lagging,
    pub(crate) store: BatchStore,
    pub(crate) forwards: Forwards,
    pub(crate) early: EarlyForwards,
    /// The batches of rumors that this node has signed without a live member, the oldest first.
    pub(crate) unsent: VecDeque<BatchId>,
    pub(crate) joins: Joins,
    pub(crate) claims: Claims,
    pub(crate) copies: Copies,
    pub(crate) missing: Missing,
    pub(crate) topics: Topics,
    /// When the next digest is sent, if batches are kept.
    pub(crate) repair_at: Time,
    pending: [Pending; 2],
}

/// The claims that wait, in the order in which they are due.
#[derive(Debug, Default)]
pub(crate) struct Claims {
    waiting: BTreeMap<ClaimKey, Claim>,
    due: VecDeque<(Time, ClaimKey)>,
}

/// That a peer has the messages of an origin up to a number.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Claim {
    pub(crate) peer: NodeId,
    pub(crate) sequence: Sequence,
    pub(crate) origin: NodeId,
    pub(crate) epoch: u64,
    pub(crate) highest: u64,
}

/// Each peer has claims of its own, so that a false one displaces no other.
type ClaimKey = (NodeId, Sequence, NodeId, u64);

/// The entries of the next batch of one sequence.
///
/// A signature costs a receiver that verifies it more than all else, so an origin makes a limited number
/// of those. An idle origin signs at once. A busy one signs what has accumulated, every 10 ms or at its [`Pace`].
#[derive(Debug, Default)]
pub(crate) struct Pending {
    entries: Vec<Entry>,
    /// The epoch and the number of the first entry.
    start: (u64, u64),
    bytes: usize,
    due: Option<Time>,
    /// When the last entry was added.
    grown_at: Time,
    /// Whether the pace has made the entries wait.
    pub(crate) is_paced: bool,
    signatures: RateUsage<Time>,
}

impl Tree {
    pub(crate) fn new(
        config: &Config,
        quota: QuotaConfig,
        own: NodeId,
        epoch: u64,
        now: Time,
    ) -> Self {
        Self {
            ring: Ring::new(own),
            zones: Zones::new(own),
            direct: Direct::default(),
            pace: Pace::default(),
            lagging: Lagging::new(quota),
            store: BatchStore::new(&config.rumors, own),
            forwards: Forwards::new(config),
            early: EarlyForwards::default(),
            unsent: VecDeque::new(),
            joins: Joins::default(),
            claims: Claims::default(),
            copies: Copies::default(),
            missing: Missing::default(),
            topics: Topics::new(config, quota, own, epoch, now),
            repair_at: now,
            pending: Default::default(),
        }
    }

    pub(crate) fn pending(&mut self, sequence: Sequence) -> &mut Pending {
        &mut self.pending[sequence as usize]
    }

    /// When the pending entries are to be signed; `None` if there are none.
    pub(crate) fn batch_due(&self, sequence: Sequence) -> Option<Time> {
        let pending = &self.pending[sequence as usize];
        pending.due.map(|ready| self.pace.release(ready, pending.bytes, pending.grown_at))
    }

    /// Returns how long the members take no further message; `None` if they do.
    pub(crate) fn full_for(&self, sequence: Sequence, now: Time) -> Option<Duration> {
        self.pace.full_for(self.pending[sequence as usize].bytes, now)
    }

    pub(crate) fn ring_of(&self, scope: Scope) -> Option<&Ring> {
        match scope {
            Scope::All => Some(&self.ring),
            Scope::Zone(zone) => self.zones.ring(zone),
        }
    }

    /// The members of a range, the nearest first.
    pub(crate) fn within(&self, scope: Scope, range: Range) -> &[NodeId] {
        self.ring_of(scope).map_or(&[], |ring| ring.within(range))
    }

    /// Whether digests are to be sent.
    pub(crate) fn is_repairing(&self) -> bool {
        !self.store.is_empty() || self.topics.is_catching_up()
    }

    /// When the next task is due.
    pub(crate) fn next_due(&self) -> Option<Time> {
        let due = [
            self.batch_due(Sequence::Rumors),
            self.batch_due(Sequence::Topics),
            self.pace.next_due(),
            self.lagging.next_due(),
            self.forwards.next_due(),
            self.early.next_due(),
            self.joins.next_due(),
            self.claims.next_due(),
            self.topics.next_due(),
            self.topics.baseline.next_due(),
            self.is_repairing().then_some(self.repair_at),
        ];
        due.into_iter().flatten().min()
    }
}

impl Claim {
    fn key(self) -> ClaimKey {
        (self.peer, self.sequence, self.origin, self.epoch)
    }
}

impl Claims {
    /// Adds a claim, in place of an earlier one of that peer. Returns whether there was room.
    pub(crate) fn insert(&mut self, claim: Claim, due: Time) -> bool {
        let key = claim.key();
        let has_room = self.due.len() < MAX_CLAIMS;
        if has_room && self.waiting.insert(key, claim).is_none() {
            self.due.insert(self.due.partition_point(|(other, _)| *other <= due), (due, key));
        }
        has_room
    }

    pub(crate) fn next_due(&self) -> Option<Time> {
        self.due.front().map(|(due, _)| *due)
    }

    pub(crate) fn take_due(&mut self, now: Time) -> Option<Claim> {
        self.next_due().filter(|due| *due <= now)?;
        self.waiting.remove(&self.due.pop_front()?.1)
    }
}

impl Pending {
    /// When the entries may be signed, but for the pace; `None` if there are none.
    pub(crate) fn due(&self) -> Option<Time> {
        self.due
    }

    /// Whether a batch of up to `max_bytes` has room for another entry.
    pub(crate) fn has_room(&self, entry: &Entry, max_bytes: usize) -> bool {
        self.entries.len() < MAX_ENTRIES && self.bytes + entry.max_len() <= max_bytes
    }

    /// Adds the entry with this epoch and number, which follows the others. `direct_wait` is how long the
    /// batch has to wait if no member will verify it.
    pub(crate) fn push(
        &mut self,
        entry: Entry,
        id: (u64, u64),
        direct_wait: Option<Duration>,
        now: Time,
    ) {
        if self.entries.is_empty() {
            self.start = id;
            let wait = self.signatures.wait(1, SIGNATURES, now);
            self.due = Some(now + direct_wait.map_or(wait, |direct| direct.min(wait)));
        }
        self.grown_at = now;
        self.bytes += entry.max_len();
        self.entries.push(entry);
    }

    /// Takes all entries, with the epoch and the number of the first.
    pub(crate) fn take(&mut self, now: Time) -> Option<((u64, u64), Vec<Entry>)> {
        self.due.take()?;
        // A full batch may exceed the rate, and must not delay the next one.
        self.signatures.try_take(1, SIGNATURES, now);
        self.bytes = 0;
        Some((self.start, std::mem::take(&mut self.entries)))
    }
}

/// Claims that wait, at most. Further ones are dropped and counted; the next digest repeats them.
const MAX_CLAIMS: usize = 4096;

const SIGNATURES: Rate = Rate::per_second(BATCHES_PER_SECOND, 16);
