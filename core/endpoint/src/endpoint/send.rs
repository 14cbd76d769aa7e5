//! Queues messages for peers.

use bytes::Bytes;
use rumormill_transport_api::{Caps, Delivery, NodeId};

use crate::{
    endpoint::{Endpoint, internals::EndpointInternals},
    error::SendError,
    frame::{Class, Kind, Lane, Payload},
};

/// Messages to nodes by their ids.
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

    /// Queues a payload in a lane, and requests a conn if none carries the lane.
    pub(crate) fn send_in(
        &self,
        to: NodeId,
        lane: Lane,
        payload: Payload,
    ) -> Result<(), SendError> {
        self.inner.shared.check_open()?;
        let class = payload.class;
        let len = payload.bytes.len();
        let is_packet = lane == Lane::Urgent && len <= Caps::DATAGRAM.packet;
        let preferred = if is_packet { Delivery::Datagram } else { Delivery::Stream };
        let peer = self.inner.carrier(to, preferred).ok_or(SendError::UnknownPeer)?;
        self.inner.shared.queue(&peer, lane, class, len, |outbox| {
            if class == Class::Bulk && !matches!(payload.kind, Kind::Reply(_)) {
                peer.pause.admit(1, len)?;
            }
            outbox.push(lane, payload)
        })
    }
}

impl EndpointInternals<'_> {
    /// Like [`send`](Endpoint::send), but over a stream if one is available, however short the message
    /// is. `Ok` means queued, not arrived.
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
}
