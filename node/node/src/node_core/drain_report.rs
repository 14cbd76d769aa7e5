//! The report of the work that a leave has cut off.

use tracing::warn;

use super::FailedHook;

/// What a leave has cut off.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct DrainReport {
    /// The parts that still had work when their time was over: `calls and streams`, `state and shared values`,
    /// `topics`, `rumors` and `broker`. `ShutdownReport` lists the messages that a broker has not delivered.
    pub unfinished: Vec<&'static str>,
    /// The hooks of `Node::before_leave` that have failed or were cut off.
    pub failed_hooks: Vec<FailedHook>,
    /// The names of the protocols whose calls or streams were refused or dropped, as counted below.
    pub cut_protocols: Vec<String>,
    /// Queued calls that were refused, since no time was left for them. Their callers can safely repeat them.
    pub refused_calls: usize,
    /// Calls whose handler or reply was dropped when the node closed.
    pub dropped_calls: usize,
    /// Streams that were open then, or whose handler was dropped.
    pub dropped_streams: usize,
    /// Topic messages and rumors that no member is known to have, since the node had not joined or was cut off. They
    /// also count as `unsent` in the `ShutdownReport`. A node that is a cluster of its own has none.
    pub unsent_broadcasts: u64,
    /// The same for changes of shared values.
    pub unsent_changes: u64,
    /// Keys of shards that no member has taken and no store has. They are lost, unless the program has kept what
    /// `Shards::remaining` returns.
    pub lost_keys: usize,
    /// Handlers, timers and saves of shards, and singletons, that were cancelled so that their keys could move.
    pub cancelled_work: usize,
}

impl DrainReport {
    /// Whether all work has ended in time.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        *self == Self::default()
    }

    pub(super) fn note(&mut self, part: &'static str, has_finished: bool) {
        if !has_finished {
            self.unfinished.push(part);
        }
    }

    pub(super) fn log(&self) {
        let Self { unfinished, refused_calls, dropped_calls, dropped_streams, .. } = self;
        let Self { failed_hooks, cut_protocols, unsent_broadcasts, unsent_changes, .. } = self;
        for FailedHook { name, reason } in failed_hooks {
            warn!(hook = name, "a hook of the leave has not done its work: {reason}");
        }
        if self.cancelled_work > 0 {
            warn!(
                cancelled_work = self.cancelled_work,
                "the leave has cancelled slow work of shards; make it faster, or raise leave.deadline"
            );
        }
        if unsent_broadcasts + unsent_changes > 0 {
            warn!(
                ?unfinished,
                ?cut_protocols,
                refused_calls,
                dropped_calls,
                dropped_streams,
                unsent_broadcasts,
                unsent_changes,
                "the node has left with work unfinished: it reached no member, so its last broadcasts or changes \
                 of shared values are lost; wait until it is ready before it makes any"
            );
        } else if !unfinished.is_empty() || !cut_protocols.is_empty() {
            warn!(
                ?unfinished,
                ?cut_protocols,
                refused_calls,
                dropped_calls,
                dropped_streams,
                "the node has left with work unfinished; end that work first, or raise leave.deadline"
            );
        }
    }
}
