//! The protocols that clients of the admin API serve, and the calls that wait for their replies.
//!
//! Each is an ordinary protocol of the node, whose queue and deadlines apply. Its handler passes a call to the
//! stream of one of its [workers](Workers), and waits for the reply.

mod workers;

mod contact;

use std::{
    collections::{BTreeMap, BTreeSet},
    mem::replace,
    sync::{Arc, Weak},
    time::Duration,
};

use rumormill_primitives::{sync::Mutex, task::boxed};
use rumormill_protocol::{Forwarded, ServeError};
use rumormill_transport_api::NodeId;
use tokio::{
    sync::{mpsc, oneshot},
    task::{JoinSet, spawn_blocking},
    time::{Instant, sleep_until},
};
use tracing::{debug, warn};

use self::workers::{QueuedCall, Workers};
use super::limit::MAX_STREAMS;
use crate::{
    admin::tcp_table::{SocketId, unacked_sockets},
    json::{IncomingCall, Payload},
    node::{Node, VACANCY_TIMEOUT, WeakNode},
};

/// The protocols of all clients.
#[derive(Clone)]
pub(super) struct Served(Arc<Mutex<Table>>);

/// What a client asks to serve.
#[derive(Clone, Default)]
pub(super) struct Offer {
    pub(super) protocol: String,
    /// Its name among the workers that share the protocol. Without one, it serves alone.
    pub(super) worker: Option<String>,
    /// The nodes that may call, unless all may.
    pub(super) callers: Option<BTreeSet<NodeId>>,
    pub(super) concurrency: usize,
    pub(super) socket: Option<SocketId>,
}

/// Why an offer was refused. Nothing has changed.
#[derive(Debug, thiserror::Error)]
pub(super) enum OfferError {
    #[error("the other workers of this protocol allow other callers; give all the same `from`")]
    OtherCallers,
    #[error(transparent)]
    Serve(#[from] ServeError),
    #[error(
        "this protocol is served already; to share it, give each client its own `worker`, or each `handle` --shared"
    )]
    Taken,
}

/// The service that has made a report of health. The report ends when that service stops serving.
#[derive(Debug, Default, PartialEq)]
pub(super) enum Reporter {
    /// The clients that serve any protocol.
    #[default]
    AllWorkers,
    /// A service that does not use this API to serve.
    Other,
    WorkersOf(String),
}

/// The calls of one protocol, as a client takes them. Dropping it fails the calls that it has taken.
pub(super) struct Server {
    id: u64,
    protocol: String,
    served: Served,
    node: WeakNode,
    calls: mpsc::Receiver<QueuedCall>,
}

#[derive(Default)]
struct Table {
    /// For servers and calls. It begins at a random number, so that a late reply to a call from before a restart
    /// of the node answers no other call.
    next_id: u64,
    /// The handler of a protocol owns its workers, so their streams end when the node drops that.
    protocols: BTreeMap<String, Weak<Workers>>,
    /// The protocols that have lost their last worker, each with the task that frees its name.
    vacant: BTreeMap<String, JoinSet<()>>,
    /// Runs [`follow_sockets`] from the first worker over TCP on.
    socket_task: JoinSet<()>,
    /// When the table of sockets was last read. It is locked during a read, whose result then serves all that wait.
    last_socket_check: Arc<tokio::sync::Mutex<Option<Instant>>>,
    reporter: Reporter,
    /// Whether a second reporter was logged.
    has_warned: bool,
    /// The calls that were sent to clients. The concurrency of each protocol bounds them.
    calls: BTreeMap<u64, OpenCall>,
}

struct OpenCall {
    server: u64,
    reply: oneshot::Sender<Forwarded>,
}

impl Served {
    pub(super) fn new() -> Self {
        let next_id = rand::random_range(0..MAX_FIRST_ID);
        Self(Arc::new(Mutex::new(Table { next_id, ..Table::default() })))
    }

    /// Finds out whether the workers that keep an offer out are cut off, so that it can replace them.
    pub(super) async fn check_rivals(&self, offer: &Offer) {
        let workers = self.0.lock().workers(&offer.protocol);
        if workers.is_some_and(|workers| workers.has_rival_over_tcp(offer)) {
            self.check_sockets("another worker asks for the place").await;
        }
    }

    pub(super) fn serve(&self, node: &Node, offer: Offer) -> Result<Server, OfferError> {
        let name = &offer.protocol;
        let mut table = self.0.lock();
        let id = table.take_id();
        if offer.socket.is_some() && table.socket_task.is_empty() {
            table.socket_task.spawn(boxed(follow_sockets(Arc::downgrade(&self.0))));
        }
        for old in table.workers(name).and_then(|all| all.replaced_by(&offer)).unwrap_or_default() {
            self.remove(&mut table, node, name, old);
        }
        let others = table.workers(name);
        let workers =
            others.clone().unwrap_or_else(|| Workers::new(node, name, offer.callers.clone()));
        let calls = workers.add(id, &offer)?;
        if others.is_some() {
            workers.update_concurrency();
        } else {
            let protocol = workers.protocol().replacing(table.vacant.contains_key(name));
            node.protocols().serve(protocol)?;
            table.vacant.remove(name);
            table.protocols.insert(name.clone(), Arc::downgrade(&workers));
        }
        debug!(protocol = name, offer.worker, "a client of the admin API serves a protocol");
        Ok(Server {
            id,
            protocol: offer.protocol,
            served: self.clone(),
            node: node.downgrade(),
            calls,
        })
    }

    /// Gives a client no further calls. Its stream ends once the others have their replies. Returns whether there
    /// was such a client.
    pub(super) fn stop(&self, node: &Node, protocol: &str, worker: Option<&str>) -> bool {
        let mut table = self.0.lock();
        let id = table.workers(protocol).and_then(|workers| workers.id_of(worker));
        id.inspect(|id| self.remove(&mut table, node, protocol, *id)).is_some()
    }

    /// Notes that a service is healthy for so long. Zero says that it is unhealthy.
    pub(super) fn report_health(&self, node: &Node, reporter: Reporter, ttl: Duration) {
        let mut table = self.0.lock();
        if reporter != table.reporter
            && node.has_health_reports()
            && !replace(&mut table.has_warned, true)
        {
            warn!(
                "reports of health name different protocols, and each replaces the last one; let one process report for the node"
            );
        }
        // The report may have been under way while its service stopped.
        if matches!(&reporter, Reporter::WorkersOf(name) if table.workers(name).is_none()) {
            node.end_health("no worker serves the protocol that its report of health names");
        } else {
            node.report_health(ttl);
        }
        table.reporter = reporter;
    }

    /// Removes a call, and returns what takes its reply, if its handler still waits.
    pub(super) fn take_call(&self, id: u64) -> Option<oneshot::Sender<Forwarded>> {
        let call = self.0.lock().calls.remove(&id)?;
        (!call.reply.is_closed()).then_some(call.reply)
    }

    #[cfg(test)]
    pub(super) fn open_calls(&self) -> usize {
        self.0.lock().calls.len()
    }

    /// Notes which workers are cut off. Their conns stay open, so they serve again when their network is back.
    async fn check_sockets(&self, reason: &str) {
        let last_check = self.0.lock().last_socket_check.clone();
        let mut last_check = last_check.lock().await;
        // A worker on standby may ask many times a second.
        if last_check.is_some_and(|last| last.elapsed() < SOCKET_CHECK_INTERVAL) {
            return;
        }
        *last_check = Some(Instant::now());
        debug!(reason, "the node reads the table of TCP sockets");
        if let Ok(sockets) = spawn_blocking(unacked_sockets).await {
            self.all_workers().iter().for_each(|workers| workers.set_acks(&sockets));
        }
    }

    fn all_workers(&self) -> Vec<Arc<Workers>> {
        self.0.lock().protocols.values().filter_map(Weak::upgrade).collect()
    }

    /// Removes a worker. The last one still gets the calls that the node has accepted.
    fn remove(&self, table: &mut Table, node: &Node, protocol: &str, id: u64) {
        // After a stop, the name may be that of another client, or of the program that embeds the node.
        let Some(workers) = table.workers(protocol).filter(|workers| workers.has(id)) else {
            return;
        };
        if workers.remove_unless_last(id) {
            return workers.update_concurrency();
        }
        table.protocols.remove(protocol);
        let has_reporter_gone = match &table.reporter {
            Reporter::AllWorkers => table.protocols.is_empty(),
            Reporter::Other => false,
            Reporter::WorkersOf(name) => name == protocol,
        };
        if has_reporter_gone && node.has_health_reports() {
            node.end_health("its service has stopped serving");
        }
        if node.has_service() && table.vacant.len() < MAX_STREAMS {
            // Until a worker is back or the keys have moved, callers have to get
            // the refusal of a member that leaves, since they do not wait after `UnknownProtocol`.
            let vacancy = Workers::new(node, protocol, None).protocol().replacing(true);
            drop(node.protocols().serve(vacancy));
            table.vacant.insert(protocol.into(), self.free_later(node, protocol.into()));
        } else {
            node.protocols().stop_serving(protocol);
        }
    }

    fn free_later(&self, node: &Node, protocol: String) -> JoinSet<()> {
        let table = Arc::downgrade(&self.0);
        let protocols = node.protocols().clone();
        let free = async move {
            sleep_until(Instant::now() + VACANCY_TIMEOUT).await;
            let Some(table) = table.upgrade() else { return };
            let mut table = table.lock();
            if table.vacant.remove(&protocol).is_some() {
                debug!(protocol, "no client has served a protocol again, so its name is free");
                protocols.stop_serving(&protocol);
            }
        };
        let mut task = JoinSet::new();
        task.spawn_on(boxed(free), node.endpoint().internals().runtime());
        task
    }
}

impl Server {
    /// Waits for the next call. Returns `None` once it is stopped and has no calls left. Cancel-safe.
    pub(super) async fn next(&mut self) -> Option<IncomingCall> {
        loop {
            let QueuedCall { caller, request, taken } = self.calls.recv().await?;
            let (reply, replied) = oneshot::channel();
            if taken.send(replied).is_err() {
                debug!(self.protocol, "a call has ended before its client could take it");
                continue;
            }
            let mut table = self.served.0.lock();
            // A client need not reply to calls whose deadline has passed.
            table.calls.retain(|_, call| !call.reply.is_closed());
            let id = table.take_id();
            table.calls.insert(id, OpenCall { server: self.id, reply });
            drop(table);
            return Some(IncomingCall {
                id,
                from: caller.node().to_string(),
                timeout_seconds: caller.time_left().as_secs_f64(),
                metadata: caller
                    .metadata()
                    .iter()
                    .map(|(key, value)| (key.into(), value.into()))
                    .collect(),
                payload: Payload::new(&request),
            });
        }
    }

    /// Whether its stream has ended because a client has [stopped](Served::stop) it, and not with the node.
    pub(super) fn is_stopped(&self) -> bool {
        let table = self.served.0.lock();
        table.protocols.get(&self.protocol).is_none_or(|workers| workers.strong_count() > 0)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        debug!(self.protocol, "a client of the admin API serves its protocol no longer");
        let node = self.node.upgrade();
        let mut table = self.served.0.lock();
        if let Some(node) = &node {
            self.served.remove(&mut table, node, &self.protocol, self.id);
        }
        table.calls.retain(|_, call| call.server != self.id);
    }
}

impl Table {
    fn workers(&self, protocol: &str) -> Option<Arc<Workers>> {
        self.protocols.get(protocol)?.upgrade()
    }

    fn take_id(&mut self) -> u64 {
        self.next_id += 1;
        self.next_id
    }
}

/// Checks the sockets while a worker does not answer.
async fn follow_sockets(table: Weak<Mutex<Table>>) {
    loop {
        let Some(served) = table.upgrade().map(Served) else { return };
        if served.all_workers().iter().any(|workers| workers.needs_socket_check()) {
            served.check_sockets("a worker does not answer").await;
        }
        drop(served);
        sleep_until(Instant::now() + SOCKET_CHECK_INTERVAL).await;
    }
}

const SOCKET_CHECK_INTERVAL: Duration = Duration::from_secs(3);
/// Ids stay below 2^53, up to which JavaScript's numbers are exact.
const MAX_FIRST_ID: u64 = 1 << 52;
