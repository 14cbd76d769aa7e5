//! The program `rumormill`, as a library. It has the transports that its binary links, so this is the
//! whole program with a transport of your own:
//!
//! ```no_run
//! # mod my_transport {}
//! use my_transport as _;
//!
//! fn main() -> std::process::ExitCode {
//!     rumormill::cli::main()
//! }
//! ```
//!
//! Data goes to standard output and messages go to standard error. The exit code is 0, 1 or 2.
#![cfg_attr(docsrs, feature(doc_cfg))]

#[cfg(feature = "admin")]
mod admin;
mod bench;
#[cfg(feature = "admin")]
mod broadcast;
#[cfg(all(feature = "broker", feature = "node"))]
mod broker;
#[cfg(feature = "admin")]
mod call;
mod completions;
#[cfg(feature = "node")]
mod config;
#[cfg(feature = "admin")]
mod dashboard;
#[cfg(feature = "demo")]
mod demo;
#[cfg(feature = "node")]
mod discover;
#[cfg(feature = "admin")]
mod events;
#[cfg(feature = "admin")]
mod forget;
#[cfg(feature = "keys")]
mod id;
#[cfg(feature = "node")]
mod init;
mod install_docs;
#[cfg(feature = "admin")]
mod invite;
#[cfg(feature = "admin")]
mod join;
#[cfg(feature = "keys")]
mod keygen;
#[cfg(feature = "admin")]
mod leave;
#[cfg(feature = "admin")]
mod members;
#[cfg(feature = "node")]
mod node;
mod ping;
#[cfg(feature = "broker")]
mod publish;
#[cfg(feature = "admin")]
mod reload;
#[cfg(feature = "admin")]
mod remove;
#[cfg(feature = "broker")]
mod reply;
#[cfg(feature = "admin")]
mod request;
#[cfg(feature = "node")]
mod secret;
#[cfg(feature = "admin")]
mod send;
mod serve;
#[cfg(feature = "node")]
mod service;
#[cfg(feature = "admin")]
mod status;
#[cfg(feature = "broker")]
mod subscribe;
#[cfg(feature = "admin")]
mod tags;
#[cfg(feature = "node")]
mod ticket;
#[cfg(all(feature = "admin", feature = "broker"))]
mod topics;
mod transports;

mod bench_plan;
mod bench_report;
mod in_flight;
mod ping_summary;
mod pings;

mod probe;

#[cfg(feature = "broker")]
mod broker_conn;
mod certificate_help;
#[cfg(feature = "endpoint")]
mod cluster_node;
mod columns;
mod command_groups;
#[cfg(feature = "node")]
mod defaults;
mod error;
#[cfg(feature = "node")]
mod event_text;
#[cfg(feature = "keys")]
mod identity;
#[cfg(not(feature = "keys"))]
mod identity_stub;
mod log;
#[cfg(feature = "admin")]
mod natural_order;
mod output;
#[cfg(unix)]
mod passed_sockets;
mod peer;
mod peer_addr;
mod quantity;
mod signals;
mod terminal;
mod timeouts;
mod timestamp;
#[cfg(all(feature = "broker", feature = "node"))]
mod undelivered;
#[cfg(windows)]
mod windows_service;

// Unit tests need the transports that it links.
#[cfg(test)]
use rumormill as _;

use std::{process::ExitCode, time::Duration};

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use rumormill_registry::Catalog;
use tokio::runtime::{Builder, Runtime};
use tracing::level_filters::LevelFilter;

#[cfg(not(feature = "keys"))]
use self::identity_stub as identity;
use self::{
    columns::Style,
    error::{Error, Result},
};

/// Runs, controls and measures nodes and brokers over any transport.
///
/// `rumormill COMMAND --help` explains a command. An address has the form scheme://rest, for example tcp://127.0.0.1:7946. `transports` lists the schemes.
///
/// Exit codes: 0 for success, 1 for a failure, 2 for an invalid command line or configuration.
#[derive(Debug, Parser)]
#[command(
    name = "rumormill",
    version,
    max_term_width = MAX_HELP_COLUMNS,
    after_help = AFTER_HELP
)]
struct Cli {
    #[command(subcommand)]
    command: Command,
    /// Print log events from this level up: off, error, warn, info, debug, trace [default: warn, or log.level of
    /// the configuration]
    #[arg(long, global = true, value_name = "LEVEL", value_parser = log::level)]
    log: Option<LevelFilter>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Measure the throughput and the round-trip times of a peer or a topic
    Bench(bench::Args),
    /// Broadcast a rumor to all members
    #[cfg(feature = "admin")]
    Broadcast(broadcast::Args),
    /// Run a broker, to which clients publish and subscribe
    #[cfg(all(feature = "broker", feature = "node"))]
    Broker(Box<broker::Args>),
    /// Call a named protocol of a member, and print its reply
    #[cfg(feature = "admin")]
    Call(call::Args),
    /// Print the completion script of a shell
    Completions(completions::Args),
    /// Check, print and explain configurations of nodes and brokers
    #[cfg(feature = "node")]
    Config(config::Args),
    /// Show the cluster or the broker as a live page in the browser
    #[cfg(feature = "admin")]
    Dashboard(dashboard::Args),
    /// Run a cluster of processes on this machine, with failures, and check it
    #[cfg(feature = "demo")]
    Demo(demo::Args),
    /// Run a process of `demo`
    #[cfg(feature = "demo")]
    #[command(hide = true)]
    DemoMember,
    /// Print the addresses that a source finds, or list the sources
    #[cfg(feature = "node")]
    Discover(discover::Args),
    /// Print the events of a running node as they happen
    #[cfg(feature = "admin")]
    Events(events::Args),
    /// Remove a failed member from the list of all nodes
    #[cfg(feature = "admin")]
    Forget(forget::Args),
    /// Print the node id of a key
    #[cfg(feature = "keys")]
    Id(id::Args),
    /// Make the first node of a new cluster
    #[cfg(feature = "node")]
    Init(init::Args),
    /// Install the man pages and the completions of the shells
    InstallDocs(install_docs::Args),
    /// Print a line with which one machine joins the cluster
    #[cfg(feature = "admin")]
    Invite(invite::Args),
    /// Join a running node to the cluster at an address
    #[cfg(feature = "admin")]
    Join(join::Args),
    /// Create a key for a new node
    #[cfg(feature = "keys")]
    Keygen(keygen::Args),
    /// Stop a running node after it has left its cluster
    #[cfg(feature = "admin")]
    Leave(leave::Args),
    /// List the members of the cluster, as a running node sees them
    #[cfg(feature = "admin")]
    Members(members::Args),
    /// Run a node of a cluster
    #[cfg(feature = "node")]
    Node(Box<node::Args>),
    /// Measure round trips to a `serve`
    Ping(ping::Args),
    /// Publish messages to a topic of a broker
    #[cfg(feature = "broker")]
    Pub(publish::Args),
    /// Reload the configuration of a running node
    #[cfg(feature = "admin")]
    Reload(reload::Args),
    /// Remove a member from the cluster for good
    #[cfg(feature = "admin")]
    Remove(remove::Args),
    /// Reply to the requests of a topic of a broker
    #[cfg(feature = "broker")]
    Reply(reply::Args),
    /// Send a request to a member, and print its reply
    #[cfg(feature = "admin")]
    Request(request::Args),
    /// Print a new secret for a cluster
    #[cfg(feature = "node")]
    Secret(secret::Args),
    /// Send a message to a member
    #[cfg(feature = "admin")]
    Send(send::Args),
    /// Run a server that returns every message
    Serve(serve::Args),
    /// Print the status of a running node, or its metrics
    #[cfg(feature = "admin")]
    Status(status::Args),
    /// Subscribe to topics of a broker, and print their messages
    #[cfg(feature = "broker")]
    Sub(subscribe::Args),
    /// Print or change the tags of a running node
    #[cfg(feature = "admin")]
    Tags(tags::Args),
    /// Issue, revoke and show tickets, which admit nodes to a cluster
    #[cfg(feature = "node")]
    Ticket(ticket::Args),
    /// Show the traffic of the topics of a running broker
    #[cfg(all(feature = "admin", feature = "broker"))]
    Topics(topics::Args),
    /// List the transports of this build
    Transports(transports::Args),
}

/// Runs the program with the arguments of this process, and returns its exit code.
///
/// Call it once, as the first thing in `main`: it takes the sockets of the service manager, and sets
/// the global subscriber of `tracing`.
pub fn main() -> ExitCode {
    #[cfg(unix)]
    {
        // First, before anything else is opened.
        passed_sockets::receive();
        raise_descriptor_limit();
    }
    #[cfg(windows)]
    if is_service_command() && windows_service::run(parse_and_run) {
        return ExitCode::SUCCESS;
    }
    parse_and_run()
}

/// Whether the arguments are those of a command that may run as a service. One that listens at
/// `stdio://` was started by a program that waits for it, and asking the service manager may take seconds.
#[cfg(windows)]
fn is_service_command() -> bool {
    let has = |text: &str| std::env::args_os().any(|argument| argument == text);
    ["broker", "node", "serve"].into_iter().any(has) && !has("stdio://")
}

/// Raises the soft limit of open file descriptors to the hard one.
///
/// The soft limit is usually 1,024 for the sake of programs that call `select`. This one does not,
/// and neither do the processes that it starts, which are all `rumormill`. If the system refuses,
/// the limit stays as it is, and is part of the warning when it is reached.
#[cfg(unix)]
fn raise_descriptor_limit() {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).unwrap_or_default();
}

fn parse_and_run() -> ExitCode {
    let width = help_width();
    let command = command_groups::with_groups(program_for_help(), width).term_width(width);
    let mut matches = command.get_matches();
    let cli = Cli::from_arg_matches_mut(&mut matches).unwrap_or_else(|error| error.exit());
    let Cli { command, log } = cli;
    log::init(log.unwrap_or(LevelFilter::WARN));
    let code = run(command, log).unwrap_or_else(|error| error.report());
    output::flush();
    code
}

/// Returns the columns of help texts. clap by itself ignores a terminal that does not know its height, as
/// some containers have.
fn help_width() -> usize {
    let columns = match Style::of_stdout() {
        Style::Terminal(columns) => Some(columns),
        Style::Pipe => std::env::var("COLUMNS").ok().and_then(|columns| columns.parse().ok()),
    };
    columns.filter(|columns| *columns > 0).unwrap_or(MAX_HELP_COLUMNS).min(MAX_HELP_COLUMNS)
}

/// Returns the definition of the command line, with help texts for any width.
fn program_for_help() -> clap::Command {
    join_help_lines(Cli::command())
}

/// Joins the lines of each paragraph below the options, so that they are wrapped at the width of the
/// terminal alone. Examples keep their lines.
fn join_help_lines(command: clap::Command) -> clap::Command {
    let join = |paragraph: &str| {
        if paragraph.starts_with("Example: ") {
            paragraph.to_owned()
        } else {
            paragraph.replace('\n', " ")
        }
    };
    let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
    let help = help.split("\n\n").map(join).collect::<Vec<_>>().join("\n\n");
    let command = if help.is_empty() { command } else { command.after_help(help) };
    command.mut_subcommands(join_help_lines)
}

fn run(command: Command, log: Option<LevelFilter>) -> Result<ExitCode> {
    let runtime = command.runtime()?;
    let done = runtime.block_on(command.run(log));
    // Dropping the runtime would wait for a name lookup that still runs.
    runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
    (Catalog::linked().wait_for_programs)();
    done
}

impl Command {
    /// Commands that serve many conns get several threads; for a single conn they only cost time.
    fn runtime(&self) -> Result<Runtime> {
        let mut builder = match self {
            #[cfg(feature = "node")]
            Self::Node(_) => Builder::new_multi_thread(),
            Self::Serve(_) => Builder::new_multi_thread(),
            #[cfg(feature = "broker")]
            Self::Reply(_) | Self::Sub(_) => Builder::new_multi_thread(),
            #[cfg(feature = "broker")]
            Self::Bench(args) if args.broker.is_some() => Builder::new_multi_thread(),
            #[cfg(all(feature = "broker", feature = "node"))]
            Self::Broker(args) => {
                let mut builder = Builder::new_multi_thread();
                args.worker_threads().map(|threads| builder.worker_threads(threads));
                builder
            }
            _ => Builder::new_current_thread(),
        };
        builder.enable_all().build().map_err(|source| Error::Start { source })
    }

    #[cfg_attr(
        not(feature = "node"),
        expect(unused_variables, reason = "a node's configuration alone can say something else")
    )]
    async fn run(self, log: Option<LevelFilter>) -> Result<ExitCode> {
        match self {
            Self::Bench(args) => bench::run(args).await,
            #[cfg(feature = "admin")]
            Self::Broadcast(args) => broadcast::run(args).await,
            #[cfg(all(feature = "broker", feature = "node"))]
            Self::Broker(args) => broker::run(*args, log).await,
            #[cfg(feature = "admin")]
            Self::Call(args) => call::run(args).await,
            Self::Completions(args) => completions::run(&args),
            #[cfg(feature = "node")]
            Self::Config(args) => config::run(args),
            #[cfg(feature = "admin")]
            Self::Dashboard(args) => dashboard::run(args).await,
            #[cfg(feature = "demo")]
            Self::Demo(args) => demo::run(args).await,
            #[cfg(feature = "demo")]
            Self::DemoMember => demo::run_child().await,
            #[cfg(feature = "node")]
            Self::Discover(args) => discover::run(args).await,
            #[cfg(feature = "admin")]
            Self::Events(args) => events::run(args).await,
            #[cfg(feature = "admin")]
            Self::Forget(args) => forget::run(args).await,
            #[cfg(feature = "admin")]
            Self::Tags(args) => tags::run(args).await,
            #[cfg(feature = "keys")]
            Self::Id(args) => id::run(&args),
            #[cfg(feature = "node")]
            Self::Init(args) => init::run(args),
            Self::InstallDocs(args) => install_docs::run(&args),
            #[cfg(feature = "admin")]
            Self::Invite(args) => invite::run(args).await,
            #[cfg(feature = "admin")]
            Self::Remove(args) => remove::run(args).await,
            #[cfg(feature = "admin")]
            Self::Join(args) => join::run(args).await,
            #[cfg(feature = "keys")]
            Self::Keygen(args) => keygen::run(&args),
            #[cfg(feature = "admin")]
            Self::Leave(args) => leave::run(args).await,
            #[cfg(feature = "admin")]
            Self::Members(args) => members::run(args).await,
            #[cfg(feature = "node")]
            Self::Node(args) => node::run(*args, log).await,
            Self::Ping(args) => ping::run(args).await,
            #[cfg(feature = "broker")]
            Self::Pub(args) => publish::run(args).await,
            #[cfg(feature = "admin")]
            Self::Reload(args) => reload::run(args).await,
            #[cfg(feature = "admin")]
            Self::Request(args) => request::run(args).await,
            #[cfg(feature = "admin")]
            Self::Send(args) => send::run(args).await,
            #[cfg(feature = "node")]
            Self::Secret(args) => secret::run(&args),
            Self::Serve(args) => serve::run(args).await,
            #[cfg(feature = "admin")]
            Self::Status(args) => status::run(args).await,
            #[cfg(feature = "broker")]
            Self::Reply(args) => reply::run(args).await,
            #[cfg(feature = "broker")]
            Self::Sub(args) => subscribe::run(args).await,
            #[cfg(feature = "node")]
            Self::Ticket(args) => ticket::run(&args),
            #[cfg(all(feature = "admin", feature = "broker"))]
            Self::Topics(args) => topics::run(args).await,
            Self::Transports(args) => transports::run(&args),
        }
    }
}

/// What stands below the options of the program itself.
const AFTER_HELP: &str = if cfg!(feature = "admin") {
    "\
Environment: RUMORMILL_CONFIG is the default of --config, and RUMORMILL_ADMIN that of --admin. Each key of a
configuration has a variable, which overrides the file: RUMORMILL__GOSSIP__PACKET=1400 sets gossip.packet.

Files: Commands find a running node by its socket, $XDG_RUNTIME_DIR/rumormill/admin.sock, or, if that variable
is not set, /tmp/rumormill-UID/admin.sock. The socket of a broker is broker-admin.sock beside it. On Windows they are
named pipes, \\\\.\\pipe\\rumormill-USERNAME-admin and -broker-admin.

Example: rumormill init orders && rumormill node    # on the first machine
         rumormill invite                           # there; prints one line
         rumormill node --join rm1…                 # on the second machine"
} else {
    "Example: rumormill serve tcp://127.0.0.1:7946 udp://127.0.0.1:7946"
};
/// How long tasks may take to end when the program does.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(200);
/// Columns of help texts, also where there is no terminal.
const MAX_HELP_COLUMNS: usize = 100;
