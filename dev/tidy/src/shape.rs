//! Rules about the shape of Rust files. They read lines as rustfmt writes them.

use crate::{Finding, tree::File};

/// Returns all findings about one file.
pub fn violations(file: &File) -> Vec<Finding> {
    let mut findings = Vec::new();
    let mut report = |line, wrong: &str, remedy| {
        findings.push(Finding::new(&file.path, line, wrong, remedy));
    };
    if file.path.split(['/', '.']).any(|part| VAGUE_NAMES.contains(&part)) {
        report(1, "the name says nothing about the file", "name it by a noun, one idea per file");
    }
    if !file.text.starts_with("//!") {
        report(1, "the file has no opening line", "open it with `//!` and say what it holds");
    }
    for (number, line) in (1..).zip(file.text.lines()) {
        let line: String = line.replace("\\\"", "").split('"').step_by(2).collect();
        let (code, comment) = line.split_once("//").unwrap_or((&line, ""));
        for (_, remedy) in BANNED_CODE.iter().filter(|(banned, _)| code.contains(banned)) {
            report(number, code.trim(), remedy);
        }
        if comment.split(|letter: char| !letter.is_alphanumeric()).any(|word| NOTES.contains(&word))
        {
            report(number, "a note to oneself", "do it now, or open an issue");
        }
        if comment.starts_with("//") || RULERS.contains(&comment.trim().get(..4).unwrap_or("")) {
            report(number, "a comment drawn as a banner", "split the file, or delete the banner");
        }
    }
    for line in glob_imports(file) {
        report(line, "an import by glob", "name what you import");
    }
    findings
}

/// Returns a finding for each line by which a test decides alone whether it may be skipped.
pub fn own_skips(file: &File) -> Vec<Finding> {
    let remedy = "call rumormill_testkit::skip, which fails the test with CI=true";
    let lines = (1..).zip(file.text.lines());
    let skips = lines.filter(|(_, line)| SKIPS.iter().any(|skip| line.contains(skip)));
    skips.map(|(number, line)| Finding::new(&file.path, number, line.trim(), remedy)).collect()
}

/// Returns a finding for each `select!` that polls its branches in a random order, except in tests and docs.
pub fn unbiased_selects(file: &File) -> Vec<Finding> {
    let remedy = "begin it with `biased;`, so that a seed repeats a simulation";
    let source = file.text.split("\nmod tests {").next().unwrap_or_default();
    let lines = (1..).zip(source.lines().map(str::trim));
    let code: Vec<_> = lines.filter(|(_, line)| !line.starts_with("//")).collect();
    let pairs = code.iter().zip(code.iter().skip(1));
    pairs
        .filter(|((_, line), (_, next))| line.ends_with("select! {") && *next != "biased;")
        .map(|((number, line), _)| Finding::new(&file.path, *number, *line, remedy))
        .collect()
}

/// Returns the lines of `use` statements that import everything, except for `use super::*`.
fn glob_imports(file: &File) -> Vec<usize> {
    let mut globs = Vec::new();
    for (at, _) in file.text.match_indices("use ") {
        let before = file.text[..at].rsplit('\n').next().unwrap_or_default().trim_start();
        let import = file.text[at..].split(';').next().unwrap_or_default();
        let is_import = before.is_empty() || before.starts_with("pub");
        let is_glob = import.split(['{', ',', ':']).any(|part| part.trim().starts_with('*'));
        if is_import && is_glob && import != "use super::*" {
            globs.push(1 + file.text[..at].matches('\n').count());
        }
    }
    globs
}

const VAGUE_NAMES: &[&str] = &["common", "helper", "helpers", "misc", "util", "utils"];
const NOTES: &[&str] = &["FIXME", "TODO", "XXX"];
const RULERS: &[&str] = &["----", "====", "####", "~~~~"];
const SKIPS: &[&str] = &["(\"CI\")", "println!(\"skipped", "println!(\"left out"];
/// What clippy does not report.
const BANNED_CODE: &[(&str, &str)] = &[
    ("#[ignore", "make the test run everywhere, or delete it"),
    ("#![allow(", "write #[expect(.., reason = \"..\")] where it is needed"),
    ("unimplemented!(", "finish it, or return an error that says what is missing"),
    ("mpsc::channel()", "take sync_channel: this queue of std has no bound"),
];

#[cfg(test)]
mod tests {
    use super::*;

    fn count(path: &str, text: &str) -> usize {
        violations(&File::new(path, text)).len()
    }

    #[test]
    fn violations_are_reported() {
        for valid in [
            "use super::*;\nfn a<'b>(c: &'b str) -> impl Fn() + use<'b> {}",
            "/// | ---- |\nuse a::{b, c as _};",
            "const A: &str = \"// TODO ---- #[ignore] unimplemented!()\";",
        ] {
            assert_eq!(count("a/src/batch.rs", &format!("//! A file.\n{valid}")), 0, "{valid}");
        }
        for invalid in [
            "#[ignore = \"slow\"]",
            "a(); // TODO: b",
            "// ==== a ====",
            "/////////",
            "use a::*;",
            "pub use a::{b, c::*};",
            "pub(crate) use a::{\n    b,\n    *,\n};",
        ] {
            assert_eq!(count("a/src/b.rs", &format!("//! A file.\n{invalid}")), 1, "{invalid}");
        }
        assert_eq!(count("a/src/utils.rs", "//! A file."), 1);
        assert_eq!(count("a/build.rs", "fn main() {}"), 1);
    }

    #[test]
    fn skips_past_the_shared_function_are_reported() {
        let text = "eprintln!(\"skipped: a\");\nenv::var(\"CI\");\nskip(\"there is no a\");";
        assert_eq!(own_skips(&File::new("a/tests/b.rs", text)).len(), 2);
    }

    #[test]
    fn only_a_select_without_a_fixed_order_is_found() {
        let count = |text| unbiased_selects(&File::new("a/src/b.rs", text)).len();
        assert_eq!(count("tokio::select! {\n    a = b => (),\n}"), 1);
        assert_eq!(count("tokio::select! {\n    // Why.\n    biased;\n}"), 0);
        assert_eq!(count("/// tokio::select! {\n/// }\nfn a() {}"), 0);
    }
}
