//! The subscriptions of a client, by the names in frames.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
};

use bytes::Bytes;

use super::{error::Ended, inbox::Inbox};
use crate::wire::{EndReason, RefusedWhy};

/// The subscriptions of a client. A broker has at most one for each topic and conn.
#[derive(Debug, Default)]
pub(super) struct Subscriptions {
    topics: BTreeMap<Box<str>, TopicInboxes>,
    /// The conn over which they were requested, or 0.
    conn: u64,
}

#[derive(Debug, Default)]
struct TopicInboxes {
    inbox: Option<Arc<Inbox>>,
    /// Subscriptions that the broker was asked to end, and that it has not ended yet. Until then,
    /// its frames about the topic belong to the first of them.
    unsubscribing: VecDeque<Arc<Inbox>>,
}

impl Subscriptions {
    /// Adds a subscription. Returns `None` if there is one to the topic, else the frame to send if
    /// there is a conn.
    pub(super) fn add(&mut self, inbox: &Arc<Inbox>) -> Option<Option<Bytes>> {
        let inboxes = self.topics.entry(inbox.name.clone()).or_default();
        if inboxes.inbox.is_some() {
            return None;
        }
        inboxes.inbox = Some(Arc::clone(inbox));
        Some((self.conn != 0).then(|| inbox.subscribe_frame(self.conn)).flatten())
    }

    /// Removes a subscription. Returns whether the broker has to be told.
    pub(super) fn remove(&mut self, inbox: &Arc<Inbox>) -> bool {
        let Some(inboxes) = self.topics.get_mut(&inbox.name) else { return false };
        if !inboxes.inbox.as_ref().is_some_and(|current| Arc::ptr_eq(current, inbox)) {
            return false;
        }
        inboxes.inbox = None;
        let is_subscribed = self.conn != 0 && inbox.is_requested_on(self.conn);
        if is_subscribed {
            inboxes.unsubscribing.push_back(Arc::clone(inbox))
        } else {
            self.remove_if_empty(&inbox.name)
        }
        is_subscribed
    }

    fn remove_if_empty(&mut self, topic: &str) {
        let is_empty =
            |inboxes: &TopicInboxes| inboxes.inbox.is_none() && inboxes.unsubscribing.is_empty();
        if self.topics.get(topic).is_some_and(is_empty) {
            self.topics.remove(topic);
        }
    }

    /// Returns the inbox that the broker's frames about a topic belong to.
    pub(super) fn inbox(&self, topic: &str) -> Option<&Arc<Inbox>> {
        let inboxes = self.topics.get(topic)?;
        inboxes.inbox.as_ref().filter(|_| inboxes.unsubscribing.is_empty())
    }

    /// Handles an Ended.
    pub(super) fn ended(&mut self, topic: &str, reason: EndReason) {
        if let Some(inbox) = self.inbox(topic) {
            if !survives_reconnect(reason) {
                inbox.end(reason.into());
            }
        } else if reason == EndReason::Unsubscribed {
            self.on_unsubscribed(topic);
        }
    }

    /// Handles a refusal to subscribe or unsubscribe.
    pub(super) fn refused(&mut self, topic: &str, why: RefusedWhy) {
        if let Some(inbox) = self.inbox(topic) {
            // The broker may come back.
            if why != RefusedWhy::Stopping || inbox.is_new() {
                inbox.end(why.into());
            }
        } else if is_already_ended(why) {
            self.on_unsubscribed(topic);
        }
    }

    fn on_unsubscribed(&mut self, topic: &str) {
        let Some(inboxes) = self.topics.get_mut(topic) else { return };
        if let Some(inbox) = inboxes.unsubscribing.pop_front() {
            inbox.end(EndReason::Unsubscribed.into());
        }
        self.remove_if_empty(topic);
    }

    /// Handles a new conn. Returns the frames that subscribe to all topics.
    pub(super) fn opened(&mut self, conn: u64) -> VecDeque<Bytes> {
        self.conn = conn;
        self.inboxes().filter_map(|inbox| inbox.subscribe_frame(conn)).collect()
    }

    pub(super) fn inboxes(&self) -> impl Iterator<Item = &Arc<Inbox>> {
        self.topics.values().filter_map(|inboxes| inboxes.inbox.as_ref())
    }

    /// Handles the loss of the conn.
    pub(super) fn lost(&mut self) {
        self.conn = 0;
        for inboxes in self.topics.values_mut() {
            inboxes
                .unsubscribing
                .drain(..)
                .for_each(|inbox| inbox.end(EndReason::Unsubscribed.into()));
            inboxes.inbox.iter().for_each(|inbox| inbox.lost());
        }
        self.topics.retain(|_, inboxes| inboxes.inbox.is_some());
    }

    /// Ends all subscriptions of a closed client.
    pub(super) fn end(&mut self) {
        self.lost();
        let topics = std::mem::take(&mut self.topics);
        topics.into_values().filter_map(|it| it.inbox).for_each(|inbox| inbox.end(Ended::Closed));
    }
}

/// Returns whether an Unsubscribe was refused because the subscription had ended already. The topic
/// may have been removed or stopped before the broker read the frame.
fn is_already_ended(why: RefusedWhy) -> bool {
    matches!(why, RefusedWhy::NotSubscribed | RefusedWhy::UnknownTopic | RefusedWhy::Stopping)
}

/// Returns whether a subscription continues with the next conn.
fn survives_reconnect(reason: EndReason) -> bool {
    reason == EndReason::Stopping
}
