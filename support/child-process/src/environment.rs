//! The variables that no child process inherits.

use std::{env, ffi::OsString, process::Command};

/// Keeps the credentials in the environment of this process from a command. Call it before the command gets
/// variables of its own.
pub fn withhold_credentials(command: &mut Command) {
    let is_withheld = |(name, value): &(OsString, OsString)| {
        is_credential(&name.to_string_lossy(), &value.to_string_lossy())
    };
    for (name, _) in env::vars_os().filter(is_withheld) {
        command.env_remove(name);
    }
}

/// The names of keys have no case, and neither have variables on Windows.
fn is_credential(name: &str, value: &str) -> bool {
    NAMES.iter().any(|known| known.eq_ignore_ascii_case(name)) || has_secret(value)
}

/// Whether a secret or an invitation is in a variable of another name, from which a script may have copied it.
fn has_secret(value: &str) -> bool {
    let value = value.to_ascii_lowercase();
    let mut words = value.split(|c: char| !c.is_ascii_alphanumeric());
    words.any(|word| {
        word.len() >= MIN_SECRET_CHARACTERS
            && (word.starts_with("rmsecret1") || word.starts_with("rm1q"))
    })
}

/// The variables that hold a credential, or let a process speak for this one to its service manager.
const NAMES: [&str; 5] = [
    "NOTIFY_SOCKET",
    "RUMORMILL_INVITATION",
    "RUMORMILL_SECRET",
    "RUMORMILL__ADMISSION__SECRETS",
    "RUMORMILL__NODE__TICKET",
];
/// Each has a key of 32 bytes, at five bits for a character.
const MIN_SECRET_CHARACTERS: usize = 52;
