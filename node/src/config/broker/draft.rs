//! A broker's configuration while its sources are merged.

use std::collections::BTreeMap;

use super::Config;
use crate::config::{certificates::Certificates, topic_keys};

/// A broker's configuration while its sources are merged.
#[derive(Clone, Debug, Default)]
pub(in crate::config) struct Draft {
    pub(in crate::config) config: Config,
    pub(in crate::config) topics: Vec<topic_keys::Draft>,
    /// The files that [`Config::certificates`] returns.
    pub(in crate::config) certificates: Certificates,
    /// The origins that [`Config::admin_origins`] returns.
    pub(in crate::config) origins: Vec<Box<str>>,
    /// The publish window, if it is configured.
    pub(in crate::config) publish_window: Option<usize>,
}

impl Draft {
    pub(in crate::config) fn of(mut config: Config) -> Self {
        let certificates = Certificates::of(&config.transports);
        config.set_certificates(None);
        let origins = config.admin_origins();
        config.set_admin_origins(&[]);
        let topics = topic_keys::drafts(&config.broker.topics, &config.topic_retention());
        config.set_topic_retention(&BTreeMap::default());
        let publish_window = topic_keys::explicit_publish_window(&config.broker);
        Self { config, topics, certificates, origins, publish_window }
    }

    /// Returns the configuration, once its checks have found no problem.
    pub(in crate::config) fn finish(mut self) -> Config {
        self.certificates.keep_in(&mut self.config.transports);
        self.config.set_admin_origins(&self.origins);
        self.config.set_topic_retention(&topic_keys::retention(&self.topics));
        let broker = topic_keys::config(self.config.broker, self.topics, self.publish_window);
        Config { broker, ..self.config }
    }
}
