//! Flows of messages to a peer, and what the layers above learn of their progress.
//!
//! Only the endpoint knows whether a message is queued, in flight, acked or given up. A layer that guessed
//! that by a timer would send a second copy just when the link is full.

pub(crate) mod queued;
pub(crate) mod receipt;

use std::{collections::BTreeMap, time::Duration};

use rumormill_primitives::sync::Mutex;
use rumormill_transport_api::NodeId;
use tokio::{sync::Notify, time::Instant};

pub use self::receipt::{Receipt, Tracker};

/// Messages to a peer that keep their order, and take turns with those of other flows. It is not on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Flow(u64);

/// The state of a flow, and of the conn that carries it.
#[derive(Clone, Copy, Debug, Default)]
#[non_exhaustive]
pub struct FlowStatus {
    /// The bytes of the flow that are not sent yet.
    pub queued: usize,
    /// The part of them in long messages, which short ones pass.
    pub queued_long: usize,
    /// The bytes that all flows of its queue may have together.
    pub max_queued: usize,
    /// The bytes of all flows that are sent and not acked.
    pub in_flight: usize,
    /// The bytes that may be in flight.
    pub window: usize,
    /// The length of a message that makes others wait only briefly.
    pub max_piece: usize,
    /// Whether the conn carries datagrams. It cannot cut a longer message, and loses it with any fragment.
    pub has_datagrams: bool,
    /// The bytes per second that the flow gets at most, as the window has it now.
    pub capacity: f64,
    /// The round trip without a queue.
    pub round_trip: Duration,
    /// What the bytes in flight add to that.
    pub queue_delay: Duration,
    /// How long the last ack was held up, at the peer or on its way back.
    pub ack_delay: Duration,
    /// Whether no ack is overdue.
    pub has_progress: bool,
    /// Whether a frame is missing that the endpoint will send again.
    pub is_recovering: bool,
}

/// What peers have under way to this node, beyond what the link carries at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
// Complete: a message is short or long.
pub enum Arriving {
    /// Short messages, each of which shows progress.
    Messages,
    /// The pieces of a long message.
    Pieces,
}

/// What gossip learns of its long messages, for all peers together.
#[derive(Debug, Default)]
pub(crate) struct GossipFlows {
    taken: Notify,
    /// Until when further frames of a peer's backlog are expected.
    backlog_until: Mutex<Option<Instant>>,
    /// The peers of whose message a part has arrived, and until when the next part is expected. Stalled ones are
    /// removed when one is added.
    incomplete: Mutex<BTreeMap<NodeId, Instant>>,
}

impl Flow {
    /// The flow of all messages that name no other.
    pub const DEFAULT: Self = Self(0);

    /// Returns the flow with this name, by its FNV-1a hash.
    pub const fn named(mut name: &[u8]) -> Self {
        let mut hash: u64 = 0xcbf2_9ce4_8422_2325;
        while let [byte, rest @ ..] = name {
            hash = (hash ^ *byte as u64).wrapping_mul(0x100_0000_01b3);
            name = rest;
        }
        Self(hash)
    }

    /// Returns another flow that belongs to the same name.
    pub(crate) fn counterpart(self) -> Self {
        Self(!self.0)
    }
}

impl GossipFlows {
    pub(crate) fn on_taken(&self) {
        self.taken.notify_one();
    }

    /// Waits until a conn has taken a message. Only one task may wait. Cancel-safe.
    pub(crate) async fn taken(&self) {
        self.taken.notified().await;
    }

    /// Returns what is under way to this node; `None` if no peer shows a backlog.
    pub(crate) fn arriving(&self) -> Option<Arriving> {
        let now = Instant::now();
        if self.incomplete.lock().values().any(|until| now < *until) {
            return Some(Arriving::Pieces);
        }
        (*self.backlog_until.lock() > Some(now)).then_some(Arriving::Messages)
    }

    /// Notes a frame that others follow.
    pub(crate) fn on_backlog(&self) {
        *self.backlog_until.lock() = Some(Instant::now() + BACKLOG_TIMEOUT);
    }

    /// Notes a piece. Unless its message is done, the rest is under way, however many conns share the link.
    pub(crate) fn on_piece(&self, from: NodeId, is_done: bool) {
        if is_done {
            self.incomplete.lock().remove(&from);
        } else {
            self.on_part(from, Duration::ZERO);
        }
    }

    /// Notes a part of a message, whose next part is not reported before `pause` has passed.
    pub(crate) fn on_part(&self, from: NodeId, pause: Duration) {
        let now = Instant::now();
        let mut incomplete = self.incomplete.lock();
        if incomplete.insert(from, now + pause + PROGRESS_TIMEOUT).is_none() {
            incomplete.retain(|_, until| now < *until);
        }
    }
}

/// The flow of refusals and of reports on requests. No protocol has an empty name.
pub(crate) const SIGNALS: Flow = Flow::named(b"");
/// The flow of [transfers](crate::Endpoint::transfer), in which no message passes another.
pub(crate) const TRANSFERS: Flow = Flow::named(b"\0transfers");
/// How much later than its length explains a frame or its ack may come, on a conn that makes progress.
pub(crate) const PROGRESS_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a backlog counts after its last frame. Frames on a full link follow each other sooner. Repair waits
/// for a backlog, so a longer time would let each burst on a quick link hold it up.
const BACKLOG_TIMEOUT: Duration = Duration::from_millis(200);
