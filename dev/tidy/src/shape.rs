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
    if MAX_LINES < lines_without_tests(file) {
        report(MAX_LINES, "the file is too long, even without its tests", "split it by idea");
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

/// Returns a finding for each file over 400 lines, if more than one in ten files is that long.
pub fn long_files(files: &[File]) -> Vec<Finding> {
    let is_long = |file: &&File| LONG_FILE_LINES < lines_without_tests(file);
    let long: Vec<_> = files.iter().filter(is_long).collect();
    let wrong = "over 400 lines without tests, as in over a tenth of files";
    let finding = |file: &&File| Finding::new(&file.path, 1, wrong, "split the longest by idea");
    if long.len() * 10 <= files.len() { Vec::new() } else { long.iter().map(finding).collect() }
}

/// Returns the median length of the functions in `src` folders, tests excepted.
pub fn median_function_lines(files: &[File]) -> usize {
    let in_src = files.iter().filter(|file| file.path.contains("/src/"));
    let mut lengths: Vec<_> =
        in_src.flat_map(|file| function_lengths(without_tests(file))).collect();
    lengths.sort_unstable();
    lengths.get(lengths.len() / 2).copied().unwrap_or(0)
}

/// Returns the number of lines of each function with a body.
fn function_lengths(text: &str) -> Vec<usize> {
    let lines: Vec<&str> = text.lines().collect();
    let length = |(at, line): (usize, &&str)| {
        let item = line.trim_start();
        let indent = &line[..line.len() - item.len()];
        let is_qualified = item.starts_with(['p', 'a', 'c']) && item.contains(" fn ");
        if !item.starts_with("fn ") && !is_qualified {
            return None;
        }
        let ends = |line: &&str| {
            let tail = line.strip_prefix(indent).unwrap_or(" ");
            !tail.starts_with(' ') && tail.ends_with(['}', ';'])
        };
        let last = at + lines[at..].iter().position(ends)?;
        lines[last].ends_with('}').then_some(last - at + 1)
    };
    lines.iter().enumerate().filter_map(length).collect()
}

fn without_tests(file: &File) -> &str {
    file.text.split("\n#[cfg(test)]\nmod ").next().unwrap_or_default()
}

fn lines_without_tests(file: &File) -> usize {
    without_tests(file).lines().count()
}

/// Returns the lines of `use` statements that import everything, except for `use super::*` and
/// deprecated names: to name one is a warning.
fn glob_imports(file: &File) -> Vec<usize> {
    let mut globs = Vec::new();
    for (at, _) in file.text.match_indices("use ") {
        let before = file.text[..at].rsplit('\n').next().unwrap_or_default().trim_start();
        let import = file.text[at..].split(';').next().unwrap_or_default();
        let is_import = before.is_empty() || before.starts_with("pub");
        let is_glob = import.split(['{', ',', ':']).any(|part| part.trim().starts_with('*'));
        let is_exempt = import == "use super::*"
            || import.contains("deprecated::")
            || file.path.ends_with("deprecated.rs");
        if is_import && is_glob && !is_exempt {
            globs.push(1 + file.text[..at].matches('\n').count());
        }
    }
    globs
}

const MAX_LINES: usize = 600;
const LONG_FILE_LINES: usize = 400;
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
        let lines = |lines| "a();\n".repeat(lines);
        for valid in [
            "use super::*;\nfn a<'b>(c: &'b str) -> impl Fn() + use<'b> {}",
            "/// | ---- |\nuse a::{b, c as _};",
            "const A: &str = \"// TODO ---- #[ignore] unimplemented!()\";",
            &lines(MAX_LINES - 1),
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
            &lines(MAX_LINES),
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
    fn one_file_in_ten_may_be_long() {
        let of_lines = |lines| File::new("a/src/b.rs", &"a();\n".repeat(lines));
        let mut files = vec![of_lines(LONG_FILE_LINES); 9];
        files.push(of_lines(LONG_FILE_LINES + 1));
        assert_eq!(long_files(&files), []);
        files.push(of_lines(LONG_FILE_LINES + 1));
        assert_eq!(long_files(&files).len(), 2);
    }

    #[test]
    fn a_function_spans_its_signature_and_its_body() {
        let text = "fn a() {}\npub async fn b(\n    c: [u8; 4],\n) -> u8 {\n    c[0]\n}\n";
        assert_eq!(function_lengths(text), [1, 5]);
        assert_eq!(function_lengths("trait A {\n    fn a();\n\n    fn b(\n    );\n}\n"), []);
    }
}
