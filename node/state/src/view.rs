//! The live members at one moment, with their state. Pure.

use std::{slice, sync::Arc};

use rumormill_gossip::{MemberInfo, MemberStatus};
use rumormill_transport_api::NodeId;

use crate::{
    member_state::{MemberState, Readiness},
    selector::Selector,
};

/// The live members at one moment, by id, including this node. Those under suspicion count as live.
///
/// A view never changes, and is cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct View {
    pub(crate) members: Arc<Vec<Member>>,
    /// The members that are listed as failed or left, by id.
    pub(crate) departed: Arc<Vec<Departed>>,
    /// The members that have found themselves degraded, by id. Others have that readiness from their program.
    pub(crate) degraded: Arc<[NodeId]>,
}

/// A live member with its state. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Member {
    pub(crate) info: Arc<MemberInfo>,
    pub(crate) state: Option<MemberState>,
    /// Has its latest tags and reserved keys, even if `state` is older or missing.
    pub(crate) summary: Option<MemberState>,
    pub(crate) is_local: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Departed {
    pub(crate) node: NodeId,
    pub(crate) epoch: u64,
    pub(crate) status: MemberStatus,
}

impl View {
    /// Returns a member, if it is in the view.
    pub fn get(&self, node: NodeId) -> Option<&Member> {
        self.members.get(self.index(node)?)
    }

    /// Returns the members, by id.
    pub fn iter(&self) -> slice::Iter<'_, Member> {
        self.members.iter()
    }

    /// Returns the ids of the members, as `node.query` takes them.
    pub fn ids(&self) -> impl Iterator<Item = NodeId> {
        self.iter().map(Member::id)
    }

    /// The number of members.
    pub fn len(&self) -> usize {
        self.members.len()
    }

    /// Whether there is no member.
    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    /// Returns the members that match a selector.
    #[must_use]
    pub fn select(&self, selector: &Selector) -> Self {
        self.filter(|member| member.matches(selector))
    }

    /// Returns the members that [are ready](Member::is_ready).
    #[must_use]
    pub fn ready(&self) -> Self {
        self.filter(Member::is_ready)
    }

    /// Returns the members for which `keep` returns true.
    #[must_use]
    pub fn filter(&self, mut keep: impl FnMut(&Member) -> bool) -> Self {
        let members = self.iter().filter(|member| keep(member)).cloned().collect();
        Self { members: Arc::new(members), ..self.clone() }
    }

    pub(crate) fn index(&self, node: NodeId) -> Option<usize> {
        self.members.binary_search_by_key(&node, Member::id).ok()
    }

    pub(crate) fn departed(&self, node: NodeId) -> Option<Departed> {
        let index = self.departed.binary_search_by_key(&node, |departed| departed.node).ok()?;
        Some(self.departed[index])
    }
}

impl<'a> IntoIterator for &'a View {
    type Item = &'a Member;
    type IntoIter = slice::Iter<'a, Member>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl Member {
    /// Its id.
    pub fn id(&self) -> NodeId {
        self.info.node
    }

    /// Its name, which may be empty.
    pub fn name(&self) -> &str {
        &self.info.name
    }

    /// Its addresses, status and metadata.
    pub fn info(&self) -> &MemberInfo {
        &self.info
    }

    /// When it started, in milliseconds since 1970 by its own clock. Each start has a higher one.
    pub fn epoch(&self) -> u64 {
        self.info.version.epoch
    }

    /// Whether it is this node.
    pub fn is_local(&self) -> bool {
        self.is_local
    }

    /// Its state; `None` until that has arrived, which [`synced`](crate::ClusterState::synced) waits
    /// for, or if this node has no room for it.
    ///
    /// It is always a whole version. The [tags](Self::tags) and the [readiness](Self::readiness) of a large
    /// state can be ahead of it.
    pub fn state(&self) -> Option<&MemberState> {
        self.state.as_ref()
    }

    /// Returns the value of one of its tags.
    pub fn tag(&self, name: &str) -> Option<&str> {
        self.summary.as_ref()?.tag(name)
    }

    /// Returns the names and values of its tags, in the order of the names.
    pub fn tags(&self) -> impl Iterator<Item = (&str, &str)> {
        self.summary.iter().flat_map(MemberState::tags)
    }

    /// Whether it wants work; `None` until that has arrived, together with its tags.
    pub fn readiness(&self) -> Option<Readiness> {
        self.summary.as_ref().map(MemberState::readiness)
    }

    /// Whether its readiness has arrived, and says that it is not starting, draining or degraded.
    pub fn is_ready(&self) -> bool {
        self.readiness() == Some(Readiness::Ready)
    }

    /// Whether its tags match. Until they have arrived, only the empty selector does.
    pub fn matches(&self, selector: &Selector) -> bool {
        match &self.summary {
            Some(state) => selector.matches_tags(|name| state.tag(name)),
            None => *selector == Selector::default(),
        }
    }

    pub(crate) fn is_degraded(&self) -> bool {
        self.readiness() == Some(Readiness::Degraded)
    }

    pub(crate) fn is_suspected(&self) -> bool {
        self.info.standing == MemberStatus::Suspected
    }

    /// Whether a program would see a difference. The number of the record is none.
    pub(crate) fn differs_from(&self, other: &Self) -> bool {
        let a = &self.info;
        let b = &other.info;
        let info_differs = || {
            (&a.name, &a.addresses, a.standing, &a.metadata)
                != (&b.name, &b.addresses, b.standing, &b.metadata)
        };
        self.state != other.state
            || self.summary != other.summary
            || (!Arc::ptr_eq(a, b) && info_differs())
    }
}
