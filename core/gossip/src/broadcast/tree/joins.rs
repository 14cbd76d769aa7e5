//! What a node remembers of the joins that cross the tree: its own, and those that it has passed on.

use std::{collections::VecDeque, time::Duration};

use rumormill_transport_api::NodeId;

use crate::time::Time;

/// This node's part in the announcements of joins.
#[derive(Debug, Default)]
pub(crate) struct Joins {
    own: OwnJoin,
    /// The latest starts whose join was passed on, with their epochs.
    passed_on: VecDeque<(NodeId, u64)>,
}

#[derive(Clone, Copy, Debug, Default)]
enum OwnJoin {
    #[default]
    Unannounced,
    /// The node still compares what it has with a member, at first with the one that has got its announcement.
    CatchingUp {
        member: NodeId,
        due: Time,
        pause: Duration,
        rounds_left: u32,
    },
    Done,
}

/// The comparisons after a join. The first serves a local network. The later ones serve long paths, and bring
/// what the member has missed at first if it is new itself.
const CATCH_UP_ROUNDS: u32 = 3;
/// The joins that are remembered. Beyond it, the oldest is forgotten, and a replay of it may be passed on.
const MAX_PASSED_ON: usize = 256;

impl Joins {
    pub(crate) fn is_announced(&self) -> bool {
        !matches!(self.own, OwnJoin::Unannounced)
    }

    /// Notes that this node's join is announced, through a member if any is alive.
    pub(crate) fn on_announced(&mut self, member: Option<NodeId>, pause: Duration, now: Time) {
        debug_assert!(!self.is_announced(), "invariant: a process announces its join once");
        self.own = member.map_or(OwnJoin::Done, |member| OwnJoin::CatchingUp {
            member,
            due: now + pause,
            pause,
            rounds_left: CATCH_UP_ROUNDS,
        });
    }

    pub(crate) fn next_due(&self) -> Option<Time> {
        if let OwnJoin::CatchingUp { due, .. } = self.own { Some(due) } else { None }
    }

    /// Returns the member with which a comparison is due. The pauses double.
    pub(crate) fn take_due(&mut self, now: Time) -> Option<NodeId> {
        let OwnJoin::CatchingUp { member, due, pause, rounds_left } = self.own else { return None };
        if due > now {
            return None;
        }
        let pause = pause.saturating_mul(2);
        self.own = if rounds_left > 1 {
            OwnJoin::CatchingUp { member, due: now + pause, pause, rounds_left: rounds_left - 1 }
        } else {
            OwnJoin::Done
        };
        Some(member)
    }

    /// Has the remaining comparisons use another member.
    pub(crate) fn continue_with(&mut self, other: NodeId) {
        if let OwnJoin::CatchingUp { member, .. } = &mut self.own {
            *member = other;
        }
    }

    /// Returns whether the join of a start is still to be passed on, and notes that it is.
    pub(crate) fn try_pass_on(&mut self, node: NodeId, epoch: u64) -> bool {
        if self.passed_on.contains(&(node, epoch)) {
            return false;
        }
        if self.passed_on.len() >= MAX_PASSED_ON {
            self.passed_on.pop_front();
        }
        self.passed_on.push_back((node, epoch));
        true
    }
}
