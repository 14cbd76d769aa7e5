//! A violation of a rule, and the assertion that fails a test if there are any.

use std::fmt;

/// A violation of a rule: its place, what is wrong, and how to fix it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding(String);

impl Finding {
    /// Creates a finding at `line` of `file`, counted from 1.
    pub fn new(file: &str, line: usize, wrong: impl fmt::Display, remedy: &str) -> Self {
        Self(format!("{file}:{line}: {wrong}: {remedy}"))
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Fails the running test if there are any findings, and prints each on a line of its own.
#[track_caller]
pub fn assert_clean(findings: impl IntoIterator<Item = Finding>) {
    let lines: Vec<String> = findings.into_iter().map(|finding| finding.to_string()).collect();
    assert!(lines.is_empty(), "{} to fix:\n{}", lines.len(), lines.join("\n"));
}
