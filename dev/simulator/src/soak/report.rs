//! What a soak has measured, and what must not have happened.

use std::{fmt::Display, time::Duration};

use rumormill_endpoint::{Class, Snapshot};

/// The result of a soak.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// The measurements after each stage.
    pub stages: Vec<Stage>,
    /// The messages that were sent, without requests and replies.
    pub sent: u64,
    /// Those of them that have arrived.
    pub received: u64,
    /// The messages that their senders have counted as dropped or uncertain.
    pub counted_losses: u64,
    /// The messages that were lost while their sender or recipient was cut off for long.
    pub allowed_losses: u64,
    /// The joins and requests that have failed, with their reasons.
    pub failures: Vec<String>,
}

/// The measurements after a stage. Counts are the highest of the nodes that stay.
#[derive(Clone, Copy, Debug)]
pub struct Stage {
    /// The visitors so far.
    pub visitors: u64,
    /// The virtual time so far.
    pub elapsed: Duration,
    /// The bytes that a visitor of this stage has received to join, on average.
    pub join_bytes: u64,
    /// The members that have failed.
    pub failed: usize,
    /// The members that have left.
    pub left: usize,
    /// The peers of the endpoint.
    pub peers: usize,
    /// The open conns.
    pub conns: usize,
}

impl Report {
    /// Returns what went wrong: failed joins and requests, messages that were lost without a long outage or without being
    /// counted, former members that accumulate, and joins that grow although the members do not.
    pub fn violations(&self) -> Vec<String> {
        let mut violations = self.failures.clone();
        let Self { sent, received, counted_losses, .. } = *self;
        if received > sent || sent - received > counted_losses {
            violations.push(format!("{sent} sent, {received} received, {counted_losses} counted"));
        }
        let needless = sent.saturating_sub(received + self.allowed_losses);
        if needless > 0 {
            violations.push(format!("{needless} messages were lost without a long outage"));
        }
        let is_large = |stage: &&Stage| {
            stage.failed.max(stage.left) > MAX_FORMER
                || stage.peers > stage.failed + stage.left + MAX_LIVE
        };
        violations.extend(self.stages.iter().find(is_large).map(|it| format!("too large: {it:?}")));
        // The joins of the stage in which the tables fill are smaller.
        let former = |stage: &Stage| stage.failed + stage.left;
        if let Some(last) = self.stages.last()
            && let Some(full) =
                self.stages.iter().filter(|it| former(it) * 10 >= former(last) * 9).nth(1)
            && last.join_bytes > full.join_bytes + full.join_bytes / 4
        {
            violations.push(format!("joins have grown from {full:?} to {last:?}"));
        }
        violations
    }

    pub(super) fn check<T>(&mut self, what: &str, result: Result<T, impl Display>) {
        self.failures.extend(result.err().map(|error| format!("{what}: {error}")));
    }

    /// Adds the losses that a node has counted.
    pub(super) fn count_losses(&mut self, snapshot: &Snapshot) {
        let bulk = snapshot.class(Class::Bulk);
        self.counted_losses += bulk.uncertain + bulk.dropped.iter().map(|(_, n)| n).sum::<u64>();
    }
}

/// The members that gossip keeps of each kind in a small cluster, and a few that it is about to forget.
const MAX_FORMER: usize = 68;
/// The nodes that stay, and visitors whose crash is not detected yet.
const MAX_LIVE: usize = 16;
