//! Imports of what a file uses of other crates.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

/// Writes `::a::b::C` as `C` and imports it, unless the name would be unclear; then as `a::b::C`.
pub(crate) fn import(code: &str) -> String {
    let found = paths(code);
    let paths: BTreeSet<&str> = found.iter().map(|path| &code[path.clone()]).collect();
    let mut by_name: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for path in &paths {
        by_name.entry(path.rsplit("::").next().unwrap_or(path)).or_default().push(path);
    }
    let mut imports: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    let mut short: BTreeMap<&str, &str> = BTreeMap::new();
    for (name, paths) in by_name {
        let is_type = name.starts_with(char::is_uppercase);
        if let ([path], true, false) = (&*paths, is_type, UNCLEAR.contains(&name)) {
            let module = path.trim_end_matches(name).trim_end_matches("::");
            imports.entry(module).or_default().push(name);
            short.insert(path, name);
        }
    }
    let imports =
        imports.iter().map(|(module, names)| format!("use {module}::{{{}}};\n", names.join(", ")));
    let mut text: String = imports.collect();
    text.push('\n');
    let mut written = 0;
    for path in &found {
        text.push_str(&code[written..path.start - 2]);
        let whole = &code[path.clone()];
        text.push_str(short.get(whole).copied().unwrap_or(whole));
        written = path.end;
    }
    text + &code[written..]
}

/// Where paths stand that begin with `::`, without that, and each up to its first type or constant.
fn paths(code: &str) -> Vec<Range<usize>> {
    let begins = |at: &usize| !code[..*at].ends_with(|it: char| is_word(it) || it == '>');
    let starts = code.match_indices("::").map(|(at, _)| at).filter(begins);
    starts.map(|at| at + 2..at + 2 + len(&code[at + 2..])).collect()
}

fn len(path: &str) -> usize {
    let mut end = 0;
    for name in path.split("::") {
        let len = name.find(|it: char| !is_word(it)).unwrap_or(name.len());
        end += len;
        if len < name.len() || name.starts_with(char::is_uppercase) {
            break;
        }
        end += 2;
    }
    end
}

fn is_word(letter: char) -> bool {
    letter.is_alphanumeric() || letter == '_'
}

/// Names that are in scope for something else.
const UNCLEAR: &[&str] = &["Result"];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn types_are_imported() {
        let code = "fn a(b: &::std::path::Path) -> ::c::D { ::c::D::e(b, ::c::f) }";
        let imported =
            "use c::{D};\nuse std::path::{Path};\n\nfn a(b: &Path) -> D { D::e(b, c::f) }";
        assert_eq!(import(code), imported);
    }

    #[test]
    fn names_that_are_unclear_stay_paths() {
        let code = "(::std::io::Result, ::a::B, ::c::B, <D as ::a::E>::F)";
        let imported = "use a::{E};\n\n(std::io::Result, a::B, c::B, <D as E>::F)";
        assert_eq!(import(code), imported);
    }
}
