//! The caller's side of a call whose reply is a stream of items.

use std::{
    fmt,
    future::poll_fn,
    pin::{Pin, pin},
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::{Bytes, BytesMut};
use rumormill_primitives::sync::Mutex;
use rumormill_transport_api::NodeId;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::timeout_at,
};

use super::{MAX_REQUEST, Routing, StreamCall};
use crate::{
    call::{Decode, decode_reply},
    caller::Caller,
    error::{CallError, Cause, Error, ErrorKind, Failure},
    open::PendingOpen,
    protocols::Protocols,
    service_client::Destination,
    stream::Stream,
    wire::{
        Status,
        item::{self, MAX_ITEM, Malformed},
    },
};

/// A call that is made when it is awaited, and then yields its [`Items`]. Dropping the future cancels it.
#[must_use = "a call is made when it is awaited"]
pub struct PendingItems<T, E> {
    pub(crate) open: PendingOpen,
    request: Result<Vec<u8>, Failure>,
    decode: (Decode<T>, Decode<E>),
}

/// The items of a [`StreamCall`], in the order in which its handler has sent them.
///
/// The handler waits while the caller is a window behind. Dropping this cancels the call. With the feature
/// `stream`, it is a `futures::Stream`.
#[must_use = "dropping the items cancels their call"]
pub struct Items<T, E> {
    /// `None` once the call has ended, and while it moves to another member.
    stream: Option<Stream>,
    /// Kept until the first reply, which may be that the handler is unavailable.
    request: Option<Box<Request>>,
    /// The lock only keeps the items `Sync`.
    resending: Option<Mutex<Sending>>,
    buffer: BytesMut,
    decode: (Decode<T>, Decode<E>),
    routing: Routing,
}

/// What it takes to send a call.
struct Request {
    open: PendingOpen,
    body: Vec<u8>,
}

type Sending = Pin<Box<dyn Future<Output = Result<(Stream, Box<Request>), Error>> + Send>>;

impl Protocols {
    /// Calls a node, which may be this one, for a stream of items.
    pub fn call_stream<C: StreamCall>(
        &self,
        to: NodeId,
        request: C,
    ) -> PendingItems<C::Item, C::Error> {
        let request = C::CODEC.with_max_depth(C::MAX_CODEC_DEPTH).encode(&request, Vec::new());
        let request = request.map_err(Failure::of_unencodable_request);
        PendingItems::new(self.open(to, C::NAME), request, decoders::<C>())
    }
}

impl PendingItems<Bytes, Bytes> {
    /// Makes the call, and returns the head that precedes its items.
    pub(crate) async fn routed<C: StreamCall>(
        self,
    ) -> Result<(Bytes, Items<C::Item, C::Error>), Error> {
        let deadline = self.open.limit.deadline();
        let to = self.open.to.node().expect("invariant: an attempt goes to one node");
        let name = self.open.name.clone();
        let mut items = self.await?;
        let head = match timeout_at(deadline, items.next()).await {
            Ok(Some(Ok(head))) => head,
            Ok(Some(Err(CallError::Other(error)))) => return Err(error),
            Ok(_) => return Err(Error::new(ErrorKind::InvalidReply, to, &name)),
            Err(_) => return Err(Error::new(ErrorKind::Timeout, to, &name)),
        };
        let Items { stream, request, resending, buffer, .. } = items;
        let decode = decoders::<C>();
        Ok((head, Items { stream, request, resending, buffer, decode, routing: Routing::ByKey }))
    }
}

impl<T, E> PendingItems<T, E> {
    pub(crate) fn new(
        open: PendingOpen,
        request: Result<Vec<u8>, Failure>,
        decode: (Decode<T>, Decode<E>),
    ) -> Self {
        let request = match request {
            Ok(bytes) if bytes.len() > MAX_REQUEST => Err(Failure::new(
                ErrorKind::TooLarge,
                format_args!(
                    "the request is longer than {MAX_REQUEST} bytes; use a stream of bytes"
                ),
            )),
            request => request,
        };
        Self { open: PendingOpen { delays_leave: false, ..open }, request, decode }
    }

    /// Sets how long it may take until the other node has the request; 10 s by default. The items have no
    /// deadline.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.open = self.open.timeout(timeout);
        self
    }

    /// Adds a pair to the metadata, as [`PendingCall::metadata`](crate::PendingCall::metadata) does.
    pub fn metadata(mut self, key: &str, value: &str) -> Self {
        self.open = self.open.metadata(key, value);
        self
    }

    /// Takes on the deadline and the metadata of a handler's call, as
    /// [`PendingCall::inherit`](crate::PendingCall::inherit) does. The items have no deadline.
    pub fn inherit(mut self, caller: Caller) -> Self {
        self.open = self.open.inherit(caller);
        self
    }
}

impl<T: 'static, E: 'static> IntoFuture for PendingItems<T, E> {
    type Output = Result<Items<T, E>, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        let Self { open, request, decode } = self;
        Box::pin(async move {
            let to = open.to.node().unwrap_or(open.protocols.0.node);
            let body = request.map_err(|failure| open.fail(to, failure))?;
            let (stream, request) = send_request(Box::new(Request { open, body })).await?;
            Ok(Items {
                stream: Some(stream),
                request: Some(request),
                resending: None,
                buffer: BytesMut::new(),
                decode,
                routing: Routing::Direct,
            })
        })
    }
}

impl<T, E> Items<T, E> {
    /// Waits for the next item. An error is the last result: the handler's own, or why the call was cut off.
    /// `None` without an error before it means that the handler has succeeded, and all its items have
    /// arrived. Cancel-safe.
    pub async fn next(&mut self) -> Option<Result<T, CallError<E>>> {
        poll_fn(|cx| self.poll_item(cx)).await
    }

    fn poll_item(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<T, CallError<E>>>> {
        if let Some(resending) = &self.resending {
            let sent = ready!(resending.lock().as_mut().poll(cx));
            self.resending = None;
            let (stream, request) = sent?;
            self.stream = Some(stream);
            self.request = Some(request);
        }
        let Some(stream) = &mut self.stream else { return Poll::Ready(None) };
        let reply = poll_reply(stream, &mut self.buffer, cx);
        // Most streams wait most of the time, and each would keep room for its longest item.
        if self.buffer.is_empty() {
            self.buffer = BytesMut::new();
        }
        let reply = ready!(reply);
        let request = self.request.take();
        let last = match reply {
            Ok(Some(reply)) => match decode_reply(reply, 1 + MAX_ITEM, self.decode) {
                Ok(Ok(item)) => return Poll::Ready(Some(Ok(item))),
                Ok(Err(error)) => Some(Ok(error)),
                Err(failure) => Some(Err(failure)),
            },
            Ok(None) => None,
            // The holder has ended before this reader has made room for the reason, or it has crashed. Its
            // stream can time out before it is reported failed.
            Err(
                ErrorKind::PeerGone
                | ErrorKind::PeerRestarted
                | ErrorKind::Reset
                | ErrorKind::Timeout,
            ) if self.routing == Routing::ByKey => Some(Err(ErrorKind::Moved.into())),
            Err(kind) => Some(Err(kind.into())),
        };
        let error = last.map(|last| match last {
            Ok(error) => CallError::Failed(error),
            Err(failure) => failure.at(stream.peer(), stream.protocol()).into(),
        });
        self.stream = None;
        self.buffer = BytesMut::new();
        if let Some(CallError::Other(error)) = &error
            && error.kind() == ErrorKind::Unavailable
            && let Some(mut request) = request
            && let Destination::Service(selection) = &mut request.open.to
        {
            selection.on_declined(error.clone());
            self.resending = Some(Mutex::new(Box::pin(send_request(request))));
            return self.poll_item(cx);
        }
        Poll::Ready(error.map(Err))
    }
}

#[cfg(feature = "stream")]
impl<T, E> futures_core::Stream for Items<T, E> {
    type Item = Result<T, CallError<E>>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.get_mut().poll_item(cx)
    }
}

impl<T, E> fmt::Debug for PendingItems<T, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("PendingItems").field(&self.open).finish()
    }
}

impl<T, E> fmt::Debug for Items<T, E> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Items").field(&self.stream).finish()
    }
}

fn decoders<C: StreamCall>() -> (Decode<C::Item>, Decode<C::Error>) {
    (
        |bytes| C::CODEC.with_max_depth(C::MAX_CODEC_DEPTH).decode(&bytes).map_err(Cause::new),
        |bytes| C::CODEC.with_max_depth(C::MAX_CODEC_DEPTH).decode(&bytes).map_err(Cause::new),
    )
}

/// Opens the stream, and returns it once the other node has the whole request.
async fn send_request(request: Box<Request>) -> Result<(Stream, Box<Request>), Error> {
    let Request { open, body } = &*request;
    let deadline = open.limit.deadline();
    let (mut stream, rest) = open.with_request(body).await?;
    let sending = async {
        stream.write_all(rest).await?;
        stream.shutdown().await
    };
    let kind = match timeout_at(deadline, sending).await {
        Ok(Ok(())) => return Ok((stream, request)),
        Ok(Err(error)) => ErrorKind::of_stream(&error),
        Err(_) => ErrorKind::Timeout,
    };
    Err(open.fail(stream.peer(), kind.into()))
}

/// Reads the next status with its body; `None` at the end of the stream.
fn poll_reply(
    stream: &mut Stream,
    buffer: &mut BytesMut,
    cx: &mut Context<'_>,
) -> Poll<Result<Option<(Status, Bytes)>, ErrorKind>> {
    loop {
        if let Some(reply) = item::take(buffer).map_err(|Malformed| ErrorKind::InvalidReply)? {
            return Poll::Ready(Ok(Some(reply)));
        }
        // The first read of an item has little room, since a stream that waits would allocate for nothing.
        if !buffer.is_empty() {
            buffer.reserve(MIN_READ);
        }
        // Cancel-safe: bytes land in the buffer or nowhere.
        match ready!(pin!(stream.read_buf(buffer)).poll(cx)) {
            Ok(0) if buffer.is_empty() => return Poll::Ready(Ok(None)),
            Ok(0) => return Poll::Ready(Err(ErrorKind::InvalidReply)),
            Ok(_) => (),
            Err(error) => return Poll::Ready(Err(ErrorKind::of_stream(&error))),
        }
    }
}

const MIN_READ: usize = 8 << 10;
