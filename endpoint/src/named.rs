//! What the crate `rumormill-protocol` needs of an endpoint: payloads that bypass the inbox.
//!
//! They travel as replies with two reserved ids. A node of any version takes replies out of a frame
//! first, and ignores one that it does not expect, so a peer that was rolled back is not disturbed.

use std::{
    sync::{Arc, Weak},
    time::Duration,
};

use bytes::Bytes;
use rumormill_transport_api::NodeId;
use tokio::sync::oneshot;

use crate::{
    endpoint::{
        Endpoint,
        error::{RequestFailure, SendError},
        inner::EndpointInner,
    },
    features::Features,
    frame::{Class, Kind, Lane, NAMED_MESSAGE, NAMED_REQUEST, Payload},
    peer::{Peer, RequestOutcome},
    stats::Dropped,
};

pub use crate::inbox::NamedReceiver;

/// Sends the payloads of named protocols to one peer, in the queue of its bulk messages.
#[derive(Clone)]
pub struct NamedSender {
    endpoint: Arc<EndpointInner>,
    peer: Arc<Peer>,
}

/// The kind of a payload of a named protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum NamedKind {
    /// A message.
    Message,
    /// A request, which begins with the id of an [`OpenRequest`].
    Request,
    /// The reply to the request with this id.
    Reply(u64),
}

/// A request that waits for its reply, until it is dropped.
pub struct OpenRequest<'a> {
    peer: &'a Peer,
    id: u64,
    outcome: oneshot::Receiver<RequestOutcome>,
}

impl Endpoint {
    /// Sets what receives the payloads of named protocols. Without it, they are ignored.
    #[doc(hidden)]
    pub fn set_named_receiver(&self, receiver: Weak<dyn NamedReceiver>) {
        *self.inner.named_receiver.write() = Some(receiver);
    }

    /// Returns a sender of the payloads of named protocols.
    ///
    /// # Errors
    /// [`SendError::UnknownPeer`].
    #[doc(hidden)]
    pub fn named_sender(&self, to: NodeId) -> Result<NamedSender, SendError> {
        let peer = self.inner.peer(to).ok_or(SendError::UnknownPeer)?;
        Ok(NamedSender { endpoint: self.inner.clone(), peer })
    }
}

impl NamedSender {
    /// Whether the peer is known to run a version without named protocols.
    pub fn is_unsupported(&self) -> bool {
        self.peer.features().is_some_and(|features| !features.contains(Features::PROTOCOLS))
    }

    /// The length of the longest payload.
    pub fn max_message(&self) -> usize {
        self.endpoint.max_message_to(&self.peer, usize::MAX)
    }

    /// Whether a payload of this length can be sent at all. For a short one, that takes no lock.
    pub fn carries(&self, len: usize) -> bool {
        len <= self.endpoint.max_message_to(&self.peer, len)
    }

    /// Queues a payload. Never waits.
    ///
    /// # Errors
    /// [`SendError`].
    pub fn try_send(&self, kind: NamedKind, bytes: Bytes) -> Result<(), SendError> {
        let id = match kind {
            NamedKind::Message => NAMED_MESSAGE,
            NamedKind::Request => NAMED_REQUEST,
            NamedKind::Reply(id) => id,
        };
        let len = bytes.len();
        let payload = Payload { class: Class::Bulk, kind: Kind::Reply(id), bytes };
        self.endpoint.queue(&self.peer, Lane::Bulk, Class::Bulk, len, |outbox| {
            outbox.push(Lane::Bulk, payload)
        })
    }

    /// Queues a payload that is not worth waiting for. If the queue is full, it is counted as displaced.
    /// Returns whether it was queued.
    pub fn send_or_drop(&self, kind: NamedKind, bytes: Bytes) -> bool {
        let sent = self.try_send(kind, bytes);
        if sent == Err(SendError::Full) {
            self.endpoint.counters.sent(Class::Bulk, 1);
            self.endpoint.counters.dropped(Class::Bulk, Dropped::Displaced, 1);
        }
        sent.is_ok()
    }

    /// Whether [`wait_for_room`](Self::wait_for_room) would return at once.
    ///
    /// # Errors
    /// Those that it would return.
    pub fn has_room(&self, len: usize) -> Result<bool, SendError> {
        self.endpoint.check(&self.peer, len)?;
        self.peer.outbox.is_ready_for(len)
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
            result = self.peer.outbox.wait_for_room(len) => result,
            () = self.endpoint.closed() => Err(SendError::Closed),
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
        let id = self.endpoint.next_request_id();
        OpenRequest { peer: &self.peer, id, outcome: self.peer.requests.add(id) }
    }

    /// Waits until the present session of the peer is over, or this endpoint is closed.
    pub async fn session_ended(&self) -> RequestFailure {
        // A request that is never sent ends for just these reasons.
        let open = self.open_request();
        if let Some(session) = self.peer.live_session() {
            self.peer.requests.on_sealed([open.id], session);
        }
        open.reply().await.err().unwrap_or(RequestFailure::Lost)
    }
}

impl OpenRequest<'_> {
    /// The id with which the request has to begin.
    pub fn id(&self) -> u64 {
        self.id
    }

    /// Waits for the reply, without a deadline.
    ///
    /// # Errors
    /// Why no reply can come.
    pub async fn reply(mut self) -> Result<Bytes, RequestFailure> {
        match (&mut self.outcome).await {
            Ok(RequestOutcome::Reply(bytes)) => Ok(bytes),
            Ok(RequestOutcome::Unreachable) => Err(RequestFailure::Unreachable),
            Ok(RequestOutcome::Ended(why)) => Err(why),
            Ok(RequestOutcome::Lost) | Err(_) => Err(RequestFailure::Lost),
        }
    }
}

impl Drop for OpenRequest<'_> {
    fn drop(&mut self) {
        if !self.outcome.is_terminated() {
            self.peer.requests.cancel(self.id);
        }
    }
}
