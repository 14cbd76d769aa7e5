//! `rumormill demo`: runs a cluster of processes, and checks that it does what it promises.

mod runner;

mod steps;

mod check_result;
mod checks;
mod plan;
mod state;

mod event;
mod paint;
mod screen;
mod table;

mod messages;

mod child;
mod faults;
mod folder;
mod processes;

mod chaos;

use std::{collections::BTreeSet, io, path::PathBuf, process::ExitCode};

use rumormill_host::{config, node::StartError};
use rumormill_registry::Registry;
use rumormill_transport_api::{
    Addr, AddrUse, Delivery, Error as TransportError, Factory, Transport,
};

use self::{
    chaos::Chaos,
    plan::{MIN_NODES, MIN_SECONDS, NAMES, Plan},
    runner::DemoRunner,
};
use crate::{Result, error::CommandError};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Run a cluster of processes on this machine, with failures, and check it
    Demo(Args),
    /// Run a process of `demo`
    #[command(hide = true)]
    DemoMember,
}

impl Command {
    pub(crate) async fn run(self) -> Result<ExitCode> {
        match self {
            Self::Demo(args) => run(args).await,
            Self::DemoMember => child::run().await,
        }
    }
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Each node is a process on this machine, with a key of its own in a temporary folder. The first node has all
transports, the others have one each. The nodes broadcast rumors. One node is killed and starts again, a
transport of the first node is blocked, and one node leaves. The exit code is 0 if all checks pass.

Example: rumormill demo --nodes 12 --transports tcp,udp --seconds 60 --chaos loss=10,delay=50ms")]
pub(crate) struct Args {
    /// The number of nodes, from 3 to 26
    #[arg(long, value_name = "N", default_value = "6", value_parser = nodes)]
    nodes: usize,
    /// Their transports, separated by commas [default: all in this build]
    #[arg(long, value_name = "SCHEMES", value_delimiter = ',')]
    transports: Vec<String>,
    /// How long the demo should take; a longer one broadcasts more rumors
    #[arg(long, value_name = "S", default_value = "20", value_parser = seconds)]
    seconds: u64,
    /// The percentage of datagrams to lose, and a delay for every message
    #[arg(long, value_name = "loss=10,delay=50ms", value_parser = Chaos::parse)]
    chaos: Option<Chaos>,
    /// Print JSON, an object in each line
    #[arg(long)]
    json: bool,
}

/// Why the demo could not start, or was interrupted.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// The configuration of a node is invalid.
    #[error(transparent)]
    Config(#[from] config::Error),
    /// The folder for keys and sockets could not be created.
    #[error("{} cannot be created; set TMPDIR to a writable folder", path.display())]
    Folder {
        /// Its path.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
    /// A signal came before the end.
    #[error("interrupted; all processes have ended, and their files are removed")]
    Interrupted,
    /// Datagrams are to be lost, but no transport sends any.
    #[error(
        "--chaos loss needs a datagram transport, and {schemes} are none; add udp, or omit loss"
    )]
    NoDatagrams {
        /// The schemes of the transports.
        schemes: String,
    },
    /// This build has no transport between processes.
    #[error("this build has no transport between processes; build it with the feature tcp")]
    NoTransport,
    /// `demo-member` was started without the demo.
    #[error("this command is internal; run `rumormill demo`")]
    NotAlone,
    /// The transport does not connect the nodes of a cluster.
    #[error("{scheme} connects {only}, but each node of the demo has its own; omit {scheme}")]
    NotBetweenNodes {
        /// Its scheme.
        scheme: &'static str,
        /// What it connects.
        only: &'static str,
    },
    /// A process could not be started.
    #[error("a process cannot be started")]
    Process {
        /// The system's error.
        source: io::Error,
    },
    /// A node could not start.
    #[error(transparent)]
    Start(#[from] StartError),
}

impl CommandError for Error {
    fn is_usage(&self) -> bool {
        match self {
            Self::NoDatagrams { .. } | Self::NoTransport => true,
            Self::NotAlone | Self::NotBetweenNodes { .. } => true,
            Self::Config(_) | Self::Folder { .. } | Self::Interrupted => false,
            Self::Process { .. } | Self::Start(_) => false,
        }
    }
}

async fn run(args: Args) -> Result<ExitCode> {
    let schemes = schemes(&Registry::linked()?, &args.transports, args.chaos)?;
    let plan = Plan::new(args.nodes, schemes, args.chaos.unwrap_or_default(), args.seconds);
    if DemoRunner::begin(plan, args.json)?.run().await? {
        Ok(ExitCode::SUCCESS)
    } else {
        Ok(ExitCode::FAILURE)
    }
}

/// Returns the schemes that were named, each once; without any, those of all transports between
/// nodes.
fn schemes(
    registry: &Registry,
    names: &[String],
    chaos: Option<Chaos>,
) -> Result<Vec<&'static str>> {
    let mut seen = BTreeSet::new();
    let names = names.iter().filter(|scheme| seen.insert(*scheme));
    let mut chosen: Vec<_> =
        names.map(|scheme| between_nodes(registry, scheme)).collect::<Result<_>>()?;
    if chosen.is_empty() {
        chosen.extend(registry.factories().filter(|it| unusable(registry, it.scheme).is_none()));
    }
    let loses = chosen.iter().any(|factory| factory.caps.delivery == Delivery::Datagram);
    let schemes: Vec<_> = chosen.iter().map(|factory| factory.scheme).collect();
    match chaos {
        _ if schemes.is_empty() => Err(Error::NoTransport.into()),
        Some(Chaos { loss: 1.., .. }) if !loses => {
            Err(Error::NoDatagrams { schemes: schemes.join(", ") }.into())
        }
        _ => Ok(schemes),
    }
}

/// Returns the transport with this scheme, if it connects nodes.
fn between_nodes<'a>(registry: &'a Registry, scheme: &str) -> Result<&'a Factory> {
    match registry.factories().find(|factory| factory.scheme == scheme) {
        Some(factory) => match unusable(registry, scheme) {
            Some(only) => Err(Error::NotBetweenNodes { scheme: factory.scheme, only }.into()),
            None => Ok(factory),
        },
        // The registry's error lists the schemes that there are, and the feature that adds this
        // one.
        None => match registry.transport(scheme) {
            Err(error) => Err(error.into()),
            Ok(_) => Err(Error::NoTransport.into()),
        },
    }
}

/// Returns what the transport connects, if it does not connect the nodes of a cluster.
fn unusable(registry: &Registry, scheme: &str) -> Option<&'static str> {
    if let Some((_, only)) = NOT_BETWEEN_NODES.iter().find(|(unusable, _)| *unusable == scheme) {
        return Some(only);
    }
    let addr = Addr::new(scheme, "127.0.0.1:1").ok()?;
    let checked = registry.transport(scheme).ok()?.check_addr(&addr, AddrUse::DialReceived);
    matches!(checked, Err(TransportError::Unsupported { .. }))
        .then_some("only processes that its configuration names")
}

fn nodes(text: &str) -> std::result::Result<usize, String> {
    let max = NAMES.len();
    let nodes = text.parse().ok().filter(|nodes| (MIN_NODES..=max).contains(nodes));
    nodes.ok_or_else(|| format!("write {MIN_NODES} to {max}"))
}

fn seconds(text: &str) -> std::result::Result<u64, String> {
    let seconds = text.parse().ok().filter(|seconds| (MIN_SECONDS..=3600).contains(seconds));
    seconds.ok_or_else(|| {
        format!("write {MIN_SECONDS} to 3600; detecting a failure alone takes several seconds")
    })
}

/// The hidden command with which this program starts each node.
const CHILD_COMMAND: &str = "demo-member";
/// The transports that do not connect the nodes of a cluster, and what they connect.
const NOT_BETWEEN_NODES: &[(&str, &str)] = &[
    ("mem", "nodes within one process"),
    // Nodes do not dial a named pipe that they hear of.
    ("pipe", "processes that were given its name"),
];
