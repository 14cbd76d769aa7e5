//! Which messages topics keep for later subscribers.

use std::{collections::BTreeMap, time::Duration};

use rumormill_broker::{Retention, TopicName};
use rumormill_transport_api::Options;

use super::TOPIC_RETENTION;

/// Returns what a configuration keeps beside the options of transports: programs may list all fields
/// of a topic's struct, so it cannot get another one.
pub(super) fn of(transports: &BTreeMap<Box<str>, Options>) -> BTreeMap<TopicName, Retention> {
    let options = transports.get(TOPIC_RETENTION).into_iter().flat_map(Options::iter);
    options.filter_map(|(name, text)| Some((name.parse().ok()?, parse(text)?))).collect()
}

/// Puts it there.
pub(super) fn keep_in(
    transports: &mut BTreeMap<Box<str>, Options>,
    retention: &BTreeMap<TopicName, Retention>,
) {
    transports.remove(TOPIC_RETENTION);
    if !retention.is_empty() {
        let options = retention.iter().map(|(name, it)| (name.as_str(), show(it)));
        transports.insert(TOPIC_RETENTION.into(), options.collect());
    }
}

/// Returns a limit in messages and in time. The bytes are those of the topic.
pub(super) fn retention(messages: usize, max_age: Option<Duration>) -> Retention {
    let mut retention = Retention::default();
    (retention.messages, retention.max_age) = (messages, max_age);
    retention
}

fn parse(text: &str) -> Option<Retention> {
    let (messages, millis) = text.split_once(' ')?;
    let max_age = millis.parse().ok().map(Duration::from_millis);
    Some(retention(messages.parse().ok()?, max_age))
}

fn show(retention: &Retention) -> String {
    let millis = retention.max_age.map(|age| age.as_millis().to_string());
    format!("{} {}", retention.messages, millis.unwrap_or_default())
}
