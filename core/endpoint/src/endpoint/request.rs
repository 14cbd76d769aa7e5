//! Requests to peers, and their replies.
//!
//! Ids begin at a random number, so a reply to the node's previous run matches no request of this
//! one. A request is repeated only if the caller allows it, since it may be the reply that was
//! lost.

use std::{mem::DropGuard, sync::Arc, time::Duration};

use bytes::Bytes;
use rumormill_pool::internal::saturating_add;
use rumormill_transport_api::{Delivery, NodeId};
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::{
    endpoint::Endpoint,
    error::{RequestError, SendError},
    flow::Flow,
    frame::{Class, INBOX_CANCEL, Kind, Lane, Payload, REPLY_DROPPED, message_batch::Message},
    link::sent_frames::AckTimeouts,
    peer::{
        Peer,
        requests::{Attempt, OutcomeReceiver, Progress},
    },
    shared::inner::EndpointInner,
};

/// Requests and replies.
impl Endpoint {
    /// Sends a request to a peer and waits for the reply, for at most `deadline`. The request
    /// arrives at most once.
    ///
    /// The wait ends early if no reply can come: the peer has restarted, failed or left, or this
    /// endpoint is closed.
    ///
    /// # Errors
    /// [`RequestError`].
    ///
    /// # Cancel safety
    /// Dropping the future cancels the request, as its deadline does. If it is still queued, it is not sent.
    /// Between two nodes of this version, it is not handed out of the peer's inbox either.
    pub async fn request(
        &self,
        to: NodeId,
        request: impl Into<Bytes>,
        deadline: Duration,
    ) -> Result<Bytes, RequestError> {
        self.send_request(to, request.into(), deadline, 1).await
    }

    /// Like [`request`](Self::request), for a request that may safely arrive several times. It is
    /// sent again if it or its reply was lost, the peer has restarted or the reply is late, up to the
    /// attempts of [`Config::retry`](crate::Config::retry).
    ///
    /// # Errors
    /// As for [`request`](Self::request).
    ///
    /// # Cancel safety
    /// As for [`request`](Self::request).
    pub async fn request_idempotent(
        &self,
        to: NodeId,
        request: impl Into<Bytes>,
        deadline: Duration,
    ) -> Result<Bytes, RequestError> {
        let attempts = self.inner.config.retry.attempts.max(1);
        self.send_request(to, request.into(), deadline, attempts).await
    }

    /// Replies to a request. Does nothing if `to` is not a request. `Ok` means queued, not arrived.
    ///
    /// # Errors
    /// As for [`send`](Self::send). The request can then get another reply. Once the queue has had room for
    /// two seconds without one, a caller of this version gets [`RequestError::ReplyDropped`].
    pub fn reply(&self, to: &Message, reply: impl Into<Bytes>) -> Result<(), SendError> {
        let Some(id) = to.request_id else { return Ok(()) };
        let payload = Payload { class: Class::Bulk, kind: Kind::Reply(id), bytes: reply.into() };
        let sent = self.send_in(to.from, Lane::Bulk, payload);
        let Some(peer) = self.inner.peer(to.from) else {
            self.inner.shared.lost_replies.add(to.from, id, None, Instant::now());
            return sent;
        };
        match sent {
            Ok(()) => peer.refused_replies.remove(id),
            Err(_) if peer.refused_replies.add(id) => {
                self.inner.tasks.spawn(report_refused_replies(self.inner.clone(), peer));
            }
            Err(_) => (),
        }
        sent
    }

    /// Sends a request up to `attempts` times, and waits for the reply.
    async fn send_request(
        &self,
        to: NodeId,
        request: Bytes,
        within: Duration,
        attempts: u32,
    ) -> Result<Bytes, RequestError> {
        let endpoint = &self.inner;
        let deadline = saturating_add(Instant::now(), within);
        let peer = endpoint.peer(to).ok_or(SendError::UnknownPeer)?;
        let id = endpoint.shared.next_request_id();
        let _guard = DropGuard::new((), |()| cancel(endpoint, &peer, id));
        // By then it is known whether a frame was lost over datagrams, be it the request or the reply.
        let reply_timeout = AckTimeouts::of(Delivery::Datagram, endpoint.config.timeouts).silence();
        if attempts > 1 {
            endpoint.request_retries.lock().earn();
        }
        let mut attempt = 1;
        loop {
            let kind = if attempt == 1 { Attempt::First } else { Attempt::Repeated };
            let mut reply = peer.requests.add(id, kind);
            if endpoint.shared.has_protocols() {
                endpoint.await_replies(&peer);
            }
            let payload =
                Payload { class: Class::Bulk, kind: Kind::Request(id), bytes: request.clone() };
            match self.send_in(to, Lane::Bulk, payload) {
                Err(SendError::Closed) if attempt > 1 => return Err(RequestError::Closed),
                // The request was sent before, and its reply may still arrive.
                Err(_) if attempt > 1 => (),
                sent => sent?,
            }
            let until = if attempt < attempts {
                deadline.min(Instant::now() + reply_timeout)
            } else {
                deadline
            };
            let failure = match wait_for(&mut reply, until).await {
                Err(
                    failure @ (RequestError::Lost
                    | RequestError::PeerRestarted
                    | RequestError::ReplyDropped
                    | RequestError::Timeout),
                ) => failure,
                result => return result,
            };
            let is_last = attempts <= attempt || deadline <= Instant::now() || peer.is_forgotten();
            if is_last || !may_retry(endpoint) {
                return match failure {
                    // There is no further attempt, but the reply may only be late.
                    RequestError::Timeout => wait_for(&mut reply, deadline).await,
                    failure => Err(failure),
                };
            }
            endpoint.counters.repeated.add(1);
            attempt += 1;
        }
    }
}

/// Waits for the outcome of an attempt.
async fn wait_for(reply: &mut OutcomeReceiver, until: Instant) -> Result<Bytes, RequestError> {
    match timeout_at(until, reply).await {
        Ok(Ok((outcome, _))) => outcome.into_result(),
        Ok(Err(_)) => Err(RequestError::Lost),
        Err(_) => Err(RequestError::Timeout),
    }
}

/// Notifies the callers whose replies were refused, and are not tried again.
async fn report_refused_replies(endpoint: Arc<EndpointInner>, peer: Arc<Peer>) {
    let report = async {
        loop {
            let watched = peer.refused_replies.watch();
            if watched.is_empty() || peer.outbox.wait_for_room(Flow::DEFAULT, 0).await.is_err() {
                return;
            }
            sleep_until(Instant::now() + REPLY_AGAIN_TIMEOUT).await;
            for id in peer.refused_replies.take_settled(watched) {
                endpoint.shared.signal(
                    &peer,
                    REPLY_DROPPED,
                    Bytes::copy_from_slice(&id.to_be_bytes()),
                );
            }
        }
    };
    tokio::select! {
        biased;
        () = endpoint.tasks.closed() => (),
        () = report => (),
    }
}

/// Takes a retry from the budget of the endpoint, if there is one left.
fn may_retry(endpoint: &EndpointInner) -> bool {
    endpoint.request_retries.lock().spend()
}

/// Cancels a request, if it is still pending.
fn cancel(endpoint: &EndpointInner, peer: &Arc<Peer>, id: u64) {
    let progress = peer.requests.withdraw(id);
    if progress.is_some_and(|progress| progress != Progress::Queued)
        && endpoint.shared.has_protocols()
    {
        endpoint.shared.signal(peer, INBOX_CANCEL, Bytes::copy_from_slice(&id.to_be_bytes()));
    }
}

/// How long an application has to reply again once there is room.
const REPLY_AGAIN_TIMEOUT: Duration = Duration::from_secs(2);
