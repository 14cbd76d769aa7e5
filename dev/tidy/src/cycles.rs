//! A rule about the imports between the modules of a crate.
//!
//! A module may import those within it, and they may import it. Names of `deprecated` modules may be
//! exported where they stood before. All other modules import in one direction, so that each can be
//! read after those that it imports.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    slice,
};

use crate::{Finding, tree::File};

/// The modules that each module imports. Their names begin with the folder of the crate, as in
/// `endpoint::pool::idle`.
type Imports = BTreeMap<String, BTreeSet<String>>;

/// The `use` declarations of each module: the path of each item, and its name in the module.
struct Modules(BTreeMap<String, Vec<(String, String)>>);

/// Returns a finding for each cycle of imports. `tolerated` has imports that are still to be removed;
/// one that is part of no cycle is a finding, too.
pub fn violations(files: &[File], tolerated: &[(&str, &str)]) -> Vec<Finding> {
    let mut imports = Modules::new(files).imports();
    let is_stale = |(from, to): &&(&str, &str)| {
        let is_imported = imports.get(*from).is_some_and(|imported| imported.contains(*to));
        !is_imported || path(&imports, to, from).is_none()
    };
    let stale = |(from, to): &(&str, &str)| {
        let wrong = format!("the tolerated import `{from}` -> `{to}` is part of no cycle");
        Finding::new(&file_of(from), 1, wrong, "delete its row")
    };
    let mut findings: Vec<_> = tolerated.iter().filter(is_stale).map(stale).collect();
    for (from, to) in tolerated {
        imports.get_mut(*from).map(|imported| imported.remove(*to));
    }
    let mut reported = BTreeSet::new();
    for (module, imported) in &imports {
        let cycles = imported.iter().filter_map(|next| path(&imports, next, module));
        let shortest = cycles.min_by_key(Vec::len).unwrap_or_default();
        if !shortest.is_empty() && !shortest.iter().any(|module| reported.contains(module)) {
            let wrong = format!("`{module}` -> `{}` is a cycle", shortest.join("` -> `"));
            let remedy = "move what they share into a module that imports none of them";
            findings.push(Finding::new(&file_of(module), 1, wrong, remedy));
            reported.extend(shortest);
        }
    }
    findings
}

impl Modules {
    fn new(files: &[File]) -> Self {
        let module = |file: &File| Some((module_of(&file.path)?, declarations(&file.text)));
        let mut modules = BTreeMap::<_, Vec<_>>::new();
        for (module, declarations) in files.iter().filter_map(module) {
            modules.entry(module).or_default().extend(declarations);
        }
        Self(modules)
    }

    /// Returns the imports of which neither end is within the other.
    fn imports(&self) -> Imports {
        let is_deprecated = |module: &str| module.contains("::deprecated");
        let is_within =
            |inner: &str, outer: &str| format!("{inner}::").starts_with(&format!("{outer}::"));
        let mut imports = Imports::new();
        for (from, declarations) in &self.0 {
            let modules = declarations.iter().filter_map(|(path, _)| self.resolve(from, path, 0));
            let other = modules.filter(|to| !is_within(from, to) && !is_within(to, from));
            let current = other.filter(|to| !is_deprecated(from) && !is_deprecated(to));
            imports.insert(from.clone(), current.collect());
        }
        imports
    }

    /// Returns the module that defines the item at `path`, which the module `from` uses. `None` if it
    /// is of another crate.
    fn resolve(&self, from: &str, path: &str, exports: usize) -> Option<String> {
        let mut module = from.to_string();
        let mut parts = path.split("::").peekable();
        let is_local = |first: &str| ["crate", "self", "super"].contains(&first);
        parts
            .peek()
            .filter(|first| is_local(first) || self.0.contains_key(&format!("{from}::{first}")))?;
        while let Some(part) = parts.peek() {
            module = match *part {
                "crate" => module.split("::").next()?.into(),
                "self" => module,
                "super" => module.rsplit_once("::")?.0.into(),
                name if self.0.contains_key(&format!("{module}::{name}")) => {
                    format!("{module}::{name}")
                }
                _ => break,
            };
            parts.next();
        }
        let item = parts.next().filter(|_| module != from && exports < MAX_EXPORTS);
        let exported = self.0.get(&module)?.iter().find(|(_, name)| Some(&**name) == item);
        let original = exported.and_then(|(path, _)| self.resolve(&module, path, exports + 1));
        original.or(Some(module))
    }
}

/// Returns the name of the module in a file; `None` for tests.
fn module_of(file: &str) -> Option<String> {
    let (folder, path) = file.strip_suffix(".rs")?.split_once("/src/")?;
    match path {
        "lib" | "main" => Some(folder.into()),
        _ if path.split('/').any(|part| part == "tests") => None,
        _ => Some(format!("{folder}::{}", path.replace('/', "::"))),
    }
}

fn file_of(module: &str) -> String {
    module.replacen("::", "/src/", 1).replace("::", "/") + ".rs"
}

/// Returns the shortest path of imports from one module to another, with both ends.
fn path(imports: &Imports, from: &str, to: &str) -> Option<Vec<String>> {
    let mut reached = BTreeSet::from([from]);
    let mut paths = VecDeque::from([vec![from.to_string()]]);
    while let Some(path) = paths.pop_front() {
        let last = path.last()?;
        if last == to {
            return Some(path);
        }
        let next = imports.get(last).into_iter().flatten();
        let new = next.filter(|next| reached.insert(next));
        paths.extend(new.map(|next| [&path[..], slice::from_ref(next)].concat()));
    }
    None
}

/// Returns the paths of the `use` declarations outside of tests, and those that the code uses without
/// one. The latter have no name.
fn declarations(text: &str) -> Vec<(String, String)> {
    let shipped = text.split("\n#[cfg(test)]\nmod ").next().unwrap_or_default();
    let without_comment =
        |line: &str| line.split("//").next().unwrap_or_default().to_string() + "\n";
    let code: String = shipped.lines().map(without_comment).collect();
    let mut declarations = Vec::new();
    for line in code.split(';') {
        // Attributes and other items may stand before the declaration.
        let declared = line.rsplit_once("\nuse ").or_else(|| line.rsplit_once(" use "));
        if let Some((_, tree)) = declared {
            expand("", tree, &mut declarations);
        }
    }
    for (at, _) in code.match_indices("crate::").chain(code.match_indices("super::")) {
        let is_path = |letter: char| letter.is_alphanumeric() || "_:".contains(letter);
        let path: String = code[at..].chars().take_while(|letter| is_path(*letter)).collect();
        if !code[..at].ends_with(':') {
            declarations.push((path.trim_end_matches(':').into(), String::new()));
        }
    }
    declarations
}

/// Adds the paths of a tree such as `a::{b, c::{self, d as e}}`.
fn expand(prefix: &str, tree: &str, into: &mut Vec<(String, String)>) {
    let tree = tree.trim();
    if let Some((head, body)) = tree.split_once('{') {
        let (prefix, mut depth) = (format!("{prefix}{head}"), 0);
        let parts = body.strip_suffix('}').unwrap_or(body).split(|letter| {
            depth += i32::from(letter == '{') - i32::from(letter == '}');
            letter == ',' && depth == 0
        });
        parts.for_each(|part| expand(&prefix, part, into));
    } else if !tree.is_empty() {
        let (path, alias) = tree.split_once(" as ").unwrap_or((tree, ""));
        let path = format!("{prefix}{path}").trim_end_matches("::self").to_string();
        let last = path.rsplit("::").next().unwrap_or_default();
        let name = if alias.is_empty() { last } else { alias }.to_string();
        into.push((path, name));
    }
}

/// The longest chain of exports that is followed to the definition of an item.
const MAX_EXPORTS: usize = 8;

#[cfg(test)]
mod tests {
    use super::*;

    fn check(files: &[(&str, &str)], tolerated: &[(&str, &str)], expected: &[&str]) {
        let file = |(name, text): &(&str, &str)| {
            File::new(&format!("x/src/{name}.rs"), &format!("//! A file.\n{text}"))
        };
        let found = violations(&files.iter().map(file).collect::<Vec<_>>(), tolerated);
        let found: Vec<_> = found.iter().map(|found| found.to_string()).collect();
        let is_expected = |(found, expected): (&String, &&str)| found.contains(expected);
        let are_equal =
            found.len() == expected.len() && found.iter().zip(expected).all(is_expected);
        assert!(are_equal, "{found:?} instead of {expected:?}");
    }

    #[test]
    fn a_cycle_is_reported_with_its_shortest_path() {
        let files = [
            ("lib", "mod a;"),
            ("a", "//! A.\n\nuse crate::{\n    b::{self, B},\n    c,\n};"),
            ("b", "use std::fmt;\nuse super::c as d;"),
            ("c", "fn c() { crate::a::a() }"),
            ("d", "use crate::a;"),
        ];
        check(&files, &[], &["x/src/a.rs:1: `x::a` -> `x::c` -> `x::a` is a cycle"]);
    }

    #[test]
    fn exports_are_followed_to_the_definition() {
        let exports = "mod a;\n\npub use a::A;\npub use crate::b::inner::B as C;";
        let files =
            [("lib", exports), ("a", "use crate::C;"), ("b", ""), ("b/inner", "use crate::A;")];
        check(&files, &[], &["`x::a` -> `x::b::inner` -> `x::a`"]);
    }

    #[test]
    fn parents_tests_and_deprecated_names_are_exempt() {
        let files = [
            ("lib", "use a::A;\nmod deprecated;"),
            ("a", "use b::B;\nuse crate::{self, X};\n#[cfg(test)]\nmod tests { use crate::c; }"),
            ("a/b", "use super::A;\nuse crate::a::C; // crate::c"),
            ("a/tests", "use crate::c;"),
            ("c", "use crate::a;\npub use crate::deprecated::D;"),
            ("deprecated", "use crate::c;"),
        ];
        check(&files, &[], &[]);
    }

    #[test]
    fn a_tolerated_import_has_to_be_part_of_a_cycle() {
        let files = [("lib", ""), ("a", "use crate::b;"), ("b", "use crate::{a, c};"), ("c", "")];
        check(&files, &[("x::b", "x::a")], &[]);
        let rows = [("x::b", "x::a"), ("x::b", "x::c"), ("x::c", "x::a")];
        check(&files, &rows, &["`x::b` -> `x::c`", "`x::c` -> `x::a`"]);
    }
}
