//! The identity of a file, independent of its name.

use std::{
    fs::{self, File, Metadata},
    io,
    os::unix::fs::MetadataExt,
    path::Path,
};

/// The device and inode of a file. They stay unique while the file is open or bound.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FileId {
    device: u64,
    inode: u64,
}

impl FileId {
    /// The id of the file at `path`. Symlinks are not followed.
    pub(crate) fn at(path: &Path) -> io::Result<Self> {
        Ok(Self::new(&fs::symlink_metadata(path)?))
    }

    pub(crate) fn of(file: &File) -> io::Result<Self> {
        Ok(Self::new(&file.metadata()?))
    }

    fn new(metadata: &Metadata) -> Self {
        Self { device: metadata.dev(), inode: metadata.ino() }
    }

    /// Removes the file at `path`, if it still has this id.
    pub(crate) fn remove(self, path: &Path) {
        if Self::at(path).is_ok_and(|id| id == self) {
            // If this fails, a stale file is left; a destructor cannot report it.
            let _ = fs::remove_file(path);
        }
    }
}
