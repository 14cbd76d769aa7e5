//! The problems of a configuration.

use std::fmt::{self, Display};

use super::Origin;

/// Why a configuration cannot be used: all of its problems, first those of the file, then those of
/// the environment and of the flags. Nothing was opened or changed.
///
/// `Display` has a line for each problem.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Error {
    /// The problems: at least one, at most 100.
    pub problems: Vec<Problem>,
    /// The number of further problems.
    pub more: usize,
}

/// A problem of a configuration. `Display` writes one line: where, what, and how to correct it.
#[derive(Clone, Debug, PartialEq, Eq)]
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

fn suggestion(nearest: Option<&str>) -> String {
    match nearest {
        Some(nearest) => format!("; did you mean {nearest}?"),
        None => "; `rumormill config reference` lists what is".into(),
    }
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
