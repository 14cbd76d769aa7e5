//! Shows the members that gossip reports as degraded with that readiness.
//!
//! This node also signs it into its state. That takes
//! calls, which a degraded member seldom completes, so other nodes do not wait for it.

use std::{mem, time::Duration};

use rumormill_transport_api::NodeId;

use super::Replica;
use crate::{
    edit::Edit,
    error::StateError,
    member_state::{MemberState, Readiness},
};

#[derive(Debug, Default)]
pub(super) struct Degraded {
    /// The degraded members by id. This node may be one of them.
    members: Vec<NodeId>,
    /// Whether the program has made this node ready, and its state says otherwise.
    hides_ready: bool,
}

impl Replica {
    /// Takes the degraded members, by id.
    pub(crate) fn set_degraded(&mut self, now: Duration, members: &[NodeId]) {
        let old = mem::replace(&mut self.degraded.members, members.to_vec());
        self.view.degraded = members.into();
        self.has_view_changed |= old != members;
        let recovered = old.iter().filter(|node| members.binary_search(node).is_err());
        let new = members.iter().filter(|node| old.binary_search(node).is_err());
        for &node in recovered.chain(new) {
            if node == self.own {
                // Even a full state has room for a readiness.
                self.update(&Edit::default()).unwrap_or_default();
            } else {
                self.reconcile(now, node);
            }
        }
    }
}

impl Degraded {
    /// Returns the state of a member as views show it. Starting and draining take precedence.
    pub(super) fn shown(&self, node: NodeId, state: MemberState) -> MemberState {
        if self.overrides(node, &state) { state.with_readiness(Readiness::Degraded) } else { state }
    }

    /// Applies an edit to the state of this node, as the program has set it.
    pub(super) fn edit(
        &mut self,
        own: NodeId,
        local: &MemberState,
        edit: &Edit,
        max_len: usize,
    ) -> Result<MemberState, StateError> {
        let state = if self.hides_ready {
            edit.apply_within(&local.with_readiness(Readiness::Ready), max_len)?
        } else {
            edit.apply_within(local, max_len)?
        };
        self.hides_ready = self.overrides(own, &state);
        Ok(self.shown(own, state))
    }

    fn overrides(&self, node: NodeId, state: &MemberState) -> bool {
        self.members.binary_search(&node).is_ok() && state.readiness() == Readiness::Ready
    }
}
