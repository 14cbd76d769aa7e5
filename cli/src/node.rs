//! `rumormill node`, which runs a member of a cluster until it leaves, and the commands that prepare it.

mod config;
mod discover;
mod init;
mod reset;

mod defaults;
mod event_loop;
mod flags;
mod invitation;
mod late_ipv4;
mod print_event;
mod service;
mod state;

use std::{collections::BTreeSet, ops::ControlFlow, process::ExitCode};

use rumormill_host::{
    Node,
    node::{StartError, StatusEvents},
    tickets::StateDir,
};
use rumormill_registry::Error as RegistryError;
use rumormill_transport_api::{Addr, NodeId};
use tokio::task::JoinSet;
use tracing::{level_filters::LevelFilter, warn};

#[cfg(feature = "admin")]
pub(crate) use self::defaults::with_scheme;
pub(crate) use self::flags::Args;
use self::{
    event_loop::NodeLoop,
    print_event::{NonBlockingPrinter, OutputFormat},
};
use crate::{
    Error as CliError, Result,
    error::{CommandError, is_registry_usage},
    output,
    service::start,
};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Check, print and explain configurations of nodes and brokers
    Config(config::Args),
    /// Print the addresses that a source finds, or list the sources
    Discover(discover::Args),
    /// Create the first node of a new cluster
    Init(init::Args),
    /// Run a node of a cluster
    Node(Box<Args>),
    /// Delete this machine's node, so that you can create a new one
    Reset(reset::Args),
}

/// Why a node could not start, or had to stop. It is closed in either case.
#[derive(Debug, thiserror::Error)]
enum Error {
    /// A second signal came while the node was leaving.
    #[error("ended by a second signal before other members had confirmed that the node leaves")]
    CutShort,
    /// Another process uses the key of this node.
    #[error(
        "another process has started with the key of {node} (session {session:016x}){}, and one of the two \
         has to stop: this one does; give each process its own key by node.identity, or a clone \
         `rumormill reset` and its own invitation",
        at(.addresses)
    )]
    KeyInUse { node: NodeId, session: u64, addresses: Vec<Addr> },
    /// The node could not start.
    #[error(transparent)]
    Start(Box<StartError>),
}

impl Error {
    /// Returns the registry's error about an address or an option, if that is the cause.
    fn registry_error(&self) -> Option<&RegistryError> {
        let Self::Start(error) = self else { return None };
        match &**error {
            StartError::Registry(error) => Some(error),
            StartError::Endpoint(error) | StartError::Listen { source: error, .. } => {
                match &**error {
                    rumormill_endpoint::Error::Registry(error) => Some(error),
                    _ => None,
                }
            }
            _ => None,
        }
    }
}

impl CommandError for Error {
    fn is_usage(&self) -> bool {
        // A unit that restarts the node for other errors must not do so for a key in use.
        matches!(self, Self::KeyInUse { .. })
            || self.registry_error().is_some_and(is_registry_usage)
    }
}

impl Command {
    pub(crate) async fn run(self, log: Option<LevelFilter>) -> Result<ExitCode> {
        match self {
            Self::Config(args) => config::run(args),
            Self::Discover(args) => discover::run(args).await,
            Self::Init(args) => init::run(args),
            Self::Node(args) => run(*args, log).await,
            Self::Reset(args) => reset::run(args),
        }
    }
}

async fn run(args: Args, log: Option<LevelFilter>) -> Result<ExitCode> {
    let format = if args.json { OutputFormat::Json } else { OutputFormat::Text };
    let prints_messages = args.prints_messages();
    let ipv6_port = args.guessed_ipv6_port();
    let sources = Box::pin(args.sources_with_state(log)).await?;
    let (node, inbox, supervisor) = match Box::pin(start::<Node>(sources)).await? {
        ControlFlow::Continue(started) => started,
        ControlFlow::Break(code) => return Ok(code),
    };
    print_notes(&node);
    let _warning = JoinSet::from_iter(ipv6_port.map(late_ipv4::warn_of_late_ipv4));
    let printer =
        NonBlockingPrinter::of_stdout(format).map_err(|source| CliError::Start { source })?;
    let node_loop = NodeLoop {
        events: node.gossip().events(),
        statuses: StatusEvents::new(&node),
        rumors: node.rumors(),
        node,
        inbox,
        supervisor,
        printer,
        prints_messages,
        initial_members: BTreeSet::new(),
        has_changed: true,
        not_ready: None,
    };
    node_loop.run().await
}

/// Points out settings that are valid, but seldom meant.
fn print_notes(node: &Node) {
    let settings = node.operator().settings();
    if settings.node.identity.is_none() {
        output::note("a fresh key, for this run only; `rumormill keygen` makes one to keep");
    }
    let has_seeds = !settings.join.is_empty() || !settings.discover.is_empty();
    let has_members = || settings.node.state_dir.iter().any(|dir| StateDir::new(dir).has_members());
    if settings.listen.is_empty() && !has_seeds && !has_members() {
        warn!("this node listens nowhere and joins no address; add --listen :7946, or --join");
    }
}

/// Adds where the other process can be reached.
fn at(addresses: &[Addr]) -> String {
    match addresses {
        [] => String::new(),
        _ => {
            let addresses: Vec<_> = addresses.iter().map(ToString::to_string).collect();
            format!(" at {}", addresses.join(", "))
        }
    }
}
