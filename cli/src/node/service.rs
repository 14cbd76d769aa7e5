//! A node, as the program runs it: its configuration, and how it starts and reloads.

use std::path::PathBuf;

use rumormill_endpoint::Inbox;
use rumormill_host::{
    Node,
    config::{self, Loaded, Log, Origin, Preset, Refreshed, Setting, Sources},
    node::StartError,
};
use rumormill_registry::Registry;
use rumormill_transport_api::with_causes;

use super::{Error, defaults};
use crate::service::{Hooks, LoadResult, LoadedConfig, ReloadResult, Service, StartFailure};

impl LoadedConfig for Loaded {
    const NO_FILE: &str = "\
no file was read: name one by --config or RUMORMILL_CONFIG, as `rumormill config default` writes it; or make a \
new cluster with `rumormill init NAME`, or join one with the line of `rumormill invite`";

    fn load(sources: &Sources, registry: &Registry) -> LoadResult<Self> {
        let mut loaded = Self::load(sources, &Default::default(), registry)?;
        let is_set = |it: &Setting| &*it.key == "node.name" && it.origin != Origin::Default;
        let has_name =
            !loaded.settings.node.name.is_empty() || loaded.settings().iter().any(is_set);
        // The nodes of a cluster on one machine would all have the same name.
        if !has_name && loaded.settings.node.preset != Preset::Local {
            loaded.settings.node.name = defaults::host_name();
        }
        Ok(loaded)
    }

    fn load_access(sources: &Sources, registry: &Registry) -> LoadResult<Self> {
        let mut values = config::ProgramValues::default();
        values.ignores_certificates = true;
        Self::load(sources, &values, registry)
    }

    fn refresh_credentials(&self, edited: Option<&Self>) -> Refreshed<Self> {
        self.refresh_credentials(edited)
    }

    fn settings(&self) -> Vec<Setting> {
        self.settings()
    }

    fn log(&self) -> &Log {
        &self.settings.log
    }

    fn admin(&mut self) -> &mut config::Admin {
        &mut self.settings.admin
    }

    #[cfg(feature = "admin")]
    fn default_socket() -> PathBuf {
        rumormill_host::admin::default_socket()
    }

    fn watched_files(&self) -> Vec<PathBuf> {
        self.settings.watched_files()
    }
}

impl Service for Node {
    const NAME: &str = "node";
    type Loaded = Loaded;
    type Inbox = Inbox;

    async fn start(loaded: &Loaded) -> Result<(Self, Inbox), StartFailure> {
        let registry = Registry::linked().map_err(|error| StartFailure::Other(error.into()))?;
        Self::start_loaded(registry, loaded).await.map_err(|error| match error {
            #[cfg(feature = "admin")]
            StartError::Admin(ref cause) => {
                let problem = with_causes(cause);
                StartFailure::Admin { problem, error: Error::Start(error.into()).into() }
            }
            StartError::Config(error) => StartFailure::Config(error),
            error => StartFailure::Other(Error::Start(error.into()).into()),
        })
    }

    fn hooks(&self) -> Hooks {
        Hooks::of_node(self)
    }

    fn watched_files(&self) -> Vec<PathBuf> {
        self.operator().settings().watched_files()
    }

    fn take_renewal(&self) -> Option<rumormill_transport_api::Result<()>> {
        self.operator().take_renewal()
    }

    async fn reload(&self, loaded: &Loaded) -> ReloadResult {
        self.operator().reload(loaded).await.map_err(|error| with_causes(&error))
    }

    async fn apply_credentials(&self, loaded: &Loaded) -> ReloadResult {
        self.apply(loaded).await.map_err(|error| with_causes(&error))
    }

    fn check_reload(&self, loaded: &Loaded) -> ReloadResult {
        self.operator().check_reload(loaded).map_err(|error| with_causes(&error))
    }

    fn reload_failed(&self) {
        self.operator().reload_failed();
    }
}
