//! A node's configuration while its sources are merged.

use std::{
    collections::BTreeSet,
    ops::{Deref, DerefMut},
    path::PathBuf,
};

use rumormill_transport_api::NodeId;

#[cfg(feature = "broker")]
use super::certificates::Certificates;
use super::{Admission, Config, Identity, Preset, Settings, origin::KeyLocations, topic_keys};
use crate::tickets::StateDir;

/// A node's configuration while its sources are merged. Several keys set parts of admission and
/// topics.
#[derive(Clone, Debug)]
pub(super) struct Draft {
    pub(super) settings: Settings,
    pub(super) admission: AdmissionDraft,
    /// The key and the ticket, if the program passes them.
    pub(super) identity: Option<Identity>,
    /// The topics of the hosted broker.
    pub(super) topics: Vec<topic_keys::Draft>,
    /// The files of the hosted broker's certificates, of which some may be missing.
    #[cfg(feature = "broker")]
    pub(super) certificates: Certificates,
    /// The publish window of the hosted broker, if it is configured.
    #[cfg(feature = "broker")]
    pub(super) publish_window: Option<usize>,
}

/// The keys of admission, of which too few or too many may be set.
#[derive(Clone, Debug, Default)]
pub(super) struct AdmissionDraft {
    pub(super) open: Option<OpenAdmission>,
    pub(super) nodes: Option<BTreeSet<NodeId>>,
    pub(super) issuers: Option<BTreeSet<NodeId>>,
    pub(super) revocations: Option<Vec<PathBuf>>,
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
        let admission = match config.admission.clone() {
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
        Self {
            admission,
            identity: None,
            #[cfg(feature = "broker")]
            topics: topic_keys::drafts(&config.broker.config.topics, &settings.broker),
            #[cfg(not(feature = "broker"))]
            topics: Vec::new(),
            #[cfg(feature = "broker")]
            certificates: settings.broker.certificates.clone().into(),
            #[cfg(feature = "broker")]
            publish_window: topic_keys::explicit_publish_window(&config.broker.config),
            settings,
        }
    }

    /// Names the files of the state directory for the keys that no source sets.
    pub(super) fn with_state_files(mut self, locations: &KeyLocations) -> Self {
        let Some(dir) = self.settings.state_dir.clone().map(StateDir::new) else { return self };
        let is_unset = |key: &str| !locations.contains_key(key);
        if is_unset("node.identity") && self.identity.is_none() {
            self.node.identity = Some(dir.key_file());
            if is_unset("node.ticket") && self.admission.issuers.is_some() {
                self.node.ticket = Some(dir.ticket_file()).filter(|file| file.exists());
            }
        }
        if is_unset("admission.issuer_key") && self.admission.issuers.is_some() {
            self.settings.issuer_key = Some(dir.issuer_key_file()).filter(|file| file.exists());
        }
        self
    }

    /// Returns the settings, once their checks have found no problem.
    pub(super) fn finish(self) -> Settings {
        let Self { mut settings, admission, .. } = self;
        let AdmissionDraft { nodes, issuers, revocations, .. } = admission;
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
            settings.broker.certificates = self.certificates.files();
            settings.broker.retention = topic_keys::retention(&self.topics);
            settings.broker.groups = topic_keys::groups(&self.topics);
            let broker = &mut settings.config.broker;
            broker.config =
                topic_keys::config(broker.config.clone(), self.topics, self.publish_window);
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
