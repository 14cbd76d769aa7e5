//! The program `rumormill`, which runs nodes and brokers, and controls and measures them.

mod cli;
mod json_line;
#[cfg(unix)]
mod passed_sockets;
#[cfg(windows)]
mod windows_service;

use std::process::ExitCode;

fn main() -> ExitCode {
    #[cfg(unix)]
    {
        // First, before anything else is opened.
        passed_sockets::receive();
        raise_descriptor_limit();
    }
    #[cfg(windows)]
    if is_service_command() && windows_service::run(cli::main) {
        return ExitCode::SUCCESS;
    }
    cli::main()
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
