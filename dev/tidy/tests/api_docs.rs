//! Checks that the docs of the crate `rumormill` show what programs write, and nothing else.
//!
//! The crates that it re-exports cannot import it without a cycle, which would compile their tests again
//! after each change above them. So a hidden line of each example defines a module in its place:
//! `# mod rumormill { pub use rumormill_endpoint as endpoint; }`.

use rumormill_tidy::{
    Finding, assert_clean,
    tree::{self, File},
};

#[test]
fn examples_import_from_rumormill() {
    let mut findings = Vec::new();
    for file in tree::sources(CRATES).iter().filter(|file| !NOT_RE_EXPORTED.contains(&&*file.path))
    {
        for (line, code) in example_lines(file).filter(|(_, code)| !code.starts_with("# ")) {
            if code.split('"').step_by(2).any(|code| code.contains("rumormill_")) {
                let remedy = "write the path in `rumormill`, and add a hidden `mod rumormill`";
                findings.push(Finding::new(&file.path, line, code, remedy));
            }
        }
    }
    assert_clean(findings);
}

#[test]
fn the_stand_ins_of_examples_have_only_what_rumormill_shows() {
    let root = tree::text("rumormill/src/lib.rs");
    let statements = root.split(";\n").filter(|statement| !statement.contains(HIDDEN));
    let shown: Vec<_> = statements.filter_map(|it| Some(it.split_once("pub use ")?.1)).collect();
    let is_shown = |item: &str| {
        let name = item.rsplit([':', '{']).next().unwrap_or_default();
        shown.iter().any(|it| *it == item || !item.contains(" as ") && words(it).contains(&name))
    };
    let mut findings = Vec::new();
    for file in &tree::sources(CRATES) {
        for (line, code) in example_lines(file) {
            let Some(items) = code.strip_prefix("# mod rumormill { pub use ") else { continue };
            let items = items.split(',').map(|item| item.trim_matches([' ', '{', '}', ';']));
            for item in items.filter(|item| !is_shown(item)) {
                let remedy = "name it as rumormill/src/lib.rs does";
                findings.push(Finding::new(&file.path, line, item, remedy));
            }
        }
    }
    assert_clean(findings);
}

#[test]
fn no_item_is_deprecated() {
    let mut findings = Vec::new();
    for file in &tree::files("rs") {
        for (line, text) in (1..).zip(file.text.lines().map(str::trim)) {
            if text.starts_with("#[deprecated") || text.starts_with("#![deprecated") {
                let remedy = "delete the item, and give the upgrade step in CHANGELOG.md";
                findings.push(Finding::new(&file.path, line, text, remedy));
            }
        }
    }
    assert_clean(findings);
}

/// When rustdoc inlines a crate, it ignores the attribute of a `pub use` in it.
#[test]
fn hidden_exports_are_hidden_where_they_are_defined() {
    let mut findings = Vec::new();
    for folder in CRATES {
        let files = tree::sources(&[folder]);
        let exports =
            files.iter().flat_map(|file| file.text.split("#[doc(hidden)]\npub use ").skip(1));
        let paths = exports.flat_map(|rest| rest.split(';').next().unwrap_or_default().split(','));
        let names: Vec<_> = paths.filter_map(|path| words(path).pop()).collect();
        for file in &files {
            let lines: Vec<_> = file.text.lines().collect();
            for (index, line) in lines.iter().enumerate() {
                let name = line.strip_prefix("pub ").and_then(|item| words(item).get(1).copied());
                let is_exported = name.is_some_and(|name| names.contains(&name));
                if is_exported && !line.starts_with("pub use ") && !is_hidden(&lines, index) {
                    findings.push(Finding::new(&file.path, index + 1, line, "add #[doc(hidden)]"));
                }
            }
        }
    }
    assert_clean(findings);
}

/// Returns the lines of code in the docs of a file, counted from 1.
fn example_lines(file: &File) -> impl Iterator<Item = (usize, &str)> {
    let mut is_code = false;
    (1..).zip(file.text.lines().map(str::trim)).filter_map(move |(number, line)| {
        let text = line.strip_prefix("///").or_else(|| line.strip_prefix("//!"))?.trim();
        is_code ^= text.starts_with("```");
        is_code.then_some((number, text))
    })
}

/// Whether an item is hidden. `index` is its first line of code, or one of its attributes.
fn is_hidden(lines: &[&str], index: usize) -> bool {
    let is_attribute = |line: &&&str| line.starts_with("#[");
    let above = lines[..index].iter().rev().take_while(is_attribute);
    above.chain(lines[index..].iter().take_while(is_attribute)).any(|it| it.starts_with(HIDDEN))
}

fn words(text: &str) -> Vec<&str> {
    let words = text.split(|character: char| !character.is_alphanumeric() && character != '_');
    words.filter(|word| !word.is_empty()).collect()
}

/// The crates whose modules the docs of `rumormill` contain.
const CRATES: &[&str] = &[
    "broker",
    "cli",
    "core/endpoint",
    "core/gossip",
    "core/identity",
    "node/config",
    "node/discovery",
    "node/host",
    "node/node",
    "node/protocol",
    "node/shards",
    "node/state",
    "transport-api",
];
/// Modules for the authors of plug-ins that are hidden, or need a feature that `rumormill` does not have.
const NOT_RE_EXPORTED: &[&str] =
    &["node/discovery/src/testing.rs", "transport-api/src/parts/option_table.rs"];
const HIDDEN: &str = "#[doc(hidden)]";
