//! The configuration of a broker that is no node, and where each value comes from.
//!
//! Programs use this as `rumormill::config::broker`, whose docs have an introduction.

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    ops::{Deref, DerefMut},
    path::PathBuf,
    time::Duration,
};

use rumormill_identity::{PkiFiles, SecretKey};
use rumormill_registry::Registry;
use rumormill_transport_api::{Addr, Factory, Options};

use super::{
    Admin, Broker, Change, Log,
    checks::Checks,
    credentials::{Refreshed, take_access_to_topics},
    draft,
    files::{FileLoader, load_key},
    hosted::{BrokerKeys, HostedDraft},
    key::Key,
    kind::{self, Checked, ConfigKind},
    merge::{self, entries_of},
    origin::Origin,
    problem::{Diagnostics, Error, Problem},
    service::configure_transports,
    sources::{Entries, Setting, Sources},
    table,
    template::{TAIL, row, sections},
    toml_file::TomlFile,
    topic,
};

/// All settings of a broker that is no node, grouped like its configuration file.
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
    /// As [`Broker::uplink`].
    #[cfg(feature = "nats")]
    pub uplink: Vec<Addr>,
    /// As [`Broker::open`].
    pub open: bool,
    /// As [`Broker::certificates`].
    pub certificates: Option<PkiFiles>,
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

    /// Returns what differs in `new`.
    pub fn change_to(&self, new: &Self) -> Change {
        Change::of(Draft::of(self.clone()), Draft::of(new.clone()))
    }

    /// Returns the settings that the broker of a node has, too.
    #[doc(hidden)]
    pub fn hosted(&self) -> Broker {
        Broker {
            listen: self.addresses().unwrap_or_default(),
            #[cfg(feature = "nats")]
            uplink: self.server.uplink.clone(),
            open: self.server.open,
            certificates: self.server.certificates.clone(),
            config: self.broker.clone(),
        }
    }

    fn set_hosted(&mut self, hosted: Broker) {
        #[cfg(feature = "nats")]
        self.server.uplink.clone_from(&hosted.uplink);
        self.server.open = hosted.open;
        self.server.certificates = hosted.certificates;
        self.broker = hosted.config;
    }
}

impl Default for Server {
    fn default() -> Self {
        Self {
            bind_address: None,
            socket_path: None,
            listen: Vec::new(),
            identity: None,
            #[cfg(feature = "nats")]
            uplink: Vec::new(),
            open: false,
            certificates: None,
            stop_deadline: Duration::from_secs(5),
        }
    }
}

/// A checked configuration of a broker, and where each value comes from.
#[derive(Debug)]
#[non_exhaustive]
pub struct Loaded {
    /// The settings.
    pub config: Config,
    /// The broker's key; `None` if no file is named.
    #[doc(hidden)]
    pub key: Option<SecretKey>,
    #[doc(hidden)]
    pub checked: Checked,
}

impl Sources {
    /// Loads and checks the configuration of a broker, and reads the files that it names. The transports of
    /// `registry` have to accept its addresses and options. None of them is built.
    ///
    /// # Errors
    /// [`Error`] with all problems.
    pub fn load_broker(&self, registry: &Registry) -> Result<Loaded, Error> {
        Loaded::read(self.entries::<Draft>(), registry)
    }

    /// Does the same, but unusable certificates are no error. The result serves only `Loaded::refresh_credentials`.
    #[doc(hidden)]
    pub fn load_broker_access(&self, registry: &Registry) -> Result<Loaded, Error> {
        let mut entries = self.entries::<Draft>();
        entries.diagnostics.ignores_certificates = true;
        Loaded::read(entries, registry)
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

impl Loaded {
    /// Checks a configuration that a program has made, and reads the files that it names.
    ///
    /// # Errors
    /// [`Error`] with all problems.
    pub fn of(config: Config, registry: &Registry) -> Result<Self, Error> {
        let entries = entries_of(&mut Draft::of(config.clone()), &mut Draft::default(), |_| false);
        // The values that were read back may be rounded.
        Ok(Self { config, ..Self::read(entries.into(), registry)? })
    }

    fn read(entries: Entries, registry: &Registry) -> Result<Self, Error> {
        let (config, key, checked) = kind::read(Draft::default(), entries, registry)?;
        Ok(Self { config, key, checked })
    }

    /// Returns the settings that have no effect, or not the one that they should have: at most 100.
    /// The broker starts, and logs them.
    pub fn warnings(&self) -> &[Problem] {
        &self.checked.warnings
    }

    /// Reads the tokens of this configuration again, with the access lists of an edit that cannot be applied as a
    /// whole.
    #[doc(hidden)] // For the program, which applies the result if a reload is refused.
    pub fn refresh_credentials(&self, edited: Option<&Self>) -> Refreshed<Self> {
        let mut config = self.config.clone();
        if let Some(edited) = edited {
            let mut hosted = config.hosted();
            take_access_to_topics(&mut hosted, &edited.config.hosted());
            config.set_hosted(hosted);
            config.admin.take_access(edited.config.admin.clone());
        }
        let (refreshed, ()) = self.checked.refresh(&config.admin, |_| ());
        let Refreshed { loaded: checked, mut changed, problems } = refreshed;
        changed.extend(self.config.change_to(&config).live.into_iter().map(|it| it.key));
        Refreshed { loaded: Self { config, key: self.key.clone(), checked }, changed, problems }
    }

    /// Returns all keys with their values, in the order of the table.
    pub fn settings(&self) -> Vec<Setting> {
        let mut draft = Draft::of(self.config.clone());
        merge::settings(&mut draft, &self.checked.locations, |_| Origin::Default)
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
    config: Config,
    pub(super) hosted: HostedDraft,
}

impl Draft {
    fn of(config: Config) -> Self {
        Self { hosted: HostedDraft::of(config.hosted()), config }
    }
}

impl Deref for Draft {
    type Target = Config;

    fn deref(&self) -> &Config {
        &self.config
    }
}

impl DerefMut for Draft {
    fn deref_mut(&mut self) -> &mut Config {
        &mut self.config
    }
}

impl ConfigKind for Draft {
    type Settings = Config;
    type Files = Option<SecretKey>;
    type Other = draft::Draft;
    const COMMAND: &'static str = "broker";
    const BROKER_KEYS: BrokerKeys = table::PATHS_OF_BROKER;
    const SECTIONS: &'static [&'static [Key<Self>]] = table::OF_BROKER;

    fn admin(&self) -> &Admin {
        &self.admin
    }

    fn transports(&mut self) -> &mut BTreeMap<Box<str>, Options> {
        &mut self.config.transports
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

    fn read_files(mut self, loader: &mut FileLoader<'_>) -> (Config, Self::Files) {
        let key = loader.load("server.identity", self.server.identity.as_deref(), load_key);
        self.config.set_hosted(self.hosted.finish());
        (self.config, key)
    }

    fn broker_key(key: &Self::Files) -> SecretKey {
        key.clone().unwrap_or_else(SecretKey::generate)
    }
}

/// Lets the transports of these addresses carry frames of `max_frame` bytes, unless their
/// `max_message` is set. None of them may have been built.
pub fn carry_frames(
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
