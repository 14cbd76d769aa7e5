//! The bounds on requests that may last long.
//!
//! Each kind has its own, and such a request gives up its place among the conns of its listener. So slow calls and
//! many subscribers keep out neither each other nor the operator. Calls are also counted by their destination.

use std::{sync::Arc, time::Duration};

use hyper::StatusCode;
use tokio::time::timeout;

use super::limiter::{Limiter, Permit};
use crate::admin::{
    conns::{Conn, Ingress},
    response::HttpError,
};

/// The limits of all kinds of requests.
pub(super) struct Limits {
    /// Streams of the node's events, as operators read them.
    pub(super) events: Limit,
    /// Streams of topics, of lists of members and of calls to serve.
    pub(super) subscriptions: Limit,
    /// Calls, queries and requests.
    pub(super) calls: Limit,
    /// Messages, broadcasts and changes of the state.
    pub(super) sends: Limit,
    /// The requests of operators that wait for other nodes or for the disk.
    pub(super) actions: Limit,
}

/// The bound on one kind of requests.
pub(super) struct Limit {
    /// For the conns of those that run or wait.
    conns: Arc<Limiter>,
    running: Arc<Limiter>,
    refusal: String,
    /// For the bytes that have arrived of long bodies without room. No request waits for these.
    pub(super) read_ahead: Arc<Limiter>,
    bytes: Arc<Limiter>,
}

/// What a request holds while it runs.
pub(super) struct RequestPermit {
    _running: Permit,
    /// The room of its body, if that is long.
    pub(super) room: Permit,
}

impl Default for Limits {
    fn default() -> Self {
        // That bound follows the descriptors of the process, of which peers need some.
        let waiting = MAX_WAITING.min(Ingress::Tcp.max_conns());
        Self {
            events: Limit::new(MAX_STREAMS, 0, "streams are open; end one of them"),
            subscriptions: Limit::new(MAX_STREAMS, 0, "subscriptions are open; end one of them"),
            calls: Limit::new(MAX_CALLS, waiting, "calls, or a full share, are open; try again"),
            sends: Limit::new(MAX_SENDS, waiting, "messages are being sent; try again"),
            actions: Limit::new(MAX_ACTIONS, waiting, "others are being served; try again"),
        }
    }
}

impl Limit {
    fn new(max_running: usize, max_waiting: usize, refusal: &str) -> Self {
        Self {
            conns: Limiter::new(max_running + max_waiting),
            running: Limiter::new(max_running),
            refusal: format!("{max_running} {refusal}"),
            read_ahead: Limiter::new(MAX_READ_AHEAD),
            bytes: Limiter::new(MAX_BYTES),
        }
    }

    /// Counts a conn against this limit until it is closed, and waits until its request may run.
    pub(super) async fn acquire(
        &self,
        conn: &Conn,
        destination: &str,
    ) -> Result<RequestPermit, HttpError> {
        let mut counted = self.conns.permit(destination);
        if !counted.try_resize(1) {
            return Err(refusal(&self.refusal));
        }
        conn.replace_permit(counted);
        let mut running = self.running.permit(destination);
        timeout(PERMIT_TIMEOUT, running.grow_to(1)).await.map_err(|_| refusal(&self.refusal))?;
        Ok(RequestPermit { _running: running, room: self.bytes.permit(destination) })
    }
}

impl RequestPermit {
    /// Waits until there is room for a body.
    pub(super) async fn reserve(&mut self, len: usize, wait: Duration) -> Result<(), HttpError> {
        let text = "the bodies of other requests take the room for this one; nothing was sent, so try again";
        timeout(wait, self.room.grow_to(len.min(MAX_COUNTED_BODY))).await.map_err(|_| refusal(text))
    }
}

fn refusal(text: &str) -> HttpError {
    HttpError::retry_later(StatusCode::SERVICE_UNAVAILABLE, text, PERMIT_TIMEOUT)
}

/// Streams of each kind at a time. A further one is refused.
pub(super) const MAX_STREAMS: usize = 256;
/// Requests of each kind and destination that run at a time. A further one waits.
pub(super) const MAX_CALLS: usize = 256;
const MAX_SENDS: usize = 64;
const MAX_ACTIONS: usize = 16;
/// The bytes of the long bodies of each kind and destination. A further one waits. A call keeps up to three copies for its
/// retries, and the chart gives a node 512 MiB.
const MAX_BYTES: usize = 64 << 20;
/// A longer body counts as this, so that it fits whatever `endpoint.max_message` is.
pub(super) const MAX_COUNTED_BODY: usize = MAX_BYTES / 2;
/// The bytes of each kind and destination that are read before their bodies have room. The rest waits in its socket.
const MAX_READ_AHEAD: usize = 32 << 20;
/// A body up to this length never waits behind long ones. The number of requests bounds their memory.
pub(super) const MAX_SHORT_BODY: usize = 64 << 10;
/// Requests of each kind and destination that wait. A further one is refused at once.
const MAX_WAITING: usize = 768;
/// How long a request waits, before it is refused.
pub(super) const PERMIT_TIMEOUT: Duration = Duration::from_secs(2);
