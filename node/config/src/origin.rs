//! Where a value comes from.

use std::{
    collections::BTreeMap,
    fmt::{self, Display},
    path::Path,
    sync::Arc,
};

use rumormill_transport_api::excerpt;

use super::Preset;

/// Where a value comes from.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Origin {
    /// The default: no source sets the key.
    Default,
    /// An environment variable.
    Environment {
        /// The name of the variable.
        name: Box<str>,
    },
    /// A line of a file.
    File {
        /// The path of the file.
        path: Arc<Path>,
        /// The line, from 1; 0 for the whole file.
        line: usize,
    },
    /// The command line.
    Flag,
    /// The preset, if its default is not that of `lan`.
    Preset(Preset),
    /// The program that the node is embedded in.
    Program,
}

/// An origin, and its position among all others. Problems are listed in this order.
#[derive(Clone, Debug)]
pub(super) struct SourceLocation {
    pub(super) origin: Origin,
    pub(super) order: (Layer, usize),
}

/// The kinds of sources. Each overrides those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Layer {
    File,
    Environment,
    Flags,
    Unset,
}

/// The locations of all keys that a source sets.
pub(super) type KeyLocations = BTreeMap<String, KeyLocation>;

/// Where a key was set, and where each item of its list is.
#[derive(Clone, Debug)]
pub(super) struct KeyLocation {
    pub(super) location: SourceLocation,
    pub(super) items: Vec<SourceLocation>,
}

impl SourceLocation {
    /// The location of a key that no source sets.
    pub(super) fn unset() -> Self {
        Self { origin: Origin::Default, order: (Layer::Unset, 0) }
    }
}

/// Returns a path as errors show it: escaped, but whole, since the name of the file comes last.
pub(super) fn whole_path(path: &Path) -> String {
    path.to_string_lossy().chars().flat_map(char::escape_debug).collect()
}

impl Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Default => f.write_str("default"),
            Self::Environment { name } => f.write_str(&excerpt(name)),
            Self::File { path, line: 0 } => f.write_str(&whole_path(path)),
            Self::File { path, line } => write!(f, "{}:{line}", whole_path(path)),
            Self::Flag => f.write_str("--set"),
            Self::Preset(preset) => write!(f, "preset {}", preset.name()),
            Self::Program => f.write_str("the program"),
        }
    }
}
