//! What a handler knows of its caller.

use std::{fmt, time::Duration};

use rumormill_transport_api::NodeId;
use tokio::time::{Instant, timeout_at};

use crate::{
    error::Cause,
    handlers::{Key, Phase, reached},
    metadata::Metadata,
    service::ServiceId,
};

/// The node that makes a call, and how long it waits.
#[derive(Clone, Copy, Debug)]
pub struct Caller {
    pub(crate) node: NodeId,
    pub(crate) deadline: Instant,
    pub(crate) service: ServiceId,
    pub(crate) handler: Key,
    pub(crate) has_metadata: bool,
}

impl Caller {
    /// The id of the calling node, which it has proven.
    pub fn node(&self) -> NodeId {
        self.node
    }

    /// How much longer the caller waits. Calls that the handler makes [inherit](crate::PendingCall::inherit) that.
    pub fn time_left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// Returns a copy of the metadata of the call. They are gone once the handler has ended, so a task that
    /// outlives it takes the copy along.
    pub fn metadata(&self) -> Metadata {
        let service = self.has_metadata.then(|| self.service.get()).flatten();
        service.map(|service| service.metadata(self.handler)).unwrap_or_default()
    }

    /// Marks the error that the handler is about to return as "unavailable, try another member", and returns it.
    ///
    /// The handler thereby promises that the call has had no effect. A [service](crate::ServiceClient) repeats
    /// it at another member, even if it is not idempotent, and leaves this one out for a while. If no member
    /// takes it, the caller gets [`Unavailable`](crate::ErrorKind::Unavailable) with the error as its text.
    ///
    /// Return the error at once. The mark lapses if the handler first waits for something, or returns a reply.
    /// Until then it applies to any error, so call this only once the call has failed: in `ok_or_else`, not `ok_or`.
    ///
    /// ```
    /// # use bytes::Bytes;
    /// # use rumormill_protocol::Caller;
    /// # #[derive(Clone)]
    /// # struct Pool;
    /// # impl Pool { async fn connect(&self) -> Result<Self, Bytes> { Ok(Self) } }
    /// # impl Pool { async fn insert(&self, row: Bytes) -> Result<Bytes, Bytes> { Ok(row) } }
    /// async fn insert(pool: Pool, caller: Caller, row: Bytes) -> Result<Bytes, Bytes> {
    ///     let database = pool.connect().await.map_err(|error| caller.unavailable(error))?;
    ///     database.insert(row).await
    /// }
    /// ```
    #[must_use = "the handler has to return the error"]
    pub fn unavailable<E: fmt::Debug>(&self, error: E) -> E {
        if let Some(service) = self.service.get() {
            let cause = Cause::new(format_args!("its handler is unavailable: {error:?}"));
            service.set_unavailable(self.handler, cause);
        }
        error
    }

    /// Waits until the caller waits no more: it has dropped the call, has left, failed or restarted, or the
    /// call has ended. Any task may wait for this. Cancel-safe.
    ///
    /// ```
    /// # use bytes::Bytes;
    /// # use rumormill_protocol::Caller;
    /// # async fn next_news() -> Bytes { Bytes::new() }
    /// async fn long_poll(_state: (), caller: Caller, _request: Bytes) -> Result<Bytes, Bytes> {
    ///     tokio::select! {
    ///         news = next_news() => Ok(news),
    ///         () = caller.gone() => Err("gone".into()),
    ///     }
    /// }
    /// ```
    pub async fn gone(self) {
        let phases = self.service.get().and_then(|service| service.watch(self.handler));
        let gone = reached(phases, |phase| *phase != Phase::Attended);
        timeout_at(self.deadline, gone).await.unwrap_or_default();
    }

    /// Waits until this node, which is leaving, waits for its handlers to end. A long poll can then reply early,
    /// and its caller polls another member. Cancel-safe.
    pub async fn draining(self) {
        if let Some(tasks) = self.service.get().map(|service| service.tasks.clone()) {
            tasks.draining().await;
        }
    }
}
