//! Follows the membership: which members are in the view, and whose state is shown, kept or dropped.

use std::{mem, sync::Arc, time::Duration};

use rumormill_gossip::{MemberInfo, MemberStatus};
use rumormill_transport_api::NodeId;

use super::{Replica, entry::Held};
use crate::{
    member_state::join,
    view::{Departed, Member, View},
    wire::Head,
};

/// How a version relates to what is known of its member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Relation {
    /// The member is live in the epoch of the version.
    Current,
    /// The version is ahead of the membership, which spreads more slowly.
    Early,
    /// The member has failed, and may return.
    Failed,
    /// That start of the member has ended.
    Obsolete,
}

impl Replica {
    /// Takes this node's own record and the list of all others, by id.
    pub(crate) fn set_members(&mut self, now: Duration, own: &MemberInfo, others: &[MemberInfo]) {
        let (before, after) = others.split_at(others.partition_point(|info| info.node < own.node));
        let is_shown = |info: &&MemberInfo| info.standing.is_live() || info.node == own.node;
        let live = before.iter().chain([own]).chain(after).filter(is_shown);
        let old = mem::take(&mut self.view);
        let mut members = Vec::with_capacity(others.len() + 1);
        let mut changed = Vec::new();
        for (node, old, info) in join(old.ids().zip(&old), live.map(|info| (info.node, info))) {
            let same_start =
                old.filter(|old| info.is_some_and(|new| new.version.epoch == old.epoch()));
            changed.extend(same_start.is_none().then_some(node));
            members.extend(info.map(|info| match same_start {
                Some(old) => with_info(old, info),
                None => self.new_member(info),
            }));
        }
        self.view = View {
            members: Arc::new(members),
            departed: Arc::new(departed(others)),
            degraded: old.degraded,
        };
        self.has_view_changed = true;
        for gone in old.departed.iter().filter(|gone| self.view.departed(gone.node) != Some(**gone))
        {
            changed.push(gone.node);
        }
        if !changed.is_empty() {
            self.on_members_changed(now, &changed);
        }
    }

    pub(super) fn relation(&self, head: &Head) -> Relation {
        let epoch = head.version.epoch;
        match (self.view.get(head.node), self.view.departed(head.node)) {
            (Some(member), _) if member.epoch() == epoch => Relation::Current,
            (Some(member), _) if member.epoch() > epoch => Relation::Obsolete,
            (_, Some(gone)) if gone.epoch == epoch && gone.status == MemberStatus::Failed => {
                Relation::Failed
            }
            (_, Some(gone)) if gone.epoch >= epoch => Relation::Obsolete,
            _ => Relation::Early,
        }
    }

    /// Brings the entry of a member, its place in the view and `missing` into line.
    pub(super) fn reconcile(&mut self, now: Duration, node: NodeId) {
        match self.store.get(node).map(|entry| self.relation(&entry.head)) {
            Some(Relation::Current) => self.store.set_expiry(node, None),
            Some(Relation::Early) => self.store.set_expiry(node, Some(now + EARLY_TIMEOUT)),
            Some(Relation::Failed) => self.store.set_expiry(node, Some(now + FAILED_TIMEOUT)),
            Some(Relation::Obsolete) => self.store.forget(now, node),
            None => (),
        }
        let entry = self.store.get(node).filter(|entry| entry.is_current);
        let is_remote = self.view.get(node).is_some_and(|member| !member.is_local);
        let is_missing = is_remote && entry.is_none_or(|entry| entry.held == Held::Dropped);
        if let Some(entry) = entry.filter(|_| node != self.own) {
            self.show(node, entry.shown(), entry.summary.clone());
        }
        self.plan_pull(now, node);
        if !is_missing {
            self.has_view_changed |= self.missing.remove(&node).is_some();
            self.looks.remove(&node);
        } else if !self.missing.contains_key(&node) {
            self.schedule_asks(now);
            self.missing.insert(node, 0);
        }
    }

    fn on_members_changed(&mut self, now: Duration, changed: &[NodeId]) {
        let was_alone = self.ring.len() == 0;
        let others = self.view.iter().filter(|member| !member.is_local);
        self.ring.set_members(others.map(Member::id));
        for &node in changed {
            self.looks.remove(&node);
            // The head of this node has to have the epoch of its record.
            self.has_unsigned |= node == self.own && self.store.get(node).is_some();
            if self.view.get(node).is_none() && self.view.departed(node).is_none() {
                self.store.forget(now, node);
            }
            self.reconcile(now, node);
        }
        if was_alone {
            self.push_to_children(self.own, self.own);
        }
        if changed.iter().any(|node| self.view.get(*node).is_some()) {
            self.repair.schedule.on_change(now);
        } else {
            self.repair.schedule.on_departure(now);
        }
    }

    fn new_member(&self, info: &MemberInfo) -> Member {
        let is_local = info.node == self.own;
        let state = is_local.then(|| self.local.clone());
        Member { info: Arc::new(info.clone()), summary: state.clone(), state, is_local }
    }
}

fn with_info(member: &Member, info: &MemberInfo) -> Member {
    let old = &member.info;
    if (old.version, old.standing, &old.metadata) == (info.version, info.standing, &info.metadata) {
        member.clone()
    } else {
        Member { info: Arc::new(info.clone()), ..member.clone() }
    }
}

fn departed(members: &[MemberInfo]) -> Vec<Departed> {
    let gone = members.iter().filter(|info| !info.standing.is_live());
    gone.map(|info| Departed { node: info.node, epoch: info.version.epoch, status: info.standing })
        .collect()
}

/// How long a version waits for the record of its member.
const EARLY_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the state of a failed member is kept, so that a healed partition costs little.
const FAILED_TIMEOUT: Duration = Duration::from_secs(300);
