//! A call, from its request to its reply.

use std::{
    borrow::Cow,
    fmt,
    pin::{Pin, pin},
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use rumormill_compression::Compression;
use rumormill_endpoint::named::{NamedKind, NamedSender, OpenRequest, Unflushed};
use rumormill_transport_api::NodeId;
use tokio::{
    sync::oneshot,
    time::{Instant, sleep_until, timeout_at},
};
use tracing::{Instrument, Span, field::Empty, info_span};

use crate::{
    caller::Caller,
    compression::expand_reply,
    dispatcher::Dispatcher,
    error::{CallError, Cause, ErrorKind, Failure},
    handlers::Origin,
    link::{Link, ReplyTo, too_long},
    metadata::Metadata,
    send_queue::{Outgoing, Queued, time_left},
    service_client::{Destination, Hedging, Queueing},
    time_limit::TimeLimit,
    wire::{Message, NO_QUEUE, Request, RequestKind, Status},
};

/// A call that is made when it is awaited. `T` is its reply, and `E` the error of its handler.
///
/// It waits for room in the queue to the other node, and then for the reply. If the link is too full for
/// its timeout, it fails with [`Busy`](ErrorKind::Busy).
///
/// # Cancel safety
/// If the future is dropped, the call is removed from the queue in which it waits, at either node. A handler
/// that runs already goes on until the deadline, unless it [waits for that](crate::Caller::gone) or is
/// [cancelled with its caller](crate::Protocol::cancel_with_caller).
#[must_use = "a call is made when it is awaited"]
pub struct PendingCall<T = Bytes, E = Bytes> {
    pub(crate) to: Destination,
    pub(crate) call: EncodedCall<T, E>,
}

/// A call to any node.
pub(crate) struct EncodedCall<T, E> {
    pub(crate) dispatcher: Arc<Dispatcher>,
    pub(crate) name: Cow<'static, str>,
    pub(crate) compression: Compression,
    /// The request without its metadata, or why the call cannot be made.
    pub(crate) request: Result<Vec<u8>, Failure>,
    pub(crate) metadata: Metadata,
    pub(crate) limit: TimeLimit,
    pub(crate) decode: (Decode<T>, Decode<E>),
}

pub(crate) type Decode<T> = fn(Bytes) -> Result<T, Cause>;

impl<T, E> PendingCall<T, E> {
    /// Sets how long the call may take; 10 s by default, and a day at most. The handler gets the same
    /// deadline.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.call.limit.timeout = Some(timeout);
        self
    }

    /// Adds a pair to the metadata, in place of one with this key that the node's
    /// [`Propagator`](crate::Propagator) has added. If [`Metadata::insert`] refuses it, the call fails with
    /// [`InvalidRequest`](ErrorKind::InvalidRequest).
    pub fn metadata(mut self, key: &str, value: &str) -> Self {
        self.call.add_metadata(key, value);
        self
    }

    /// Sets when a late call is also sent to another member. It concerns only calls to a service or to an
    /// owner whose type is `IDEMPOTENT`; no other call is ever hedged.
    ///
    /// ```
    /// # use std::time::Duration;
    /// # use rumormill_protocol::{Hedging, PendingCall};
    /// # async fn example(find: PendingCall, report: PendingCall) {
    /// let hits = find.hedging(Hedging::After(Duration::from_millis(50))).await;
    /// let report = report.hedging(Hedging::Off).await;
    /// # }
    /// ```
    pub fn hedging(mut self, hedging: Hedging) -> Self {
        if let Destination::Service(selection) = &mut self.to {
            selection.work.hedging = hedging;
        }
        self
    }

    /// Makes this call on behalf of the one that a handler serves: it ends by the same deadline, and has the
    /// same metadata. A [`timeout`](Self::timeout) can only shorten it. Pairs of the propagator and of
    /// [`metadata`](Self::metadata) take the place of inherited ones.
    ///
    /// Call it while the handler runs, since [its metadata](Caller::metadata) end with it.
    ///
    /// ```
    /// # use bytes::Bytes;
    /// # use rumormill_protocol::{Caller, ServiceClient};
    /// async fn checkout(stock: ServiceClient, caller: Caller, order: Bytes) -> Result<Bytes, Bytes> {
    ///     let reserved = stock.call_bytes("reserve/1", order).inherit(caller).await;
    ///     reserved.map_err(|error| error.to_string().into())
    /// }
    /// ```
    pub fn inherit(mut self, caller: Caller) -> Self {
        self.call.inherit(caller);
        self
    }
}

impl PendingCall {
    /// Sets the choice of the type that these bytes encode.
    #[doc(hidden)]
    pub fn compression(mut self, compression: Compression) -> Self {
        self.call.compression = compression;
        self
    }
}

impl<T: Send + 'static, E: Send + 'static> IntoFuture for PendingCall<T, E> {
    type Output = Result<T, CallError<E>>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        let deadline = self.call.limit.deadline();
        let Self { to, call } = self;
        match to {
            Destination::Node(to) => Box::pin(call.run(to, deadline)),
            // No member could take it, so it fails at once, and spends no retry.
            Destination::Service(_) if call.request.is_err() => {
                let local = call.dispatcher.node;
                Box::pin(call.run(local, deadline))
            }
            Destination::Service(selection) => Box::pin(async move {
                let timer = call.dispatcher.called.start(&call.name);
                let attempt =
                    |to, queueing| call.attempt(to, queueing, call.request.clone(), deadline);
                timer.stop(selection.run(&call.name, deadline, attempt).await)
            }),
        }
    }
}

impl EncodedCall<Bytes, Bytes> {
    pub(crate) fn of_bytes(dispatcher: Arc<Dispatcher>, name: &str, body: &[u8]) -> Self {
        let mut request = Request::head(RequestKind::Call, name.as_bytes(), body.len());
        request.extend_from_slice(body);
        Self::new(dispatcher, name.to_owned().into(), Ok(request), (Ok, Ok))
    }
}

impl<T, E> EncodedCall<T, E> {
    /// Returns a call with the metadata that the node's propagator injects here.
    pub(crate) fn new(
        dispatcher: Arc<Dispatcher>,
        name: Cow<'static, str>,
        request: Result<Vec<u8>, Failure>,
        decode: (Decode<T>, Decode<E>),
    ) -> Self {
        let metadata = dispatcher.propagation.inject(&name);
        Self {
            dispatcher,
            name,
            compression: Compression::Off,
            request,
            metadata,
            limit: TimeLimit::default(),
            decode,
        }
    }

    pub(crate) fn add_metadata(&mut self, key: &str, value: &str) {
        if let Err(error) = self.metadata.insert(key, value) {
            self.request = Err(error.into());
        }
    }

    pub(crate) fn inherit(&mut self, caller: Caller) {
        self.limit.inherited = caller.deadline;
        if let Err(error) = self.metadata.inherit(&caller.metadata()) {
            self.request = Err(error.into());
        }
    }

    /// Makes the call to one node.
    #[expect(
        clippy::manual_async_fn,
        reason = "an `async fn` stores its arguments twice, and each call allocates this future"
    )]
    pub(crate) fn run(
        mut self,
        to: NodeId,
        deadline: Instant,
    ) -> impl Future<Output = Result<T, CallError<E>>> {
        async move {
            let request = std::mem::replace(&mut self.request, Ok(Vec::new()));
            let timer = self.dispatcher.called.start(&self.name);
            timer.stop(self.attempt(to, Queueing::Allowed, request, deadline).await)
        }
    }

    pub(crate) async fn attempt(
        &self,
        to: NodeId,
        queueing: Queueing,
        request: Result<Vec<u8>, Failure>,
        deadline: Instant,
    ) -> Result<T, CallError<E>> {
        let Self { dispatcher, name, .. } = self;
        let span = info_span!("call", protocol = &**name, %to, call = Empty);
        let reply = match request.map(|request| self.complete(to, queueing, request)) {
            Ok(request) => {
                // Pinned, so that the span does not copy it.
                let exchange = pin!(exchange(dispatcher, to, name, request, deadline));
                exchange.instrument(span).await.map_err(|kind| explain(dispatcher, to, kind))
            }
            Err(failure) => Err(failure),
        };
        let decoded =
            reply.and_then(|reply| decode_reply(reply, dispatcher.max_message, self.decode));
        let result = decoded.inspect_err(|failure| {
            // A call that has asked not to be queued expects this answer.
            if failure.kind != ErrorKind::Busy || queueing == Queueing::Allowed {
                dispatcher.count_error(failure.kind);
            }
        });
        result.map_err(|failure| failure.at(to, name))?.map_err(CallError::Failed)
    }

    /// Returns a request as it is sent: with the metadata of its attempt, and compressed if that is chosen.
    fn complete(&self, to: NodeId, queueing: Queueing, request: Vec<u8>) -> Vec<u8> {
        let mut metadata = Cow::Borrowed(&self.metadata);
        if queueing == Queueing::Refused {
            // If the metadata have no room for this, the call may be queued after all.
            metadata.to_mut().insert(NO_QUEUE, "").unwrap_or_default();
        }
        match self.compress(to, &request, &metadata) {
            Some(compressed) => compressed,
            None if metadata.is_empty() => request,
            None => Request::with_metadata(&request, &metadata),
        }
    }

    /// Returns the compressed request with its metadata, if the program has chosen that and it pays.
    fn compress(&self, to: NodeId, request: &[u8], metadata: &Metadata) -> Option<Vec<u8>> {
        let compression = self.dispatcher.tasks.compression.get(&self.name, self.compression);
        if compression == Compression::Off {
            return None;
        }
        let link = self.dispatcher.link_for_request(to, &self.name).ok()?;
        let Link::Remote(sender) = &link else { return None };
        // A request that is too long has to fail as it does without compression.
        if !sender.carries(Request::len_with(request, metadata)) {
            return None;
        }
        Request::compress(request, metadata, compression)
    }
}

/// Returns what a handler has returned, or why it has not. A compressed reply may expand to `max_len` bytes.
pub(crate) fn decode_reply<T, E>(
    reply: (Status, Bytes),
    max_len: usize,
    (decode_value, decode_error): (Decode<T>, Decode<E>),
) -> Result<Result<T, E>, Failure> {
    let (status, body) = match reply {
        (Status::Compressed, compressed) => expand_reply(&compressed, max_len)?,
        reply => reply,
    };
    let decoded = match status {
        Status::Ok => decode_value(body).map(Ok),
        Status::Failed => decode_error(body).map(Err),
        status => return Err(Failure::of_reply(status, &body)),
    };
    decoded.map_err(|cause| {
        Failure::new(ErrorKind::InvalidReply, format_args!("the reply cannot be decoded: {cause}"))
    })
}

/// Adds the cause to an error that this node has found.
pub(crate) fn explain(dispatcher: &Dispatcher, to: NodeId, kind: ErrorKind) -> Failure {
    if kind == ErrorKind::TooLarge
        && let Ok(Link::Remote(sender)) = dispatcher.link(to)
    {
        return Failure::new(kind, too_long("request", &sender));
    }
    if kind == ErrorKind::Busy {
        return Failure::new(
            kind,
            "the send queue of this node, the caller, is full: its link to that node does not carry the requests in time; send less, or try again later",
        );
    }
    kind.into()
}

/// Sends a request, and returns the status and the body of its reply.
async fn exchange(
    dispatcher: &Dispatcher,
    to: NodeId,
    name: &str,
    request: Vec<u8>,
    deadline: Instant,
) -> Result<(Status, Bytes), ErrorKind> {
    let link = dispatcher.link_for_request(to, name)?;
    let Link::Remote(sender) = &link else {
        return local(dispatcher, &link, request, deadline).await;
    };
    let mut sent = SentRequest { sender, open: sender.open_request(), has_reply: false };
    Span::current().record("call", sent.open.id());
    let request = Outgoing::Request(sent.open.id(), request);
    let mut unflushed = Unflushed::default();
    let queued = dispatcher.tasks.send_queues.send(sender, request, deadline, &mut unflushed);
    unflushed.flush_if_alone();
    let reply = match queued.transpose() {
        None => {
            let reply = timeout_at(deadline, sent.open.reply()).await;
            reply.map(|reply| reply.map_err(ErrorKind::of_request))
        }
        // Boxed, since the future of each call is moved, and few of them wait here.
        Some(queued) => timeout_at(deadline, Box::pin(sent.wait_in_queue(queued, deadline))).await,
    };
    let Ok(reply) = reply else {
        return Err(if sent.open.withdraw() { ErrorKind::Timeout } else { ErrorKind::NotSent });
    };
    let reply = reply?;
    sent.has_reply = true;
    Status::decode(reply).ok_or(ErrorKind::InvalidReply)
}

/// Passes a request to a protocol of this node, and returns the status and the body of its reply.
pub(crate) async fn local(
    dispatcher: &Dispatcher,
    link: &Link,
    mut request: Vec<u8>,
    deadline: Instant,
) -> Result<(Status, Bytes), ErrorKind> {
    let id = dispatcher.next_id();
    let (reply_to, reply) = oneshot::channel();
    Request::stamp(&mut request, id, time_left(deadline)?);
    let request = Request::decode(request.into()).ok_or(ErrorKind::InvalidRequest)?;
    Span::current().record("call", id);
    let mut sent = LocalRequest { link, id, has_reply: false };
    dispatcher.dispatch(
        Origin { session: 0, node: dispatcher.node },
        Instant::now(),
        dispatcher.served(&request).as_ref(),
        request,
        ReplyTo::Local(reply_to),
    );
    let reply = match timeout_at(deadline, reply).await {
        Ok(Ok(reply)) => reply,
        Ok(Err(_)) if dispatcher.tasks.is_closed() => return Err(ErrorKind::Closed),
        Ok(Err(_)) | Err(_) => return Err(ErrorKind::Timeout),
    };
    sent.has_reply = true;
    Status::decode(reply).ok_or(ErrorKind::InvalidReply)
}

/// A request to another node. Without a reply, dropping it withdraws it, or else cancels it.
struct SentRequest<'a> {
    sender: &'a NamedSender,
    open: OpenRequest<'a>,
    has_reply: bool,
}

/// A request to this node. Without a reply, dropping it cancels it.
struct LocalRequest<'a> {
    link: &'a Link,
    id: u64,
    has_reply: bool,
}

impl SentRequest<'_> {
    /// Waits for the reply to a request that is not in the outbox yet.
    async fn wait_in_queue(
        &mut self,
        queued: Result<Queued, ErrorKind>,
        deadline: Instant,
    ) -> Result<Bytes, ErrorKind> {
        if matches!(queued, Err(ErrorKind::Busy)) {
            // A loop that tries again at once would otherwise keep its thread, and the link would never drain.
            sleep_until(Instant::now() + MAX_REFUSAL_DELAY.min(time_left(deadline)? / 10)).await;
        }
        let mut queued = queued?;
        let reply = tokio::select! {
            biased;
            reply = self.open.reply() => reply.map_err(ErrorKind::of_request),
            Err(kind) = queued.sent() => Err(kind),
        };
        queued.complete();
        reply
    }
}

impl Drop for SentRequest<'_> {
    fn drop(&mut self) {
        if !self.has_reply && self.open.withdraw() {
            let cancel = Message::Cancel { id: self.open.id() };
            self.sender.send_or_drop(NamedKind::Message, cancel.encode());
        }
    }
}

impl Drop for LocalRequest<'_> {
    fn drop(&mut self) {
        if !self.has_reply {
            self.link.send_or_drop(Message::Cancel { id: self.id }.encode());
        }
    }
}

impl<T, E> Clone for EncodedCall<T, E> {
    fn clone(&self) -> Self {
        let Self { dispatcher, name, request, metadata, .. } = self;
        Self {
            dispatcher: dispatcher.clone(),
            name: name.clone(),
            request: request.clone(),
            metadata: metadata.clone(),
            ..*self
        }
    }
}

impl<T, E> fmt::Debug for PendingCall<T, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PendingCall")
            .field("to", &self.to)
            .field("protocol", &self.call.name)
            .finish()
    }
}

/// A refusal of this node takes about as long as one of its peer.
const MAX_REFUSAL_DELAY: Duration = Duration::from_millis(50);
