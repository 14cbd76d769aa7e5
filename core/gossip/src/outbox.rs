//! What membership and broadcasts have for their caller, and the limits that they share.

pub(crate) mod queue;

use std::collections::VecDeque;

use bytes::Bytes;
use rumormill_endpoint::flow::Receipt;
use rumormill_transport_api::NodeId;
use tracing::{debug, trace};

use crate::{
    config::Config,
    message::{Body, encode_body, encode_record},
    outbox::queue::{BroadcastQueue, UpdateKey},
    output::{Output, Via},
    push_pull::PageLimit,
    signed::record::Record,
    time::Time,
};

/// The outputs that wait for `poll`, and the member updates that wait for a packet.
#[derive(Debug)]
pub(crate) struct Outbox {
    pub(crate) outputs: VecDeque<(Output, Option<Receipt>)>,
    pub(crate) updates: BroadcastQueue<UpdateKey>,
    pub(crate) page_limit: PageLimit,
    /// The length of the longest message that fits a packet.
    pub(crate) room: usize,
    pub(crate) unsent: u64,
    pub(crate) unserved: u64,
}

impl Outbox {
    pub(crate) fn new(config: &Config, now: Time) -> Self {
        Self {
            outputs: VecDeque::new(),
            updates: BroadcastQueue::new(config.members_max.saturating_mul(2).max(64)),
            page_limit: PageLimit::new(now),
            room: config.packet.max(MIN_PACKET) - SEAL_OVERHEAD,
            unsent: 0,
            unserved: 0,
        }
    }

    /// Adds an output, unless the caller does not poll.
    pub(crate) fn emit(&mut self, output: Output) {
        self.emit_with_receipt(output, None);
    }

    pub(crate) fn emit_with_receipt(&mut self, output: Output, receipt: Option<Receipt>) {
        if self.outputs.len() < MAX_OUTPUTS {
            self.outputs.push_back((output, receipt))
        } else {
            self.unsent += 1
        }
    }

    pub(crate) fn push(&mut self, to: NodeId, via: Via, bytes: Bytes) {
        self.emit(Output::Send { to, via, bytes });
    }

    pub(crate) fn push_all(&mut self, to: NodeId, via: Via, pages: Vec<Bytes>) {
        pages.into_iter().for_each(|bytes| self.push(to, via, bytes));
    }

    /// Sends a message whose only update is a record.
    pub(crate) fn send_record(&mut self, to: NodeId, via: Via, body: &Body, record: &Record) {
        self.send_updates(to, via, body, &encode_record(record));
    }

    /// Sends a message with these encoded updates, and no others.
    pub(crate) fn send_updates(&mut self, to: NodeId, via: Via, body: &Body, updates: &[u8]) {
        let mut buf = encode_body(body);
        buf.extend_from_slice(updates);
        self.push(to, via, buf.freeze());
    }

    pub(crate) fn may_serve(&mut self, to: NodeId, now: Time) -> bool {
        let is_allowed = self.page_limit.allows(to, now);
        if !is_allowed {
            debug!(%to, "dropped a request for state: too many in this second");
            self.unserved += 1;
        }
        is_allowed
    }

    pub(crate) fn serve(&mut self, to: NodeId, pages: Vec<Bytes>) {
        trace!(%to, pages = pages.len(), "sending state");
        self.page_limit.count(to, pages.len());
        self.push_all(to, Via::Stream, pages);
    }
}

/// Outputs that wait for `poll`, at most; beyond it, they are dropped and counted.
/// Only a caller that does not poll reaches it.
pub(crate) const MAX_OUTPUTS: usize = 65_536;
/// What sealing adds to a message that is sent alone: docs/reference/wire.md, "sealed frames".
const SEAL_OVERHEAD: usize = 51 + 13 + 64;
/// The smallest packet size that is used, whatever is configured.
const MIN_PACKET: usize = 960;
