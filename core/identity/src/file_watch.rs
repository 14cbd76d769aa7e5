//! Notices when files of keys and certificates have to be read again.

use std::{
    fs::{self, Metadata},
    path::{Path, PathBuf},
    time::SystemTime,
};

/// Decides when files that belong together are read again.
///
/// Files that could not be used are read again at each check, even if they look the same: the cure may
/// lie elsewhere, such as in the permissions of a folder or in the clock.
#[derive(Debug)]
pub struct FileWatch {
    files: Vec<PathBuf>,
    versions: Vec<Option<FileVersion>>,
    /// Whether the files could not be used in these versions.
    has_failed: bool,
}

/// The metadata by which a change of a file is noticed: of its content, its owner or its permissions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileVersion {
    len: u64,
    modified: Option<SystemTime>,
    /// The inode, the mode, the owner and the group, on systems that have them.
    inode: [u64; 4],
}

impl FileWatch {
    /// Begins to watch files. Call it before reading them for the first time, so that no change is
    /// missed.
    pub fn new<P: Into<PathBuf>>(files: impl IntoIterator<Item = P>) -> Self {
        let files: Vec<PathBuf> = files.into_iter().map(Into::into).collect();
        Self { versions: versions(&files), files, has_failed: false }
    }

    /// Calls `load` if a file has changed or the last call has failed, and returns what it has loaded.
    /// An error is returned once for each change, so that the caller can log it.
    pub fn reload<T, E>(&mut self, load: impl FnOnce() -> Result<T, E>) -> Option<Result<T, E>> {
        let versions = versions(&self.files);
        let has_changed = versions != self.versions;
        if !has_changed && !self.has_failed {
            return None;
        }
        let loaded = load();
        (self.versions, self.has_failed) = (versions, loaded.is_err());
        (has_changed || loaded.is_ok()).then_some(loaded)
    }
}

impl FileVersion {
    /// Returns the version of a file, or `None` if there is none. Links are followed, since Kubernetes
    /// and certbot replace a link when a file changes.
    pub fn of(file: &Path) -> Option<Self> {
        let metadata = fs::metadata(file).ok()?;
        Some(Self {
            len: metadata.len(),
            modified: metadata.modified().ok(),
            inode: inode(&metadata),
        })
    }
}

fn versions(files: &[PathBuf]) -> Vec<Option<FileVersion>> {
    files.iter().map(|file| FileVersion::of(file)).collect()
}

#[cfg(unix)]
fn inode(metadata: &Metadata) -> [u64; 4] {
    use std::os::unix::fs::MetadataExt;
    [metadata.ino(), metadata.mode().into(), metadata.uid().into(), metadata.gid().into()]
}

#[cfg(not(unix))]
fn inode(_: &Metadata) -> [u64; 4] {
    [0; 4]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_are_read_until_they_can_be_used_and_each_failure_is_returned_once() {
        let folder = tempfile::tempdir().unwrap();
        let [cert, key] = ["cert", "key"].map(|name| folder.path().join(name));
        let mut watch = FileWatch::new([&cert, &key]);
        let (usable, unusable) = (|| Ok::<_, ()>(()), || Err::<(), _>(()));
        assert_eq!(watch.reload(usable), None);
        fs::write(&cert, "new").unwrap();
        assert_eq!([watch.reload(unusable), watch.reload(unusable)], [Some(Err(())), None]);
        assert_eq!([watch.reload(usable), watch.reload(usable)], [Some(Ok(())), None]);
        fs::write(&key, "new").unwrap();
        assert_eq!(watch.reload(usable), Some(Ok(())));
    }

    #[cfg(unix)]
    #[test]
    fn other_permissions_are_another_version() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let before = FileVersion::of(file.path());
        fs::set_permissions(&file, std::os::unix::fs::PermissionsExt::from_mode(0o400)).unwrap();
        assert_ne!(FileVersion::of(file.path()), before);
    }
}
