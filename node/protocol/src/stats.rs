//! What became of calls and streams.

use std::collections::BTreeMap;

use rumormill_primitives::Histogram;

use crate::{error::ErrorKind, wire::Status};

/// The counters of the protocols of a node, since its start.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Stats {
    /// The protocols that this node serves now, by name.
    pub served: BTreeMap<Box<str>, ProtocolStats>,
    /// The protocols that this node has called, by name. Those beyond the first 256 share `other protocols`,
    /// and so do calls to one node for a name that no node has served.
    pub called: BTreeMap<Box<str>, CallStats>,
    /// Requests of other nodes for names that this node does not serve.
    pub unknown: u64,
    /// Messages of other nodes that could not be decoded.
    pub malformed: u64,
    /// Calls and opens of this node that have ended with an error, by reason.
    pub errors: BTreeMap<ErrorKind, u64>,
    /// Streams that were dropped, and have then ended before the peer acked all flushed bytes.
    pub abandoned_streams: u64,
}

/// The counters of a protocol that this node serves.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct ProtocolStats {
    /// Calls whose handler has returned a reply, or streams that were passed to a handler.
    pub ok: u64,
    /// Calls whose handler has returned an error.
    pub failed: u64,
    /// Handlers that have panicked.
    pub panicked: u64,
    /// Requests that were refused for overload, or since this node leaves.
    pub busy: u64,
    /// Calls whose handler has said that it is unavailable.
    pub unavailable: u64,
    /// Calls from this node's zone that went on to other members, since no handler was free.
    pub spilled: u64,
    /// Requests of nodes that the protocol does not allow, and those that the interceptor has refused.
    pub denied: u64,
    /// Requests that did not decode, and replies that did not encode or were too long.
    pub invalid: u64,
    /// Calls whose deadline passed in the queue, in the handler, or while the reply waited for room.
    pub expired: u64,
    /// Calls that were removed from the queue, and handlers that were dropped, since their caller had gone.
    pub cancelled: u64,
    /// Calls that are queued now.
    pub queued: usize,
    /// Handlers that run now, or streams that are open.
    pub running: usize,
    /// The time from the arrival of a call to the end of its handler.
    pub latency: Histogram,
}

/// The counters of a protocol that this node calls, or to which it opens streams. A call counts once, however
/// many attempts it takes.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct CallStats {
    /// Calls that have got a reply, or streams that were opened.
    pub ok: u64,
    /// Calls that have got the error of their handler.
    pub failed: u64,
    /// Calls that have ended with another error, by reason.
    pub errors: BTreeMap<ErrorKind, u64>,
    /// Calls that were dropped before their end.
    pub cancelled: u64,
    /// Attempts that have followed a failed or refused one.
    pub retries: u64,
    /// Attempts that have begun beside a late one.
    pub hedges: u64,
    /// How often a member was left out, since it failed calls, was unavailable, or refused the protocol.
    pub left_out: u64,
    /// The time from the start of a call to its reply or error.
    pub latency: Histogram,
}

impl ProtocolStats {
    pub(crate) fn count(&mut self, status: Status) {
        *match status {
            Status::Ok | Status::Moved => &mut self.ok,
            Status::Failed | Status::Aborted => &mut self.failed,
            Status::Panicked => &mut self.panicked,
            Status::Busy | Status::UnknownProtocol => &mut self.busy,
            Status::Unavailable => &mut self.unavailable,
            Status::Denied => &mut self.denied,
            Status::InvalidRequest | Status::InvalidReply | Status::Compressed => &mut self.invalid,
        } += 1;
    }
}
