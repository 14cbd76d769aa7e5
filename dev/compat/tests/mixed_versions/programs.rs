//! The program of a release and that of this commit.

use std::{
    env,
    path::{Path, PathBuf},
};

use super::{Outcome, RELEASE};

/// The paths of the programs.
#[derive(Clone, Debug)]
pub(crate) struct Programs {
    released: PathBuf,
    current: PathBuf,
}

/// Which program a process runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Version {
    /// That of the release.
    Released,
    /// That of this commit.
    Current,
}

impl Programs {
    /// Finds the program of the release, and that of this commit.
    pub(crate) fn find() -> Outcome<Self> {
        let target = Path::new(env!("CARGO_TARGET_TMPDIR")).parent().ok_or("a strange path")?;
        let path =
            |name, default| env::var_os(name).map_or_else(|| target.join(default), Into::into);
        let released = path("RUMORMILL_RELEASES", "releases").join(format!("rumormill-{RELEASE}"));
        let current = path("RUMORMILL", "debug/rumormill");
        if let Some(missing) = [&released, &current].into_iter().find(|path| !path.exists()) {
            return Err(format!("no {}: run .ci/run releases", missing.display()).into());
        }
        Ok(Self { released, current })
    }

    pub(crate) fn path(&self, version: Version) -> &Path {
        match version {
            Version::Released => &self.released,
            Version::Current => &self.current,
        }
    }
}

impl Version {
    pub(crate) fn other(self) -> Self {
        match self {
            Self::Released => Self::Current,
            Self::Current => Self::Released,
        }
    }
}
