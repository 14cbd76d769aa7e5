//! The protocols that clients of the admin API serve, and the calls that wait for their replies.
//!
//! Each is an ordinary protocol of the node, whose queue and deadlines apply. Its handler passes a call to the
//! stream of the client, and waits for the reply.

use std::{collections::BTreeMap, sync::Arc};

use bytes::Bytes;
use rumormill_protocol::{Caller, Forwarded, Protocol, Protocols, ServeError};
use rumormill_transport_api::sync::Mutex;
use tokio::sync::{mpsc, oneshot};
use tracing::debug;

use crate::json::{IncomingCall, Payload};

/// The protocols of all clients.
#[derive(Clone)]
pub(super) struct Served(Arc<Mutex<Table>>);

/// The calls of one protocol, as its client takes them. Dropping it stops the protocol, and fails its calls.
pub(super) struct Server {
    id: u64,
    name: String,
    served: Served,
    protocols: Protocols,
    calls: mpsc::Receiver<QueuedCall>,
}

struct Table {
    /// For servers and calls. It begins at a random number, so that a late reply to a call from before a restart
    /// of the node answers no other call.
    next_id: u64,
    /// The server that has each name.
    servers: BTreeMap<String, u64>,
    /// The calls that were sent to clients. The concurrency of each protocol bounds them.
    calls: BTreeMap<u64, OpenCall>,
}

struct QueuedCall {
    caller: Caller,
    request: Bytes,
    reply: oneshot::Sender<Forwarded>,
}

struct OpenCall {
    server: u64,
    reply: oneshot::Sender<Forwarded>,
}

impl Served {
    pub(super) fn new() -> Self {
        let next_id = rand::random_range(0..MAX_FIRST_ID);
        let table = Table { next_id, servers: BTreeMap::new(), calls: BTreeMap::new() };
        Self(Arc::new(Mutex::new(table)))
    }

    /// Serves a protocol, to which `configure` adds its limits.
    pub(super) fn serve(
        &self,
        protocols: &Protocols,
        name: String,
        configure: impl FnOnce(Protocol) -> Protocol,
    ) -> Result<Server, ServeError> {
        let (sender, calls) = mpsc::channel(1);
        let handler = move |caller, request| forward(sender.clone(), caller, request);
        let mut table = self.0.lock();
        protocols.serve(configure(Protocol::forwarded(&name, handler)))?;
        let id = table.take_id();
        table.servers.insert(name.clone(), id);
        debug!(protocol = name, "a client of the admin API serves a protocol");
        Ok(Server { id, name, served: self.clone(), protocols: protocols.clone(), calls })
    }

    /// Refuses further calls of a client's protocol. Its stream ends once the others have their replies. Returns
    /// whether a client has served it.
    pub(super) fn stop(&self, protocols: &Protocols, name: &str) -> bool {
        let mut table = self.0.lock();
        table.servers.remove(name).is_some() && protocols.stop_serving(name)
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
}

impl Server {
    /// Waits for the next call. Returns `None` once the protocol is stopped and has no calls left. Cancel-safe.
    pub(super) async fn next(&mut self) -> Option<IncomingCall> {
        loop {
            let QueuedCall { caller, request, reply } = self.calls.recv().await?;
            if reply.is_closed() {
                debug!(protocol = self.name, "a call has ended before its client could take it");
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
                payload: Payload::new(&request),
            });
        }
    }

    /// Whether a client has [stopped](Served::stop) the protocol.
    pub(super) fn is_stopped(&self) -> bool {
        self.served.0.lock().servers.get(&self.name) != Some(&self.id)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        let mut table = self.served.0.lock();
        // After a stop, the name may be that of another client, or of the program that embeds the node.
        if table.servers.get(&self.name) == Some(&self.id) {
            table.servers.remove(&self.name);
            if !self.calls.is_closed() {
                self.protocols.stop_serving(&self.name);
            }
        }
        table.calls.retain(|_, call| call.server != self.id);
        drop(table);
        debug!(protocol = self.name, "a client of the admin API serves its protocol no longer");
        self.calls.close();
        while let Ok(call) = self.calls.try_recv() {
            drop(call.reply.send(not_taken()));
        }
    }
}

impl Table {
    fn take_id(&mut self) -> u64 {
        self.next_id += 1;
        self.next_id
    }
}

async fn forward(calls: mpsc::Sender<QueuedCall>, caller: Caller, request: Bytes) -> Forwarded {
    let (reply, replied) = oneshot::channel();
    if calls.send(QueuedCall { caller, request, reply }).await.is_err() {
        return not_taken();
    }
    replied.await.unwrap_or(Forwarded::Gone)
}

/// The outcome of a call that its client has never seen, so that another member can take it.
fn not_taken() -> Forwarded {
    Forwarded::Unavailable("the service has disconnected from its node".into())
}

/// Ids stay below 2^53, up to which JavaScript's numbers are exact.
const MAX_FIRST_ID: u64 = 1 << 52;
