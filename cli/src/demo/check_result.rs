//! The result of a check.

use serde::Serialize;

/// The result of a check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct CheckResult {
    /// What is checked.
    #[serde(rename = "claim")]
    pub(super) name: &'static str,
    /// What should have been seen.
    pub(super) expected: String,
    /// What was seen.
    pub(super) seen: String,
    /// Further figures, such as times.
    pub(super) detail: String,
    /// Whether the check passed.
    #[serde(rename = "ok")]
    pub(super) passed: bool,
}

impl CheckResult {
    /// A check that did not run, because of an earlier failure.
    pub(super) fn not_run(name: &'static str, why: &str) -> Self {
        let expected = "to run".into();
        let seen = "did not run".into();
        Self { name, expected, seen, detail: why.into(), passed: false }
    }
}

/// Whether there is at least one result, and all checks passed.
pub(super) fn all_passed(results: &[CheckResult]) -> bool {
    !results.is_empty() && results.iter().all(|result| result.passed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_failed_check_or_none_at_all_is_a_failure() {
        let passed = CheckResult {
            name: "a",
            expected: "1".into(),
            seen: "1".into(),
            detail: "".into(),
            passed: true,
        };
        assert!(all_passed(&[passed.clone(), passed.clone()]));
        assert!(!all_passed(&[passed.clone(), CheckResult { passed: false, ..passed.clone() }]));
        assert!(!all_passed(&[passed, CheckResult::not_run("b", "no time")]));
        assert!(!all_passed(&[]));
    }
}
