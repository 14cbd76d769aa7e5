//! A rule about public errors: their `Debug` is their sentence, since Rust prints that when `main` returns one.

use crate::{Finding, growth::declaration, tree::File};

/// Returns the public errors of a file that derive `Debug`, except for those with these names.
pub fn derived_debug(file: &File, except: &[&str]) -> Vec<Finding> {
    let lines: Vec<&str> = file.text.lines().collect();
    let unreadable = |at: usize| {
        let (_, name) = declaration(lines[at]).filter(|(_, name)| !except.contains(name))?;
        let derived = derived(&lines[..at]);
        let implements = |end| file.text.contains(&format!("Error for {name}{end}"));
        let is_error = derived.iter().any(|it| it == "Error") || implements(' ') || implements('<');
        let wrong = format!("the public error {name} derives Debug");
        let finding = Finding::new(&file.path, at + 1, wrong, REMEDY);
        (is_error && derived.iter().any(|it| it == "Debug")).then_some(finding)
    };
    (0..lines.len()).filter_map(unreadable).collect()
}

/// Returns the words of the `derive` among the attributes at the end of `before`.
fn derived(before: &[&str]) -> Vec<String> {
    let start = before.iter().rposition(|line| line.is_empty()).unwrap_or(0);
    let header = before[start..].join(" ");
    let list = header.rsplit_once("#[derive(").and_then(|(_, rest)| rest.split(')').next());
    list.unwrap_or_default().split([' ', ',', ':']).map(String::from).collect()
}

const REMEDY: &str = "write `rumormill_primitives::readable_debug!(Name);` below it instead";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_public_errors_that_derive_debug_are_found() {
        for (text, count) in [
            ("#[derive(Debug, thiserror::Error)]\n#[error(\"a\")]\npub struct A;", 1),
            ("#[derive(\n    Debug,\n)]\npub struct A<T>(T);\n\nimpl<T> Error for A<T> {}", 1),
            ("#[derive(thiserror::Error)]\npub enum A {}", 0),
            ("#[derive(Debug, thiserror::Error)]\nenum A {}\n\npub struct B;", 0),
            ("#[derive(Debug)]\npub enum A {}\n\nimpl Error for Ab {}", 0),
            ("#[derive(Debug, thiserror::Error)]\npub enum Kind {}", 0),
        ] {
            let file = File::new("a/src/b.rs", text);
            assert_eq!(derived_debug(&file, &["Kind"]).len(), count, "{text}");
        }
    }
}
