//! Logs the first trouble of each kind that a topic has.

use std::collections::BTreeSet;

use rumormill_transport_api::{excerpt, sync::Mutex};

use super::current_config::CurrentConfig;
use crate::{TopicName, topic::Trouble};

/// The troubles that were logged, by the entries of the configuration. So the topics of a pattern
/// share one line, however many clients create.
#[derive(Default)]
pub(crate) struct TroubleLog(Mutex<BTreeSet<(TopicName, Trouble)>>);

impl TroubleLog {
    pub(crate) fn log(&self, config: &CurrentConfig, topic: &TopicName, trouble: Trouble) {
        let Some((entry, _)) = config.entry(topic) else { return };
        if self.0.lock().insert((entry.clone(), trouble)) {
            tracing::warn!(topic = %excerpt(topic.as_str()), "{}", trouble.text());
        }
    }

    /// Forgets the entries that a configuration does not have.
    pub(crate) fn retain(&self, config: &CurrentConfig) {
        self.0.lock().retain(|(entry, _)| config.get().topics.contains_key(entry));
    }
}
