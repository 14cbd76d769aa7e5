//! Checks that `cargo test` links a program for each target that has tests, and for no other.

use cargo_metadata::{MetadataCommand, Target};
use rumormill_tidy::tree::{self, File};

#[test]
fn only_targets_with_tests_are_tested() {
    let manifest = tree::root().join("Cargo.toml");
    let metadata = MetadataCommand::new().manifest_path(manifest).no_deps().exec();
    let packages = metadata.expect("cargo describes the workspace that it tests").packages;
    let files = tree::files("rs");
    let targets = packages.iter().flat_map(|package| &package.targets);
    for target in targets.filter(|target| target.is_lib() || target.is_bin()) {
        let has_tests = files.iter().any(|file| belongs_to(file, target) && has_test(file));
        let path = &target.src_path;
        assert_eq!(target.test, has_tests, "{path}: set `test = {has_tests}` in its Cargo.toml");
    }
}

/// A library has the files of `src/`, but for those of programs. A program has its file and its folder.
fn belongs_to(file: &File, target: &Target) -> bool {
    let root = tree::relative(target.src_path.as_std_path());
    if let Some(folder) = root.strip_suffix("lib.rs") {
        let inside = file.path.strip_prefix(folder);
        return inside.is_some_and(|path| !path.starts_with("bin/") && path != "main.rs");
    }
    let folder = match root.strip_suffix("/main.rs") {
        Some(folder) if !folder.ends_with("/src") => folder,
        _ => root.trim_end_matches(".rs"),
    };
    file.path == root || file.path.starts_with(&format!("{folder}/"))
}

fn has_test(file: &File) -> bool {
    let mut lines = file.text.lines().map(str::trim_start);
    lines.any(|line| line == "#[test]" || line.starts_with("#[tokio::test"))
}
