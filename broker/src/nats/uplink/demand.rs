//! The subscriptions that a hub has announced.

use std::{
    collections::{BTreeSet, HashMap},
    mem,
    sync::Arc,
};

use rumormill_transport_api::NodeId;

use super::op::Interest;
use crate::{
    ConnId,
    memory::{MemoryLimiter, MemoryPermit},
    nats::{reserved, subscriptions::subject},
    server::{PatternIndex, Receivers},
};

/// The subscriptions that a hub has announced. They count for the broker's memory for subscriptions.
pub(super) struct Demand {
    /// The group of each, if it has one.
    index: PatternIndex<Option<Arc<str>>>,
    /// By the subject, and the group after a space.
    by_name: HashMap<String, (ConnId, MemoryPermit)>,
    /// How many subjects begin with each byte. Most local messages need no further lookup.
    initials: Box<[u32; 256]>,
    serial: u64,
    has_jetstream: bool,
    /// The subscriptions outside of groups for which there was no memory. While there are any, the hub
    /// gets all messages.
    unstored: usize,
    has_warned: bool,
    /// The other brokers that have announced themselves.
    pub(super) peers: BTreeSet<NodeId>,
}

/// A broker announces a subscription to this and its id, so that other brokers at the hub know it.
pub(super) const PEER_PREFIX: &str = "_RUMORMILL.BROKER.";

impl Demand {
    pub(super) fn len(&self) -> usize {
        self.by_name.len()
    }

    /// Adds or removes a subscription. One whose subject no topic can have is ignored.
    pub(super) fn apply(&mut self, interest: Interest<'_>, memory: &MemoryLimiter) {
        let Some(pattern) = subject(interest.subject) else { return };
        let Ok(group) = interest.group.map(str::from_utf8).transpose() else { return };
        let name = format!("{pattern} {}", group.unwrap_or_default());
        let initial = &mut self.initials[usize::from(name.as_bytes()[0])];
        let peer = pattern.as_str().strip_prefix(PEER_PREFIX).and_then(|id| id.parse().ok());
        if !interest.is_wanted {
            if let Some((id, _)) = self.by_name.remove(&name) {
                *initial -= 1;
                self.index.remove(&pattern, id);
                peer.inspect(|peer| _ = self.peers.remove(peer));
            } else if group.is_none() {
                self.unstored = self.unstored.saturating_sub(1);
            }
        } else if !self.by_name.contains_key(&name) {
            let levels = if pattern.is_pattern() { pattern.levels().count() } else { 0 };
            let len = ENTRY_LEN * (1 + levels) + 2 * name.len();
            let Some(permit) = memory.try_acquire(len) else {
                self.unstored += usize::from(group.is_none());
                if !mem::replace(&mut self.has_warned, true) {
                    tracing::warn!("{NO_MEMORY}");
                }
                return;
            };
            *initial += 1;
            self.serial += 1;
            self.index.insert(&pattern, ConnId(self.serial), group.map(Arc::from));
            self.by_name.insert(name, (ConnId(self.serial), permit));
            self.peers.extend(peer);
            self.has_jetstream |= pattern.as_str() == "$JS.API.>";
        }
    }

    /// Notes that the hub has JetStream.
    pub(super) fn add_jetstream(&mut self) {
        self.has_jetstream = true;
    }

    #[inline]
    pub(super) fn receivers(&self, topic: &str) -> Option<Receivers> {
        let initial = *topic.as_bytes().first()?;
        let is_for_jetstream = initial == b'$'
            && self.has_jetstream
            && UNANNOUNCED.iter().any(|prefix| topic.starts_with(prefix))
            && !topic.starts_with(reserved::ACK_PREFIX);
        let has_plain = is_for_jetstream || self.unstored > 0;
        let is_known = |byte: &u8| self.initials[usize::from(*byte)] > 0;
        if !has_plain && ![initial, b'*', b'>'].iter().any(is_known) {
            return None;
        }
        let found = self.index.find(topic);
        let has_plain = has_plain || found.iter().any(|group| group.is_none());
        let mut groups: Vec<_> = found.into_iter().flatten().cloned().collect();
        if is_for_jetstream && reserved::is_direct_get(topic) {
            groups.push(reserved::SYSTEM_GROUP.into());
        }
        groups.sort_unstable();
        groups.dedup();
        let is_valid = || !topic.split('.').any(str::is_empty);
        ((has_plain || !groups.is_empty()) && is_valid()).then_some(Receivers { has_plain, groups })
    }
}

impl Default for Demand {
    fn default() -> Self {
        Self {
            index: PatternIndex::default(),
            by_name: HashMap::new(),
            initials: Box::new([0; 256]),
            serial: 0,
            has_jetstream: false,
            unstored: 0,
            has_warned: false,
            peers: BTreeSet::new(),
        }
    }
}

/// A hub with JetStream takes messages to these subjects, but does not announce all of them. It does announce
/// those for acks.
const UNANNOUNCED: [&str; 4] = ["$JS.", "$KV.", "$O.", "$OBJ."];
/// What a subscription, and each level of a pattern, costs in memory, in bytes.
const ENTRY_LEN: usize = 256;
const NO_MEMORY: &str = "the hub has more subscriptions than the broker has memory for, so it gets all \
    messages, and its further groups get none; raise `memory`";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_hub_gets_all_messages_while_it_has_a_subscription_that_is_not_stored() {
        let memory = MemoryLimiter::new(0);
        let mut demand = Demand::default();
        for is_wanted in [true, false] {
            demand.apply(Interest { subject: b"a", group: None, is_wanted }, &memory);
            assert_eq!(demand.receivers("a").is_some(), is_wanted);
        }
    }
}
