//! How a broker shares messages with a remote one, whatever the protocol between them.
//!
//! Topics know nothing of it. A read loop asks for a [`Crossing`] before it publishes, and forwards what
//! the topic has accepted. Messages from the other side are published by a conn that forwards nothing,
//! so none goes back.

use std::sync::Arc;

use bytes::Bytes;

use super::{
    bridge::{Bridge, Outgoing, Receivers},
    deferred::Deferred,
    identity::Identity,
    inner::BrokerInner,
    sink::Forwarded,
};
use crate::{
    Access, ConnId, Routing, TopicName,
    topic::Output,
    wire::{BrokerFrame, GapReason, SubscriptionName},
};

/// The remote subscribers that get the next messages of a topic.
pub(crate) struct Crossing<'a> {
    bridge: &'a dyn Bridge,
    topic: &'a str,
    groups: Vec<Arc<str>>,
}

impl Crossing<'_> {
    pub(crate) fn forward(&self, messages: Outgoing<'_>) -> Forwarded {
        self.bridge.forward(self.topic, &self.groups, messages)
    }
}

impl BrokerInner {
    /// Returns the remote subscribers for a message that is about to be published. A group that has a member
    /// here is served here. The caller holds no lock.
    #[inline]
    pub(crate) fn crossing<'a>(&'a self, topic: &'a str) -> Option<Crossing<'a>> {
        self.crossing_by_rules_of(topic, topic)
    }

    /// Does the same, and asks the configuration of the topic `ruling` whether the message may leave.
    #[inline]
    pub(crate) fn crossing_by_rules_of<'a>(
        &'a self,
        topic: &'a str,
        ruling: &str,
    ) -> Option<Crossing<'a>> {
        let bridge = &**self.bridge.get()?;
        let Receivers { has_plain, mut groups } = bridge.receivers(topic)?;
        let topics = (!groups.is_empty()).then(|| self.topics.read());
        let config = self.current_config();
        let (_, entry) = config.entry_of_text(ruling)?;
        if entry.routing != Routing::Fanout || !bridge.identity().is_in(&entry.subscribe) {
            return None;
        }
        let admitted = config.groups(topic);
        for local in topics.iter().flat_map(|topics| topics.subscriptions.find(topic)) {
            if let Some(group) = &local.group
                && local
                    .members()
                    .admitted(local.access(&admitted, &entry.subscribe))
                    .next()
                    .is_some()
            {
                groups.retain(|remote| **remote != **group);
            }
        }
        (has_plain || !groups.is_empty()).then_some(Crossing { bridge, topic, groups })
    }

    /// Returns all names for which [`interest`](Self::interest) may be more than 0.
    pub(crate) fn subscribed_names(&self) -> Vec<Arc<str>> {
        let mut names: Vec<_> = self.patterns.all().iter().map(|it| it.name.clone()).collect();
        names.extend(self.topics.all().iter().map(|topic| topic.name.shared_text()));
        let config = self.current_config();
        let keeping = config.get().topics.iter().filter(|(_, entry)| entry.retention.messages > 0);
        names.extend(keeping.map(|(name, _)| name.shared_text()));
        names
    }

    /// Returns the members of a group, or else 1 if the name has subscribers or keeps messages. Returns 0 if
    /// none of its topics takes messages from a publisher with this identity.
    pub(crate) fn interest(&self, name: &SubscriptionName<'_>, from: &Identity) -> usize {
        if !self.is_open_to(&name.pattern, from) {
            return 0;
        }
        if name.group.is_some() {
            return self.patterns.group(name).map_or(0, |group| group.members().weight());
        }
        let kept = self
            .current_config()
            .get()
            .topics
            .get(&name.pattern)
            .map_or(0, |entry| entry.retention.messages);
        let topics = self.topics.read();
        let topic = topics.by_name.get(name.text);
        let is_wanted = kept > 0
            || topics.subscriptions.find(name.text).iter().any(|it| *it.name == *name.text)
            || topic.is_some_and(|topic| topic.lock().topic.subscribed_conns() > 0);
        is_wanted.into()
    }

    /// Returns whether any fanout topic of a pattern takes messages from a publisher with this identity.
    pub(crate) fn is_open_to(&self, pattern: &TopicName, from: &Identity) -> bool {
        let config = self.current_config();
        let entries = config.entries(pattern);
        entries
            .iter()
            .any(|(entry, _)| entry.routing == Routing::Fanout && from.is_in(&entry.publish))
    }

    /// Sends a gap of unknown size to the subscriptions of our own clients that `is_affected` selects.
    pub(crate) fn report_gap(self: &Arc<Self>, is_affected: impl Fn(&TopicName) -> bool) {
        let mut deferred = Deferred::new(self);
        for subscription in self.patterns.all().iter().filter(|it| is_affected(&it.pattern)) {
            let member = subscription.members().first_with_window(&Access::Anybody);
            if let Some(conn) = member.and_then(|id| self.conns.get(id)) {
                let frame = [subscription.head(), unknown_gap(&subscription.pattern)].concat();
                deferred.send(&conn, frame.into());
            }
        }
        for conn in self.conns.all() {
            for topic in conn.known_topics() {
                if conn.is_subscribed(&topic) && is_affected(&topic.name) {
                    deferred.send(&conn, unknown_gap(&topic.name));
                }
            }
        }
    }
}

/// Counts the remote broker as one more subscriber in the receipt among the outputs of a topic.
pub(super) fn add_to_receipt(outputs: &mut [Output], publisher: ConnId, wanted: u64) {
    for output in outputs.iter_mut().rev() {
        if let Output::Send(conn, frame) = output
            && *conn == publisher
            && let Ok(BrokerFrame::Receipt { receipt, first, count, subscribers }) =
                BrokerFrame::decode(&frame.clone())
            && receipt == wanted
        {
            let subscribers = subscribers.saturating_add(1);
            *frame = BrokerFrame::Receipt { receipt, first, count, subscribers }.encode();
            return;
        }
    }
}

fn unknown_gap(topic: &TopicName) -> Bytes {
    BrokerFrame::Gap { topic: topic.as_str(), from: 0, to: 0, reason: GapReason::Restarted }
        .encode()
}
