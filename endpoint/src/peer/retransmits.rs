//! The unacked frames of closed conns to a peer, to be sent again.

use std::{collections::VecDeque, sync::Arc};

use bytes::Bytes;

use crate::{
    conn::{
        lanes::Lanes,
        sent_frames::{self, SentFrame},
    },
    frame::{Lane, Payload},
    peer::session::Session,
};

/// The unacked frames of closed conns, in order. They are sent again unchanged, so that a peer that
/// has received them recognizes them.
#[derive(Debug, Default)]
pub(crate) struct Retransmits {
    waiting: VecDeque<Retransmit>,
    bytes: usize,
}

/// An unacked frame of a closed conn.
#[derive(Debug)]
pub(crate) struct Retransmit {
    /// The session for which it is sealed.
    pub(crate) session: Arc<Session>,
    pub(crate) sent_frame: SentFrame,
}

impl Retransmit {
    /// Whether the peer is known not to have opened the frame, and its messages can be sent in a
    /// new one.
    pub(crate) fn is_unopened(&self) -> bool {
        self.sent_frame.is_unopened && self.sent_frame.bytes.is_some()
    }

    /// Returns the messages of the frame.
    pub(crate) fn messages(&self) -> impl Iterator<Item = Payload> {
        self.sent_frame.payloads().into_iter().filter(Payload::is_message)
    }

    fn len(&self) -> usize {
        self.sent_frame.bytes.as_ref().map_or(0, Bytes::len)
    }
}

impl Retransmits {
    /// Adds the unacked frames of a conn. Returns the oldest ones if there is no room for all.
    pub(crate) fn add_unacked(
        &mut self,
        session: &Arc<Session>,
        frames: VecDeque<SentFrame>,
    ) -> VecDeque<Retransmit> {
        // A probe only concerns its conn.
        for sent_frame in frames.into_iter().filter(|sent_frame| sent_frame.messages != [0; 3]) {
            let retransmit = Retransmit { session: session.clone(), sent_frame };
            self.bytes += retransmit.len();
            self.waiting.push_back(retransmit);
        }
        let mut displaced = VecDeque::new();
        while self.waiting.len() > MAX_RETRANSMITS || self.bytes > MAX_BYTES {
            displaced.extend(self.pop(|_| true));
        }
        displaced
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(crate) fn has(&self, lane: Lane) -> bool {
        self.has_up_to(lane, usize::MAX)
    }

    pub(crate) fn has_unopened(&self) -> bool {
        self.waiting.iter().any(Retransmit::is_unopened)
    }

    /// Whether a lane has a frame of at most `max_len` bytes.
    pub(crate) fn has_up_to(&self, lane: Lane, max_len: usize) -> bool {
        self.waiting.iter().any(|it| it.sent_frame.lane == lane && it.len() <= max_len)
    }

    /// Whether a lane has a frame of more than `len` bytes.
    pub(crate) fn has_longer(&self, lane: Lane, len: usize) -> bool {
        self.waiting.iter().any(|it| it.sent_frame.lane == lane && it.len() > len)
    }

    /// Removes and returns such frames, if their counters are below this one.
    pub(crate) fn take_longer(&mut self, lane: Lane, len: usize, below: u64) -> Vec<Retransmit> {
        let is_match = |it: &Retransmit| {
            it.sent_frame.lane == lane && it.len() > len && it.sent_frame.counter < below
        };
        std::iter::from_fn(|| self.pop(is_match)).collect()
    }

    /// Returns the ids of the requests that the peer is known not to have opened.
    pub(crate) fn unopened_requests(&self) -> Vec<u64> {
        let unopened = self.waiting.iter().filter(|retransmit| retransmit.is_unopened());
        unopened
            .flat_map(Retransmit::messages)
            .filter_map(|it| it.kind.request_id(&it.bytes))
            .collect()
    }

    /// Returns the length of the oldest frame of a lane; 0 if there is none or it was not kept.
    pub(crate) fn next_len(&self, lane: Lane) -> usize {
        let is_match = |retransmit: &&Retransmit| retransmit.sent_frame.lane == lane;
        self.waiting.iter().find(is_match).map_or(0, Retransmit::len)
    }

    /// Removes and returns the oldest frame of these lanes. Frames of more than `max_len` bytes wait
    /// for a stream, unless they are urgent.
    pub(crate) fn next(&mut self, lanes: Lanes, max_len: usize) -> Option<Retransmit> {
        self.pop(|it| {
            let lane = it.sent_frame.lane;
            lanes.has(lane) && (it.len() <= max_len || lane == Lane::Urgent)
        })
    }

    /// Removes and returns all frames of a lane.
    pub(crate) fn take(&mut self, lane: Lane) -> Vec<Retransmit> {
        std::iter::from_fn(|| self.pop(|retransmit| retransmit.sent_frame.lane == lane)).collect()
    }

    fn pop(&mut self, is_match: impl Fn(&Retransmit) -> bool) -> Option<Retransmit> {
        let index = self.waiting.iter().position(is_match)?;
        let retransmit = self.waiting.remove(index)?;
        self.bytes -= retransmit.len();
        Some(retransmit)
    }
}

/// The maximum number of frames of a peer that wait to be sent again, and of their bytes. The
/// oldest ones beyond it are given up as uncertain.
const MAX_RETRANSMITS: usize = 2048;
const MAX_BYTES: usize = 2 * sent_frames::MAX_BYTES;
