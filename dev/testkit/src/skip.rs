//! The one way to skip a test that needs a tool or a right that this machine lacks.

use std::{
    env,
    fmt::Display,
    io::{self, Write},
    thread,
};

/// Reports that the running test is skipped. The caller then returns from the test.
///
/// # Panics
/// With `CI=true`, where every test has to run.
#[track_caller]
pub fn skip(reason: impl Display) {
    skip_in(env::var("CI").ok().as_deref(), reason, io::stderr());
}

/// Writes to a stream, since the test harness hides what `eprintln!` prints in a test that passes.
#[track_caller]
fn skip_in(ci: Option<&str>, reason: impl Display, mut to: impl Write) {
    assert!(ci != Some("true"), "no test is skipped with CI=true, but {reason}; see .ci/tools");
    let thread = thread::current();
    let test = thread.name().unwrap_or("a test");
    writeln!(to, "skipped {test}: {reason}").unwrap_or_default();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_report_names_the_test_and_the_reason() {
        let mut report = Vec::new();
        skip_in(None, "there is no nginx", &mut report);
        let expected =
            "skipped skip::tests::the_report_names_the_test_and_the_reason: there is no nginx\n";
        assert_eq!(String::from_utf8_lossy(&report), expected);
    }

    #[test]
    #[should_panic = "no test is skipped with CI=true, but there is no nginx"]
    fn the_test_fails_in_ci() {
        skip_in(Some("true"), "there is no nginx", io::sink());
    }
}
