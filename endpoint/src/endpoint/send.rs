//! Queues messages for peers.

use std::sync::Arc;

use bytes::Bytes;
use rumormill_transport_api::NodeId;

use crate::{
    conn::unflushed::{MAX_FLUSHED_BYTES, Unflushed},
    endpoint::{Endpoint, error::SendError, inner::EndpointInner},
    features::Features,
    frame::{Class, Kind, Lane, Payload, piece::MAX_SHORT_MESSAGE},
    peer::{
        Peer,
        outbox::{Outbox, Pushed},
    },
    stats::Dropped,
};

impl Endpoint {
    /// Queues a message for a peer. Never waits.
    ///
    /// The message arrives at most once; over a stream, in order with others of its class as long
    /// as the conn lives, except that messages of up to 64 KiB pass longer ones on a slow link. `Ok` does
    /// not mean that it arrives.
    ///
    /// # Errors
    /// [`SendError`]; the message was not queued.
    pub fn send(
        &self,
        to: NodeId,
        class: Class,
        message: impl Into<Bytes>,
    ) -> Result<(), SendError> {
        self.send_in(to, class.lane(), Payload::message(class, message))
    }

    /// Like [`send`](Self::send), but over a stream if one is available, however short the message
    /// is.
    ///
    /// # Errors
    /// [`SendError`]; the message was not queued.
    pub fn send_over_stream(
        &self,
        to: NodeId,
        class: Class,
        message: impl Into<Bytes>,
    ) -> Result<(), SendError> {
        let lane = if class == Class::Bulk { Lane::Bulk } else { Lane::Heavy };
        self.send_in(to, lane, Payload::message(class, message))
    }

    /// Queues a payload in a lane, and requests a conn if none carries the lane.
    pub(crate) fn send_in(
        &self,
        to: NodeId,
        lane: Lane,
        payload: Payload,
    ) -> Result<(), SendError> {
        self.inner.check_open()?;
        let peer = self.inner.peer(to).ok_or(SendError::UnknownPeer)?;
        let class = payload.class;
        let len = payload.bytes.len();
        self.inner.queue(&peer, lane, class, len, |outbox| {
            if class == Class::Bulk && !matches!(payload.kind, Kind::Reply(_)) {
                peer.pause.admit(1, len)?;
            }
            outbox.push(lane, payload)
        })
    }
}

impl EndpointInner {
    /// Sends a reply with a reserved id that concerns an inbox, if the peer is connected and knows it.
    /// Nothing depends on its arrival.
    pub(crate) fn signal(self: &Arc<Self>, peer: &Arc<Peer>, id: u64, bytes: Bytes) {
        let knows_it = |features: Features| features.contains(Features::PROTOCOLS);
        if peer.is_connected() && peer.features().is_some_and(knows_it) {
            let len = bytes.len();
            let payload = Payload { class: Class::Bulk, kind: Kind::Reply(id), bytes };
            self.queue(peer, Lane::Bulk, Class::Bulk, len, |outbox| {
                outbox.push(Lane::Bulk, payload)
            })
            .ok();
        }
    }

    /// Whether the endpoint belongs to a node with named protocols.
    pub(crate) fn has_protocols(&self) -> bool {
        self.named_receiver.read().is_some()
    }

    /// Queues a message of this class and length with `push`, and requests a conn if none carries
    /// the lane.
    pub(crate) fn queue(
        self: &Arc<Self>,
        peer: &Arc<Peer>,
        lane: Lane,
        class: Class,
        len: usize,
        push: impl FnOnce(&Outbox) -> Result<Pushed, SendError>,
    ) -> Result<(), SendError> {
        self.queue_unflushed(peer, lane, class, len, push).map(drop)
    }

    /// Like [`queue`](Self::queue), but leaves it to the caller to wake or flush the conn, if little is queued.
    pub(crate) fn queue_unflushed(
        self: &Arc<Self>,
        peer: &Arc<Peer>,
        lane: Lane,
        class: Class,
        len: usize,
        push: impl FnOnce(&Outbox) -> Result<Pushed, SendError>,
    ) -> Result<Unflushed, SendError> {
        self.check(peer, len)?;
        let Pushed { count, displaced, is_first, queued, unflushed } = push(&peer.outbox)?;
        self.counters.sent(class, count);
        if displaced > 0 {
            self.counters.dropped(class, Dropped::Displaced, displaced);
        }
        if unflushed.is_none() && peer.must_dial(is_first) {
            self.dial_for(peer, lane);
        }
        Ok(unflushed.filter(|_| queued <= MAX_FLUSHED_BYTES).unwrap_or_default())
    }

    /// Checks whether a message of `len` bytes can be queued at all.
    pub(crate) fn check(&self, peer: &Peer, len: usize) -> Result<(), SendError> {
        self.check_open()?;
        let max = self.max_message_to(peer, len);
        if max < len { Err(SendError::TooLarge { len, max }) } else { Ok(()) }
    }

    /// Returns the limit that applies to a message of `len` bytes. That of a short one needs no lock.
    pub(crate) fn max_message_to(&self, peer: &Peer, len: usize) -> usize {
        let is_short = len <= MAX_SHORT_MESSAGE.min(peer.max_message());
        let of_peer = if is_short { usize::MAX } else { peer.max_long_message() };
        of_peer.min(self.config.max_message).min(peer.outbox.max_message())
    }

    fn check_open(&self) -> Result<(), SendError> {
        if self.is_closed() { Err(SendError::Closed) } else { Ok(()) }
    }
}
