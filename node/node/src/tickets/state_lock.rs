//! Keeps a reset, and the invitation of a second process, away from the state directory of a running node.

use std::fs::File;
#[cfg(unix)]
use std::fs::TryLockError;
#[cfg(windows)]
use std::{fs::OpenOptions, os::windows::fs::OpenOptionsExt};

use super::StateDir;

/// A lock of a directory, which ends when it is dropped. It does nothing on a file system without locks.
pub(crate) struct StateLock {
    #[cfg(unix)]
    directory: Option<File>,
    #[cfg(windows)]
    _file: Option<File>,
}

#[cfg(unix)]
impl StateLock {
    /// Returns the lock of a running node.
    pub(crate) fn shared(dir: &StateDir) -> Option<Self> {
        Self::take(dir, File::try_lock_shared)
    }

    /// Returns `None` while a node runs.
    pub(crate) fn exclusive(dir: &StateDir) -> Option<Self> {
        Self::take(dir, File::try_lock)
    }

    fn take(dir: &StateDir, lock: fn(&File) -> Result<(), TryLockError>) -> Option<Self> {
        let directory = File::open(dir.path()).ok();
        let is_taken = matches!(directory.as_ref().map(lock), Some(Err(TryLockError::WouldBlock)));
        (!is_taken).then_some(Self { directory })
    }
}

#[cfg(unix)]
impl Drop for StateLock {
    fn drop(&mut self) {
        // A child process that is being started has a copy of the descriptor.
        if let Some(directory) = &self.directory {
            directory.unlock().unwrap_or_default();
        }
    }
}

/// Windows locks no directories, but refuses to open a file for one process alone while another has it open.
#[cfg(windows)]
impl StateLock {
    /// Returns the lock of a running node.
    pub(crate) fn shared(dir: &StateDir) -> Option<Self> {
        Self::take(dir, &mut OpenOptions::new())
    }

    /// Returns `None` while a node runs.
    pub(crate) fn exclusive(dir: &StateDir) -> Option<Self> {
        const FILE_FLAG_DELETE_ON_CLOSE: u32 = 0x0400_0000;
        Self::take(dir, OpenOptions::new().share_mode(0).custom_flags(FILE_FLAG_DELETE_ON_CLOSE))
    }

    fn take(dir: &StateDir, options: &mut OpenOptions) -> Option<Self> {
        const ERROR_SHARING_VIOLATION: i32 = 32;
        match options.write(true).create(true).truncate(false).open(dir.path().join("node.lock")) {
            Err(error) if error.raw_os_error() == Some(ERROR_SHARING_VIOLATION) => None,
            opened => Some(Self { _file: opened.ok() }),
        }
    }
}
