//! What a handler knows of its caller.

use std::time::Duration;

use rumormill_transport_api::NodeId;
use tokio::time::{Instant, timeout_at};

use crate::{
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

    /// How much longer the caller waits. Calls that the handler makes should take no longer.
    pub fn time_left(&self) -> Duration {
        self.deadline.saturating_duration_since(Instant::now())
    }

    /// Returns a copy of the metadata of the call. They are gone once the handler has ended, so a task that
    /// outlives it takes the copy along.
    pub fn metadata(&self) -> Metadata {
        let service = self.has_metadata.then(|| self.service.get()).flatten();
        service.map(|service| service.metadata(self.handler)).unwrap_or_default()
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
}
