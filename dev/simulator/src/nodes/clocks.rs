//! The system clocks of the nodes, which steps can set.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicI64, Ordering::Relaxed},
};

use rumormill_endpoint::Clock;

use crate::nodes::{log::START_MILLIS, scenario::NodeIndex};

/// The right time, and the system clock of each node that has started.
pub(crate) struct Clocks {
    right: Clock,
    by_node: BTreeMap<NodeIndex, SystemClock>,
}

#[derive(Clone, Copy, Default)]
struct SystemClock {
    /// The seconds by which it is ahead of the right time.
    ahead: i64,
    /// The seconds by which it was set since the last start.
    step: Option<&'static AtomicI64>,
}

impl Clocks {
    pub(crate) fn new() -> Self {
        Self { right: Clock::at(START_MILLIS * 1_000_000), by_node: BTreeMap::new() }
    }

    /// Sets the clock of a node forward. Returns false if the node has never started.
    pub(crate) fn set(&mut self, index: NodeIndex, by_seconds: i64) -> bool {
        let Some(clock) = self.by_node.get_mut(&index) else { return false };
        clock.ahead += by_seconds;
        clock.step.iter().for_each(|step| _ = step.fetch_add(by_seconds, Relaxed));
        true
    }

    /// Returns the clock of a process that starts now. It begins with the node's system clock.
    pub(crate) fn start(&mut self, index: NodeIndex) -> Clock {
        let clock = self.by_node.entry(index).or_default();
        // An endpoint may read it at any time, so it is never freed.
        let step: &'static AtomicI64 = Box::leak(Box::default());
        clock.step = Some(step);
        let ahead_nanos = clock.ahead.saturating_mul(1_000_000_000);
        Clock::at(self.right.nanos().saturating_add_signed(ahead_nanos)).with_step(step)
    }
}
