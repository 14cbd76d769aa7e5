//! Protocols whose calls are forwarded to another process, which names the outcome of each.

use std::time::Duration;

use bytes::Bytes;
use tokio::time::Instant;

use crate::{
    call::PendingCall,
    caller::Caller,
    error::Cause,
    protocol::Protocol,
    protocols::internals::ProtocolsInternals,
    service_client::Destination,
    wire::{LEAVING, Status},
};

/// The outcome of a forwarded call.
#[derive(Debug)]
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
    /// The process has ended without the call, and callers should wait for another process or member.
    Leaving,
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

    /// Sets whether it takes the place of a protocol with its name, so that no call finds that name unknown.
    #[doc(hidden)]
    pub fn replacing(mut self, is_replacing: bool) -> Self {
        self.is_replacing = is_replacing;
        self
    }
}

impl ProtocolsInternals<'_> {
    /// For so long from now, refuses the calls of unknown protocols as [`Forwarded::Leaving`] does, since the processes
    /// that serve them may have yet to connect.
    pub fn expect_workers(&self, time: Duration) {
        *self.0.workers_due.lock() = Some(Instant::now() + time);
    }

    /// Changes the concurrency of a protocol of calls, when the processes behind it change.
    pub fn set_concurrency(&self, name: &str, concurrency: usize) {
        if let Some(service) = self.0.service(name) {
            service.set_concurrency(concurrency.max(1));
        }
    }
}

impl PendingCall {
    /// Sets whether the call of another process may run several times. A program says that by the type of its call.
    #[doc(hidden)]
    pub fn idempotent(mut self, is_idempotent: bool) -> Self {
        if let Destination::Service(selection) = &mut self.to {
            selection.work.is_idempotent = is_idempotent;
        }
        self
    }
}

impl Forwarded {
    fn encode(self) -> Bytes {
        let (status, cause) = match self {
            Self::Error(error) => return Status::Failed.with_body(&error),
            Self::Gone => return Status::Panicked.encode(),
            Self::Leaving => return Status::Busy.with_body(LEAVING),
            Self::Reply(reply) => return Status::Ok.with_body(&reply),
            Self::Aborted(text) => (Status::InvalidReply, Cause::new(text)),
            Self::InvalidRequest(text) => (Status::InvalidRequest, Cause::new(text)),
            Self::Unavailable(text) => (Status::Unavailable, Cause::of_unavailable(text)),
        };
        status.with_body(cause.as_bytes())
    }
}
