//! Keeps `rumormill reset` away from the state directory of a running node.

use std::{fs::File, path::Path};

/// A lock of a directory, which ends when it is dropped. It does nothing where directories have no locks.
pub(super) struct StateLock {
    _directory: Option<File>,
}

#[cfg(unix)]
impl StateLock {
    /// Returns the lock of a running node.
    pub(super) fn shared(path: &Path) -> Option<Self> {
        Self::take(path, rustix::fs::FlockOperation::NonBlockingLockShared)
    }

    /// Returns `None` while a node runs.
    pub(super) fn exclusive(path: &Path) -> Option<Self> {
        Self::take(path, rustix::fs::FlockOperation::NonBlockingLockExclusive)
    }

    fn take(path: &Path, operation: rustix::fs::FlockOperation) -> Option<Self> {
        let directory = File::open(path).ok();
        let locked = directory.as_ref().map(|directory| rustix::fs::flock(directory, operation));
        (locked != Some(Err(rustix::io::Errno::WOULDBLOCK)))
            .then_some(Self { _directory: directory })
    }
}

#[cfg(not(unix))]
impl StateLock {
    pub(super) fn shared(_: &Path) -> Option<Self> {
        Some(Self { _directory: None })
    }

    pub(super) fn exclusive(path: &Path) -> Option<Self> {
        Self::shared(path)
    }
}
