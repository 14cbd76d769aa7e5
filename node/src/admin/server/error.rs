//! Why the admin server does not start.

use std::{io, path::Path};

/// Why the admin server does not start. Nothing is left open, and no file is left behind.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Another process listens at the socket.
    #[error("{} is the socket of a running process; end that, or choose another path", .path.display())]
    InUse {
        /// The path of the socket.
        path: Box<Path>,
    },
    /// The system reported an error.
    #[error("{doing} failed")]
    Io {
        /// The operation that failed.
        doing: Box<str>,
        /// The cause.
        source: io::Error,
    },
    /// The admin API is to listen at TCP, and no token protects it.
    #[error("administration by TCP needs a token; name its file by admin.token")]
    NoToken,
    /// A path cannot be used.
    #[error("{} {problem}", .path.display())]
    Path {
        /// The path.
        path: Box<Path>,
        /// The reason, and how to correct it.
        problem: Box<str>,
    },
}

impl Error {
    pub(super) fn io(doing: impl Into<Box<str>>, source: io::Error) -> Self {
        Self::Io { doing: doing.into(), source }
    }
}
