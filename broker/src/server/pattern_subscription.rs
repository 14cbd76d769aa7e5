//! Subscriptions to patterns and of groups.

use std::{
    borrow::Borrow,
    collections::HashMap,
    sync::{
        Arc, Once,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
};

use bytes::Bytes;
use rumormill_primitives::sync::{Mutex, MutexGuard, RwLock, RwLockWriteGuard};

use super::{
    by_name::Named,
    group_access::GroupAccess,
    identity::Identity,
    members::{Assigned, Intake, Members},
    shared_topic::{SharedTopic, TopicState},
    sink::Sink,
};
use crate::{
    Access, ConnId, TopicName,
    memory::MemoryPermit,
    wire::{Matched, SubscriptionName},
};

/// A subscription to a pattern or of a group. Each topic that it covers has it as one subscriber.
/// What that subscriber gets goes to one of the members.
pub(crate) struct PatternSubscription {
    /// Stands for the subscription where a topic has the id of a conn.
    pub(crate) id: ConnId,
    pub(crate) pattern: TopicName,
    /// As clients name the subscription.
    pub(crate) name: Arc<str>,
    pub(crate) group: Option<Box<str>>,
    members: Mutex<Members<Arc<SharedTopic>, Arc<dyn Sink>>>,
    /// Whether any member was not trusted, so that even a topic without a list has to check each.
    had_untrusted: AtomicBool,
    /// Adds it to the topics that it covers, when it has its first member.
    pub(crate) added: Once,
    _permit: MemoryPermit,
}

impl PatternSubscription {
    /// Returns what comes before the frames of topics.
    pub(crate) fn head(&self) -> Bytes {
        Matched::head(&self.name)
    }

    pub(crate) fn members(&self) -> MutexGuard<'_, Members<Arc<SharedTopic>, Arc<dyn Sink>>> {
        self.members.lock()
    }

    /// Returns which clients a topic with these rules admits as its members.
    pub(crate) fn access<'a>(&self, groups: &'a GroupAccess, subscribe: &'a Access) -> &'a Access {
        groups.access(self.group.as_deref(), subscribe)
    }

    /// Returns the same for a topic that has begun.
    pub(crate) fn access_to<'a>(&self, topic: &'a TopicState) -> &'a Access {
        self.access(&topic.groups, &topic.subscribe)
    }

    /// Returns whether a topic admits any of its members.
    pub(crate) fn is_admitted(&self, access: &Access) -> bool {
        self.are_all_admitted(access) || self.members().admitted(access).next().is_some()
    }

    /// Returns whether a topic is known to admit all its members, without a look at them.
    pub(crate) fn are_all_admitted(&self, access: &Access) -> bool {
        match access {
            Access::Anybody => true,
            Access::All(_) | Access::Only(_) => false,
            Access::Trusted => !self.had_untrusted.load(SeqCst),
        }
    }

    /// Calls `push` with an admitted sink that wants the messages of a publisher, while no member can change
    /// what it wants. `None` if there is none.
    pub(crate) fn with_sink<T>(
        &self,
        publisher: ConnId,
        access: &Access,
        push: impl FnOnce(ConnId, &dyn Sink) -> T,
    ) -> Option<T> {
        let mut members = self.members();
        match members
            .choose(access, |it| matches!(it, Intake::Sink(sink) if sink.wanted(publisher) > 0))
        {
            Assigned::Member(conn, Intake::Sink(sink)) => Some(push(conn, &**sink)),
            _ => None,
        }
    }
}

impl Named for PatternSubscription {
    fn name(&self) -> &str {
        &self.name
    }
}

/// Sorts subscriptions, and returns those together that are groups of one name. For NATS clients
/// these are one group, whatever their patterns.
pub(crate) fn by_group<S: Borrow<PatternSubscription>>(
    all: &mut [S],
) -> impl Iterator<Item = &[S]> {
    all.sort_by(|one, other| one.borrow().group.cmp(&other.borrow().group));
    all.chunk_by(|one, other| {
        one.borrow().group.is_some() && one.borrow().group == other.borrow().group
    })
}

/// Returns groups in turn from a random one on, whose chance is in proportion to its members.
pub(crate) fn in_random_turn<'a>(
    groups: &[&'a PatternSubscription],
) -> impl Iterator<Item = &'a PatternSubscription> {
    let mut first = 0;
    if groups.len() > 1 {
        let sizes = || groups.iter().map(|group| group.members().weight());
        let chosen = rand::random_range(0..sizes().sum::<usize>().max(1));
        let ends = sizes().scan(0, |end, size| {
            *end += size;
            Some(*end)
        });
        first = ends.take_while(|end| *end <= chosen).count();
    }
    let (earlier, later) = groups.split_at_checked(first).unwrap_or((groups, &[]));
    later.iter().chain(earlier).copied()
}

/// A topic, with the first and last number of some of its messages.
type Messages = (Arc<SharedTopic>, (u64, u64));

/// The subscriptions to patterns and of groups.
#[derive(Default)]
pub(crate) struct PatternSubscriptions(RwLock<Subscriptions>);

#[derive(Default)]
struct Subscriptions {
    by_id: HashMap<ConnId, Arc<PatternSubscription>>,
    /// The ids of groups by the name of the subscription.
    groups: HashMap<Box<str>, ConnId>,
    serial: u64,
}

impl PatternSubscriptions {
    pub(crate) fn get(&self, id: ConnId) -> Option<Arc<PatternSubscription>> {
        self.0.read().by_id.get(&id).cloned()
    }

    pub(crate) fn all(&self) -> Vec<Arc<PatternSubscription>> {
        let subscriptions = self.0.read();
        subscriptions.by_id.values().cloned().collect()
    }

    pub(crate) fn group(&self, name: &SubscriptionName<'_>) -> Option<Arc<PatternSubscription>> {
        name.group?;
        let subscriptions = self.0.read();
        subscriptions.by_id.get(subscriptions.groups.get(name.text)?).cloned()
    }

    /// Keeps all members from leaving until the result is dropped.
    pub(crate) fn hold(&self) -> impl Sized {
        self.0.read()
    }

    /// Adds a subscription without members, or returns the group of this name.
    pub(crate) fn insert(
        &self,
        name: &SubscriptionName<'_>,
        permit: MemoryPermit,
    ) -> Arc<PatternSubscription> {
        let mut subscriptions = self.write();
        let group = name.group.and_then(|_| subscriptions.groups.get(name.text));
        if let Some(group) = group.and_then(|id| subscriptions.by_id.get(id)) {
            return group.clone();
        }
        subscriptions.serial += 1;
        let subscription = Arc::new(PatternSubscription {
            id: ConnId::of_subscription(subscriptions.serial),
            pattern: name.pattern.clone(),
            name: name.shared_text(),
            group: name.group.map(Box::from),
            members: Mutex::new(Members::new()),
            had_untrusted: AtomicBool::new(false),
            added: Once::new(),
            _permit: permit,
        });
        subscriptions.by_id.insert(subscription.id, subscription.clone());
        if name.group.is_some() {
            subscriptions.groups.insert(name.text.into(), subscription.id);
        }
        subscription
    }

    /// Adds a member. Returns the topics that have waited for it, or `None` if the subscription has
    /// ended, since all others have left.
    pub(crate) fn join(
        &self,
        subscription: &PatternSubscription,
        conn: ConnId,
        identity: Identity,
        intake: Intake<Arc<dyn Sink>>,
    ) -> Option<Vec<Arc<SharedTopic>>> {
        let subscriptions = self.0.read();
        let is_open = subscriptions.by_id.contains_key(&subscription.id);
        subscription.had_untrusted.fetch_or(!identity.is_trusted(), SeqCst);
        is_open.then(|| subscription.members().join(conn, identity, intake))
    }

    /// Removes a member. Returns what it has not acked: topics, with the first and last number. `None`
    /// if the subscription has ended, since it was the last one.
    pub(crate) fn leave(
        &self,
        subscription: &PatternSubscription,
        conn: ConnId,
    ) -> Option<Vec<Messages>> {
        let mut subscriptions = self.write();
        let mut members = subscription.members();
        let unacked = members.leave(conn);
        let is_open = subscriptions.by_id.contains_key(&subscription.id);
        let has_ended = (unacked.is_some() || !is_open) && members.len() == 0;
        if has_ended {
            subscriptions.by_id.remove(&subscription.id);
            if subscriptions.groups.get(&*subscription.name) == Some(&subscription.id) {
                subscriptions.groups.remove(&*subscription.name);
            }
        }
        (!has_ended).then(|| unacked.unwrap_or_default())
    }

    fn write(&self) -> RwLockWriteGuard<'_, Subscriptions> {
        self.0.write()
    }
}
