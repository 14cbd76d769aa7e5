//! A broker with its listeners, key, metrics and admin API, started from a configuration. It is no
//! member of a cluster; a [`Node`](crate::Node) can host a broker, too.

mod error;

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use rumormill_broker::{Broker, StopReport};
use rumormill_primitives::sync::Mutex;
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, NodeId};
use tokio::sync::{OnceCell, watch};
use tracing::warn;

pub use error::{NotListening, ReloadError, StartError};

#[cfg(feature = "admin")]
use crate::admin::server::AdminHandle;
use crate::{
    broker::{hosted::HostedBroker, metrics::broker_page},
    config::{
        AdminTokens, Difference, Token,
        broker::{Config, Loaded},
    },
    metrics::{AdmissionMetrics, build_page},
};

/// A broker with its listeners, its key, its metrics and its admin API.
///
/// A `BrokerServer` is a handle and cheap to clone. When the last handle is dropped, all conns are
/// cut off; [`stop`](Self::stop) delivers the queued messages first.
///
/// ```
/// # #[tokio::main(flavor = "current_thread")]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use rumormill::{
///     broker::TopicConfig,
///     broker_server::BrokerServer,
///     config::broker::{Config, Server},
/// };
///
/// # if !rumormill::registry()?.contains("tcp") { return Ok(()) }
/// let server = Server { listen: vec!["tcp://127.0.0.1:0".parse()?], ..Server::default() };
/// let mut config = Config { server, ..Config::default() };
/// config.broker.topics.insert("events".parse()?, TopicConfig::default());
/// let server = BrokerServer::start(config).await?;
/// assert_eq!(server.addresses().len(), 1);
/// assert!(server.stop().await.left.is_empty());
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct BrokerServer(Arc<Inner>);

struct Inner {
    hosted: HostedBroker,
    config: Mutex<Config>,
    tokens: watch::Sender<AdminTokens>,
    is_stopping: AtomicBool,
    report: OnceCell<StopReport>,
    has_stopped: watch::Sender<bool>,
    #[cfg(feature = "admin")]
    admin: AdminHandle,
}

impl BrokerServer {
    /// Starts a broker as [`start_with`](Self::start_with) does, but without its admin API.
    pub(crate) async fn start_without_admin(
        registry: Registry,
        loaded: &Loaded,
    ) -> Result<Self, StartError> {
        loaded.warnings().iter().for_each(|problem| warn!("{problem}"));
        loaded.config.configure(&registry)?;
        loaded.config.addresses().map_err(StartError::Address)?;
        let (hosted, _) = HostedBroker::start(registry, loaded.into()).await?;
        Ok(Self(Arc::new(Inner {
            hosted,
            config: Mutex::new(loaded.config.clone()),
            tokens: watch::Sender::new(loaded.checked.tokens.clone()),
            is_stopping: AtomicBool::new(false),
            report: OnceCell::new(),
            has_stopped: watch::Sender::new(false),
            #[cfg(feature = "admin")]
            admin: AdminHandle::default(),
        })))
    }

    /// The broker itself.
    pub fn broker(&self) -> &Broker {
        self.0.hosted.broker()
    }

    /// The id by which clients verify the broker. Without `server.identity`, each start has another one.
    pub fn id(&self) -> NodeId {
        self.0.hosted.node
    }

    /// The addresses at which the broker listens, as bound.
    pub fn addresses(&self) -> Vec<Addr> {
        self.broker().addresses()
    }

    /// The settings that are in force.
    pub fn config(&self) -> Config {
        self.0.config.lock().clone()
    }

    /// The token that clients of the admin API show over TCP, as last read.
    pub fn token(&self) -> Option<Token> {
        self.0.tokens.borrow().full.clone()
    }

    /// Returns the result of the latest change of the broker's certificate files, once.
    #[doc(hidden)] // For the program, which reports it as a reload.
    pub fn take_renewal(&self) -> Option<rumormill_transport_api::Result<()>> {
        self.0.hosted.take_renewal()
    }

    /// Whether the broker takes messages: it listens, and is not stopping.
    pub fn is_ready(&self) -> bool {
        !self.0.is_stopping.load(Relaxed)
    }

    /// Returns all metrics in the text format of Prometheus, version 0.0.4.
    pub fn prometheus(&self) -> String {
        let admission = AdmissionMetrics::default().with_certificates(self.0.hosted.expiry());
        build_page() + &admission.page() + &broker_page(self.broker())
    }

    /// Applies another configuration to the running broker: all of it or nothing. Returns the keys
    /// that have changed.
    ///
    /// # Errors
    /// [`ReloadError`]; no key has changed. New tokens in the files of the admin API take effect even then.
    pub fn reload(&self, loaded: &Loaded) -> Result<Vec<Difference>, ReloadError> {
        let mut current = self.0.config.lock();
        if !self.is_ready() {
            return Err(ReloadError::Over);
        }
        let (edited, read) = (&loaded.config.admin, loaded.checked.tokens.clone());
        self.0.tokens.send_if_modified(|tokens| tokens.renew(&current.admin, edited, read));
        let change = current.change_to(&loaded.config).into_live()?;
        self.0.hosted.apply::<ReloadError>(&loaded.into())?;
        self.0.tokens.send_replace(loaded.checked.tokens.clone());
        loaded.warnings().iter().for_each(|problem| warn!("{problem}"));
        current.clone_from(&loaded.config);
        Ok(change)
    }

    /// Returns the keys that [`reload`](Self::reload) would change.
    ///
    /// # Errors
    /// As for [`reload`](Self::reload), as far as they can be known beforehand.
    pub fn check_reload(&self, loaded: &Loaded) -> Result<Vec<Difference>, ReloadError> {
        let change = self.config().change_to(&loaded.config).into_live()?;
        self.0.hosted.check(&loaded.into())?;
        Ok(change)
    }

    /// Stops the broker: takes no new messages, delivers the queued ones, and closes all conns,
    /// within the configured `server.stop_deadline`. Further calls return the same report.
    ///
    /// # Cancel safety
    /// If the future is dropped, the broker takes no new messages; the next call continues.
    pub async fn stop(&self) -> StopReport {
        let report = self.0.report.get_or_init(async || {
            self.0.is_stopping.store(true, Relaxed);
            let deadline = self.0.config.lock().server.stop_deadline;
            let report = self.broker().stop(deadline).await;
            #[cfg(feature = "admin")]
            self.0.admin.stop(self.0.has_stopped.clone());
            #[cfg(not(feature = "admin"))]
            self.0.has_stopped.send_replace(true);
            report
        });
        report.await.clone()
    }

    /// Waits until the broker has stopped. Cancel-safe.
    pub async fn stopped(&self) {
        let mut has_stopped = self.0.has_stopped.subscribe();
        if has_stopped.wait_for(|has_stopped| *has_stopped).await.is_err() {
            std::future::pending().await
        }
    }

    /// Connects the program to the admin API of the broker; `None` if the API is off.
    #[cfg(feature = "admin")]
    pub fn hooks(&self) -> Option<crate::admin::server::Hooks> {
        self.0.admin.hooks()
    }

    /// The path of the Unix socket that the broker's admin API has made; `None` if there is none,
    /// or a service manager has opened it.
    #[cfg(feature = "admin")]
    pub fn admin_socket(&self) -> Option<std::path::PathBuf> {
        self.0.admin.socket()
    }

    /// The TCP address of the broker's admin API, as bound, if it has one.
    #[cfg(feature = "admin")]
    pub fn admin_tcp(&self) -> Option<std::net::SocketAddr> {
        self.0.admin.tcp()
    }

    #[cfg(feature = "admin")]
    pub(crate) fn admin(&self) -> &AdminHandle {
        &self.0.admin
    }

    /// Returns a function that returns the broker while it runs, and does not keep it running.
    #[cfg(feature = "admin")]
    pub(crate) fn upgrader(&self) -> impl Fn() -> Option<Self> + use<> {
        let weak = Arc::downgrade(&self.0);
        move || weak.upgrade().map(Self)
    }

    #[cfg(feature = "admin")]
    pub(crate) fn admin_tokens(&self) -> watch::Receiver<AdminTokens> {
        self.0.tokens.subscribe()
    }
}

impl fmt::Debug for BrokerServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("BrokerServer").field(&self.addresses()).finish()
    }
}
