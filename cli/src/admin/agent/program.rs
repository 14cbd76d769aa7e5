//! The program behind `--`: what is kept from it, and how its failures read.

use std::{ffi::OsString, io::ErrorKind};

use rumormill_child_process::{Exited, Failure, Output, Program};

use crate::{Result, admin::Error, output};

/// Takes the words behind `--`. A program that cannot start is reported now, and not at its first run.
pub(super) fn parse(words: &[OsString], output: Output) -> Result<Program> {
    let (path, args) = words.split_first().expect("invariant: clap has required a program");
    let program = Program::new(path.clone(), args.into(), output).without_variables(is_withheld);
    program.check().map_err(|source| match source.kind() {
        ErrorKind::NotFound => Error::NoProgram { path: path.into() },
        _ => Error::Script { path: path.into(), source },
    })?;
    Ok(program)
}

/// Returns why a program has no result, with the option that would help.
pub(super) fn explain(failure: &Failure) -> String {
    match failure {
        Failure::Timeout(_) => format!("the handler {failure} (--timeout)"),
        Failure::TooMuchOutput(_) => format!("the handler {failure} (--max-output)"),
        _ => format!("the handler {failure}"),
    }
}

pub(super) fn note_left_processes(exited: &Exited) {
    if exited.has_left_processes {
        output::note("the handler has left processes in its group, which are killed");
    }
}

/// Whether a variable configures the node. Those that find the admin API stay.
pub(super) fn is_withheld(name: &str, _value: &str) -> bool {
    name.starts_with("RUMORMILL__") && !name.starts_with("RUMORMILL__ADMIN__")
}
