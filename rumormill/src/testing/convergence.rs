//! Finds what the nodes of a cluster do not know of each other yet. It only reads, and so causes no traffic.

use std::collections::{BTreeMap, BTreeSet};

use rumormill_host::Node;

use crate::state::{MemberState, Readiness};

/// The running nodes with their names, and with their states at the beginning of a wait.
pub(super) struct Convergence<'a>(Vec<(&'a str, &'a Node, MemberState)>);

impl<'a> Convergence<'a> {
    pub(super) fn begin(running: &'a BTreeMap<String, Node>) -> Self {
        Self(running.iter().map(|(name, node)| (&**name, node, node.state().local())).collect())
    }

    /// Describes the first difference, if there is one.
    pub(super) fn difference(&self) -> Option<String> {
        self.other_members()
            .or_else(|| self.other_summary())
            .or_else(|| self.looking())
            .or_else(|| self.moving_shards())
    }

    fn looking(&self) -> Option<String> {
        self.0.iter().find_map(|(name, node, _)| {
            Some(format!("{name}: {}", node.protocols().internals().why_not_joined()?))
        })
    }

    fn moving_shards(&self) -> Option<String> {
        #[cfg(feature = "typed")]
        for (name, node, _) in &self.0 {
            if let Some(placement) = node.unsettled_shards() {
                return Some(format!("the shards '{placement}' have not settled at {name}"));
            }
        }
        None
    }

    fn other_members(&self) -> Option<String> {
        let all: BTreeSet<_> = self.0.iter().map(|(_, node, _)| node.id()).collect();
        self.0.iter().find_map(|(name, node, _)| {
            let live = node.gossip().live_members();
            let seen: BTreeSet<_> = live.iter().map(|it| it.node).chain([node.id()]).collect();
            let names = live.iter().map(|member| &member.name);
            (seen != all).then(|| format!("{name} still sees {:?}", Vec::from_iter(names)))
        })
    }

    fn other_summary(&self) -> Option<String> {
        self.0.iter().find_map(|(owner, member, first)| {
            let present = member.state().local();
            let knows = |node: &Node| match node.state().internals().known_state(member.id()) {
                Some(known) => has_caught_up(&known, first, &present),
                None => first.is_empty(),
            };
            let (name, ..) = self.0.iter().find(|(_, node, _)| !knows(node))?;
            Some(format!("{name} lacks the tags or the readiness of {owner}"))
        })
    }
}

/// Whether all that is the same in `first` and `present` is known. The rest may never stop changing.
fn has_caught_up(known: &MemberState, first: &MemberState, present: &MemberState) -> bool {
    // Each node decides for itself whether a ready member is degraded.
    let readiness = |state: &MemberState| match state.readiness() {
        Readiness::Degraded => Readiness::Ready,
        readiness => readiness,
    };
    let is_readiness_stale =
        readiness(first) == readiness(present) && readiness(known) != readiness(first);
    let is_stale =
        |name: &str| first.tag(name) == present.tag(name) && known.tag(name) != first.tag(name);
    !is_readiness_stale && !first.tags().chain(known.tags()).any(|(name, _)| is_stale(name))
}
