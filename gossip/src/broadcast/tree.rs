//! The tree that carries rumors and topic messages among members with the feature `TREE`.
//!
//! Every node knows all members, so it computes the tree and keeps no state for it (El-Ansary, Alima,
//! Brand, Haridi: *Efficient Broadcast in Structured P2P Networks*, IPTPS 2003). The members form a
//! [ring]. A node that is responsible for a range of it splits the range among its children. Ranges
//! never overlap, so each member gets one copy, even if the views of the members differ.
//!
//! # What each message can change
//!
//! - **A signed batch** alone is delivered, kept and passed on. The copy that is passed on is the
//!   verified one.
//! - **A bound** is not signed. One that is too narrow leaves members to repair. One that is too wide
//!   ends before the origin and the sender, and a node passes a batch to each part of the ring once,
//!   however often it arrives.
//! - **An ack** by a forwarder that withholds the batch leaves its range to repair.
//! - **Digests and watermarks** only cause requests, as those of [rumors](crate::broadcast::rumors) do.

pub(crate) mod claims;
pub(crate) mod forwards;
pub(crate) mod pending;
pub(crate) mod ring;
pub(crate) mod store;
pub(crate) mod wire;

use rumormill_transport_api::NodeId;

use crate::{
    broadcast::{
        topics::Topics,
        tree::{
            claims::Claims, forwards::Forwards, pending::Pending, ring::Ring, store::BatchStore,
        },
    },
    config::Config,
    counters::broadcast::BroadcastCounters,
    signed::batch::Sequence,
    time::Time,
};

/// The state of a node's part in the tree.
#[derive(Debug)]
pub(crate) struct Tree {
    pub(crate) ring: Ring,
    pub(crate) store: BatchStore,
    pub(crate) forwards: Forwards,
    pub(crate) claims: Claims,
    pub(crate) topics: Topics,
    /// When the next digest is sent, if batches are kept.
    pub(crate) repair_at: Time,

    pub(crate) counters: BroadcastCounters,
    pending: [Pending; 2],
}

impl Tree {
    pub(crate) fn new(config: &Config, own: NodeId, epoch: u64, now: Time) -> Self {
        Self {
            ring: Ring::new(own),
            store: BatchStore::new(config.rumors.kept_bytes),
            forwards: Forwards::new(config),
            claims: Claims::default(),
            topics: Topics::new(config, own, epoch),
            repair_at: now,

            counters: BroadcastCounters::default(),
            pending: Default::default(),
        }
    }

    pub(crate) fn pending(&mut self, sequence: Sequence) -> &mut Pending {
        &mut self.pending[sequence as usize]
    }

    /// When the next task is due, apart from the request for watermarks.
    pub(crate) fn next_due(&self) -> Option<Time> {
        let due = [
            self.pending[0].due(),
            self.pending[1].due(),
            self.forwards.next_due(),
            self.claims.next_due(),
            self.topics.next_due(),
            (!self.store.is_empty()).then_some(self.repair_at),
        ];
        due.into_iter().flatten().min()
    }
}
