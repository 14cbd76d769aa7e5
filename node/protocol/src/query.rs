//! One call to many nodes.

use std::{collections::BTreeSet, fmt, sync::Arc, time::Duration};

use bytes::Bytes;
use rumormill_transport_api::NodeId;
use tokio::{sync::Semaphore, task::JoinSet};
use tracing::Instrument;

use crate::{
    call::EncodedCall,
    caller::Caller,
    error::{CallError, Error, ErrorKind, Failure},
};

/// One call to many nodes at once. It yields a result for each node, so those that did not reply are named
/// with their error.
///
/// The calls begin with the first [`next`](Self::next), and go on even if their results are not read.
/// Dropping the query cancels those that are open.
#[must_use = "a query begins when its first result is awaited"]
pub struct Query<T = Bytes, E = Bytes> {
    call: EncodedCall<T, E>,
    concurrency: usize,
    is_started: bool,
    /// The nodes that have had no result yet.
    open: BTreeSet<NodeId>,
    calls: JoinSet<(NodeId, Result<T, CallError<E>>)>,
}

/// Too few nodes of a [`Query`] have replied. Their handlers may have run.
#[non_exhaustive]
pub struct QuorumError<T = Bytes, E = Bytes> {
    /// How many replies were needed.
    pub needed: usize,
    /// The replies that have come.
    pub replies: Vec<(NodeId, T)>,
    /// The nodes whose calls have failed.
    pub errors: Vec<(NodeId, CallError<E>)>,
}

rumormill_primitives::readable_debug!(QuorumError<T, E>);

impl<T: Send + 'static, E: Send + 'static> Query<T, E> {
    pub(crate) fn new(nodes: impl IntoIterator<Item = NodeId>, call: EncodedCall<T, E>) -> Self {
        let len = call.request.as_ref().map_or(1, Vec::len);
        let concurrency = (MAX_OPEN_BYTES / len).max(MIN_CONCURRENCY);
        Self {
            call,
            concurrency,
            is_started: false,
            open: nodes.into_iter().collect(),
            calls: JoinSet::new(),
        }
    }

    /// Sets how long the whole query may take; 10 s by default.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.call.limit.timeout = Some(timeout);
        self
    }

    /// Adds a pair to the metadata, as [`PendingCall::metadata`](crate::PendingCall::metadata) does.
    pub fn metadata(mut self, key: &str, value: &str) -> Self {
        self.call.add_metadata(key, value);
        self
    }

    /// Takes on the deadline and the metadata of a handler's call, as
    /// [`PendingCall::inherit`](crate::PendingCall::inherit) does.
    pub fn inherit(mut self, caller: Caller) -> Self {
        self.call.inherit(caller);
        self
    }

    /// Sets how many calls are open at a time; at least one. The others wait, with what is left of the
    /// timeout. By default all are, unless their requests take more than 64 MiB: then as many as fit, but at
    /// least 64.
    pub fn concurrency(mut self, concurrency: usize) -> Self {
        self.concurrency = concurrency.clamp(1, Semaphore::MAX_PERMITS);
        self
    }

    /// Waits for the next reply or error. Returns `None` once each node had one. Cancel-safe.
    pub async fn next(&mut self) -> Option<(NodeId, Result<T, CallError<E>>)> {
        self.start();
        while let Some(joined) = self.calls.join_next().await {
            match joined {
                Ok((node, result)) => {
                    self.open.remove(&node);
                    return Some((node, result));
                }
                // The program's own decoder has panicked.
                Err(error) if error.is_panic() => std::panic::resume_unwind(error.into_panic()),
                Err(_) => (),
            }
        }
        // The node's runtime has ended, and with it these calls.
        let node = self.open.pop_first()?;
        Some((node, Err(Error::new(ErrorKind::Closed, node, &self.call.name).into())))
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
            && replies.len() + self.open.len() >= count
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
        if std::mem::replace(&mut self.is_started, true) {
            return;
        }
        let call = Arc::new(self.call.clone());
        let deadline = self.call.limit.deadline();
        let permits = Arc::new(Semaphore::new(self.concurrency));
        for &node in &self.open {
            let call = call.clone();
            let permits = permits.clone();
            let task = async move {
                // The calls that hold the permits end by the same deadline.
                let _permit = permits.acquire().await;
                let exclusion = call.dispatcher.exclusion.read().clone();
                if let Some(reason) = exclusion {
                    call.dispatcher.count_error(ErrorKind::Denied);
                    let failure = Failure::new(ErrorKind::Denied, reason);
                    return (node, Err(failure.at(node, &call.name).into()));
                }
                (node, EncodedCall::clone(&call).run(node, deadline).await)
            };
            self.calls.spawn_on(task.in_current_span(), &self.call.dispatcher.tasks.runtime);
        }
    }
}

impl<T, E> fmt::Debug for Query<T, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let open = self.open.len();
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

/// The copies of a request that the open calls of one query hold by default. Further calls wait.
const MAX_OPEN_BYTES: usize = 64 << 20;
const MIN_CONCURRENCY: usize = 64;
