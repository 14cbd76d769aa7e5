//! Channels: the part of the traffic with a node that is bound to one address.
//!
//! Counters, acks and pieces assume that one conn carries a lane at a time. So each address at which a node is
//! reached by `send_to` has a [`Peer`] of its own on both sides, with its own queues, keys and replay windows. The
//! dialer names it in the handshake. The *main* peer of a node has no channel, and chooses among routes.

use std::num::NonZeroU64;

use bytes::Bytes;
use rumormill_transport_api::Addr;

use super::{Peer, route::Route};
use crate::frame::Lane;

/// Identifies a channel between two nodes. The node that first dials it draws the id at random.
pub(crate) type ChannelId = NonZeroU64;

impl Peer {
    /// Returns the address that a channel dials; `None` for a main peer, and for a channel of accepted streams.
    pub(crate) fn address(&self) -> Option<Addr> {
        self.lock().address.clone()
    }

    pub(crate) fn is_channel_to(&self, addr: &Addr) -> bool {
        let state = self.lock();
        !state.is_forgotten && state.address.as_ref() == Some(addr)
    }

    /// Removes the unacked frames, and returns the messages of `send_to` that a stateless reset has refused.
    pub(crate) fn take_unopened(&self) -> Vec<Bytes> {
        let mut messages = Vec::new();
        let frames = self.retransmits().take(Lane::Heavy);
        for frame in frames {
            // A message for an id must reach no other node, and a frame does not show how it was sent.
            if frame.is_unopened() && frame.sent_frame.is_carried && self.outbox.is_only_addressed()
            {
                self.counters.recalled(frame.sent_frame.messages);
                messages.extend(frame.messages().map(|message| message.bytes));
            } else {
                self.give_up_frame(&frame.sent_frame);
            }
        }
        messages
    }

    /// Sets the address of a channel, and the routes that it stands for.
    pub(crate) fn set_address(&self, address: Option<Addr>, routes: Vec<Route>) {
        debug_assert!(self.channel.is_some(), "a main peer has routes instead");
        self.lock().address = address;
        self.set_routes(routes);
        self.substitute_unroutable();
    }
}
