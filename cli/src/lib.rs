//! The `rumormill` command, as a library. The command supports every transport that is linked into
//! its binary, so this is all you need to build it with your own transport:
//!
//! Programs use this as `rumormill::cli`, whose docs have an introduction.
#![cfg_attr(docsrs, feature(doc_cfg))]

// Each of these imports only those in the groups below it.
#[cfg(feature = "demo")]
mod demo;

mod bench;
mod ping;

#[cfg(feature = "broker")]
mod broker;

#[cfg(feature = "admin")]
mod admin;
mod help;
#[cfg(feature = "keys")]
mod keys;
mod net;
#[cfg(feature = "node")]
mod node;

#[cfg(feature = "node")]
mod service;

mod signals;

mod output;

mod error;
#[cfg(unix)]
mod passed_sockets;
#[cfg(windows)]
mod windows_service;

// Unit tests need the transports that it links.
#[cfg(test)]
use rumormill as _;

use std::{mem, process::ExitCode, time::Duration};

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use rumormill_primitives::passwords::{hide_login, hide_passwords};
use rumormill_registry::Catalog;
use tokio::runtime::{Builder, Runtime};
use tracing::level_filters::LevelFilter;

use self::{
    error::{Error, Result},
    net::with_options,
    output::log,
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
    max_term_width = help::MAX_HELP_COLUMNS,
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
    #[cfg(feature = "admin")]
    #[command(flatten)]
    Admin(admin::Command),
    #[cfg(feature = "broker")]
    #[command(flatten)]
    Broker(broker::Command),
    #[cfg(feature = "demo")]
    #[command(flatten)]
    Demo(demo::Command),
    #[command(flatten)]
    Help(help::Command),
    #[cfg(feature = "keys")]
    #[command(flatten)]
    Keys(keys::Command),
    #[command(flatten)]
    Net(net::Command),
    #[cfg(feature = "node")]
    #[command(flatten)]
    Node(node::Command),
    /// Test the routes to members, or measure round trips to an echo server
    Ping(ping::Args),
}

/// Runs the program with the arguments of this process, and returns its exit code.
///
/// Call it once, as the first thing in `main`: it takes the sockets of the service manager, and sets
/// the global subscriber of `tracing`.
pub fn main() -> ExitCode {
    // First, before anything else is opened.
    #[cfg(unix)]
    passed_sockets::receive();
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
/// but the handlers of `watch` and `handle` may, and they inherit the limit. If the system refuses,
/// the limit stays as it is, and is part of the warning when it is reached.
#[cfg(unix)]
fn raise_descriptor_limit(command: &Command) {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
    match command {
        #[cfg(feature = "admin")]
        Command::Admin(command) if command.runs_handlers() => return,
        _ => (),
    }
    let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).unwrap_or_default();
}

fn parse_and_run() -> ExitCode {
    let matches = help::for_terminal(program()).try_get_matches();
    let name = matches.as_ref().ok().and_then(|it| it.subcommand_name()).map(String::from);
    let cli = matches.and_then(|mut matches| Cli::from_arg_matches_mut(&mut matches));
    let Cli { command, log } = cli.unwrap_or_else(|error| exit_with(&error));
    log::init(log.unwrap_or(LevelFilter::WARN));
    let code = run(command, log).unwrap_or_else(|error| report(&error, &name.unwrap_or_default()));
    output::flush();
    code
}

/// Prints the help or a usage error, and ends the program. clap would repeat a secret or a password that it refuses.
fn exit_with(error: &clap::Error) -> ! {
    let text = error.to_string();
    // Whole values first, since a password may have spaces.
    let values = error.context().map(|(_, value)| value.to_string());
    let no_password = values.fold(text.clone(), |text, it| text.replace(&it, &hide_login(&it)));
    let hidden = output::hide_secrets(&no_password);
    if hidden == text {
        error.exit();
    }
    output::stderr_line(hidden.trim_end());
    if hidden != hide_passwords(&no_password) {
        output::note(
            "give a secret in RUMORMILL_SECRET or in the file of --secret-file, and an invitation to `rumormill node --join`",
        );
    }
    output::flush();
    std::process::exit(USAGE.into())
}

/// Returns the definition of the command line, with help texts for any width. Its commands are sorted
/// by name, as man pages and completions list them.
fn program() -> clap::Command {
    let mut program = Cli::command();
    let mut commands: Vec<_> = program.get_subcommands_mut().map(mem::take).collect();
    commands.sort_by(|one, other| one.get_name().cmp(other.get_name()));
    for (place, command) in program.get_subcommands_mut().zip(commands) {
        *place = command;
    }
    help::join_help_lines(program)
}

fn run(command: Command, log: Option<LevelFilter>) -> Result<ExitCode> {
    #[cfg(unix)]
    raise_descriptor_limit(&command);
    let runtime = command.runtime()?;
    let done = runtime.block_on(command.run(log));
    // Dropping the runtime would wait for a name lookup that still runs.
    runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
    (Catalog::linked().wait_for_programs)();
    done
}

/// Prints an error with its causes, and returns the exit code.
fn report(error: &Error, command: &str) -> ExitCode {
    if error.is_broken_pipe() {
        return ExitCode::SUCCESS;
    }
    // The other commands take certificates from the settings of a node.
    let has_ca = |command: &clap::Command| command.get_arguments().any(|it| it.get_id() == "ca");
    let has_options = Cli::command().find_subcommand(command).is_some_and(has_ca);
    let text = if has_options { with_options(&error.text(), error.peer()) } else { error.text() };
    text.lines().for_each(output::error);
    if error.is_usage() { ExitCode::from(USAGE) } else { ExitCode::FAILURE }
}

impl Command {
    /// Commands that serve many conns get several threads; for a single conn they only cost time.
    fn runtime(&self) -> Result<Runtime> {
        let mut builder = match self {
            #[cfg(feature = "broker")]
            Self::Bench(args) if args.broker.is_some() => Builder::new_multi_thread(),
            #[cfg(feature = "broker")]
            Self::Broker(command) => command.runtime(),
            Self::Net(net::Command::Serve(_)) => Builder::new_multi_thread(),
            #[cfg(feature = "node")]
            Self::Node(node::Command::Node(_)) => Builder::new_multi_thread(),
            _ => Builder::new_current_thread(),
        };
        builder.enable_all().build().map_err(|source| Error::Start { source })
    }

    #[cfg_attr(
        not(any(feature = "broker", feature = "node")),
        expect(unused_variables, reason = "only a configuration has a level of its own")
    )]
    async fn run(self, log: Option<LevelFilter>) -> Result<ExitCode> {
        match self {
            Self::Bench(args) => bench::run(args).await,
            #[cfg(feature = "admin")]
            Self::Admin(command) => command.run().await,
            #[cfg(feature = "broker")]
            Self::Broker(command) => command.run(log).await,
            #[cfg(feature = "demo")]
            Self::Demo(command) => command.run().await,
            Self::Help(command) => command.run(&program()),
            #[cfg(feature = "keys")]
            Self::Keys(command) => command.run(),
            Self::Net(command) => command.run().await,
            #[cfg(feature = "node")]
            Self::Node(command) => command.run(log).await,
            Self::Ping(args) => ping::run(args).await,
        }
    }
}

/// What stands below the options of the program itself.
const AFTER_HELP: &str = if cfg!(feature = "admin") {
    "\
Environment: RUMORMILL_CONFIG is the default of --config, and RUMORMILL_ADMIN that of --admin. Each key of a
configuration has a variable, which overrides the file: RUMORMILL__GOSSIP__PACKET=1400 sets gossip.packet.

Files: Commands find a running node by its socket, $XDG_RUNTIME_DIR/rumormill/admin.sock, or, if that variable is not
set, /tmp/rumormill-UID/admin.sock. The socket of a broker is broker-admin.sock beside it. Windows uses named pipes
instead: \\\\.\\pipe\\rumormill-USERNAME-admin for a node, and \\\\.\\pipe\\rumormill-USERNAME-broker-admin for a
broker.

Example: rumormill init orders && rumormill node    # on the first machine
         rumormill invite                           # there; prints one line
         rumormill node --join rm1…                 # on the second machine"
} else {
    "Example: rumormill serve tcp://127.0.0.1:7946 udp://127.0.0.1:7946"
};
/// How long tasks may take to end when the program does.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_millis(200);
/// The exit code of clap for usage errors.
const USAGE: u8 = 2;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_of_all_modules_are_listed_by_name() {
        let program = program();
        let names: Vec<_> = program.get_subcommands().map(clap::Command::get_name).collect();
        assert!(names.is_sorted() && names.contains(&"completions"), "{names:?}");
    }
}
