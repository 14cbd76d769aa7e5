//! The folder below which the files are installed, and how programs find them there.

use std::{
    env,
    ffi::{OsStr, OsString},
    path::{Path, PathBuf},
};

/// What decides about the folder.
#[derive(Clone, Debug, Default)]
pub(super) struct Surroundings {
    is_root: bool,
    home: Option<PathBuf>,
    data_home: Option<PathBuf>,
    path: OsString,
    shell: PathBuf,
}

impl Surroundings {
    pub(super) fn of_process() -> Self {
        // An empty variable counts as unset, and a relative path is invalid.
        let folder = |name| env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute());
        let text = |name| env::var_os(name).unwrap_or_default();
        Self {
            is_root: is_root(),
            home: folder("HOME"),
            data_home: folder("XDG_DATA_HOME"),
            path: text("PATH"),
            shell: text("SHELL").into(),
        }
    }

    /// Returns the folder of the system for root, and else the folder of the user, if there is one.
    pub(super) fn share_folder(&self) -> Option<PathBuf> {
        if self.is_root {
            return Some(SYSTEM.into());
        }
        let in_home = || self.home.as_ref().map(|home| home.join(".local/share"));
        self.data_home.clone().or_else(in_home)
    }

    /// Says what the user has to set, so that programs find the files in `share`.
    pub(super) fn hints(&self, share: &Path) -> Vec<String> {
        let man = share.join("man");
        let zsh = share.join("zsh/site-functions");
        // `man` looks beside each folder of PATH.
        let mut found =
            env::split_paths(&self.path).filter_map(|bin| Some(bin.parent()?.join("share")));
        let mut hints = Vec::new();
        if !found.any(|found| found == share) {
            hints.push(format!("for man to find the pages, set MANPATH=\"{}:\"", man.display()));
        }
        if !self.is_root && self.shell.file_name() == Some(OsStr::new("zsh")) {
            hints.push(format!(
                "for zsh to find the completions, write into ~/.zshrc, above compinit: fpath+=(\"{}\")",
                zsh.display()
            ));
        }
        hints
    }
}

#[cfg(unix)]
fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

#[cfg(not(unix))]
fn is_root() -> bool {
    false
}

/// The folder for what an administrator installs beside the packages of the system.
const SYSTEM: &str = "/usr/local/share";

#[cfg(test)]
mod tests {
    use super::*;

    fn user() -> Surroundings {
        Surroundings {
            home: Some("/home/ann".into()),
            path: "/usr/bin:/home/ann/.local/bin".into(),
            shell: "/bin/bash".into(),
            ..Surroundings::default()
        }
    }

    #[test]
    fn root_installs_for_the_system_and_others_for_themselves() {
        let root = Surroundings { is_root: true, home: None, ..user() };
        assert_eq!(root.share_folder(), Some("/usr/local/share".into()));
        assert_eq!(user().share_folder(), Some("/home/ann/.local/share".into()));
        let elsewhere = Surroundings { data_home: Some("/data".into()), ..user() };
        assert_eq!(elsewhere.share_folder(), Some("/data".into()));
        assert_eq!(Surroundings { home: None, ..user() }.share_folder(), None);
    }

    #[test]
    fn hints_are_for_programs_that_look_elsewhere() {
        let share = user().share_folder().unwrap();
        assert_eq!(user().hints(&share), [""; 0]);
        let other =
            Surroundings { path: "/usr/bin".into(), shell: "/usr/bin/zsh".into(), ..user() };
        let hints = other.hints(&share);
        assert!(hints[0].ends_with("set MANPATH=\"/home/ann/.local/share/man:\""), "{hints:?}");
        let fpath = "fpath+=(\"/home/ann/.local/share/zsh/site-functions\")";
        assert!(hints[1].ends_with(fpath), "{hints:?}");
    }
}
