//! A checked configuration of a node, and where each value comes from.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{self, PathBuf},
};

use rumormill_endpoint as endpoint;
use rumormill_gossip::ChosenQuota;
#[cfg(feature = "broker")]
use rumormill_identity::SecretKey;
use rumormill_registry::Registry;
use rumormill_transport_api::Options;
use tracing::warn;

#[cfg(feature = "broker")]
use super::broker::{self, BrokerKeys, HostedDraft};
use super::{
    AdminTokens, Config, Identity, Preset, ProgramValues, Settings, Token,
    adaptive::{MAX_PEERS_KEY, QUOTA_KEYS},
    checks::Checks,
    credentials::Refreshed,
    draft::Draft,
    files::{FileLoader, Files},
    issuing::Issuing,
    key::{Key, KeyRef},
    kind::{self, Checked, ConfigKind},
    loopback,
    merge::{entries_of, settings},
    origin::Origin,
    pasted,
    problem::{Error, Problem, SECRETS},
    rule::{OneOf, Rule},
    service::Common,
    sources::{Entries, Entry, Setting, Sources},
    table::{self, PRESETS},
    topic,
    value::RawValue,
};
#[cfg(feature = "broker")]
use crate::live_certificates::LiveCertificates;
use crate::tickets::Secret;

/// A checked configuration of a node, and where each value comes from.
#[derive(Debug)]
pub struct Loaded {
    /// The settings that version 0.2 has; [`to_settings`](Self::to_settings) returns all.
    pub config: Config,
    /// The contents of the files that it names.
    pub(crate) files: Files,
    pub(crate) issuing: Issuing,
    /// The absolute path of its file; empty if its sources have none, and `None` if that is not known.
    pub(crate) file: Option<String>,
    /// All settings as they were read. A program may have changed `config` since.
    read: Settings,
    checked: Checked,
    /// Whether a source sets `reach.loopback`.
    is_loopback_set: bool,
    /// The value of `reach.directories`, if no source sets it.
    default_directories: Option<Vec<PathBuf>>,
}

impl Sources {
    /// Loads and checks the configuration of a node, and reads the files that it names. The
    /// transports of `registry` have to accept its addresses and options. None of them is built.
    ///
    /// Logs a warning for keys that are newer than version 0.2, since [`Loaded::config`] lacks them.
    ///
    /// # Errors
    /// [`Error`] with all problems.
    pub fn load(&self, registry: &Registry) -> Result<Loaded, Error> {
        let loaded = self.load_whole(registry)?;
        Settings::from(loaded.config.clone()).change_to(&loaded.read).warn_of_newer_keys();
        Ok(loaded)
    }

    /// [`load`](Self::load) for a caller that uses the whole result, and so needs no warning.
    #[doc(hidden)]
    pub fn load_whole(&self, registry: &Registry) -> Result<Loaded, Error> {
        self.load_with(&ProgramValues::default(), None, registry)
    }

    /// Loads the sources, and then the values of a program, which override them.
    pub(crate) fn load_with(
        &self,
        values: &ProgramValues,
        identity: Option<Identity>,
        registry: &Registry,
    ) -> Result<Loaded, Error> {
        let mut entries = self.entries::<Draft>();
        entries.list.extend(values.entries());
        entries.add_state_dir(self.file.as_deref());
        entries.choose_secret();
        let file = match &self.file {
            Some(_) if self.is_from_pipe() => None,
            Some(file) => path::absolute(file).ok().and_then(|it| it.to_str().map(String::from)),
            None => Some(String::new()),
        };
        Ok(Loaded { file, ..Loaded::read(entries, identity, registry)? })
    }
}

impl Loaded {
    /// Checks a configuration that a program has made, and reads the files that it names.
    ///
    /// # Errors
    /// [`Error`] with all problems.
    pub fn of(config: Config, registry: &Registry) -> Result<Self, Error> {
        Self::of_settings(None, config.into(), |_| false, registry)
    }

    /// The keys for which `is_set` holds count as set even if they have their defaults.
    fn of_settings(
        identity: Option<Identity>,
        settings: Settings,
        is_set: impl Fn(&str) -> bool,
        registry: &Registry,
    ) -> Result<Self, Error> {
        let mut default = Draft::new(settings.config.node.preset);
        let is_listed = |path: &str| path == PRESET || is_set(path);
        let mut entries = entries_of(&mut Draft::of(settings.clone()), &mut default, is_listed);
        // Those entries have only the fingerprints of secrets.
        let mut secrets = ProgramValues::default();
        secrets.extend(SECRETS, settings.secrets.iter().map(Secret::reveal));
        entries.retain(|entry| entry.path != SECRETS);
        entries.extend(secrets.entries().filter(|_| !settings.secrets.is_empty()));
        let read = Self::read(entries.into(), identity, registry)?;
        // The values that were read back may be rounded.
        let mut settings = settings;
        settings.config.node.name.clone_from(&read.config.node.name);
        Ok(Self { config: settings.to_released(), read: settings, ..read })
    }

    fn read(
        entries: Entries,
        identity: Option<Identity>,
        registry: &Registry,
    ) -> Result<Self, Error> {
        let defaults = Draft { identity, ..Draft::new(preset(&entries.list)) };
        let (read, (files, issuing), checked) = kind::read(defaults, entries, registry)?;
        warn_of_names(&read.config);
        let files = Files { token: checked.tokens.full.clone(), ..files };
        let is_loopback_set = checked.locations.contains_key(loopback::KEY);
        let default_directories = (!checked.locations.contains_key(loopback::DIRECTORIES_KEY))
            .then(|| read.config.reach.directories.clone());
        let config = read.to_released();
        Ok(Self {
            config,
            files,
            issuing,
            file: None,
            read,
            checked,
            is_loopback_set,
            default_directories,
        })
    }

    /// Returns the settings that have no effect, or not the one that they should have: at most 100.
    /// The node starts, and logs them.
    pub fn warnings(&self) -> &[Problem] {
        &self.checked.warnings
    }

    /// Returns all settings, with the present values of [`config`](Self::config).
    pub fn to_settings(&self) -> Settings {
        self.read.clone().with_released(self.config.clone())
    }

    /// Returns the configuration of the node's endpoint.
    pub(crate) fn endpoint(&self) -> endpoint::Config {
        let mut config = self.config.endpoint(&self.files);
        if self.is_set(MAX_PEERS_KEY) {
            config.max_peers = self.config.endpoint.max_peers;
        }
        config
    }

    /// Returns which values of the quota a source sets.
    pub(crate) fn chosen_quota(&self) -> ChosenQuota {
        let [per_second, burst, bytes_per_second] = QUOTA_KEYS.map(|key| self.is_set(key));
        ChosenQuota { per_second, burst, bytes_per_second }
    }

    /// Whether a source sets this key, perhaps to its default.
    fn is_set(&self, key: &str) -> bool {
        self.checked.locations.contains_key(key)
    }

    /// Whether `reach.loopback` has its default, which depends on addresses that a reload can change.
    pub(crate) fn has_default_loopback(&self, registry: &Registry) -> bool {
        let transports = &mut |scheme: &str| registry.transport(scheme).ok();
        let default = self.config.node.preset.reach().loopback
            || loopback::is_only_on_loopback(&self.to_settings(), transports);
        self.config.reach.loopback == default && !self.is_loopback_set
    }

    /// Whether `reach.directories` has its default, which also depends on the modes of directories.
    pub(crate) fn has_default_directories(&self) -> bool {
        self.default_directories.as_ref() == Some(&self.config.reach.directories)
    }

    /// Gives the keys that a program has not edited in these settings the values that they have in `other`.
    pub(crate) fn rebase(&self, edited: Settings, other: &Self) -> Settings {
        let [mut before, mut after, mut edited] =
            [self.to_settings(), other.to_settings(), edited].map(Draft::of);
        for key in KeyRef::all(&mut after) {
            let old = key.show(&mut before);
            if let Some(new) = key.show(&mut after).filter(|new| Some(new) != old.as_ref())
                && key.show(&mut edited) == old
            {
                let invalid = key.read(&RawValue::from_value(&new), &mut edited);
                debug_assert!(invalid.is_empty(), "a key reads what it shows");
            }
        }
        edited.settings
    }

    /// Checks these settings again after a program has edited them.
    pub(crate) fn edited(
        &self,
        identity: Option<Identity>,
        mut settings: Settings,
        registry: &Registry,
    ) -> Result<Self, Error> {
        // The program may have added a directory that the default has already.
        let mut listed = BTreeSet::new();
        settings.config.reach.directories.retain(|directory| listed.insert(directory.clone()));
        let edited = Self::of_settings(identity, settings, |key| self.is_set(key), registry)?;
        let default_directories = self.default_directories.clone();
        Ok(Self {
            file: self.file.clone(),
            is_loopback_set: self.is_loopback_set,
            default_directories,
            ..edited
        })
    }

    /// Reads the credentials of this configuration again, with the admission and the access lists of an edit that
    /// cannot be applied as a whole.
    #[doc(hidden)] // For the program, which applies the result if a reload is refused.
    pub fn refresh_credentials(&self, edited: Option<&Self>) -> Refreshed<Self> {
        let mut settings = self.to_settings();
        if let Some(edited) = edited {
            settings.take_access(edited.to_settings());
        }
        let (refreshed, (files, issuing)) = self.checked.refresh(&settings.common(), |loader| {
            loader.refresh_node_files(&mut settings, &self.files, &self.issuing)
        });
        let Refreshed { loaded: checked, mut changed, problems } = refreshed;
        changed.extend(issuing.changes_since(&self.issuing, files.ticket != self.files.ticket));
        changed.extend(self.to_settings().change_to(&settings).live.into_iter().map(|it| it.key));
        let loaded = Self {
            config: settings.to_released(),
            files: Files { token: checked.tokens.full.clone(), ..files },
            issuing,
            file: self.file.clone(),
            read: settings,
            checked,
            is_loopback_set: self.is_loopback_set,
            default_directories: self.default_directories.clone(),
        };
        Refreshed { loaded, changed, problems }
    }

    /// Replaces the tokens in force whose files this configuration has read, too. Returns whether any has changed.
    pub(crate) fn renew_tokens(&self, in_force: &Settings, tokens: &mut AdminTokens) -> bool {
        tokens.renew(&in_force.common(), &self.to_settings().common(), self.admin_tokens())
    }

    /// Returns the token of `admin.token`.
    #[doc(hidden)]
    pub fn token(&self) -> Option<&Token> {
        self.files.token.as_ref()
    }

    /// Returns the token of `admin.service_token`.
    #[doc(hidden)]
    pub fn service_token(&self) -> Option<&Token> {
        self.checked.tokens.service.as_ref()
    }

    /// Returns the tokens of the admin API.
    pub(crate) fn admin_tokens(&self) -> AdminTokens {
        self.checked.tokens_with(self.files.token.clone())
    }

    /// Returns the certificates of the broker, read and checked.
    #[cfg(feature = "broker")]
    pub(crate) fn certificates(&self) -> Option<&LiveCertificates> {
        self.checked.certificates.as_ref()
    }

    /// Returns all keys with their values, in the order of the table.
    pub fn settings(&self) -> Vec<Setting> {
        let preset = self.config.node.preset;
        let mut lan = Draft::new(Preset::default());
        let mut presets = Draft::new(preset);
        settings(&mut Draft::of(self.to_settings()), &self.checked.locations, |key| {
            if key.show(&mut lan) == key.show(&mut presets) {
                Origin::Default
            } else {
                Origin::Preset(preset)
            }
        })
    }
}

impl ConfigKind for Draft {
    type Settings = Settings;
    type Files = (Files, Issuing);
    #[cfg(feature = "broker")]
    type Other = broker::Draft;
    #[cfg(feature = "broker")]
    const COMMAND: &'static str = "node";
    #[cfg(feature = "broker")]
    const BROKER_KEYS: BrokerKeys = table::PATHS_OF_NODE;
    const SECTIONS: &'static [&'static [Key<Self>]] = table::OF_NODE;

    fn common(&self) -> Common {
        self.settings.common()
    }

    fn transports(&mut self) -> &mut BTreeMap<Box<str>, Options> {
        &mut self.settings.config.transports
    }

    fn topics(&mut self) -> &mut Vec<topic::Draft> {
        &mut self.hosted.topics
    }

    #[cfg(feature = "broker")]
    fn hosted(&self) -> &HostedDraft {
        &self.hosted
    }

    fn check(checks: &mut Checks<'_, Self>) {
        checks.draft.name_state_files(&checks.locations);
        let settings = checks.draft.settings.clone();
        let transports = &mut |scheme: &str| checks.trial(scheme, &Options::default());
        let is_only_on_loopback = loopback::is_only_on_loopback(&settings, transports);
        let private_directories = loopback::private_directories(&settings.config, transports);
        if !checks.locations.contains_key(loopback::KEY) {
            checks.draft.reach.loopback |= is_only_on_loopback;
        }
        if !checks.locations.contains_key(loopback::DIRECTORIES_KEY)
            && checks.draft.reach.directories.is_empty()
        {
            checks.draft.reach.directories = private_directories;
        }
        checks.check_node();
    }

    fn read_files(mut self, loader: &mut FileLoader<'_>) -> (Settings, Self::Files) {
        let identity = self.identity.take();
        let mut settings = self.finish();
        let files = loader.node_files(&mut settings, identity);
        (settings, files)
    }

    #[cfg(feature = "broker")]
    fn broker_key(files: &Self::Files) -> SecretKey {
        files.0.key.clone()
    }
}

/// Logs names that have spaces or quotes around them. The cluster would be another one.
fn warn_of_names(Config { node, .. }: &Config) {
    for (key, name) in [("node.cluster", &node.cluster), ("node.name", &node.name)] {
        if pasted::unwrapped(name) != &**name {
            warn!("{key} is {name:?}, with the spaces or quotes around it; leave them out");
        }
    }
}

/// Returns the preset of the last source that sets it. The defaults of other keys depend on it.
fn preset(entries: &[Entry]) -> Preset {
    let entry = entries.iter().rfind(|entry| entry.path == PRESET);
    let preset = entry.and_then(|entry| OneOf(PRESETS).read(&entry.raw_value, &mut Vec::new()));
    preset.unwrap_or_default()
}

impl Preset {
    pub(crate) fn name(self) -> &'static str {
        let name = PRESETS.iter().find(|(_, preset)| *preset == self);
        name.expect("invariant: every preset is in the table").0
    }
}

const PRESET: &str = "node.preset";
