//! The directory in which a node keeps what it needs for its next start.

use std::{
    fs::{self, DirBuilder},
    io,
    path::{Path, PathBuf},
};

use rumormill_config::state_files;
use rumormill_identity::SecretKey;
use rumormill_primitives::atomic_file;
use rumormill_transport_api::excerpt;

/// The directory in which a node keeps its key, its ticket, revocations and its configuration.
///
/// Each file is replaced in one step, so a crash or a full disk leaves the old file or the new one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateDir(PathBuf);

/// Why a state directory cannot be used. Each of its files is whole.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum StateError {
    /// A file could not be read or written.
    #[error("{doing} {path} failed")]
    Io {
        /// What was attempted, for example "writing".
        doing: &'static str,
        /// The file.
        path: PathBuf,
        /// The error of the system.
        source: io::Error,
    },
    /// A key could not be read or written.
    #[error(transparent)]
    Key(#[from] rumormill_identity::Error),
    /// A newer version has written the directory.
    #[error("{path} has the format '{found}', and this version reads 1; update this program")]
    Version {
        /// The directory.
        path: PathBuf,
        /// The contents of its file `version`, shortened and escaped.
        found: Box<str>,
    },
}

rumormill_primitives::readable_debug!(StateError);

impl StateDir {
    /// Names a directory, which need not exist yet.
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self(path.into())
    }

    /// Returns the directory whose [`config_file`](Self::config_file) this is, if a node was made there.
    pub fn of_config_file(path: &Path) -> Option<Self> {
        state_files::dir_of(path).map(Self::new)
    }

    /// The path of the directory.
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// The file of the node's configuration.
    pub fn config_file(&self) -> PathBuf {
        self.0.join(state_files::CONFIG)
    }

    pub(crate) fn version_file(&self) -> PathBuf {
        self.0.join(state_files::VERSION)
    }

    pub(crate) fn key_file(&self) -> PathBuf {
        self.0.join(state_files::KEY)
    }

    pub(crate) fn ticket_file(&self) -> PathBuf {
        self.0.join(state_files::TICKET)
    }

    pub(crate) fn issuer_key_file(&self) -> PathBuf {
        self.0.join(state_files::ISSUER_KEY)
    }

    pub(crate) fn revocations_file(&self) -> PathBuf {
        self.0.join("revocations")
    }

    pub(crate) fn journal_file(&self) -> PathBuf {
        self.0.join("journal")
    }

    pub(crate) fn lifetime_file(&self) -> PathBuf {
        self.0.join("node.ticket.lifetime")
    }

    /// Whether an operator has drained the node.
    pub(crate) fn is_drained(&self) -> bool {
        self.drained_file().exists()
    }

    #[doc(hidden)]
    pub fn save_drained(&self, is_drained: bool) -> Result<(), StateError> {
        let path = self.drained_file();
        if is_drained {
            return replace_file(&path, b"");
        }
        // On a file system that is mounted read-only, even the removal of a missing file fails.
        if !self.is_drained() {
            return Ok(());
        }
        fs::remove_file(&path).map_err(StateError::io("deleting", &path))
    }

    fn drained_file(&self) -> PathBuf {
        self.0.join("drained")
    }

    /// Creates the directory for its owner alone, unless it exists, and checks its version.
    pub(crate) fn create(&self) -> Result<(), StateError> {
        let mut builder = DirBuilder::new();
        #[cfg(unix)]
        std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
        builder.recursive(true).create(&self.0).map_err(StateError::io("creating", &self.0))?;
        let path = self.version_file();
        match read_file(&path)?.as_deref().map(String::from_utf8_lossy) {
            Some(found) if found.trim() == "1" => Ok(()),
            Some(found) => {
                let found = excerpt(found.trim()).into();
                Err(StateError::Version { path: self.0.clone(), found })
            }
            None => replace_file(&path, b"1\n"),
        }
    }

    /// Writes the key of the node, unless the directory has one.
    pub(crate) fn keep_key(&self, key: &SecretKey) -> Result<(), StateError> {
        if self.key_file().exists() { Ok(()) } else { self.save_key(key) }
    }
}

impl StateError {
    pub(super) fn io(doing: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        move |source| Self::Io { doing, path, source }
    }
}

/// Returns the contents of a file; `None` if there is no such file.
pub(crate) fn read_file(path: &Path) -> Result<Option<Vec<u8>>, StateError> {
    match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        read => read.map(Some).map_err(StateError::io("reading", path)),
    }
}

/// Replaces a file in one step, or creates it.
pub(crate) fn replace_file(path: &Path, bytes: &[u8]) -> Result<(), StateError> {
    atomic_file::replace_through(&free_temporary(path), path, bytes)
        .map_err(StateError::io("writing", path))
}

pub(crate) fn replace_key(path: &Path, key: &SecretKey) -> Result<(), StateError> {
    let temporary = free_temporary(path);
    key.save(&temporary)?;
    atomic_file::rename(&temporary, path).map_err(StateError::io("writing", path))
}

/// Returns the path of a file's next version, and removes what a crash has left there. It is always
/// the same, so that crashes leave at most one file behind.
fn free_temporary(path: &Path) -> PathBuf {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".tmp");
    fs::remove_file(&temporary).unwrap_or_default();
    temporary.into()
}
