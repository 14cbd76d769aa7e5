//! The files of a state directory that are the defaults of keys.

use std::path::Path;

pub const CONFIG: &str = "node.toml";
pub const ISSUER_KEY: &str = "issuer.key";
pub const KEY: &str = "node.key";
pub const TICKET: &str = "node.ticket";
pub const VERSION: &str = "version";

/// Returns the directory whose configuration this file is, if a node was made there.
pub fn dir_of(config_file: &Path) -> Option<&Path> {
    let parent = config_file.parent().filter(|_| config_file.ends_with(CONFIG))?;
    let dir = if parent == Path::new("") { Path::new(".") } else { parent };
    (dir.join(VERSION).is_file() && dir.join(KEY).is_file()).then_some(dir)
}
