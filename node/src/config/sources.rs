//! The sources of a configuration.

use std::{ffi::OsString, path::PathBuf};

#[cfg(feature = "broker")]
use super::problem::Fault;
use super::{
    diagnostics::Diagnostics,
    entry::{self, Entry},
    input,
    kind::ConfigKind,
    origin::Origin,
    toml_file::TomlFile,
    value::Value,
};

/// The sources of a configuration. Each overrides those before it.
#[derive(Clone, Debug, Default)]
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
        list.extend(entry::from_environment(&self.environment, &mut diagnostics));
        list.extend(entry::from_flags(&self.flags, &mut diagnostics));
        Entries { list, completeness, diagnostics }
    }
}

impl From<Vec<Entry>> for Entries {
    fn from(list: Vec<Entry>) -> Self {
        Self { list, completeness: Completeness::Whole, diagnostics: Diagnostics::default() }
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
