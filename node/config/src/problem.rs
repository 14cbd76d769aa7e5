//! The problems of a configuration, and how they are collected.

use std::fmt::{self, Display};

use rumormill_primitives::passwords::{hide_login, hide_password, hide_passwords};

use super::{
    Origin,
    origin::{Layer, SourceLocation},
};
use crate::ticket_text::{has_secret, hide_secrets};

// Complete: it is a bounded list, and its problems can grow.
/// Why a configuration cannot be used: all of its problems, first those of the file, then those of
/// the environment and of the flags. Nothing was opened or changed.
///
/// `Display` has a line for each problem.
#[derive(Clone, PartialEq, Eq)]
pub struct Error {
    /// The problems: at least one, at most 100.
    pub problems: Vec<Problem>,
    /// The number of further problems.
    pub more: usize,
}

rumormill_primitives::readable_debug!(Error);

/// A problem of a configuration. `Display` writes one line: where, what, and how to correct it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Problem {
    /// Where the key was set; [`Origin::Default`] if it is missing.
    pub origin: Origin,
    /// The key, shortened and escaped; empty if the problem is that of a file.
    pub key: Box<str>,
    /// The value, shortened and escaped; `None` if it does not matter.
    pub value: Option<Box<str>>,
    /// The kind of the problem.
    pub fault: Fault,
}

/// The kind of a problem.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Fault {
    /// The setting is valid, but another setting or limit may override it. This is only a warning.
    #[error(", {problem}")]
    Capped {
        /// Which one, and how to raise it.
        problem: Box<str>,
    },
    /// The setting contradicts another one.
    #[error(", {problem}")]
    Contradiction {
        /// Which one, and how to correct it.
        problem: Box<str>,
    },
    /// The same source has the key twice.
    #[error(" is set twice; keep one of them")]
    Duplicate,
    /// The file that the setting names cannot be used.
    #[error(": {problem}")]
    File {
        /// Why, and how to correct it.
        problem: Box<str>,
    },
    /// The key takes another kind of value.
    #[error("; write {takes}")]
    Malformed {
        /// What the key takes.
        takes: Box<str>,
    },
    /// The key is written below a section, but belongs to none.
    #[error(" is not known; {key} belongs above all sections, so move it to the top of the file")]
    Misplaced {
        /// The key as it is there.
        key: &'static str,
    },
    /// The key is not set, and has no default.
    #[error(" is not set; {remedy}")]
    Missing {
        /// How to set it.
        remedy: &'static str,
    },
    /// The value is too small or too large.
    #[error(", which is out of range; write {takes}")]
    OutOfRange {
        /// What the key takes.
        takes: Box<str>,
    },
    /// The key refuses the value.
    #[error(", which {problem}")]
    Refused {
        /// Why, and how to correct it.
        problem: Box<str>,
    },
    /// The text is not TOML from here on.
    #[error("this is not TOML: {problem}")]
    Syntax {
        /// Why.
        problem: Box<str>,
    },
    /// The registry or the transport refuses the address or option.
    #[error(": {problem}")]
    Transport {
        /// Why, and how to correct it.
        problem: Box<str>,
    },
    /// There is no such key.
    #[error(" is not known{}", suggestion(*nearest))]
    Unknown {
        /// The key with the nearest name.
        nearest: Option<&'static str>,
    },
    /// The file cannot be read, or not as a configuration.
    #[error("{problem}")]
    Unreadable {
        /// Why, and how to correct it.
        problem: Box<str>,
    },
}

impl Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { origin, key, value, fault } = self;
        if *origin != Origin::Default {
            write!(f, "{origin}: ")?;
        }
        f.write_str(key)?;
        if let Some(value) = value {
            write!(f, " is {value}")?;
        }
        write!(f, "{fault}")
    }
}

impl Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, problem) in self.problems.iter().enumerate() {
            let separator = if index == 0 { "" } else { "\n" };
            write!(f, "{separator}{problem}")?;
        }
        match self.more {
            0 => Ok(()),
            more => write!(f, "\nand {more} more"),
        }
    }
}

impl std::error::Error for Error {}

/// The problems that were found, each with its position in the order of the sources.
#[derive(Debug, Default)]
pub(super) struct Diagnostics {
    found: Vec<((Layer, usize), Problem)>,
    more: usize,
    /// What does not work as configured, although the rest does.
    warnings: Vec<((Layer, usize), Problem)>,
    /// Set if only the keys of access are used, which no certificate may hold up.
    pub(super) ignores_certificates: bool,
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
        let problem = Problem { origin: location.origin.clone(), key: key.into(), value, fault };
        if self.ignores_certificates && may_be_of_certificate(&problem) {
            return;
        }
        if self.found.len() >= MAX_PROBLEMS {
            self.more += 1;
            return;
        }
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
            let problem = without_secrets(Problem { origin, key: key.into(), value, fault });
            self.warnings.push((location.order, problem));
        }
    }

    pub(super) fn into_warnings(mut self) -> Vec<Problem> {
        self.warnings.sort_by_key(|(order, _)| *order);
        self.warnings.into_iter().map(|(_, problem)| problem).collect()
    }

    /// Whether an error of this key is listed.
    pub(super) fn has_error(&self, key: &str) -> bool {
        self.found.iter().any(|(_, problem)| &*problem.key == key)
    }

    /// Whether further problems are only counted.
    pub(super) fn is_full(&self) -> bool {
        self.found.len() >= MAX_PROBLEMS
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

/// A transport checks the certificates in the options of its addresses.
fn may_be_of_certificate(Problem { key, fault, .. }: &Problem) -> bool {
    let is_of_files = matches!(key.rsplit('.').next(), Some("ca" | "cert" | "key"));
    matches!(fault, Fault::Transport { .. }) || (is_of_files && matches!(fault, Fault::File { .. }))
}

fn suggestion(nearest: Option<&str>) -> String {
    match nearest {
        Some(nearest) => format!("; did you mean {nearest}?"),
        None => "; `rumormill config reference` lists what is".into(),
    }
}

/// Hides secrets, also those that were written in the wrong place.
fn without_secrets(mut problem: Problem) -> Problem {
    if has_secret(&problem.key) {
        problem.key = "a secret".into();
    }
    let is_token = |value: &str| {
        problem.key.ends_with("token") && !super::Token::is_path(value.trim_matches('"').as_ref())
    };
    // A refused value may be an address that lacks its scheme.
    let hide = if matches!(problem.fault, Fault::File { .. }) { hide_password } else { hide_login };
    if let Some(value) = &mut problem.value {
        let is_hidden = &*problem.key == SECRETS || has_secret(value) || is_token(value);
        *value = if is_hidden { "(hidden)".into() } else { hide(value).into() };
    }
    if let Fault::Contradiction { problem }
    | Fault::File { problem }
    | Fault::Refused { problem }
    | Fault::Syntax { problem }
    | Fault::Transport { problem }
    | Fault::Unreadable { problem } = &mut problem.fault
    {
        *problem = hide_passwords(&hide_secrets(problem)).into();
    }
    problem
}

pub(super) const SECRETS: &str = "admission.secrets";
pub(super) const MISPLACED_SECRET: &str = "is a secret or an invitation, and cannot be read there; give a secret in \
    RUMORMILL_SECRET or in the file of --secret-file, and an invitation to `rumormill node --join`";
/// Problems that are listed. More are only counted, since a file may have 100,000.
const MAX_PROBLEMS: usize = 100;
