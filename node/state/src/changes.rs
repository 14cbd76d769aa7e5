//! The changes of members and of their keys.
//!
//! A reader keeps the members as it has last seen them, and compares them with the present ones. So there is
//! no queue that could overflow, and a slow reader skips the steps in between.

use std::{
    collections::{BTreeMap, VecDeque},
    fmt, mem,
    sync::Arc,
    vec,
};

use bytes::Bytes;
use rumormill_gossip::MemberStatus;
use rumormill_transport_api::NodeId;
use tokio::sync::Notify;

use crate::{
    driver::Driver,
    key_watches::{Versions, steps},
    member_state::{Entry, MemberState, is_in_summary, join},
    observer::Views,
    selector::Selector,
    view::{Member, View},
};

/// The changes of the live members since a [`View`]. Applied to it in their order, they give the present
/// view. A slow reader gets the present, and not each step that has led to it.
pub struct MemberChanges {
    views: Views,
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
    ///
    /// A watch with a selector reports this once the new tags have arrived. If they do not match, a
    /// removal follows.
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
///
/// While this node has no room for the state of a member, only the changes of its tags are reported. Its other
/// keys stay as they were reported last, until the state is held again or the member ends.
pub struct KeyChanges {
    driver: Arc<Driver>,
    id: u64,
    changed: Arc<Notify>,
    /// The members whose keys are still to be compared.
    members: vec::IntoIter<Versions>,
    prefix: Box<str>,
    unread: VecDeque<KeyChange>,
    /// The keys that the reader has of the members whose state this node has let go.
    unheld: BTreeMap<NodeId, KeyHashes>,
}

/// Keys with the hashes of their values. The values themselves would defeat `state.max_total`.
type KeyHashes = BTreeMap<Box<str>, blake3::Hash>;

/// A key of a member was set or removed. The keys of a member that fails, leaves or restarts are removed,
/// even if its next start sets the same ones.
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
    pub(crate) fn start(views: impl Into<Views>, selector: Selector) -> (View, Self) {
        let mut views = views.into();
        let seen = views.current().select(&selector);
        (seen.clone(), Self { views, selector, seen, unread: VecDeque::new() })
    }

    /// Waits for the next change. Returns `None` once this node has left. Cancel-safe.
    pub async fn next(&mut self) -> Option<MemberChange> {
        while self.unread.is_empty() {
            let all = self.views.changed().await?;
            let seen = mem::take(&mut self.seen);
            let members = join(seen.ids().zip(&seen), all.ids().zip(&all));
            let selected = members.filter_map(|(_, old, new)| self.add(old, new, &all)).cloned();
            self.seen = View { members: Arc::new(selected.collect()), ..View::default() };
        }
        self.unread.pop_front()
    }

    /// Adds the changes from a member as the reader has it to the one in `all`. Returns the member as the
    /// reader has it afterwards.
    fn add<'a>(
        &mut self,
        old: Option<&'a Member>,
        new: Option<&'a Member>,
        all: &View,
    ) -> Option<&'a Member> {
        let selected = new.filter(|new| new.matches(&self.selector));
        let Some(mut old) = old else {
            self.unread.extend(selected.cloned().map(MemberChange::Added));
            return selected;
        };
        if let Some(new) = new.filter(|new| new.epoch() != old.epoch()) {
            if selected.is_none() && new.summary.is_none() && !self.views.has_given_up_on(new.id())
            {
                return Some(old);
            }
            self.unread.push_back(MemberChange::Restarted { old: old.clone(), new: new.clone() });
            old = new;
        }
        self.unread.extend(match selected {
            Some(new) if old.differs_from(new) => {
                Some(MemberChange::Changed { old: old.clone(), new: new.clone() })
            }
            Some(_) => None,
            None => {
                Some(MemberChange::Removed { member: old.clone(), reason: removal(all, old.id()) })
            }
        });
        selected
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
    pub(crate) fn start(driver: Arc<Driver>, prefix: &str) -> Self {
        let changed = Arc::new(Notify::new());
        let (id, view) = driver.with(|replica, _| {
            replica.want();
            let view = replica.view();
            (driver.key_watches.lock().add(prefix, view, changed.clone()), view.clone())
        });
        let members: Vec<_> = view.iter().map(|new| (new.id(), None, Some(new.clone()))).collect();
        Self {
            driver,
            id,
            changed,
            members: members.into_iter(),
            prefix: prefix.into(),
            unread: VecDeque::new(),
            unheld: BTreeMap::new(),
        }
    }

    /// Waits for the next change. Returns `None` once this node has left. Cancel-safe.
    pub async fn next(&mut self) -> Option<KeyChange> {
        while self.unread.is_empty() {
            if let Some((node, old, new)) = self.members.next() {
                steps(old.as_ref(), new.as_ref())
                    .for_each(|[old, new]| self.add_keys(node, old, new));
                continue;
            }
            if self.driver.has_ended() {
                return None;
            }
            let is_unheld = |node| self.unheld.contains_key(&node);
            let members = self.driver.key_watches.lock().take(&self.prefix, self.id, is_unheld);
            self.members = members.into_iter();
            if self.members.as_slice().is_empty() {
                self.changed.notified().await;
            }
        }
        self.unread.pop_front()
    }

    /// Tags come from the summaries, so they are reported even if the state is late or has no room.
    fn add_keys(&mut self, node: NodeId, old: Option<&Member>, new: Option<&Member>) {
        let empty = MemberState::default();
        let members = [old, new];
        let changes = |part: fn(&Member) -> Option<&MemberState>| {
            let [old, new] = members.map(|member| member.and_then(part).unwrap_or(&empty));
            old.changes_to(new, &self.prefix)
        };
        let tags = changes(|member| member.summary.as_ref()).filter(|(key, _)| is_in_summary(key));
        let mut keys: Vec<Entry<'_>> = tags.collect();
        let reported;
        if new.is_some_and(|new| new.state().is_none()) {
            // The member is live, so a missing state says nothing about its keys.
            if let Some(old) = old.and_then(Member::state) {
                let hashes = other_keys(old, &self.prefix)
                    .map(|(key, value)| (key.into(), blake3::hash(value)));
                self.unheld.insert(node, hashes.collect());
            }
        } else if let Some(hashes) = self.unheld.remove(&node) {
            reported = hashes;
            let state = new.and_then(Member::state).unwrap_or(&empty);
            keys.extend(changes_since(&reported, state, &self.prefix));
        } else {
            keys.extend(changes(Member::state).filter(|(key, _)| !is_in_summary(key)));
        }
        keys.sort_by_key(|(key, _)| *key);
        self.unread.extend(keys.into_iter().map(|(key, value)| KeyChange {
            node,
            key: key.into(),
            value: value.map(Bytes::copy_from_slice),
        }));
    }
}

impl Drop for KeyChanges {
    fn drop(&mut self) {
        self.driver.key_watches.lock().remove(&self.prefix, self.id);
    }
}

impl fmt::Debug for KeyChanges {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("KeyChanges").field("prefix", &self.prefix).finish_non_exhaustive()
    }
}

/// Returns the keys with a prefix that are not in the summary.
fn other_keys<'a>(
    state: &'a MemberState,
    prefix: &str,
) -> impl Iterator<Item = (&'a str, &'a [u8])> {
    state.with_prefix(prefix).filter(|(key, _)| !is_in_summary(key))
}

/// Returns those of such keys that differ from what a reader has, with their new values.
fn changes_since<'a>(
    reported: &'a KeyHashes,
    state: &'a MemberState,
    prefix: &str,
) -> impl Iterator<Item = Entry<'a>> {
    let reported = reported.iter().map(|(key, hash)| (&**key, *hash));
    join(reported, other_keys(state, prefix))
        .filter(|(_, old, new)| *old != new.map(blake3::hash))
        .map(|(key, _, new)| (key, new))
}

fn removal(all: &View, node: NodeId) -> Removal {
    match all.departed(node).map(|departed| departed.status) {
        Some(MemberStatus::Left) => Removal::Left,
        Some(_) => Removal::Failed,
        None if all.get(node).is_some() => Removal::Deselected,
        None => Removal::Forgotten,
    }
}
