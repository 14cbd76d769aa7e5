//! A protocol that a node can serve: its name, its handler and its limits.

use std::{fmt, pin::pin, sync::Arc};

use bytes::Bytes;
use rumormill_compression::Compression;
use rumormill_transport_api::{NodeId, excerpt};

use crate::{
    caller::Caller,
    dispatcher::{Allow, Dispatcher, Handler, Served, StreamHandler},
    error::ServeError,
    handlers::Cancellation,
    interceptor::{around_calls, around_streams},
    service::{CallHandler, Limits, Service},
    stream::{Stream, incoming::IncomingStream, slots::Slots},
    unavailable::{Marks, Repetition},
    wire::{MAX_NAME, RESERVED, Status},
};

/// A name, a handler and its limits.
///
/// The name has up to 64 ASCII characters and should end with a version, as in `orders/1`. Each handler
/// gets a clone of a state, as in axum, and handlers run concurrently. One that panics fails only its own
/// call.
///
/// If the handlers take less than 50 µs on average, calls that arrive together begin in one task, and each
/// that has to wait gets its own.
#[must_use = "a protocol does nothing until a node serves it"]
pub struct Protocol {
    name: Box<str>,
    handler: Unstarted,
    allow: Option<Allow>,
    concurrency: usize,
    queue: usize,
    cancellation: Cancellation,
    is_reserved: bool,
    pub(crate) is_replacing: bool,
    handler_accepts: bool,
    pub(crate) delays_leave: bool,
    compression: Compression,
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
        let protocol = Arc::<str>::from(name);
        Self::encoded(name, move |caller, body| {
            let protocol = protocol.clone();
            let (handling, mut marks) =
                Marks::start(caller, || handler(state.clone(), caller, body));
            async move {
                let reply = marks.run(pin!(handling)).await;
                match reply {
                    Ok(reply) => Status::Ok.with_body(&reply),
                    Err(error) => match marks
                        .cause(Repetition::Harmful(&protocol), |mark| mark.is_bytes(&error))
                    {
                        Some(cause) => Status::Unavailable.with_body(cause.as_bytes()),
                        None => Status::Failed.with_body(&error),
                    },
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
        Self::streams_with_status(name, move |stream| {
            let handling = handler(state.clone(), stream);
            async move {
                handling.await;
                Status::Ok
            }
        })
    }

    /// Like [`streams`](Self::streams), but a stream opens only when its handler accepts it. Until then the
    /// handler can decline it, and a service tries another member. It has to decide within a minute.
    ///
    /// ```
    /// # use rumormill_protocol::{IncomingStream, Protocol};
    /// # use tokio::io::AsyncWriteExt;
    /// # async fn load_snapshot() -> std::io::Result<Vec<u8>> { Ok(Vec::new()) }
    /// async fn snapshot(_state: (), incoming: IncomingStream) {
    ///     let snapshot = match load_snapshot().await {
    ///         Ok(snapshot) => snapshot,
    ///         Err(error) => return incoming.unavailable(error),
    ///     };
    ///     let mut stream = incoming.accept();
    ///     if stream.write_all(&snapshot).await.is_ok() {
    ///         stream.shutdown().await.unwrap_or_default();
    ///     }
    /// }
    ///
    /// let protocol = Protocol::incoming_streams("snapshot/1", (), snapshot);
    /// ```
    pub fn incoming_streams<S, F, R>(name: &str, state: S, handler: F) -> Self
    where
        S: Clone + Send + Sync + 'static,
        F: Fn(S, IncomingStream) -> R + Send + Sync + 'static,
        R: Future<Output = ()> + Send + 'static,
    {
        let handler = move |state, stream| handler(state, IncomingStream(stream));
        Self { handler_accepts: true, ..Self::streams(name, state, handler) }
    }

    /// Sets how many handlers run at a time, or how many streams are open; 256 by default, and at least
    /// one. Further calls are queued, and further streams get [`Busy`](crate::ErrorKind::Busy). One node
    /// gets at most three quarters of the streams. A stream counts until its handler has returned. If one is just
    /// ending, a further one waits up to a second for its place.
    ///
    /// A handler whose caller has gone counts only for that caller, so it keeps no other member out. Up to
    /// twice as many handlers then run. Beyond that, the one that has been without a caller for longest is
    /// dropped. That of a stream is not dropped for 10 s, and counts for its caller for ten minutes at most.
    pub fn concurrency(mut self, concurrency: usize) -> Self {
        self.concurrency = concurrency.max(1);
        self
    }

    /// Sets how many calls may wait for a handler. By default, only their bytes limit them: at most 64 MiB
    /// wait, and each call counts for 256 bytes more than its length.
    ///
    /// Nodes take turns. When the queue is full, the node with most calls in it gets
    /// [`Busy`](crate::ErrorKind::Busy). In a lasting overload, so does a call that has waited for half of its time.
    pub fn queue(mut self, calls: usize) -> Self {
        self.queue = calls;
        self
    }

    /// Drops the future of a handler as soon as its caller has gone: it has dropped the call or reset the
    /// stream, or has left, failed or restarted. That suits long polls and reads. By default a handler goes
    /// on, and can wait for [`Caller::gone`] or [`Stream::closed`].
    pub fn cancel_with_caller(mut self) -> Self {
        self.cancellation = Cancellation::WithCaller;
        self
    }

    /// Limits the protocol to the nodes for which `allow` returns true; others get
    /// [`Denied`](crate::ErrorKind::Denied). It is asked for each request, and must not block. By default
    /// all nodes are allowed that the cluster admits. A second `allow` replaces the first.
    pub fn allow(mut self, allow: impl Fn(NodeId) -> bool + Send + Sync + 'static) -> Self {
        self.allow = Some(Box::new(allow));
        self
    }

    /// Sets the choice of the type that the replies encode.
    #[doc(hidden)]
    pub fn compression(mut self, compression: Compression) -> Self {
        self.compression = compression;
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
        let handler: CallHandler = Box::new(move |caller, body| Box::pin(handler(caller, body)));
        Self::new(name, Unstarted::Calls(handler))
    }

    /// Returns a protocol of streams whose handler returns the status that is counted for it.
    pub(crate) fn streams_with_status<R>(
        name: &str,
        handler: impl Fn(Stream) -> R + Send + Sync + 'static,
    ) -> Self
    where
        R: Future<Output = Status> + Send + 'static,
    {
        let handler: StreamHandler = Arc::new(move |stream| Box::pin(handler(stream)));
        Self::new(name, Unstarted::Streams(handler))
    }

    pub(crate) fn start(self, dispatcher: &Dispatcher) -> Result<(), ServeError> {
        let Self { name, handler, allow, concurrency, queue, cancellation, is_reserved, .. } = self;
        let is_text =
            (1..=MAX_NAME).contains(&name.len()) && name.bytes().all(|c| c.is_ascii_graphic());
        if !is_text || name.starts_with(RESERVED) != is_reserved {
            return Err(ServeError::InvalidName { name: excerpt(&name).into() });
        }
        let handler = match (handler, dispatcher.interceptor_of(&name).cloned()) {
            (handler, None) => handler,
            (Unstarted::Calls(handler), Some(interceptor)) => {
                Unstarted::Calls(around_calls(interceptor, name.clone(), handler))
            }
            (Unstarted::Streams(handler), Some(interceptor)) => {
                Unstarted::Streams(around_streams(interceptor, name.clone(), handler))
            }
        };
        let handler = match handler {
            Unstarted::Calls(handler) => {
                let limits = Limits { concurrency, queue, cancellation };
                Handler::Calls(Service::new(
                    name.clone(),
                    handler,
                    limits,
                    dispatcher.tasks.clone(),
                    dispatcher.propagation.clone(),
                ))
            }
            Unstarted::Streams(handler) => {
                let slots = Slots::new(concurrency, cancellation, dispatcher.tasks.clone());
                Handler::Streams(slots, handler)
            }
        };
        let served = Served {
            name,
            allow,
            handler,
            handler_accepts: self.handler_accepts,
            delays_leave: self.delays_leave,
            compression: self.compression,
        };
        // The state of a replaced handler is dropped without the lock.
        dispatcher.add(served, self.is_replacing).map(drop)
    }

    /// Serves calls with a handler that does not wait, and that fails a call by returning `None`. In place
    /// of a reply beyond `max_reply` bytes, the caller gets [`InvalidReply`](crate::ErrorKind::InvalidReply).
    #[doc(hidden)]
    pub fn short_calls(
        name: &str,
        max_reply: usize,
        handler: impl Fn(NodeId, Bytes) -> Option<Bytes> + Send + Sync + 'static,
    ) -> Self {
        Self::encoded(name, move |caller, body| {
            std::future::ready(match handler(caller.node(), body) {
                Some(reply) if reply.len() <= max_reply => Status::Ok.with_body(&reply),
                Some(_) => Status::InvalidReply.with_body(b"the reply needs a stream"),
                None => Status::Failed.with_body(&[]),
            })
        })
    }

    fn new(name: &str, handler: Unstarted) -> Self {
        Self {
            name: name.into(),
            handler,
            allow: None,
            concurrency: 256,
            queue: usize::MAX,
            cancellation: Cancellation::WhenEvicted,
            is_reserved: false,
            is_replacing: false,
            handler_accepts: false,
            delays_leave: true,
            compression: Compression::Off,
        }
    }
}

impl fmt::Debug for Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Protocol").field("name", &self.name).finish_non_exhaustive()
    }
}
