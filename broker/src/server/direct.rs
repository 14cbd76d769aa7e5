//! Gives short messages directly to sinks, if no other subscriber needs them.
//!
//! To copy such a message costs less than to make a block of it, and far less than to begin a topic.
//! Requests and their replies are such messages, and each reply has a new name. Messages that follow each
//! other are delivered together while they have the same rules and subscribers, even if their names differ.

use std::{mem, ptr, slice, sync::Arc};

use super::{
    conn::ClientConn,
    deferred::Deferred,
    group_access::GroupAccess,
    inner::BrokerInner,
    pattern_subscription::{PatternSubscription, by_group, in_random_turn},
    sink::{DirectMessage, Sink},
    topic_table::Topics,
};
use crate::{Access, ConnId, Routing, TopicName, wire::RefusedWhy};

/// The groups that are to get a message. All other subscribers get it in any case.
#[derive(Clone, Copy)]
pub(crate) enum Audience<'a> {
    All,
    /// Their names, with spaces between them. The others have got it at a remote broker.
    Groups(&'a [u8]),
}

impl Audience<'_> {
    fn includes(self, subscription: &PatternSubscription) -> bool {
        let (Self::Groups(names), Some(group)) = (self, &subscription.group) else { return true };
        names.split(|byte| *byte == b' ').any(|name| name == group.as_bytes())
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

/// Finds the subscriptions for one name after another, and notices when they change.
struct Lookup<'a> {
    topics: &'a Topics,
    audience: Audience<'a>,
    /// The last name, and the subscriptions of the audience that cover it.
    name: &'a str,
    covering: Vec<&'a Arc<PatternSubscription>>,
    earlier: Vec<&'a Arc<PatternSubscription>>,
}

impl<'a> Lookup<'a> {
    fn new(topics: &'a Topics, audience: Audience<'a>) -> Self {
        Self { topics, audience, name: "", covering: Vec::new(), earlier: Vec::new() }
    }

    /// Goes on to a name. Returns whether it has the same subscriptions as the last one.
    #[inline]
    fn advance(&mut self, name: &'a str) -> bool {
        if name == self.name {
            return true;
        }
        if !self.name.is_empty() {
            mem::swap(&mut self.covering, &mut self.earlier);
            self.covering.clear();
        }
        self.name = name;
        self.topics.subscriptions.find_into(name, &mut self.covering);
        self.covering.retain(|subscription| self.audience.includes(subscription));
        self.covering.len() == self.earlier.len()
            && self.covering.iter().zip(&self.earlier).all(|(one, other)| ptr::eq(*one, *other))
    }

    /// Returns those subscriptions for a name that have an admitted member.
    fn admitted(&mut self, name: &'a str, rules: &Rules<'_>) -> Vec<&'a PatternSubscription> {
        self.advance(name);
        let covering = self.covering.iter().map(|subscription| &***subscription);
        covering.filter(|it| it.is_admitted(rules.access(it))).collect()
    }
}

impl BrokerInner {
    /// Publishes the first messages without a block, begins no topic for them, and returns their number. Adds
    /// to `receivers` how many subscribers have got each. It stops at a message that has to be published to
    /// its topic, which also decides on all refusals. It also stops after a request that no subscriber has
    /// got, so that the status for its publisher comes before later messages.
    pub(crate) fn publish_direct(
        &self,
        conn: &ClientConn,
        messages: &[DirectMessage<'_>],
        audience: Audience<'_>,
        receivers: &mut [u32],
        deferred: &mut Deferred,
    ) -> usize {
        let is_short = |it: &&DirectMessage<'_>| {
            it.topic.len() + it.reply_to.len() + it.headers.len() + it.payload.len()
                <= MAX_DIRECT_LEN
        };
        let messages = &messages[..messages.iter().take_while(is_short).count()];
        if messages.is_empty() || self.memory.is_short() || self.is_stopping() {
            return 0;
        }
        // While this is locked, no topic and no subscription begins.
        let topics = self.topics.read();
        let mut lookup = Lookup::new(&topics, audience);
        let mut done = 0;
        while let Some(count) = self.publish_alike(
            conn,
            &messages[done..],
            &mut lookup,
            &mut receivers[done..],
            deferred,
        ) {
            let mut published = messages.iter().zip(&*receivers).skip(done).take(count);
            done += count;
            if published.any(|(message, receivers)| *receivers == 0 && !message.reply_to.is_empty())
            {
                break;
            }
        }
        done
    }

    /// Gives a message to the sinks that cover it, even if it is too long for its topic, or its name has
    /// wildcards. Returns their number.
    ///
    /// # Errors
    /// Why a subscriber has not got it. The frames of members with a window have no room for it.
    pub(crate) fn publish_to_sinks(
        &self,
        conn: &ClientConn,
        message: DirectMessage<'_>,
        audience: Audience<'_>,
        deferred: &mut Deferred,
    ) -> Result<usize, RefusedWhy> {
        if self.memory.is_short_after(message.payload.len()) {
            return Err(RefusedWhy::Memory);
        }
        let topics = self.topics.read();
        let topic = topics.by_name.get(message.topic);
        let mut is_missed = topic.is_some_and(|topic| topic.lock().topic.subscribed_conns() > 0);
        let config = self.current_config();
        let (name, entry) = config.entry_of_text(message.topic).ok_or(RefusedWhy::UnknownTopic)?;
        if entry.routing != Routing::Fanout || !conn.identity().is_in(&entry.publish) {
            return Err(RefusedWhy::NotAllowed);
        }
        let rules = Rules {
            counted_in: name,
            publish: &entry.publish,
            subscribe: &entry.subscribe,
            groups: &config.groups(message.topic),
            max_message: usize::MAX,
        };
        let mut admitted = Lookup::new(&topics, audience).admitted(message.topic, &rules);
        let _members = self.patterns.hold();
        let mut receivers = 0;
        for same in by_group(&mut admitted) {
            let count = push_to_one_of(same, conn, slice::from_ref(&message), &rules, deferred);
            receivers += count;
            is_missed |= count == 0 && same.iter().any(|it| it.members().has_window());
        }
        if is_missed { Err(RefusedWhy::TooLarge) } else { Ok(receivers) }
    }

    /// Returns the groups that cover a topic and are not in the audience.
    pub(crate) fn groups_outside(&self, topic: &str, audience: Audience<'_>) -> Vec<ConnId> {
        let topics = self.topics.read();
        let covering = topics.subscriptions.find(topic).into_iter();
        covering.filter(|it| !audience.includes(it)).map(|it| it.id).collect()
    }

    /// Publishes the first message, and the next ones that have the same rules and subscriptions. Returns
    /// their number, or `None` if it has done nothing.
    fn publish_alike<'a>(
        &self,
        conn: &ClientConn,
        messages: &[DirectMessage<'a>],
        lookup: &mut Lookup<'a>,
        receivers: &mut [u32],
        deferred: &mut Deferred,
    ) -> Option<usize> {
        let name = messages.first()?.topic;
        let topics = lookup.topics;
        if let Some(topic) = topics.by_name.get(name) {
            let mut state = topic.lock();
            if !topic.is_live() || !state.topic.allows_direct() {
                return None;
            }
            let rules = Rules {
                counted_in: &topic.name,
                publish: &state.publish,
                subscribe: &state.subscribe,
                groups: &state.groups,
                max_message: state.max_message,
            };
            let admitted = lookup.admitted(name, &rules);
            let count = messages.iter().take_while(|message| message.topic == name).count();
            let messages = &messages[..count];
            self.deliver(conn, messages, &mut receivers[..count], &rules, admitted, deferred)?;
            for (message, count) in messages.iter().zip(receivers) {
                state.topic.on_direct(message.payload.len(), *count);
            }
            return Some(count);
        }
        let config = self.current_config();
        let (pattern, entry) = config.entry_of_text(name).filter(|(it, _)| it.is_pattern())?;
        if entry.routing != Routing::Fanout || entry.retention.messages > 0 {
            return None;
        }
        let rules = Rules {
            counted_in: pattern,
            publish: &entry.publish,
            subscribe: &entry.subscribe,
            groups: &config.groups(name),
            max_message: entry.max_message_size,
        };
        let admitted = lookup.admitted(name, &rules);
        let is_alike = |next: &&DirectMessage<'a>| {
            next.topic == name
                || lookup.advance(next.topic)
                    && !topics.by_name.contains_key(next.topic)
                    && config.has_only_entry(next.topic, pattern)
        };
        let count = messages.iter().take_while(is_alike).count();
        let messages = &messages[..count];
        self.deliver(conn, messages, &mut receivers[..count], &rules, admitted, deferred)?;
        self.counters.count_for_pattern(pattern, |sum| {
            for (message, count) in messages.iter().zip(receivers) {
                sum.next += 1;
                sum.count_direct(message.payload.len(), *count);
            }
        });
        Some(count)
    }

    /// Gives messages to all admitted subscriptions that want them, or returns `None`.
    fn deliver(
        &self,
        conn: &ClientConn,
        messages: &[DirectMessage<'_>],
        receivers: &mut [u32],
        rules: &Rules<'_>,
        mut admitted: Vec<&PatternSubscription>,
        deferred: &mut Deferred,
    ) -> Option<()> {
        let fits =
            messages.iter().all(|it| it.headers.len() + it.payload.len() <= rules.max_message);
        if !fits || !conn.identity().is_in(rules.publish) {
            return None;
        }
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
