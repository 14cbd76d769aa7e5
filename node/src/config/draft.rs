//! A node's configuration while its sources are merged.

use std::{
    collections::BTreeSet,
    ops::{Deref, DerefMut},
    path::PathBuf,
};

use rumormill_transport_api::NodeId;

#[cfg(feature = "broker")]
use super::broker::HostedDraft;
#[cfg(not(feature = "broker"))]
use super::topic::HostedDraft;
use super::{Admission, Config, Identity, Preset, Settings, origin::KeyLocations};
use crate::tickets::StateDir;

/// A node's configuration while its sources are merged. Several keys set parts of admission and
/// topics.
#[derive(Clone, Debug)]
pub(super) struct Draft {
    pub(super) settings: Settings,
    pub(super) admission: AdmissionDraft,
    /// The key and the ticket, if the program passes them.
    pub(super) identity: Option<Identity>,
    pub(super) hosted: HostedDraft,
}

/// The keys of admission, of which too few or too many may be set.
#[derive(Clone, Debug, Default)]
pub(super) struct AdmissionDraft {
    pub(super) open: Option<OpenAdmission>,
    pub(super) nodes: Option<BTreeSet<NodeId>>,
    pub(super) issuers: Option<BTreeSet<NodeId>>,
    pub(super) revocations: Option<Vec<PathBuf>>,
    pub(super) permissive: Option<bool>,
}

/// All nodes that know the name of the cluster may be members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct OpenAdmission;

impl Draft {
    /// Returns the defaults of a preset, without cluster and admission.
    pub(super) fn new(preset: Preset) -> Self {
        let settings = Settings::new(Config::preset("", Admission::Open, preset));
        Self { admission: AdmissionDraft::default(), ..Self::of(settings) }
    }

    pub(super) fn of(settings: impl Into<Settings>) -> Self {
        let settings: Settings = settings.into();
        let config = &settings.config;
        let mut admission = match config.admission.clone() {
            Admission::Open => {
                AdmissionDraft { open: Some(OpenAdmission), ..AdmissionDraft::default() }
            }
            Admission::Nodes(nodes) => {
                AdmissionDraft { nodes: Some(nodes), ..AdmissionDraft::default() }
            }
            Admission::Tickets { issuers, revocations } => {
                let revocations = (!revocations.is_empty()).then_some(revocations);
                let issuers = Some(issuers).filter(|it| !it.is_empty() || !settings.can_issue());
                AdmissionDraft { issuers, revocations, ..AdmissionDraft::default() }
            }
        };
        admission.permissive = settings.permissive_admission.then_some(true);
        Self {
            admission,
            identity: None,
            #[cfg(feature = "broker")]
            hosted: HostedDraft::of(&config.broker.config, &settings.broker),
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
    pub(super) fn name_state_files(&mut self, locations: &KeyLocations) {
        let Some(dir) = self.settings.state_dir.clone().map(StateDir::new) else { return };
        let is_unset = |key: &str| !locations.contains_key(key);
        if is_unset("node.identity") && !self.has_passed_key() {
            self.node.identity = Some(dir.key_file());
            if is_unset("node.ticket") && self.admission.issuers.is_some() {
                self.node.ticket = Some(dir.ticket_file()).filter(|file| file.exists());
            }
        }
        if is_unset("admission.issuer_key") && self.admission.issuers.is_some() {
            self.settings.issuer_key = Some(dir.issuer_key_file()).filter(|file| file.exists());
        }
    }

    /// Returns the settings, once their checks have found no problem.
    pub(super) fn finish(self) -> Settings {
        let Self { mut settings, admission, .. } = self;
        let AdmissionDraft { nodes, issuers, revocations, permissive, .. } = admission;
        settings.permissive_admission = permissive.unwrap_or_default();
        let issuers = issuers.or_else(|| settings.can_issue().then(BTreeSet::new));
        settings.config.admission = match (nodes, issuers) {
            (Some(nodes), _) => Admission::Nodes(nodes),
            (None, Some(issuers)) => {
                Admission::Tickets { issuers, revocations: revocations.unwrap_or_default() }
            }
            (None, None) => Admission::Open,
        };
        #[cfg(feature = "broker")]
        {
            (settings.config.broker.config, settings.broker) = self.hosted.finish();
        }
        settings
    }
}

impl Deref for Draft {
    type Target = Config;

    fn deref(&self) -> &Config {
        &self.settings.config
    }
}

impl DerefMut for Draft {
    fn deref_mut(&mut self) -> &mut Config {
        &mut self.settings.config
    }
}
