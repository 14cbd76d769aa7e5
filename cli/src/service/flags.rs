//! Options that set keys of the configuration.

use std::{env, path::PathBuf};

use rumormill_host::config::{Origin, Problem, Sources};
use serde_json::{Value, json};

/// An option of the command line, the key that it sets, and its value if it was used.
pub(crate) type KeyFlag = (&'static str, &'static str, Option<String>);

/// Where the configuration comes from, besides the environment and short options.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ConfigArgs {
    /// The file of the configuration [default: RUMORMILL_CONFIG]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Set a configuration key, overriding the file and the environment. Many other options are short for --set, and
    /// their help shows their key in parentheses
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
}

/// The names of the options that set a key, each with the key.
#[derive(Clone, Debug)]
pub(crate) struct FlagNames(Vec<(&'static str, &'static str)>);

impl ConfigArgs {
    /// Returns the sources of the configuration, and the names of the options that set a key.
    pub(crate) fn sources(self, flags: impl IntoIterator<Item = KeyFlag>) -> (Sources, FlagNames) {
        let mut names = Vec::new();
        let mut settings = self.set;
        for (option, key, value) in flags {
            let Some(value) = value else { continue };
            names.push((option, key));
            settings.push(format!("{key}={value}"));
        }
        let from_env = || env::var_os("RUMORMILL_CONFIG").filter(|name| !name.is_empty());
        let file = self.config.or_else(|| from_env().map(PathBuf::from));
        (Sources::of_process(file, settings), FlagNames(names))
    }
}

impl FlagNames {
    /// Describes a problem by the name of the option that caused it.
    pub(crate) fn describe(&self, problem: &Problem) -> String {
        // An option for topics sets the name and the routing of each.
        let is_for = |key: &str| {
            let Some(rest) = problem.key.strip_prefix(key) else { return false };
            let is_of_item = |name| rest.starts_with('[') && rest.ends_with(name);
            rest.is_empty() || is_of_item("].name") || is_of_item("].routing")
        };
        let option = self.0.iter().find(|(_, key)| is_for(key));
        match (option, &problem.origin) {
            (Some((option, _)), Origin::Flag) => {
                let mut problem = problem.clone();
                problem.origin = Origin::Default;
                format!("{option}: {problem}")
            }
            _ => problem.to_string(),
        }
    }
}

/// Returns the items as an array of strings, so that commas in them do not separate. JSON strings
/// are valid in TOML, too.
pub(crate) fn list<T: ToString>(items: &[T]) -> Option<String> {
    let texts: Value = items.iter().map(|item| json!(item.to_string())).collect();
    (!items.is_empty()).then(|| texts.to_string())
}
