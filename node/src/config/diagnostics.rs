//! Collects the problems of a configuration.

use super::{
    origin::{Layer, SourceLocation},
    problem::{Error, Fault, Problem},
};
use crate::tickets::has_secret;

/// The problems that were found, each with its position in the order of the sources.
#[derive(Debug, Default)]
pub(super) struct Diagnostics {
    found: Vec<((Layer, usize), Problem)>,
    more: usize,
    /// What does not work as configured, although the rest does.
    warnings: Vec<((Layer, usize), Problem)>,
}

/// Whether the process can start with a problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Severity {
    Error,
    /// A setting does not work, but others do.
    Warning,
}

impl Diagnostics {
    pub(super) fn push(
        &mut self,
        location: &SourceLocation,
        key: impl Into<Box<str>>,
        value: Option<Box<str>>,
        fault: Fault,
    ) {
        if MAX_PROBLEMS <= self.found.len() {
            self.more += 1;
            return;
        }
        let problem = Problem { origin: location.origin.clone(), key: key.into(), value, fault };
        let problem = without_secrets(problem);
        self.found.push((location.order, problem));
    }

    /// Adds an error or a warning.
    pub(super) fn report(
        &mut self,
        severity: Severity,
        location: &SourceLocation,
        key: impl Into<Box<str>>,
        value: Option<Box<str>>,
        fault: Fault,
    ) {
        if severity == Severity::Error {
            self.push(location, key, value, fault);
        } else if self.warnings.len() < MAX_PROBLEMS {
            let origin = location.origin.clone();
            self.warnings.push((location.order, Problem { origin, key: key.into(), value, fault }));
        }
    }

    pub(super) fn into_warnings(mut self) -> Vec<Problem> {
        self.warnings.sort_by_key(|(order, _)| *order);
        self.warnings.into_iter().map(|(_, problem)| problem).collect()
    }

    /// Whether further problems are only counted.
    pub(super) fn is_full(&self) -> bool {
        MAX_PROBLEMS <= self.found.len()
    }

    /// Counts a problem that is not listed.
    pub(super) fn count_omitted(&mut self) {
        self.more += 1;
    }

    /// # Errors
    /// [`Error`] if anything is wrong.
    pub(super) fn finish(mut self) -> Result<Self, Error> {
        // The sort is stable: problems at one location stay in the order in which they were found.
        self.found.sort_by_key(|(order, _)| *order);
        let problems: Vec<_> = self.found.into_iter().map(|(_, problem)| problem).collect();
        if problems.is_empty() {
            Ok(Self { warnings: self.warnings, ..Self::default() })
        } else {
            Err(Error { problems, more: self.more })
        }
    }
}

/// Hides secrets, also those that were written in the wrong place.
fn without_secrets(mut problem: Problem) -> Problem {
    if has_secret(&problem.key) {
        problem.key = "a secret".into();
    }
    let is_hidden = |value: &&mut Box<str>| &*problem.key == SECRETS || has_secret(value);
    if let Some(value) = problem.value.as_mut().filter(is_hidden) {
        *value = "(hidden)".into();
    }
    problem
}

pub(super) const SECRETS: &str = "admission.secrets";
/// Problems that are listed. More are only counted, since a file may have 100,000.
const MAX_PROBLEMS: usize = 100;
