//! A node's configuration while its sources are merged.

use std::{
    collections::BTreeMap,
    ops::{Deref, DerefMut},
};

use rumormill_transport_api::Options;

#[cfg(not(feature = "broker"))]
use super::topic::HostedDraft;
use super::{
    Admin, Identity, Preset, Settings,
    checks::Checks,
    files::{FileLoader, Files},
    issuing::Issuing,
    key::Key,
    kind::ConfigKind,
    loopback,
    origin::KeyLocations,
    table, topic,
};
#[cfg(feature = "broker")]
use super::{
    broker,
    hosted::{BrokerKeys, HostedDraft},
};
use crate::state_files;

/// A node's configuration while its sources are merged.
#[derive(Clone, Debug)]
pub(super) struct Draft {
    settings: Settings,
    /// The key and the ticket, if the program passes them.
    pub(super) identity: Option<Identity>,
    pub(super) hosted: HostedDraft,
}

impl Draft {
    /// Returns the defaults of a preset, without cluster and admission.
    pub(super) fn new(preset: Preset) -> Self {
        let mut draft = Self::of(Settings::open("", preset));
        draft.admission.open = false;
        draft
    }

    pub(super) fn of(settings: Settings) -> Self {
        Self {
            identity: None,
            #[cfg(feature = "broker")]
            hosted: HostedDraft::of(settings.broker.clone()),
            #[cfg(not(feature = "broker"))]
            hosted: HostedDraft::default(),
            settings,
        }
    }

    /// Whether the program has chosen the key.
    pub(super) fn has_passed_key(&self) -> bool {
        self.identity.as_ref().is_some_and(|identity| !identity.is_default)
    }

    /// Names the files of the state directory for the keys that no source sets.
    fn name_state_files(&mut self, locations: &KeyLocations) {
        let Some(dir) = self.node.state_dir.clone() else { return };
        let is_unset = |key: &str| !locations.contains_key(key);
        if is_unset("node.identity") && !self.has_passed_key() {
            self.node.identity = Some(dir.join(state_files::KEY));
            if is_unset("node.ticket") && self.admission.issuers.is_some() {
                self.node.ticket = Some(dir.join(state_files::TICKET)).filter(|file| file.exists());
            }
        }
        if is_unset("admission.issuer_key") && self.admission.issuers.is_some() {
            self.admission.issuer_key =
                Some(dir.join(state_files::ISSUER_KEY)).filter(|file| file.exists());
        }
    }

    /// Returns the settings, once their checks have found no problem.
    pub(super) fn finish(self) -> Settings {
        Settings {
            #[cfg(feature = "broker")]
            broker: self.hosted.finish(),
            ..self.settings
        }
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

    fn admin(&self) -> &Admin {
        &self.admin
    }

    fn transports(&mut self) -> &mut BTreeMap<Box<str>, Options> {
        &mut self.settings.transports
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
        let private_directories = loopback::private_directories(&settings, transports);
        let reach = &mut checks.draft.reach;
        reach.default_loopback |= is_only_on_loopback;
        if reach.default_directories.is_empty() {
            reach.default_directories = private_directories;
        }
        checks.check_node();
    }

    fn read_files(mut self, loader: &mut FileLoader<'_>) -> (Settings, Self::Files) {
        let identity = self.identity.take();
        let mut settings = self.finish();
        let files = loader.node_files(&mut settings, identity);
        // Only a check: the start reads the files again, and then follows them.
        loader.check_mutual_tls(&settings, &files.0.key);
        (settings, files)
    }

    #[cfg(feature = "broker")]
    fn broker_key(files: &Self::Files) -> rumormill_identity::SecretKey {
        files.0.key.clone()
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
