//! The uses that the records of earlier releases have, which a new record leaves out.
//!
//! It reads modules as rustfmt has written them. Two uses are the same if their tokens are, once each
//! imported name is replaced by its path. The names of the functions do not count.

use std::collections::{BTreeMap, BTreeSet};

use crate::module::PATHS;

/// The uses of recorded modules.
#[derive(Default)]
pub(crate) struct Older(BTreeSet<String>);

/// A recorded module, taken apart.
#[derive(Default)]
struct Parts<'a> {
    docs: String,
    /// The module from which each name is imported.
    imports: BTreeMap<&'a str, &'a str>,
    /// Constants, functions, and paths to whole crates, each with the blank line behind it.
    items: Vec<&'a str>,
    /// The lines of the module `paths`.
    paths: Vec<&'a str>,
}

impl Older {
    /// Adds the uses of a module.
    pub(crate) fn add(&mut self, module: &str) {
        let parts = Parts::of(module);
        self.0.extend(parts.items.iter().chain(&parts.paths).map(|item| parts.resolve(item)));
    }

    /// Returns the module without the uses that were added; `None` if it has no others.
    pub(crate) fn remove_from(&self, module: &str) -> Option<String> {
        let parts = Parts::of(module);
        let is_new = |item: &&str| !self.0.contains(&parts.resolve(item));
        let items: Vec<_> = parts.items.iter().copied().filter(is_new).collect();
        let paths: String = parts.paths.iter().copied().filter(is_new).collect();
        if items.is_empty() && paths.is_empty() {
            return None;
        }
        let mut imports = BTreeMap::<_, BTreeSet<_>>::new();
        for (name, from) in items.iter().flat_map(|item| parts.tokens(item)) {
            if let Some(from) = from {
                imports.entry(from).or_default().insert(name);
            }
        }
        let mut text = parts.docs.clone() + "\n";
        for (from, names) in imports {
            text.push_str(&format!("use {from}::{{{}}};\n", Vec::from_iter(names).join(", ")));
        }
        for item in items {
            let is_function = item.starts_with("fn ") || item.starts_with("const fn ");
            text.push_str(if is_function || !text.ends_with(";\n") { "\n" } else { "" });
            text.push_str(item);
        }
        if !paths.is_empty() {
            text.push_str(&format!("{PATHS}{paths}}}\n"));
        }
        Some(text.replacen("};\nconst ", "};\n\nconst ", 1))
    }
}

impl<'a> Parts<'a> {
    fn of(module: &'a str) -> Self {
        let (code, paths) = module.split_once(PATHS.trim_start()).unwrap_or((module, ""));
        let mut parts = Self::default();
        parts.paths.extend(paths.split_inclusive('\n').filter(|line| *line != "}\n"));
        let begins = |at: &usize| {
            ["//!", "const ", "fn ", "use "].iter().any(|word| code[*at..].starts_with(word))
        };
        let lines = code.match_indices('\n').map(|(at, _)| at + 1);
        let starts: Vec<_> = [0].into_iter().chain(lines).filter(begins).collect();
        let ends = starts.iter().skip(1).copied().chain([code.len()]);
        for item in starts.iter().zip(ends).map(|(start, end)| &code[*start..end]) {
            let import = item.strip_prefix("use ").filter(|_| !item.contains(" as _;"));
            if let Some((from, names)) = import.and_then(|import| import.rsplit_once("::")) {
                let names = names.split(|it| !is_word(it)).filter(|name| !name.is_empty());
                parts.imports.extend(names.map(|name| (name, from)));
            } else if item.starts_with("//!") {
                parts.docs.push_str(item);
            } else {
                parts.items.push(item);
            }
        }
        parts
    }

    /// Returns what is equal for two uses of the same, whatever their modules import.
    fn resolve(&self, item: &'a str) -> String {
        let mut text = String::new();
        for (token, from) in self.tokens(item) {
            // rustfmt writes a comma behind the last of several lines.
            if text.ends_with(", ") && [")", ">", "{", "}"].contains(&token) {
                text.truncate(text.len() - 2);
            }
            if text.ends_with("fn ") && token.starts_with('_') {
                continue;
            }
            for part in from.into_iter().flat_map(split).chain(from.map(|_| "::")).chain([token]) {
                text.push_str(part);
                text.push(' ');
            }
        }
        text
    }

    /// Returns the tokens of an item, and for each imported name its module.
    fn tokens(&self, item: &'a str) -> Vec<(&'a str, Option<&'a str>)> {
        let tokens = split(item);
        let with_module = |(at, token): (usize, &&'a str)| {
            let before = at.checked_sub(1).map_or("", |before| tokens[before]);
            let is_binding = ["<", ","].contains(&before) && tokens.get(at + 1) == Some(&"=");
            let is_name = before != "::" && before != "." && !is_binding;
            (*token, self.imports.get(token).copied().filter(|_| is_name))
        };
        tokens.iter().enumerate().map(with_module).collect()
    }
}

/// Splits code into words, `::` and single signs.
fn split(code: &str) -> Vec<&str> {
    let mut tokens = Vec::new();
    let mut rest = code.trim_start();
    while let Some(first) = rest.chars().next() {
        let sign = if rest.starts_with("::") { 2 } else { first.len_utf8() };
        let word = rest.find(|it| !is_word(it)).unwrap_or(rest.len());
        let (token, behind) = rest.split_at(word.max(sign));
        tokens.push(token);
        rest = behind.trim_start();
    }
    tokens
}

fn is_word(character: char) -> bool {
    character.is_alphanumeric() || character == '_'
}

#[cfg(test)]
mod tests {
    use super::*;

    fn older() -> Older {
        let mut older = Older::default();
        older.add(&format!(
            "//! A.\n\nuse a::{{B, Output}};\n\nconst _: u8 = B::MAX;\n\n\
             fn _b(\n    b: B,\n) -> impl Future<Output = B> {{\n    B::run(b)\n}}\n{PATHS}    use a::c as _;\n}}\n"
        ));
        older
    }

    #[test]
    fn a_use_is_left_out_however_it_is_spelled() {
        let module = format!(
            "//! A.\n\nconst _: u8 = a::B::MAX;\n\n\
             fn _b_2(b: a::B) -> impl Future<Output = a::B> {{ a::B::run(b) }}\n{PATHS}    use a::c as _;\n}}\n"
        );
        assert_eq!(older().remove_from(&module), None);
    }

    #[test]
    fn the_same_text_stays_if_its_names_lead_elsewhere() {
        let module = "//! A.\n\nuse other::B;\nuse std::fmt::Debug;\n\nconst _: u8 = B::MAX;\n";
        let kept = older().remove_from(module).expect("it has a new use");
        assert!(kept.ends_with("use other::{B};\n\nconst _: u8 = B::MAX;\n"), "{kept}");
        assert!(!kept.contains("Debug"), "{kept}");
    }
}
