//! Keeps a reset, and the invitation of a second process, away from the state directory of a running node.

use std::fs::File;

#[cfg(unix)]
use rustix::fs::{FlockOperation, flock};

use super::StateDir;

/// A lock of a directory, which ends when it is dropped. It does nothing where directories have no locks.
pub(crate) struct StateLock {
    #[cfg_attr(not(unix), expect(dead_code, reason = "only Unix locks directories"))]
    directory: Option<File>,
}

#[cfg(unix)]
impl StateLock {
    /// Returns the lock of a running node.
    pub(crate) fn shared(dir: &StateDir) -> Option<Self> {
        Self::take(dir, FlockOperation::NonBlockingLockShared)
    }

    /// Returns `None` while a node runs.
    pub(crate) fn exclusive(dir: &StateDir) -> Option<Self> {
        Self::take(dir, FlockOperation::NonBlockingLockExclusive)
    }

    fn take(dir: &StateDir, operation: FlockOperation) -> Option<Self> {
        let directory = File::open(dir.path()).ok();
        let locked = directory.as_ref().map(|directory| flock(directory, operation));
        (locked != Some(Err(rustix::io::Errno::WOULDBLOCK))).then_some(Self { directory })
    }
}

#[cfg(unix)]
impl Drop for StateLock {
    fn drop(&mut self) {
        // A child process that is being started has a copy of the descriptor.
        if let Some(directory) = &self.directory {
            flock(directory, FlockOperation::Unlock).unwrap_or_default();
        }
    }
}

#[cfg(not(unix))]
impl StateLock {
    pub(crate) fn shared(_: &StateDir) -> Option<Self> {
        Some(Self { directory: None })
    }

    pub(crate) fn exclusive(dir: &StateDir) -> Option<Self> {
        Self::shared(dir)
    }
}
