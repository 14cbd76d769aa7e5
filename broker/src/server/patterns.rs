//! How clients subscribe to patterns and join groups, and which member gets the messages.

use std::sync::Arc;

use super::{
    conn::ClientConn, created_topics::SUBSCRIBER_LEN, deferred::Deferred, inner::BrokerInner,
    limit_log::Limit, members::Intake, pattern_subscription::PatternSubscription,
    shared_topic::SharedTopic, sink::Sink,
};
use crate::{
    ConnId, Routing, TopicName,
    memory::MemoryPermit,
    wire::{
        BrokerFrame, Deliver, EndReason, LENGTH_PREFIX_LEN, RefusedWhy, Subscribe, Subscribed,
        SubscriptionName,
    },
};

impl BrokerInner {
    /// Subscribes a conn to a pattern, or adds it to a group. `max_frame` is the length of the
    /// longest frame that its transport can carry. Returns how many topics are covered.
    pub(crate) fn subscribe_pattern(
        &self,
        conn: &Arc<ClientConn>,
        subscribe: &Subscribe<'_>,
        max_frame: usize,
        deferred: &mut Deferred,
    ) -> Result<usize, RefusedWhy> {
        let name = SubscriptionName::parse(subscribe.topic).ok_or(RefusedWhy::BadName)?;
        if self.is_stopping() {
            return Err(RefusedWhy::Stopping);
        }
        if conn.pattern(name.text).is_some() {
            return Err(RefusedWhy::AlreadySubscribed);
        }
        self.check_subscriptions(conn, conn.subscriptions())?;
        let max_message = self.check_pattern(&name.pattern, name.group, conn)?;
        let head_len = 2 + name.text.len() + Deliver::head_len("") + usize::from(u8::MAX);
        if max_frame < head_len + LENGTH_PREFIX_LEN + max_message {
            return Err(RefusedWhy::TooLarge);
        }
        let subscription = self.open_pattern(conn, &name)?;
        let subscribed = Subscribed {
            topic: name.text,
            epoch: self.epoch,
            next: 1,
            routing: Routing::Fanout,
            max_message: u32::try_from(max_message).unwrap_or(u32::MAX),
        };
        deferred.send(conn, BrokerFrame::Subscribed(subscribed).encode());
        self.join_pattern(conn, &name, subscription, &Intake::Window(subscribe.window), deferred)
    }

    /// Subscribes a conn to any name with a sink. Returns how many topics are covered.
    pub(crate) fn subscribe_sink(
        &self,
        conn: &Arc<ClientConn>,
        name: &SubscriptionName<'_>,
        sink: Arc<dyn Sink>,
        deferred: &mut Deferred,
    ) -> Result<usize, RefusedWhy> {
        self.check_pattern(&name.pattern, name.group, conn)?;
        self.join_pattern(conn, name, self.open_pattern(conn, name)?, &Intake::Sink(sink), deferred)
    }

    /// Returns the group of this name, or a new subscription that has no topics yet.
    fn open_pattern(
        &self,
        conn: &ClientConn,
        name: &SubscriptionName<'_>,
    ) -> Result<Arc<PatternSubscription>, RefusedWhy> {
        if let Some(group) = self.patterns.group(name) {
            return Ok(group);
        }
        let count = self.count_covered(&name.pattern);
        let levels = if name.pattern.is_pattern() { name.pattern.levels().count() } else { 0 };
        let copies = if levels == 0 && name.group.is_none() { 1 } else { 4 };
        let len = SUBSCRIPTION_LEN
            + SUBSCRIBER_LEN * count
            + LEVEL_LEN * levels
            + copies * name.text.len();
        Ok(self.patterns.insert(name, self.subscription_permit(conn, conn.subscriptions(), len)?))
    }

    /// Checks that a conn that has `count` subscriptions may have another one.
    pub(crate) fn check_subscriptions(
        &self,
        conn: &ClientConn,
        count: usize,
    ) -> Result<(), RefusedWhy> {
        self.limit_log.check_subscriptions(conn, count, self.limits().max_subscriptions)
    }

    /// Acquires the memory for another subscription of a conn that has `count`. The last eighth is for
    /// conns that have few, so that others cannot keep new clients from subscribing.
    pub(crate) fn subscription_permit(
        &self,
        conn: &ClientConn,
        count: usize,
        len: usize,
    ) -> Result<MemoryPermit, RefusedWhy> {
        let memory = &self.subscription_memory;
        let has_room = count < FEW_SUBSCRIPTIONS || memory.used() + len <= memory.limit() / 8 * 7;
        has_room.then(|| memory.try_acquire(len)).flatten().ok_or_else(|| {
            self.limit_log.log(Limit::SubscriptionMemory, self.limits().memory, || conn.label());
            RefusedWhy::Memory
        })
    }

    /// Makes a conn a member of a subscription, and adds that to the topics that it covers. Returns
    /// how many these are.
    fn join_pattern(
        &self,
        conn: &Arc<ClientConn>,
        name: &SubscriptionName<'_>,
        mut subscription: Arc<PatternSubscription>,
        intake: &Intake<Arc<dyn Sink>>,
        deferred: &mut Deferred,
    ) -> Result<usize, RefusedWhy> {
        let woken = loop {
            conn.add_pattern(&subscription);
            match self.patterns.join(
                &subscription,
                conn.id,
                conn.identity().clone(),
                intake.clone(),
            ) {
                Some(woken) => break woken,
                // The last member of the group has just left.
                None => {
                    conn.remove_pattern(name.text);
                    subscription = self.open_pattern(conn, name)?;
                }
            }
        };
        woken.iter().for_each(|topic| deferred.assign(&subscription, topic));
        let mut topics = Vec::new();
        // Further members wait here, so that no message after their subscription is missed.
        subscription.added.call_once(|| {
            topics = self.topics.subscribe(&subscription);
            topics.iter().for_each(|topic| update_access(&subscription, topic, deferred));
        });
        if topics.is_empty() && subscription.group.is_some() && self.has_restrictions(&subscription)
        {
            // This member may be the first one that some topic admits.
            topics = self.topics.covered_by(&name.pattern);
            topics.iter().for_each(|topic| update_access(&subscription, topic, deferred));
        }
        // A reload in the meantime has not seen the new member, or has removed it too early.
        if conn.pattern(name.text).is_none() {
            self.leave(&subscription, conn.id, deferred);
        } else if self.check_pattern(&name.pattern, name.group, conn) == Err(RefusedWhy::NotAllowed)
        {
            self.unsubscribe_pattern(conn, name.text, EndReason::NotAllowed, deferred)?;
        }
        self.on_interest(Some(name.text));
        Ok(topics.len())
    }

    /// Checks whether a conn may subscribe to any topic of a pattern. Returns the length of the longest
    /// message of all of them.
    fn check_pattern(
        &self,
        pattern: &TopicName,
        group: Option<&str>,
        conn: &ClientConn,
    ) -> Result<usize, RefusedWhy> {
        let config = self.current_config();
        let mut entries = config.entries(pattern);
        entries.retain(|(entry, _)| entry.routing == Routing::Fanout);
        let longest = entries.iter().map(|(entry, _)| entry.max_message_size).max();
        let longest = longest.ok_or(RefusedWhy::UnknownTopic)?;
        let is_admitted = entries
            .iter()
            .any(|(entry, groups)| conn.identity().is_in(groups.access(group, &entry.subscribe)));
        if is_admitted { Ok(longest) } else { Err(RefusedWhy::NotAllowed) }
    }

    /// Returns whether any topic may refuse a member of a subscription.
    fn has_restrictions(&self, subscription: &PatternSubscription) -> bool {
        let config = self.current_config();
        config.get().topics.values().any(|entry| !subscription.are_all_admitted(&entry.subscribe))
    }

    pub(crate) fn unsubscribe_pattern(
        &self,
        conn: &Arc<ClientConn>,
        name: &str,
        reason: EndReason,
        deferred: &mut Deferred,
    ) -> Result<(), RefusedWhy> {
        let subscription = conn.remove_pattern(name).ok_or(RefusedWhy::NotSubscribed)?;
        self.leave(&subscription, conn.id, deferred);
        deferred.send(conn, BrokerFrame::Ended { topic: name, reason }.encode());
        Ok(())
    }

    /// Removes a member of a subscription. The others get what waits.
    pub(crate) fn leave(
        &self,
        subscription: &Arc<PatternSubscription>,
        conn: ConnId,
        deferred: &mut Deferred,
    ) {
        let Some(unacked) = self.patterns.leave(subscription, conn) else {
            for topic in self.topics.unsubscribe(subscription) {
                deferred.with(&topic, |state, now, out| {
                    state.topic.remove_conn(now, subscription.id, out);
                    state.exclusions.remove(subscription.id);
                });
            }
            return self.on_interest(Some(&subscription.name));
        };
        self.on_interest(Some(&subscription.name));
        for (topic, messages) in unacked {
            deferred.with(&topic, |state, _, _| state.topic.forget_sent(subscription.id, messages));
        }
        // Topics whose messages the member was about to get are assigned to another one.
        let topics = self.topics.covered_by(&subscription.pattern);
        let has_restrictions = self.has_restrictions(subscription);
        for topic in topics {
            if has_restrictions {
                update_access(subscription, &topic, deferred);
            }
            let is_ready =
                deferred.with(&topic, |state, _, _| state.topic.is_ready(subscription.id));
            if is_ready == Some(true) {
                deferred.assign(subscription, &topic);
            }
        }
    }

    /// Handles the ack of a member for the first `through` bytes that it got.
    pub(crate) fn ack_pattern(
        &self,
        conn: &ClientConn,
        name: &str,
        through: u64,
        deferred: &mut Deferred,
    ) -> Result<(), RefusedWhy> {
        let subscription = conn.pattern(name).ok_or(RefusedWhy::NotSubscribed)?;
        let acked = subscription.members().ack(conn.id, through);
        // A wrong number has no effect.
        let Some(acked) = acked else { return Ok(()) };
        for (topic, messages) in acked.topics {
            let id = subscription.id;
            deferred.with(&topic, |state, now, out| state.topic.seen(now, id, messages, out));
        }
        acked.woken.iter().for_each(|topic| deferred.assign(&subscription, topic));
        Ok(())
    }

    /// Ends the subscriptions to patterns whose members have lost access to all of their topics.
    pub(crate) fn end_disallowed_patterns(&self, deferred: &mut Deferred) {
        for subscription in self.patterns.all() {
            let conns: Vec<_> = subscription.members().conns().collect();
            for conn in conns.into_iter().filter_map(|id| self.conns.get(id)) {
                let group = subscription.group.as_deref();
                let reason = match self.check_pattern(&subscription.pattern, group, &conn) {
                    Err(RefusedWhy::NotAllowed) => EndReason::NotAllowed,
                    Err(_) => EndReason::Removed,
                    Ok(_) => continue,
                };
                // It may have left in the meantime.
                let _ = self.unsubscribe_pattern(&conn, &subscription.name, reason, deferred);
            }
        }
    }

    /// Tells all members that the broker stops.
    pub(crate) fn end_patterns(&self, deferred: &mut Deferred) {
        for subscription in self.patterns.all() {
            let conns: Vec<_> = subscription.members().conns().collect();
            for conn in conns.into_iter().filter_map(|id| self.conns.get(id)) {
                let topic = &*subscription.name;
                let reason = EndReason::Stopping;
                deferred.send(&conn, BrokerFrame::Ended { topic, reason }.encode());
            }
        }
    }
}

/// Makes a subscription a subscriber of a topic if that admits any of its members, and else removes it.
pub(super) fn update_access(
    subscription: &PatternSubscription,
    topic: &Arc<SharedTopic>,
    deferred: &mut Deferred,
) {
    deferred.with(topic, |state, now, out| {
        let is_admitted =
            subscription.members().admitted(subscription.access_to(state)).next().is_some();
        if is_admitted {
            state.topic.add_subscription(now, subscription.id);
        } else {
            state.topic.remove_conn(now, subscription.id, out);
        }
    });
}

/// So many subscriptions of a conn may use the last of the memory.
const FEW_SUBSCRIPTIONS: usize = 8;
/// What a subscription costs without its name and its topics, in bytes.
const SUBSCRIPTION_LEN: usize = 576;
/// What a level of a pattern costs in the index, in bytes.
const LEVEL_LEN: usize = 256;
