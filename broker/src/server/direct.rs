//! Gives short messages directly to sinks, if no other subscriber needs them.
//!
//! To copy such a message costs less than to make a block of it, and far less than to begin a topic.
//! Requests and their replies are such messages, and each reply has a new name.

use std::sync::Arc;

use super::{
    BrokerInner,
    conn::ClientConn,
    deferred::Deferred,
    group_access::GroupAccess,
    pattern_subscription::{PatternSubscription, by_group, in_random_turn},
    sink::{DirectMessage, Sink},
};
use crate::{Access, ConnId, Routing, TopicName};

/// The groups that are to get a message. All other subscribers get it in any case.
#[derive(Clone, Copy)]
pub(crate) enum Audience<'a> {
    All,
    /// Their names, with white space between them. The others have got it at a remote broker.
    Groups(&'a [u8]),
}

impl Audience<'_> {
    fn includes(self, subscription: &PatternSubscription) -> bool {
        let (Self::Groups(names), Some(group)) = (self, &subscription.group) else { return true };
        names.split(u8::is_ascii_whitespace).any(|name| name == group.as_bytes())
    }
}

/// What a topic, or the entry of the configuration that it would have, allows.
struct Rules<'a> {
    counted_in: &'a TopicName,
    publish: &'a Access,
    subscribe: &'a Access,
    groups: &'a GroupAccess,
    max_message: usize,
}

impl Rules<'_> {
    fn access(&self, subscription: &PatternSubscription) -> &Access {
        subscription.access(self.groups, self.subscribe)
    }
}

impl BrokerInner {
    /// Publishes messages of one topic without a block, and begins no topic for them. Adds to `receivers`
    /// how many subscribers have got each. `None` if they have to be published to their topic, which
    /// also decides on all refusals.
    pub(crate) fn publish_direct(
        &self,
        conn: &ClientConn,
        messages: &[DirectMessage<'_>],
        audience: Audience<'_>,
        receivers: &mut [u32],
        deferred: &mut Deferred,
    ) -> Option<()> {
        let name = messages.first()?.topic;
        let len = |it: &DirectMessage<'_>| it.reply_to.len() + it.headers.len() + it.payload.len();
        let is_long = messages.iter().any(|message| MAX_DIRECT_LEN < name.len() + len(message));
        if is_long || self.memory.is_short() || self.is_stopping() {
            return None;
        }
        // While this is locked, no topic and no subscription begins.
        let topics = self.topics.read();
        let mut deliver = |rules: Rules<'_>| {
            let mut covering = topics.subscriptions.find(name);
            covering.retain(|subscription| audience.includes(subscription));
            self.deliver(conn, messages, receivers, &rules, covering, deferred)
        };
        if let Some(topic) = topics.by_name.get(name) {
            let mut state = topic.lock();
            if !topic.is_live() || !state.topic.allows_direct() {
                return None;
            }
            let publish = &state.publish;
            let subscribe = &state.subscribe;
            let groups = &state.groups;
            let max_message = state.max_message;
            deliver(Rules { counted_in: &topic.name, publish, subscribe, groups, max_message })?;
            for (message, count) in messages.iter().zip(receivers) {
                state.topic.on_direct(message.payload.len(), *count);
            }
            return Some(());
        }
        let config = self.current_config();
        let (pattern, entry) = config.entry_of_text(name).filter(|(it, _)| it.is_pattern())?;
        if entry.routing != Routing::Fanout || config.retention.contains_key(pattern) {
            return None;
        }
        let publish = &entry.publish;
        let subscribe = &entry.subscribe;
        let groups = &config.groups(name);
        let max_message = entry.max_message_size;
        deliver(Rules { counted_in: pattern, publish, subscribe, groups, max_message })?;
        self.counters.count_for_pattern(pattern, |sum| {
            for (message, count) in messages.iter().zip(receivers) {
                sum.next += 1;
                sum.count_direct(message.payload.len(), *count);
            }
        });
        Some(())
    }

    /// Returns the groups that cover a topic and are not in the audience.
    pub(crate) fn groups_outside(&self, topic: &str, audience: Audience<'_>) -> Vec<ConnId> {
        let topics = self.topics.read();
        let covering = topics.subscriptions.find(topic).into_iter();
        covering.filter(|it| !audience.includes(it)).map(|it| it.id).collect()
    }

    /// Gives messages to all subscriptions that cover them and want them, or returns `None`.
    fn deliver(
        &self,
        conn: &ClientConn,
        messages: &[DirectMessage<'_>],
        receivers: &mut [u32],
        rules: &Rules<'_>,
        covering: Vec<&Arc<PatternSubscription>>,
        deferred: &mut Deferred,
    ) -> Option<()> {
        let fits =
            messages.iter().all(|it| it.headers.len() + it.payload.len() <= rules.max_message);
        if !fits || !rules.publish.admits(conn.identities()) {
            return None;
        }
        let covering = covering.into_iter().map(|subscription| &**subscription);
        let mut admitted: Vec<_> = covering.filter(|it| it.is_admitted(rules.access(it))).collect();
        let _members = self.patterns.hold();
        if admitted.iter().any(|subscription| subscription.members().has_window()) {
            return None;
        }
        for same in by_group(&mut admitted) {
            let count = push_to_one_of(same, conn, messages, rules, deferred);
            receivers.iter_mut().take(count).for_each(|receivers| *receivers += 1);
        }
        if let unwanted @ 1.. = receivers.iter().filter(|count| **count == 0).count() {
            self.counters.without_subscribers.add(unwanted as u64);
        }
        Some(())
    }
}

/// Gives each message to one sink of a subscription, or of groups of one name, until none wants more.
/// Returns how many were taken.
fn push_to_one_of(
    same: &[&PatternSubscription],
    publisher: &ClientConn,
    messages: &[DirectMessage<'_>],
    rules: &Rules<'_>,
    deferred: &mut Deferred,
) -> usize {
    let is_group = same.iter().any(|subscription| subscription.group.is_some());
    let mut rest = messages;
    while !rest.is_empty() {
        let mut push = |member, sink: &dyn Sink| {
            let wanted = if is_group || rest.len() == 1 { 1 } else { sink.wanted(publisher.id) };
            let front;
            (front, rest) = rest.split_at(wanted.clamp(1, rest.len() as u64) as usize);
            deferred.on_pushed(member, sink.push_direct(rules.counted_in, front));
        };
        if !in_random_turn(same)
            .any(|it| it.with_sink(publisher.id, rules.access(it), &mut push).is_some())
        {
            break;
        }
    }
    messages.len() - rest.len()
}

/// The length of the longest message that is copied for each subscriber, in bytes.
const MAX_DIRECT_LEN: usize = 2 << 10;
