//! Decides when missing messages are requested. Pure.
//!
//! A member sends no second copy of what it has under way itself, but it cannot know what others have. So while
//! members show a backlog for this node, missing messages count as late, until they stop making progress.

use std::{collections::BTreeMap, time::Duration};

use rumormill_transport_api::NodeId;

use super::{Claim, MAX_CLAIMS};
use crate::{
    signed::batch::{BatchId, Sequence},
    time::Time,
};

/// What is known of the messages that have not arrived.
#[derive(Debug, Default)]
pub(crate) struct Missing {
    /// The first missing message of each sequence that has one.
    first: BTreeMap<(Sequence, NodeId, u64), FirstMissing>,
}

/// The message for which all later ones of an origin wait.
#[derive(Debug)]
pub(crate) struct FirstMissing {
    number: u64,
    /// When it became the first one.
    since: Time,
    /// When it was last requested, and how often.
    requested_at: Option<Time>,
    requests: u32,
    /// When it was last requested from its origin, in place of a member that has claimed later ones.
    origin_requested_at: Option<Time>,
}

impl Missing {
    /// Notes the first missing number of a claim's sequence. If the table is full, another entry gives way,
    /// and its wait begins again.
    pub(crate) fn note(&mut self, claim: Claim, number: u64, now: Time) -> &mut FirstMissing {
        if self.first.len() >= MAX_CLAIMS {
            self.first.pop_first();
        }
        let new = || FirstMissing {
            number,
            since: now,
            requested_at: None,
            requests: 0,
            origin_requested_at: None,
        };
        let key = (claim.sequence, claim.origin, claim.epoch);
        let first = self.first.entry(key).or_insert_with(new);
        if first.number != number {
            *first = new();
        }
        first
    }

    /// Returns since when later messages wait for a batch; `None` unless it is the first missing one.
    pub(crate) fn since(&self, id: BatchId) -> Option<Time> {
        let first = self.first.get(&(id.sequence, id.origin, id.epoch))?;
        (first.number == id.first).then_some(first.since)
    }

    /// Forgets the messages that no member keeps any more.
    pub(crate) fn expire(&mut self, now: Time, kept: Duration) {
        self.first.retain(|_, first| now.since(first.since) < kept);
    }
}

impl FirstMissing {
    /// Returns whether it is to be requested now, and notes that. `late_for` is how long it may be merely late;
    /// `None` if nothing is under way. One member is asked at a time, and has `reply_timeout` to begin.
    pub(crate) fn try_request(
        &mut self,
        late_for: Option<Duration>,
        reply_timeout: Duration,
        now: Time,
    ) -> bool {
        let due = match (late_for, self.requested_at) {
            (None, None) => now,
            (None, Some(requested)) => requested + reply_timeout,
            (Some(late_for), None) => self.since + late_for,
            (Some(late_for), Some(requested)) => {
                requested + late_for.saturating_mul(self.requests.min(MAX_BACK_OFF))
            }
        };
        if due <= now {
            self.requested_at = Some(now);
            self.requests = self.requests.saturating_add(1);
        }
        due <= now
    }

    /// Returns whether the request that is due goes to the origin, and notes that. Members that have only later
    /// messages send nothing, so the origin is asked when they have had `timeout`, and again after twice that.
    pub(crate) fn try_origin(&mut self, timeout: Duration, now: Time) -> bool {
        let due = self.origin_requested_at.map_or(self.since + timeout, |at| at + 2 * timeout);
        let is_due = self.requests > 1 && due <= now;
        if is_due {
            self.origin_requested_at = Some(now);
        }
        is_due
    }
}

/// The factor by which requests that bring nothing lengthen the wait, at most.
const MAX_BACK_OFF: u32 = 3;
