//! The events beside those of the membership: changes of tags and readiness, and the incidents of this node.
//!
//! The admin API and `rumormill node` both report these, so they agree.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    future::pending,
    mem,
    sync::Arc,
    time::Duration,
};

use rumormill_gossip::{Event, Incidents, MemberInfo};
use rumormill_node::member_lookup::find;
use rumormill_state::{ClusterState, MemberChange, MemberChanges, Readiness};
use rumormill_transport_api::NodeId;
use tokio::sync::watch;

use super::Node;
use crate::json::{self, EventKind, StateEvent};

/// Follows what arrives anyway, so it causes no traffic for states. It does not keep its node running.
#[derive(Debug)]
pub struct StatusEvents {
    state: ClusterState,
    changes: MemberChanges,
    members: watch::Receiver<Vec<MemberInfo>>,
    degraded: watch::Receiver<Vec<NodeId>>,
    seen_degraded: Vec<NodeId>,
    incidents: watch::Receiver<Incidents>,
    seen_incidents: Incidents,
    /// What was last reported of each live member.
    reported: BTreeMap<NodeId, (Tags, Readiness)>,
    /// The live members that have restarted, and whose new tags were not reported yet.
    restarted: BTreeSet<NodeId>,
    /// The tags of the members that were removed last. The node drops the state of one that has left at once.
    removed: VecDeque<(NodeId, Tags)>,
    unread: VecDeque<EventKind>,
}

/// The tags of a member.
pub type Tags = Arc<BTreeMap<String, String>>;

impl StatusEvents {
    /// Follows the changes from now on.
    pub fn new(node: &Node) -> Self {
        let (view, changes) = node.state().internals().watch_known();
        let reported = view.iter().filter_map(|member| {
            Some((member.id(), (collect_tags(member.tags()), member.readiness()?)))
        });
        Self {
            state: node.state().clone(),
            changes,
            members: node.gossip().watch_records().1,
            degraded: node.gossip().internals().watch_degraded(),
            seen_degraded: node.gossip().degraded_members(),
            incidents: node.gossip().internals().watch_incidents(),
            seen_incidents: Incidents::default(),
            reported: reported.collect(),
            restarted: BTreeSet::new(),
            removed: VecDeque::new(),
            unread: VecDeque::new(),
        }
    }

    /// Waits for the next event. A new member counts as ready and without tags before it. Never returns
    /// once the node has left. Cancel-safe.
    pub async fn next(&mut self) -> EventKind {
        loop {
            if let Some(event) = self.unread.pop_front() {
                return event;
            }
            tokio::select! {
                biased;
                Ok(()) = self.incidents.changed() => self.on_incidents(),
                Some(change) = self.changes.next() => self.on_change(&change),
                Ok(()) = self.degraded.changed() => self.on_degraded(),
                else => return pending().await,
            }
        }
    }

    /// Returns the tags of the member that an event is about, as far as they have arrived.
    pub fn tags(&self, event: &Event) -> Tags {
        let Some(node) = event.member() else { return Tags::default() };
        match (self.state.internals().last_state(node), event) {
            (Some(state), _) => collect_tags(state.tags()),
            (None, Event::Failed { .. } | Event::Left(_)) => {
                let reported = self.reported.get(&node).map(|(tags, _)| tags);
                let removed = || self.removed.iter().rfind(|it| it.0 == node).map(|(_, tags)| tags);
                reported.or_else(removed).cloned().unwrap_or_default()
            }
            // What was reported earlier is of another start.
            (None, _) => Tags::default(),
        }
    }

    fn on_incidents(&mut self) {
        let incidents = *self.incidents.borrow_and_update();
        let new = incidents.since(mem::replace(&mut self.seen_incidents, incidents));
        let new = new.map(|(_, incident)| json::Incident::new(&incident, Duration::ZERO));
        self.unread.extend(new.map(EventKind::Incident));
    }

    fn on_change(&mut self, change: &MemberChange) {
        let member = change.member();
        let has_returned = || self.removed.iter().any(|(node, _)| *node == member.id());
        // The event of the membership has shown such a member without tags, so even unchanged ones are news.
        if matches!(change, MemberChange::Restarted { .. })
            || (matches!(change, MemberChange::Added(_)) && has_returned())
        {
            self.restarted.insert(member.id());
        }
        if matches!(change, MemberChange::Removed { .. }) {
            self.restarted.remove(&member.id());
            let tags = self.reported.remove(&member.id()).map(|(tags, _)| (member.id(), tags));
            self.removed.extend(tags);
            if self.removed.len() > MAX_REMOVED {
                self.removed.pop_front();
            }
        } else if let Some(readiness) = member.readiness() {
            self.report(member.id(), member.name(), collect_tags(member.tags()), readiness);
        }
    }

    /// Reports the members whose state has not arrived. Their records say whether they are degraded.
    fn on_degraded(&mut self) {
        let new = self.degraded.borrow_and_update().clone();
        let old = mem::replace(&mut self.seen_degraded, new.clone());
        for &node in old.iter().chain(&new).filter(|it| old.contains(it) != new.contains(it)) {
            let name = find(&self.members.borrow(), node)
                .filter(|member| member.status().is_live())
                .map(|member| member.name.clone());
            if let Some(name) = name.filter(|_| self.state.internals().last_state(node).is_none()) {
                let readiness =
                    if new.contains(&node) { Readiness::Degraded } else { Readiness::Ready };
                self.report(node, &name, Tags::default(), readiness);
            }
        }
    }

    fn report(&mut self, node: NodeId, name: &str, tags: Tags, readiness: Readiness) {
        let former = self.reported.insert(node, (tags.clone(), readiness));
        let old = former.clone().unwrap_or_default();
        if self.restarted.remove(&node) || old.0 != tags || old.1 != readiness {
            self.unread.push_back(EventKind::State(StateEvent {
                node: node.to_string(),
                name: name.into(),
                tags: BTreeMap::clone(&tags),
                readiness: readiness.to_string(),
                former_tags: former.as_ref().map(|(tags, _)| BTreeMap::clone(tags)),
                former_readiness: former.map(|(_, readiness)| readiness.to_string()),
            }));
        }
    }
}

fn collect_tags<'a>(tags: impl Iterator<Item = (&'a str, &'a str)>) -> Tags {
    Arc::new(tags.map(|(name, value)| (name.into(), value.into())).collect())
}

/// The removed members whose tags are kept for their events. Beyond it, the oldest is dropped.
const MAX_REMOVED: usize = 256;
