//! Gives a short message directly to sinks, if no other subscriber needs it.
//!
//! To copy such a message costs less than to make a block of it, and far less than to begin a topic.
//! Requests and their replies are such messages, and each reply has a new name.

use std::sync::Arc;

use super::{
    BrokerInner,
    conn::ClientConn,
    deferred::Deferred,
    pattern_subscription::{PatternSubscription, by_group, in_random_turn},
    sink::{DirectMessage, Sink},
};
use crate::{Access, Routing, TopicName};

/// What a topic, or the entry of the configuration that it would have, allows.
struct Rules<'a> {
    counted_in: &'a TopicName,
    publish: &'a Access,
    subscribe: &'a Access,
    max_message: usize,
}

impl BrokerInner {
    /// Publishes a message without a block, and begins no topic for it. Returns how many subscribers
    /// have got it. `None` if it has to be published to its topic, which also decides on all refusals.
    pub(crate) fn publish_direct(
        &self,
        conn: &ClientConn,
        message: &DirectMessage<'_>,
        deferred: &mut Deferred,
    ) -> Option<u32> {
        let DirectMessage { topic: name, reply_to, headers, payload } = message;
        let len = name.len() + reply_to.len() + headers.len() + payload.len();
        if MAX_DIRECT_LEN < len || self.memory.is_short() || self.is_stopping() {
            return None;
        }
        // While this is locked, no topic and no subscription begins.
        let topics = self.topics.read();
        let mut deliver = |rules| {
            let covering = topics.subscriptions.find(name);
            self.deliver(conn, message, &rules, covering, deferred)
        };
        if let Some(topic) = topics.by_name.get(*name) {
            let mut state = topic.lock();
            if !topic.is_live() || !state.topic.allows_direct() {
                return None;
            }
            let (publish, subscribe, max_message) =
                (&state.publish, &state.subscribe, state.max_message);
            let count =
                deliver(Rules { counted_in: &topic.name, publish, subscribe, max_message })?;
            state.topic.on_direct(payload.len(), count);
            return Some(count);
        }
        let config = self.current_config();
        let (pattern, entry) = config.entry_of_text(name).filter(|(it, _)| it.is_pattern())?;
        if entry.routing != Routing::Fanout || config.retention.contains_key(pattern) {
            return None;
        }
        let (publish, subscribe, max_message) =
            (&entry.publish, &entry.subscribe, entry.max_message_size);
        let count = deliver(Rules { counted_in: pattern, publish, subscribe, max_message })?;
        self.counters.count_for_pattern(pattern, |sum| {
            sum.next += 1;
            sum.count_direct(payload.len(), count);
        });
        Some(count)
    }

    /// Gives a message to all subscriptions that cover it and want it, or returns `None`.
    fn deliver(
        &self,
        conn: &ClientConn,
        message: &DirectMessage<'_>,
        rules: &Rules<'_>,
        covering: Vec<&Arc<PatternSubscription>>,
        deferred: &mut Deferred,
    ) -> Option<u32> {
        let fits = message.headers.len() + message.payload.len() <= rules.max_message;
        if !fits || !rules.publish.admits(conn.identities()) {
            return None;
        }
        let covering = covering.into_iter().map(|subscription| &**subscription);
        let mut admitted: Vec<_> =
            covering.filter(|it| self.admits_members(rules.subscribe, it)).collect();
        let _members = self.patterns.hold();
        if admitted.iter().any(|subscription| subscription.members().has_window()) {
            return None;
        }
        let mut push = |member, sink: &dyn Sink| {
            deferred.on_pushed(member, sink.push_direct(rules.counted_in, message));
        };
        let served = by_group(&mut admitted).filter(|same| {
            in_random_turn(same)
                .any(|subscription| subscription.with_sink(conn.id, &mut push).is_some())
        });
        Some(served.count() as u32)
    }
}

/// The length of the longest message that is copied for each subscriber, in bytes.
const MAX_DIRECT_LEN: usize = 2 << 10;
