//! Errors of keys and their files.

use std::{io, path::PathBuf};

/// A result of this crate.
pub type Result<T> = std::result::Result<T, Error>;

/// Why a key or certificate could not be read or written. Existing files are unchanged.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The file exists already, and a key is never overwritten.
    #[error("{path} exists, and a key is never overwritten; choose another name")]
    Exists {
        /// The path of the file.
        path: PathBuf,
    },
    /// Users other than the owner can access the file, so the key in it is no secret.
    #[error(
        "{path} is open to others (mode {mode:04o}); run `chmod 600 {path}`, or make a new key if another user may have read it"
    )]
    Exposed {
        /// The path of the file.
        path: PathBuf,
        /// The permissions of the file.
        mode: u32,
    },
    /// Another user owns the file, and can read and replace the key in it.
    #[error("{path} belongs to user {uid}, who can read and replace it; run `chown`, or copy it")]
    Foreign {
        /// The path of the file.
        path: PathBuf,
        /// The owner of the file.
        uid: u32,
    },
    /// The system reported an error.
    #[error("{doing} {path} failed")]
    Io {
        /// What was attempted, for example "reading".
        doing: &'static str,
        /// The path of the file.
        path: PathBuf,
        /// The error of the system.
        source: io::Error,
    },
    /// On Windows, another account owns the file or can access it, so the key in it is no secret.
    #[error(
        "{path} is open to {account}; in `cmd`, run `icacls \"{path}\" /inheritance:r /grant:r %USERNAME%:F`, remove other accounts, and change a foreign owner with `/setowner`; or make a new key if another user may have read it"
    )]
    OpenTo {
        /// The path of the file.
        path: PathBuf,
        /// The name of that account.
        account: Box<str>,
    },
    /// The text is no key.
    #[error("the text {problem}")]
    Text {
        /// What is wrong, and what to do.
        problem: &'static str,
    },
    /// The file does not contain a key or certificate.
    #[error("{path} {problem}")]
    Malformed {
        /// The path of the file.
        path: PathBuf,
        /// What is wrong, and what to do.
        problem: &'static str,
    },
}

rumormill_primitives::readable_debug!(Error);
