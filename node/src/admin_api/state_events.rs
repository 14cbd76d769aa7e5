//! Finds the changes of tags and readiness among the changes of the members.

use std::{collections::BTreeMap, future::pending};

use rumormill_state::{ClusterState, Member, MemberChange, MemberChanges, Readiness};
use rumormill_transport_api::NodeId;

use crate::json::StateEvent;

/// Follows what arrives anyway, so an admin API causes no traffic for states.
pub(super) struct StateEvents {
    changes: MemberChanges,
    /// Each live member as it was when its tags were last known.
    known: BTreeMap<NodeId, Member>,
}

impl StateEvents {
    pub(super) fn new(state: &ClusterState) -> Self {
        let (view, changes) = state.watch_known();
        Self { changes, known: view.iter().map(|member| (member.id(), member.clone())).collect() }
    }

    /// Waits for the next change. A new member counts as ready and without tags before it. Never returns
    /// once the node has left. Cancel-safe.
    pub(super) async fn next(&mut self) -> StateEvent {
        while let Some(change) = self.changes.next().await {
            let member = change.member();
            if matches!(change, MemberChange::Removed { .. }) {
                self.known.remove(&member.id());
            } else if let Some(readiness) = member.readiness() {
                let old = self.known.insert(member.id(), member.clone());
                let was = old.as_ref().and_then(Member::readiness).unwrap_or(Readiness::Ready);
                if readiness != was || !old.iter().flat_map(Member::tags).eq(member.tags()) {
                    return StateEvent {
                        node: member.id().to_string(),
                        name: member.name().into(),
                        tags: member
                            .tags()
                            .map(|(tag, value)| (tag.into(), value.into()))
                            .collect(),
                        readiness: readiness.to_string(),
                    };
                }
            }
        }
        pending().await
    }
}
