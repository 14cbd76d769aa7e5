//! A call, from its request to its reply.

use std::{borrow::Cow, fmt, pin::Pin, sync::Arc, time::Duration};

use bytes::Bytes;
use rumormill_endpoint::{
    RequestFailure, SendError,
    named::{NamedKind, NamedSender, OpenRequest},
};
use rumormill_transport_api::NodeId;
use tokio::{
    sync::oneshot,
    time::{Instant, timeout_at},
};
use tracing::{Instrument, Span, field::Empty, info_span};

use crate::{
    dispatcher::Dispatcher,
    error::{CallError, Error, ErrorKind},
    handlers::Origin,
    link::{Link, ReplyTo},
    service_client::Destination,
    wire::{Message, Request, RequestKind, Status},
};

/// A call that is made when it is awaited. `T` is its reply, and `E` the error of its handler.
///
/// It waits for room in the queue to the other node, and then for the reply.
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
    /// The request, or `None` if its body cannot be encoded.
    pub(crate) request: Option<Vec<u8>>,
    pub(crate) timeout: Duration,
    pub(crate) decode: (Decode<T>, Decode<E>),
}

type Decode<T> = fn(Bytes) -> Option<T>;

impl<T, E> PendingCall<T, E> {
    /// Sets how long the call may take; 10 s by default, and a day at most. The handler gets the same
    /// deadline.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.call.timeout = timeout;
        self
    }
}

impl<T: Send + 'static, E: Send + 'static> IntoFuture for PendingCall<T, E> {
    type Output = Result<T, CallError<E>>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        let deadline = deadline(self.call.timeout);
        let Self { to, call } = self;
        match to {
            Destination::Node(to) => Box::pin(call.run(to, deadline)),
            Destination::Service(selection) => Box::pin(async move {
                selection.run(&call.name, deadline, |to| call.clone().run(to, deadline)).await
            }),
        }
    }
}

impl EncodedCall<Bytes, Bytes> {
    pub(crate) fn of_bytes(dispatcher: Arc<Dispatcher>, name: &str, body: &[u8]) -> Self {
        let mut request = Request::head(RequestKind::Call, name.as_bytes(), body.len());
        request.extend_from_slice(body);
        let name = name.to_owned().into();
        let request = Some(request);
        Self { dispatcher, name, request, timeout: DEFAULT_TIMEOUT, decode: (Some, Some) }
    }
}

impl<T, E> EncodedCall<T, E> {
    pub(crate) async fn run(self, to: NodeId, deadline: Instant) -> Result<T, CallError<E>> {
        let Self { dispatcher, name, request, decode: (decode_reply, decode_error), .. } = self;
        let span = info_span!("call", protocol = &*name, %to, call = Empty);
        let reply = match request {
            Some(request) => {
                exchange(&dispatcher, to, &name, request, deadline).instrument(span).await
            }
            None => Err(ErrorKind::InvalidRequest),
        };
        let decoded = reply.and_then(|(status, body)| match status {
            Status::Ok => decode_reply(body).map(Ok).ok_or(ErrorKind::InvalidReply),
            Status::Failed => decode_error(body).map(Err).ok_or(ErrorKind::InvalidReply),
            status => Err(ErrorKind::of_status(status)),
        });
        let result = decoded.inspect_err(|kind| dispatcher.count_error(*kind));
        result.map_err(|kind| Error::new(kind, to, &name))?.map_err(CallError::Failed)
    }
}

/// Sends a request, and returns the status and the body of its reply.
async fn exchange(
    dispatcher: &Dispatcher,
    to: NodeId,
    name: &str,
    mut request: Vec<u8>,
    deadline: Instant,
) -> Result<(Status, Bytes), ErrorKind> {
    let link = dispatcher.link_for_request(to, name)?;
    let Link::Remote(sender) = &link else {
        return local(dispatcher, &link, request, deadline).await;
    };
    let mut sent = SentRequest { sender, open: sender.open_request(), has_reply: false };
    Span::current().record("call", sent.open.id());
    let replying = async {
        loop {
            if !sender.has_room(request.len()).map_err(ErrorKind::of_send)? {
                // Boxed, since the future of each call is moved, and few of them wait here.
                Box::pin(sent.wait_for_room(request.len())).await?;
            }
            Request::stamp(&mut request, sent.open.id(), time_left(deadline)?);
            let encoded = Bytes::from(request);
            match sender.try_send(NamedKind::Request, encoded.clone()) {
                Err(SendError::Full) => request = encoded.into(),
                Err(error) => return Err(ErrorKind::of_send(error)),
                Ok(()) => break,
            }
        }
        sent.open.reply().await.map_err(|failure| error_of(sender, failure))
    };
    let Ok(reply) = timeout_at(deadline, replying).await else {
        return Err(if sent.open.withdraw() { ErrorKind::Timeout } else { ErrorKind::NotSent });
    };
    let reply = reply?;
    sent.has_reply = true;
    Status::decode(reply).ok_or(ErrorKind::InvalidReply)
}

/// Returns the end of a timeout that begins now.
pub(crate) fn deadline(timeout: Duration) -> Instant {
    Instant::now() + timeout.min(MAX_TIMEOUT)
}

/// Returns how much longer the caller of a request that is not sent yet waits.
pub(crate) fn time_left(deadline: Instant) -> Result<Duration, ErrorKind> {
    let left = deadline.checked_duration_since(Instant::now());
    left.filter(|left| !left.is_zero()).ok_or(ErrorKind::NotSent)
}

/// Returns the error of a request that has no reply.
pub(crate) fn error_of(sender: &NamedSender, failure: RequestFailure) -> ErrorKind {
    match ErrorKind::of_request(failure) {
        ErrorKind::Unreachable if sender.is_unsupported() => ErrorKind::Unsupported,
        kind => kind,
    }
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
    /// Waits for room in the queue, unless the other node fails or leaves first. Cancel-safe.
    async fn wait_for_room(&mut self, len: usize) -> Result<(), ErrorKind> {
        tokio::select! {
            biased;
            Err(failure) = self.open.reply() => Err(error_of(self.sender, failure)),
            room = self.sender.wait_for_room(len) => room.map_err(ErrorKind::of_send),
        }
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
        let Self { dispatcher, name, request, .. } = self;
        Self {
            dispatcher: dispatcher.clone(),
            name: name.clone(),
            request: request.clone(),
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

pub(crate) const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_TIMEOUT: Duration = Duration::from_secs(24 * 3600);
