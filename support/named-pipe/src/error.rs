//! Errors of listening at a pipe, and of names.

use std::io;

/// A result with an [`Error`].
pub type Result<T> = std::result::Result<T, Error>;

/// Why a pipe could not be created. Nothing is left open.
// Complete: its callers convert each variant, and must not miss a new one.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Another listener has the name, or a stream of an earlier one is still open.
    #[error("in use by a running process; end that, or choose another name")]
    InUse,
    /// The system reported an error.
    #[error("{doing} failed")]
    Io {
        /// What was attempted.
        doing: Box<str>,
        /// The error of the system.
        source: io::Error,
    },
    /// The name cannot be used. `Display` continues a sentence that begins with the name, or with the address that
    /// contains it.
    #[error("{problem}")]
    Name {
        /// What is wrong, and what to do.
        problem: Box<str>,
    },
}
