//! Lets publishers wait for a member that may only be far away. Pure.
//!
//! The window of a conn doubles with each round trip. So a distant member falls behind at the start of a burst,
//! however fast its link is, and its queue would overflow. It gets a fixed number of round trips to speed up. If it
//! cannot keep up with the quota after them, it is slow, and publishers ignore it until it has caught up.
//! A queue that is empty because the member was away does not count as that.

use std::{collections::BTreeMap, time::Duration};

use rumormill_endpoint::flow::FlowStatus;
use rumormill_transport_api::NodeId;
use tracing::debug;

use crate::{broadcast::quota_config::QuotaConfig, conns::Conns, time::Time};

/// The members whose queues have become half full, and that have not caught up since.
#[derive(Debug)]
pub(crate) struct Lagging {
    /// The quota of this node.
    bytes_per_second: f64,
    members: BTreeMap<NodeId, Lag>,
    /// The end of the current wait.
    due: Option<Time>,
    /// The bytes of this node's batches since the queues were last checked.
    unchecked: usize,
}

#[derive(Debug)]
struct Lag {
    /// Until when publishers wait for the member.
    deadline: Time,
    /// What an outage has left of that wait. It goes on when the member falls behind again.
    left: Option<Duration>,
    /// When its conn was last seen to make progress, and when it was last seen without a conn.
    progress_at: Time,
    disconnected_at: Option<Time>,
}

impl Lagging {
    pub(crate) fn new(quota: QuotaConfig) -> Self {
        Self {
            bytes_per_second: quota.for_topics().values.bytes_per_second.max(1) as f64,
            members: BTreeMap::new(),
            due: None,
            unchecked: 0,
        }
    }

    /// Counts a batch of this node.
    pub(crate) fn on_sent(&mut self, len: usize, now: Time) {
        self.unchecked = self.unchecked.saturating_add(len);
        for Lag { deadline, .. } in self.members.values_mut().filter(|lag| lag.deadline > now) {
            // Publishers would have spent this time on their quota anyway.
            *deadline = *deadline + Duration::from_secs_f64(len as f64 / self.bytes_per_second);
        }
    }

    /// Returns whether publishers have to wait for one of the `receivers`.
    pub(crate) fn must_wait(&mut self, receivers: &[NodeId], conns: &dyn Conns, now: Time) -> bool {
        self.members.retain(|to, lag| lag.goes_on(conns.forwards_to(*to), now));
        if self.due.is_none() && self.unchecked < MAX_UNCHECKED_BYTES {
            return false;
        }
        self.unchecked = 0;
        self.due = None;
        for &to in receivers {
            let Some(status) = conns.forwards_to(to).filter(is_behind) else { continue };
            // A conn that was opened during an outage, or has been full since, overestimates its round trip.
            let round_trip =
                status.round_trip.min(conns.min_round_trip(to).unwrap_or(Duration::MAX));
            let latest = now + round_trip * MAX_ROUND_TRIPS;
            let lag = self.members.entry(to).or_insert_with(|| {
                debug!(%to, ?round_trip, "publishers wait for a member to speed up");
                Lag { deadline: latest, left: None, progress_at: now, disconnected_at: None }
            });
            lag.deadline = latest.min(lag.left.take().map_or(lag.deadline, |left| now + left));
            self.due = self.due.max(Some(lag.deadline).filter(|deadline| *deadline > now));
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

impl Lag {
    /// Takes the state of the member's conn. Returns whether the member still has to be remembered.
    fn goes_on(&mut self, status: Option<FlowStatus>, now: Time) -> bool {
        let Some(status) = status else {
            self.disconnected_at = Some(now);
            self.left.get_or_insert_with(|| self.deadline.since(self.progress_at));
            return now < self.progress_at + DISCONNECTED_TIMEOUT;
        };
        if status.has_progress {
            self.progress_at = now;
        }
        // A check often follows the first batches of a burst, so it seldom finds a queue quite empty.
        let is_empty = status.queued <= status.max_queued / EMPTY_DIVISOR;
        !is_empty || self.disconnected_at.is_some_and(|at| now < at + REFILL_TIME)
    }
}

fn is_behind(status: &FlowStatus) -> bool {
    status.has_progress && status.queued > status.max_queued / 2
}

/// For how many of its round trips publishers wait for a member. That stays below 16 even if a round trip is
/// measured a little too long.
const MAX_ROUND_TRIPS: u32 = 15;
/// A queue with at most this part of its limit counts as empty.
const EMPTY_DIVISOR: usize = 32;
/// For so long after an outage, an empty queue says nothing. Its messages may have been dropped, and the member may
/// not be back among the receivers yet.
const REFILL_TIME: Duration = Duration::from_secs(10);
/// A member without a conn is forgotten after this time, which bounds the table. An idle conn lasts longer.
const DISCONNECTED_TIMEOUT: Duration = Duration::from_secs(60);
/// A check locks the conn of each receiver, which is too costly for each small message.
const MAX_UNCHECKED_BYTES: usize = 128 << 10;
