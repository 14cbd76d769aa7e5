//! A broker's configuration while its sources are merged.

use std::ops::{Deref, DerefMut};

use super::Settings;
use crate::config::{certificates::Certificates, topic_keys};

/// A broker's configuration while its sources are merged.
#[derive(Clone, Debug, Default)]
pub(in crate::config) struct Draft {
    pub(in crate::config) settings: Settings,
    pub(in crate::config) topics: Vec<topic_keys::Draft>,
    /// The files of the certificates, of which some may be missing.
    pub(in crate::config) certificates: Certificates,
    /// The publish window, if it is configured.
    pub(in crate::config) publish_window: Option<usize>,
}

impl Draft {
    pub(in crate::config) fn of(settings: impl Into<Settings>) -> Self {
        let settings: Settings = settings.into();
        Self {
            topics: topic_keys::drafts(&settings.config.broker.topics, &settings.broker),
            certificates: settings.broker.certificates.clone().into(),
            publish_window: topic_keys::explicit_publish_window(&settings.config.broker),
            settings,
        }
    }

    /// Returns the settings, once their checks have found no problem.
    pub(in crate::config) fn finish(self) -> Settings {
        let Self { mut settings, topics, certificates, publish_window } = self;
        settings.broker.certificates = certificates.files();
        settings.broker.retention = topic_keys::retention(&topics);
        settings.broker.groups = topic_keys::groups(&topics);
        settings.config.broker = topic_keys::config(settings.config.broker, topics, publish_window);
        settings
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
