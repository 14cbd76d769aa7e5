//! The handle with which a node serves and calls protocols.

pub(crate) mod internals;

use std::{collections::BTreeMap, fmt, sync::Arc};

use rumormill_endpoint::Endpoint;
use rumormill_transport_api::NodeId;
use tokio::time::{Instant, timeout_at};

use self::internals::ProtocolsInternals;
use crate::{
    call::{EncodedCall, PendingCall},
    dispatcher::{Dispatcher, JoinObstacle},
    error::ServeError,
    interceptor::Interceptor,
    metadata::{Propagation, Propagator},
    open::PendingOpen,
    protocol::Protocol,
    query::Query,
    service_client::Destination,
    stats::Stats,
    tasks::UnfinishedWork,
    time_limit::TimeLimit,
};

/// Serves the protocols of a node, and calls those of all nodes, including its own.
///
/// It is cheap to clone and does not keep its node running, so it suits the state of a handler that
/// makes calls itself.
#[derive(Clone)]
pub struct Protocols(pub(crate) Arc<Dispatcher>);

impl Protocols {
    /// Starts to receive the requests that arrive at `endpoint`, in place of any earlier `Protocols`.
    ///
    /// The `propagator` fills and reads the metadata of all requests, and the `interceptor` runs around all handlers.
    pub fn start(
        endpoint: &Arc<Endpoint>,
        propagator: Option<Arc<dyn Propagator>>,
        interceptor: Option<Arc<dyn Interceptor>>,
    ) -> Self {
        let dispatcher = Dispatcher::new(endpoint, Propagation(propagator), interceptor);
        endpoint.internals().set_named_receiver(Arc::<Dispatcher>::downgrade(&dispatcher));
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
        let call = EncodedCall::of_bytes(self.0.clone(), name, request.as_ref());
        PendingCall { to: Destination::Node(to), call }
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
        let metadata = Ok(self.0.propagation.inject(name));
        PendingOpen {
            protocols: self.clone(),
            to: Destination::Node(to),
            name: name.into(),
            metadata,
            limit: TimeLimit::default(),
            delays_leave: true,
        }
    }

    /// The counters at this moment.
    pub fn stats(&self) -> Stats {
        self.0.stats()
    }

    /// Drops all handlers and ends all streams. Further calls fail with [`Closed`](crate::ErrorKind::Closed).
    pub fn close(&self) {
        self.0.close();
    }
}

impl ProtocolsInternals<'_> {
    /// Sets why the cluster does not admit this node, or that it does again. Meanwhile queries and calls to
    /// services and owners fail with that reason, since this node alone would answer for the whole cluster.
    pub fn set_exclusion(&self, reason: Option<Box<str>>) {
        *self.0.exclusion.write() = reason;
    }

    /// Sets the function that says why this node has not found its cluster. Only the first call has an effect.
    pub fn explain_joining(&self, obstacle: JoinObstacle) {
        self.0.join_obstacle.get_or_init(|| obstacle);
    }

    /// Returns the text for an error of what waits for the cluster, while this node has not found that.
    pub fn why_not_joined(&self) -> Option<String> {
        let obstacle = self.0.join_obstacle.get()?()?;
        Some(format!("this node has not joined its cluster: {obstacle}"))
    }
}

/// The steps of a node's leave. They concern the program's protocols; those of rumormill are served to the end.
impl ProtocolsInternals<'_> {
    /// Whether any protocol is served, or any call or stream is unfinished.
    pub fn is_in_use(&self) -> bool {
        self.0.is_serving() || self.unfinished_calls() > 0 || self.unfinished_streams() > 0
    }

    /// Sets whether callers choose other members by now, so that `draining()` of handlers returns.
    pub fn set_handed_over(&self, has_handed_over: bool) {
        self.0.tasks.set_handed_over(has_handed_over);
    }

    /// Waits as `draining()` of a handler does that began with the node. Cancel-safe.
    pub async fn draining(&self) {
        self.0.tasks.clone().draining(0).await;
    }

    /// Refuses the calls and streams of other nodes with `Busy` from now on, and waits for those that have
    /// begun. Queued calls are refused if they would not end by `until`. Returns whether all have ended by
    /// then. Cancel-safe.
    pub async fn drain(&self, until: Instant) -> bool {
        let tasks = &self.0.tasks;
        tasks.begin_drain(until);
        let drained = async {
            loop {
                let idle = tasks.idle.notified();
                if self.unfinished_calls() == 0 && tasks.awaited_streams() == 0 {
                    break;
                }
                idle.await;
            }
            // A handler may have opened a stream during the drain, and relies on its flush.
            self.finish_dropped_streams().await;
        };
        let has_ended = timeout_at(until, tasks.until_closed(drained)).await.is_ok();
        self.0.services().iter().for_each(|service| service.refuse_queued());
        has_ended
    }

    /// Waits until the streams that the program has dropped so far have sent their flushed bytes. Cancel-safe.
    pub async fn finish_dropped_streams(&self) {
        for stream in self.0.streams.lingering() {
            stream.ended().await;
        }
    }

    /// Fails the calls that this node has under way, and tells their handlers. A client does that before it
    /// closes, since no member reports its end.
    pub fn cancel_calls(&self) {
        self.0.cancel_calls();
    }

    /// The protocols that have unfinished calls or streams, or whose queued calls the drain has refused.
    pub fn unfinished_work(&self) -> BTreeMap<Box<str>, UnfinishedWork> {
        let mut work = self.0.tasks.work();
        for service in self.0.services() {
            let calls = service.unfinished();
            if calls > 0 {
                work.entry(service.name.clone()).or_default().calls += calls;
            }
        }
        work
    }

    /// The calls that this node has accepted, and whose reply it has not queued yet.
    pub fn unfinished_calls(&self) -> usize {
        self.0.services().iter().map(|service| service.unfinished()).sum()
    }

    /// The streams that are open or whose handler runs, whichever node has opened them, without the items that this
    /// node reads.
    pub fn unfinished_streams(&self) -> usize {
        self.0.tasks.work().values().map(|work| work.streams).sum()
    }
}

impl fmt::Debug for Protocols {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Protocols({})", self.0.node)
    }
}
