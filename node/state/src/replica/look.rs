//! Finds out which members have no state, for an operator who only looks.
//!
//! A member whose program uses no state has signed none. A fetch would make it sign an empty one and push that to
//! all others, which in a quiet cluster takes hundreds of handshakes. A look sends it the versions of its range
//! instead, to which members reply with the states that they have, and change nothing.

use std::{collections::BTreeMap, time::Duration};

use rumormill_transport_api::NodeId;
use tracing::debug;

use super::{Call, Replica, Step};
use crate::{
    member_state::MemberState,
    wire::{Contents, MAX_VERSIONS, Message, range_of},
};

/// The looks at the live members whose state is missing.
pub(super) type Looks = BTreeMap<NodeId, Look>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Look {
    /// It waits for a call. No reader waits for one that follows a failure.
    Due {
        is_first: bool,
    },
    Open {
        is_first: bool,
    },
    /// The member has signed no state. It pushes its first one like any other.
    Stateless,
    Failed,
}

impl Replica {
    /// Asks the members whose state is missing whether they have one, unless that is known.
    pub(crate) fn look(&mut self) {
        for &node in self.missing.keys() {
            let look = self.looks.entry(node).or_insert(Look::Due { is_first: true });
            if *look == Look::Failed {
                *look = Look::Due { is_first: false };
            }
        }
        self.start_looks();
    }

    /// Whether each member that was [asked](Self::look) has replied, or has once failed to.
    pub(crate) fn has_looked(&self) -> bool {
        let is_awaited = |look: &Look| {
            matches!(look, Look::Due { is_first: true } | Look::Open { is_first: true })
        };
        !self.looks.values().any(is_awaited)
    }

    /// Returns the summary of a live member, or an empty one if a look has shown that it has none.
    pub(crate) fn known_summary(&self, node: NodeId) -> Option<MemberState> {
        let is_stateless = self.looks.get(&node) == Some(&Look::Stateless);
        let empty = || is_stateless.then(|| self.degraded.shown(node, MemberState::default()));
        self.view.get(node)?.summary.clone().or_else(empty)
    }

    pub(super) fn on_looked(
        &mut self,
        now: Duration,
        node: NodeId,
        epoch: u64,
        reply: Option<Message>,
    ) {
        let mut outcome = Look::Failed;
        if let Some(Message::States { has_more, states }) = reply {
            if !has_more && states.iter().all(|(head, _)| head.node != node) {
                outcome = Look::Stateless;
            }
            for (head, state) in states {
                // A state that is refused stays missing.
                _ = self.take(now, head, Contents::Whole(state));
            }
        }
        // The look is gone if the state has arrived, and belongs to another start if the member has restarted.
        let is_same_start = self.view.get(node).is_some_and(|member| member.epoch() == epoch);
        if let Some(look) = self.looks.get_mut(&node).filter(|_| is_same_start) {
            debug!(member = %node, ?outcome, "a look has brought no state");
            *look = outcome;
            self.has_view_changed = true;
        }
        self.start_looks();
    }

    fn start_looks(&mut self) {
        let open = self.looks.values().filter(|look| matches!(look, Look::Open { .. })).count();
        let due = self.looks.iter().filter_map(|(node, look)| match look {
            Look::Due { is_first } => Some((*node, *is_first)),
            _ => None,
        });
        let mut due: Vec<_> = due.collect();
        due.sort_by_key(|(_, is_first)| !is_first);
        for (to, is_first) in due.into_iter().take(MAX_OPEN_LOOKS.saturating_sub(open)) {
            let member = self.view.get(to).expect("invariant: only live members have a look");
            let step = Step::Look { epoch: member.epoch() };
            let heads = self.store.listed().map(|entry| (entry.head.node, entry.head.version));
            let in_range = heads.filter(|(node, _)| range_of(*node) == range_of(to));
            let versions = in_range.take(MAX_VERSIONS).collect();
            let request = Message::Versions { ranges: 1 << range_of(to), versions };
            self.calls.push((Call { to, step }, request));
            self.looks.insert(to, Look::Open { is_first });
        }
    }
}

/// Further looks wait.
const MAX_OPEN_LOOKS: usize = 32;
