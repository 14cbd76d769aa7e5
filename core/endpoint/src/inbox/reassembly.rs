//! Puts the pieces of long messages together again.

use std::{
    cmp::Ordering,
    collections::{BTreeMap, VecDeque},
    sync::{Arc, Weak},
    time::Duration,
};

use bytes::Bytes;
use rumormill_primitives::sync::Mutex;
use tokio::time::Instant;

use crate::frame::{PAYLOAD_HEAD, PayloadHead, piece::Piece};

/// The incomplete messages of one session of a peer: at most one in each lane, which all its conns
/// continue. Memory grows with the bytes that have arrived, never with the length that is claimed.
#[derive(Debug, Default)]
pub(crate) struct Reassembly {
    lanes: [Incomplete; 3],
    early: [EarlyPieces; 3],
    /// The number of open conns of the session.
    conns: usize,
}

#[derive(Debug, Default)]
struct Incomplete {
    /// The id of the latest message.
    id: u64,
    /// Whether it was delivered or dropped.
    is_done: bool,
    bytes: Vec<u8>,
}

/// The datagrams that have passed a missing piece, by their message and their offset.
#[derive(Debug, Default)]
struct EarlyPieces {
    pieces: BTreeMap<(u64, usize), Piece>,
    cost: usize,
    /// The sender has the acks of all messages below this id, so no piece of them is under way.
    floor: u64,
}

/// What a piece has brought about.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Reassembled {
    /// The message is complete. This is its payload, with the head.
    Complete(Bytes),
    /// The message is dropped: it is too long, or its beginning was not kept.
    Dropped,
    /// More pieces have to arrive, or this one has arrived before.
    Pending,
}

/// The sessions whose last conn has ended in the middle of a message, the oldest first. Their bytes are
/// bounded for all peers together, since the limit of conns no longer bounds them.
#[derive(Debug, Default)]
pub(crate) struct StalledMessages(VecDeque<Stalled>);

#[derive(Debug)]
struct Stalled {
    session: Weak<Mutex<Reassembly>>,
    bytes: usize,
    since: Instant,
}

impl Reassembly {
    /// Whether a piece of a stream continues bytes that were discarded.
    pub(crate) fn lacks_beginning(&self, lane: usize, piece: &Piece) -> bool {
        let message = &self.lanes[lane];
        match piece.id.cmp(&message.id) {
            Ordering::Less => false,
            Ordering::Equal => !message.is_done && piece.offset > message.bytes.len(),
            Ordering::Greater => piece.offset > 0,
        }
    }

    /// Returns the piece to [add](Self::add) now that this one has arrived. An early one is kept.
    pub(crate) fn order(&mut self, lane: usize, piece: Piece) -> Option<Piece> {
        let early = &mut self.early[lane];
        if piece.previous.is_none_or(|previous| previous == 0) {
            early.floor = early.floor.max(piece.id);
        }
        if early.pieces.is_empty() && self.lanes[lane].is_continued_by(&piece) {
            return Some(piece);
        }
        early.insert(piece);
        self.take_next(lane)
    }

    /// Returns an early piece whose turn has come.
    pub(crate) fn take_next(&mut self, lane: usize) -> Option<Piece> {
        let early = &mut self.early[lane];
        loop {
            let first = early.pieces.first_entry()?;
            let is_next = self.lanes[lane].is_continued_by(first.get());
            // Then the missing piece was discarded or given up, and its message is dropped.
            let is_passed = first.get().id < early.floor;
            if !is_next && !is_passed && early.cost <= MAX_EARLY_BYTES {
                return None;
            }
            let piece = first.remove();
            early.cost -= cost(&piece);
            // A sender that stops before the end counts the message itself, so only the last piece reports it here.
            let is_in_middle = piece.offset > 0 && piece.offset + piece.bytes.len() < piece.total;
            if is_next || !(is_passed && is_in_middle) {
                return Some(piece);
            }
        }
    }

    /// Adds a piece of the lane with this index. A new conn repeats the pieces that were not acked, so
    /// they may overlap.
    pub(crate) fn add(&mut self, lane: usize, piece: Piece, max_message: usize) -> Reassembled {
        let message = &mut self.lanes[lane];
        if piece.id > message.id {
            // The sender has given up the message before, and has counted it.
            *message = Incomplete { id: piece.id, ..Incomplete::default() };
        }
        if piece.id < message.id || message.is_done {
            return Reassembled::Pending;
        }
        let known = message.bytes.len();
        if piece.offset > known || known >= piece.total || piece.total > max_message + PAYLOAD_HEAD
        {
            message.finish();
            return Reassembled::Dropped;
        }
        let new = piece.bytes.get(known - piece.offset..).unwrap_or_default();
        if known + new.len() > message.bytes.capacity() {
            message.bytes.reserve_exact((2 * (known + new.len())).min(piece.total) - known);
        }
        message.bytes.extend_from_slice(new);
        if message.bytes.len() == piece.total {
            Reassembled::Complete(message.finish().into())
        } else {
            Reassembled::Pending
        }
    }

    /// Whether the latest message of a lane was delivered or dropped.
    pub(crate) fn is_done(&self, lane: usize) -> bool {
        self.lanes[lane].is_done
    }

    /// Whether the message with this id is incomplete, and will need room in an inbox.
    pub(crate) fn awaits_for_inbox(&self, lane: usize, id: u64) -> bool {
        let message = &self.lanes[lane];
        message.id == id
            && message.bytes.first().is_some_and(|first| !PayloadHead::is_reply(*first))
    }

    fn allocated(&self) -> usize {
        let early = self.early.iter().map(|early| early.cost);
        self.lanes.iter().map(|message| message.bytes.capacity()).chain(early).sum()
    }
}

impl Incomplete {
    /// Whether no piece before this one is still under way.
    fn is_continued_by(&self, piece: &Piece) -> bool {
        let Some(previous) = piece.previous else { return true };
        if piece.id > self.id {
            let is_complete = previous < self.id || (previous == self.id && self.is_done);
            piece.offset == 0 && (previous == 0 || is_complete)
        } else {
            piece.id < self.id || self.is_done || piece.offset <= self.bytes.len()
        }
    }

    fn finish(&mut self) -> Vec<u8> {
        self.is_done = true;
        std::mem::take(&mut self.bytes)
    }
}

impl EarlyPieces {
    fn insert(&mut self, mut piece: Piece) {
        // It would keep the whole buffer in which it has arrived.
        piece.bytes = Bytes::copy_from_slice(&piece.bytes);
        self.cost += cost(&piece);
        let replaced = self.pieces.insert((piece.id, piece.offset), piece);
        self.cost -= replaced.as_ref().map_or(0, cost);
    }
}

impl StalledMessages {
    /// Notes a new conn of `session`, which now accounts for its incomplete messages.
    pub(crate) fn on_conn_opened(&mut self, session: &Arc<Mutex<Reassembly>>) {
        session.lock().conns += 1;
        // The session of a peer that has restarted is gone.
        let session = Arc::downgrade(session);
        self.0.retain(|other| !other.session.ptr_eq(&session) && other.session.strong_count() > 0);
    }

    /// Notes that a conn of `session` has ended. If the incomplete messages of all sessions without one
    /// have more than `max_bytes`, the oldest ones are discarded.
    pub(crate) fn on_conn_ended(
        &mut self,
        session: &Arc<Mutex<Reassembly>>,
        max_bytes: usize,
        now: Instant,
    ) {
        let mut reassembly = session.lock();
        reassembly.conns -= 1;
        let bytes = reassembly.allocated();
        if bytes == 0 || reassembly.conns > 0 {
            return;
        }
        drop(reassembly);
        let mut all = bytes + self.0.iter().map(|other| other.bytes).sum::<usize>();
        while (all > max_bytes || self.0.len() >= MAX_STALLED)
            && let Some(oldest) = self.0.pop_front()
        {
            all -= oldest.bytes;
            oldest.discard();
        }
        self.0.push_back(Stalled { session: Arc::downgrade(session), bytes, since: now });
    }

    /// Discards the messages that no sender continues any more.
    pub(crate) fn expire(&mut self, now: Instant) {
        while let Some(oldest) = self.0.front()
            && now - oldest.since >= STALL_TIMEOUT
        {
            oldest.discard();
            self.0.pop_front();
        }
    }
}

impl Stalled {
    /// Frees the bytes. Their sender may begin its message again.
    fn discard(&self) {
        let Some(session) = self.session.upgrade() else { return };
        let mut reassembly = session.lock();
        debug_assert_eq!(reassembly.conns, 0);
        reassembly.lanes.iter_mut().for_each(|message| message.bytes = Vec::new());
        reassembly.early = Default::default();
    }
}

fn cost(piece: &Piece) -> usize {
    size_of::<Piece>() + piece.bytes.len()
}

/// The bytes of the early pieces of a lane. Beyond it, the missing piece is given up, so a sender waits well before.
pub(crate) const MAX_EARLY_BYTES: usize = 16 << 20;
/// How long an incomplete message is kept at least after its last conn has ended, if there is room.
pub(crate) const STALL_TIMEOUT: Duration = Duration::from_secs(600);
/// The maximum number of sessions with such messages. The oldest one beyond it loses them.
const MAX_STALLED: usize = 1024;

#[cfg(test)]
mod tests {
    use super::*;
    use crate::frame::Class;
    use Reassembled::{Complete, Dropped, Pending};

    const TEXT: &[u8] = b"0123456789";

    fn piece(id: u64, offset: usize, end: usize) -> Piece {
        let bytes = TEXT[offset..end].into();
        Piece { class: Class::Bulk, id, total: TEXT.len(), offset, previous: None, bytes }
    }

    /// Returns the outcomes of a piece in a datagram, except `Pending`.
    fn receive(reassembly: &mut Reassembly, previous: u64, piece: Piece) -> Vec<Reassembled> {
        let mut outcomes = Vec::new();
        let mut next = reassembly.order(1, Piece { previous: Some(previous), ..piece });
        while let Some(piece) = next {
            outcomes.push(reassembly.add(1, piece, 99));
            next = reassembly.take_next(1);
        }
        outcomes.retain(|outcome| *outcome != Pending);
        outcomes
    }

    #[test]
    fn datagrams_in_any_order_give_each_message_once() {
        let pieces = [(0, 3, 0, 4), (0, 3, 4, 10), (3, 7, 0, 2), (3, 7, 2, 10), (7, 8, 0, 10)];
        for arrivals in 0..pieces.len().pow(5) {
            let first = (0..5).map(|digit| arrivals / pieces.len().pow(digit) % pieces.len());
            let mut reassembly = Reassembly::default();
            let outcomes = first.chain((0..pieces.len()).rev()).flat_map(|index| {
                let (previous, id, offset, end) = pieces[index];
                receive(&mut reassembly, previous, piece(id, offset, end))
            });
            assert!(outcomes.eq([(); 3].map(|()| Complete(TEXT.into()))), "{arrivals}");
            assert_eq!(reassembly.allocated(), 0);
        }
    }

    #[test]
    fn messages_behind_a_discarded_one_arrive_with_the_next() {
        let mut reassembly = Reassembly::default();
        assert_eq!(receive(&mut reassembly, 0, piece(1, 5, 10)), []);
        assert_eq!(receive(&mut reassembly, 1, piece(2, 0, 10)), []);
        let outcomes = receive(&mut reassembly, 0, piece(3, 0, 10));
        assert_eq!(outcomes, [Dropped, Complete(TEXT.into()), Complete(TEXT.into())]);
    }

    #[test]
    fn a_message_that_its_sender_has_stopped_is_not_counted_for_a_lost_piece() {
        for arrived in [&[(0, 2), (4, 6)][..], &[(2, 4), (6, 8)]] {
            let mut reassembly = Reassembly::default();
            for &(offset, end) in arrived {
                assert_eq!(receive(&mut reassembly, 0, piece(1, offset, end)), []);
            }
            assert_eq!(receive(&mut reassembly, 0, piece(2, 0, 10)), [Complete(TEXT.into())]);
            assert_eq!(reassembly.allocated(), 0);
        }
    }

    #[test]
    fn a_message_without_its_beginning_is_counted_once_if_its_end_was_sent() {
        let mut reassembly = Reassembly::default();
        assert_eq!(receive(&mut reassembly, 0, piece(1, 2, 6)), []);
        assert_eq!(receive(&mut reassembly, 0, piece(1, 6, 10)), []);
        assert_eq!(receive(&mut reassembly, 0, piece(2, 0, 10)), [Dropped, Complete(TEXT.into())]);
    }

    #[test]
    fn a_piece_that_never_comes_holds_up_a_bounded_number_of_others() {
        let mut reassembly = Reassembly::default();
        let mut outcomes = receive(&mut reassembly, 0, piece(1, 5, 10));
        let count = MAX_EARLY_BYTES / size_of::<Piece>();
        for id in 2..=count as u64 {
            outcomes.extend(receive(&mut reassembly, id - 1, piece(id, 0, 10)));
            assert!(reassembly.allocated() <= MAX_EARLY_BYTES);
        }
        assert_eq!((&outcomes[0], outcomes.len()), (&Dropped, count));
    }

    #[test]
    fn overlapping_and_repeated_pieces_give_the_message_once() {
        let mut reassembly = Reassembly::default();
        let mut add = |id, offset, end| reassembly.add(1, piece(id, offset, end), 99);
        assert_eq!([add(1, 0, 4), add(1, 0, 2), add(1, 3, 7)], [Pending, Pending, Pending]);
        assert_eq!(add(1, 5, 10), Complete(TEXT.into()));
        assert_eq!([add(1, 0, 10), add(2, 0, 5), add(1, 0, 10)], [Pending, Pending, Pending]);
        assert_eq!(add(3, 0, 10), Complete(TEXT.into()), "the second was given up");
        assert_eq!([add(4, 1, 5), add(4, 5, 10)], [Dropped, Pending], "it is counted once");
    }

    #[test]
    fn memory_follows_the_bytes_and_not_the_claim() {
        let mut reassembly = Reassembly::default();
        assert_eq!(reassembly.add(1, Piece { total: 1 << 30, ..piece(1, 0, 4) }, 1 << 30), Pending);
        assert!(reassembly.allocated() <= 8);
        assert_eq!(reassembly.add(1, Piece { total: 3, ..piece(1, 0, 2) }, 99), Dropped);
        assert_eq!(reassembly.add(1, Piece { total: 200, ..piece(2, 0, 4) }, 99), Dropped);
        assert_eq!(reassembly.allocated(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn the_oldest_stalled_message_gives_way_and_one_that_goes_on_stays() {
        let (mut stalled, now) = (StalledMessages::default(), Instant::now());
        let sessions = [true, false, false, false].map(|goes_on| {
            let session = Arc::<Mutex<Reassembly>>::default();
            stalled.on_conn_opened(&session);
            session.lock().add(1, piece(1, 0, 5), 99);
            stalled.on_conn_ended(&session, 25, now);
            if goes_on {
                stalled.on_conn_opened(&session);
            }
            session
        });
        let kept = || sessions.each_ref().map(|it| !it.lock().lacks_beginning(1, &piece(1, 5, 6)));
        assert_eq!(kept(), [true, false, true, true]);
        stalled.expire(now + STALL_TIMEOUT);
        assert_eq!(kept(), [true, false, false, false]);
        let again = sessions[3].lock().add(1, piece(1, 0, 10), 99);
        assert_eq!(again, Complete(TEXT.into()), "its sender begins again");
    }
}
