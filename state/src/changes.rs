//! The changes of members and of their keys.
//!
//! A reader keeps the last view that it has seen, and compares it with the present one. So there is no
//! queue that could overflow, and a slow reader skips the steps in between.

use std::{collections::VecDeque, fmt};

use bytes::Bytes;
use rumormill_gossip::MemberStatus;
use rumormill_transport_api::NodeId;

use crate::{
    driver::ViewReceiver,
    member_state::{MemberState, join},
    selector::Selector,
    view::{Member, View},
};

/// The changes of the live members since a [`View`]. Applied to it in their order, they give the present
/// view. A slow reader gets the present, and not each step that has led to it.
pub struct MemberChanges {
    views: ViewReceiver,
    selector: Selector,
    seen: View,
    unread: VecDeque<MemberChange>,
}

/// A change among the live members.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum MemberChange {
    /// A member has joined, has returned after a failure, or matches the selector now.
    Added(Member),
    /// The state, name, addresses, metadata or status of a member have changed.
    Changed {
        /// The member as it was.
        old: Member,
        /// The member as it is.
        new: Member,
    },
    /// A member has started again with the same key, so it has lost what it held in memory.
    Restarted {
        /// The member before its restart.
        old: Member,
        /// The member as it is.
        new: Member,
    },
    /// A member is no longer in the view.
    Removed {
        /// The member as it was.
        member: Member,
        /// Why it was removed.
        reason: Removal,
    },
}

/// Why a member is no longer in a view.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Removal {
    /// It is gone without having left.
    Failed,
    /// It has left.
    Left,
    /// It is not listed any more: it was forgotten, or is no longer admitted.
    Forgotten,
    /// It is live, and does not match the selector any more.
    Deselected,
}

/// The keys with a prefix, of all live members: first those that are there, and then their changes. A slow
/// reader gets the present values.
#[derive(Debug)]
pub struct KeyChanges {
    members: MemberChanges,
    prefix: Box<str>,
    unread: VecDeque<KeyChange>,
}

/// A key of a member was set or removed. The keys of a member that fails or leaves are removed.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct KeyChange {
    /// The member.
    pub node: NodeId,
    /// The key, with its prefix.
    pub key: Box<str>,
    /// The value; `None` if the key was removed.
    pub value: Option<Bytes>,
}

impl MemberChanges {
    pub(crate) fn start(mut views: ViewReceiver, selector: Selector) -> (View, Self) {
        let seen = views.current().select(&selector);
        (seen.clone(), Self { views, selector, seen, unread: VecDeque::new() })
    }

    /// Waits for the next change. Returns `None` once this node has left. Cancel-safe.
    pub async fn next(&mut self) -> Option<MemberChange> {
        while self.unread.is_empty() {
            let all = self.views.changed().await?;
            let selected = all.select(&self.selector);
            self.unread.extend(differences(&self.seen, &selected, &all));
            self.seen = selected;
        }
        self.unread.pop_front()
    }
}

impl fmt::Debug for MemberChanges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemberChanges").field("selector", &self.selector).finish_non_exhaustive()
    }
}

impl MemberChange {
    /// The member as it is now, or as it was before it was removed.
    pub fn member(&self) -> &Member {
        match self {
            Self::Added(member) | Self::Removed { member, .. } => member,
            Self::Changed { new, .. } | Self::Restarted { new, .. } => new,
        }
    }
}

impl KeyChanges {
    pub(crate) fn start(views: ViewReceiver, prefix: &str) -> Self {
        let (view, mut members) = MemberChanges::start(views, Selector::default());
        members.unread.extend(view.iter().cloned().map(MemberChange::Added));
        Self { members, prefix: prefix.into(), unread: VecDeque::new() }
    }

    /// Waits for the next change. Returns `None` once this node has left. Cancel-safe.
    pub async fn next(&mut self) -> Option<KeyChange> {
        while self.unread.is_empty() {
            let change = self.members.next().await?;
            self.add(&change);
        }
        self.unread.pop_front()
    }

    fn add(&mut self, change: &MemberChange) {
        let (old, new) = match change {
            MemberChange::Added(member) => (None, member.state()),
            MemberChange::Changed { old, new } | MemberChange::Restarted { old, new } => {
                (old.state(), new.state())
            }
            MemberChange::Removed { member, .. } => (member.state(), None),
        };
        let node = change.member().id();
        let empty = MemberState::default();
        let keys = old.unwrap_or(&empty).changes_to(new.unwrap_or(&empty), &self.prefix);
        self.unread.extend(keys.map(|(key, value)| KeyChange {
            node,
            key: key.into(),
            value: value.map(Bytes::copy_from_slice),
        }));
    }
}

/// Returns the changes from `old` to `new`, which was selected from `all`.
fn differences(old: &View, new: &View, all: &View) -> impl Iterator<Item = MemberChange> {
    let old = old.ids().zip(old);
    let new = new.ids().zip(new);
    join(old, new).filter_map(move |(node, old, new)| match (old, new) {
        (Some(old), Some(new)) if old.epoch() != new.epoch() => {
            Some(MemberChange::Restarted { old: old.clone(), new: new.clone() })
        }
        (Some(old), Some(new)) => old
            .differs_from(new)
            .then(|| MemberChange::Changed { old: old.clone(), new: new.clone() }),
        (Some(old), None) => {
            Some(MemberChange::Removed { member: old.clone(), reason: removal(all, node) })
        }
        (None, new) => new.cloned().map(MemberChange::Added),
    })
}

fn removal(all: &View, node: NodeId) -> Removal {
    match all.departed(node).map(|departed| departed.status) {
        Some(MemberStatus::Left) => Removal::Left,
        Some(_) => Removal::Failed,
        None if all.get(node).is_some() => Removal::Deselected,
        None => Removal::Forgotten,
    }
}
