//! The program of a release and that of this commit.

use std::{
    env,
    path::{Path, PathBuf},
};

use super::Outcome;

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
    /// Finds the program of a release, such as `0.1`, and that of this commit.
    pub(crate) fn of(release: &str) -> Outcome<Self> {
        let target = Path::new(env!("CARGO_TARGET_TMPDIR")).parent().ok_or("a strange path")?;
        let path =
            |name, default| env::var_os(name).map_or_else(|| target.join(default), Into::into);
        let released = path("RUMORMILL_RELEASES", "releases").join(format!("rumormill-{release}"));
        let current = path("RUMORMILL", "debug/rumormill");
        if let Some(missing) = [&released, &current].into_iter().find(|path| !path.exists()) {
            return Err(
                format!("no {}: run .ci/run releases other-releases", missing.display()).into()
            );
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

/// Whether `release` came before `other`. Compared as text, 0.10 would come before 0.2.
pub(crate) fn is_older(release: &str, other: &str) -> bool {
    let number = |text: &str| text.parse::<u32>().expect("a version consists of numbers");
    release.split('.').map(number).lt(other.split('.').map(number))
}
