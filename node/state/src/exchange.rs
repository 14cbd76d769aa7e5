//! A request and its reply, of any length and over any route.
//!
//! They travel as a call if both are short. Otherwise the request is sent, or repeated, over a stream, so
//! handlers have to be idempotent. A call waits for as long as the endpoint reaches the member, and a stream
//! for as long as it makes progress. So no caller has to guess whether a link is slow.

use std::{
    io,
    sync::{Arc, Weak},
    time::Duration,
};

use bytes::Bytes;
use rumormill_endpoint::Endpoint;
use rumormill_primitives::sync::Mutex;
use rumormill_protocol::{ErrorKind, Protocol, Protocols, ServeError, Stream};
use rumormill_transport_api::NodeId;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWriteExt},
    time::{Instant, sleep_until, timeout, timeout_at},
};
use tracing::debug;

/// The two protocols of an exchange.
#[derive(Clone, Debug)]
pub(crate) struct Exchange {
    pub(crate) calls: Arc<str>,
    pub(crate) streams: Arc<str>,
    /// The longest request or reply. A longer one fails the exchange.
    max_len: usize,
    /// The streams that are served at a time. Further ones are refused.
    max_streams: usize,
    /// When each stream began whose request is being read, the oldest first.
    arriving: Arc<Mutex<Vec<Instant>>>,
}

/// The member that gets a request.
#[derive(Clone, Copy)]
pub(crate) struct Callee<'a> {
    pub(crate) node: NodeId,
    pub(crate) protocols: &'a Protocols,
    pub(crate) endpoint: &'a Weak<Endpoint>,
    /// How long a request waits even if the endpoint does not reach the member.
    pub(crate) timeout: Duration,
    /// Whether it is known to reply. A member that runs gossip alone acks requests and drops them, so a
    /// request to any other gets only the timeout.
    pub(crate) is_serving: bool,
}

/// Lists a stream as arriving until it is dropped.
struct Arrival<'a> {
    arriving: &'a Mutex<Vec<Instant>>,
    since: Instant,
}

impl Exchange {
    pub(crate) fn new(calls: &str, streams: &str, max_len: usize) -> Self {
        Self {
            calls: calls.into(),
            streams: streams.into(),
            max_len,
            max_streams: MAX_STREAMS,
            arriving: Arc::default(),
        }
    }

    pub(crate) fn with_max_streams(self, max_streams: usize) -> Self {
        Self { max_streams, ..self }
    }

    /// Serves requests. A handler that returns `None` fails the exchange.
    pub(crate) fn serve(
        &self,
        protocols: &Protocols,
        handler: impl Fn(NodeId, Bytes) -> Option<Bytes> + Clone + Send + Sync + 'static,
    ) -> Result<(), ServeError> {
        let of_calls = handler.clone();
        let max_len = self.max_len;
        let on_call = move |from, request: Bytes| {
            (request.len() <= max_len).then(|| of_calls(from, request))?
        };
        // Callers fetch a longer reply over a stream, where it has no time to exceed.
        let calls = Protocol::short_calls(&self.calls, MAX_SHORT, on_call);
        protocols.serve(calls.reserved())?;
        let on_stream = move |exchange: Self, mut stream: Stream| {
            let handler = handler.clone();
            async move {
                if let Err(error) = exchange.reply(&mut stream, handler).await {
                    debug!(from = %stream.peer(), protocol = stream.protocol(), %error, "an exchange has failed");
                }
            }
        };
        let streams = Protocol::streams(&self.streams, self.clone(), on_stream);
        protocols.serve(streams.concurrency(self.max_streams).reserved())
    }

    /// Returns how many requests are arriving on streams, and the age of the oldest.
    pub(crate) fn arriving(&self) -> (usize, Duration) {
        let arriving = self.arriving.lock();
        (arriving.len(), arriving.first().map(Instant::elapsed).unwrap_or_default())
    }

    /// Sends a request, and returns its reply.
    pub(crate) async fn request(&self, to: Callee<'_>, request: &[u8]) -> Result<Bytes, ErrorKind> {
        if request.len() <= MAX_SHORT {
            let call = to.protocols.call_bytes(to.node, &self.calls, request);
            let reply = to.while_reached(call.timeout(to.max_wait(request.len()))).await?;
            match reply.map_err(|error| error.kind().unwrap_or(ErrorKind::InvalidRequest)) {
                Err(ErrorKind::TooLarge | ErrorKind::InvalidReply) => (),
                Ok(reply) if reply.len() > self.max_len => return Err(ErrorKind::InvalidReply),
                reply => return reply,
            }
        }
        self.transfer(to, request).await
    }

    /// Sends a request over a stream at once, which saves a round trip if its reply is long. The error is
    /// [`ErrorKind::Reset`] only if the other node has dropped the stream.
    pub(crate) async fn transfer(
        &self,
        to: Callee<'_>,
        request: &[u8],
    ) -> Result<Bytes, ErrorKind> {
        let open = to.protocols.open(to.node, &self.streams).timeout(to.max_wait(0));
        let opening = async {
            if request.len() <= MAX_SHORT {
                return open.with_request(request).await;
            }
            // A long push goes to several members at once. On a slow link, their replies to the open spread that
            // burst, behind which acks would be overdue.
            Ok((open.await?, request))
        };
        let (mut stream, rest) = to.while_reached(opening).await?.map_err(|error| error.kind())?;
        let exchanging = async {
            write(&mut stream, rest, allowance(request.len())).await?;
            read(&mut stream, self.max_len).await
        };
        exchanging.await.map_err(|error| match error.kind() {
            io::ErrorKind::ConnectionReset => ErrorKind::Reset,
            io::ErrorKind::InvalidData => ErrorKind::InvalidReply,
            io::ErrorKind::TimedOut => ErrorKind::Timeout,
            _ => ErrorKind::PeerGone,
        })
    }

    async fn reply(
        &self,
        stream: &mut Stream,
        handler: impl Fn(NodeId, Bytes) -> Option<Bytes>,
    ) -> io::Result<()> {
        let arrival = Arrival::new(&self.arriving);
        let request = read(&mut *stream, self.max_len).await?;
        // Until a change is merged, repair must not take it for lost.
        let reply = handler(stream.peer(), request).ok_or(io::ErrorKind::InvalidData)?;
        drop(arrival);
        write(stream, &reply, allowance(reply.len())).await
    }
}

impl Callee<'_> {
    fn max_wait(&self, len: usize) -> Duration {
        if self.is_serving { allowance(len).max(self.timeout) } else { self.timeout }
    }

    /// Waits for a reply, unless the endpoint has no route to the member that works.
    async fn while_reached<R: IntoFuture>(&self, reply: R) -> Result<R::Output, ErrorKind> {
        let unreached = async {
            sleep_until(Instant::now() + self.timeout).await;
            while self.is_reached() {
                sleep_until(Instant::now() + self.timeout / 4).await;
            }
        };
        tokio::select! {
            biased;
            reply = reply => Ok(reply),
            () = unreached => Err(ErrorKind::Timeout),
        }
    }

    fn is_reached(&self) -> bool {
        let status = self.endpoint.upgrade().and_then(|endpoint| endpoint.peer_status(self.node));
        status.is_some_and(|status| status.route.is_some() && !status.is_stalled)
    }
}

impl<'a> Arrival<'a> {
    fn new(arriving: &'a Mutex<Vec<Instant>>) -> Self {
        let since = Instant::now();
        arriving.lock().push(since);
        Self { arriving, since }
    }
}

impl Drop for Arrival<'_> {
    fn drop(&mut self) {
        let mut arriving = self.arriving.lock();
        if let Some(index) = arriving.iter().position(|since| *since == self.since) {
            arriving.remove(index);
        }
    }
}

/// Reads up to the end, for as long as bytes keep arriving.
async fn read(stream: impl AsyncRead + Unpin, max_len: usize) -> io::Result<Bytes> {
    let start = Instant::now();
    let mut stream = stream.take(max_len as u64 + 1);
    let mut bytes = Vec::new();
    loop {
        let deadline = (start + allowance(bytes.len())).min(Instant::now() + IDLE_TIMEOUT);
        if timeout_at(deadline, stream.read_buf(&mut bytes)).await?? == 0 {
            break;
        }
    }
    if bytes.len() > max_len { Err(io::ErrorKind::InvalidData.into()) } else { Ok(bytes.into()) }
}

/// Writes and ends a direction. Buffers hide the progress from a writer, but the stream fails sooner if
/// the reader sees none, or is silent.
async fn write(stream: &mut Stream, bytes: &[u8], limit: Duration) -> io::Result<()> {
    let writing = async {
        stream.write_all(bytes).await?;
        stream.shutdown().await
    };
    timeout(limit, writing).await?
}

/// Returns how long the transfer of so many bytes may take.
fn allowance(len: usize) -> Duration {
    IDLE_TIMEOUT + Duration::from_secs((len / MIN_BYTES_PER_SECOND) as u64)
}

/// The longest request or reply of a call. It travels as one frame, which shows no progress.
pub(crate) const MAX_SHORT: usize = 16 << 10;
/// The streams that a node serves at a time by default. The senders of further ones try again later.
const MAX_STREAMS: usize = 32;
/// A transfer fails if nothing arrives for this long.
const IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// It also fails below this average, so that a trickle does not keep a stream for ever.
const MIN_BYTES_PER_SECOND: usize = 512;

#[cfg(test)]
mod tests {
    use tokio::io::duplex;

    use super::*;

    /// Reads 100 pieces of `len` bytes, each of which is followed by a pause.
    async fn read_pieces(len: usize, pause: Duration) -> Result<usize, io::ErrorKind> {
        let (mut writer, reader) = duplex(len);
        tokio::spawn(async move {
            for _ in 0..100 {
                writer.write_all(&vec![0; len]).await?;
                sleep_until(Instant::now() + pause).await;
            }
            io::Result::Ok(())
        });
        read(reader, 2 << 20).await.map(|bytes| bytes.len()).map_err(|error| error.kind())
    }

    #[tokio::test(start_paused = true)]
    async fn a_transfer_goes_on_unless_it_stalls_trickles_or_is_too_long() {
        let pause = IDLE_TIMEOUT / 2;
        assert_eq!(read_pieces(20_000, pause).await, Ok(2_000_000));
        assert_eq!(read_pieces(20_000, pause * 3).await, Err(io::ErrorKind::TimedOut));
        assert_eq!(read_pieces(1, pause).await, Err(io::ErrorKind::TimedOut));
        assert_eq!(read_pieces(30_000, pause).await, Err(io::ErrorKind::InvalidData));
    }
}
