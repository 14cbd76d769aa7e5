//! A broker, as the program runs it: its configuration, and how it starts and reloads.

use std::path::PathBuf;

use rumormill_host::{
    broker_server::BrokerServer,
    config::{self, Log, Refreshed, Setting, Sources, broker::Loaded},
    node::LastReload,
};
use rumormill_registry::Registry;
use rumormill_transport_api::with_causes;

use super::Error;
use crate::service::{Hooks, LoadResult, LoadedConfig, ReloadResult, Service, StartFailure};

impl LoadedConfig for Loaded {
    const NO_FILE: &str = "\
no file was read: name one by --config or RUMORMILL_CONFIG, as `rumormill config default --broker` writes it, or \
try `rumormill broker --topic events`";

    fn load(sources: &Sources, registry: &Registry) -> LoadResult<Self> {
        sources.load_broker(registry)
    }

    fn load_access(sources: &Sources, registry: &Registry) -> LoadResult<Self> {
        sources.load_broker_access(registry)
    }

    fn refresh_credentials(&self, edited: Option<&Self>) -> Refreshed<Self> {
        self.refresh_credentials(edited)
    }

    fn settings(&self) -> Vec<Setting> {
        self.settings()
    }

    fn log(&self) -> &Log {
        &self.config.log
    }

    fn admin(&mut self) -> &mut config::Admin {
        &mut self.config.admin
    }

    #[cfg(feature = "admin")]
    fn default_socket() -> PathBuf {
        rumormill_host::admin::default_broker_socket()
    }

    fn watched_files(&self) -> Vec<PathBuf> {
        self.config.admin.token_files().cloned().collect()
    }
}

impl Service for BrokerServer {
    const NAME: &str = "broker";
    type Loaded = Loaded;
    type Inbox = ();

    async fn start(loaded: &Loaded) -> Result<(Self, ()), StartFailure> {
        let registry = Registry::linked().map_err(|error| StartFailure::Other(error.into()))?;
        let started = Self::start_loaded(registry, loaded).await;
        started.map(|server| (server, ())).map_err(|error| match error {
            #[cfg(feature = "admin")]
            rumormill_host::broker_server::StartError::Admin(ref cause) => {
                let problem = with_causes(cause);
                StartFailure::Admin { problem, error: Error::Start(error.into()).into() }
            }
            error => StartFailure::Other(Error::Start(error.into()).into()),
        })
    }

    fn hooks(&self) -> Hooks {
        Hooks::of_broker(self)
    }

    fn watched_files(&self) -> Vec<PathBuf> {
        self.config().admin.token_files().cloned().collect()
    }

    fn take_renewal(&self) -> Option<rumormill_transport_api::Result<()>> {
        self.take_renewal()
    }

    async fn reload(&self, loaded: &Loaded) -> ReloadResult {
        let reloaded = self.reload(loaded);
        LastReload::record(reloaded.is_ok());
        reloaded.map_err(|error| with_causes(&error))
    }

    async fn apply_credentials(&self, loaded: &Loaded) -> ReloadResult {
        self.reload(loaded).map_err(|error| with_causes(&error))
    }

    fn check_reload(&self, loaded: &Loaded) -> ReloadResult {
        self.check_reload(loaded).map_err(|error| with_causes(&error))
    }

    fn reload_failed(&self) {
        LastReload::record(false);
    }
}
