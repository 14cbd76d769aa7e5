//! A rule about public types: a later version can add a field or a variant without breaking a program.
//!
//! It reads lines as rustfmt writes them. `pub` means public, since `unreachable_pub` is a warning.

use crate::{Finding, tree::File};

/// Returns the types of a file that can never grow, except for those below `// Complete: reason`.
pub fn closed_types(file: &File) -> Vec<Finding> {
    let lines: Vec<&str> = file.text.lines().collect();
    let closed = |at: usize| {
        let (keyword, name) = declaration(lines[at])?;
        let is_open = keyword == "struct" && has_private_field(&lines[at..]);
        let wrong = format!("the public {keyword} {name} can never grow");
        let finding = Finding::new(&file.path, at + 1, wrong, REMEDY);
        (!is_open && !is_marked(&lines[..at])).then_some(finding)
    };
    (0..lines.len()).filter_map(closed).collect()
}

/// Returns the keyword and the name, if the line begins a public struct or enum.
pub(crate) fn declaration(line: &str) -> Option<(&str, &str)> {
    let (keyword, rest) = line.trim_start().strip_prefix("pub ")?.split_once(' ')?;
    let name = rest.split(|letter: char| !letter.is_alphanumeric() && letter != '_').next()?;
    (matches!(keyword, "enum" | "struct") && !name.is_empty()).then_some((keyword, name))
}

/// Whether the attributes and comments at the end of `before` open the type, or say why it is complete.
fn is_marked(before: &[&str]) -> bool {
    let is_header = |line: &&str| {
        line.starts_with("//") || !(line.is_empty() || line.ends_with(['{', '}', ';']))
    };
    let is_mark = |line: &str| line == "#[non_exhaustive]" || line.starts_with("// Complete: ");
    before.iter().rev().map(|line| line.trim()).take_while(is_header).any(is_mark)
}

/// Whether the struct that begins in the first line has a field that other crates cannot name.
fn has_private_field(lines: &[&str]) -> bool {
    let indent = lines[0].len() - lines[0].trim_start().len();
    let is_last =
        |line: &&str| line.ends_with([';', '}']) && line.len() - line.trim_start().len() == indent;
    let len = lines.iter().position(is_last).map_or(lines.len(), |last| last + 1);
    let code = lines[..len].iter().map(|line| line.split("//").next().unwrap_or_default());
    let code = code.collect::<Vec<_>>().join(" ").replace("->", "");
    fields(&code).iter().any(|field| !field.trim_start().starts_with("pub "))
}

/// Returns the fields of a struct, without their attributes and without what is in brackets.
fn fields(code: &str) -> Vec<String> {
    let (mut outer, mut depth) = (String::new(), 0);
    // Where the fields begin: in the braces, or else in the first parentheses.
    let mut body = None;
    for letter in code.chars() {
        match (letter, depth) {
            ('{', 0) => (body, depth) = (Some(outer.len()), 1),
            ('(', 0) => (body, depth) = (body.or(Some(outer.len())), 1),
            ('{' | '(' | '<' | '[', _) => {
                // Keeps `pub(crate)` apart from `pub`.
                outer.extend((letter == '(' && depth == 1 && body.is_some()).then_some('('));
                depth += 1;
            }
            ('}' | ')' | '>' | ']', _) => depth -= 1,
            (_, 1) if letter != '#' => outer.push(letter),
            _ => {}
        }
    }
    let fields = body.map_or("", |start| &outer[start..]).split(',');
    fields.filter(|field| !field.trim().is_empty()).map(String::from).collect()
}

const REMEDY: &str = "add #[non_exhaustive], or say above it why it need not: // Complete: reason";

#[cfg(test)]
mod tests {
    use super::*;

    fn count(text: &str) -> usize {
        closed_types(&File::new("a/src/b.rs", text)).len()
    }

    #[test]
    fn types_that_can_never_grow_are_found() {
        for closed in [
            "pub enum A {\n    B,\n}",
            "pub struct A;",
            "pub struct A {}",
            "pub struct A<T>(pub T, pub (u8, u8));",
            "pub struct A<T, U> {\n    /// b, c\n    #[a(b, c)]\n    pub b: Map<T, U>,\n}",
            "pub struct A<F>\nwhere\n    F: Fn(u8) -> u8,\n{\n    pub b: fn(u8, u8) -> u8,\n}",
            "mod a {\n    pub struct A {\n        pub b: u8,\n    }\n    struct B(u8);\n}",
            "#[non_exhaustive]\npub struct A;\npub struct B;",
            "// Complete:\npub enum A {}",
        ] {
            assert_eq!(count(closed), 1, "{closed}");
        }
    }

    #[test]
    fn types_that_can_grow_or_are_complete_pass() {
        for open in [
            "#[non_exhaustive]\n#[derive(\n    Debug,\n)]\npub enum A {}",
            "// Complete: a conn has two ends.\n/// An end {a};\n#[derive(Debug)]\npub enum A {}",
            "pub struct A(u8);",
            "pub struct A(pub(crate) u8);",
            "pub struct A {\n    pub b: u8,\n    pub(crate) c: u8,\n}",
            "pub struct A<T> {\n    pub b: Vec<T>,\n    c: u8,\n}",
            "pub(crate) enum A {}",
        ] {
            assert_eq!(count(open), 0, "{open}");
        }
    }
}
