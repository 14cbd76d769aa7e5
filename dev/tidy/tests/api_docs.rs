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
    let is_shown = |item: &str| match item.split_once(" as ") {
        Some((_, module)) => root.contains(&format!("\npub mod {module};")),
        None => {
            let name = item.rsplit([':', '{']).next().unwrap_or_default();
            shown.iter().any(|it| words(it).contains(&name))
        }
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

#[test]
fn rumormill_re_exports_no_whole_crate() {
    let mut findings = Vec::new();
    for file in &tree::sources(&["rumormill"]) {
        for (line, text) in (1..).zip(file.text.lines()) {
            let path = text.strip_prefix("pub use rumormill_");
            if path.is_some_and(|path| !path.contains("::") || path.contains('*')) {
                findings.push(Finding::new(&file.path, line, text, "list the names in a module"));
            }
        }
    }
    assert_clean(findings);
}

/// Our transports then use nothing that a plug-in could not.
#[test]
fn the_contract_hides_nothing() {
    let mut findings = Vec::new();
    for file in &tree::sources(&["transport-api"]) {
        for (line, text) in (1..).zip(file.text.lines()).filter(|(_, text)| text.contains(HIDDEN)) {
            let remedy = "make the item public, or move it to support/";
            findings.push(Finding::new(&file.path, line, text, remedy));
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
    "core/pool",
    "node/config",
    "node/discovery",
    "node/host",
    "node/node",
    "node/protocol",
    "node/shards",
    "node/state",
    "transport-api",
];
/// Modules for the authors of plug-ins that use the crates of their contracts directly.
const NOT_RE_EXPORTED: &[&str] =
    &["node/discovery/src/testing.rs", "transport-api/src/parts/option_table.rs"];
const HIDDEN: &str = "#[doc(hidden)]";
