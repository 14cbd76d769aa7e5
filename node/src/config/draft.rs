//! A node's configuration while its sources are merged.

use std::{
    collections::BTreeSet,
    ops::{Deref, DerefMut},
    path::PathBuf,
};

use rumormill_transport_api::NodeId;

use super::{Admission, Config, Identity, Preset, topic_keys};
#[cfg(feature = "broker")]
use super::{Broker, certificates::Certificates};

/// A node's configuration while its sources are merged. Several keys set parts of admission and
/// topics.
#[derive(Clone, Debug)]
pub(super) struct Draft {
    pub(super) config: Config,
    /// Whether the node relays for others, which [`Config::relays`] tells.
    pub(super) is_relaying: bool,
    pub(super) admission: AdmissionDraft,
    /// The origins that [`Config::admin_origins`] returns.
    pub(super) origins: Vec<Box<str>>,
    /// The key and the ticket, if the program passes them.
    pub(super) identity: Option<Identity>,
    /// The topics of the hosted broker.
    pub(super) topics: Vec<topic_keys::Draft>,
    /// The files that [`Config::broker_certificates`] returns.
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
        let config = Config::preset("", Admission::Open, preset);
        Self {
            config,
            is_relaying: true,
            admission: AdmissionDraft::default(),
            origins: Vec::new(),
            identity: None,
            topics: Vec::new(),
            #[cfg(feature = "broker")]
            certificates: Certificates::default(),
            #[cfg(feature = "broker")]
            publish_window: None,
        }
    }

    pub(super) fn of(mut config: Config) -> Self {
        let is_relaying = config.relays();
        config.set_relays(true);
        let origins = config.admin_origins();
        config.set_admin_origins(&[]);
        #[cfg(feature = "broker")]
        let certificates = Certificates::of(&config.transports);
        #[cfg(feature = "broker")]
        config.set_broker_certificates(None);
        #[cfg(feature = "broker")]
        let retention = config.topic_retention();
        #[cfg(feature = "broker")]
        config.set_topic_retention(&Default::default());
        let admission = match config.admission.clone() {
            Admission::Open => {
                AdmissionDraft { open: Some(OpenAdmission), ..AdmissionDraft::default() }
            }
            Admission::Nodes(nodes) => {
                AdmissionDraft { nodes: Some(nodes), ..AdmissionDraft::default() }
            }
            Admission::Tickets { issuers, revocations } => {
                let revocations = (!revocations.is_empty()).then_some(revocations);
                AdmissionDraft { issuers: Some(issuers), revocations, ..AdmissionDraft::default() }
            }
        };
        Self {
            is_relaying,
            admission,
            origins,
            identity: None,
            #[cfg(feature = "broker")]
            topics: topic_keys::drafts(&config.broker.config.topics, &retention),
            #[cfg(not(feature = "broker"))]
            topics: Vec::new(),
            #[cfg(feature = "broker")]
            certificates,
            #[cfg(feature = "broker")]
            publish_window: topic_keys::explicit_publish_window(&config.broker.config),
            config,
        }
    }

    /// Returns the configuration, once its checks have found no problem.
    pub(super) fn finish(mut self) -> Config {
        self.config.set_relays(self.is_relaying);
        self.config.set_admin_origins(&self.origins);
        #[cfg(feature = "broker")]
        self.certificates.keep_in(&mut self.config.transports);
        #[cfg(feature = "broker")]
        self.config.set_topic_retention(&topic_keys::retention(&self.topics));
        let AdmissionDraft { nodes, issuers, revocations, .. } = self.admission;
        let admission = match (nodes, issuers) {
            (Some(nodes), _) => Admission::Nodes(nodes),
            (None, Some(issuers)) => {
                Admission::Tickets { issuers, revocations: revocations.unwrap_or_default() }
            }
            (None, None) => Admission::Open,
        };
        Config {
            admission,
            #[cfg(feature = "broker")]
            broker: Broker {
                config: topic_keys::config(
                    self.config.broker.config,
                    self.topics,
                    self.publish_window,
                ),
                ..self.config.broker
            },
            ..self.config
        }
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
