//! What the end of an attempt says about its member. Pure.

use super::zones::Queueing;
use crate::error::{CallError, ErrorKind};

/// How an attempt has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    /// The caller has stopped waiting.
    Abandoned,
    Busy,
    /// The member is gone, or its handler is broken.
    Failed,
    /// The member had no free handler, and was asked not to queue the call.
    Full,
    /// It says nothing about the member.
    Inconclusive,
    /// A stream was opened.
    Opened,
    /// The member does not serve this protocol, or not for this caller.
    Refused,
    /// The handler has returned an error or cannot decode the request, or the interceptor has refused that.
    /// Other requests may fare better.
    Rejected,
    Replied,
    TimedOut,
    Unavailable,
}

impl Outcome {
    pub(super) fn of<T, E>(result: &Result<T, CallError<E>>, queueing: Queueing) -> Self {
        let error = match result {
            Ok(_) => return Self::Replied,
            Err(CallError::Failed(_)) => return Self::Rejected,
            Err(CallError::Other(error)) => error,
        };
        match error.kind() {
            ErrorKind::Busy if queueing == Queueing::Refused && !error.is_leaving() => Self::Full,
            ErrorKind::Denied if error.is_denial() => Self::Rejected,
            kind => Self::of_error(kind),
        }
    }

    pub(super) fn of_error(kind: ErrorKind) -> Self {
        match kind {
            ErrorKind::Busy => Self::Busy,
            ErrorKind::Closed | ErrorKind::TooLarge => Self::Inconclusive,
            ErrorKind::Denied | ErrorKind::UnknownProtocol | ErrorKind::Unsupported => {
                Self::Refused
            }
            ErrorKind::InvalidRequest => Self::Rejected,
            ErrorKind::NotSent | ErrorKind::Timeout => Self::TimedOut,
            ErrorKind::Unavailable => Self::Unavailable,
            _ => Self::Failed,
        }
    }
}
