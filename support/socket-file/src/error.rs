//! Errors of creating a socket file.

use std::io;

/// A result with an [`Error`].
pub type Result<T> = std::result::Result<T, Error>;

/// Why a socket could not be created. Nothing is left open, and no file is left behind.
// Complete: its callers convert each variant, and must not miss a new one.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// A running process listens at the path.
    #[error("in use by a running process; end that, or choose another path")]
    InUse,
    /// The system reported an error.
    #[error("{doing} failed")]
    Io {
        /// What was attempted.
        doing: Box<str>,
        /// The error of the system.
        source: io::Error,
    },
    /// The path cannot be used. `Display` continues a sentence that begins with the path, or with
    /// the address that contains it.
    #[error("{problem}")]
    Path {
        /// What is wrong, and what to do.
        problem: Box<str>,
    },
}

impl Error {
    pub(crate) fn io(doing: impl Into<Box<str>>, source: io::Error) -> Self {
        Self::Io { doing: doing.into(), source }
    }

    pub(crate) fn path(problem: impl Into<Box<str>>) -> Self {
        Self::Path { problem: problem.into() }
    }
}
