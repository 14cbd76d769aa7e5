//! Finds the program in an address, and starts it.

use std::{
    io,
    path::{Component, Path},
    process::Stdio,
};

use rumormill_child_process::withhold_credentials;
use rumormill_transport_api::{Addr, Error, Info, Result};
use tokio::process::Command;

use crate::{
    Settings, StdioConn, conn, own_addr, process,
    streams::{Input, Output},
};

/// Starts the program that `addr` names. It does not wait for anything that the program does.
pub(crate) fn dial(addr: &Addr, settings: &Settings) -> Result<StdioConn> {
    let path = program_of(addr)?;
    let remote = addr.clone().without_options();
    let mut child =
        command(path, settings).spawn().map_err(|source| failure(&remote, settings, source))?;
    let stdin = child.stdin.take().expect("invariant: it is a pipe");
    let stdout = child.stdout.take().expect("invariant: it is a pipe");
    let exited = process::wait_for(child, remote.clone(), settings.grace);
    let input = Input::new(stdout);
    let output = Output::new(stdin, Some(exited.clone()));
    let info = Info::new(own_addr()?, remote, settings.caps());
    Ok(conn(info, input, output, Some(exited), settings))
}

fn command(program: &Path, settings: &Settings) -> Command {
    let mut command = Command::new(program);
    withhold_credentials(command.as_std_mut());
    command
        .args(&settings.args)
        .envs(settings.env.iter().map(|(name, value)| (name, value)))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::inherit());
    if let Some(dir) = &settings.dir {
        command.current_dir(dir);
    }
    command
}

fn failure(addr: &Addr, settings: &Settings, source: io::Error) -> Error {
    if let Some(dir) = settings.dir.as_ref().filter(|dir| !dir.is_dir()) {
        return Error::option("dir", format!("is '{}', which is no directory", dir.display()));
    }
    match source.kind() {
        io::ErrorKind::NotFound | io::ErrorKind::NotADirectory => Error::no_listener(addr, source),
        _ => Error::io(format!("starting the program of {addr}"), source),
    }
}

/// Returns the path of the program that `addr` names, or its name in `PATH`.
///
/// # Errors
/// [`Error::Address`], with what to write instead.
pub(crate) fn program_of(addr: &Addr) -> Result<&Path> {
    let program = without_slash_before_drive(addr.rest());
    match problem(program) {
        Some(problem) => Err(addr.malformed(problem)),
        None => Ok(Path::new(program)),
    }
}

fn problem(program: &str) -> Option<&'static str> {
    if program.is_empty() {
        return Some(
            "names no program to start; write stdio:///path/to/program, or stdio://name for one in \
             PATH",
        );
    }
    let path = Path::new(program);
    let is_directory = program.ends_with(std::path::is_separator)
        || !matches!(path.components().next_back(), Some(Component::Normal(_)));
    if is_directory {
        return Some("names a directory; add the name of the program");
    }
    (path.is_relative() && 1 < path.components().count()).then_some(
        "has a relative path, which would depend on where this program was started; write \
         stdio:///path/to/program, with three slashes",
    )
}

/// Windows has paths such as `C:\program.exe`, which people also write behind three slashes.
fn without_slash_before_drive(program: &str) -> &str {
    match program.strip_prefix('/') {
        Some(path) if cfg!(windows) && path.get(1..2) == Some(":") => path,
        _ => program,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parsed(rest: &str) -> Result<String> {
        let addr = Addr::new("stdio", rest).unwrap();
        program_of(&addr).map(|path| path.display().to_string())
    }

    #[test]
    fn a_program_has_an_absolute_path_or_a_name() {
        for rest in ["/usr/bin/server", "server", "/opt/my server", "server.exe"] {
            assert_eq!(parsed(rest).unwrap(), rest);
        }
        for (rest, hint) in [
            ("", "names no program to start; write stdio:///path/to/program"),
            ("/", "add the name of the program"),
            ("/bin/", "add the name of the program"),
            ("..", "add the name of the program"),
            ("./server", "write stdio:///path/to/program, with three slashes"),
            ("bin/server", "write stdio:///path/to/program, with three slashes"),
        ] {
            let message = parsed(rest).unwrap_err().to_string();
            assert!(message.contains(hint), "{message}");
        }
    }
}
