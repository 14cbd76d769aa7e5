//! A checked configuration of a node, and where each value comes from.

use std::path;

use rumormill_endpoint::{self as endpoint, Secret};
use rumormill_registry::Registry;
use tracing::warn;

use super::{
    Endpoint, Identity, Preset, ProgramValues, Settings,
    credentials::Refreshed,
    draft::Draft,
    files::Files,
    issuing::Issuing,
    key::KeyRef,
    kind::{self, Checked},
    merge::{entries_of, settings},
    origin::Origin,
    pasted,
    preset::PRESETS,
    problem::{Error, Problem, SECRETS},
    rule::{OneOf, Rule},
    sources::{Entries, Entry, Setting, Sources},
    value::RawValue,
};

/// A checked configuration of a node, and where each value comes from. The builder's `load` returns it.
#[derive(Debug)]
#[non_exhaustive]
pub struct Loaded {
    #[doc(hidden)]
    pub settings: Settings,
    /// The contents of the files that it names.
    #[doc(hidden)]
    pub files: Files,
    #[doc(hidden)]
    pub issuing: Issuing,
    /// The absolute path of its file; empty if its sources have none, and `None` if that is not known.
    #[doc(hidden)]
    pub file: Option<String>,
    #[doc(hidden)]
    pub checked: Checked,
}

impl Loaded {
    /// Loads the sources and the values of a program, which override them, and reads the files that they name. The
    /// transports of `registry` have to accept the addresses and options. None of them is built.
    ///
    /// # Errors
    /// [`Error`] with all problems.
    #[doc(hidden)]
    pub fn load(
        sources: &Sources,
        values: &ProgramValues,
        registry: &Registry,
    ) -> Result<Self, Error> {
        let read = |values: &ProgramValues| {
            let mut entries = sources.entries::<Draft>();
            entries.diagnostics.ignores_certificates = values.ignores_certificates;
            entries.list.extend(values.entries());
            entries.add_state_dir(sources.file.as_deref());
            entries.choose_secret();
            Self::read(entries, values.identity.clone(), registry)
        };
        let mut loaded = read(values)?;
        if !values.edits.is_empty() {
            let mut settings = loaded.to_settings();
            values.edits.iter().for_each(|edit| edit(&mut settings));
            let has_moved = settings.node.state_dir != loaded.settings.node.state_dir;
            if has_moved || settings.node.preset != loaded.settings.node.preset {
                // The defaults of other keys follow the preset and the state directory.
                let mut values = values.clone();
                values.set_text(PRESET, settings.node.preset.name());
                if has_moved {
                    let dir = settings.node.state_dir.as_ref().map(|dir| dir.to_string_lossy());
                    values.set_text("node.state_dir", dir.as_deref().unwrap_or("off"));
                }
                let with_defaults = read(&values)?;
                settings = loaded.rebase(settings, &with_defaults);
                loaded = with_defaults;
            }
            let is_set = |key: &str| loaded.checked.locations.contains_key(key);
            loaded = Self::check(values.identity.clone(), settings, is_set, registry)?;
        }
        loaded.file = match &sources.file {
            Some(_) if sources.is_from_pipe() => None,
            Some(file) => path::absolute(file).ok().and_then(|it| it.to_str().map(String::from)),
            None => Some(String::new()),
        };
        Ok(loaded)
    }

    /// Checks settings that come from no source, and reads the files that they name.
    ///
    /// # Errors
    /// [`Error`] with all problems.
    #[doc(hidden)]
    pub fn of(settings: Settings, registry: &Registry) -> Result<Self, Error> {
        Self::check(None, settings, |_| false, registry)
    }

    /// The keys for which `is_set` holds count as set even if they have their defaults.
    fn check(
        identity: Option<Identity>,
        mut settings: Settings,
        is_set: impl Fn(&str) -> bool,
        registry: &Registry,
    ) -> Result<Self, Error> {
        let mut default = Draft::new(settings.node.preset);
        let is_listed = |path: &str| path == PRESET || is_set(path);
        let mut entries = entries_of(&mut Draft::of(settings.clone()), &mut default, is_listed);
        // Those entries have only the fingerprints of secrets.
        let mut secrets = ProgramValues::default();
        secrets.extend(SECRETS, settings.admission.secrets.iter().map(Secret::reveal));
        entries.retain(|entry| entry.path != SECRETS);
        entries.extend(secrets.entries().filter(|_| !settings.admission.secrets.is_empty()));
        let read = Self::read(entries.into(), identity, registry)?;
        // The values that were read back may be rounded, so only those count that follow from others.
        settings.node.name.clone_from(&read.settings.node.name);
        settings.reach.keep_defaults_of(&read.settings.reach);
        Ok(Self { settings, ..read })
    }

    fn read(
        entries: Entries,
        identity: Option<Identity>,
        registry: &Registry,
    ) -> Result<Self, Error> {
        let mut defaults = Draft::new(preset(&entries.list));
        defaults.identity = identity;
        let (settings, (files, issuing), checked) = kind::read(defaults, entries, registry)?;
        warn_of_names(&settings);
        Ok(Self { settings, files, issuing, file: None, checked })
    }

    /// Returns the settings that have no effect, or not the one that they should have: at most 100.
    /// The node starts, and logs them.
    pub fn warnings(&self) -> &[Problem] {
        &self.checked.warnings
    }

    /// Returns the settings.
    pub fn to_settings(&self) -> Settings {
        self.settings.clone()
    }

    /// Returns the configuration of the node's endpoint.
    #[doc(hidden)]
    pub fn endpoint(&self) -> endpoint::Config {
        let Settings { node, gossip, endpoint, reach, pool, .. } = &self.settings;
        let default = Endpoint::defaults();
        let max_peers = default.max_peers.max(gossip.members_max);
        endpoint::Config {
            ticket: self.files.ticket.clone(),
            reach: reach.policy(),
            signing: endpoint.signing,
            confidential: endpoint.confidential,
            require_post_quantum: endpoint.require_post_quantum,
            require_mutual_tls: self.settings.tls.required,
            max_message: endpoint.max_message,
            outbox: endpoint.outbox.or(default.outbox),
            inbox: endpoint.inbox.or(default.inbox),
            max_peers: endpoint.max_peers.unwrap_or(max_peers),
            max_conns: endpoint.max_conns,
            pool: *pool,
            max_accepted: endpoint.max_accepted,
            timeouts: endpoint.timeouts,
            idle: endpoint.idle,
            retry: endpoint.retry,
            ..endpoint::Config::new(&node.cluster, self.files.admission.clone())
        }
    }

    /// Gives the keys that a program has not edited in these settings the values that they have in `other`.
    fn rebase(&self, edited: Settings, other: &Self) -> Settings {
        let [mut before, mut after, mut edited] =
            [self.to_settings(), other.to_settings(), edited].map(Draft::of);
        for key in KeyRef::all(&mut after) {
            let old = key.show(&mut before);
            if let Some(new) = key.show(&mut after).filter(|new| Some(new) != old.as_ref())
                && key.show(&mut edited) == old
                && key.is_set(&mut edited).is_none()
            {
                let invalid = key.read(&RawValue::from_value(&new), &mut edited);
                debug_assert!(invalid.is_empty(), "a key reads what it shows");
            }
        }
        edited.finish()
    }

    /// Reads the credentials of this configuration again, with the admission and the access lists of an edit that
    /// cannot be applied as a whole.
    #[doc(hidden)] // For the program, which applies the result if a reload is refused.
    pub fn refresh_credentials(&self, edited: Option<&Self>) -> Refreshed<Self> {
        let mut settings = self.to_settings();
        if let Some(edited) = edited {
            settings.take_access(edited.to_settings());
        }
        let (refreshed, (files, issuing)) =
            self.checked.refresh(&settings.admin.clone(), |loader| {
                loader.refresh_node_files(&mut settings, &self.files, &self.issuing)
            });
        let Refreshed { loaded: checked, mut changed, problems } = refreshed;
        changed.extend(issuing.changes_since(&self.issuing, files.ticket != self.files.ticket));
        changed.extend(self.settings.change_to(&settings).live.into_iter().map(|it| it.key));
        let loaded = Self { settings, files, issuing, file: self.file.clone(), checked };
        Refreshed { loaded, changed, problems }
    }

    /// Returns all keys with their values, in the order of the table.
    pub fn settings(&self) -> Vec<Setting> {
        let preset = self.settings.node.preset;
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

/// Logs names that have spaces or quotes around them. The cluster would be another one.
fn warn_of_names(Settings { node, .. }: &Settings) {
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

const PRESET: &str = "node.preset";
