//! The bounds on requests that may last long.
//!
//! Each kind has its own, and such a request gives up its place among the conns of its listener. So slow calls and
//! many subscribers keep out neither each other nor the operator.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

use hyper::StatusCode;
use rumormill_transport_api::sync::Mutex;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::timeout,
};

use crate::admin::{
    conns::{ConnPermit, Ingress},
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
    conns: Arc<Semaphore>,
    running: Arc<Semaphore>,
    refusal: String,
    /// A permit for each byte of their long bodies.
    bytes: Arc<Semaphore>,
    /// Further bytes for each protocol that running requests name.
    protocol_bytes: Mutex<BTreeMap<String, Weak<Semaphore>>>,
}

/// The room of a long body, which its request holds for as long as the node has those bytes.
#[derive(Default)]
pub(super) struct BodyPermit(Option<OwnedSemaphorePermit>);

impl Default for Limits {
    fn default() -> Self {
        // That bound follows the descriptors of the process, of which peers need some.
        let waiting = MAX_WAITING.min(Ingress::Tcp.max_conns());
        Self {
            events: Limit::new(MAX_STREAMS, 0, "streams are open; end one of them"),
            subscriptions: Limit::new(MAX_STREAMS, 0, "subscriptions are open; end one of them"),
            calls: Limit::new(MAX_CALLS, waiting, "calls are open; try again"),
            sends: Limit::new(MAX_SENDS, waiting, "messages are being sent; try again"),
            actions: Limit::new(MAX_ACTIONS, waiting, "others are being served; try again"),
        }
    }
}

impl Limit {
    fn new(max_running: usize, max_waiting: usize, refusal: &str) -> Self {
        Self {
            conns: Arc::new(Semaphore::new(max_running + max_waiting)),
            running: Arc::new(Semaphore::new(max_running)),
            refusal: format!("{max_running} {refusal}"),
            bytes: Arc::new(Semaphore::new(MAX_SHARED_BYTES)),
            protocol_bytes: Mutex::default(),
        }
    }

    /// Counts a conn against this limit until it is closed, and waits until its request may run.
    pub(super) async fn acquire(
        &self,
        conn: &ConnPermit,
    ) -> Result<OwnedSemaphorePermit, HttpError> {
        let refusal = || {
            HttpError::retry_later(StatusCode::SERVICE_UNAVAILABLE, &self.refusal, PERMIT_TIMEOUT)
        };
        conn.replace(self.conns.clone().try_acquire_owned().map_err(|_| refusal())?);
        let permit = timeout(PERMIT_TIMEOUT, self.running.clone().acquire_owned()).await;
        permit.ok().and_then(Result::ok).ok_or_else(refusal)
    }

    /// Waits until there is room for a body. One that is longer than a room takes all of it.
    pub(super) async fn reserve(
        &self,
        protocol: &str,
        len: usize,
        wait: Duration,
    ) -> Result<BodyPermit, HttpError> {
        let room = async {
            tokio::select! {
                biased;
                permit = self.bytes_of(protocol).acquire_many_owned(len.min(MAX_PROTOCOL_BYTES) as u32) => permit,
                permit = self.bytes.clone().acquire_many_owned(len.min(MAX_SHARED_BYTES) as u32) => permit,
            }
        };
        let Ok(Ok(permit)) = timeout(wait, room).await else {
            let text = format!(
                "the bodies of other requests take the {} MiB that the node has for them; nothing was sent, so try again",
                (MAX_SHARED_BYTES + MAX_PROTOCOL_BYTES) >> 20
            );
            return Err(HttpError::retry_later(
                StatusCode::SERVICE_UNAVAILABLE,
                text,
                PERMIT_TIMEOUT,
            ));
        };
        Ok(BodyPermit(Some(permit)))
    }

    fn bytes_of(&self, protocol: &str) -> Arc<Semaphore> {
        let mut all = self.protocol_bytes.lock();
        all.get(protocol).and_then(Weak::upgrade).unwrap_or_else(|| {
            let bytes = Arc::new(Semaphore::new(MAX_PROTOCOL_BYTES));
            all.retain(|_, bytes| bytes.strong_count() > 0);
            all.insert(protocol.into(), Arc::downgrade(&bytes));
            bytes
        })
    }
}

impl BodyPermit {
    /// Gives back what a body of unknown length has not needed.
    pub(super) fn shrink_to(&mut self, len: usize) {
        self.0 = self.0.take().map(|mut permit| permit.split(len).unwrap_or(permit));
    }
}

/// Streams of each kind at a time. A further one is refused.
pub(super) const MAX_STREAMS: usize = 256;
/// Requests of each kind that run at a time. A further one waits.
pub(super) const MAX_CALLS: usize = 256;
const MAX_SENDS: usize = 64;
const MAX_ACTIONS: usize = 16;
/// The bytes of the long bodies of each kind. A further one waits in its socket. A call keeps up to three copies for its
/// retries, and the chart gives a node 512 MiB.
const MAX_SHARED_BYTES: usize = 64 << 20;
/// The further bytes of each protocol. Without them, a worker that passes its request on to another protocol would wait
/// for the room of the calls that wait for it.
const MAX_PROTOCOL_BYTES: usize = 32 << 20;
/// A body up to this length never waits behind long ones. The number of requests bounds their memory.
pub(super) const MAX_SHORT_BODY: usize = 64 << 10;
/// Requests of each kind that wait. A further one is refused at once.
const MAX_WAITING: usize = 768;
/// How long a request waits, before it is refused.
pub(super) const PERMIT_TIMEOUT: Duration = Duration::from_secs(2);
