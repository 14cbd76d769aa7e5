//! The limit of the streams that one protocol accepts.

use std::{collections::BTreeMap, sync::Arc};

use rumormill_transport_api::{NodeId, sync::Mutex};

use crate::{stats::ProtocolStats, wire::Status};

/// Counts the streams of a protocol. One peer gets at most three quarters of the limit.
pub(crate) struct Slots {
    max: usize,
    state: Mutex<(BTreeMap<NodeId, usize>, ProtocolStats)>,
}

/// Counts a stream until it is dropped.
pub(crate) struct Slot(Arc<Slots>, NodeId);

impl Slots {
    pub(crate) fn new(max: usize) -> Self {
        Self { max, state: Mutex::default() }
    }

    pub(crate) fn take(self: &Arc<Self>, peer: NodeId) -> Option<Slot> {
        let (peers, stats) = &mut *self.state.lock();
        let own = peers.get(&peer).copied().unwrap_or_default();
        (stats.running < self.max && own < self.max - self.max / 4).then(|| {
            peers.insert(peer, own + 1);
            stats.running += 1;
            Slot(self.clone(), peer)
        })
    }

    pub(crate) fn count(&self, status: Status) {
        self.state.lock().1.count(status);
    }

    pub(crate) fn stats(&self) -> ProtocolStats {
        self.state.lock().1.clone()
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        let (peers, stats) = &mut *self.0.state.lock();
        stats.running -= 1;
        if let Some(own) = peers.remove(&self.1).filter(|own| *own > 1) {
            peers.insert(self.1, own - 1);
        }
    }
}
