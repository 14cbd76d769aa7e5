//! The lock file beside a socket file. Its holder may create, replace and remove the socket.
//!
//! A lock counts only if the file at its path is still the locked one, so removing that file is
//! safe.

use std::{
    fs::{self, File, Metadata, TryLockError},
    io,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use rustix::{
    fs::{Mode, OFlags, open},
    io::Errno,
    process::geteuid,
};

use crate::{
    error::{Error, Result},
    file_id::FileId,
};

/// A held lock. Dropping it removes its file.
///
/// Removing a lock file is safe because a lock counts only while its file is at the path: a process
/// that locks a removed file notices that, and tries again.
#[derive(Debug)]
pub(crate) struct Lock {
    path: PathBuf,
    id: FileId,
    /// Closing it releases the lock.
    file: File,
}

impl Lock {
    /// Takes the lock for the socket at `socket`.
    ///
    /// # Errors
    /// [`Error::InUse`] if another process holds it.
    pub(crate) fn take(socket: &Path) -> Result<Self> {
        let mut path = socket.as_os_str().to_owned();
        path.push(".lock");
        let path = PathBuf::from(path);
        for _ in 0..ATTEMPTS {
            let file = create_or_open(&path)?;
            match file.try_lock() {
                Ok(()) => (),
                Err(TryLockError::WouldBlock) => break,
                Err(TryLockError::Error(source)) => return Err(lock_error(&path, source)),
            }
            let id = FileId::of(&file).map_err(|source| lock_error(&path, source))?;
            // The previous holder may have removed the file after it was opened here, and before it
            // was locked.
            if FileId::at(&path).is_ok_and(|current| current == id) {
                return Ok(Self { path, id, file });
            }
        }
        Err(Error::InUse)
    }

    /// Whether the lock file is older than the file of a socket at its path. A listener creates them
    /// in this order and never changes the lock file, so both are from a listener that has ended
    /// without removing them.
    pub(crate) fn is_older_than(&self, socket: &Metadata) -> bool {
        let created = self.file.metadata().and_then(|lock| lock.modified());
        created.is_ok_and(|lock| socket.modified().is_ok_and(|socket| lock <= socket))
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        self.id.remove(&self.path);
    }
}

fn create_or_open(path: &Path) -> Result<File> {
    let flags = OFlags::RDWR | OFlags::CREATE | OFlags::NOFOLLOW | OFlags::NONBLOCK;
    match open(path, flags | OFlags::NOCTTY | OFlags::CLOEXEC, Mode::RUSR | Mode::WUSR) {
        Ok(file) => check_lock_file(path, file.into()),
        Err(Errno::LOOP | Errno::ISDIR | Errno::NXIO) => Err(unusable_lock_file(path)),
        // Another user's file, which even root may not open to write in a shared directory.
        Err(Errno::ACCESS) if FileId::at(path).is_ok() => Err(unusable_lock_file(path)),
        Err(source) => Err(lock_error(path, source.into())),
    }
}

/// The lock file is removed in the end, so it must not be a file that a user keeps for another
/// purpose.
fn check_lock_file(path: &Path, file: File) -> Result<File> {
    let metadata = file.metadata().map_err(|source| lock_error(path, source))?;
    if metadata.is_file() && metadata.len() == 0 && metadata.uid() == geteuid().as_raw() {
        Ok(file)
    } else {
        Err(unusable_lock_file(path))
    }
}

fn unusable_lock_file(path: &Path) -> Error {
    let owner = fs::symlink_metadata(path).ok().filter(Metadata::is_file).map(|file| file.uid());
    if let Some(owner) = owner.filter(|owner| *owner != geteuid().as_raw()) {
        return Error::path(format!(
            "has the lock file {} of user {owner}, who may listen there; choose another path",
            path.display()
        ));
    }
    Error::path(format!(
        "needs {} as its lock file, but that is not an empty file of this user; remove it, or \
         choose another path",
        path.display()
    ))
}

fn lock_error(path: &Path, source: io::Error) -> Error {
    Error::io(format!("locking {}", path.display()), source)
}

/// How often the lock is tried while its holders keep removing it, before it counts as held.
const ATTEMPTS: usize = 100;
