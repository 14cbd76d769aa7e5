//! Protocols whose calls are forwarded to another process, which names the outcome of each.

use bytes::Bytes;

use crate::{caller::Caller, error::Cause, protocol::Protocol, wire::Status};

/// The outcome of a forwarded call.
#[derive(Debug)]
#[doc(hidden)]
#[non_exhaustive]
pub enum Forwarded {
    /// The handler has run, and has no reply for this reason.
    Aborted(String),
    /// The handler has returned this error.
    Error(Bytes),
    /// The process has ended, and may have run the handler.
    Gone,
    /// The handler has refused the request for this reason.
    InvalidRequest(String),
    /// The handler has returned this reply.
    Reply(Bytes),
    /// The call has had no effect for this reason, and another member may take it.
    Unavailable(String),
}

impl Protocol {
    /// Returns a protocol of calls whose handler passes them on to another process.
    #[doc(hidden)]
    pub fn forwarded<R>(
        name: &str,
        handler: impl Fn(Caller, Bytes) -> R + Send + Sync + 'static,
    ) -> Self
    where
        R: Future<Output = Forwarded> + Send + 'static,
    {
        Self::encoded(name, move |caller, body| {
            let handling = handler(caller, body);
            async move { handling.await.encode() }
        })
    }
}

impl Forwarded {
    fn encode(self) -> Bytes {
        let (status, cause) = match self {
            Self::Error(error) => return Status::Failed.with_body(&error),
            Self::Gone => return Status::Panicked.encode(),
            Self::Reply(reply) => return Status::Ok.with_body(&reply),
            Self::Aborted(text) => (Status::InvalidReply, Cause::new(text)),
            Self::InvalidRequest(text) => (Status::InvalidRequest, Cause::new(text)),
            Self::Unavailable(text) => (Status::Unavailable, Cause::of_unavailable(text)),
        };
        status.with_body(cause.as_bytes())
    }
}
