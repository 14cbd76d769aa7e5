//! Finds the configuration of a node in its state directory.

use std::path::PathBuf;

use rumormill_host::{config::Sources, tickets::StateDir};

use super::defaults::{self, Error};
use crate::service::list;

/// Returns the state directory that the sources name, or else the default one.
pub(super) fn dir(sources: &Sources) -> Result<StateDir, Error> {
    defaults::state_dir(flag(sources, STATE_DIR).map(PathBuf::from))
}

/// Adds the configuration in the state directory, if there is one and the sources name no other cluster.
pub(super) fn add_config(sources: &mut Sources) {
    let dir = dir(sources).ok().filter(|_| !is_configured(sources));
    let Some(dir) = dir.filter(|dir| dir.config_file().exists()) else { return };
    sources.file = Some(dir.config_file());
    add_dir(sources, &dir);
}

/// Sets the state directory, unless the sources do.
pub(super) fn add_dir(sources: &mut Sources, dir: &StateDir) {
    if !is_set(sources, STATE_DIR) {
        sources.flags.push(format!("{STATE_DIR}={}", dir.path().display()));
    }
}

/// Adds a cluster's name and listeners if `--discover mdns` has a secret and no file, so that machines on one
/// link need nothing else.
pub(super) fn add_mdns_defaults(sources: &mut Sources) {
    let has_secret = flag(sources, "admission.secret_file").is_some()
        || has_variable(sources, "RUMORMILL_SECRET");
    let has_mdns = flag(sources, "discover").is_some_and(|list| list.contains("\"mdns"));
    if !has_mdns || sources.file.is_some() || !has_secret {
        return;
    }
    let cluster = (!is_configured(sources)).then(|| "node.cluster=local".to_owned());
    let listen = defaults::listen("0.0.0.0").ok().filter(|_| !is_set(sources, "listen"));
    let listen = listen.and_then(|addrs| list(&defaults::flatten(&[addrs])));
    sources.flags.extend(cluster.into_iter().chain(listen.map(|addrs| format!("listen={addrs}"))));
}

pub(super) fn is_configured(sources: &Sources) -> bool {
    sources.file.is_some() || is_set(sources, "node.cluster")
}

/// Whether a flag or a variable sets a key.
pub(super) fn is_set(sources: &Sources, key: &str) -> bool {
    flag(sources, key).is_some() || has_variable(sources, &variable_of(key))
}

/// Returns the text to which a flag or a variable sets a key.
pub(super) fn text<'a>(sources: &'a Sources, key: &str) -> Option<&'a str> {
    let variable = sources.environment.iter().find(|(name, _)| *name == *variable_of(key));
    flag(sources, key).or_else(|| variable?.1.to_str())
}

fn variable_of(key: &str) -> String {
    format!("RUMORMILL__{}", key.replace('.', "__").to_ascii_uppercase())
}

fn has_variable(sources: &Sources, variable: &str) -> bool {
    sources.environment.iter().any(|(name, _)| name == variable)
}

fn flag<'a>(sources: &'a Sources, key: &str) -> Option<&'a str> {
    let mut pairs = sources.flags.iter().filter_map(|flag| flag.split_once('='));
    pairs.find(|(name, _)| name.trim() == key).map(|(_, value)| value)
}

const STATE_DIR: &str = "node.state_dir";
