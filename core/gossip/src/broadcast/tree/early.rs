//! Forwards that have arrived before the record of their origin. Without it, they cannot be verified.

use std::collections::VecDeque;

use bytes::Bytes;
use rumormill_transport_api::NodeId;
use tracing::debug;

use crate::{signed::accusation::ShortId, time::Time};

/// The forwards that wait for a record, the oldest first.
#[derive(Debug, Default)]
pub(crate) struct EarlyForwards {
    held: VecDeque<EarlyForward>,
    bytes: usize,
    /// The forwards whose record has not come in time, or that had to give way.
    pub(crate) dropped: u64,
}

/// A forward as it was received.
#[derive(Debug)]
pub(crate) struct EarlyForward {
    pub(crate) from: NodeId,
    pub(crate) by: ShortId,
    pub(crate) message: Bytes,
    pub(crate) deadline: Time,
}

/// Beyond either limit, the oldest forwards are dropped and counted. Repair brings their batches.
const MAX_FORWARDS: usize = 256;
const MAX_BYTES: usize = 1 << 20;

impl EarlyForwards {
    /// Holds a forward. Returns whether it is the only one of its sender and origin.
    pub(crate) fn hold(&mut self, forward: EarlyForward) -> bool {
        let is_first =
            !self.held.iter().any(|held| held.from == forward.from && held.by == forward.by);
        self.bytes += forward.message.len();
        self.held.push_back(forward);
        while self.held.len() > MAX_FORWARDS || self.bytes > MAX_BYTES {
            self.drop_oldest();
        }
        is_first
    }

    /// Takes the oldest forward whose origin is known by now.
    pub(crate) fn take(&mut self, is_known: impl Fn(ShortId) -> bool) -> Option<EarlyForward> {
        self.remove(self.held.iter().position(|held| is_known(held.by))?)
    }

    pub(crate) fn next_due(&self) -> Option<Time> {
        self.held.front().map(|held| held.deadline)
    }

    pub(crate) fn expire(&mut self, now: Time) {
        while self.next_due().is_some_and(|deadline| deadline <= now) {
            self.drop_oldest();
        }
    }

    fn drop_oldest(&mut self) {
        let forward = self.remove(0).expect("invariant: only held forwards are counted");
        debug!(from = %forward.from, "dropped a batch of an unknown origin");
        self.dropped += 1;
    }

    fn remove(&mut self, index: usize) -> Option<EarlyForward> {
        self.held.remove(index).inspect(|forward| self.bytes -= forward.message.len())
    }
}
