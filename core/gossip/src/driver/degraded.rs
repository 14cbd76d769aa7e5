//! The list of degraded members, and the switch for this node's part in it.

use std::{
    collections::BTreeSet,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

use rumormill_transport_api::NodeId;
use tokio::sync::watch;

use crate::{
    Time,
    driver::{Driver, Gossip, internals::GossipInternals},
};

/// What the driver and its handle share.
#[derive(Debug, Default)]
pub(super) struct Degraded {
    is_enabled: AtomicBool,
    members: watch::Sender<Vec<NodeId>>,
}

impl Gossip {
    /// The live members that lose most of their traffic or stall often, by id. This node may be one of
    /// them.
    pub fn degraded_members(&self) -> Vec<NodeId> {
        self.degraded.members.borrow().clone()
    }
}

impl GossipInternals<'_> {
    /// Sets whether this node finds out that it is [degraded](Gossip::degraded_members), and tells the
    /// members. It takes effect within a probe interval. A `rumormill::Node` switches it on by default.
    pub fn set_degradation(&self, is_enabled: bool) {
        self.degraded.is_enabled.store(is_enabled, Relaxed);
    }

    /// Returns a receiver of the [degraded members](Gossip::degraded_members).
    pub fn watch_degraded(&self) -> watch::Receiver<Vec<NodeId>> {
        self.degraded.members.subscribe()
    }
}

impl Driver {
    pub(super) fn apply_degradation_switch(&mut self, now: Time) {
        self.swim.as_dyn().set_degradation(self.degraded.is_enabled.load(Relaxed), now);
    }

    /// Publishes those of these members that are degraded, and this node if it is.
    pub(super) fn add_degraded(&self, changed: &BTreeSet<NodeId>) {
        self.degraded.members.send_if_modified(|members| {
            let before = members.len();
            let nodes = changed.iter().copied().chain([self.swim.node()]);
            for node in nodes.filter(|node| self.swim.is_degraded(*node)) {
                if let Err(index) = members.binary_search(&node) {
                    members.insert(index, node);
                }
            }
            members.len() != before
        });
    }

    /// Removes the members that have recovered, or are no longer live.
    pub(super) fn remove_degraded(&self) {
        self.degraded.members.send_if_modified(|members| {
            let before = members.len();
            members.retain(|node| self.swim.is_degraded(*node));
            members.len() != before
        });
    }
}
