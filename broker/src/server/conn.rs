//! The state of a conn that other tasks can see.

use std::{
    collections::HashMap,
    hash::{DefaultHasher, Hash, Hasher},
    mem,
    sync::{
        Arc, LazyLock, OnceLock,
        atomic::{AtomicBool, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use rumormill_primitives::sync::Mutex;
use rumormill_transport_api::{Addr, PeerIdentity};
use tokio::time::Instant;

use super::{
    backlog::Backlog,
    by_name::ByName,
    identity::Identity,
    outbox::Outbox,
    pattern_subscription::PatternSubscription,
    shared_topic::{SharedTopic, TopicState},
};
use crate::{ConnId, TopicName, report::ConnStats};

/// The state of a conn that other tasks can see.
pub(crate) struct ClientConn {
    pub(crate) id: ConnId,
    remote: Addr,
    since: Instant,
    /// When the last frame came, in milliseconds since the conn was opened.
    received_at: AtomicU64,
    /// What the handshake has proven. Empty until then.
    identity: OnceLock<Identity>,
    /// Whether the protocol of the client has no acks.
    pub(crate) never_acks: AtomicBool,
    pub(crate) outbox: Outbox,
    pub(crate) backlog: Backlog,
    topics: Mutex<Topics>,
}

/// The topics of a conn.
#[derive(Default)]
struct Topics {
    known: HashMap<TopicName, KnownTopic>,
    subscriptions: usize,
    /// The subscriptions to patterns and of groups by name.
    patterns: ByName<PatternSubscription>,
    /// At this number of known topics, removed ones are forgotten.
    max_known: usize,
    /// Credit for names that have no topic now.
    unknown: HashMap<Box<str>, UnknownTopicCredit>,
    /// The same for further names.
    forgotten: ForgottenBytes,
}

/// Bytes that a conn has published to names, in one number for all names with the same hash. A
/// number that is too high only grants more credit, while one that is too low could stop the client
/// for ever.
#[derive(Default)]
struct ForgottenBytes(Box<[u64]>);

impl ForgottenBytes {
    fn get(&self, name: &TopicName) -> u64 {
        self.0.get(Self::index(name)).copied().unwrap_or(0)
    }

    fn add(&mut self, name: &TopicName, bytes: u64) {
        if self.0.is_empty() {
            self.0 = vec![0; MAX_UNKNOWN_TOPICS].into();
        }
        if let Some(sum) = self.0.get_mut(Self::index(name)) {
            *sum = (*sum).max(bytes);
        }
    }

    fn index(name: &TopicName) -> usize {
        let mut hasher = DefaultHasher::new();
        name.hash(&mut hasher);
        hasher.finish() as usize % MAX_UNKNOWN_TOPICS
    }
}

/// What a conn has published to a name without a topic. Clients count credit by name, whichever
/// topic has the name.
#[derive(Default)]
struct UnknownTopicCredit {
    bytes: u64,
    granted: u64,
}

struct KnownTopic {
    topic: Arc<SharedTopic>,
    is_subscribed: bool,
}

impl ClientConn {
    pub(crate) fn new(id: ConnId, remote: Addr, now: Instant) -> Self {
        Self {
            id,
            remote,
            since: now,
            received_at: AtomicU64::new(0),
            identity: OnceLock::new(),
            never_acks: AtomicBool::new(false),
            outbox: Outbox::default(),
            backlog: Backlog::default(),
            topics: Mutex::default(),
        }
    }

    /// Notes that a frame has come.
    pub(crate) fn set_received_at(&self, now: Instant) {
        self.received_at.store((now - self.since).as_millis() as u64, Relaxed);
    }

    /// Returns whether the handshake is not over after [`HANDSHAKE_GRACE`].
    pub(crate) fn is_stalled(&self, now: Instant) -> bool {
        self.identity.get().is_none() && HANDSHAKE_GRACE <= now - self.since
    }

    /// Stores what the handshake has proven. Only the first call has an effect.
    pub(crate) fn set_identity(&self, identity: Identity) {
        self.identity.get_or_init(|| identity);
    }

    pub(crate) fn identity(&self) -> &Identity {
        static UNPROVEN: LazyLock<Identity> = LazyLock::new(Identity::default);
        self.identity.get().unwrap_or_else(|| &UNPROVEN)
    }

    /// Returns the remote address and the proven identities, as text for people.
    pub(crate) fn label(&self) -> Box<str> {
        let identities = self.identity().proofs.iter().map(|identity| match identity {
            PeerIdentity::Name(name) => format!(" name {}", rumormill_transport_api::excerpt(name)),
            PeerIdentity::Node(node) => format!(" node {node}"),
            PeerIdentity::Process { uid, pid: Some(pid), .. } => format!(" uid {uid} pid {pid}"),
            PeerIdentity::Process { uid, .. } => format!(" uid {uid}"),
        });
        let identities: String = identities.collect();
        format!("{}{identities}", self.remote).into()
    }

    /// The caller holds no lock of a topic.
    pub(crate) fn stats(&self, now: Instant) -> ConnStats {
        let age = now - self.since;
        let topics = self.known_topics();
        let queued: u64 = topics.iter().map(|topic| topic.lock().topic.queued_for(self.id)).sum();
        ConnStats {
            label: self.label(),
            age,
            silent: age.saturating_sub(Duration::from_millis(self.received_at.load(Relaxed))),
            subscriptions: self.subscriptions(),
            waiting: (self.outbox.bytes() + self.backlog.bytes())
                .saturating_add(usize::try_from(queued).unwrap_or(usize::MAX)),
        }
    }

    /// Returns the topic of this name, if the conn has used it before.
    pub(crate) fn known_topic(&self, name: &str) -> Option<Arc<SharedTopic>> {
        self.topics.lock().known.get(name).map(|known| known.topic.clone())
    }

    /// Adds a topic. Returns the bytes that the conn has published to its name before.
    pub(crate) fn add_topic(&self, topic: &Arc<SharedTopic>) -> u64 {
        let mut topics = self.topics.lock();
        if topics.max_known <= topics.known.len() {
            topics.known.retain(|_, known| known.is_subscribed || known.topic.is_live());
            topics.max_known = (2 * topics.known.len()).max(MIN_KNOWN_TOPICS);
        }
        let known = KnownTopic { topic: topic.clone(), is_subscribed: false };
        if let Some(old) = topics.known.insert(topic.name.clone(), known) {
            topics.subscriptions -= usize::from(old.is_subscribed);
        }
        let unknown = topics.unknown.remove(topic.name.as_str()).map_or(0, |credit| credit.bytes);
        unknown + topics.forgotten.get(&topic.name)
    }

    /// Counts bytes that were published to a name without a topic. Returns the new credit in all,
    /// if some is to be granted.
    pub(crate) fn credit_unknown_topic(
        &self,
        name: &str,
        bytes: usize,
        window: usize,
    ) -> Option<u64> {
        let mut topics = self.topics.lock();
        if MAX_UNKNOWN_TOPICS <= topics.unknown.len() && !topics.unknown.contains_key(name) {
            return None;
        }
        let credit = topics.unknown.entry(name.into()).or_default();
        let window = window as u64;
        credit.bytes += bytes as u64;
        credit.granted = credit.granted.max(window);
        if window / 2 < credit.granted.saturating_sub(credit.bytes) {
            return None;
        }
        credit.granted = credit.bytes + window;
        Some(credit.granted)
    }

    /// Returns whether a topic admits the client as a subscriber.
    pub(crate) fn may_subscribe_to(&self, state: &TopicState) -> bool {
        let needs_acks = state.topic.is_queue() && !state.allow_unacked;
        self.identity().is_in(&state.subscribe) && !(needs_acks && self.never_acks.load(Relaxed))
    }

    /// Notes whether the conn is subscribed to a known topic.
    pub(crate) fn set_subscribed(&self, topic: &Arc<SharedTopic>, is_subscribed: bool) {
        let mut topics = self.topics.lock();
        let Some(known) = topics.known.get_mut(&topic.name) else { return };
        let was = mem::replace(&mut known.is_subscribed, is_subscribed);
        topics.subscriptions = topics.subscriptions + usize::from(is_subscribed) - usize::from(was);
    }

    pub(crate) fn is_subscribed(&self, topic: &Arc<SharedTopic>) -> bool {
        let topics = self.topics.lock();
        topics
            .known
            .get(&topic.name)
            .is_some_and(|known| known.is_subscribed && Arc::ptr_eq(&known.topic, topic))
    }

    /// Returns the number of subscriptions.
    pub(crate) fn subscriptions(&self) -> usize {
        let topics = self.topics.lock();
        topics.subscriptions + topics.patterns.len()
    }

    /// Returns the conn's subscription to a pattern or of a group.
    pub(crate) fn pattern(&self, name: &str) -> Option<Arc<PatternSubscription>> {
        self.topics.lock().patterns.get(name).cloned()
    }

    pub(crate) fn has_patterns(&self) -> bool {
        self.topics.lock().patterns.len() > 0
    }

    pub(crate) fn add_pattern(&self, subscription: &Arc<PatternSubscription>) {
        self.topics.lock().patterns.insert(subscription.clone());
    }

    pub(crate) fn remove_pattern(&self, name: &str) -> Option<Arc<PatternSubscription>> {
        self.topics.lock().patterns.remove(name)
    }

    /// Forgets all subscriptions to patterns, and returns them.
    pub(crate) fn forget_all_patterns(&self) -> Vec<Arc<PatternSubscription>> {
        mem::take(&mut self.topics.lock().patterns).values().cloned().collect()
    }

    /// Forgets a removed topic, to which the conn has published `bytes`.
    pub(crate) fn forget_topic(&self, topic: &Arc<SharedTopic>, bytes: u64) {
        let mut topics = self.topics.lock();
        if !topics.known.get(&topic.name).is_some_and(|known| Arc::ptr_eq(&known.topic, topic)) {
            return;
        }
        if let Some(known) = topics.known.remove(&topic.name) {
            topics.subscriptions -= usize::from(known.is_subscribed);
        }
        // Only our own clients count credit, and they have no such names.
        if bytes == 0 || topic.name.is_foreign() {
            return;
        }
        if topics.unknown.len() < MAX_UNKNOWN_TOPICS {
            let credit = UnknownTopicCredit { bytes, granted: bytes };
            topics.unknown.insert(topic.name.as_str().into(), credit);
        } else {
            topics.forgotten.add(&topic.name, bytes)
        }
    }

    /// Returns the topics that may have state of the conn.
    pub(crate) fn known_topics(&self) -> Vec<Arc<SharedTopic>> {
        self.topics.lock().known.values().map(|known| known.topic.clone()).collect()
    }

    /// Forgets all topics, and returns them.
    pub(crate) fn forget_all_topics(&self) -> Vec<Arc<SharedTopic>> {
        let topics = mem::take(&mut *self.topics.lock());
        topics.known.into_values().map(|known| known.topic).collect()
    }
}

/// After this time, a conn in its handshake gives way to another one if the broker is full.
const HANDSHAKE_GRACE: Duration = Duration::from_secs(1);
/// The maximum number of names without a topic for which a conn gets credit.
const MAX_UNKNOWN_TOPICS: usize = 1_024;
/// The number of known topics at which removed ones are forgotten for the first time.
const MIN_KNOWN_TOPICS: usize = 64;
