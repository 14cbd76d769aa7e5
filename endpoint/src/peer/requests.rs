//! The requests to a peer that wait for their replies.

use std::collections::BTreeMap;

use bytes::Bytes;
use rumormill_transport_api::sync::Mutex;
use tokio::{sync::oneshot, time::Instant};

use crate::endpoint::error::RequestFailure;

/// The requests to a peer that wait for their replies, by id.
#[derive(Debug, Default)]
pub(crate) struct Requests(Mutex<BTreeMap<u64, PendingRequest>>);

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

impl Requests {
    /// Adds a request with this id, and returns the receiver of its outcome.
    pub(crate) fn add(&self, id: u64) -> oneshot::Receiver<RequestOutcome> {
        let (reply, receiver) = oneshot::channel();
        self.0.lock().insert(id, PendingRequest { sent_at: Instant::now(), session: None, reply });
        receiver
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }

    /// Notes that requests are sealed for this session of the peer. `ids` are read only if any request
    /// is pending.
    pub(crate) fn on_sealed(&self, ids: impl IntoIterator<Item = u64>, session: u64) {
        let mut requests = self.0.lock();
        if !requests.is_empty() {
            for id in ids {
                requests.entry(id).and_modify(|request| request.session = Some(session));
            }
        }
    }

    /// Resolves a request, if it is still pending. Returns when it was sent.
    pub(crate) fn complete(&self, id: u64, outcome: RequestOutcome) -> Option<Instant> {
        let request = self.0.lock().remove(&id)?;
        request.reply.send(outcome).ok().map(|()| request.sent_at)
    }

    /// Removes a request whose caller has stopped waiting.
    pub(crate) fn cancel(&self, id: u64) {
        self.0.lock().remove(&id);
    }

    /// Ends all requests.
    pub(crate) fn end_all(&self, why: RequestFailure) {
        let all = std::mem::take(&mut *self.0.lock());
        all.into_values().for_each(|request| drop(request.reply.send(RequestOutcome::Ended(why))));
    }

    /// Ends the requests that were sealed for another session than `current`. Those in `unopened`
    /// go on: the peer is known not to have read them, so they are sent again.
    pub(crate) fn end_earlier_sessions(&self, current: u64, unopened: &[u64]) {
        let is_over = |(id, request): &(&u64, &PendingRequest)| {
            request.session.is_some_and(|session| session != current) && !unopened.contains(id)
        };
        let over: Vec<u64> = self.0.lock().iter().filter(is_over).map(|(id, _)| *id).collect();
        for id in over {
            self.complete(id, RequestOutcome::Ended(RequestFailure::PeerRestarted));
        }
    }
}
