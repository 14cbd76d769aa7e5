//! The subscriptions of a NATS client by sid, and how they begin and end in the broker.

use std::{collections::HashMap, sync::Arc};

use super::{
    outbox::Outbox,
    subscription::{Ack, Subscription},
};
use crate::{
    Routing, TopicName,
    server::{BrokerInner, ByName, ClientConn, Deferred, TopicLookup, is_sparse},
    topic::Flow,
    wire::{RefusedWhy, SubscriptionName},
};

/// The subscriptions of a NATS client. Their lock is taken before any of the broker.
pub(super) struct Subscriptions {
    inner: Arc<BrokerInner>,
    conn: Arc<ClientConn>,
    outbox: Arc<Outbox<Ack>>,
    by_sid: HashMap<Arc<[u8]>, Arc<Subscription>>,
    by_name: ByName<Subscription>,
}

/// What a client asks for with `SUB`.
pub(super) struct Request<'a> {
    pub(super) subject: &'a [u8],
    pub(super) group: Option<&'a [u8]>,
    pub(super) sid: &'a [u8],
    /// Whether the conn wants its own messages.
    pub(super) echo: bool,
}

impl Subscriptions {
    pub(super) fn new(
        inner: &Arc<BrokerInner>,
        conn: &Arc<ClientConn>,
        outbox: &Arc<Outbox<Ack>>,
    ) -> Self {
        let inner = inner.clone();
        let conn = conn.clone();
        let outbox = outbox.clone();
        Self { inner, conn, outbox, by_sid: HashMap::new(), by_name: ByName::default() }
    }

    /// Returns the number of sids.
    pub(super) fn len(&self) -> usize {
        self.by_sid.len()
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Arc<Subscription>> {
        self.by_name.values()
    }

    /// Adds a sid, unless it is there. Returns how many topics were subscribed to.
    pub(super) fn subscribe(
        &mut self,
        request: &Request<'_>,
        deferred: &mut Deferred,
    ) -> Result<usize, RefusedWhy> {
        if let Some(subscription) = self.by_sid.get(request.sid) {
            self.remove_expired(&subscription.clone(), deferred);
        }
        if self.by_sid.contains_key(request.sid) {
            return Ok(0);
        }
        self.inner.check_subscriptions(&self.conn, self.by_sid.len())?;
        let pattern = subject(request.subject).ok_or(RefusedWhy::BadName)?;
        let routing = self.routing(&pattern);
        let group =
            request.group.filter(|_| routing == Routing::Fanout).map(String::from_utf8_lossy);
        let text =
            group.as_ref().map_or_else(|| pattern.to_string(), |it| format!("{pattern} {it}"));
        let name = SubscriptionName { text: &text, pattern, group: group.as_deref() };
        let len = SID_LEN + request.sid.len() + text.len();
        let permit = self.inner.subscription_permit(&self.conn, self.by_sid.len(), len)?;
        let sid = Arc::<[u8]>::from(request.sid);
        let known = self.by_name.get(&text).cloned();
        let subscription = known
            .clone()
            .unwrap_or_else(|| Subscription::new(&name, routing, request.echo, &self.outbox));
        subscription.add(sid.clone(), permit);
        let topics = match known {
            Some(_) => {
                self.on_weight(&subscription);
                0
            }
            None => self.begin(&name, &subscription, deferred)?,
        };
        self.by_name.insert(subscription.clone());
        self.by_sid.insert(sid, subscription);
        Ok(topics)
    }

    /// Removes a sid once it has got `max` messages in all, which may be at once. Returns how many
    /// sids were compared.
    pub(super) fn unsubscribe(&mut self, sid: &[u8], max: u64, deferred: &mut Deferred) -> usize {
        let Some((sid, subscription)) = self.by_sid.get_key_value(sid) else { return 0 };
        let subscription = subscription.clone();
        let shared = self.conn.pattern(&subscription.name);
        // No publisher is between asking what the sid wants and pushing it.
        let members = shared.as_ref().map(|shared| shared.members());
        let compared = subscription.limit(sid, max);
        drop(members);
        self.remove_expired(&subscription, deferred);
        compared
    }

    /// Removes the sids of a subscription that have expired, and the subscription with the last one.
    pub(super) fn remove_expired(&mut self, subscription: &Subscription, deferred: &mut Deferred) {
        let (expired, are_others_left) = subscription.take_expired();
        self.remove_sids(&expired);
        if !expired.is_empty() {
            self.on_weight(subscription);
        }
        if !are_others_left && !subscription.has_ended() {
            self.remove(subscription, deferred);
        }
    }

    /// Removes and returns the subscriptions that a reload has ended.
    pub(super) fn remove_ended(&mut self, deferred: &mut Deferred) -> Vec<Arc<Subscription>> {
        let has_ended = |it: &&Arc<Subscription>| match it.routing {
            Routing::Fanout => self.conn.pattern(&it.name).is_none(),
            Routing::Queue => !self
                .conn
                .known_topic(&it.name)
                .is_some_and(|topic| self.conn.is_subscribed(&topic)),
        };
        let ended: Vec<_> = self.by_name.values().filter(has_ended).cloned().collect();
        ended.iter().for_each(|subscription| self.remove(subscription, deferred));
        ended
    }

    /// Returns the subscription to a queue.
    pub(super) fn of_queue(&self, name: &TopicName) -> Option<Arc<Subscription>> {
        self.by_name.get(name.as_str()).filter(|it| it.routing == Routing::Queue).cloned()
    }

    /// Returns a sid that gets the messages of a subject, and how many subscriptions were compared.
    pub(super) fn find_sid(&self, subject: &TopicName) -> (Option<Arc<[u8]>>, usize) {
        if let Some(sid) = self.by_name.get(subject.as_str()).and_then(|it| it.any_sid()) {
            return (Some(sid), 0);
        }
        // The broker's index spares a search of all subscriptions, of which there may be a million.
        let topics = self.inner.topics.read();
        let covering = topics.subscriptions.find(subject.as_str());
        let mut own = covering.iter().filter_map(|it| self.by_name.get(&it.name));
        (own.find_map(|it| it.any_sid()), covering.len())
    }

    /// Notes that a subscription has more or fewer sids, each of which counts in a group.
    fn on_weight(&self, subscription: &Subscription) {
        if subscription.group().is_some() {
            self.inner.on_interest(Some(&subscription.name));
        }
    }

    /// Returns whether a subject is the name of a queue.
    fn routing(&self, subject: &TopicName) -> Routing {
        let config = self.inner.current_config();
        let entry = config.entry(subject).filter(|_| !subject.is_pattern());
        entry.map_or(Routing::Fanout, |(_, entry)| entry.routing)
    }

    fn begin(
        &self,
        name: &SubscriptionName<'_>,
        subscription: &Arc<Subscription>,
        deferred: &mut Deferred,
    ) -> Result<usize, RefusedWhy> {
        let conn = &self.conn;
        if subscription.routing == Routing::Fanout {
            return self.inner.subscribe_sink(conn, name, subscription.clone(), deferred);
        }
        TopicLookup::new(&self.inner, conn).with(name.text, deferred, |topic, state, now, out| {
            if !conn.may_subscribe_to(state) {
                return Err(RefusedWhy::NotAllowed);
            }
            state.topic.subscribe(now, conn.id, QUEUE_WINDOW, Flow::Push, None, out)?;
            conn.set_subscribed(topic, true);
            Ok(1)
        })
    }

    fn remove(&mut self, subscription: &Subscription, deferred: &mut Deferred) {
        let conn = &self.conn;
        let name = &*subscription.name;
        if let Some(shared) = conn.remove_pattern(name) {
            self.inner.leave(&shared, conn.id, deferred);
        } else if let Some(topic) = conn.known_topic(name) {
            deferred.with(&topic, |state, now, out| state.topic.unsubscribe(now, conn.id, out));
            conn.set_subscribed(&topic, false);
        }
        self.remove_sids(&subscription.end());
        self.by_name.remove(name);
    }

    fn remove_sids(&mut self, sids: &[Arc<[u8]>]) {
        sids.iter().for_each(|sid| drop(self.by_sid.remove(sid)));
        if is_sparse(self.by_sid.len(), self.by_sid.capacity()) {
            self.by_sid.shrink_to_fit();
        }
    }
}

/// Parses the subject of a subscription. NATS allows no empty levels.
pub(super) fn subject(bytes: &[u8]) -> Option<TopicName> {
    let text = str::from_utf8(bytes).ok().filter(|text| !text.split('.').any(str::is_empty));
    TopicName::parse_long(text?)
}

/// What a sid costs in memory, in bytes.
const SID_LEN: usize = 384;
/// The bytes of a queue's messages that may wait for a consumer's write loop.
const QUEUE_WINDOW: u32 = 64 << 10;
