//! A temporary directory for socket files.

use std::{
    env, fs, io,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
    process,
};

/// A directory that only this user can enter, removed on drop.
pub struct TempDir(PathBuf);

impl TempDir {
    /// Creates the one directory of this process.
    pub fn create() -> io::Result<Self> {
        let path = env::temp_dir().join(format!("rumormill-benches-{}", process::id()));
        fs::DirBuilder::new().mode(0o700).create(&path)?;
        Ok(Self(path))
    }

    /// Returns its path.
    pub fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for TempDir {
    fn drop(&mut self) {
        // If this fails, the system cleans its temporary files up later.
        let _ = fs::remove_dir_all(&self.0);
    }
}
