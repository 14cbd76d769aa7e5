//! The sources of a configuration, and their entries: a file, the environment, flags, and the keys that a
//! program sets through the builder.

use std::{
    env,
    ffi::OsString,
    fmt,
    path::{Path, PathBuf},
    sync::Arc,
};

use rumormill_transport_api::excerpt;
use tracing::warn;

#[cfg(feature = "broker")]
use super::broker;
use super::{
    Identity, Settings,
    draft::Draft,
    input,
    key::{self, TRANSPORTS, option_path},
    kind::ConfigKind,
    origin::{Layer, Origin, SourceLocation},
    problem::{Diagnostics, Fault, SECRETS},
    toml_file::TomlFile,
    topic,
    value::{RawValue, RawValueKind, Value},
};
use crate::state_files;

// Complete: programs build it with `..base`, which `#[non_exhaustive]` forbids.
/// The sources of a configuration. Each overrides those before it. Later versions add fields, so build one
/// with `..Sources::default()`.
#[derive(Clone, Default)]
pub struct Sources {
    /// A TOML file; `-` is the standard input.
    pub file: Option<PathBuf>,
    /// Environment variables, of which only those that begin with `RUMORMILL__` are read:
    /// `RUMORMILL__GOSSIP__PACKET` is gossip.packet.
    pub environment: Vec<(OsString, OsString)>,
    /// Flags, each as `key=value`.
    pub flags: Vec<String>,
}

/// A key, its value, and where the value comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Setting {
    /// The key.
    pub key: Box<str>,
    /// The value.
    pub value: Value,
    /// Where the value comes from.
    pub origin: Origin,
}

/// The entries of all sources, each after those that it overrides.
pub(super) struct Entries {
    pub(super) list: Vec<Entry>,
    pub(super) completeness: Completeness,
    /// The problems of the sources themselves.
    pub(super) diagnostics: Diagnostics,
}

/// Whether all sources could be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Completeness {
    Whole,
    Partial,
}

impl Sources {
    /// Whether the file is the standard input or another pipe, which can be read only once. What it
    /// held is kept, so that loading it again gives the same.
    pub fn is_from_pipe(&self) -> bool {
        self.file.as_deref().is_some_and(input::is_pipe)
    }

    /// Reads all sources.
    pub(super) fn entries<K: ConfigKind>(&self) -> Entries {
        let mut diagnostics = Diagnostics::default();
        let file = match &self.file {
            Some(path) => TomlFile::read(path, &mut diagnostics)
                .filter(|file| is_of_kind::<K>(file, &mut diagnostics))
                .and_then(|file| file.entries::<K>(&mut diagnostics)),
            None => Some(Vec::new()),
        };
        let completeness = if file.is_some() { Completeness::Whole } else { Completeness::Partial };
        let mut list = file.unwrap_or_default();
        list.extend(from_environment::<K>(&self.environment, &mut diagnostics));
        list.extend(from_flags(&self.flags, &mut diagnostics));
        Entries { list, completeness, diagnostics }
    }

    /// Returns the sources of this process: a file, if any, its environment, and flags, each as
    /// `key=value`.
    ///
    /// It logs the variables whose names are near to those that set a key, since they are ignored.
    pub fn of_process(file: Option<PathBuf>, flags: Vec<String>) -> Self {
        let environment: Vec<_> = env::vars_os().collect();
        warn_of_variables(&environment);
        Self { file, environment, flags }
    }
}

// The environment and the flags may hold secrets and passwords.
impl fmt::Debug for Sources {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sources").field("file", &self.file).finish_non_exhaustive()
    }
}

impl Entries {
    /// Makes the state directory in which the file is the default of `node.state_dir`.
    pub(super) fn add_state_dir(&mut self, file: Option<&Path>) {
        let Some(dir) = file.and_then(state_files::dir_of) else { return };
        let location = SourceLocation { origin: Origin::Default, order: (Layer::File, 0) };
        let raw_value = raw_text(dir.display().to_string());
        let entry = Entry { raw_value, ..Entry::unquoted("node.state_dir".into(), location, "") };
        self.list.insert(0, entry);
    }

    /// Drops `RUMORMILL_SECRET` if a source that overrides it names a file of secrets, and logs that both are
    /// set. The variable may hold a secret that was replaced.
    pub(super) fn choose_secret(&mut self) {
        let variable = Origin::Environment { name: SECRET.into() };
        let secrets = self.list.iter().rposition(|entry| entry.path == SECRETS);
        let secrets = secrets.filter(|index| self.list[*index].location.origin == variable);
        let file = self.list.iter().rfind(|entry| entry.path == "admission.secret_file");
        let (Some(index), Some(file)) = (secrets, file) else { return };
        if file.location.order.0 == Layer::File {
            warn!(
                "{SECRET} and admission.secret_file are both set: this node uses the secret of the \
                 variable, and admits those of both; unset one of them"
            );
        } else {
            warn!("{SECRET} is ignored, since a file of secrets is named; unset the variable");
            self.list.remove(index);
        }
    }
}

impl From<Vec<Entry>> for Entries {
    fn from(list: Vec<Entry>) -> Self {
        Self { list, completeness: Completeness::Whole, diagnostics: Diagnostics::default() }
    }
}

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
fn from_environment<K: ConfigKind>(
    variables: &[(OsString, OsString)],
    diagnostics: &mut Diagnostics,
) -> Vec<Entry> {
    let is_ours = |name: &OsString| name.as_encoded_bytes().starts_with(PREFIX.as_bytes());
    let mut variables: Vec<_> = variables
        .iter()
        .filter(|(name, text)| is_ours(name) || name == SECRET && !text.is_empty())
        .filter(|(name, _)| !is_for_other_kind::<K>(&name.to_string_lossy()))
        .collect();
    variables.sort();
    variables.dedup_by(|(later, _), (name, _)| later == name);
    let mut entries = Vec::new();
    for (index, (name, text)) in variables.into_iter().enumerate() {
        let name = name.to_string_lossy();
        let origin = Origin::Environment { name: (*name).into() };
        let location = SourceLocation { origin, order: (Layer::Environment, index) };
        match text.to_str() {
            Some(text) => entries.push(Entry::unquoted(key_of_variable(&name), location, text)),
            None => diagnostics.push(
                &location,
                key::key_excerpt(&key_of_variable(&name)),
                None,
                not_text(),
            ),
        }
    }
    entries
}

/// Returns the entries of flags, each of which is `key=value`.
fn from_flags(flags: &[String], diagnostics: &mut Diagnostics) -> Vec<Entry> {
    let mut entries: Vec<Entry> = Vec::new();
    for (index, flag) in flags.iter().enumerate() {
        let location = SourceLocation { origin: Origin::Flag, order: (Layer::Flags, index) };
        let Some((path, text)) = flag.split_once('=') else {
            diagnostics.push(&location, excerpt(flag), None, no_value());
            continue;
        };
        let path = topic::canonical(path.trim().into());
        if entries.iter().any(|entry| entry.path == path) {
            diagnostics.push(&location, excerpt(&path), None, Fault::Duplicate)
        } else {
            entries.push(Entry::unquoted(path, location, text))
        }
    }
    entries
}

/// What a program sets through the builder. Nothing is checked yet.
#[derive(Clone, Default)]
pub struct ProgramValues {
    /// Keys and their values, in the order in which they were first set.
    keys: Vec<(String, RawValue)>,
    /// The key and the ticket, if the program passes them.
    pub identity: Option<Identity>,
    /// The changes of the typed settings, which run last.
    pub edits: Vec<Arc<Edit>>,
    /// Whether unusable certificates are no error. The result then serves only `Loaded::refresh_credentials`.
    pub ignores_certificates: bool,
}

type Edit = dyn Fn(&mut Settings) + Send + Sync;

impl ProgramValues {
    /// Sets a key to a value of any kind, written as after `--set`.
    pub fn set(&mut self, key: &str, value: &str) {
        *self.value(key) = RawValue::unquoted(value);
    }

    /// Sets a key to a text, which is taken as it is.
    pub fn set_text(&mut self, key: &str, text: impl Into<String>) {
        *self.value(key) = raw_text(text.into());
    }

    /// Adds texts to the list of a key.
    pub fn extend(&mut self, key: &str, texts: impl IntoIterator<Item = String>) {
        let value = self.value(key);
        // A value that is no list stays, so that it is reported.
        if let Some(mut items) = value.list() {
            items.extend(texts.into_iter().map(raw_text));
            value.kind = RawValueKind::List(items);
        }
    }

    pub(super) fn entries(&self) -> impl Iterator<Item = Entry> {
        self.keys.iter().cloned().enumerate().map(|(index, (path, raw_value))| {
            let location = SourceLocation { origin: Origin::Program, order: (Layer::Flags, index) };
            Entry { path, location, items: Vec::new(), raw_value, is_section: false }
        })
    }

    fn value(&mut self, key: &str) -> &mut RawValue {
        let key = topic::canonical(key.trim().into());
        let index = self.keys.iter().position(|(path, _)| *path == key).unwrap_or_else(|| {
            self.keys.push((key, RawValue::unquoted("")));
            self.keys.len() - 1
        });
        &mut self.keys[index].1
    }
}

/// Whether the file is a configuration of this kind. Reports one problem if it is not, since none of
/// its keys would be known.
#[cfg(feature = "broker")]
fn is_of_kind<K: ConfigKind>(file: &TomlFile, diagnostics: &mut Diagnostics) -> bool {
    let Some(command) = file.other_kind::<K>() else { return true };
    let problem = format!("this is a {command}'s configuration; run `rumormill {command}` with it");
    diagnostics.push(&file.whole(), "", None, Fault::Unreadable { problem: problem.into() });
    false
}

#[cfg(not(feature = "broker"))]
fn is_of_kind<K: ConfigKind>(_: &TomlFile, _: &mut Diagnostics) -> bool {
    true
}

/// Whether only the other kind of configuration has the key of a variable. A node and a broker may be started
/// from one shell. A variable that neither of them knows is still an error.
#[cfg(feature = "broker")]
fn is_for_other_kind<K: ConfigKind>(name: &str) -> bool {
    fn has_key<K: ConfigKind>(path: &str) -> bool {
        // A tag is set as if it were a key below that of all tags.
        let is_tag = path.strip_prefix(super::tags::KEY).is_some_and(|rest| rest.starts_with('.'));
        key::find::<K>(if is_tag { super::tags::KEY } else { path }).is_some()
    }
    let path = key_of_variable(name);
    let is_other = has_key::<K::Other>(&path) && !has_key::<K>(&path);
    if is_other {
        tracing::debug!("the variable {name} is ignored, since a {} has no such key", K::COMMAND);
    }
    is_other
}

#[cfg(not(feature = "broker"))]
fn is_for_other_kind<K: ConfigKind>(_: &str) -> bool {
    false
}

/// Returns the key that a variable sets.
fn key_of_variable(name: &str) -> String {
    if name == SECRET {
        return SECRETS.into();
    }
    let path = name.strip_prefix(PREFIX).unwrap_or_default().to_ascii_lowercase();
    topic::canonical(path.replace("__", "."))
}

fn not_text() -> Fault {
    Fault::Unreadable { problem: " is not UTF-8; write it in UTF-8".into() }
}

fn no_value() -> Fault {
    Fault::Unreadable { problem: " has no value; write KEY=VALUE".into() }
}

/// Logs the variables that are not read, but would set a key if their names were written as they
/// have to be.
fn warn_of_variables(variables: &[(OsString, OsString)]) {
    for (name, right) in variables.iter().filter_map(|(name, _)| misspelled(name.to_str()?)) {
        warn!("the variable {name} is ignored; the one that sets a key is {right}");
    }
}

/// Returns a name as it was written, and as it has to be, such as `RUMORMILL_NODE_NAME` and
/// `RUMORMILL__NODE__NAME`. Returns `None` for a name that is read, or that is near to no key.
fn misspelled(name: &str) -> Option<(&str, String)> {
    let start = name.get(..PREFIX.len() - 1)?;
    if name.starts_with(PREFIX) || !PREFIX.starts_with(&start.to_ascii_uppercase()) {
        return None;
    }
    let rest = name.get(start.len()..)?.to_ascii_lowercase().replace("__", "_");
    let rest = rest.trim_start_matches('_');
    let path = key::find_joined::<Draft>(rest).map(String::from);
    #[cfg(feature = "broker")]
    let path = path.or_else(|| key::find_joined::<broker::Draft>(rest).map(String::from));
    let path = path.or_else(|| joined_option(rest)).or_else(|| topic::find_joined(rest))?;
    Some((name, PREFIX.to_owned() + &path.replace('.', "__").to_ascii_uppercase()))
}

/// Returns the option of a transport whose path has this name.
fn joined_option(name: &str) -> Option<String> {
    let (scheme, option) = name.strip_prefix(TRANSPORTS)?.strip_prefix('_')?.split_once('_')?;
    let is_known =
        rumormill_registry::Catalog::linked().features.iter().any(|(known, _)| *known == scheme);
    is_known.then(|| option_path(scheme, option))
}

fn raw_text(text: String) -> RawValue {
    RawValue { offset: 0, kind: RawValueKind::Text(text) }
}

/// How the names of variables begin that set keys.
const PREFIX: &str = "RUMORMILL__";
/// The short name of the variable for `admission.secrets`.
const SECRET: &str = "RUMORMILL_SECRET";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_with_the_name_of_a_key_are_told_apart_from_others() {
        for (name, right) in [
            ("RUMORMILL_NODE_NAME", "RUMORMILL__NODE__NAME"),
            ("RUMORMILL_NODE__NAME", "RUMORMILL__NODE__NAME"),
            ("rumormill__node__name", "RUMORMILL__NODE__NAME"),
            ("RUMORMILL_GOSSIP_PROBE_INTERVAL", "RUMORMILL__GOSSIP__PROBE_INTERVAL"),
            ("RUMORMILL_LISTEN", "RUMORMILL__LISTEN"),
            ("RUMORMILL_TRANSPORTS_TCP_NODELAY", "RUMORMILL__TRANSPORTS__TCP__NODELAY"),
        ] {
            assert_eq!(misspelled(name), Some((name, right.into())));
        }
        if cfg!(feature = "broker") {
            let right = "RUMORMILL__TOPICS__0__MAX_MESSAGE_SIZE".to_owned();
            let name = "RUMORMILL_TOPICS_0_MAX_MESSAGE_SIZE";
            assert_eq!(misspelled(name), Some((name, right)));
            assert!(misspelled("RUMORMILL_SERVER_LISTEN").is_some());
        }
        // Those that the program reads, a misspelled key, which is an error, and those that
        // Kubernetes sets for services called rumormill and rumormill-node.
        for name in [
            "RUMORMILL__NODE__NAME",
            "RUMORMILL__NODE_NAME",
            "RUMORMILL_ADMIN",
            "RUMORMILL_CONFIG",
            "RUMORMILL_LOG",
            "RUMORMILL_SERVICE_HOST",
            "RUMORMILL_SERVICE_PORT",
            "RUMORMILL_PORT",
            "RUMORMILL_PORT_7946_TCP",
            "RUMORMILL_PORT_7946_TCP_PROTO",
            "RUMORMILL_NODE_SERVICE_HOST",
            "RUMORMILL_NODE_PORT_7946_TCP_ADDR",
            "RUMORMILL_TRANSPORTS_SERVICE_HOST",
            "RUMORMILLÉ_NODE_NAME",
            "RUMORMILL",
            "NODE_NAME",
        ] {
            assert_eq!(misspelled(name), None);
        }
    }
}
