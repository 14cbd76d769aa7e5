//! A rule about module declarations: the compiler ignores a file that no module declares, and its
//! tests never run.

use std::path::Path;

use crate::{Finding, tree::File};

/// Returns a finding for each file that is neither the root of a crate nor declared as a module.
pub fn undeclared(files: &[File]) -> Vec<Finding> {
    let is_compiled = |file: &&File| {
        let (folder, name) = module(&file.path);
        let declaration = format!("mod {name};");
        let is_parent = |other: &&File| {
            let other = Path::new(&other.path);
            folder.starts_with(other.with_extension(""))
                || is_folders_own(other) && other.parent().is_some_and(|it| folder.starts_with(it))
        };
        let declares = |other: &File| other.text.lines().any(|line| line.ends_with(&declaration));
        let path = format!("/{name}.rs\"]");
        let names_path = |line: &str| line.starts_with("#[path = ") && line.ends_with(&path);
        is_root(files, &file.path)
            || files.iter().filter(is_parent).any(declares)
            || files.iter().any(|other| other.text.lines().any(names_path))
    };
    let undeclared = files.iter().filter(|file| !is_compiled(file));
    let finding = |file: &File| {
        let remedy = "add its `mod` line, or delete the file";
        Finding::new(&file.path, 1, "no module declares this file", remedy)
    };
    undeclared.map(finding).collect()
}

/// Returns the folder in which the module of a file is declared, and its name there.
fn module(path: &str) -> (&Path, &str) {
    let path = Path::new(path.strip_suffix("/mod.rs").unwrap_or(path));
    let name = path.file_stem().and_then(|name| name.to_str()).unwrap_or_default();
    (path.parent().unwrap_or(path), name)
}

/// Whether a file is the module of its folder, and not of one beside it.
fn is_folders_own(path: &Path) -> bool {
    ["lib.rs", "main.rs", "mod.rs"].iter().any(|name| path.ends_with(name))
}

/// Whether a file is the root of a crate, as cargo finds them.
fn is_root(files: &[File], path: &str) -> bool {
    let folder = path.rsplit_once('/').map_or("", |(folder, _)| folder);
    let has_main = || files.iter().any(|file| file.path == format!("{folder}/main.rs"));
    match folder.rsplit('/').next() {
        _ if path.ends_with("/main.rs") || path.ends_with("/build.rs") => true,
        Some("src") => path.ends_with("/lib.rs"),
        Some("bin" | "examples" | "fuzz_targets") => true,
        Some("tests") => !path.contains("/src/") && !has_main(),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_without_a_declaration_are_found() {
        let files = [
            ("a/src/lib.rs", "mod pool;\n"),
            ("a/src/pool.rs", "pub(crate) mod idle;\n#[cfg(test)]\nmod tests;\n"),
            ("a/src/pool/idle.rs", ""),
            ("a/src/pool/tests.rs", ""),
            ("a/src/pool/forgotten.rs", ""),
            ("a/tests/main.rs", "mod api {\n    mod inner;\n}\nmod support;\n"),
            ("a/tests/api/inner.rs", ""),
            ("a/tests/support/mod.rs", ""),
            ("a/tests/idle.rs", ""),
            ("b/tests/alone.rs", ""),
            ("b/src/bin/tool.rs", "#[path = \"../usage.rs\"]\nmod usage;\n"),
            ("b/src/usage.rs", ""),
        ];
        let files = files.map(|(path, text)| File::new(path, text));
        let found: Vec<_> = undeclared(&files).iter().map(ToString::to_string).collect();
        assert_eq!(found.len(), 2, "{found:?}");
        assert!(found[0].starts_with("a/src/pool/forgotten.rs:1: no module declares"), "{found:?}");
        assert!(found[1].starts_with("a/tests/idle.rs:1: "), "{found:?}");
    }
}
