//! The text files of the repository.

use std::{
    env, fs,
    path::{Path, PathBuf},
};

/// A text file of the repository.
#[derive(Clone, Debug)]
pub struct File {
    /// The path from the root of the repository, with forward slashes.
    pub path: String,
    /// The whole text.
    pub text: String,
}

impl File {
    /// Creates a file in memory for a rule to check.
    pub fn new(path: &str, text: &str) -> Self {
        Self { path: path.into(), text: text.into() }
    }
}

/// Returns the root of the repository.
pub fn root() -> PathBuf {
    // Read at run time, because clones that share a target folder also share this program.
    let package =
        env::var_os("CARGO_MANIFEST_DIR").unwrap_or_else(|| env!("CARGO_MANIFEST_DIR").into());
    let root = Path::new(&package).ancestors().nth(2);
    root.expect("invariant: this package is in `dev/`").to_path_buf()
}

/// Returns the path from the root of the repository, with forward slashes.
pub fn relative(path: &Path) -> String {
    path.strip_prefix(root()).unwrap_or(path).to_string_lossy().replace('\\', "/")
}

/// Returns the text of the file at a path from the root of the repository.
pub fn text(path: &str) -> String {
    fs::read_to_string(root().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// Returns all files that end in `.extension`, sorted by path.
///
/// Build output, hidden folders, and code of other projects, or what stands for it, are left out.
pub fn files(extension: &str) -> Vec<File> {
    let mut files = Vec::new();
    collect(&root(), extension, &mut files);
    files.sort_by(|a, b| a.path.cmp(&b.path));
    files
}

/// Returns the Rust files in `src/` of the crates in these folders.
///
/// # Panics
///
/// If a folder has none, so that a check does not silently skip a crate that has moved.
pub fn sources(crates: &[&str]) -> Vec<File> {
    let mut files = Vec::new();
    for folder in crates {
        let count = files.len();
        collect(&root().join(folder).join("src"), "rs", &mut files);
        assert!(files.len() > count, "{folder} is not the folder of a crate");
    }
    files
}

fn collect(folder: &Path, extension: &str, into: &mut Vec<File>) {
    for path in fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path()) {
        if path.is_dir() && is_checked(&path) {
            collect(&path, extension, into);
        } else if path.is_file() && path.extension().is_some_and(|found| found == extension) {
            let path = relative(&path);
            into.push(File { text: text(&path), path });
        }
    }
}

fn is_checked(folder: &Path) -> bool {
    let name = folder.file_name().unwrap_or_default().to_string_lossy();
    let is_output = name == "target" || folder.join("CACHEDIR.TAG").exists();
    !is_output && !name.starts_with('.') && name != "fixtures" && name != "node_modules"
}
