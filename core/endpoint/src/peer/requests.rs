//! The requests to a peer that wait for their replies.
//!
//! A queued request is sent only if it still waits here. One lock decides that and notes that it has left, so
//! a caller that gives up knows for certain whether the peer can have received it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::atomic::{AtomicBool, Ordering::SeqCst},
};

use bytes::Bytes;
use rumormill_primitives::sync::Mutex;
use tokio::{sync::oneshot, time::Instant};

use crate::error::RequestError;

/// The requests to a peer that wait for their replies, by id.
#[derive(Debug, Default)]
pub(crate) struct Requests {
    pending: Mutex<BTreeMap<u64, PendingRequest>>,
    /// Whether a task keeps the peer connected for them.
    is_watched: AtomicBool,
}

#[derive(Debug)]
struct PendingRequest {
    sent_at: Instant,
    attempt: Attempt,
    progress: Progress,
    reply: oneshot::Sender<(RequestOutcome, Progress)>,
}

/// Receives the outcome of a request, and how far it had come by then.
pub(crate) type OutcomeReceiver = oneshot::Receiver<(RequestOutcome, Progress)>;

/// Whether a request was sent before, and which sessions of the peer may get it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Attempt {
    First,
    /// An earlier attempt may have arrived. Any session may get this one.
    Repeated,
    /// An earlier attempt may have arrived at this session. No other one may get it.
    BoundTo(u64),
}

/// How far a request has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    /// No byte of it has left this node.
    Queued,
    /// It is long, and its pieces are leaving. If the peer restarts, they begin again.
    InPieces,
    /// It was sealed for this session of the peer.
    Sealed(u64),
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
    Ended(RequestError),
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
    pub(crate) fn add(&self, id: u64, attempt: Attempt) -> OutcomeReceiver {
        let (reply, receiver) = oneshot::channel();
        let progress = match attempt {
            Attempt::BoundTo(session) => Progress::Sealed(session),
            Attempt::First | Attempt::Repeated => Progress::Queued,
        };
        let request = PendingRequest { sent_at: Instant::now(), attempt, progress, reply };
        self.pending.lock().insert(id, request);
        receiver
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.pending.lock().is_empty()
    }

    /// Returns whether the caller has to start the task that keeps the peer connected.
    pub(crate) fn begin_watch(&self) -> bool {
        !self.is_watched.load(SeqCst) && !self.is_watched.swap(true, SeqCst)
    }

    /// Returns since when the oldest request waits. After `None`, that task has to end.
    pub(crate) fn oldest_or_end_watch(&self) -> Option<Instant> {
        let pending = self.pending.lock();
        // A bound request is repeated by its caller, or only stands for a session.
        let is_unbound =
            |request: &&PendingRequest| !matches!(request.attempt, Attempt::BoundTo(_));
        let oldest = pending.values().find(is_unbound).map(|request| request.sent_at);
        self.is_watched.store(oldest.is_some(), SeqCst);
        oldest
    }

    /// Notes that requests are about to be sealed for this session of the peer. Returns those that must not
    /// be sent: they are withdrawn, or bound to another session.
    pub(crate) fn claim(&self, ids: impl IntoIterator<Item = u64>, session: u64) -> Vec<u64> {
        let mut pending = self.pending.lock();
        let mut refused = Vec::new();
        for id in ids {
            match pending.get_mut(&id) {
                Some(request) if request.is_for(session) => {
                    request.progress = Progress::Sealed(session);
                }
                _ => refused.push(id),
            }
        }
        drop(pending);
        for id in &refused {
            self.complete(*id, RequestOutcome::Ended(RequestError::PeerRestarted));
        }
        refused
    }

    /// Notes that the first piece of a long request is about to leave. Returns false if it is withdrawn.
    pub(crate) fn claim_long(&self, id: u64) -> bool {
        let mut pending = self.pending.lock();
        let Some(request) = pending.get_mut(&id) else { return false };
        if request.progress == Progress::Queued {
            request.progress = Progress::InPieces;
        }
        true
    }

    /// Returns how far a pending request has come.
    pub(crate) fn progress(&self, id: u64) -> Option<Progress> {
        self.pending.lock().get(&id).map(|request| request.progress)
    }

    /// Binds a pending request to the session for which it was sealed.
    pub(crate) fn bind(&self, id: u64) {
        if let Some(request) = self.pending.lock().get_mut(&id)
            && let Progress::Sealed(session) = request.progress
        {
            request.attempt = Attempt::BoundTo(session);
        }
    }

    /// Resolves a request, if it is still pending. Returns when it was sent.
    pub(crate) fn complete(&self, id: u64, outcome: RequestOutcome) -> Option<Instant> {
        let request = self.pending.lock().remove(&id)?;
        request.resolve(outcome)
    }

    /// Removes a request whose caller has stopped waiting. If it is still queued, it is not sent. Returns
    /// how far it has come; `None` if it was resolved before.
    pub(crate) fn withdraw(&self, id: u64) -> Option<Progress> {
        self.pending.lock().remove(&id).map(|request| request.progress)
    }

    /// Ends all requests.
    pub(crate) fn end_all(&self, why: RequestError) {
        let all = std::mem::take(&mut *self.pending.lock());
        all.into_values().for_each(|request| _ = request.resolve(RequestOutcome::Ended(why)));
    }

    /// Ends all requests because this node closes. Returns the ids of those that the peer may be handling.
    pub(crate) fn abandon(&self) -> Vec<u64> {
        let all = std::mem::take(&mut *self.pending.lock());
        let mut sent = Vec::new();
        for (id, request) in all {
            if request.attempt == Attempt::First && request.progress != Progress::Queued {
                sent.push(id);
            }
            request.resolve(RequestOutcome::Ended(RequestError::Closed));
        }
        sent
    }

    /// Ends the requests that were sealed for another session than `current`. Those in `unopened`
    /// go on: the peer is known not to have read them, so they are sent again.
    pub(crate) fn end_earlier_sessions(&self, current: u64, unopened: &[u64]) {
        let is_over = |(id, request): &(&u64, &PendingRequest)| {
            matches!(request.progress, Progress::Sealed(session) if session != current)
                && !(unopened.contains(id) && request.is_for(current))
        };
        let over: Vec<u64> =
            self.pending.lock().iter().filter(is_over).map(|(id, _)| *id).collect();
        for id in over {
            self.complete(id, RequestOutcome::Ended(RequestError::PeerRestarted));
        }
    }
}

impl PendingRequest {
    /// Whether this session of the peer may get the request.
    fn is_for(&self, session: u64) -> bool {
        !matches!(self.attempt, Attempt::BoundTo(bound) if bound != session)
    }

    /// Passes the outcome to the caller. Returns when the request was sent, if the caller still waits.
    fn resolve(self, outcome: RequestOutcome) -> Option<Instant> {
        let outcome = match outcome {
            // An earlier attempt may have arrived.
            RequestOutcome::Unreachable
            | RequestOutcome::Ended(RequestError::NoInbox | RequestError::NotSent(_))
                if self.attempt != Attempt::First =>
            {
                RequestOutcome::Lost
            }
            outcome => outcome,
        };
        self.reply.send((outcome, self.progress)).ok().map(|()| self.sent_at)
    }
}

impl RequestOutcome {
    pub(crate) fn into_result(self) -> Result<Bytes, RequestError> {
        match self {
            Self::Reply(bytes) => Ok(bytes),
            Self::Lost => Err(RequestError::Lost),
            Self::Unreachable => Err(RequestError::Unreachable),
            Self::Ended(why) => Err(why),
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

/// The refused replies that are remembered for a peer. The callers of further ones wait for their deadline.
const MAX_REFUSED: usize = 4096;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::SendError;

    #[test]
    fn a_request_may_have_run_if_an_earlier_attempt_has_left() {
        for why in [RequestError::NoInbox, RequestError::NotSent(SendError::Full)] {
            for (attempt, may_have_run) in [(Attempt::First, false), (Attempt::Repeated, true)] {
                let requests = Requests::default();
                let mut receiver = requests.add(1, attempt);
                requests.end_all(why);
                let error = receiver.try_recv().unwrap().0.into_result().unwrap_err();
                assert_eq!(error.may_have_run(), may_have_run, "{why:?}, {attempt:?}");
            }
        }
    }
}
