//! Topics while a configuration is merged, checked and compared. Each is a table of the list
//! `[[topics]]`.

mod checks;

use std::collections::{BTreeMap, VecDeque};

use rumormill_broker::TopicName;
use rumormill_transport_api::excerpt;

use super::{
    difference::Difference,
    entry::Entry,
    key::{ReloadEffect, key_excerpt},
    key_ref::KeyRef,
    kind::ConfigKind,
    merge::Merger,
    origin::{KeyLocation, Layer},
    problem::Fault,
    raw_value::RawValue,
    topic_keys::{Draft, KEYS, LIST, is_list, path, routing_name, split},
    value::Value,
};

/// Returns the differences between topics of the same name, and which topics were added or removed.
pub(super) fn differences(old: &mut [Draft], new: &mut [Draft]) -> Vec<(ReloadEffect, Difference)> {
    let names = |drafts: &[Draft]| {
        let named = drafts.iter().enumerate();
        named
            .filter_map(|(index, draft)| Some((draft.name.clone()?, index)))
            .collect::<BTreeMap<_, _>>()
    };
    let (before, after) = (names(old), names(new));
    let all: BTreeMap<_, ()> = before.keys().chain(after.keys()).map(|name| (name, ())).collect();
    let mut differences = Vec::new();
    for name in all.into_keys() {
        let from = before.get(name).and_then(|index| old.get_mut(*index));
        let to = after.get(name).and_then(|index| new.get_mut(*index));
        match (from, to) {
            (Some(from), Some(to)) => differences.extend(topic_differences(name, from, to)),
            (from, to) => {
                let routing = |draft: Option<&mut Draft>| {
                    draft.map(|draft| Value::text(routing_name(draft.topic.routing)))
                };
                let key = format!("{LIST}.{name}").into();
                let (from, to) = (routing(from), routing(to));
                differences.push((ReloadEffect::Live, Difference { key, from, to }));
            }
        }
    }
    differences
}

fn topic_differences(
    name: &TopicName,
    from: &mut Draft,
    to: &mut Draft,
) -> Vec<(ReloadEffect, Difference)> {
    (from.buffer_bytes, to.buffer_bytes) = (Some(from.max_bytes()), Some(to.max_bytes()));
    (from.policy, to.policy) = (Some(from.policy()), Some(to.policy()));
    let mut differences = Vec::new();
    for key in KEYS {
        let (from, to) = (key.field.show(from), key.field.show(to));
        if from != to {
            let path = format!("{LIST}.{name}.{}", key.path).into();
            differences.push((key.reload, Difference { key: path, from, to }));
        }
    }
    differences
}

impl<K: ConfigKind> Merger<'_, K> {
    /// Removes the list of names from the flags after `entry`, if `entry` is a key of a topic that
    /// only this list can add. `--topic` comes after `--set`.
    pub(super) fn take_topic_names(
        &mut self,
        entry: &Entry,
        rest: &mut VecDeque<Entry>,
    ) -> Option<Entry> {
        if entry.location.order.0 != Layer::Flags || !entry.path.starts_with(LIST) {
            return None;
        }
        let count = self.draft.topics().len();
        let is_known = split(&self.indexed(entry.path.clone())).is_some_and(|(at, _)| at < count);
        // Another flag names the next topic.
        let name = path(count, "name");
        let is_named = entry.path == name || rest.iter().any(|later| later.path == name);
        if is_known || is_named {
            return None;
        }
        rest.remove(rest.iter().position(|later| is_list(&later.path))?)
    }

    /// Converts a path such as `topics.events.policy` to `topics[2].policy`, if there is a topic of
    /// this name.
    pub(super) fn indexed(&mut self, path: String) -> String {
        let found = path.strip_prefix(BY_NAME).and_then(|rest| rest.rsplit_once('.'));
        let found = found.and_then(|(name, key)| {
            let is_it = |draft: &Draft| draft.name.as_ref().is_some_and(|it| it.as_str() == name);
            Some(self::path(self.draft.topics().iter().position(is_it)?, key))
        });
        found.unwrap_or(path)
    }

    /// Merges the entry of a whole topic, or adds the topic of a key. Returns the entry if it is
    /// that of a key, which is not merged yet.
    pub(super) fn merge_topic(&mut self, entry: Entry) -> Option<Entry> {
        if is_list(&entry.path) {
            self.merge_topic_names(&entry);
            return None;
        }
        let count = self.draft.topics().len();
        let Some((index, name)) = split(&entry.path) else {
            if count == 0 || !entry.path.starts_with(BY_NAME) {
                return Some(entry);
            }
            let names = self.draft.topics().iter().filter_map(|draft| draft.name.as_ref());
            let names: Vec<_> = names.take(MAX_NAMES).map(TopicName::as_str).collect();
            let problem = format!(" names no topic; there are {}", names.join(", "));
            let fault = Fault::Unreadable { problem: problem.into() };
            self.diagnostics.push(&entry.location, key_excerpt(&entry.path), None, fault);
            return None;
        };
        if count < index {
            let problem = match count {
                0 => format!("is not there: there are no topics yet; begin with {LIST}[0]"),
                _ => format!("is not there: the next new topic is {LIST}[{count}]"),
            };
            self.refuse(&entry, Fault::Refused { problem: problem.into() });
            return None;
        }
        if count == index {
            self.add(index, &entry);
        }
        match name {
            Some(_) => Some(entry),
            None if entry.is_section => None,
            None => {
                let takes = format!("keys below it, as in {}", path(index, "name")).into();
                self.refuse(&entry, Fault::Malformed { takes });
                None
            }
        }
    }

    fn add(&mut self, index: usize, entry: &Entry) {
        self.draft.topics().push(Draft::default());
        let location = KeyLocation { location: entry.location.clone(), items: Vec::new() };
        self.locations.insert(format!("{LIST}[{index}]"), location);
    }

    /// Adds the topics of a list of names, as flags and variables have it, to those of the file.
    fn merge_topic_names(&mut self, entry: &Entry) {
        let names =
            entry.raw_value.list().filter(|items| items.iter().all(|it| it.text().is_some()));
        let Some(names) = names else {
            self.invalid_keys.insert(LIST.into());
            return self.refuse(entry, Fault::Malformed { takes: NAMES.into() });
        };
        for (item, raw_value) in names.iter().enumerate() {
            let text = raw_value.text().unwrap_or_default();
            let (name, routing) = text.rsplit_once(':').map_or((text, None), |(a, b)| (a, Some(b)));
            let index = self.draft.topics().len();
            let location = entry.items.get(item).unwrap_or(&entry.location).clone();
            let entry = |key: &str, text: &str| Entry {
                path: path(index, key),
                location: location.clone(),
                items: Vec::new(),
                raw_value: RawValue::unquoted(text),
                is_section: false,
            };
            self.add(index, &entry("name", name));
            for (key, text) in [("name", Some(name)), ("routing", routing)] {
                let key_ref = KeyRef::find(&path(index, key));
                if let (Some(key_ref), Some(text)) = (key_ref, text) {
                    self.set(&key_ref, entry(key, text));
                }
            }
        }
    }
}

/// Returns how errors name a topic, which may have no name.
fn display_name(index: usize, draft: &Draft) -> String {
    match &draft.name {
        Some(name) => excerpt(name.as_str()),
        None => format!("{LIST}[{index}]"),
    }
}

/// The number of topics that an error names.
const MAX_NAMES: usize = 10;
/// What comes before the name of a topic in a path.
const BY_NAME: &str = "topics.";
const NAMES: &str =
    "tables with [[topics]], or a list of names, as in [\"events\", \"tasks:queue\"]";
