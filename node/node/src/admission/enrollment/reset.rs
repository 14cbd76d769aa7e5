//! Empties a state directory, so that its machine can become another node.

use std::{fs, io, path::Path};

use super::SetupError;
use crate::tickets::{StateDir, StateError, StateLock};

impl StateDir {
    /// Deletes the key, the ticket and the configuration of the node, and what it has learned. Other
    /// files stay. Returns whether there was a node.
    ///
    /// Its cluster learns nothing of this, so the ticket keeps its name until `Operator::remove` is called
    /// there.
    ///
    /// # Errors
    /// [`SetupError::IssuerKey`]. [`SetupError::Running`]. [`SetupError::State`], after which another call deletes the rest.
    pub fn reset(&self) -> Result<bool, SetupError> {
        if self.issuer_key_file().exists() {
            return Err(SetupError::IssuerKey { path: self.issuer_key_file() });
        }
        self.reset_with_issuer_key()
    }

    /// Like [`reset`](Self::reset), and deletes the issuer's key and its records, too.
    ///
    /// # Errors
    /// [`SetupError::Running`]. [`SetupError::State`], after which another call deletes the rest.
    pub fn reset_with_issuer_key(&self) -> Result<bool, SetupError> {
        let _lock = StateLock::exclusive(self)
            .ok_or_else(|| SetupError::Running { path: self.path().into() })?;
        // Any directory may have files with the other names, such as `version`.
        let is_of_node = |name: &&&str| name.starts_with("node.") || name.starts_with("issuer.");
        if !FILES.iter().filter(is_of_node).any(|name| self.path().join(name).exists()) {
            return Ok(false);
        }
        for name in FILES {
            delete(&self.path().join(format!("{name}.tmp")))?;
            delete(&self.path().join(name))?;
        }
        Ok(true)
    }
}

fn delete(path: &Path) -> Result<(), StateError> {
    match fs::remove_file(path) {
        Err(source) if source.kind() != io::ErrorKind::NotFound => {
            Err(StateError::Io { doing: "deleting", path: path.into(), source })
        }
        _ => Ok(()),
    }
}

/// The configuration comes last, so that a call after a crash still finds a node.
const FILES: &[&str] = &[
    "node.key",
    "node.key.new",
    "node.key.origin",
    "node.ticket",
    "node.ticket.lifetime",
    "node.invitations",
    "members",
    "drained",
    "revocations",
    "journal",
    "issuer.key",
    "issuer.key.issued",
    "version",
    "node.toml",
];
