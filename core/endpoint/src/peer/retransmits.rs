//! Which conn holds each lane of a peer, and the unacked frames that earlier holders have left.

use std::{
    collections::VecDeque,
    sync::{Arc, Weak},
};

use crate::{
    frame::{Lane, Payload},
    link::{Link, sent_frames::SentFrame},
    peer::session::Session,
};

/// The frames that conns have handed over. They keep their counters, so that a peer that has received them
/// recognizes them.
///
/// A holder sends them before it seals new ones, so the limits of one conn bound them, too.
#[derive(Debug, Default)]
pub(crate) struct Retransmits {
    /// For each lane, in the order of their counters.
    waiting: [VecDeque<Retransmit>; 3],
    holders: [Weak<Holder>; 3],
}

/// What the next conn needs to take a lane over from this one.
#[derive(Debug)]
pub(crate) struct Holder {
    pub(crate) link: Arc<Link>,
    /// The session for which its frames are sealed.
    pub(crate) session: Arc<Session>,
}

/// An unacked frame that a conn has handed over.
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
        self.sent_frame.len()
    }
}

impl Retransmits {
    pub(crate) fn holder(&self, lane: Lane) -> Option<Arc<Holder>> {
        self.holders[lane as usize].upgrade()
    }

    /// Makes `conn` the holder of a lane.
    ///
    /// # Errors
    /// The conn that has to hand the lane over first.
    pub(crate) fn claim(&mut self, lane: Lane, conn: &Arc<Holder>) -> Result<(), Arc<Holder>> {
        if let Some(former) = self.holder(lane) {
            debug_assert!(!Arc::ptr_eq(&former, conn), "a conn claims a lane that it holds");
            return Err(former);
        }
        self.holders[lane as usize] = Arc::downgrade(conn);
        Ok(())
    }

    /// Frees a lane, and adds the unacked frames of its holder.
    pub(super) fn release(
        &mut self,
        lane: Lane,
        session: &Arc<Session>,
        frames: VecDeque<SentFrame>,
    ) {
        self.holders[lane as usize] = Weak::new();
        let waiting = &mut self.waiting[lane as usize];
        // A probe only concerns its conn, and the next holder cuts pieces again.
        for sent_frame in frames.into_iter().filter(|frame| frame.messages != [0; 3]) {
            waiting.push_back(Retransmit { session: session.clone(), sent_frame });
        }
        // The holder may have sent only some of the frames that it had taken over.
        waiting.make_contiguous().sort_by_key(|retransmit| retransmit.sent_frame.counter);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.waiting.iter().all(VecDeque::is_empty)
    }

    pub(crate) fn has(&self, lane: Lane) -> bool {
        !self.waiting[lane as usize].is_empty()
    }

    pub(crate) fn has_unopened(&self) -> bool {
        self.waiting.iter().flatten().any(Retransmit::is_unopened)
    }

    /// Returns the lowest counter in a lane.
    pub(crate) fn oldest(&self, lane: Lane) -> Option<u64> {
        self.oldest_up_to(lane, usize::MAX)
    }

    /// Returns the lowest counter among the frames of at most `max_len` bytes.
    pub(crate) fn oldest_up_to(&self, lane: Lane, max_len: usize) -> Option<u64> {
        let first = self.waiting[lane as usize].iter().find(|it| it.len() <= max_len)?;
        Some(first.sent_frame.counter)
    }

    /// Whether a lane has a frame of more than `len` bytes.
    pub(crate) fn has_longer(&self, lane: Lane, len: usize) -> bool {
        self.waiting[lane as usize].iter().any(|retransmit| retransmit.len() > len)
    }

    /// Removes and returns such frames.
    pub(crate) fn take_longer(&mut self, lane: Lane, len: usize) -> Vec<SentFrame> {
        let (longer, rest) = self.take(lane).into_iter().partition(|it| it.len() > len);
        self.waiting[lane as usize] = rest;
        longer.into_iter().map(|retransmit| retransmit.sent_frame).collect()
    }

    /// Returns the ids of the requests that the peer is known not to have opened.
    pub(crate) fn unopened_requests(&self) -> Vec<u64> {
        let unopened = self.waiting.iter().flatten().filter(|retransmit| retransmit.is_unopened());
        unopened
            .flat_map(Retransmit::messages)
            .filter_map(|it| it.kind.request_id(&it.bytes))
            .collect()
    }

    /// Removes and returns the oldest frame of at most `max_len` bytes.
    pub(crate) fn pop(&mut self, lane: Lane, max_len: usize) -> Option<Retransmit> {
        let waiting = &mut self.waiting[lane as usize];
        let first = waiting.remove(waiting.iter().position(|it| it.len() <= max_len)?);
        if waiting.is_empty() {
            waiting.shrink_to_fit();
        }
        first
    }

    /// Removes and returns all frames of a lane.
    pub(crate) fn take(&mut self, lane: Lane) -> VecDeque<Retransmit> {
        std::mem::take(&mut self.waiting[lane as usize])
    }
}
