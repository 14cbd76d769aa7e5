//! The files that are installed, and how they are written.

use std::{
    fs,
    path::{Path, PathBuf},
};

use clap_complete::Shell;
use rumormill_primitives::atomic_file;

use super::{
    Error,
    man_page::{self, man_pages},
};
use crate::help::completions;

/// A file to install.
pub(super) struct DocFile {
    pub(super) path: PathBuf,
    content: Vec<u8>,
    /// How each file begins that this program has made for this place.
    signature: &'static str,
}

/// Returns the man pages and the completions of a program, with their places below `share`.
pub(super) fn doc_files(program: &clap::Command, share: &Path, date: &str) -> Vec<DocFile> {
    let pages = man_pages(program.clone(), date).into_iter().map(|page| DocFile {
        path: share.join("man/man1").join(page.name + ".1"),
        content: page.text.into(),
        signature: man_page::SIGNATURE,
    });
    let scripts = SCRIPTS.map(|(shell, path, signature)| DocFile {
        path: share.join(path),
        content: completions::script(program, shell),
        signature,
    });
    pages.chain(scripts).collect()
}

impl DocFile {
    /// Checks that no file of another origin is in the way.
    pub(super) fn check(&self) -> Result<(), Error> {
        match fs::read(&self.path) {
            Ok(old) if old.is_empty() || old.starts_with(self.signature.as_bytes()) => Ok(()),
            Ok(_) => Err(Error::Foreign { path: self.path.clone() }),
            // Writing it tells what is wrong, if anything is.
            Err(_) => Ok(()),
        }
    }

    /// Writes the file, and the folders above it that are missing.
    pub(super) fn write(&self) -> Result<(), Error> {
        let folder = self.path.parent().expect("invariant: it is below the folder `share`");
        let written = fs::create_dir_all(folder);
        let written = written.and_then(|()| atomic_file::replace(&self.path, &self.content));
        written.map_err(|source| Error::Write { path: self.path.clone(), source })
    }
}

/// The shells that load completions from a folder below `share`, the name of the file there, and how
/// their scripts begin. `rumormill completions` has always written them like that.
const SCRIPTS: [(Shell, &str, &str); 3] = [
    (
        Shell::Bash,
        "bash-completion/completions/rumormill",
        "_rumormill() {\n    local i cur prev opts cmd\n",
    ),
    (
        Shell::Zsh,
        "zsh/site-functions/_rumormill",
        "#compdef rumormill\n\nautoload -U is-at-least\n",
    ),
    (
        Shell::Fish,
        "fish/vendor_completions.d/rumormill.fish",
        "# Print an optspec for argparse to handle cmd's options that are independent of any subcommand.\n",
    ),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_file_is_recognised_as_made_by_this_program() {
        let folder = tempfile::tempdir().unwrap();
        for file in doc_files(&crate::program(), folder.path(), "2026-12-31") {
            assert!(file.content.starts_with(file.signature.as_bytes()), "{:?}", file.path);
            file.check().unwrap();
            file.write().unwrap();
            file.check().unwrap();
            fs::write(&file.path, "mine").unwrap();
            assert!(matches!(file.check(), Err(Error::Foreign { .. })));
        }
    }
}
