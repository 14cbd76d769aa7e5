//! The events, the statistics and the final report of a client.

use std::{collections::BTreeMap, sync::Arc};

use rumormill_transport_api::{Addr, NodeId};

use super::error::{ConnectError, DisconnectReason};
use crate::{
    TopicName,
    wire::{Block, RefusedWhy},
};

/// An event of a client.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum ClientEvent {
    /// The client is connected to a broker.
    Connected {
        /// The broker's address.
        addr: Addr,
        /// The broker's node id, if it was proven.
        broker: Option<NodeId>,
    },
    /// The conn was lost. The client reconnects, unless it is being closed.
    Disconnected {
        /// The reason.
        why: Arc<DisconnectReason>,
    },
    /// An attempt to reconnect failed.
    Failed {
        /// The failure at each address.
        why: Arc<ConnectError>,
    },
    /// The broker has refused a request. If it was a Publish, its messages are lost.
    Refused {
        /// The reason.
        why: RefusedWhy,
        /// The topic of the request, if any.
        topic: Option<TopicName>,
        /// The number of messages that are lost.
        messages: u32,
        /// The broker's explanation. It can be any text: escape it before you show it.
        text: Box<str>,
    },
}

/// The statistics of a client. Most of them count published messages.
///
/// `published` is `waiting` + `in_flight` + `acknowledged` + `sent` + all of `refused` +
/// `uncertain` + `unsent`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClientStats {
    /// Messages that the client has accepted.
    pub published: u64,
    /// Their bytes, and 4 more for each message.
    pub published_bytes: u64,
    /// Messages that were sent, and of which nothing is known yet.
    pub in_flight: u64,
    /// Messages with a receipt: the broker has queued them for all subscribers.
    pub acknowledged: u64,
    /// Messages without a receipt that the broker has accepted.
    pub sent: u64,
    /// Messages that were sent and may be lost: the conn was lost, or a receipt did not come in
    /// time. Messages without a receipt count only if the broker had not granted new credit for
    /// them.
    pub uncertain: u64,
    /// Messages that were not sent before the client was closed.
    pub unsent: u64,
    /// Messages that wait to be sent now.
    pub waiting: u64,
    /// Their bytes, and 4 more for each message.
    pub waiting_bytes: u64,
    /// Messages that the broker has refused, by reason.
    pub refused: BTreeMap<RefusedWhy, u64>,
    /// Messages that have come for subscriptions.
    pub received: u64,
    /// Conns after the first one.
    pub reconnects: u64,
    /// Whether the client is connected now.
    pub is_connected: bool,
}

impl ClientStats {
    pub(super) fn on_queued(&mut self, bytes: usize) {
        self.published += 1;
        self.published_bytes += bytes as u64;
        self.waiting += 1;
        self.waiting_bytes += bytes as u64;
    }

    pub(super) fn on_queued_block(&mut self, block: &Block) {
        let messages = u64::from(block.count());
        let bytes = block.bytes().len() as u64;
        self.published += messages;
        self.published_bytes += bytes;
        self.waiting += messages;
        self.waiting_bytes += bytes;
    }

    pub(super) fn sub_waiting(&mut self, block: &Block) {
        self.waiting -= u64::from(block.count());
        self.waiting_bytes -= block.bytes().len() as u64;
    }

    pub(super) fn on_sent(&mut self, block: &Block) {
        self.sub_waiting(block);
        self.in_flight += u64::from(block.count());
    }

    pub(super) fn on_unsent(&mut self, block: &Block) {
        self.sub_waiting(block);
        self.unsent += u64::from(block.count());
    }

    pub(super) fn sub_in_flight(&mut self, messages: u64) {
        self.in_flight = self.in_flight.saturating_sub(messages);
    }

    /// Counts messages without a receipt that the broker has read.
    pub(super) fn on_accepted(&mut self, messages: u64) {
        self.sub_in_flight(messages);
        self.sent += messages;
    }

    /// Takes back messages that counted as accepted and were refused later.
    pub(super) fn undo_accepted(&mut self, messages: u64) {
        self.sent = self.sent.saturating_sub(messages);
    }

    pub(super) fn on_acknowledged(&mut self, messages: u64) {
        self.sub_in_flight(messages);
        self.acknowledged += messages;
    }

    pub(super) fn on_uncertain(&mut self, messages: u64) {
        self.sub_in_flight(messages);
        self.uncertain += messages;
    }

    pub(super) fn on_refused(&mut self, why: RefusedWhy, messages: u64) {
        *self.refused.entry(why).or_default() += messages;
    }
}

/// What a client has left behind when it was closed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[must_use]
#[non_exhaustive]
pub struct ClientReport {
    /// Messages that were never sent.
    pub unsent: u64,
    /// Messages that were sent and may be lost, since the client was created. That includes those for
    /// which a full topic still had no room.
    pub uncertain: u64,
    /// Messages that the broker has refused, since the client was created.
    pub refused: u64,
}
