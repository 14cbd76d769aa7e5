//! A checked configuration of a broker, and where each value comes from.

use rumormill_identity::SecretKey;
use rumormill_registry::Registry;

use super::{Config, Draft, Settings};
use crate::{
    config::{
        AdminTokens, Change,
        checks::{Checks, Trials},
        diagnostics::Diagnostics,
        entry::Entry,
        files::{self, Token},
        merge::{self, Merger, entries_of},
        origin::{KeyLocations, Origin},
        problem::{Error, Problem},
        sources::{Completeness, Setting, Sources},
        table::certificates::OF_BROKER,
        toml_file::TomlFile,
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
    /// The certificates, read and checked.
    pub(crate) certificates: Option<LiveCertificates>,
    /// The token of `admin.read_token`.
    read_token: Option<Token>,
    /// All settings as they were read. A program may have changed `config` since.
    read: Settings,
    warnings: Vec<Problem>,
    locations: KeyLocations,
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
        let mut diagnostics = Diagnostics::default();
        let (entries, completeness) = self.entries::<Draft>(&mut diagnostics);
        Loaded::read(entries, completeness, diagnostics, registry)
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
        let (mut draft, mut default) = (Draft::of(self.clone()), Draft::default());
        let entries = entries_of(&mut draft, &mut default, |_| false);
        let read = Loaded::read(entries, Completeness::Whole, Diagnostics::default(), registry)?;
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

    fn read(
        entries: Vec<Entry>,
        completeness: Completeness,
        mut diagnostics: Diagnostics,
        registry: &Registry,
    ) -> Result<Self, Error> {
        let mut merger = Merger::new(Draft::default(), &mut diagnostics);
        merger.merge_all(entries);
        let Merger { draft, locations, invalid_keys, .. } = merger;
        // Without the file, the checks would miss keys that are set there.
        if completeness == Completeness::Partial {
            diagnostics = diagnostics.finish()?;
        }
        let mut checks = Checks {
            draft,
            locations,
            invalid_keys,
            diagnostics,
            registry,
            trials: Trials::default(),
        };
        checks.run_of_broker();
        let Checks { draft, locations, invalid_keys, mut diagnostics, .. } = checks;
        let certificates = draft.certificates.clone();
        let read = draft.finish();
        let config = read.to_released();
        let mut loader = files::FileLoader {
            locations: &locations,
            invalid_keys: &invalid_keys,
            diagnostics: &mut diagnostics,
        };
        let key =
            loader.load("server.identity", config.server.identity.as_deref(), files::load_key);
        let token = loader.load("admin.token", config.admin.token.as_deref(), files::load_token);
        let read_token = loader.read_token(read.admin_read_token.as_deref(), token.as_ref());
        let node = key.clone().unwrap_or_else(SecretKey::generate);
        let certificates = loader.certificates(OF_BROKER, &certificates, &node);
        let warnings = diagnostics.finish()?.into_warnings();
        let files = Files { key, token };
        Ok(Self { config, files, certificates, read_token, read, warnings, locations })
    }

    /// Returns the settings that have no effect, or not the one that they should have: at most 100.
    /// The broker starts, and logs them.
    pub fn warnings(&self) -> &[Problem] {
        &self.warnings
    }

    /// Returns all settings, with the present values of [`config`](Self::config).
    pub fn to_settings(&self) -> Settings {
        self.read.clone().with_released(self.config.clone())
    }

    /// Returns the tokens of the admin API.
    pub(crate) fn admin_tokens(&self) -> AdminTokens {
        AdminTokens { full: self.files.token.clone(), read: self.read_token.clone() }
    }

    /// Returns all keys with their values, in the order of the table.
    pub fn settings(&self) -> Vec<Setting> {
        merge::settings(&mut Draft::of(self.to_settings()), &self.locations, |_| Origin::Default)
    }
}
