//! The clients that serve one protocol, and the handler that spreads its calls over them.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    mem::DropGuard,
    sync::Arc,
};

use bytes::Bytes;
use rumormill_primitives::sync::Mutex;
use rumormill_protocol::{Caller, Forwarded, Protocol};
use rumormill_transport_api::NodeId;
use tokio::{
    sync::{mpsc, oneshot},
    time::Instant,
};
use tracing::{debug, warn};

use super::{Offer, OfferError, contact::Contact};
use crate::{
    admin::tcp_table::{Acks, SocketId},
    node::{Node, WeakNode},
};

/// The clients that serve one protocol.
pub(super) struct Workers {
    node: WeakNode,
    protocol: String,
    callers: Option<BTreeSet<NodeId>>,
    /// The one that has had the last call is last.
    all: Mutex<VecDeque<Worker>>,
    /// The removed workers that still have calls. `None` after the last worker, when the name of the protocol may
    /// have passed to others. It is locked before `all`.
    stopping: Mutex<Option<Vec<mpsc::WeakSender<QueuedCall>>>>,
}

/// A call that a worker has yet to take.
pub(super) struct QueuedCall {
    pub(super) caller: Caller,
    pub(super) request: Bytes,
    /// Takes the receiver of the reply. If this is dropped instead, the worker has never seen the call.
    pub(super) taken: oneshot::Sender<oneshot::Receiver<Forwarded>>,
}

struct Worker {
    id: u64,
    offer: Offer,
    contact: Contact,
    /// Whether it has not replied since it was last chosen. Deadlines end the calls of a hung worker, so it looks idle.
    is_silent: bool,
    /// Each of its calls holds a clone until it has its reply, which keeps the stream of a stopped worker open.
    calls: mpsc::Sender<QueuedCall>,
}

impl Workers {
    pub(super) fn new(node: &Node, protocol: &str, callers: Option<BTreeSet<NodeId>>) -> Arc<Self> {
        Arc::new(Self {
            node: node.downgrade(),
            protocol: protocol.into(),
            callers,
            all: Mutex::default(),
            stopping: Mutex::new(Some(Vec::new())),
        })
    }

    /// Returns the protocol that passes its calls to these workers.
    pub(super) fn protocol(self: &Arc<Self>) -> Protocol {
        let workers = self.clone();
        let callers = self.callers.clone();
        Protocol::forwarded(&self.protocol, move |caller, request| {
            workers.clone().forward(caller, request)
        })
        .concurrency(self.concurrency())
        .allow(move |node| callers.as_ref().is_none_or(|callers| callers.contains(&node)))
    }

    /// Adds a worker, and returns its calls.
    pub(super) fn add(
        &self,
        id: u64,
        offer: &Offer,
    ) -> Result<mpsc::Receiver<QueuedCall>, OfferError> {
        let mut all = self.all.lock();
        if all.iter().any(|other| other.excludes(offer)) {
            return Err(OfferError::Taken);
        }
        if offer.callers != self.callers {
            return Err(OfferError::OtherCallers);
        }
        let (calls, receiver) = mpsc::channel(1);
        let offer = offer.clone();
        let contact = Contact::new(Instant::now());
        all.push_front(Worker { id, offer, contact, is_silent: false, calls });
        Ok(receiver)
    }

    /// Returns the workers that keep an offer out, if all of them are cut off.
    pub(super) fn replaced_by(&self, offer: &Offer) -> Option<Vec<u64>> {
        let all = self.all.lock();
        let rivals = all.iter().filter(|old| self.is_rival(old, offer));
        rivals.map(|old| old.contact.is_cut_off().then_some(old.id)).collect()
    }

    /// Whether a worker that may be cut off keeps an offer out.
    pub(super) fn has_rival_over_tcp(&self, offer: &Offer) -> bool {
        self.all.lock().iter().any(|old| old.offer.socket.is_some() && self.is_rival(old, offer))
    }

    pub(super) fn needs_socket_check(&self) -> bool {
        let now = Instant::now();
        let all = self.all.lock();
        all.iter().any(|worker| worker.offer.socket.is_some() && worker.contact.needs_check(now))
    }

    pub(super) fn set_acks(&self, sockets: &BTreeMap<SocketId, Acks>) {
        for worker in self.all.lock().iter_mut() {
            let Some(socket) = worker.offer.socket else { continue };
            let acks = sockets.get(&socket).copied().unwrap_or_default();
            if acks == Acks::CutOff && !worker.contact.is_cut_off() {
                warn!(protocol = self.protocol, "a worker gets no calls until its host acks again");
            }
            worker.contact.on_check(acks, worker.open_calls(), Instant::now());
        }
        self.update_concurrency();
    }

    /// Returns whether other workers are left.
    pub(super) fn remove_unless_last(&self, id: u64) -> bool {
        let mut stopping = self.stopping.lock();
        let mut all = self.all.lock();
        stopping.take_if(|_| all.len() == 1);
        let Some(stopping) = &mut *stopping else { return false };
        let removed =
            all.iter().position(|worker| worker.id == id).and_then(|index| all.remove(index));
        stopping.extend(removed.map(|worker| worker.calls.downgrade()));
        true
    }

    /// Lets the protocol run as many calls as its workers take, beside those that stopping ones still have.
    pub(super) fn update_concurrency(&self) {
        let Some(node) = self.node.upgrade() else { return };
        if let Some(stopping) = &mut *self.stopping.lock() {
            stopping.retain(|calls| calls.strong_count() > 0);
            let unfinished: usize = stopping.iter().map(mpsc::WeakSender::strong_count).sum();
            node.protocols()
                .internals()
                .set_concurrency(&self.protocol, self.concurrency() + unfinished);
        }
    }

    pub(super) fn has(&self, id: u64) -> bool {
        self.all.lock().iter().any(|worker| worker.id == id)
    }

    pub(super) fn id_of(&self, name: Option<&str>) -> Option<u64> {
        Some(self.all.lock().iter().find(|worker| worker.offer.worker.as_deref() == name)?.id)
    }

    fn is_rival(&self, old: &Worker, offer: &Offer) -> bool {
        old.excludes(offer) || offer.callers != self.callers
    }

    fn concurrency(&self) -> usize {
        let all = self.all.lock();
        let (cut_off, others): (Vec<_>, Vec<_>) =
            all.iter().partition(|worker| worker.contact.is_cut_off());
        let offered: usize = others.iter().map(|worker| worker.offer.concurrency).sum();
        // Even without a worker, a handler has to run that refuses the calls.
        offered.max(1) + cut_off.into_iter().map(Worker::open_calls).sum::<usize>()
    }

    async fn forward(self: Arc<Self>, caller: Caller, request: Bytes) -> Forwarded {
        // Takes back the room of a stopping worker's call, however that ends.
        let _guard = DropGuard::new((), |()| {
            if self.stopping.lock().as_ref().is_some_and(|workers| !workers.is_empty()) {
                self.update_concurrency();
            }
        });
        while let Some(worker) = self.choose() {
            let (taken, on_taken) = oneshot::channel();
            if worker.send(QueuedCall { caller, request: request.clone(), taken }).await.is_ok()
                && let Ok(replied) = on_taken.await
            {
                let reply = replied.await.unwrap_or(Forwarded::Gone);
                let mut all = self.all.lock();
                if let Some(worker) = all.iter_mut().find(|it| it.calls.same_channel(&worker)) {
                    worker.is_silent = false;
                    // This call still counts as open.
                    worker.contact.on_reply(worker.open_calls() - 1, Instant::now());
                }
                return reply;
            }
            debug!("a worker has gone before it has taken a call");
        }
        // Such a node gets its worker back or gives up its keys, so callers should wait.
        if self.node.upgrade().is_some_and(|node| node.has_service()) {
            Forwarded::Leaving
        } else {
            Forwarded::Unavailable("the service has disconnected from its node".into())
        }
    }

    /// Returns the worker that uses the least part of its concurrency. Equal ones take turns.
    fn choose(&self) -> Option<mpsc::Sender<QueuedCall>> {
        let mut all = self.all.lock();
        let is_connected =
            |worker: &Worker| !worker.calls.is_closed() && !worker.contact.is_cut_off();
        let connected = all.iter().enumerate().filter(|(_, worker)| is_connected(worker));
        let (index, _) = connected.min_by_key(|(_, worker)| {
            (worker.open_calls() * 1024 / worker.offer.concurrency, worker.is_silent)
        })?;
        let mut worker = all.remove(index)?;
        worker.is_silent = true;
        worker.contact.on_call(Instant::now());
        let calls = worker.calls.clone();
        all.push_back(worker);
        Some(calls)
    }
}

impl Worker {
    fn open_calls(&self) -> usize {
        self.calls.strong_count() - 1
    }

    /// Whether one of the two serves alone, or both have one name.
    fn excludes(&self, new: &Offer) -> bool {
        self.offer.worker.is_none() || new.worker.is_none() || self.offer.worker == new.worker
    }
}
