//! How the jobs of a queue reach the reader of standard output.
//!
//! A write to a pipe succeeds before its reader has seen anything. Even an empty pipe shows nothing, since
//! a filter such as `jq` reads ahead of the worker behind it.

use std::{
    fs::File,
    io::{self, IsTerminal},
};

/// What is known of a job after it was written to standard output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum JobOutput {
    /// A terminal or a file has the job.
    Direct,
    /// The job may wait in a buffer that is never read, as that of a pipe or a socket.
    Unknown,
}

impl JobOutput {
    pub(super) fn of_stdout() -> Self {
        if io::stdout().is_terminal() {
            return Self::Direct;
        }
        Self::of_redirected().unwrap_or(Self::Unknown)
    }

    #[cfg(unix)]
    fn of_redirected() -> io::Result<Self> {
        use std::os::{fd::AsFd, unix::fs::FileTypeExt};

        let kind = File::from(io::stdout().as_fd().try_clone_to_owned()?).metadata()?.file_type();
        Ok(if kind.is_fifo() || kind.is_socket() { Self::Unknown } else { Self::Direct })
    }

    #[cfg(windows)]
    fn of_redirected() -> io::Result<Self> {
        use std::os::windows::{fs::MetadataExt, io::AsHandle};

        // A pipe passes for a file here, but has no times.
        let metadata = File::from(io::stdout().as_handle().try_clone_to_owned()?).metadata()?;
        Ok(if metadata.last_write_time() == 0 { Self::Unknown } else { Self::Direct })
    }
}
