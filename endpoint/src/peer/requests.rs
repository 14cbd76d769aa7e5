//! The requests to a peer that wait for their replies.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use rumormill_transport_api::sync::Mutex;
use tokio::{sync::oneshot, time::Instant};

use crate::endpoint::error::RequestFailure;

/// The requests to a peer that wait for their replies, by id.
#[derive(Debug, Default)]
pub(crate) struct Requests {
    pending: Mutex<BTreeMap<u64, PendingRequest>>,
    /// Requests that may still be queued, and whose callers have stopped waiting.
    abandoned: Mutex<BTreeSet<u64>>,
}

#[derive(Debug)]
struct PendingRequest {
    sent_at: Instant,
    /// The session of the peer for which it was sealed; `None` while it is queued.
    session: Option<u64>,
    reply: oneshot::Sender<RequestOutcome>,
}

/// The outcome of a request.
#[derive(Debug)]
pub(crate) enum RequestOutcome {
    Reply(Bytes),
    /// The request left this node, and may or may not have arrived.
    Lost,
    /// The request never left this node.
    Unreachable,
    /// No reply can come any more, for this reason.
    Ended(RequestFailure),
}

/// The ids of requests that have no reply yet, although one was tried.
///
/// Their callers would wait for their whole deadline. But the application may still reply again, so a
/// caller is only notified once there has been room for a while, and no such reply has used it.
#[derive(Debug, Default)]
pub(crate) struct RefusedReplies(Mutex<Option<Refused>>);

#[derive(Debug, Default)]
struct Refused {
    ids: BTreeSet<u64>,
    has_changed: bool,
}

impl Requests {
    /// Adds a request with this id, and returns the receiver of its outcome.
    pub(crate) fn add(&self, id: u64) -> oneshot::Receiver<RequestOutcome> {
        let (reply, receiver) = oneshot::channel();
        self.pending
            .lock()
            .insert(id, PendingRequest { sent_at: Instant::now(), session: None, reply });
        receiver
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.pending.lock().is_empty()
    }

    /// Notes that requests are sealed for this session of the peer. `ids` are read only if any request
    /// is pending.
    pub(crate) fn on_sealed(&self, ids: impl IntoIterator<Item = u64>, session: u64) {
        let mut requests = self.pending.lock();
        if !requests.is_empty() {
            for id in ids {
                requests.entry(id).and_modify(|request| request.session = Some(session));
            }
        }
    }

    /// Resolves a request, if it is still pending. Returns when it was sent.
    pub(crate) fn complete(&self, id: u64, outcome: RequestOutcome) -> Option<Instant> {
        let request = self.pending.lock().remove(&id)?;
        request.reply.send(outcome).ok().map(|()| request.sent_at)
    }

    /// Removes a request whose caller has stopped waiting.
    pub(crate) fn cancel(&self, id: u64) {
        self.pending.lock().remove(&id);
    }

    /// Like [`cancel`](Self::cancel), and keeps a queued request from being sent. Returns whether it
    /// has left already, and has no reply yet.
    pub(crate) fn abandon(&self, id: u64) -> bool {
        let Some(request) = self.pending.lock().remove(&id) else { return false };
        if request.session.is_none() {
            let mut abandoned = self.abandoned.lock();
            abandoned.insert(id);
            if abandoned.len() > MAX_ABANDONED {
                abandoned.pop_first();
            }
        }
        request.session.is_some()
    }

    pub(crate) fn has_abandoned(&self) -> bool {
        !self.abandoned.lock().is_empty()
    }

    /// Returns whether a request that was taken out of the queue is abandoned.
    pub(crate) fn take_abandoned(&self, id: u64) -> bool {
        self.abandoned.lock().remove(&id)
    }

    /// Forgets the abandoned requests, since the queue is empty.
    pub(crate) fn clear_abandoned(&self) {
        self.abandoned.lock().clear();
    }

    /// Ends all requests.
    pub(crate) fn end_all(&self, why: RequestFailure) {
        let all = std::mem::take(&mut *self.pending.lock());
        all.into_values().for_each(|request| drop(request.reply.send(RequestOutcome::Ended(why))));
    }

    /// Ends the requests that were sealed for another session than `current`. Those in `unopened`
    /// go on: the peer is known not to have read them, so they are sent again.
    pub(crate) fn end_earlier_sessions(&self, current: u64, unopened: &[u64]) {
        let is_over = |(id, request): &(&u64, &PendingRequest)| {
            request.session.is_some_and(|session| session != current) && !unopened.contains(id)
        };
        let over: Vec<u64> =
            self.pending.lock().iter().filter(is_over).map(|(id, _)| *id).collect();
        for id in over {
            self.complete(id, RequestOutcome::Ended(RequestFailure::PeerRestarted));
        }
    }
}

impl RefusedReplies {
    /// Notes a refused reply. Returns whether a task has to be started that [takes](Self::take_settled) it.
    pub(crate) fn add(&self, id: u64) -> bool {
        let mut state = self.0.lock();
        let is_first = state.is_none();
        let refused = state.get_or_insert_default();
        if refused.ids.len() < MAX_REFUSED {
            refused.ids.insert(id);
        }
        is_first
    }

    /// Notes a reply that was queued.
    pub(crate) fn remove(&self, id: u64) {
        if let Some(refused) = &mut *self.0.lock() {
            refused.has_changed |= refused.ids.remove(&id);
        }
    }

    /// Returns the ids that are there now. If there are none, the task has to end.
    pub(crate) fn watch(&self) -> BTreeSet<u64> {
        let mut state = self.0.lock();
        state.take_if(|refused| refused.ids.is_empty());
        let Some(refused) = &mut *state else { return BTreeSet::new() };
        refused.has_changed = false;
        refused.ids.clone()
    }

    /// Removes and returns the [watched](Self::watch) ids, unless a refused reply was queued since then.
    pub(crate) fn take_settled(&self, watched: BTreeSet<u64>) -> BTreeSet<u64> {
        match &mut *self.0.lock() {
            Some(refused) if !refused.has_changed => {
                refused.ids.retain(|id| !watched.contains(id));
                watched
            }
            _ => BTreeSet::new(),
        }
    }
}

/// The number of abandoned requests that are remembered. Beyond it, the oldest one is sent after all.
const MAX_ABANDONED: usize = 8192;

/// The refused replies that are remembered for a peer. The callers of further ones wait for their deadline.
const MAX_REFUSED: usize = 4096;
