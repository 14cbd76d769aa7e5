//! The environment of this process as a source, and the variables in it that are misspelled.

use std::{env, ffi::OsString, path::PathBuf};

use tracing::warn;

#[cfg(feature = "broker")]
use super::broker;
use super::{
    draft::Draft,
    entry::PREFIX,
    key::{TRANSPORTS, option_path},
    key_search::find_joined,
    kind::ConfigKind,
    sources::Sources,
    topic_keys,
};

impl Sources {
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
    let path = find::<Draft>(rest);
    #[cfg(feature = "broker")]
    let path = path.or_else(|| find::<broker::Draft>(rest));
    let path = path.or_else(|| option(rest)).or_else(|| topic_keys::find_joined(rest))?;
    Some((name, PREFIX.to_owned() + &path.replace('.', "__").to_ascii_uppercase()))
}

fn find<K: ConfigKind>(name: &str) -> Option<String> {
    find_joined::<K>(name).map(Into::into)
}

/// Returns the option of a transport whose path has this name.
fn option(name: &str) -> Option<String> {
    let (scheme, option) = name.strip_prefix(TRANSPORTS)?.strip_prefix('_')?.split_once('_')?;
    let is_known =
        rumormill_registry::Catalog::linked().features.iter().any(|(known, _)| *known == scheme);
    is_known.then(|| option_path(scheme, option))
}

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
