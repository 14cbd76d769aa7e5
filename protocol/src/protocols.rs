//! The handle with which a node serves and calls protocols.

use std::{fmt, pin::Pin, sync::Arc, time::Duration};

use rumormill_endpoint::Endpoint;
use rumormill_transport_api::NodeId;
use tokio::time::Instant;

use crate::{
    call::{DEFAULT_TIMEOUT, EncodedCall, PendingCall, deadline, exchange},
    dispatcher::Dispatcher,
    error::{Error, ErrorKind, ServeError},
    protocol::Protocol,
    query::Query,
    stats::Stats,
    stream::Stream,
    wire::{Request, RequestKind, Status},
};

/// Serves the protocols of a node, and calls those of all nodes, including its own.
///
/// It is cheap to clone and does not keep its node running, so it suits the state of a handler that
/// makes calls itself.
#[derive(Clone)]
pub struct Protocols(pub(crate) Arc<Dispatcher>);

/// A stream that is opened when this is awaited. Dropping the future resets it.
#[derive(Debug)]
#[must_use = "a stream is opened when this is awaited"]
pub struct PendingOpen {
    protocols: Protocols,
    to: NodeId,
    name: Box<str>,
    timeout: Duration,
}

impl Protocols {
    /// Starts to receive the requests that arrive at `endpoint`, in place of any earlier `Protocols`.
    pub fn start(endpoint: &Arc<Endpoint>) -> Self {
        let dispatcher = Dispatcher::new(endpoint);
        endpoint.set_named_receiver(Arc::<Dispatcher>::downgrade(&dispatcher));
        Self(dispatcher)
    }

    /// Serves a protocol from now on.
    ///
    /// # Errors
    /// [`ServeError`]; nothing has changed.
    pub fn serve(&self, protocol: Protocol) -> Result<(), ServeError> {
        protocol.start(&self.0)
    }

    /// Refuses further requests for a protocol. Queued calls are handled, and open streams go on.
    /// Returns whether it was served.
    pub fn stop_serving(&self, name: &str) -> bool {
        self.0.remove(name)
    }

    /// Calls the protocol `name` of a node with bytes.
    pub fn call_bytes(&self, to: NodeId, name: &str, request: impl AsRef<[u8]>) -> PendingCall {
        PendingCall { to, call: EncodedCall::of_bytes(self.0.clone(), name, request.as_ref()) }
    }

    /// Calls the protocol `name` of many nodes with the same bytes.
    pub fn query_bytes(
        &self,
        nodes: impl IntoIterator<Item = NodeId>,
        name: &str,
        request: impl AsRef<[u8]>,
    ) -> Query {
        Query::new(nodes, EncodedCall::of_bytes(self.0.clone(), name, request.as_ref()))
    }

    /// Opens a stream to the protocol `name` of a node.
    pub fn open(&self, to: NodeId, name: &str) -> PendingOpen {
        PendingOpen { protocols: self.clone(), to, name: name.into(), timeout: DEFAULT_TIMEOUT }
    }

    /// The counters at this moment.
    pub fn stats(&self) -> Stats {
        self.0.stats()
    }

    /// Drops all handlers and ends all streams. Further calls fail with [`ErrorKind::Closed`].
    pub fn close(&self) {
        self.0.close();
    }
}

impl PendingOpen {
    /// Sets how long opening may take; 10 s by default. The stream itself has no deadline.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    async fn open(&self) -> Result<Stream, ErrorKind> {
        let dispatcher = &*self.protocols.0;
        let to = self.to;
        let deadline = deadline(self.timeout);
        // Added before the request, since the other side may write before its reply arrives.
        let id = dispatcher.next_id();
        let driver = dispatcher.streams.add(to, id, dispatcher.link(to)?).ok_or(ErrorKind::Busy)?;
        let unopened = RemoveOnDrop(dispatcher, to, id);
        let mut request = Request::head(RequestKind::Open, self.name.as_bytes(), 8);
        request.extend_from_slice(&(id ^ 1).to_be_bytes());
        // The other side knows a repeated request by its id, so one that was lost can be sent again.
        for attempt in 1.. {
            let until = deadline.min(Instant::now() + RETRY_TIMEOUT * attempt);
            match exchange(dispatcher, to, &self.name, request.clone(), until).await {
                Ok((Status::Ok, _)) => break,
                Ok((status, _)) => return Err(ErrorKind::of_status(status)),
                Err(ErrorKind::Lost | ErrorKind::NotSent | ErrorKind::Timeout)
                    if until < deadline => {}
                Err(ErrorKind::NotSent) if attempt > 1 => return Err(ErrorKind::Timeout),
                Err(kind) => return Err(kind),
            }
        }
        std::mem::forget(unopened);
        Ok(Stream::start(dispatcher.streams.clone(), to, id, driver, &self.name, None))
    }
}

impl IntoFuture for PendingOpen {
    type Output = Result<Stream, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let opened = self.open().await.inspect_err(|kind| self.protocols.0.count_error(*kind));
            opened.map_err(|kind| Error::new(kind, self.to, &self.name))
        })
    }
}

impl fmt::Debug for Protocols {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Protocols({})", self.0.node)
    }
}

/// Removes and resets a stream that was not opened.
struct RemoveOnDrop<'a>(&'a Dispatcher, NodeId, u64);

impl Drop for RemoveOnDrop<'_> {
    fn drop(&mut self) {
        self.0.streams.remove(self.1, self.2);
    }
}

/// How long the first request of an open may take before it is repeated. Each later one gets as much more.
const RETRY_TIMEOUT: Duration = Duration::from_millis(500);
