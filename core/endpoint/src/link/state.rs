//! The state of a conn, which is under one lock.
//!
//! The read loop takes that lock to note a frame. The write loop takes it for each step, and a sender takes it to
//! [flush](super::unflushed) its messages. Both number, seal and write a frame before they release it, so frames
//! leave in the order of their numbers. Only a long or unfinished write goes on without the lock.
//!
//! Its holder may take the locks of the peer, its outbox and its requests. So no holder of those takes this one.

use std::{collections::VecDeque, time::Duration};

use bytes::Bytes;
use rumormill_pool::internal::saturating_add;
use rumormill_transport_api::{AnyWriter, Batch, Delivery};
use tokio::time::Instant;

use crate::{
    ack::PendingAcks,
    flow::queued::Queued,
    frame::Lane,
    link::sent_frames::SentFrames,
    session::{CachedKey, Sequence},
};

/// All that changes with the frames of a conn, except for what only its read loop knows.
#[derive(Debug)]
pub(crate) struct ConnState {
    /// The frames that were sent and not acked yet.
    pub(crate) sent_frames: SentFrames,
    /// The acks that were not sent yet.
    pub(crate) pending_acks: PendingAcks,
    /// Handshake messages to send between the frames. Only datagrams need them.
    pub(crate) handshake_messages: VecDeque<Bytes>,

    /// `None` while the write loop waits for the transport, and before and after that loop.
    pub(crate) writer: Option<AnyWriter>,
    /// The frames that are sealed, until the writer takes them.
    pub(crate) batch: Batch,
    pub(crate) last_write: Write,
    /// The session key of the last frame.
    pub(crate) key: CachedKey,
    /// The position of the next encrypted frame.
    pub(crate) sequence: Sequence,

    /// For each lane, an id that is new whenever the conn takes it over. Pieces then resume at their last ack.
    pub(crate) holder_ids: [u64; 3],
    /// The lanes that share the window, the one whose turn it is first.
    pub(crate) turns: [Lane; 2],
    /// Memory for the messages that are taken out of the outbox. It is empty between frames.
    pub(crate) taken: Vec<Queued>,
    /// Whether the last frame with bulk messages had several.
    pub(crate) has_coalesced: bool,
    /// The length of the longest frame that the conn takes over, while its path drops IP fragments.
    pub(crate) max_unfragmented: Option<usize>,
    /// Until when what is too long for datagrams waits for a stream, in each lane.
    pub(crate) stream_deadlines: [Option<Instant>; 3],
    /// When the write loop takes its next step at the latest.
    pub(crate) wakes_at: Instant,
    /// When a message or a piece of one was last sent.
    pub(crate) last_message: Instant,
    /// When a frame with more than acks was last sent or received.
    pub(crate) last_frame: Instant,
    /// Whether the other side has shut the conn down before this one. A firewall can only reset it.
    pub(crate) has_end_of_file: bool,
}

/// How far the transport has come with a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Write {
    Accepted,
    /// No frame is sealed until the write loop has finished it.
    Unfinished {
        frames: usize,
        bytes: usize,
    },
    Failed,
}

impl ConnState {
    pub(crate) fn new(delivery: Delivery, handshake_time: Duration, now: Instant) -> Self {
        Self {
            sent_frames: SentFrames::new(delivery, handshake_time, now),
            pending_acks: PendingAcks::new(delivery, now),
            handshake_messages: VecDeque::new(),
            writer: None,
            batch: Batch::default(),
            last_write: Write::Accepted,
            key: CachedKey::default(),
            sequence: Sequence::default(),
            holder_ids: [0; 3],
            turns: [Lane::Heavy, Lane::Bulk],
            taken: Vec::new(),
            has_coalesced: false,
            max_unfragmented: None,
            stream_deadlines: [None; 3],
            wakes_at: now,
            last_message: now,
            last_frame: now,
            has_end_of_file: false,
        }
    }

    /// Returns when anything was sent or received last.
    pub(crate) fn last_activity(&self) -> Instant {
        self.sent_frames.last_activity().max(self.pending_acks.last_activity())
    }

    /// Returns when the conn has been idle for this long.
    pub(crate) fn idle_at(&self, idle: Duration) -> Instant {
        saturating_add(self.last_activity(), idle)
    }

    /// Whether single bulk messages take turns with the frames of the peer, as those of one caller do. No other
    /// message is likely to join the next one then.
    pub(crate) fn has_single_sender(&self) -> bool {
        !self.has_coalesced && self.pending_acks.has_new()
    }

    /// Returns the earliest of `due` and the deadlines of the messages that wait for a stream.
    pub(crate) fn next_deadline(&self, due: Option<Instant>) -> Option<Instant> {
        self.stream_deadlines.into_iter().chain([due]).flatten().min()
    }
}
