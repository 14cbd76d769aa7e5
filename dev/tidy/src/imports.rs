//! Checks that the top-level modules of a crate import only from lower layers, and that sibling modules form no circle.

use std::collections::BTreeMap;

use crate::{Finding, tree::File};

/// Returns the layers in the block of text that follows `intro` on a page, the highest first. A row has the names of
/// its modules, and may go on with a colon and a description.
pub fn layers<'a>(page: &'a str, intro: &str) -> Vec<Vec<&'a str>> {
    let block = page.split_once(intro).and_then(|(_, rest)| rest.split("```").nth(1));
    let rows = block.unwrap_or_default().lines().skip(1);
    rows.map(|row| row.split(':').next().unwrap_or(row).split_whitespace().collect()).collect()
}

/// Returns the paths from `crate::` in a file below `src` that name no lower layer than its own. Tests may use all.
pub fn upward(file: &File, src: &str, layers: &[Vec<&str>]) -> Vec<Finding> {
    let Some(path) = file.path.strip_prefix(src) else { return Vec::new() };
    let own = path.split(['/', '.']).next().unwrap_or(path);
    if own == "lib" || path.split(['/', '.']).any(|part| part == "tests") {
        return Vec::new();
    }
    let row = |module: &str| layers.iter().position(|row| row.contains(&module));
    if row(own).is_none() {
        let wrong = format!("`{own}` has no layer");
        return vec![Finding::new(&file.path, 1, wrong, "add it to ARCHITECTURE.md")];
    }
    let code = shipped_code(file);
    let mut findings = Vec::new();
    for (at, root) in code.match_indices("crate::") {
        let line = code[..at].matches('\n').count() + 1;
        for name in first_segments(&code[at + root.len()..]) {
            // A name at the root has no row, and would hide where it comes from.
            if name != own && row(name) <= row(own) {
                let wrong = format!("`{name}` is not below `{own}`");
                findings.push(Finding::new(&file.path, line, wrong, "move the item down"));
            }
        }
    }
    findings
}

/// Returns the modules in `folder` whose paths from `super::` lead into a circle. So does a name that is no module
/// there, since it would hide where it comes from.
pub fn circular(files: &[File], folder: &str) -> Vec<String> {
    let mut imports = BTreeMap::new();
    for file in files {
        let module = file.path.strip_prefix(folder).and_then(|name| name.strip_suffix(".rs"));
        let Some(module) = module.filter(|module| !module.contains('/')) else { continue };
        let code = shipped_code(file);
        let names = code.split("super::").skip(1).flat_map(first_segments);
        imports.insert(module, names.map(str::to_owned).collect::<Vec<_>>());
    }
    assert!(!imports.is_empty(), "{folder} has no modules");
    // Removes a module that imports only removed ones, until none is left that does.
    while let Some((&lowest, _)) = imports.iter().find(|(_, names)| names.is_empty()) {
        imports.remove(lowest);
        imports.values_mut().for_each(|names| names.retain(|name| name != lowest));
    }
    imports.iter().map(|(module, names)| format!("{module} -> {}", names.join(", "))).collect()
}

/// Returns the lines of a file without its comments and its tests.
fn shipped_code(file: &File) -> String {
    let shipped = file.text.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    let code: Vec<_> = shipped.lines().filter_map(|line| line.split("//").next()).collect();
    code.join("\n")
}

/// Returns the first name of the path that `text` begins with, or of each path in its braces.
fn first_segments(text: &str) -> Vec<&str> {
    let name_at = |at: usize| {
        let is_end = |character: char| !character.is_alphanumeric() && character != '_';
        text[at..].trim_start().split(is_end).next().filter(|name| !name.is_empty())
    };
    if !text.starts_with('{') {
        return Vec::from_iter(name_at(0));
    }
    let mut names = Vec::new();
    let mut depth = 0;
    for (at, character) in text.char_indices() {
        match character {
            '{' => depth += 1,
            '}' if depth == 1 => break,
            '}' => depth -= 1,
            _ => (),
        }
        if depth == 1 && matches!(character, '{' | ',') {
            names.extend(name_at(at + 1));
        }
    }
    names
}

#[cfg(test)]
mod tests {
    use super::*;

    const PAGE: &str = "Rows:\n\n```text\ntop: the handle\nleft  right\nbase\n```\n";

    fn count(path: &str, text: &str) -> usize {
        upward(&File::new(path, text), "src/", &layers(PAGE, "Rows:")).len()
    }

    #[test]
    fn imports_of_lower_layers_pass() {
        assert_eq!(count("src/left/a.rs", "use crate::{base::{top, right}, left::b};"), 0);
        assert_eq!(count("src/base.rs", "//! See [`crate::top`].\n"), 0);
        assert_eq!(count("src/base/tests.rs", "use crate::top::Handle;"), 0);
    }

    #[test]
    fn imports_of_the_same_or_a_higher_layer_are_found() {
        assert_eq!(count("src/left.rs", "use crate::{\n    base::{a, b},\n    right::C,\n};"), 1);
        assert_eq!(count("src/base/a.rs", "fn f() { crate::top::g() }"), 1);
        assert_eq!(count("src/base.rs", "use crate::Handle;"), 1);
        assert_eq!(count("src/new.rs", ""), 1);
    }

    #[test]
    fn circles_among_siblings_are_found() {
        let circular_with = |base: &str| {
            let top = File::new("src/top.rs", "use super::{base::A, side::B};");
            circular(&[top, File::new("src/side.rs", ""), File::new("src/base.rs", base)], "src/")
        };
        assert!(circular_with("use super::side::B;").is_empty());
        assert_eq!(circular_with("use super::top::C;"), ["base -> top", "top -> base"]);
        assert_eq!(circular_with("use super::C;"), ["base -> C", "top -> base"]);
    }
}
