//! The handler's side of a call whose reply is a stream of items.

use std::{fmt, io, marker::PhantomData, sync::Arc, time::Duration};

use bytes::Bytes;
use rumormill_codec::LimitedCodec;
use rumormill_compression::Compression;
use rumormill_transport_api::NodeId;
use serde::{Serialize, de::DeserializeOwned};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    sync::Mutex,
    time::Instant,
};

use super::{MAX_REQUEST, Routing, StreamCall};
use crate::{
    caller::Caller,
    error::{CallError, Cause, Error, ErrorKind, Failure},
    link::Link,
    metadata::Metadata,
    protocol::Protocol,
    service::task::catch_panic,
    stream::Stream,
    tasks::Tasks,
    unavailable::{Marks, Repetition},
    wire::{
        Status,
        item::{self, MAX_ITEM},
    },
};

/// Sends the items of a [`StreamCall`] to its caller, until the handler returns.
pub struct ItemSender<T> {
    /// Empty once the handler has returned.
    writer: Arc<Mutex<Option<Writer>>>,
    codec: LimitedCodec,
    caller: Caller,
    protocol: &'static str,
    metadata: Metadata,
    tasks: Arc<Tasks>,
    item: PhantomData<fn(&T)>,
}

struct Writer {
    stream: Stream,
    compression: Compression,
    /// The frame that was begun last, and how much of it the stream has taken.
    frame: Vec<u8>,
    written: usize,
    /// Whether an item was begun. Another member would send it again.
    has_sent: bool,
    /// Why an item was not encoded. The call ends with this, so that its caller misses no item unawares.
    refused: Option<Cause>,
}

impl Protocol {
    /// Returns the protocol of the calls of type `C`, whose handler sends any number of items.
    ///
    /// The call ends when the handler returns. The caller gets `CallError::Failed` as it is, and any other
    /// error as [`Reset`](ErrorKind::Reset) with its text. The future of a handler is dropped when its caller
    /// has gone. [`concurrency`](Self::concurrency) applies as it does to streams.
    pub fn stream_calls<C, S, F, R>(state: S, handler: F) -> Self
    where
        C: StreamCall,
        S: Clone + Send + Sync + 'static,
        F: Fn(S, C, ItemSender<C::Item>) -> R + Send + Sync + 'static,
        R: Future<Output = Result<(), CallError<C::Error>>> + Send + 'static,
    {
        let handler = Arc::new(handler);
        let protocol = Self::streams_with_status(C::NAME, move |stream| {
            let state = state.clone();
            let handler = handler.clone();
            let handler = move |request, items| handler(state, request, items);
            serve::<C, _, _>(stream, Routing::Direct, decode_request::<C>, handler)
        });
        protocol.cancel_with_caller()
    }

    /// Returns the other side of [`Attempts::open`](crate::Attempts::open). The handler gets the request as bytes, and
    /// a caller whose deadline is that of the [head](ItemSender::send_head). No leave waits for these streams.
    #[doc(hidden)]
    pub fn routed_stream_calls<C, F, R>(name: &str, handler: F) -> Self
    where
        C: StreamCall,
        F: FnOnce(Caller, Bytes, ItemSender<C::Item>) -> R + Clone + Send + Sync + 'static,
        R: Future<Output = Result<(), CallError<C::Error>>> + Send + 'static,
    {
        let mut protocol = Self::streams_with_status(name, move |stream| {
            let caller =
                Caller { deadline: Some(Instant::now() + HEAD_TIMEOUT), ..stream.caller() };
            let handler = handler.clone();
            let handler = move |request, items| handler(caller, request, items);
            serve::<C, _, _>(stream, Routing::ByKey, |bytes| Ok(bytes.into()), handler)
        });
        protocol.delays_leave = false;
        protocol.cancel_with_caller()
    }
}

impl<T: Serialize + DeserializeOwned> ItemSender<T> {
    /// Sends an item. Waits while the caller is a window behind.
    ///
    /// # Errors
    /// The caller has gone, the handler has returned, or an item has no encoding or is too long. The call is
    /// over then, and the caller does not take it for complete unless the handler had returned before.
    ///
    /// # Cancel safety
    /// If the future is dropped, the item is either not sent, or completed before the next one and the end.
    pub fn send(&self, item: &T) -> impl Future<Output = Result<(), Error>> + Send + use<'_, T> {
        self.send_frame(encode(self.codec, Status::Ok, item))
    }

    /// Sends the bytes that precede the items of a routed stream.
    #[doc(hidden)]
    pub async fn send_head(&self, head: &[u8]) -> Result<(), Error> {
        self.send_frame(Ok(item::seal([&item::head(Status::Ok), head].concat()))).await
    }

    async fn send_frame(&self, frame: Result<Vec<u8>, Cause>) -> Result<(), Error> {
        let sent = match &mut *self.writer.lock().await {
            Some(writer) => writer.send(frame).await,
            None => Err(Failure::new(ErrorKind::Reset, "the handler has returned")),
        };
        sent.map_err(|failure| failure.at(self.caller.node, self.protocol))
    }
}

impl<T> ItemSender<T> {
    /// The id of the calling node, which it has proven.
    pub fn peer(&self) -> NodeId {
        self.caller.node
    }

    /// The caller, from which the handler's own requests can [inherit](crate::PendingCall::inherit) the metadata.
    pub fn caller(&self) -> Caller {
        self.caller
    }

    /// The metadata of the call.
    pub fn metadata(&self) -> &Metadata {
        &self.metadata
    }

    /// Waits until this node drains, with or without a leave, as [`Stream::draining`] does.
    pub fn draining(&self) -> impl Future<Output = ()> + Send + use<T> {
        self.tasks.clone().draining(self.caller.earlier_hand_overs)
    }
}

impl Writer {
    async fn send(&mut self, frame: Result<Vec<u8>, Cause>) -> Result<(), Failure> {
        self.has_sent = true;
        let frame = self.refused.clone().map_or(frame, Err).map_err(|cause| {
            self.refused = Some(cause.clone());
            Failure::new(ErrorKind::InvalidReply, cause)
        })?;
        self.write(frame).await.map_err(|error| ErrorKind::of_stream(&error).into())
    }

    /// Writes the last frame if there is one, and ends the stream. Returns the status of the call.
    async fn finish(mut self, last: Option<Vec<u8>>) -> Status {
        let refused = self.refused.take().map(|cause| refusal(Status::InvalidReply, &cause));
        let frame = refused.or(last).unwrap_or_default();
        let status = item::status(&frame).unwrap_or(Status::Ok);
        // An error means that the caller has gone.
        if self.write(frame).await.is_ok() {
            self.stream.shutdown().await.unwrap_or_default();
        }
        status
    }

    async fn write(&mut self, frame: Vec<u8>) -> io::Result<()> {
        self.flush().await?;
        self.frame = item::compress(frame, self.compression);
        self.flush().await
    }

    async fn flush(&mut self) -> io::Result<()> {
        while self.written < self.frame.len() {
            // Cancel-safe: the bytes that the stream has taken are counted at once.
            self.written += self.stream.write(&self.frame[self.written..]).await?;
        }
        self.frame = Vec::new();
        self.written = 0;
        Ok(())
    }
}

impl<T> fmt::Debug for ItemSender<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ItemSender")
            .field("peer", &self.caller.node)
            .field("protocol", &self.protocol)
            .finish()
    }
}

/// Reads the request, runs the handler, and reports its end. Returns the status that is counted.
async fn serve<C, Q, R>(
    mut stream: Stream,
    routing: Routing,
    decode: fn(Vec<u8>) -> Result<Q, Cause>,
    handler: impl FnOnce(Q, ItemSender<C::Item>) -> R,
) -> Status
where
    C: StreamCall,
    R: Future<Output = Result<(), CallError<C::Error>>>,
{
    let mut request = Vec::new();
    if (&mut stream).take(MAX_REQUEST as u64 + 1).read_to_end(&mut request).await.is_err() {
        return Status::Ok;
    }
    let caller = stream.caller();
    let metadata = stream.metadata().clone();
    let tasks = stream.tasks.clone();
    let compression = match &stream.driver.link {
        Link::Local(..) => Compression::Off,
        Link::Remote(_) => tasks.compression.get(C::NAME, C::COMPRESSION),
    };
    let writer = Writer {
        stream,
        compression,
        frame: Vec::new(),
        written: 0,
        has_sent: false,
        refused: None,
    };
    let writer = Arc::new(Mutex::new(Some(writer)));
    let items = ItemSender {
        writer: writer.clone(),
        codec: C::CODEC.with_max_depth(C::MAX_CODEC_DEPTH),
        caller,
        protocol: C::NAME,
        metadata,
        tasks,
        item: PhantomData,
    };
    let mut unavailable = None;
    let handling = async {
        if request.len() > MAX_REQUEST {
            let cause = Cause::new(format_args!("the request is longer than {MAX_REQUEST} bytes"));
            return Some(refusal(Status::InvalidRequest, &cause));
        }
        let request = match decode(request) {
            Ok(request) => request,
            Err(cause) => return Some(refusal(Status::InvalidRequest, &cause)),
        };
        // Boxed, since this future would have room for it in each place to which it is moved.
        let (mut handling, mut marks) = Marks::start(caller, || Box::pin(handler(request, items)));
        let error = marks.run(handling.as_mut()).await.err()?;
        let repetition = Repetition::Harmful(C::NAME);
        Some(match error {
            CallError::Failed(error) => {
                unavailable = marks.cause_of(&error, C::is_unavailable, repetition);
                encode(C::CODEC.with_max_depth(C::MAX_CODEC_DEPTH), Status::Failed, &error)
                    .unwrap_or_else(|cause| refusal(Status::InvalidReply, &cause))
            }
            CallError::Other(error)
                if routing == Routing::ByKey && error.kind() == ErrorKind::Moved =>
            {
                item::seal(item::head(Status::Moved))
            }
            CallError::Other(error) => {
                unavailable = marks
                    .cause(repetition, |mark| Some(mark.debug.contains(&format!("{error:?}"))));
                let cause = Cause::new(format_args!("the handler has given up: {error}"));
                refusal(Status::Aborted, &cause)
            }
        })
    };
    let last = catch_panic(C::NAME, handling).await;
    let last = last.unwrap_or_else(|| Some(item::seal(item::head(Status::Panicked))));
    let Some(writer) = writer.lock().await.take() else { return Status::Ok };
    let unavailable = unavailable.filter(|_| !writer.has_sent);
    let unavailable = unavailable.map(|cause| refusal(Status::Unavailable, &cause));
    writer.finish(unavailable.or(last)).await
}

fn decode_request<C: StreamCall>(bytes: Vec<u8>) -> Result<C, Cause> {
    C::CODEC
        .with_max_depth(C::MAX_CODEC_DEPTH)
        .decode(&bytes)
        .map_err(Cause::of_undecodable_request)
}

fn encode<T>(codec: LimitedCodec, status: Status, value: &T) -> Result<Vec<u8>, Cause>
where
    T: Serialize + DeserializeOwned,
{
    let frame = codec.encode(value, item::head(status)).map_err(Cause::of_unencodable_reply)?;
    if frame.len() - item::HEAD > MAX_ITEM {
        return Err(Cause::new(format_args!("an item is longer than {MAX_ITEM} bytes; split it")));
    }
    Ok(item::seal(frame))
}

fn refusal(status: Status, cause: &Cause) -> Vec<u8> {
    item::seal([&item::head(status), cause.as_bytes()].concat())
}

/// How long a routed stream may wait for its key. Its opener usually gives up sooner, which drops the handler.
const HEAD_TIMEOUT: Duration = Duration::from_secs(60);
