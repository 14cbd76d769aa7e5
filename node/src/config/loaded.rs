//! A checked configuration of a node, and where each value comes from.

use rumormill_registry::Registry;
use tracing::warn;

#[cfg(feature = "broker")]
use super::table::certificates::OF_NODE;
use super::{
    AdminTokens, Config, Identity, Preset, ProgramValues, Settings,
    checks::{Checks, Trials},
    diagnostics::{Diagnostics, SECRETS},
    draft::Draft,
    entry::Entry,
    files::{FileLoader, Files, Token},
    issuing::Issuing,
    merge::{Merger, entries_of, settings},
    origin::{KeyLocations, Origin},
    pasted,
    problem::{Error, Problem},
    rule::{OneOf, Rule},
    sources::{Completeness, Setting, Sources},
    table::PRESETS,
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
    pub files: Files,
    pub(crate) issuing: Issuing,
    /// The certificates of the hosted broker, read and checked.
    #[cfg(feature = "broker")]
    pub(crate) certificates: Option<LiveCertificates>,
    /// The token of `admin.read_token`.
    read_token: Option<Token>,
    /// All settings as they were read. A program may have changed `config` since.
    read: Settings,
    warnings: Vec<Problem>,
    locations: KeyLocations,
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
        let mut diagnostics = Diagnostics::default();
        let (mut entries, completeness) = self.entries::<Draft>(&mut diagnostics);
        entries.extend(values.entries());
        Loaded::read(entries, completeness, diagnostics, identity, registry)
    }
}

impl Loaded {
    /// Checks a configuration that a program has made, and reads the files that it names.
    ///
    /// # Errors
    /// [`Error`] with all problems.
    pub fn of(config: Config, registry: &Registry) -> Result<Self, Error> {
        Self::of_settings(None, config.into(), registry)
    }

    /// Checks a configuration like [`of`](Self::of), for a node whose key the program has in memory.
    /// The configuration then names no file of a key.
    ///
    /// # Errors
    /// [`Error`] with all problems.
    pub fn with_identity(
        identity: impl Into<Identity>,
        config: Config,
        registry: &Registry,
    ) -> Result<Self, Error> {
        Self::of_settings(Some(identity.into()), config.into(), registry)
    }

    pub(crate) fn of_settings(
        identity: Option<Identity>,
        settings: Settings,
        registry: &Registry,
    ) -> Result<Self, Error> {
        let mut default = Draft::new(settings.config.node.preset);
        let mut entries =
            entries_of(&mut Draft::of(settings.clone()), &mut default, |path| path == PRESET);
        // Those entries have only the fingerprints of secrets.
        let mut secrets = ProgramValues::default();
        secrets.extend(SECRETS, settings.secrets.iter().map(Secret::reveal));
        entries.retain(|entry| entry.path != SECRETS);
        entries.extend(secrets.entries().filter(|_| !settings.secrets.is_empty()));
        let (completeness, diagnostics) = (Completeness::Whole, Diagnostics::default());
        let read = Self::read(entries, completeness, diagnostics, identity, registry)?;
        // The values that were read back may be rounded.
        let mut settings = settings;
        settings.config.node.name.clone_from(&read.config.node.name);
        Ok(Self { config: settings.to_released(), read: settings, ..read })
    }

    fn read(
        entries: Vec<Entry>,
        completeness: Completeness,
        mut diagnostics: Diagnostics,
        identity: Option<Identity>,
        registry: &Registry,
    ) -> Result<Self, Error> {
        let mut merger = Merger::new(Draft::new(preset(&entries)), &mut diagnostics);
        merger.merge_all(entries);
        let Merger { draft, locations, invalid_keys, .. } = merger;
        // Without the file, the checks would miss keys that are set there.
        if completeness == Completeness::Partial {
            diagnostics = diagnostics.finish()?;
        }
        let mut checks = Checks {
            draft: Draft { identity, ..draft }.with_state_files(&locations),
            locations,
            invalid_keys,
            diagnostics,
            registry,
            trials: Trials::default(),
        };
        checks.run();
        let Checks { draft, locations, invalid_keys, mut diagnostics, .. } = checks;
        #[cfg(feature = "broker")]
        let certificates = draft.certificates.clone();
        let identity = draft.identity.clone();
        let mut read = draft.finish();
        let mut loader = FileLoader {
            locations: &locations,
            invalid_keys: &invalid_keys,
            diagnostics: &mut diagnostics,
        };
        let (files, issuing) = loader.node_files(&mut read, identity);
        let read_token = loader.read_token(read.admin_read_token.as_deref(), files.token.as_ref());
        #[cfg(feature = "broker")]
        let certificates = loader.certificates(OF_NODE, &certificates, &files.key);
        let config = read.to_released();
        let warnings = diagnostics.finish()?.into_warnings();
        warn_of_names(&config);
        Ok(Self {
            config,
            files,
            read_token,
            issuing,
            read,
            #[cfg(feature = "broker")]
            certificates,
            warnings,
            locations,
        })
    }

    /// Returns the settings that have no effect, or not the one that they should have: at most 100.
    /// The node starts, and logs them.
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
        let preset = self.config.node.preset;
        let (mut lan, mut presets) = (Draft::new(Preset::default()), Draft::new(preset));
        settings(&mut Draft::of(self.to_settings()), &self.locations, |key| {
            if key.show(&mut lan) == key.show(&mut presets) {
                Origin::Default
            } else {
                Origin::Preset(preset)
            }
        })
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
