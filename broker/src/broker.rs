//! The broker as its users see it.

use std::{collections::BTreeMap, fmt, sync::Arc, time::Duration};

use rumormill_identity::{ExpiryMonitor, SecretKey};
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, AnyConn};
use tokio::time::Instant;

use crate::{
    Backoff, Changes, Config, ConfigError, ConnStats, Discarded, ListenError, ServeError, Stats,
    StopReport, TopicName,
    server::{BrokerInner, timer_loop, validate},
};

/// A running broker. Clones share it. Dropping the last one closes all conns at once.
#[derive(Clone)]
pub struct Broker(Arc<AbortOnDrop>);

struct AbortOnDrop {
    inner: Arc<BrokerInner>,
    #[cfg(feature = "nats")]
    nats: Arc<crate::nats::Server>,
    #[cfg(feature = "nats")]
    nats_clients: Arc<crate::nats::Clients>,
    #[cfg(feature = "nats")]
    uplink: std::sync::OnceLock<Arc<crate::nats::Uplink>>,
}

impl Broker {
    /// Starts a broker that does not listen yet. With a key it proves its identity to its clients.
    /// Must be called inside a tokio runtime with time enabled.
    ///
    /// ```
    /// # use std::{sync::Arc, time::Duration};
    /// # use rumormill_broker::*;
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let registry = Arc::new(rumormill_registry::Registry::of([rumormill_transport_tcp::FACTORY])?);
    /// # let queue = TopicConfig::queue();
    /// # let topics = [("events".parse()?, TopicConfig::default()), ("tasks".parse()?, queue)].into();
    /// # let broker = Broker::start(registry.clone(), None, Config { topics, ..Config::default() })?;
    /// # let addr = broker.listen(&"tcp://127.0.0.1:0".parse()?).await?;
    /// let topics = [("news".parse()?, TopicConfig::default())].into();
    /// let config = Config { topics, ..Config::default() };
    /// let broker = Broker::start(registry, None, config)?;
    /// assert!(broker.addresses().is_empty());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`ConfigError`] with everything that is wrong with `config`.
    pub fn start(
        registry: Arc<Registry>,
        key: Option<SecretKey>,
        config: Config,
    ) -> Result<Self, ConfigError> {
        validate(&config)?;
        let inner = Arc::new(BrokerInner::new(registry, key, config));
        inner.add_configured_topics();
        inner.spawn(timer_loop(inner.clone()));
        Ok(Self(Arc::new(AbortOnDrop {
            #[cfg(feature = "nats")]
            nats: crate::nats::Server::new(&inner),
            #[cfg(feature = "nats")]
            nats_clients: Arc::default(),
            #[cfg(feature = "nats")]
            uplink: std::sync::OnceLock::new(),
            inner,
        })))
    }

    /// Listens at an address of any stream transport, or with the feature `nats` for NATS clients
    /// (`nats://127.0.0.1:4222`, `nats+ws://` or `nats+http://`). Returns the bound address.
    ///
    /// The accounts in the option `auth` hold for all listeners, so listen at such an address first. Local
    /// clients that have connected before are disconnected.
    ///
    /// # Errors
    /// [`ListenError`]; nothing is bound then.
    ///
    /// # Cancel safety
    /// Dropping the future binds nothing.
    pub async fn listen(&self, addr: &Addr) -> Result<Addr, ListenError> {
        #[cfg(feature = "nats")]
        if crate::nats::Protocol::of(addr).is_some() {
            return crate::nats::listen(&self.0.nats, &self.0.nats_clients, addr).await;
        }
        self.inner().listen(addr).await
    }

    /// Attaches the broker to a NATS server or cluster, the hub, as a leaf node. Its clients then share
    /// messages with those of the hub and of other leaves, and can use the hub's JetStream.
    ///
    /// `hubs` are the ports for leaf nodes, as in `nats://hub:7422?auth=/etc/rumormill/hub.creds`. The options
    /// are `auth`, `ca`, `cert`, `key`, `tls_first`, `import`, `export`, `deny_import`, `deny_export`, `name`
    /// and `ping_interval`, and hold for all addresses.
    ///
    /// This returns when the first attempt has a result, or after 2 s. A hub that is away is no error: the
    /// broker tries again until it stops, and [`uplink`](Self::uplink) has the state.
    ///
    /// ```no_run
    /// # async fn attach(broker: rumormill_broker::Broker) -> Result<(), Box<dyn std::error::Error>> {
    /// broker.attach(&["nats://hub:7422".parse()?]).await?;
    /// if let Some(problem) = broker.uplink().and_then(|uplink| uplink.problem) {
    ///     println!("messages stay local for now: {problem}");
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`AttachError`](crate::nats::AttachError).
    ///
    /// # Cancel safety
    /// If the future is dropped after its first poll, the broker attaches all the same.
    #[cfg(feature = "nats")]
    pub async fn attach(&self, hubs: &[Addr]) -> Result<(), crate::nats::AttachError> {
        crate::nats::Uplink::attach(&self.0.uplink, &self.0.nats, hubs).await
    }

    /// Returns the state of the uplink, or `None` without [`attach`](Self::attach).
    #[cfg(feature = "nats")]
    pub fn uplink(&self) -> Option<crate::nats::UplinkStats> {
        self.0.uplink.get().map(|uplink| uplink.stats())
    }

    /// Watches the keys of the other brokers that share all subjects with this one through the hub. While
    /// the hub is away, these are the last ones that were known.
    #[cfg(feature = "nats")]
    pub fn uplink_peers(
        &self,
    ) -> tokio::sync::watch::Receiver<std::collections::BTreeSet<rumormill_transport_api::NodeId>>
    {
        self.0.nats.peers.subscribe()
    }

    /// Tells NATS clients at which brokers they may connect when they have lost this one: at those of
    /// the addresses that begin with `nats://`, up to 64.
    #[cfg(feature = "nats")]
    pub fn set_connect_urls(&self, addrs: &[Addr]) {
        self.0.nats.set_connect_urls(addrs);
    }

    /// Returns the addresses at which the broker listens.
    pub fn addresses(&self) -> Vec<Addr> {
        self.inner().addresses().values().cloned().collect()
    }

    /// Serves a conn that the caller has accepted, or both ends of which are in this process.
    ///
    /// # Errors
    /// [`ServeError`]; the conn is closed then.
    pub fn serve(&self, conn: AnyConn) -> Result<(), ServeError> {
        self.inner().admit(conn)
    }

    /// Puts the accounts that the address of a listener names in force, before any listener starts.
    #[doc(hidden)]
    #[cfg(feature = "nats")]
    pub fn add_accounts_of(&self, addr: &Addr) -> Result<(), ListenError> {
        if crate::nats::Protocol::of(addr).is_some() {
            self.0.nats.add_accounts_of(addr).map_err(rumormill_registry::Error::from)?;
        }
        Ok(())
    }

    /// Replaces the members of the cluster whose node hosts the broker.
    #[doc(hidden)]
    pub fn set_members(&self, members: crate::ClusterMembers) {
        self.inner()
            .trusted
            .send_if_modified(|trusted| trusted.members.replace(members.clone()) != Some(members));
    }

    /// The certificates of the listeners for NATS clients, and that of the uplink.
    #[doc(hidden)]
    pub fn expiry_monitor(&self) -> &ExpiryMonitor {
        &self.inner().expiry
    }

    /// Returns the current configuration.
    pub fn config(&self) -> Config {
        self.inner().config()
    }

    /// Replaces the configuration of the running broker: all of it, or nothing.
    ///
    /// Smaller limits of a topic also apply to messages that are queued, by its policy. Open conns
    /// keep the [`idle`](crate::Limits::idle) timeout that they were told, and stay open if there
    /// are more than the new maximum. Messages in removed fanout topics are lost, and reported.
    ///
    /// A removed queue takes no new jobs, and ends when it is empty. Until then consumers can use it as
    /// before, and a later reload can bring it back with its jobs. If the reload adds another queue, and a
    /// fanout pattern covers the old name, the old queue stays until it is [purged](Self::purge).
    ///
    /// ```
    /// # use std::{sync::Arc, time::Duration};
    /// # use rumormill_broker::*;
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let registry = Arc::new(rumormill_registry::Registry::of([rumormill_transport_tcp::FACTORY])?);
    /// # let queue = TopicConfig::queue();
    /// # let topics = [("events".parse()?, TopicConfig::default()), ("tasks".parse()?, queue)].into();
    /// # let broker = Broker::start(registry.clone(), None, Config { topics, ..Config::default() })?;
    /// # let addr = broker.listen(&"tcp://127.0.0.1:0".parse()?).await?;
    /// let mut config = broker.config();
    /// config.topics.insert("news".parse()?, TopicConfig::default());
    /// let changes = broker.reload(config)?;
    /// assert_eq!(changes.added, ["news".parse()?]);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// If `config` is invalid or would need a restart. The old configuration stays in force.
    pub fn reload(&self, config: Config) -> Result<Changes, ConfigError> {
        let changes = self.inner().reload(|current| *current = config)?;
        #[cfg(feature = "nats")]
        self.0.nats.read_config();
        Ok(changes)
    }

    /// Reloads the current configuration with another [`backoff`](crate::TopicConfig::backoff) for each
    /// of its topics. Those without an entry get the default.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use rumormill_broker::*;
    /// # fn configure(broker: Broker) -> Result<(), Box<dyn std::error::Error>> {
    /// let slow = Backoff::new([10, 60, 600].map(Duration::from_secs));
    /// broker.set_backoff([("mails".parse()?, slow), ("thumbnails".parse()?, Backoff::off())].into());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// Messages that wait already keep their delays, unless the back-off is switched off.
    pub fn set_backoff(&self, backoff: BTreeMap<TopicName, Backoff>) {
        // Each back-off is valid, so only a broker that has stopped refuses this.
        _ = self.inner().reload(|config| {
            for (name, topic) in &mut config.topics {
                topic.backoff = backoff.get(name).cloned().unwrap_or_default();
            }
        });
    }

    /// Returns the broker's statistics.
    pub fn stats(&self) -> Stats {
        let inner = self.inner();
        Stats {
            conns: inner.conns.len(),
            accepted: inner.counters.accepted.get(),
            failed_accepts: inner.counters.failed_accepts.get(),
            refused: inner.counters.refused.get(),
            closed: inner.counters.closed.get(),
            cut: inner.counters.cuts(),
            dead_letters_lost: inner.counters.dead_letters_lost.get(),
            late_confirmations: inner.counters.late_confirmations.get(),
            memory_used: inner.memory.used(),
            memory_limit: inner.memory.limit(),
            topics: inner.topic_stats(),
            routing: inner.counters.routing(),
        }
    }

    /// Returns the counts of messages that [`stats`](Self::stats) has no place for.
    pub fn discarded(&self) -> Discarded {
        self.inner().counters.discarded()
    }

    /// Returns the conns, oldest first.
    pub fn conns(&self) -> Vec<ConnStats> {
        let mut conns = self.inner().conns.all();
        let now = Instant::now();
        conns.sort_by_key(|conn| conn.id);
        conns.iter().map(|conn| conn.stats(now)).collect()
    }

    /// Closes the listeners for NATS clients, and tells these clients that the broker will stop (lame duck
    /// mode). Goes on serving them, and returns when they have left, or after `grace`.
    ///
    /// [`stop`](Self::stop) does this, too. Call it before that to give the clients more time.
    ///
    /// # Cancel safety
    /// If the future is dropped after its first poll, the broker stays in this mode.
    pub async fn lame_duck(&self, grace: Duration) {
        #[cfg(feature = "nats")]
        self.0.nats.lame_duck(grace).await;
        // This build has no such clients.
        #[cfg(not(feature = "nats"))]
        std::future::ready(grace).await;
    }

    /// Stops the broker. It accepts no more conns and messages, delivers what is queued, ends all
    /// subscriptions and closes the conns. Conns that are left after `deadline` are cut.
    ///
    /// The broker does not wait for messages of a queue that has no consumers.
    ///
    /// NATS clients get no receipts, so they are told first (lame duck mode). Until they have left,
    /// the broker goes on as before, for a quarter of `deadline` at most.
    ///
    /// ```
    /// # use std::{sync::Arc, time::Duration};
    /// # use rumormill_broker::*;
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let registry = Arc::new(rumormill_registry::Registry::of([rumormill_transport_tcp::FACTORY])?);
    /// # let queue = TopicConfig::queue();
    /// # let topics = [("events".parse()?, TopicConfig::default()), ("tasks".parse()?, queue)].into();
    /// # let broker = Broker::start(registry.clone(), None, Config { topics, ..Config::default() })?;
    /// # let addr = broker.listen(&"tcp://127.0.0.1:0".parse()?).await?;
    /// let report = broker.stop(Duration::from_secs(5)).await;
    /// for undelivered in &report.left {
    ///     println!("{} messages of {}", undelivered.left.messages, undelivered.left.topic);
    /// }
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Cancel safety
    /// If the future is dropped, the broker accepts nothing new and goes on delivering. If it was
    /// already closing its conns, they are cut. Another call continues the stop.
    pub async fn stop(&self, deadline: Duration) -> StopReport {
        #[cfg(feature = "nats")]
        let deadline = deadline.saturating_sub(self.0.nats.lame_duck(deadline / 4).await);
        self.inner().stop(deadline).await
    }

    pub(crate) fn inner(&self) -> &Arc<BrokerInner> {
        &self.0.inner
    }
}

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        // Dropping the set aborts all tasks.
        drop(self.inner.take_tasks());
    }
}

impl fmt::Debug for Broker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Broker").field("addresses", &self.addresses()).finish_non_exhaustive()
    }
}
