//! Limits that a hub does not announce, and enforces by ending the conn.

use super::{error::HubError, hub_info::HubInfo};
use crate::TopicName;
use crate::nats::{reserved, subscriptions::subject};

/// What has made a hub end the last conns. The next conn leaves it out, so that it ends no further one.
#[derive(Default)]
pub(super) struct Refusals {
    subscribe: Vec<TopicName>,
    publish: Vec<TopicName>,
    max_payload: Option<usize>,
}

impl Refusals {
    /// Notes why a conn has ended, whose longest message had `longest` bytes. After any other end than a
    /// refusal all are forgotten, since the hub may have a new configuration.
    pub(super) fn learn(&mut self, error: &HubError, longest: usize) {
        match error {
            HubError::MaxPayload if longest > 1 => self.max_payload = Some(longest - 1),
            HubError::Permission(text) => {
                let is_publish = text.contains(" for Publish to ");
                let list = if is_publish { &mut self.publish } else { &mut self.subscribe };
                if list.len() >= MAX_SUBJECTS {
                    list.remove(0);
                }
                list.extend(refused_subject(text));
            }
            _ => *self = Self::default(),
        }
    }

    /// Narrows what a hub has announced.
    pub(super) fn apply(&self, info: &mut HubInfo) {
        info.import.deny.extend_from_slice(&self.subscribe);
        info.export.deny.extend_from_slice(&self.publish);
        info.limit_payload(self.max_payload);
    }
}

/// Returns the subject in `Permissions Violation for Publish to "SUBJECT"`.
fn refused_subject(text: &str) -> Option<TopicName> {
    let quoted: String = serde_json::from_str(text.get(text.find('"')?..)?).ok()?;
    subject(reserved::without_gateway(&quoted)?.as_bytes())
}

/// With more refused subjects in one direction, the oldest one is forgotten.
const MAX_SUBJECTS: usize = 256;
