//! A call, from its request to its reply.

use std::{borrow::Cow, fmt, pin::Pin, sync::Arc, time::Duration};

use bytes::Bytes;
use rumormill_endpoint::{
    SendError,
    named::{NamedKind, NamedSender},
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
    link::{Link, ReplyTo},
    wire::{MAX_NAME, Message, Request, RequestKind, Status},
};

/// A call that is made when it is awaited. `T` is its reply, and `E` the error of its handler.
///
/// It waits for room in the queue to the other node, and then for the reply.
///
/// # Cancel safety
/// If the future is dropped, the call is removed from the queue of its protocol. A handler that runs
/// already goes on until the deadline.
#[must_use = "a call is made when it is awaited"]
pub struct PendingCall<T = Bytes, E = Bytes> {
    pub(crate) to: NodeId,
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
        Box::pin(self.call.run(self.to, deadline))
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
pub(crate) async fn exchange(
    dispatcher: &Dispatcher,
    to: NodeId,
    name: &str,
    request: Vec<u8>,
    deadline: Instant,
) -> Result<(Status, Bytes), ErrorKind> {
    if name.len() > MAX_NAME {
        return Err(ErrorKind::UnknownProtocol);
    }
    let mut sent = CancelOnDrop { link: dispatcher.link(to)?, id: None };
    let replying = async {
        match &sent.link {
            Link::Local(..) => local(dispatcher, request, deadline, &mut sent.id).await,
            Link::Remote(sender) => remote(sender, request, deadline, &mut sent.id).await,
        }
    };
    let Ok(reply) = timeout_at(deadline, replying).await else {
        return Err(if sent.id.is_some() { ErrorKind::Timeout } else { ErrorKind::NotSent });
    };
    sent.id = None;
    Status::decode(reply?).ok_or(ErrorKind::InvalidReply)
}

/// Returns the end of a timeout that begins now.
pub(crate) fn deadline(timeout: Duration) -> Instant {
    Instant::now() + timeout.min(MAX_TIMEOUT)
}

async fn remote(
    sender: &NamedSender,
    mut request: Vec<u8>,
    deadline: Instant,
    sent: &mut Option<u64>,
) -> Result<Bytes, ErrorKind> {
    loop {
        if !sender.has_room(request.len()).map_err(ErrorKind::of_send)? {
            // Boxed, since the future of each call is moved, and few of them wait here.
            Box::pin(sender.wait_for_room(request.len())).await.map_err(ErrorKind::of_send)?;
        }
        let left = deadline.checked_duration_since(Instant::now()).filter(|left| !left.is_zero());
        let open = sender.open_request();
        let left = left.ok_or(ErrorKind::NotSent)?;
        Request::stamp(&mut request, open.id(), left);
        let encoded = Bytes::from(request);
        match sender.try_send(NamedKind::Request, encoded.clone()) {
            Err(SendError::Full) => request = encoded.into(),
            Err(error) => return Err(ErrorKind::of_send(error)),
            Ok(()) => {
                drop(encoded);
                *sent = Some(open.id());
                Span::current().record("call", open.id());
                return open.reply().await.map_err(|failure| {
                    match ErrorKind::of_request(failure) {
                        ErrorKind::Unreachable if sender.is_unsupported() => ErrorKind::Unsupported,
                        kind => kind,
                    }
                });
            }
        }
    }
}

async fn local(
    dispatcher: &Dispatcher,
    mut request: Vec<u8>,
    deadline: Instant,
    sent: &mut Option<u64>,
) -> Result<Bytes, ErrorKind> {
    let left = deadline.checked_duration_since(Instant::now()).filter(|left| !left.is_zero());
    let id = dispatcher.next_id();
    let (reply_to, reply) = oneshot::channel();
    Request::stamp(&mut request, id, left.ok_or(ErrorKind::NotSent)?);
    let request = Request::decode(request.into()).ok_or(ErrorKind::InvalidRequest)?;
    *sent = Some(id);
    Span::current().record("call", id);
    dispatcher.dispatch(dispatcher.node, request, ReplyTo::Local(reply_to));
    reply.await.map_err(|_| {
        if *dispatcher.is_closed.borrow() { ErrorKind::Closed } else { ErrorKind::Timeout }
    })
}

/// Cancels a request that was sent, unless its reply has come.
struct CancelOnDrop {
    link: Link,
    id: Option<u64>,
}

impl Drop for CancelOnDrop {
    fn drop(&mut self) {
        if let Some(id) = self.id {
            self.link.send_or_drop(Message::Cancel { id }.encode());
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
