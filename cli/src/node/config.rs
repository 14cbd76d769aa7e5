//! `rumormill config`: checks, prints and compares configurations of nodes and brokers.

use std::{collections::BTreeMap, env, path::PathBuf, process::ExitCode};

use clap::{Subcommand, ValueEnum};
use rumormill_host::{
    config::{self, Change, Difference, Loaded, Origin, Setting, Sources, Value as ConfigValue},
    tickets::StateDir,
};
use rumormill_identity::SecretKey;
use rumormill_registry::Registry;
use rumormill_transport_api::Options;
use serde_json::{Value, json};

use super::state;
use crate::{Result, output, service::ADMIN_ADDRESS_KEYS};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Example: rumormill config default > node.toml
         rumormill config check node.toml --set gossip.packet=1400")]
pub(crate) struct Args {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Print all errors of a configuration; exit with 1 if there are any
    Check(CheckArgs),
    /// Print each value and its source; the output is a valid configuration
    Print(PrintArgs),
    /// Print a default configuration that explains every key
    Default(DefaultArgs),
    /// Print the reference of all keys, in Markdown
    Reference,
}

#[derive(Debug, clap::Args)]
struct CheckArgs {
    #[command(flatten)]
    sources: SourceArgs,
    /// Compare with this file: print which changes a reload would apply, and which need a restart; exit with 1 if a
    /// restart is needed
    #[arg(long, value_name = "OLD")]
    against: Option<PathBuf>,
}

#[derive(Debug, clap::Args)]
struct PrintArgs {
    #[command(flatten)]
    sources: SourceArgs,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

#[derive(Debug, clap::Args)]
struct DefaultArgs {
    /// The kind of network
    #[arg(long, value_name = "PRESET", default_value = "lan")]
    preset: Preset,
    /// The name of the cluster [default: a new one]
    #[arg(long, value_name = "NAME")]
    cluster: Option<String>,
    /// Admit every node that knows the name of the cluster [default: leave admission unset, for you to fill in]
    #[arg(long)]
    open: bool,
    /// Print the configuration of a broker, not of a node
    #[cfg(feature = "broker")]
    #[arg(long, conflicts_with_all = ["preset", "cluster", "open"])]
    broker: bool,
}

/// Where a configuration comes from.
#[derive(Debug, clap::Args)]
struct SourceArgs {
    /// The file
    #[arg(conflicts_with = "config")]
    file: Option<PathBuf>,
    /// The file [default: RUMORMILL_CONFIG, or node.toml in the state directory]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Set a configuration key, overriding the file and the environment
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
    /// Read the file as the configuration of a broker [default: on if it has a `server` or `performance` section, or
    /// has `topics` and no section that only nodes use]
    #[cfg(feature = "broker")]
    #[arg(long)]
    broker: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Preset {
    Lan,
    Wan,
    Satellite,
    Local,
}

pub(crate) fn run(args: Args) -> Result<ExitCode> {
    match args.command {
        Command::Check(args) => check(args),
        Command::Print(args) => print(args),
        Command::Default(args) => print_default(args),
        Command::Reference => {
            output::line(config::reference().trim_end())?;
            Ok(ExitCode::SUCCESS)
        }
    }
}

impl SourceArgs {
    fn sources(self) -> (Sources, Kind) {
        let from_env = || env::var_os("RUMORMILL_CONFIG").filter(|name| !name.is_empty());
        let file = self.file.or(self.config).or_else(|| from_env().map(PathBuf::from));
        let mut sources = Sources::of_process(file, self.set);
        #[cfg(feature = "broker")]
        if self.broker || sources.is_of_broker() {
            return (sources, Kind::Broker);
        }
        state::add_config(&mut sources);
        (sources, Kind::Node)
    }
}

/// What a configuration is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    #[cfg(feature = "broker")]
    Broker,
    Node,
}

/// A configuration of a node or a broker.
enum AnyConfig {
    #[cfg(feature = "broker")]
    Broker(Box<config::broker::Loaded>),
    Node(Box<Loaded>),
}

impl AnyConfig {
    fn load(
        sources: &Sources,
        kind: Kind,
        registry: &Registry,
    ) -> std::result::Result<Self, config::Error> {
        match kind {
            #[cfg(feature = "broker")]
            Kind::Broker => sources.load_broker(registry).map(|loaded| Self::Broker(loaded.into())),
            Kind::Node => Loaded::load(sources, &Default::default(), registry)
                .map(|loaded| Self::Node(loaded.into())),
        }
    }

    fn settings(&self) -> Vec<Setting> {
        match self {
            #[cfg(feature = "broker")]
            Self::Broker(loaded) => loaded.settings(),
            Self::Node(loaded) => loaded.settings(),
        }
    }

    fn warnings(&self) -> &[config::Problem] {
        match self {
            #[cfg(feature = "broker")]
            Self::Broker(loaded) => loaded.warnings(),
            Self::Node(loaded) => loaded.warnings(),
        }
    }

    fn transports(&self) -> &BTreeMap<Box<str>, Options> {
        match self {
            #[cfg(feature = "broker")]
            Self::Broker(loaded) => &loaded.config.transports,
            Self::Node(loaded) => &loaded.settings.transports,
        }
    }

    /// Returns what differs in `new`, which was loaded as the same kind.
    fn change_to(&self, new: &Self) -> Change {
        match (self, new) {
            (Self::Node(old), Self::Node(new)) => old.settings.change_to(&new.settings),
            #[cfg(feature = "broker")]
            (Self::Broker(old), Self::Broker(new)) => old.config.change_to(&new.config),
            #[cfg(feature = "broker")]
            _ => Change::default(),
        }
    }
}

fn check(args: CheckArgs) -> Result<ExitCode> {
    let registry = Registry::linked()?;
    let (mut sources, kind) = args.sources.sources();
    // The new file is to replace the old one, so it gets the key and the ticket beside that.
    if let Some(dir) = args.against.as_deref().and_then(StateDir::of_config_file) {
        state::add_dir(&mut sources, &dir);
    }
    let new = match AnyConfig::load(&sources, kind, &registry) {
        Ok(loaded) => loaded,
        Err(error) => return Ok(report(&error, &sources)),
    };
    // Whether a cap matters depends on the traffic, and whether a certificate is refused depends on the peers. Other
    // warnings are of settings that cannot work.
    let may_work = |problem: &config::Problem| {
        matches!(problem.fault, config::Fault::Capped { .. }) || &*problem.key == "tls.cert"
    };
    let (warnings, problems): (Vec<_>, Vec<_>) = new.warnings().iter().cloned().partition(may_work);
    for problem in warnings {
        output::note(format_args!("warning: {problem}"));
    }
    if !problems.is_empty() {
        let error = config::Error { problems, more: 0 };
        return Ok(report(&error, &sources));
    }
    let Some(old) = args.against else {
        output::note("the configuration is valid");
        return Ok(ExitCode::SUCCESS);
    };
    let sources = Sources { file: Some(old), ..sources };
    match AnyConfig::load(&sources, kind, &registry) {
        Ok(old) => compare(&old.change_to(&new)),
        Err(error) => Ok(report(&error, &sources)),
    }
}

fn compare(change: &Change) -> Result<ExitCode> {
    if change.is_empty() {
        output::note("nothing is different");
    }
    let rows = |word: &'static str, differences: &[Difference]| {
        differences.iter().try_for_each(|difference| {
            let Difference { key, from, to, .. } = difference;
            let [from, to] = [from, to]
                .map(|it| it.as_ref().map_or_else(|| "none".into(), ConfigValue::to_string));
            output::line(format_args!("{word:<7} {key}: {from} -> {to}"))
        })
    };
    rows("live", &change.live)?;
    rows("restart", &change.restart)?;
    match change.clone().into_live() {
        Ok(_) => Ok(ExitCode::SUCCESS),
        Err(needs) => {
            output::note(format_args!("a reload would be refused: {needs}"));
            Ok(ExitCode::FAILURE)
        }
    }
}

fn print(args: PrintArgs) -> Result<ExitCode> {
    let registry = Registry::linked()?;
    let (sources, kind) = args.sources.sources();
    let loaded = match AnyConfig::load(&sources, kind, &registry) {
        Ok(loaded) => loaded,
        Err(error) => return Ok(report(&error, &sources)),
    };
    let settings = loaded.settings();
    if args.json {
        output::json(&settings.iter().map(as_value).collect())?
    } else {
        // Tables of topics come last, since the keys before them belong to no table.
        let (topic_settings, others): (Vec<_>, Vec<_>) =
            settings.into_iter().partition(|setting| setting.key.starts_with("topics["));
        for Setting { key, value, origin, .. } in others {
            // The output has to mean the same as the sources.
            let is_comment = origin == Origin::Default
                && (config::is_adaptive(&key) || ADMIN_ADDRESS_KEYS.contains(&&*key));
            let mark = if is_comment { "# " } else { "" };
            output::line(format_args!("{mark}{key} = {value}  # {origin}"))?;
        }
        unset_options(&registry, &loaded)?;
        print_topics(&topic_settings)?;
    }
    Ok(ExitCode::SUCCESS)
}

/// Prints a table for each topic.
fn print_topics(settings: &[Setting]) -> Result<()> {
    let mut last = "";
    for Setting { key, value, origin, .. } in settings {
        let Some((topic, name)) = key.split_once("].") else { continue };
        if topic != last {
            output::line("[[topics]]")?;
            last = topic;
        }
        output::line(format_args!("{name} = {value}  # {origin}"))?;
    }
    Ok(())
}

/// Prints the options of transports that are not set, as comments: their defaults are the
/// transports' own.
fn unset_options(registry: &Registry, loaded: &AnyConfig) -> Result<()> {
    for factory in registry.factories() {
        let set = loaded.transports().get(factory.scheme);
        for option in factory.options {
            if set.is_none_or(|set| set.get(option.name).is_none()) {
                let (scheme, name) = (factory.scheme, option.name);
                output::line(format_args!("# transports.{scheme}.{name} = {:?}", option.default))?;
            }
        }
    }
    Ok(())
}

fn print_default(args: DefaultArgs) -> Result<ExitCode> {
    #[cfg(feature = "broker")]
    if args.broker {
        output::line(config::broker::sample().trim_end())?;
        return Ok(ExitCode::SUCCESS);
    }
    // The end of a fresh node id, so that no other cluster has this name.
    let suffix = || SecretKey::generate().node().to_string().split_off(51);
    let cluster = args.cluster.unwrap_or_else(|| format!("cluster-{}", suffix()));
    let preset = match args.preset {
        Preset::Lan => config::Preset::Lan,
        Preset::Wan => config::Preset::Wan,
        Preset::Satellite => config::Preset::Satellite,
        Preset::Local => config::Preset::Local,
    };
    let sample = if args.open { config::sample } else { config::sample_without_admission };
    output::line(sample(&cluster, preset).trim_end())?;
    Ok(ExitCode::SUCCESS)
}

/// Prints each problem on a line. The exit code is that of usage errors if an option is invalid.
fn report(error: &config::Error, sources: &Sources) -> ExitCode {
    for line in error.to_string().lines() {
        output::note(format_args!("error: {line}"));
    }
    if sources.file.is_none() {
        output::note("no file was read; name a file, or set RUMORMILL_CONFIG");
    }
    if error.problems.iter().any(|problem| problem.origin == Origin::Flag) {
        ExitCode::from(USAGE)
    } else {
        ExitCode::FAILURE
    }
}

fn as_value(setting: &Setting) -> Value {
    let Setting { key, value, origin, .. } = setting;
    json!({ "key": key, "value": to_json(value), "origin": origin.to_string() })
}

fn to_json(value: &ConfigValue) -> Value {
    match value {
        ConfigValue::Boolean(boolean) => json!(boolean),
        ConfigValue::List(values) => values.iter().map(to_json).collect(),
        // A number of a configuration is written as in JSON.
        ConfigValue::Number(digits) => digits.parse().unwrap_or(Value::Null),
        ConfigValue::Text(text) => json!(text),
    }
}

/// The exit code of clap for usage errors.
const USAGE: u8 = 2;
