//! Entries: the keys and values of one source, before they are merged.

use std::ffi::OsString;

use rumormill_transport_api::excerpt;

use super::{
    diagnostics::{Diagnostics, SECRETS},
    key,
    origin::{Layer, Origin, SourceLocation},
    problem::Fault,
    raw_value::RawValue,
    topic_keys,
};

/// A key and its value, as one source has them.
#[derive(Clone, Debug)]
pub(super) struct Entry {
    /// The key as it was written. There may be no such key.
    pub(super) path: String,
    pub(super) location: SourceLocation,
    /// The locations of the items, if the value is a list.
    pub(super) items: Vec<SourceLocation>,
    pub(super) raw_value: RawValue,
    /// Whether the value is a table: an unknown section, or an item of a list.
    pub(super) is_section: bool,
}

impl Entry {
    fn unquoted(path: String, location: SourceLocation, text: &str) -> Self {
        Self {
            path,
            location,
            items: Vec::new(),
            raw_value: RawValue::unquoted(text),
            is_section: false,
        }
    }
}

/// Returns the entries of the environment: `RUMORMILL__GOSSIP__PACKET` is gossip.packet.
pub(super) fn from_environment(
    variables: &[(OsString, OsString)],
    diagnostics: &mut Diagnostics,
) -> Vec<Entry> {
    let is_ours = |name: &OsString| name.as_encoded_bytes().starts_with(PREFIX.as_bytes());
    let mut variables: Vec<_> = variables
        .iter()
        .filter(|(name, text)| is_ours(name) || name == SECRET && !text.is_empty())
        .collect();
    variables.sort();
    variables.dedup_by(|(later, _), (name, _)| later == name);
    let mut entries = Vec::new();
    for (index, (name, text)) in variables.into_iter().enumerate() {
        let name = name.to_string_lossy();
        let origin = Origin::Environment { name: (*name).into() };
        let location = SourceLocation { origin, order: (Layer::Environment, index) };
        match text.to_str() {
            Some(text) => entries.push(Entry::unquoted(path(&name), location, text)),
            None => diagnostics.push(&location, key::key_excerpt(&path(&name)), None, not_text()),
        }
    }
    entries
}

/// Returns the entries of flags, each of which is `key=value`.
pub(super) fn from_flags(flags: &[String], diagnostics: &mut Diagnostics) -> Vec<Entry> {
    let mut entries: Vec<Entry> = Vec::new();
    for (index, flag) in flags.iter().enumerate() {
        let location = SourceLocation { origin: Origin::Flag, order: (Layer::Flags, index) };
        let Some((path, text)) = flag.split_once('=') else {
            diagnostics.push(&location, excerpt(flag), None, no_value());
            continue;
        };
        let path = topic_keys::canonical(path.trim().into());
        if entries.iter().any(|entry| entry.path == path) {
            diagnostics.push(&location, excerpt(&path), None, Fault::Duplicate)
        } else {
            entries.push(Entry::unquoted(path, location, text))
        }
    }
    entries
}

/// Returns the key that a variable sets.
fn path(name: &str) -> String {
    if name == SECRET {
        return SECRETS.into();
    }
    let path = name.strip_prefix(PREFIX).unwrap_or_default().to_ascii_lowercase();
    topic_keys::canonical(path.replace("__", "."))
}

fn not_text() -> Fault {
    Fault::Unreadable { problem: " is not UTF-8; write it in UTF-8".into() }
}

fn no_value() -> Fault {
    Fault::Unreadable { problem: " has no value; write KEY=VALUE".into() }
}

/// How the names of variables begin that set keys.
pub(super) const PREFIX: &str = "RUMORMILL__";
/// The short name of the variable for `admission.secrets`.
const SECRET: &str = "RUMORMILL_SECRET";
