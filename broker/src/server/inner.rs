//! The state that all tasks of a broker share.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    future::Future,
    mem,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use rumormill_identity::{ExpiryMonitor, SecretKey};
use rumormill_primitives::{
    sync::{Mutex, MutexGuard, RwLock, RwLockReadGuard},
    task::boxed,
};
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, excerpt};
use tokio::{
    runtime::Handle,
    sync::{Notify, watch},
    task::{AbortHandle, JoinSet},
};

use super::{
    bridge::Bridge,
    conn_table::ConnTable,
    current_config::CurrentConfig,
    identity::TrustedKeys,
    limit_log::LimitLog,
    movable::MovableClients,
    pattern_subscription::PatternSubscriptions,
    shared_topic::{KeptTopics, SharedTopic, TopicState},
    stats::BrokerCounters,
    timer::Timer,
    topic_table::TopicTable,
};
use crate::{Config, Limits, TopicName, Undelivered, memory::MemoryLimiter, topic::Trouble};

/// The state that all tasks of a broker share.
pub(crate) struct BrokerInner {
    pub(crate) registry: Arc<Registry>,
    /// The certificates of the listeners for NATS clients, and that of the uplink.
    pub(crate) expiry: ExpiryMonitor,
    pub(crate) key: Option<SecretKey>,
    /// The current configuration. It changes only while [`reloading`](Self::reloading) is locked.
    pub(super) config: RwLock<CurrentConfig>,
    pub(crate) reloading: Mutex<()>,
    pub(crate) topics: TopicTable,
    pub(crate) patterns: PatternSubscriptions,
    /// The way to a remote broker, if there is one.
    pub(crate) bridge: OnceLock<Arc<dyn Bridge>>,
    /// Identifies this run of the broker to subscriptions to patterns.
    pub(crate) epoch: u64,
    next_id: AtomicU64,
    addresses: Mutex<BTreeMap<u64, Addr>>,
    pub(crate) conns: ConnTable,
    pub(crate) movable: MovableClients,
    pub(crate) trusted: watch::Sender<TrustedKeys>,
    pub(crate) memory: MemoryLimiter,
    /// The limit for the topics that clients create by naming them.
    pub(crate) topic_memory: MemoryLimiter,
    /// A limit of their own, so that messages find their topics however many subscriptions there are.
    pub(crate) subscription_memory: MemoryLimiter,
    pub(crate) kept: KeptTopics,
    pub(crate) troubles: TroubleLog,
    pub(crate) timer: Timer,
    pub(crate) counters: BrokerCounters,
    pub(crate) limit_log: LimitLog,
    pub(crate) rejections: Rejections,
    pub(crate) stopping: watch::Sender<bool>,
    /// Notified when a topic may have drained, while the broker stops.
    pub(crate) progress: Notify,
    /// What waited in sinks whose conns have ended while the broker stops.
    pub(crate) unwritten: Mutex<Vec<Undelivered>>,
    /// `None` after the broker was stopped or dropped.
    tasks: Mutex<Option<JoinSet<()>>>,
    runtime: Handle,
}

impl BrokerInner {
    /// Creates the state without any topic or task. `config` is valid.
    pub(crate) fn new(registry: Arc<Registry>, key: Option<SecretKey>, config: Config) -> Self {
        let memory = MemoryLimiter::new(config.limits.memory);
        let topic_memory = MemoryLimiter::new(config.limits.topic_memory());
        let subscription_memory = MemoryLimiter::new(config.limits.subscription_memory());
        Self {
            registry,
            expiry: ExpiryMonitor::default(),
            key,
            config: RwLock::new(config.into()),
            reloading: Mutex::default(),
            topics: TopicTable::default(),
            patterns: PatternSubscriptions::default(),
            bridge: OnceLock::new(),
            epoch: rand::random(),
            next_id: AtomicU64::new(0),
            addresses: Mutex::default(),
            conns: ConnTable::default(),
            movable: MovableClients::default(),
            trusted: watch::Sender::default(),
            memory,
            topic_memory,
            subscription_memory,
            kept: KeptTopics::default(),
            troubles: TroubleLog::default(),
            timer: Timer::default(),
            counters: BrokerCounters::default(),
            limit_log: LimitLog::default(),
            rejections: Rejections::default(),
            stopping: watch::Sender::new(false),
            progress: Notify::new(),
            unwritten: Mutex::default(),
            tasks: Mutex::new(Some(JoinSet::new())),
            runtime: Handle::current(),
        }
    }

    pub(crate) fn config(&self) -> Config {
        self.current_config().get().clone()
    }

    pub(crate) fn current_config(&self) -> RwLockReadGuard<'_, CurrentConfig> {
        self.config.read()
    }

    pub(crate) fn limits(&self) -> Limits {
        self.current_config().get().limits
    }

    /// Returns the addresses at which the broker listens.
    pub(crate) fn addresses(&self) -> MutexGuard<'_, BTreeMap<u64, Addr>> {
        self.addresses.lock()
    }

    /// Returns an id that is unique within the broker.
    pub(crate) fn next_id(&self) -> u64 {
        self.next_id.fetch_add(1, Relaxed)
    }

    pub(crate) fn is_stopping(&self) -> bool {
        *self.stopping.borrow()
    }

    /// Reschedules a topic's timer after a change, and notes that it may have drained. The caller
    /// holds the topic's lock.
    pub(crate) fn after_topic_change(&self, topic: &Arc<SharedTopic>, state: &mut TopicState) {
        self.timer.schedule(topic, state);
        self.kept.update(topic, state);
        let subscribers = state.topic.subscribers();
        if mem::replace(&mut state.known_subscribers, subscribers) != subscribers {
            self.on_interest(Some(topic.name.as_str()));
        }
        if let unrouted @ 1.. = state.topic.take_unrouted() {
            self.counters.without_subscribers.add(unrouted);
        }
        if self.is_stopping() {
            self.progress.notify_one();
        }
    }

    /// Notes that the subscribers of a name may have changed, or with `None` those of all names.
    pub(crate) fn on_interest(&self, name: Option<&str>) {
        if let Some(bridge) = self.bridge.get() {
            bridge.on_interest(name);
        }
    }

    /// Spawns a task that is aborted with the broker. Returns `None` if the broker has already
    /// ended.
    pub(crate) fn spawn(
        &self,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> Option<AbortHandle> {
        self.spawn_on(None, task)
    }

    /// Does the same for the task of a conn, whose reader names the runtime.
    pub(crate) fn spawn_on(
        &self,
        runtime: Option<&Handle>,
        task: impl Future<Output = ()> + Send + 'static,
    ) -> Option<AbortHandle> {
        let mut tasks = self.tasks.lock();
        let tasks = tasks.as_mut()?;
        while tasks.try_join_next().is_some() {}
        Some(tasks.spawn_on(boxed(task), runtime.unwrap_or(&self.runtime)))
    }

    /// Takes the tasks out. They are aborted when the caller drops them.
    pub(crate) fn take_tasks(&self) -> Option<JoinSet<()>> {
        self.tasks.lock().take()
    }
}

/// The tasks that refuse conns, oldest first.
#[derive(Default)]
pub(crate) struct Rejections(Mutex<VecDeque<AbortHandle>>);

impl Rejections {
    /// Adds a task. If there are too many, the oldest one is aborted. It has sent its refusal, and
    /// only waits for the peer to read it.
    pub(crate) fn push(&self, task: AbortHandle) {
        let mut tasks = self.0.lock();
        tasks.retain(|task| !task.is_finished());
        tasks.push_back(task);
        if MAX_REJECTIONS < tasks.len()
            && let Some(oldest) = tasks.pop_front()
        {
            oldest.abort();
        }
    }
}

/// Logs the first trouble of each kind, by the entries of the configuration. So the topics of a
/// pattern share one line, however many clients create.
#[derive(Default)]
pub(crate) struct TroubleLog(Mutex<BTreeSet<(TopicName, Trouble)>>);

impl TroubleLog {
    pub(crate) fn log(&self, config: &CurrentConfig, topic: &TopicName, trouble: Trouble) {
        let Some((entry, _)) = config.entry(topic) else { return };
        if self.0.lock().insert((entry.clone(), trouble)) {
            tracing::warn!(topic = %excerpt(topic.as_str()), "{}", trouble.text());
        }
    }

    /// Forgets the entries that a configuration does not have.
    pub(crate) fn retain(&self, config: &CurrentConfig) {
        self.0.lock().retain(|(entry, _)| config.get().topics.contains_key(entry));
    }
}

/// The maximum number of conns that are being refused at the same time.
const MAX_REJECTIONS: usize = 256;
