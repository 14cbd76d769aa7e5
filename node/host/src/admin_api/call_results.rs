//! What became of calls and queries, as JSON.

use hyper::StatusCode;
use rumormill_protocol::{CallError, ErrorKind, Query};
use rumormill_state::{Member, View};

use crate::{
    admin::server::OpenCall,
    json::{ErrorReply, Payload, QueryResult},
};

/// The results of a query, as they arrive. Dropping it cancels the calls that are open.
pub(super) struct QueryResults {
    pub(super) query: Query,
    /// The members that are called.
    pub(super) members: View,
    pub(super) _call: OpenCall,
}

impl QueryResults {
    /// Waits for the next result. Returns `None` once each member had one. Cancel-safe.
    pub(super) async fn next(&mut self) -> Option<QueryResult> {
        let (node, result) = self.query.next().await?;
        Some(QueryResult {
            node: node.to_string(),
            name: self.members.get(node).map(Member::name).unwrap_or_default().into(),
            reply: result.as_deref().ok().map(Payload::new),
            failure: result.as_ref().err().map(failure),
        })
    }
}

/// Describes why a call has failed, and whether it is safe to repeat it.
pub(super) fn failure(error: &CallError) -> ErrorReply {
    ErrorReply {
        error: reason(error),
        kind: Some(error.kind().map_or("failed", ErrorKind::label).into()),
        may_have_run: Some(error.may_have_run()),
        payload: match error {
            CallError::Failed(bytes) => Some(Payload::new(bytes)),
            _ => None,
        },
    }
}

/// Returns the status for the kind of an error, or for the handler's own error.
pub(super) fn status(error: &CallError) -> StatusCode {
    match error.kind() {
        None => StatusCode::UNPROCESSABLE_ENTITY,
        Some(
            ErrorKind::Busy | ErrorKind::Closed | ErrorKind::NoMember | ErrorKind::Unavailable,
        ) => StatusCode::SERVICE_UNAVAILABLE,
        Some(ErrorKind::InvalidRequest) => StatusCode::BAD_REQUEST,
        Some(ErrorKind::NotSent | ErrorKind::Timeout) => StatusCode::GATEWAY_TIMEOUT,
        Some(ErrorKind::TooLarge) => StatusCode::PAYLOAD_TOO_LARGE,
        Some(ErrorKind::UnknownProtocol) => StatusCode::NOT_FOUND,
        Some(_) => StatusCode::BAD_GATEWAY,
    }
}

fn reason(error: &CallError) -> String {
    match (error, error.kind()) {
        (CallError::Failed(bytes), _) => match std::str::from_utf8(bytes) {
            Ok(text) => {
                let start: String = text.chars().take(MAX_ERROR_CHARS).collect();
                let rest = if start.len() < text.len() { "…" } else { "" };
                format!("the handler returned the error {start:?}{rest}")
            }
            Err(_) => format!("the handler returned an error of {} bytes, no text", bytes.len()),
        },
        (CallError::Other(error), Some(ErrorKind::InvalidReply | ErrorKind::Panicked)) => {
            error.reason().to_string()
        }
        (CallError::Other(error), _) if error.may_have_run() => {
            format!("{} (the handler may have run)", error.reason())
        }
        (CallError::Other(error), _) => format!("{} (no handler has run)", error.reason()),
        _ => error.to_string(),
    }
}

/// The characters of a handler's error that the reason quotes.
const MAX_ERROR_CHARS: usize = 1000;

#[cfg(test)]
mod tests {
    use rumormill_protocol::ErrorKind;

    use crate::metrics::snake;

    #[test]
    fn kinds_have_the_same_names_as_in_the_metrics() {
        for kind in [
            ErrorKind::Busy,
            ErrorKind::Closed,
            ErrorKind::Denied,
            ErrorKind::InvalidReply,
            ErrorKind::InvalidRequest,
            ErrorKind::Lost,
            ErrorKind::Moved,
            ErrorKind::NoMember,
            ErrorKind::NotSaved,
            ErrorKind::NotSent,
            ErrorKind::Panicked,
            ErrorKind::PeerGone,
            ErrorKind::PeerRestarted,
            ErrorKind::Reset,
            ErrorKind::Timeout,
            ErrorKind::TooLarge,
            ErrorKind::Unavailable,
            ErrorKind::UnknownProtocol,
            ErrorKind::Unreachable,
            ErrorKind::Unsupported,
        ] {
            assert_eq!(kind.label(), snake(&kind));
        }
    }
}
