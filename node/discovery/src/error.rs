//! Why a source cannot be built, or has no complete answer.

use rumormill_primitives::nearest;
use rumormill_transport_api as api;

use crate::Candidate;

/// Why a source cannot be built, or has no complete answer. The text says what to do about it.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The text that names the source is invalid. Nothing was built.
    #[error("{problem}")]
    Config {
        /// What is wrong, and what to write instead.
        problem: Box<str>,
    },
    /// Several linked crates provide the source. Nothing was built.
    #[error("the source '{scheme}' is provided by {}; link only one", providers.join(" and "))]
    Duplicate {
        /// The name of the source.
        scheme: &'static str,
        /// The crates, sorted.
        providers: Vec<&'static str>,
    },
    /// The source has no answer now. The node keeps the last one, and asks again.
    #[error("{problem}")]
    Failed {
        /// What has failed, and what an operator can do.
        problem: Box<str>,
    },
    /// A part of the answer is missing or invalid. The node adds the rest to the last answer.
    #[error("{problem}")]
    Partial {
        /// The valid part.
        found: Vec<Candidate>,
        /// What is wrong with the other part, and what an operator can do.
        problem: Box<str>,
    },
    /// No linked crate provides the source. Nothing was built.
    #[error("no source '{scheme}'; {}", suggestion(scheme, linked))]
    Unknown {
        /// The name as given.
        scheme: Box<str>,
        /// The sources of this program, sorted.
        linked: Vec<&'static str>,
    },
}

rumormill_primitives::readable_debug!(Error);

impl Error {
    /// Returns an [`Error::Config`].
    pub fn config(problem: impl Into<Box<str>>) -> Self {
        Self::Config { problem: problem.into() }
    }

    /// Returns an [`Error::Failed`]. Pass text of other programs through [`excerpt`](crate::excerpt).
    pub fn failed(problem: impl Into<Box<str>>) -> Self {
        Self::Failed { problem: problem.into() }
    }

    /// Returns an [`Error::Partial`].
    pub fn partial(found: Vec<Candidate>, problem: impl Into<Box<str>>) -> Self {
        Self::Partial { found, problem: problem.into() }
    }

    /// Returns the candidates that were found in spite of the error.
    pub fn found(&self) -> &[Candidate] {
        match self {
            Self::Partial { found, .. } => found,
            _ => &[],
        }
    }
}

/// For the errors of [`Options`](crate::Options) and of [`Addr`](crate::Addr).
impl From<api::Error> for Error {
    fn from(error: api::Error) -> Self {
        Self::config(error.to_string())
    }
}

fn suggestion(scheme: &str, linked: &[&str]) -> String {
    let list = if linked.is_empty() { "none".into() } else { linked.join(", ") };
    let hint = match nearest(scheme, &[linked, BUILT_IN].concat()) {
        Some(near) if linked.contains(&near) => format!("did you mean '{near}'?"),
        Some(near) => format!("the cargo feature 'discover-{near}' adds '{near}'"),
        None => "the address of a member belongs into join".into(),
    };
    format!("this build has {list}; {hint}")
}

/// The sources that a cargo feature of `rumormill` adds.
const BUILT_IN: &[&str] = &["exec", "file", "kubernetes", "mdns", "srv"];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_source_gets_the_way_out() {
        for (scheme, hint) in [
            ("fiel", "did you mean 'file'?"),
            ("srv", "the cargo feature 'discover-srv' adds 'srv'"),
            ("tcp", "the address of a member belongs into join"),
        ] {
            let error = Error::Unknown { scheme: scheme.into(), linked: vec!["exec", "file"] };
            let expected = format!("no source '{scheme}'; this build has exec, file; {hint}");
            assert_eq!(error.to_string(), expected);
        }
    }
}
