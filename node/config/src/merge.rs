//! Merges the entries of all sources into a configuration, one after the other.

use std::collections::{BTreeSet, VecDeque};

use super::{
    key::{self, KeyRef},
    kind::ConfigKind,
    origin::{KeyLocation, KeyLocations, Layer, Origin, SourceLocation},
    pasted,
    problem::{Diagnostics, Fault, MISPLACED_SECRET, SECRETS},
    rule::InvalidValue,
    sources::{Entry, Setting},
    tags,
    value::{RawValue, RawValueKind, Value},
};
use crate::ticket_text::has_secret;

/// Keys without an effect, which stored files have since `config print` wrote them.
const RETIRED_KEYS: &[&str] = &["gossip.rumors.small"];

/// A draft of a configuration, and what is known of its keys.
pub(super) struct Merger<'a, K> {
    pub(super) draft: K,
    pub(super) locations: KeyLocations,
    /// Keys whose value was refused. Checks do not report contradictions with them.
    pub(super) invalid_keys: BTreeSet<String>,
    pub(super) diagnostics: &'a mut Diagnostics,
}

impl<'a, K: ConfigKind> Merger<'a, K> {
    /// Starts with the defaults.
    pub(super) fn new(draft: K, diagnostics: &'a mut Diagnostics) -> Self {
        Self { draft, locations: KeyLocations::new(), invalid_keys: BTreeSet::new(), diagnostics }
    }

    /// Merges the entries of all sources, each of which overrides those before it.
    pub(super) fn merge_all(&mut self, entries: Vec<Entry>) {
        let mut entries = VecDeque::from(entries);
        while let Some(mut entry) = entries.pop_front() {
            if let Some(names) = self.take_topic_names(&entry, &mut entries) {
                self.merge(names);
            }
            entry.path = self.indexed(entry.path);
            self.merge(entry);
        }
    }

    fn merge(&mut self, entry: Entry) {
        let Some(mut entry) = self.merge_topic(entry) else { return };
        if key::find::<K>(tags::KEY).is_some() {
            tags::to_list(&mut entry);
        }
        match (KeyRef::find(&entry.path), key::split_option_path(&entry.path)) {
            (Some(key), _) => self.set(&key, entry),
            (None, Some((Some(scheme), Some(option)))) if !entry.is_section => {
                let scheme = scheme.to_owned();
                let option = option.to_owned();
                self.set_option(&scheme, option, entry);
            }
            _ if RETIRED_KEYS.contains(&&*entry.path) => (),
            _ if key::is_section::<K>(&entry.path) => {
                let takes = format!("keys below it, as in {}", key::example_in::<K>(&entry.path));
                self.refuse(&entry, Fault::Malformed { takes: takes.into() });
            }
            _ if self.diagnostics.is_full() => self.diagnostics.count_omitted(),
            _ => {
                let is_in_file = entry.location.order.0 == Layer::File;
                let fault = match key::top_level::<K>(&entry.path).filter(|_| is_in_file) {
                    Some(key) => Fault::Misplaced { key },
                    None => Fault::Unknown { nearest: key::nearest_to::<K>(&entry.path) },
                };
                self.diagnostics.push(&entry.location, key::key_excerpt(&entry.path), None, fault);
            }
        }
    }

    /// Reports a problem with the whole value of an entry.
    pub(super) fn refuse(&mut self, entry: &Entry, fault: Fault) {
        let value = Some(entry.raw_value.excerpt());
        self.diagnostics.push(&entry.location, key::key_excerpt(&entry.path), value, fault);
    }

    pub(super) fn set(&mut self, key: &KeyRef<K>, mut entry: Entry) {
        let mut invalid = key.read(&entry.raw_value, &mut self.draft);
        if invalid.is_empty() && is_misplaced_secret(&entry) {
            invalid.push(InvalidValue::refused(&entry.raw_value, MISPLACED_SECRET));
        }
        if invalid.is_empty() {
            self.invalid_keys.remove(&entry.path)
        } else {
            self.invalid_keys.insert(entry.path.clone())
        };
        for InvalidValue { offset, value, fault } in invalid {
            if self.diagnostics.is_full() {
                self.diagnostics.count_omitted();
                continue;
            }
            let item = item_at(&entry, offset);
            let location = item.and_then(|index| entry.items.get(index));
            let location = location.unwrap_or(&entry.location);
            self.diagnostics.push(location, &*entry.path, Some(value), fault);
            // Keeps only the locations of the items that are in the draft.
            if let Some(index) = item {
                entry.items.remove(index);
            }
        }
        self.locations
            .insert(entry.path, KeyLocation { location: entry.location, items: entry.items });
    }

    fn set_option(&mut self, scheme: &str, option: String, entry: Entry) {
        let text = match &entry.raw_value.kind {
            RawValueKind::Boolean(value) => value.to_string(),
            // Only the transport knows which of its options are octal.
            RawValueKind::Octal { written, .. } => written.clone(),
            RawValueKind::Number(text)
            | RawValueKind::Unquoted(text)
            | RawValueKind::Text(text) => pasted::unwrapped(text).to_owned(),
            RawValueKind::List(_) | RawValueKind::Other(_) => {
                let takes = "one value, as in true, 128 or \"8MiB\"".into();
                return self.refuse(&entry, Fault::Malformed { takes });
            }
        };
        let options = self.draft.transports().entry(scheme.into()).or_default();
        let spelling = options.spelling(&option);
        let earlier = self.locations.get(&key::option_path(scheme, spelling));
        let layer = entry.location.order.0;
        // An option is overridden under either spelling. Within a file or the environment, no order says by which.
        if spelling != option
            && layer != Layer::Flags
            && earlier.is_some_and(|earlier| earlier.location.order.0 == layer)
        {
            let path = key::key_excerpt(&entry.path);
            return self.diagnostics.push(&entry.location, path, None, Fault::Duplicate);
        }
        options.insert(option, text);
        self.locations
            .insert(entry.path, KeyLocation { location: entry.location, items: entry.items });
    }
}

/// Returns all settings with their values, in the order of the table, and those of topics last.
/// `origin` returns where the default of a key comes from that no source sets.
pub(super) fn settings<K: ConfigKind>(
    draft: &mut K,
    locations: &KeyLocations,
    mut origin: impl FnMut(&KeyRef<K>) -> Origin,
) -> Vec<Setting> {
    let mut settings = Vec::new();
    let mut of_topics = Vec::new();
    for key in KeyRef::all(draft) {
        let Some(value) = key.show(draft) else { continue };
        let path = key.path();
        let origin = match locations.get(&path) {
            Some(found) => found.location.origin.clone(),
            None => origin(&key),
        };
        let setting = Setting { key: path.into(), value: value.redacted(), origin };
        match key {
            KeyRef::Key(_) => settings.push(setting),
            KeyRef::TopicKey(..) => of_topics.push(setting),
        }
    }
    settings.extend(transport_options(draft).into_iter().map(|(key, value)| {
        let origin = locations.get(&key).map(|found| found.location.origin.clone());
        Setting {
            key: key.into(),
            value: value.redacted(),
            origin: origin.unwrap_or(Origin::Default),
        }
    }));
    // Last, since in TOML all keys after a table of a list belong to it.
    settings.extend(of_topics);
    settings
}

/// Returns the entries that make `default` into `draft`, and those of the keys for which
/// `is_always` holds.
pub(super) fn entries_of<K: ConfigKind>(
    draft: &mut K,
    default: &mut K,
    is_always: impl Fn(&str) -> bool,
) -> Vec<Entry> {
    let mut all = Vec::new();
    for key in KeyRef::all(draft) {
        let Some(value) = key.show(draft) else { continue };
        let path = key.path();
        let differs = is_always(&path) || Some(&value) != key.show(default).as_ref();
        if key.is_set(draft).unwrap_or(differs) {
            all.push((path, value));
        }
    }
    all.extend(transport_options(draft));
    let entry = |(index, (path, value)): (usize, (String, Value))| {
        let location = SourceLocation { origin: Origin::Program, order: (Layer::Flags, index) };
        let raw_value = RawValue::from_value(&value);
        Entry { path, location, items: Vec::new(), raw_value, is_section: false }
    };
    all.into_iter().enumerate().map(entry).collect()
}

fn transport_options(draft: &mut impl ConfigKind) -> Vec<(String, Value)> {
    let all = draft.transports().iter();
    let all = all.flat_map(|(scheme, options)| {
        options.iter().map(move |(name, text)| (key::option_path(scheme, name), Value::text(text)))
    });
    all.collect()
}

/// Whether a value has a secret or an invitation that the node would look up, log or send to members. Clients
/// of a broker may have such a text as their password.
fn is_misplaced_secret(Entry { path, raw_value, .. }: &Entry) -> bool {
    let section = path.split('.').next().unwrap_or_default();
    let is_of_node = ["admin", "admission", "advertise", "discover", "join", "listen", "node"]
        .contains(&section);
    let mut values = raw_value.list().into_iter().flatten().chain([raw_value.clone()]);
    is_of_node && path != SECRETS && values.any(|value| value.text().is_some_and(has_secret))
}

/// Returns the index of the item that begins at this offset of the file.
fn item_at(entry: &Entry, offset: usize) -> Option<usize> {
    entry.items.iter().position(|item| item.order == (Layer::File, offset))
}
