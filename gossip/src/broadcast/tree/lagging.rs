//! Lets publishers wait for a member that may only be far away. Pure.
//!
//! The window of a conn doubles with each round trip. So a distant member falls behind at the start of a burst,
//! however fast its link is, and its queue would overflow. It gets a fixed number of round trips to speed up. If it
//! cannot keep up with the quota after them, it is slow, and publishers ignore it until it has caught up.

use std::{collections::BTreeMap, time::Duration};

use rumormill_endpoint::flow::FlowStatus;
use rumormill_transport_api::NodeId;
use tracing::debug;

use crate::{config::Dissemination, time::Time};

/// The members whose queues have become half full, and have not been empty since.
#[derive(Debug)]
pub(crate) struct Lagging {
    /// The quota of this node.
    bytes_per_second: f64,
    /// Until when publishers wait for each of them.
    deadlines: BTreeMap<NodeId, Time>,
    /// The end of the current wait.
    due: Option<Time>,
    /// The bytes of this node's batches since the queues were last checked.
    unchecked: usize,
}

impl Lagging {
    pub(crate) fn new(config: &Dissemination) -> Self {
        Self {
            bytes_per_second: config.for_topics().bytes_per_second.max(1) as f64,
            deadlines: BTreeMap::new(),
            due: None,
            unchecked: 0,
        }
    }

    /// Counts a batch of this node.
    pub(crate) fn on_sent(&mut self, len: usize, now: Time) {
        self.unchecked = self.unchecked.saturating_add(len);
        for deadline in self.deadlines.values_mut().filter(|deadline| **deadline > now) {
            // Publishers would have spent this time on their quota anyway.
            *deadline = *deadline + Duration::from_secs_f64(len as f64 / self.bytes_per_second);
        }
    }

    /// Returns whether publishers have to wait for one of the `receivers`.
    pub(crate) fn must_wait(
        &mut self,
        receivers: &[NodeId],
        status_of: impl Fn(NodeId) -> Option<FlowStatus>,
        now: Time,
    ) -> bool {
        if self.deadlines.is_empty() && self.unchecked < MAX_UNCHECKED_BYTES {
            return false;
        }
        self.unchecked = 0;
        self.deadlines.retain(|to, _| status_of(*to).is_some_and(|status| status.queued > 0));
        self.due = None;
        for &to in receivers {
            let Some(status) = status_of(to).filter(is_behind) else { continue };
            let latest = now + status.round_trip * MAX_ROUND_TRIPS;
            let deadline = self.deadlines.entry(to).or_insert_with(|| {
                debug!(%to, round_trip = ?status.round_trip, "publishers wait for a member to speed up");
                latest
            });
            *deadline = latest.min(*deadline);
            self.due = self.due.max(Some(*deadline).filter(|deadline| *deadline > now));
        }
        self.due.is_some()
    }

    /// Returns when the current wait ends. A dead member causes no other event by then.
    pub(crate) fn next_due(&self) -> Option<Time> {
        self.due
    }

    pub(crate) fn on_timer(&mut self, now: Time) {
        self.due.take_if(|due| *due <= now);
    }
}

fn is_behind(status: &FlowStatus) -> bool {
    status.has_progress && status.queued > status.max_queued / 2
}

/// For how many of its round trips publishers wait for a member. That stays below 16 even if a round trip is
/// measured a little too long.
const MAX_ROUND_TRIPS: u32 = 15;
/// A check locks the conn of each receiver, which is too costly for each small message.
const MAX_UNCHECKED_BYTES: usize = 128 << 10;
