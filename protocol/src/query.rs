//! One call to many nodes.

use std::{collections::BTreeSet, fmt, sync::Arc, time::Duration};

use bytes::Bytes;
use rumormill_transport_api::NodeId;
use tokio::{sync::Semaphore, task::JoinSet};
use tracing::Instrument;

use crate::{
    call::{EncodedCall, deadline},
    error::CallError,
};

/// One call to many nodes, 64 at a time. It yields a result for each node, so those that did not reply
/// are named with their error.
///
/// The calls begin with the first [`next`](Self::next), and go on even if their results are not read.
/// Dropping the query cancels those that are open.
#[must_use = "a query begins when its first result is awaited"]
pub struct Query<T = Bytes, E = Bytes> {
    call: EncodedCall<T, E>,
    unstarted: BTreeSet<NodeId>,
    calls: JoinSet<(NodeId, Result<T, CallError<E>>)>,
}

/// Too few nodes of a [`Query`] have replied. Their handlers may have run.
#[derive(Debug)]
#[non_exhaustive]
pub struct QuorumError<T = Bytes, E = Bytes> {
    /// How many replies were needed.
    pub needed: usize,
    /// The replies that have come.
    pub replies: Vec<(NodeId, T)>,
    /// The nodes whose calls have failed.
    pub errors: Vec<(NodeId, CallError<E>)>,
}

impl<T: Send + 'static, E: Send + 'static> Query<T, E> {
    pub(crate) fn new(nodes: impl IntoIterator<Item = NodeId>, call: EncodedCall<T, E>) -> Self {
        Self { call, unstarted: nodes.into_iter().collect(), calls: JoinSet::new() }
    }

    /// Sets how long the whole query may take; 10 s by default.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.call.timeout = timeout;
        self
    }

    /// Waits for the next reply or error. Returns `None` once each node had one. Cancel-safe.
    pub async fn next(&mut self) -> Option<(NodeId, Result<T, CallError<E>>)> {
        if !self.unstarted.is_empty() {
            self.start();
        }
        match self.calls.join_next().await? {
            Ok(result) => Some(result),
            // The program's own decoder has panicked, or the runtime ends.
            Err(error) => std::panic::resume_unwind(error.try_into_panic().ok()?),
        }
    }

    /// Waits for the first `count` replies. The other calls go on until their deadline, so that a write
    /// reaches the slower replicas, too.
    ///
    /// # Errors
    /// [`QuorumError`], as soon as too many calls have failed. If there are too few nodes, none is called.
    ///
    /// # Cancel safety
    /// If the future is dropped, the open calls are cancelled.
    pub async fn first(mut self, count: usize) -> Result<Vec<(NodeId, T)>, QuorumError<T, E>> {
        let mut replies = Vec::new();
        let mut errors = Vec::new();
        if count == 0 {
            self.start();
        }
        while replies.len() < count
            && replies.len() + self.unstarted.len() + self.calls.len() >= count
            && let Some((node, result)) = self.next().await
        {
            match result {
                Ok(reply) => replies.push((node, reply)),
                Err(error) => errors.push((node, error)),
            }
        }
        self.calls.detach_all();
        if replies.len() == count {
            Ok(replies)
        } else {
            Err(QuorumError { needed: count, replies, errors })
        }
    }

    fn start(&mut self) {
        let call = Arc::new(self.call.clone());
        let deadline = deadline(self.call.timeout);
        let permits = Arc::new(Semaphore::new(MAX_OPEN_CALLS));
        for node in std::mem::take(&mut self.unstarted) {
            let call = call.clone();
            let permits = permits.clone();
            let task = async move {
                // The calls that hold the permits end by the same deadline.
                let _permit = permits.acquire().await;
                (node, EncodedCall::clone(&call).run(node, deadline).await)
            };
            self.calls.spawn(task.in_current_span());
        }
    }
}

impl<T, E> fmt::Debug for Query<T, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let open = self.unstarted.len() + self.calls.len();
        f.debug_struct("Query").field("protocol", &self.call.name).field("open", &open).finish()
    }
}

impl<T, E: fmt::Debug> fmt::Display for QuorumError<T, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {} needed replies came", self.replies.len(), self.needed)?;
        match self.errors.first() {
            Some((_, first)) => {
                write!(f, ", and {} calls failed; first: {first}", self.errors.len())
            }
            None => f.write_str("; there are too few nodes"),
        }
    }
}

impl<T: fmt::Debug, E: fmt::Debug> std::error::Error for QuorumError<T, E> {}

/// The calls of one query that are open at a time. The others wait.
const MAX_OPEN_CALLS: usize = 64;
