//! What the crate `rumormill-protocol` needs of an endpoint: payloads that bypass the inbox.
//!
//! They travel as replies with two reserved ids. A node takes replies out of a frame first.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use bytes::Bytes;
use rumormill_transport_api::{Delivery, NodeId};
use tokio::{runtime::Handle, time::Instant};

use crate::{
    endpoint::{internals::EndpointInternals, members::end_requests_after_leave},
    error::{RequestError, SendError},
    features::Features,
    flow::{Flow, FlowStatus, SIGNALS},
    frame::{Class, Kind, Lane, NAMED_MESSAGE, NAMED_REQUEST, Payload, REPLY_DROPPED},
    peer::{
        Peer,
        outbox::Outbox,
        requests::{Attempt, OutcomeReceiver, Progress},
    },
    shared::inner::EndpointInner,
    stats::Dropped,
};

pub use crate::{inbox::NamedReceiver, link::unflushed::Unflushed};

/// Sends the payloads of named protocols to one peer, in the queue of its bulk messages.
#[derive(Clone)]
pub struct NamedSender {
    endpoint: Arc<EndpointInner>,
    peer: Arc<Peer>,
    flow: Flow,
}

/// The kind of a payload of a named protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum NamedKind {
    /// A message.
    Message,
    /// A message that ends its frame, so that its receiver gets it without waiting for later ones.
    Flushed,
    /// A request, which begins with the id of an [`OpenRequest`].
    Request,
    /// The reply to the request with this id.
    Reply(u64),
}

/// A request that waits for its reply, until it is dropped. If it is still queued then, it is not sent.
pub struct OpenRequest<'a> {
    peer: &'a Peer,
    id: u64,
    outcome: OutcomeReceiver,
    /// How far it had come when it stopped waiting; `None` while it waits.
    ended: Option<Progress>,
}

impl EndpointInternals<'_> {
    /// Sets what receives the payloads of named protocols. Without it, they are ignored.
    pub fn set_named_receiver(&self, receiver: Weak<dyn NamedReceiver>) {
        *self.inner.shared.named_receiver.write() = Some(receiver);
        self.inner.shared.lost_replies.enable();
    }

    /// Returns the runtime on which the endpoint was started.
    pub fn runtime(&self) -> &Handle {
        &self.inner.tasks.runtime
    }

    /// Ends all requests with [`RequestError::Closed`]. Returns those that a connected peer may be handling.
    pub fn abandon_requests(&self) -> Vec<(NodeId, u64)> {
        let mut sent = Vec::new();
        for peer in self.inner.peers() {
            let ids = peer.requests.abandon();
            if peer.is_connected() {
                sent.extend(ids.into_iter().map(|id| (peer.node(), id)));
            }
        }
        sent
    }

    /// Returns a sender of the payloads of named protocols.
    ///
    /// # Errors
    /// [`SendError::UnknownPeer`].
    pub fn named_sender(&self, to: NodeId) -> Result<NamedSender, SendError> {
        let peer = self.inner.carrier(to, Delivery::Stream).ok_or(SendError::UnknownPeer)?;
        Ok(NamedSender { endpoint: self.inner.clone(), peer, flow: SIGNALS })
    }
}

impl NamedSender {
    /// Returns a sender for the flow of a protocol.
    #[must_use]
    pub fn for_protocol(self, name: &[u8]) -> Self {
        Self { flow: Flow::named(name), ..self }
    }

    /// Returns a sender for the replies of a protocol, which do not wait behind this node's own requests.
    #[must_use]
    pub fn for_replies(self, name: &[u8]) -> Self {
        Self { flow: Flow::named(name).counterpart(), ..self }
    }

    /// Returns a sender for refusals, which wait behind the payloads of no protocol.
    #[must_use]
    pub fn for_signals(self) -> Self {
        Self { flow: SIGNALS, ..self }
    }

    /// The peer and the flow.
    pub fn destination(&self) -> (NodeId, Flow) {
        (self.peer.node(), self.flow)
    }

    /// Returns the state of the flow; `None` if no conn carries it.
    pub fn status(&self) -> Option<FlowStatus> {
        self.peer.flow_status(Lane::Bulk, self.flow)
    }

    /// Drops the first requests or the replies of the flow if their callers have stopped waiting. Until their turn,
    /// they would count as its backlog.
    pub fn drop_abandoned(&self) {
        let is_withdrawn = |id| self.peer.requests.progress(id).is_none();
        let count = self.peer.outbox.drop_abandoned(self.flow, is_withdrawn, Instant::now());
        self.peer.counters.dropped(Class::Bulk, Dropped::Displaced, count as u64);
    }

    /// Stops sending the reply to the request `id`, whose caller has stopped waiting.
    pub fn withdraw_reply(&self, id: u64) {
        // The higher ids are reserved, and stand for other payloads.
        if id < REPLY_DROPPED && self.peer.outbox.withdraw_reply(id) {
            tracing::debug!(node = %self.peer.node(), id, "dropped a reply whose caller has gone");
            self.peer.counters.dropped(Class::Bulk, Dropped::Displaced, 1);
        }
    }

    /// Whether the last ack has shown a queue on the path. That takes no lock.
    pub fn is_saturated(&self) -> bool {
        self.peer.outbox.is_saturated()
    }

    /// The round trip without a queue, as of the last ack. That takes no lock.
    pub fn base_round_trip(&self) -> Duration {
        self.peer.outbox.base_round_trip()
    }

    /// Whether the peer is known to run a version without a feature.
    pub fn lacks(&self, feature: Features) -> bool {
        self.peer.features().is_some_and(|features| !features.contains(feature))
    }

    /// Whether the peer is a member that has left, and is not known to have started again.
    pub fn has_left(&self) -> bool {
        self.peer.has_left()
    }

    /// The length of the longest payload.
    pub fn max_message(&self) -> usize {
        self.endpoint.shared.max_message_to(&self.peer, usize::MAX)
    }

    /// Whether a payload of this length can be sent at all. For a short one, that takes no lock.
    pub fn carries(&self, len: usize) -> bool {
        len <= self.endpoint.shared.max_message_to(&self.peer, len)
    }

    /// Queues a payload. Never waits.
    ///
    /// # Errors
    /// [`SendError`].
    pub fn try_send(&self, kind: NamedKind, bytes: Bytes) -> Result<(), SendError> {
        let len = bytes.len();
        let payload = Payload { class: Class::Bulk, kind: kind.on_wire(), bytes };
        self.endpoint.shared.queue(&self.peer, Lane::Bulk, Class::Bulk, len, |outbox| {
            outbox.push_in(Lane::Bulk, self.flow, payload, kind == NamedKind::Flushed)
        })
    }

    /// Queues a request or a reply of a call with this deadline, and adds it to `unflushed` instead of waking its
    /// conn. Never waits.
    ///
    /// # Errors
    /// [`SendError`].
    pub fn try_send_unflushed(
        &self,
        kind: NamedKind,
        bytes: &Bytes,
        deadline: Instant,
        unflushed: &mut Unflushed,
    ) -> Result<(), SendError> {
        debug_assert!(matches!(kind, NamedKind::Request | NamedKind::Reply(_)));
        // The caller of a request is here, and withdraws it.
        let expires = (kind != NamedKind::Request).then_some(deadline);
        let push =
            |outbox: &Outbox| outbox.push_borrowed(self.flow, kind.on_wire(), bytes, expires);
        let queued = self.endpoint.shared.queue_unflushed(
            &self.peer,
            Lane::Bulk,
            Class::Bulk,
            bytes.len(),
            push,
        );
        queued.map(|queued| unflushed.add(queued))
    }

    /// Queues a payload that is not worth waiting for. If the queue is full, it is counted as displaced.
    /// Returns whether it was queued. A reply that was not is sent later, like one that is lost.
    pub fn send_or_drop(&self, kind: NamedKind, bytes: Bytes) -> bool {
        let sent = self.try_send(kind, bytes.clone());
        if let (NamedKind::Reply(id), Err(_)) = (kind, sent) {
            self.current_peer().lose_reply(id, Some(&bytes));
        }
        if sent == Err(SendError::Full) {
            self.endpoint.counters.sent(Class::Bulk, 1);
            self.endpoint.counters.dropped(Class::Bulk, Dropped::Displaced, 1);
        }
        sent.is_ok()
    }

    /// Reports to the peer, once it is connected, that its request `id` gets no reply.
    pub fn report_dropped(&self, id: u64) {
        self.current_peer().lose_reply(id, None);
    }

    /// Whether [`wait_for_room`](Self::wait_for_room) would return at once.
    ///
    /// # Errors
    /// Those that it would return.
    pub fn has_room(&self, len: usize) -> Result<bool, SendError> {
        self.endpoint.shared.check(&self.peer, len)?;
        self.peer.outbox.is_ready_for(self.flow, len)
    }

    /// Waits as [`PeerSender::send`](crate::PeerSender::send) does. Cancel-safe.
    ///
    /// # Errors
    /// [`SendError`] for all reasons but [`SendError::Full`].
    pub async fn wait_for_room(&self, len: usize) -> Result<(), SendError> {
        if self.has_room(len)? {
            return Ok(());
        }
        tokio::select! {
            biased;
            result = self.peer.outbox.wait_for_room(self.flow, len) => result,
            () = self.endpoint.tasks.closed() => Err(SendError::Closed),
        }
    }

    /// The number of bulk messages and payloads that were queued for the peer so far.
    pub fn queued(&self) -> u64 {
        self.peer.outbox.bulk_position()
    }

    /// The shortest round trip that a conn to the peer has measured of late.
    pub fn round_trip(&self) -> Option<Duration> {
        self.peer.status().round_trip
    }

    /// Adds a request to those that wait for a reply of the peer.
    pub fn open_request(&self) -> OpenRequest<'_> {
        let open = self.add_request(Attempt::First);
        self.endpoint.await_replies(&self.peer);
        open
    }

    /// Waits until a session of the peer is over, or this endpoint is closed. The session is known to have
    /// run at `heard`.
    pub async fn session_ended(&self, session: u64, heard: Instant) -> RequestError {
        // A request that is never sent ends for just these reasons. The checks find those that came before it.
        let mut open = self.add_request(Attempt::BoundTo(session));
        if self.endpoint.tasks.is_closed() {
            return RequestError::Closed;
        }
        if let Some(why) = self.peer.end_of_session(session, heard) {
            return why;
        }
        if self.peer.has_left() {
            self.endpoint
                .tasks
                .spawn(end_requests_after_leave(self.endpoint.clone(), self.peer.clone()));
        }
        open.reply().await.err().unwrap_or(RequestError::Lost)
    }

    /// Returns the peer, or its successor if it was removed and has returned.
    fn current_peer(&self) -> Arc<Peer> {
        self.endpoint
            .carrier(self.peer.node(), Delivery::Stream)
            .unwrap_or_else(|| self.peer.clone())
    }

    fn add_request(&self, attempt: Attempt) -> OpenRequest<'_> {
        let id = self.endpoint.shared.next_request_id();
        let outcome = self.peer.requests.add(id, attempt);
        OpenRequest { peer: &self.peer, id, outcome, ended: None }
    }
}

impl NamedKind {
    fn on_wire(self) -> Kind {
        Kind::Reply(match self {
            Self::Message | Self::Flushed => NAMED_MESSAGE,
            Self::Request => NAMED_REQUEST,
            Self::Reply(id) => id,
        })
    }
}

impl OpenRequest<'_> {
    /// The id with which the request has to begin.
    pub fn id(&self) -> u64 {
        self.id
    }

    /// Waits for the reply, without a deadline. Cancel-safe.
    ///
    /// # Errors
    /// Why no reply can come. [`RequestError::Unreachable`] means that no attempt has left this node.
    pub async fn reply(&mut self) -> Result<Bytes, RequestError> {
        if self.ended.is_some() {
            return Err(RequestError::Lost);
        }
        let (outcome, progress) = (&mut self.outcome).await.map_err(|_| RequestError::Lost)?;
        self.ended = Some(progress);
        match outcome.into_result() {
            Err(RequestError::PeerFailed | RequestError::PeerLeft | RequestError::PeerRemoved)
                if progress == Progress::Queued =>
            {
                Err(RequestError::Unreachable)
            }
            result => result,
        }
    }

    /// Returns the session of the peer for which the request was sealed, if it was.
    pub fn session(&self) -> Option<u64> {
        match self.ended.or_else(|| self.peer.requests.progress(self.id))? {
            Progress::Sealed(session) => Some(session),
            Progress::Queued | Progress::InPieces => None,
        }
    }

    /// Prepares a request that has left for being sent again with the same id, and waits again if it was
    /// lost. Only the session that may have got it gets the repetition. Returns false if it has not left.
    pub fn bind(&mut self) -> bool {
        self.peer.requests.bind(self.id);
        let Some(session) = self.session() else { return false };
        if self.ended.take().is_some() {
            self.outcome = self.peer.requests.add(self.id, Attempt::BoundTo(session));
        }
        true
    }

    /// Stops waiting. Returns whether the peer may have received the request; if not, it never will.
    pub fn withdraw(&mut self) -> bool {
        let progress = self.ended.or_else(|| self.peer.requests.withdraw(self.id));
        // An outcome that is on its way does not prove that the request is unsent.
        let resolved =
            || self.outcome.try_recv().map_or(Progress::InPieces, |(_, progress)| progress);
        let progress = progress.unwrap_or_else(resolved);
        self.ended = Some(progress);
        progress != Progress::Queued
    }
}

impl Drop for OpenRequest<'_> {
    fn drop(&mut self) {
        if self.ended.is_none() {
            self.peer.requests.withdraw(self.id);
        }
    }
}
