//! Why man pages and completions cannot be installed.

use std::{io, path::PathBuf};

use crate::error::CommandError;

/// Why files cannot be installed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// A file that this program has not made is in the way. Nothing was written.
    #[error(
        "{} was not made by rumormill; move it away, or choose another folder by --prefix",
        .path.display()
    )]
    Foreign { path: PathBuf },
    /// There is no folder of this user. Nothing was written.
    #[error("HOME names no folder; choose one by --prefix, as in --prefix /usr/local")]
    NoHome,
    /// A file or a folder cannot be read or written. The printed files were written.
    #[error("{} cannot be written; choose another folder by --prefix", .path.display())]
    Write { path: PathBuf, source: io::Error },
}

impl CommandError for Error {
    fn is_usage(&self) -> bool {
        matches!(self, Self::NoHome)
    }
}
