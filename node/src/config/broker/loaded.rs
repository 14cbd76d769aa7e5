//! A checked configuration of a broker, and where each value comes from.

use std::collections::BTreeMap;

use rumormill_identity::SecretKey;
use rumormill_registry::Registry;
use rumormill_transport_api::Options;

use super::{BrokerKeys, Config, Draft, HostedDraft, Settings};
use crate::{
    config::{
        AdminTokens, Change,
        checks::Checks,
        common::Common,
        diagnostics::Diagnostics,
        files::{FileLoader, Token, load_key},
        key::Key,
        kind::{self, Checked, ConfigKind},
        merge::{self, entries_of},
        origin::Origin,
        problem::{Error, Problem},
        sources::{Entries, Setting, Sources},
        table,
        toml_file::TomlFile,
        topic_keys,
    },
    live_certificates::LiveCertificates,
};

/// A checked configuration of a broker, and where each value comes from.
#[derive(Debug)]
pub struct Loaded {
    /// The settings that version 0.2 has; [`to_settings`](Self::to_settings) returns all.
    pub config: Config,
    /// The contents of the files that it names.
    pub files: Files,
    /// All settings as they were read. A program may have changed `config` since.
    read: Settings,
    checked: Checked,
}

/// The contents of the files that a broker's configuration names, read and checked.
#[derive(Clone, Debug)]
pub struct Files {
    /// The broker's key; `None` if no file is named.
    pub key: Option<SecretKey>,
    /// The token that clients of the admin API show over TCP.
    pub token: Option<Token>,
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

impl ConfigKind for Draft {
    type Settings = Settings;
    type Files = Option<SecretKey>;
    type Other = crate::config::draft::Draft;
    const COMMAND: &'static str = "broker";
    const BROKER_KEYS: BrokerKeys = table::PATHS_OF_BROKER;
    const SECTIONS: &'static [&'static [Key<Self>]] = table::OF_BROKER;

    fn common(&self) -> Common {
        self.settings.common()
    }

    fn transports(&mut self) -> &mut BTreeMap<Box<str>, Options> {
        &mut self.settings.config.transports
    }

    fn topics(&mut self) -> &mut Vec<topic_keys::Draft> {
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
