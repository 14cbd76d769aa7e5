//! What an operator should know about a topic.

use super::{Router, Topic};
use crate::{Routing, wire::RefusedWhy};

/// Something that has cost a topic messages, or holds up its publishers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Trouble {
    Abandoned,
    Dropped,
    Evicted,
    GivenUp,
    ParkedJobs,
    QueueBlocks,
    QueueDrops,
    QueueRefuses,
    Memory,
}

impl Topic {
    /// Returns the troubles that the topic has had, and whether it blocks now.
    pub(crate) fn troubles(&self) -> impl Iterator<Item = Trouble> + use<> {
        let stats = &self.context.stats;
        let is_queue = self.context.config.routing == Routing::Queue;
        let has_dropped = stats.dropped.oldest != 0 || stats.dropped.newest != 0;
        let has_parked_jobs =
            matches!(&self.router, Router::Queue(queue) if queue.has_parked_jobs());
        let troubles = [
            (Trouble::Abandoned, stats.dropped.abandoned != 0),
            (Trouble::Dropped, has_dropped && !is_queue),
            (Trouble::GivenUp, stats.given_up != 0),
            (Trouble::ParkedJobs, has_parked_jobs),
            (Trouble::QueueBlocks, is_queue && self.publishers.has_parked()),
            (Trouble::QueueDrops, has_dropped && is_queue),
            (Trouble::QueueRefuses, stats.refused.contains_key(&RefusedWhy::Full)),
            (Trouble::Memory, stats.refused.contains_key(&RefusedWhy::Memory)),
        ];
        troubles.into_iter().filter_map(|(trouble, is_there)| is_there.then_some(trouble))
    }
}

impl Trouble {
    /// Returns what has happened, and what helps.
    pub(crate) fn text(self) -> &'static str {
        match self {
            Self::Abandoned => {
                "messages without a receipt are dropped, since their publisher left while the topic was full"
            }
            Self::Dropped => {
                "a slow subscriber misses messages; raise buffer_size and buffer_bytes, or change the policy"
            }
            Self::Evicted => {
                "kept messages are dropped to make room for new ones; raise memory, or keep fewer"
            }
            Self::GivenUp => {
                "messages are dropped after max_deliveries; set dead_letter to keep them"
            }
            Self::ParkedJobs => {
                "jobs that keep failing are parked, and are tried only now and then; fix the workers, or retry or remove the jobs"
            }
            Self::QueueBlocks => {
                "a queue is full, and its publishers wait; add consumers, or raise buffer_size and buffer_bytes"
            }
            Self::QueueDrops => {
                "a queue is full, and drops its oldest messages; with the policy \"block\", publishers wait instead"
            }
            Self::QueueRefuses => {
                "a queue is full, and refuses messages; add consumers, or raise buffer_size and buffer_bytes"
            }
            Self::Memory => "messages are refused, since the broker's memory is full; raise memory",
        }
    }
}
