//! Flows of messages to a peer, and what the layers above learn of their progress.
//!
//! Only the endpoint knows whether a message is queued, in flight, acked or given up. A layer that guessed
//! that by a timer would send a second copy just when the link is full.

use std::{collections::BTreeMap, time::Duration};

use rumormill_transport_api::{NodeId, sync::Mutex};
use tokio::{sync::Notify, time::Instant};

use crate::{
    conn::window::MIN_BYTES_PER_SECOND,
    frame::piece::{MAX_SHORT_MESSAGE, Piece},
};

/// Messages to a peer that keep their order, and take turns with those of other flows. It is not on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Flow(u64);

/// The state of a flow, and of the conn that carries it.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct FlowStatus {
    /// The bytes of the flow that are not sent yet.
    pub queued: usize,
    /// The part of them in long messages, which short ones pass.
    pub queued_long: usize,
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
    /// The pieces of a message that is long, or takes long on its link.
    Pieces,
}

/// What gossip learns of its long messages, for all peers together.
#[derive(Debug, Default)]
pub(crate) struct GossipFlows {
    taken: Notify,
    /// Until when further frames of a peer's backlog are expected, for each kind of [`Arriving`].
    backlog_until: Mutex<[Option<Instant>; 2]>,
    /// The message of each peer of which some pieces have arrived. Stalled ones are removed when one is added.
    incomplete: Mutex<BTreeMap<NodeId, Incomplete>>,
}

#[derive(Clone, Copy, Debug)]
struct Incomplete {
    /// From when on it counts as a long message.
    long_from: Instant,
    stalled_at: Instant,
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
        let is_long = |message: &Incomplete| (message.long_from..message.stalled_at).contains(&now);
        if self.incomplete.lock().values().any(is_long) {
            return Some(Arriving::Pieces);
        }
        let until = *self.backlog_until.lock();
        [Arriving::Pieces, Arriving::Messages]
            .into_iter()
            .find(|kind| until[*kind as usize] > Some(now))
    }

    /// Notes a frame that others follow, and the pause before it. The next one may take as long.
    pub(crate) fn on_backlog(&self, kind: Arriving, len: usize, pause: Duration) {
        let transfer_time = pause.min(Duration::from_secs_f64(len as f64 / MIN_BYTES_PER_SECOND));
        let until = &mut self.backlog_until.lock()[kind as usize];
        *until = (*until).max(Some(Instant::now() + transfer_time + PROGRESS_TIMEOUT));
    }

    /// Notes a piece. Unless it is the last one, the rest is under way, however many conns share the link.
    pub(crate) fn on_piece(&self, from: NodeId, piece: &Piece) {
        let incomplete = &mut *self.incomplete.lock();
        let earlier = incomplete.remove(&from).filter(|_| piece.offset > 0);
        if piece.offset + piece.bytes.len() == piece.total {
            return;
        }
        let now = Instant::now();
        let long_from = match earlier {
            Some(earlier) => earlier.long_from,
            None => {
                incomplete.retain(|_, message| now < message.stalled_at);
                if piece.total > MAX_SHORT_MESSAGE { now } else { now + PROGRESS_TIMEOUT }
            }
        };
        incomplete.insert(from, Incomplete { long_from, stalled_at: now + PIECE_TIMEOUT });
    }
}

/// The flow of refusals and of reports on requests. No protocol has an empty name.
pub(crate) const SIGNALS: Flow = Flow::named(b"");
/// How much later than its length explains a frame or its ack may come, on a conn that makes progress.
pub(crate) const PROGRESS_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the next piece of a message may take: as long as a stream may be silent by default.
const PIECE_TIMEOUT: Duration = Duration::from_secs(5);
