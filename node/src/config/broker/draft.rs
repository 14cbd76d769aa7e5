//! A broker's configuration while its sources are merged.

use std::ops::{Deref, DerefMut};

use rumormill_broker::{Config, Limits};

use super::Settings;
use crate::config::{BrokerSettings, certificates::Certificates, topic_keys};

/// The configuration of a broker that is no node, while its sources are merged.
#[derive(Clone, Debug, Default)]
pub(in crate::config) struct Draft {
    pub(in crate::config) settings: Settings,
    pub(in crate::config) hosted: HostedDraft,
}

/// What all brokers have, whether they stand alone or in a node, while the sources are merged.
#[derive(Clone, Debug, Default)]
pub(in crate::config) struct HostedDraft {
    pub(in crate::config) limits: Limits,
    pub(in crate::config) settings: BrokerSettings,
    pub(in crate::config) topics: Vec<topic_keys::Draft>,
    /// The files of the certificates, of which some may be missing.
    pub(in crate::config) certificates: Certificates,
    /// The publish window, if it is configured.
    pub(in crate::config) publish_window: Option<usize>,
}

/// The paths of the keys of a [`HostedDraft`] that checks name. Each kind of configuration has them in
/// another section.
pub(in crate::config) struct BrokerKeys {
    pub(in crate::config) listen: &'static str,
    #[cfg(feature = "nats")]
    pub(in crate::config) uplink: &'static str,
    pub(in crate::config) ca: &'static str,
    pub(in crate::config) cert: &'static str,
    pub(in crate::config) key: &'static str,
    pub(in crate::config) memory: &'static str,
    pub(in crate::config) publish_window: &'static str,
}

impl Draft {
    pub(in crate::config) fn of(settings: impl Into<Settings>) -> Self {
        let settings: Settings = settings.into();
        Self { hosted: HostedDraft::of(&settings.config.broker, &settings.broker), settings }
    }

    /// Returns the settings, once their checks have found no problem.
    pub(in crate::config) fn finish(self) -> Settings {
        let Self { mut settings, hosted } = self;
        (settings.config.broker, settings.broker) = hosted.finish();
        settings
    }
}

impl HostedDraft {
    pub(in crate::config) fn of(config: &Config, settings: &BrokerSettings) -> Self {
        Self {
            limits: config.limits,
            settings: settings.clone(),
            topics: topic_keys::drafts(&config.topics, settings),
            certificates: settings.certificates.clone().into(),
            publish_window: topic_keys::explicit_publish_window(config),
        }
    }

    /// Returns the topics with the limits, and the newer settings, once their checks have found no problem.
    pub(in crate::config) fn finish(self) -> (Config, BrokerSettings) {
        let Self { limits, mut settings, topics, certificates, publish_window } = self;
        settings.certificates = certificates.files();
        settings.retention = topic_keys::retention(&topics);
        settings.groups = topic_keys::groups(&topics);
        (topic_keys::config(limits, topics, publish_window), settings)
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
