//! `rumormill completions`: prints the completion script of a shell.

use std::{
    io::{self, Write},
    process::ExitCode,
};

use clap::Command;
use clap_complete::{Shell, generate};

use crate::{Error, Result};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Example: rumormill completions bash > ~/.local/share/bash-completion/completions/rumormill
         rumormill completions zsh > \"${fpath[1]}/_rumormill\"
         rumormill completions fish > ~/.config/fish/completions/rumormill.fish")]
pub(crate) struct Args {
    /// The shell
    shell: Shell,
}

pub(super) fn run(args: &Args, program: &Command) -> Result<ExitCode> {
    // Not written by clap_complete itself, which panics if the pipe is closed.
    let written = io::stdout().lock().write_all(&script(program, args.shell));
    written.map(|()| ExitCode::SUCCESS).map_err(|source| Error::Output { source })
}

/// Returns the completion script of a shell.
pub(super) fn script(program: &Command, shell: Shell) -> Vec<u8> {
    let mut script = Vec::new();
    let mut program = without_hidden(program);
    generate(shell, &mut program, "rumormill", &mut script);
    script
}

/// Returns a command with what completions need, but without hidden commands and options, which
/// clap_complete would suggest.
fn without_hidden(command: &Command) -> Command {
    let args = command.get_arguments().filter(|arg| !arg.is_hide_set()).cloned();
    let commands = command.get_subcommands().filter(|command| !command.is_hide_set());
    let about = command.get_about().cloned().unwrap_or_default();
    let visible = Command::new(command.get_name().to_owned()).about(about).args(args);
    let visible = visible.subcommands(commands.map(without_hidden));
    match command.get_version() {
        Some(version) => visible.version(version.to_owned()),
        None => visible,
    }
}
