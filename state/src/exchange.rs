//! A request and its reply, of any length and over any route.
//!
//! They travel as a call. If either is too long for that, as it is over a route that has only datagrams,
//! the request is repeated over a stream. So handlers have to be idempotent.

use std::{io, sync::Arc, time::Duration};

use bytes::Bytes;
use rumormill_protocol::{Caller, ErrorKind, Protocol, Protocols, ServeError, Stream};
use rumormill_transport_api::NodeId;
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::timeout,
};
use tracing::debug;

/// The two protocols of an exchange.
#[derive(Clone, Debug)]
pub(crate) struct Exchange {
    pub(crate) calls: Arc<str>,
    pub(crate) streams: Arc<str>,
    /// The longest request or reply. A longer one fails the exchange.
    pub(crate) max_len: usize,
}

impl Exchange {
    /// Serves requests. A handler that returns `None` fails the exchange.
    pub(crate) fn serve(
        &self,
        protocols: &Protocols,
        handler: impl Fn(NodeId, Bytes) -> Option<Bytes> + Clone + Send + Sync + 'static,
    ) -> Result<(), ServeError> {
        let of_calls = handler.clone();
        let max_len = self.max_len;
        let on_call = move |(), caller: Caller, request: Bytes| {
            let reply = (request.len() <= max_len).then(|| of_calls(caller.node(), request));
            std::future::ready(reply.flatten().ok_or_else(Bytes::new))
        };
        protocols.serve(Protocol::bytes(&self.calls, (), on_call).reserved())?;
        let on_stream = move |(), mut stream: Stream| {
            let handler = handler.clone();
            async move {
                let served = timeout(STREAM_TIMEOUT, reply(&mut stream, max_len, handler)).await;
                if !matches!(served, Ok(Ok(()))) {
                    debug!(from = %stream.peer(), protocol = stream.protocol(), ?served, "an exchange has failed");
                }
            }
        };
        let streams = Protocol::streams(&self.streams, (), on_stream);
        protocols.serve(streams.concurrency(MAX_STREAMS).reserved())
    }

    /// Sends a request, and returns its reply. `limit` is how long the call may take.
    pub(crate) async fn request(
        &self,
        protocols: &Protocols,
        to: NodeId,
        request: &[u8],
        limit: Duration,
    ) -> Result<Bytes, ErrorKind> {
        let reply = protocols.call_bytes(to, &self.calls, request).timeout(limit).await;
        match reply.map_err(|error| error.kind().unwrap_or(ErrorKind::InvalidRequest)) {
            Err(ErrorKind::TooLarge | ErrorKind::InvalidReply) => (),
            Ok(reply) if reply.len() > self.max_len => return Err(ErrorKind::InvalidReply),
            reply => return reply,
        }
        let stream = protocols.open(to, &self.streams).timeout(limit).await;
        let mut stream = stream.map_err(|error| error.kind())?;
        let exchanging = async {
            write(&mut stream, request).await?;
            read(&mut stream, self.max_len).await
        };
        let reply = timeout(STREAM_TIMEOUT, exchanging).await.map_err(|_| ErrorKind::Timeout)?;
        reply.map_err(|_| ErrorKind::Reset)
    }
}

async fn reply(
    stream: &mut Stream,
    max_len: usize,
    handler: impl Fn(NodeId, Bytes) -> Option<Bytes>,
) -> io::Result<()> {
    let request = read(stream, max_len).await?;
    let reply = handler(stream.peer(), request).ok_or(io::ErrorKind::InvalidData)?;
    write(stream, &reply).await
}

async fn read(stream: &mut Stream, max_len: usize) -> io::Result<Bytes> {
    let mut bytes = Vec::new();
    stream.take(max_len as u64 + 1).read_to_end(&mut bytes).await?;
    if bytes.len() > max_len { Err(io::ErrorKind::InvalidData.into()) } else { Ok(bytes.into()) }
}

async fn write(stream: &mut Stream, bytes: &[u8]) -> io::Result<()> {
    stream.write_all(bytes).await?;
    stream.shutdown().await
}

/// The streams that a node serves at a time. Further ones are refused, and their senders try again later.
const MAX_STREAMS: usize = 32;
const STREAM_TIMEOUT: Duration = Duration::from_secs(60);
