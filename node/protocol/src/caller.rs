//! What a handler knows of its caller.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{
        LazyLock, Weak,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use rumormill_primitives::sync::Mutex;
use rumormill_transport_api::NodeId;
use tokio::time::{Instant, timeout_at};

use crate::{
    handlers::{Handlers, Key, Phase, reached},
    metadata::Metadata,
    service::Service,
    stream::slots::Slots,
    time_limit::MAX_TIMEOUT,
    unavailable::mark,
};

/// The node that makes a call or opens a stream, and how long it waits.
#[derive(Clone, Copy, Debug)]
pub struct Caller {
    pub(crate) node: NodeId,
    /// A stream has none.
    pub(crate) deadline: Option<Instant>,
    pub(crate) handler: HandlerId,
    pub(crate) has_metadata: bool,
    pub(crate) earlier_hand_overs: u32,
}

/// Names a handler within this process. A [`Caller`] is `Copy`, so it cannot hold a reference to one. The default
/// names no handler.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct HandlerId {
    protocol: u64,
    key: Key,
}

/// A protocol that is served, or still has handlers.
#[derive(Clone)]
pub(crate) enum WeakProtocol {
    Calls(Weak<Service>),
    Streams(Weak<Slots>),
}

/// Lets a [`Caller`] find a protocol, until this is dropped.
pub(crate) struct Registration(u64);

impl Caller {
    /// The id of the calling node, which it has proven.
    pub fn node(&self) -> NodeId {
        self.node
    }

    /// How much longer the caller waits. Calls that the handler makes [inherit](crate::PendingCall::inherit) that.
    /// A stream has no deadline, so this is always a day, and its nested calls keep their own timeouts.
    pub fn time_left(&self) -> Duration {
        self.deadline.map_or(MAX_TIMEOUT, |end| end.saturating_duration_since(Instant::now()))
    }

    /// Returns a copy of the metadata of the call. They are gone once the handler has ended, so a task that
    /// outlives it takes the copy along.
    pub fn metadata(&self) -> Metadata {
        let read = || self.handler.with(|handlers, key| handlers.metadata(key).cloned());
        self.has_metadata.then(read).flatten().unwrap_or_default()
    }

    /// Marks the error that the handler is about to return as "unavailable, try another member", and returns it.
    ///
    /// The handler thereby promises that the call has had no effect. A [service](crate::ServiceClient) repeats
    /// it at another member, even if it is not idempotent, and leaves this one out for a while. If no member
    /// takes it, the caller gets [`Unavailable`](crate::ErrorKind::Unavailable) with the error as its text.
    ///
    /// This is for protocols of bytes. A typed call implements `Call::is_unavailable` instead, which needs no mark.
    ///
    /// Return the error at once: a handler that marks an error and then waits loses the mark. So does one that
    /// returns another text, number or variant of an enum, or other bytes. Fields and boxed values are not compared, nor
    /// is an error that `?` has converted. So call this only once the call has failed: in `ok_or_else`, not `ok_or`.
    /// The first such mark of a protocol that is not idempotent logs a warning.
    ///
    /// The mark of another task or thread counts only if the handler returns an error that compares as equal: the same
    /// text or bytes, or the same value without fields.
    ///
    /// A handler of items can use this until it sends an item. A stream of bytes is declined with
    /// [`IncomingStream::unavailable`](crate::IncomingStream::unavailable) instead.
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
        mark(self.handler, &error);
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
        let phases = self.handler.with(Handlers::watch);
        let gone = reached(phases, |phase| *phase != Phase::Attended);
        match self.deadline {
            Some(deadline) => timeout_at(deadline, gone).await.unwrap_or_default(),
            None => gone.await,
        }
    }

    /// Waits until this node [drains](crate::Stream::draining), with or without a leave. A long poll can then reply early,
    /// and its caller polls another member. For a call that arrives at a drained node, this waits until the node
    /// leaves. Cancel-safe.
    pub async fn draining(self) {
        let tasks = self.handler.protocol().and_then(|protocol| match protocol {
            WeakProtocol::Calls(service) => Some(service.upgrade()?.tasks.clone()),
            WeakProtocol::Streams(slots) => Some(slots.upgrade()?.tasks.clone()),
        });
        if let Some(tasks) = tasks {
            tasks.draining(self.earlier_hand_overs).await;
        }
    }
}

impl HandlerId {
    /// Calls `access` with the table and the key of the handler, unless its protocol has ended.
    pub(crate) fn with<T>(self, access: impl FnOnce(&mut Handlers, Key) -> Option<T>) -> Option<T> {
        let access = |handlers: &mut Handlers| access(handlers, self.key);
        match self.protocol()? {
            WeakProtocol::Calls(service) => service.upgrade()?.with_handlers(access),
            WeakProtocol::Streams(slots) => slots.upgrade()?.with_handlers(access),
        }
    }

    fn protocol(self) -> Option<WeakProtocol> {
        PROTOCOLS.lock().get(&self.protocol).cloned()
    }
}

impl Registration {
    pub(crate) fn new(protocol: WeakProtocol) -> Self {
        let id = NEXT_PROTOCOL.fetch_add(1, Relaxed);
        PROTOCOLS.lock().insert(id, protocol);
        Self(id)
    }

    pub(crate) fn handler(&self, key: Key) -> HandlerId {
        HandlerId { protocol: self.0, key }
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        PROTOCOLS.lock().remove(&self.0);
    }
}

static PROTOCOLS: LazyLock<Mutex<BTreeMap<u64, WeakProtocol>>> = LazyLock::new(Mutex::default);
static NEXT_PROTOCOL: AtomicU64 = AtomicU64::new(1);
