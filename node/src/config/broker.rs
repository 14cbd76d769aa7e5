//! The configuration of a broker that is no node, and where each value comes from.
//!
//! ```
//! use rumormill::config::Sources;
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let sources = Sources {
//!     environment: vec![("RUMORMILL__SERVER__MAX_CONNECTIONS".into(), "50".into())],
//!     flags: vec!["topics=events,tasks:queue".into()],
//!     ..Sources::default()
//! };
//! let loaded = sources.load_broker(&rumormill::registry()?)?;
//! assert_eq!(loaded.config.broker.limits.max_conns, 50);
//! assert_eq!(loaded.config.broker.topics.len(), 2);
//! # Ok(())
//! # }
//! ```

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    ops::{Deref, DerefMut},
    path::PathBuf,
    time::Duration,
};

use rumormill_broker::Limits;
use rumormill_identity::SecretKey;
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, Factory, Options};

use super::{
    Admin, AdminTokens, BrokerSettings, Change, Log,
    certificates::Certificates,
    checks::Checks,
    configure_transports,
    credentials::{Refreshed, take_access_to_topics},
    draft,
    files::{FileLoader, Token, load_key},
    key::Key,
    kind::{self, Checked, ConfigKind},
    merge::{self, entries_of},
    origin::Origin,
    problem::{Diagnostics, Error, Problem},
    service::Common,
    sources::{Entries, Setting, Sources},
    table,
    template::{TAIL, row, sections},
    toml_file::TomlFile,
    topic,
};
use crate::live_certificates::LiveCertificates;

pub use super::settings::of_broker::Settings;

/// The settings of a broker that version 0.1 has. [`Settings`] adds the newer ones.
///
/// Later versions may add fields, so build it from another value: `Config { field, ..base }`.
// Complete: programs build it with `..base`, which `#[non_exhaustive]` forbids.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Config {
    /// The addresses, the key and the stop of the broker.
    pub server: Server,
    /// The topics and limits of the broker.
    pub broker: rumormill_broker::Config,
    /// The worker threads of the program; `None`, the default, for one per processor.
    pub worker_threads: Option<usize>,
    /// The options of transports, by scheme. The registry and the transports check them.
    pub transports: BTreeMap<Box<str>, Options>,
    /// The admin API.
    pub admin: Admin,
    /// What the broker logs.
    pub log: Log,
}

/// The addresses, the key and the stop of a broker.
///
/// Later versions may add fields, so build it from another value: `Server { field, ..base }`.
// Complete: programs build it with `..base`, which `#[non_exhaustive]` forbids.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Server {
    /// The TCP address at which the broker listens, if any.
    pub bind_address: Option<SocketAddr>,
    /// The Unix socket at which the broker listens, if any.
    pub socket_path: Option<PathBuf>,
    /// Further addresses at which the broker listens.
    pub listen: Vec<Addr>,
    /// The file of the broker's key; `None`, the default, for a broker without an identity.
    pub identity: Option<PathBuf>,
    /// How long the stop may take; 5 s by default.
    pub stop_deadline: Duration,
}

impl Config {
    /// Returns all addresses at which the broker listens: [`DEFAULT_ADDRESS`] if none is
    /// configured.
    ///
    /// # Errors
    /// If the path of the Unix socket is not a valid address.
    pub fn addresses(&self) -> rumormill_transport_api::Result<Vec<Addr>> {
        let mut addrs = Vec::new();
        if let Some(socket) = self.server.bind_address {
            addrs.push(Addr::new("tcp", &socket.to_string())?);
        }
        if let Some(path) = &self.server.socket_path {
            addrs.push(Addr::new("unix", &path.to_string_lossy())?);
        }
        addrs.extend(self.server.listen.iter().cloned());
        if addrs.is_empty() {
            addrs.push(DEFAULT_ADDRESS.parse()?);
        }
        Ok(addrs)
    }

    /// Passes the options of transports to a registry, before it builds any. Transports at which
    /// the broker listens carry the longest message of its topics, unless their `max_message` is
    /// set.
    ///
    /// # Errors
    /// As for [`Registry::configure`]. The transports before the one in the error are configured.
    pub fn configure(&self, registry: &Registry) -> rumormill_registry::Result<()> {
        configure_transports(registry, &self.transports)?;
        let addrs = self.addresses().unwrap_or_default();
        carry_frames(registry, &addrs, self.broker.limits.max_frame())
    }
}

impl Default for Server {
    fn default() -> Self {
        Self {
            bind_address: None,
            socket_path: None,
            listen: Vec::new(),
            identity: None,
            stop_deadline: Duration::from_secs(5),
        }
    }
}

/// A checked configuration of a broker, and where each value comes from.
#[derive(Debug)]
pub struct Loaded {
    /// The settings that version 0.2 has; [`to_settings`](Self::to_settings) returns all.
    pub config: Config,
    /// The contents of the files that it names.
    pub(crate) files: Files,
    /// All settings as they were read. A program may have changed `config` since.
    read: Settings,
    checked: Checked,
}

/// The contents of the files that a broker's configuration names, read and checked.
#[derive(Clone, Debug)]
pub(crate) struct Files {
    /// The broker's key; `None` if no file is named.
    pub(crate) key: Option<SecretKey>,
    /// The token that clients of the admin API show over TCP.
    pub(crate) token: Option<Token>,
}

impl Sources {
    /// Loads and checks the configuration of a broker, as [`load`](Self::load) does for a node.
    ///
    /// # Errors
    /// [`Error`] with all problems.
    pub fn load_broker(&self, registry: &Registry) -> Result<Loaded, Error> {
        let loaded = self.load_whole_broker(registry)?;
        Settings::from(loaded.config.clone()).change_to(&loaded.read).warn_of_newer_keys();
        Ok(loaded)
    }

    /// [`load_broker`](Self::load_broker) for a caller that uses the whole result, and so needs no
    /// warning.
    #[doc(hidden)]
    pub fn load_whole_broker(&self, registry: &Registry) -> Result<Loaded, Error> {
        Loaded::read(self.entries::<Draft>(), registry)
    }

    /// Whether the file is that of a broker: it has `[server]` or `[performance]`, or it has topics
    /// and no section that only a node has. Returns false if the file cannot be read.
    pub fn is_of_broker(&self) -> bool {
        let mut ignored = Diagnostics::default();
        let file = self.file.as_ref().and_then(|path| TomlFile::read(path, &mut ignored));
        file.is_some_and(|file| {
            let names = file.top_level_keys();
            let has = |name: &str| names.iter().any(|it| it == name);
            let is_shared = |name: &str| ["topics", "admin", "log", "transports"].contains(&name);
            has("server")
                || has("performance")
                || has("topics") && names.iter().all(|name| is_shared(name))
        })
    }
}

impl Change {
    /// Returns the differences between two configurations of a broker.
    pub fn between_brokers(old: &Config, new: &Config) -> Self {
        Self::of(Draft::of(old.clone()), Draft::of(new.clone()))
    }
}

impl Settings {
    /// Returns what differs in `new`.
    pub fn change_to(&self, new: &Self) -> Change {
        Change::of(Draft::of(self.clone()), Draft::of(new.clone()))
    }

    /// Checks these settings, and reads the files that they name.
    ///
    /// # Errors
    /// [`Error`] with all problems.
    pub fn load(self, registry: &Registry) -> Result<Loaded, Error> {
        let entries = entries_of(&mut Draft::of(self.clone()), &mut Draft::default(), |_| false);
        let read = Loaded::read(entries.into(), registry)?;
        // The values that were read back may be rounded.
        Ok(Loaded { config: self.to_released(), read: self, ..read })
    }
}

impl Loaded {
    /// Checks a configuration that a program has made, and reads the files that it names.
    ///
    /// # Errors
    /// [`Error`] with all problems.
    pub fn of(config: Config, registry: &Registry) -> Result<Self, Error> {
        Settings::from(config).load(registry)
    }

    fn read(entries: Entries, registry: &Registry) -> Result<Self, Error> {
        let (read, key, checked) = kind::read(Draft::default(), entries, registry)?;
        let files = Files { key, token: checked.tokens.full.clone() };
        Ok(Self { config: read.to_released(), files, read, checked })
    }

    /// Returns the settings that have no effect, or not the one that they should have: at most 100.
    /// The broker starts, and logs them.
    pub fn warnings(&self) -> &[Problem] {
        &self.checked.warnings
    }

    /// Returns all settings, with the present values of [`config`](Self::config).
    pub fn to_settings(&self) -> Settings {
        self.read.clone().with_released(self.config.clone())
    }

    /// Reads the tokens of this configuration again, with the access lists of an edit that cannot be applied as a
    /// whole.
    #[doc(hidden)] // For the program, which applies the result if a reload is refused.
    pub fn refresh_credentials(&self, edited: Option<&Self>) -> Refreshed<Self> {
        let mut settings = self.to_settings();
        if let Some(edited) = edited.map(Self::to_settings) {
            take_access_to_topics(
                (&mut settings.config.broker, &mut settings.broker),
                (&edited.config.broker, &edited.broker),
            );
            if settings.config.admin.tcp.is_some() && edited.config.admin.tcp.is_some() {
                settings.admin_read_token = edited.admin_read_token;
            }
        }
        let (refreshed, ()) = self.checked.refresh(&settings.common(), |_| ());
        let Refreshed { loaded: checked, mut changed, problems } = refreshed;
        changed.extend(self.to_settings().change_to(&settings).live.into_iter().map(|it| it.key));
        let files = Files { key: self.files.key.clone(), token: checked.tokens.full.clone() };
        let loaded = Self { config: settings.to_released(), files, read: settings, checked };
        Refreshed { loaded, changed, problems }
    }

    /// Replaces the tokens in force whose files this configuration has read, too. Returns whether any has changed.
    pub(crate) fn renew_tokens(&self, in_force: &Settings, tokens: &mut AdminTokens) -> bool {
        tokens.renew(&in_force.common(), &self.to_settings().common(), self.admin_tokens())
    }

    /// Returns the tokens of the admin API.
    pub(crate) fn admin_tokens(&self) -> AdminTokens {
        self.checked.tokens_with(self.files.token.clone())
    }

    /// Returns the certificates of the broker, read and checked.
    pub(crate) fn certificates(&self) -> Option<&LiveCertificates> {
        self.checked.certificates.as_ref()
    }

    /// Returns all keys with their values, in the order of the table.
    pub fn settings(&self) -> Vec<Setting> {
        merge::settings(&mut Draft::of(self.to_settings()), &self.checked.locations, |_| {
            Origin::Default
        })
    }
}

/// Returns a sample configuration of a broker, with a topic.
pub fn sample() -> String {
    let sections = sections(&mut Draft::default(), |_| false);
    let mut topic = topic::example();
    let rows = topic::KEYS.iter().map(|key| {
        let row = row(key, &mut topic, ["name", "routing"].contains(&key.path));
        format!("\n{row}")
    });
    format!("{HEAD}{sections}{TAIL}{TOPICS_HEAD}{}", rows.collect::<String>())
}

/// The configuration of a broker that is no node, while its sources are merged.
#[derive(Clone, Debug, Default)]
pub(super) struct Draft {
    pub(super) settings: Settings,
    pub(super) hosted: HostedDraft,
}

/// What all brokers have, whether they stand alone or in a node, while the sources are merged.
#[derive(Clone, Debug, Default)]
pub(super) struct HostedDraft {
    pub(super) limits: Limits,
    pub(super) settings: BrokerSettings,
    pub(super) topics: Vec<topic::Draft>,
    /// The files of the certificates, of which some may be missing.
    pub(super) certificates: Certificates,
    /// The publish window, if it is configured.
    pub(super) publish_window: Option<usize>,
}

/// The paths of the keys of a [`HostedDraft`] that checks name. Each kind of configuration has them in
/// another section.
pub(super) struct BrokerKeys {
    pub(super) listen: &'static str,
    #[cfg(feature = "nats")]
    pub(super) uplink: &'static str,
    pub(super) ca: &'static str,
    pub(super) cert: &'static str,
    pub(super) key: &'static str,
    pub(super) memory: &'static str,
    pub(super) publish_window: &'static str,
}

impl Draft {
    pub(super) fn of(settings: impl Into<Settings>) -> Self {
        let settings: Settings = settings.into();
        Self { hosted: HostedDraft::of(&settings.config.broker, &settings.broker), settings }
    }

    /// Returns the settings, once their checks have found no problem.
    pub(super) fn finish(self) -> Settings {
        let Self { mut settings, hosted } = self;
        (settings.config.broker, settings.broker) = hosted.finish();
        settings
    }
}

impl HostedDraft {
    pub(super) fn of(config: &rumormill_broker::Config, settings: &BrokerSettings) -> Self {
        Self {
            limits: config.limits,
            settings: settings.clone(),
            topics: topic::drafts(&config.topics),
            certificates: settings.certificates.clone().into(),
            publish_window: topic::explicit_publish_window(config),
        }
    }

    /// Returns the topics with the limits, and the newer settings, once their checks have found no problem.
    pub(super) fn finish(self) -> (rumormill_broker::Config, BrokerSettings) {
        let Self { limits, mut settings, topics, certificates, publish_window } = self;
        settings.certificates = certificates.files();
        (topic::config(limits, topics, publish_window), settings)
    }
}

impl Deref for Draft {
    type Target = Settings;

    fn deref(&self) -> &Settings {
        &self.settings
    }
}

impl DerefMut for Draft {
    fn deref_mut(&mut self) -> &mut Settings {
        &mut self.settings
    }
}

impl ConfigKind for Draft {
    type Settings = Settings;
    type Files = Option<SecretKey>;
    type Other = draft::Draft;
    const COMMAND: &'static str = "broker";
    const BROKER_KEYS: BrokerKeys = table::PATHS_OF_BROKER;
    const SECTIONS: &'static [&'static [Key<Self>]] = table::OF_BROKER;

    fn common(&self) -> Common {
        self.settings.common()
    }

    fn transports(&mut self) -> &mut BTreeMap<Box<str>, Options> {
        &mut self.settings.config.transports
    }

    fn topics(&mut self) -> &mut Vec<topic::Draft> {
        &mut self.hosted.topics
    }

    fn hosted(&self) -> &HostedDraft {
        &self.hosted
    }

    fn check(checks: &mut Checks<'_, Self>) {
        checks.check_server();
    }

    fn read_files(self, loader: &mut FileLoader<'_>) -> (Settings, Self::Files) {
        let key = loader.load("server.identity", self.config.server.identity.as_deref(), load_key);
        (self.finish(), key)
    }

    fn broker_key(key: &Self::Files) -> SecretKey {
        key.clone().unwrap_or_else(SecretKey::generate)
    }
}

/// Lets the transports of these addresses carry frames of `max_frame` bytes, unless their
/// `max_message` is set. None of them may have been built.
pub(crate) fn carry_frames(
    registry: &Registry,
    addrs: &[Addr],
    max_frame: usize,
) -> rumormill_registry::Result<()> {
    for factory in registry.factories().filter(|it| it.caps.max_message < max_frame) {
        let is_used = addrs.iter().any(|addr| addr.scheme() == factory.scheme);
        let mut context = registry.context(factory.scheme)?;
        if is_used && has_max_message(factory) && context.options.get(MAX_MESSAGE).is_none() {
            context.options.insert(MAX_MESSAGE, max_frame.to_string());
            registry.configure(factory.scheme, context)?;
        }
    }
    Ok(())
}

/// Whether the length of the longest message is an option of the transport.
pub(super) fn has_max_message(factory: &Factory) -> bool {
    factory.options.iter().any(|option| option.name == MAX_MESSAGE)
}

/// The option of a transport for the longest message that it carries.
pub(super) const MAX_MESSAGE: &str = "max_message";
/// The address of a broker for which none is configured. Only this machine can reach it.
pub const DEFAULT_ADDRESS: &str = "tcp://127.0.0.1:4322";
const HEAD: &str = "\
# The configuration of a broker. What stands behind a # without a space has its default, and need not
# be set. A variable such as RUMORMILL__SERVER__MEMORY overrides server.memory here, and a flag such
# as `--set server.memory=1GiB` overrides both. A running broker that reads this again takes over what
# is marked (live), unless anything else has changed, too; topics come and go with their tables.
";
const TOPICS_HEAD: &str = "
# A topic. Repeat the table for each.
[[topics]]
";

#[cfg(test)]
mod tests;
