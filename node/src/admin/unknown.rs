//! The refusals of a node that is older than its client.
//!
//! Such a node sends only a status and a text, so these texts are a part of the API.

use super::ClientError;

/// What a node does not know of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[doc(hidden)]
#[non_exhaustive]
pub enum Unknown {
    /// A parameter of the query.
    Parameter,
    /// The path.
    Path,
}

impl Unknown {
    /// Returns what the node does not know, if that is why it has refused the request.
    pub fn of(error: &ClientError) -> Option<Self> {
        let ClientError::Refused { status, text } = error else { return None };
        match status {
            400 if text.ends_with(UNKNOWN_PARAMETER) => Some(Self::Parameter),
            404 if text.starts_with(UNKNOWN_PATH) => Some(Self::Path),
            _ => None,
        }
    }
}

pub(crate) const UNKNOWN_PARAMETER: &str = "is not known here";
pub(crate) const UNKNOWN_PATH: &str = "no such path";
