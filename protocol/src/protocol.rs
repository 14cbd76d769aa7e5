//! A protocol that a node can serve: its name, its handler and its limits.

use std::{fmt, sync::Arc, time::Duration};

use bytes::Bytes;
use rumormill_transport_api::{NodeId, excerpt};
use tokio::time::Instant;

use crate::{
    dispatcher::{Allow, Dispatcher, Handler, Served, StreamHandler},
    error::ServeError,
    service::{CallHandler, Service},
    stream::{Stream, slots::Slots},
    wire::{MAX_NAME, Status},
};

/// A name, a handler and its limits.
///
/// The name has up to 64 ASCII characters and should end with a version, as in `orders/1`. Each handler
/// gets a clone of a state, as in axum, and handlers run concurrently. One that panics fails only its own
/// call.
#[must_use = "a protocol does nothing until a node serves it"]
pub struct Protocol {
    name: Box<str>,
    handler: Unstarted,
    allow: Option<Allow>,
    concurrency: usize,
    queue: usize,
    is_reserved: bool,
}

/// The node that makes a call, and how long it waits.
#[derive(Clone, Copy, Debug)]
pub struct Caller {
    node: NodeId,
    deadline: Instant,
}

enum Unstarted {
    Calls(CallHandler),
    Streams(StreamHandler),
}

impl Protocol {
    /// Returns a protocol of calls whose requests, replies and errors are bytes.
    ///
    /// The future of a handler is dropped when the deadline of its call passes.
    pub fn bytes<S, F, R>(name: &str, state: S, handler: F) -> Self
    where
        S: Clone + Send + Sync + 'static,
        F: Fn(S, Caller, Bytes) -> R + Send + Sync + 'static,
        R: Future<Output = Result<Bytes, Bytes>> + Send + 'static,
    {
        Self::encoded(name, move |caller, body| {
            let handling = handler(state.clone(), caller, body);
            async move {
                match handling.await {
                    Ok(reply) => Status::Ok.with_body(&reply),
                    Err(error) => Status::Failed.with_body(&error),
                }
            }
        })
    }

    /// Returns a protocol of [`Stream`]s. The handler is called for each stream that a node opens.
    pub fn streams<S, F, R>(name: &str, state: S, handler: F) -> Self
    where
        S: Clone + Send + Sync + 'static,
        F: Fn(S, Stream) -> R + Send + Sync + 'static,
        R: Future<Output = ()> + Send + 'static,
    {
        let handler: StreamHandler =
            Arc::new(move |stream| Box::pin(handler(state.clone(), stream)));
        Self::new(name, Unstarted::Streams(handler))
    }

    /// Sets how many handlers run at a time, or how many streams are open; 256 by default, and at least
    /// one. Further calls are queued, and further streams get [`Busy`](crate::ErrorKind::Busy). One node
    /// gets at most three quarters of the streams.
    pub fn concurrency(mut self, concurrency: usize) -> Self {
        self.concurrency = concurrency.max(1);
        self
    }

    /// Sets how many calls may wait for a handler; 4,096 by default, with at most 64 MiB.
    ///
    /// Nodes take turns. When the queue is full, the node with most calls in it gets
    /// [`Busy`](crate::ErrorKind::Busy), and so does a call that would wait for over half of its time.
    pub fn queue(mut self, calls: usize) -> Self {
        self.queue = calls;
        self
    }

    /// Limits the protocol to the nodes for which `allow` returns true; others get
    /// [`Denied`](crate::ErrorKind::Denied). It is asked for each request, and must not block. By default
    /// all nodes are allowed that the cluster admits.
    pub fn allow(mut self, allow: impl Fn(NodeId) -> bool + Send + Sync + 'static) -> Self {
        self.allow = Some(Box::new(allow));
        self
    }

    /// Allows a name that begins with `rumormill/`. Only the crates of rumormill call this.
    #[doc(hidden)]
    pub fn reserved(mut self) -> Self {
        self.is_reserved = true;
        self
    }

    /// The name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns a protocol of calls whose handler returns the encoded reply.
    pub(crate) fn encoded<R>(
        name: &str,
        handler: impl Fn(Caller, Bytes) -> R + Send + Sync + 'static,
    ) -> Self
    where
        R: Future<Output = Bytes> + Send + 'static,
    {
        let handler: CallHandler = Box::new(move |node, deadline, body| {
            Box::pin(handler(Caller { node, deadline }, body))
        });
        Self::new(name, Unstarted::Calls(handler))
    }

    pub(crate) fn start(self, dispatcher: &Dispatcher) -> Result<(), ServeError> {
        let Self { name, handler, allow, concurrency, queue, is_reserved } = self;
        let is_text =
            (1..=MAX_NAME).contains(&name.len()) && name.bytes().all(|c| c.is_ascii_graphic());
        if !is_text || name.starts_with(RESERVED) != is_reserved {
            return Err(ServeError::InvalidName { name: excerpt(&name).into() });
        }
        let handler = match handler {
            Unstarted::Calls(handler) => {
                let limits = (concurrency, queue);
                let is_closed = dispatcher.is_closed.subscribe();
                Handler::Calls(Arc::new(Service::new(name.clone(), handler, limits, is_closed)))
            }
            Unstarted::Streams(handler) => {
                Handler::Streams(Arc::new(Slots::new(concurrency)), handler)
            }
        };
        dispatcher.add(Served { name, allow, handler })
    }

    fn new(name: &str, handler: Unstarted) -> Self {
        Self {
            name: name.into(),
            handler,
            allow: None,
            concurrency: 256,
            queue: 4096,
            is_reserved: false,
        }
    }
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
}

impl fmt::Debug for Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Protocol").field("name", &self.name).finish_non_exhaustive()
    }
}

/// The beginning of the names that rumormill keeps for itself.
const RESERVED: &str = "rumormill/";
