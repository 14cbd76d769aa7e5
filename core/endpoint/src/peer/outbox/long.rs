//! The long messages of a queue: they leave in pieces, and short ones pass them.
//!
//! On a slow link or over datagrams, short messages leave in pieces, too. Those of their own flow never pass them.

use std::collections::VecDeque;

use bytes::Bytes;
use tokio::time::{Duration, Instant};

use super::{
    Outbox, Passing, Queue,
    addressed::{ADDRESSED, Lateness, PASSING},
    queues_of,
};
use crate::{
    flow::{Flow, TRANSFERS, receipt::Receipt},
    frame::{
        Kind, Lane, NAMED_REQUEST, Payload,
        piece::{MAX_SHORT_MESSAGE, PieceOf, SentPiece},
    },
    inbox::reassembly::STALL_TIMEOUT,
    limits::queue::QueueLimits,
};

/// The long messages of a queue, in order. Each is kept until its last piece is acked, so that another
/// conn can go on where the last one has ended.
#[derive(Debug, Default)]
pub(super) struct LongMessages {
    messages: VecDeque<LongMessage>,
    /// The bytes that the conn has not sent yet.
    unsent: usize,
    /// The session of the peer and the conn that pieces were last sent to.
    last_conn: Option<(u64, u64)>,
    last_piece: Option<Instant>,
    /// How many conns have taken over since a piece was acked.
    resumptions: u8,
    /// How long pieces have been sent since a short message had its turn.
    busy: Duration,
    is_shorts_turn: bool,
}

#[derive(Debug)]
struct LongMessage {
    payload: Payload,
    receipt: Option<Receipt>,
    flow: Flow,
    /// Given with the first piece, so that the ids rise in the order in which the messages leave.
    id: u64,
    total: usize,
    sent: usize,
    acked: usize,
    /// Whether its first piece was ever sent.
    has_begun: bool,
    /// How many copies of its last piece were sent and may have arrived.
    ends_sent: u8,
}

/// What a conn can carry now.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ConnCaps {
    /// The session of the peer.
    pub(crate) session: u64,
    /// Identifies the conn.
    pub(crate) conn: u64,
    /// The length of the longest message that passes long ones.
    pub(crate) max_short: usize,
    /// The length of the longest message that is sent whole.
    pub(crate) max_whole: usize,
    /// The length of the longest message that the peer accepts.
    pub(crate) max_message: usize,
    pub(crate) pieces: Pieces,
    /// The round trip without a queue.
    pub(crate) round_trip: Duration,
}

/// How a conn carries pieces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pieces {
    /// The next piece is a datagram, and may have so many bytes.
    Datagrams(usize),
    /// The next piece may have so many bytes.
    Room(usize),
}

/// What a conn sends next in a lane.
#[derive(Debug)]
pub(crate) enum Turn {
    Piece(PieceOf, SentPiece),
    /// Whole messages of at most this length.
    Whole(usize, Passing),
    /// Nothing yet. This request was next, and is removed since its caller has stopped waiting.
    Withdrawn(Payload),
    Wait,
}

/// Messages that were given up, and have to be counted.
#[derive(Debug, Default)]
pub(crate) struct GivenUp {
    /// Those that cannot have arrived.
    pub(crate) dropped: Vec<Payload>,
    /// Those that may have arrived.
    pub(crate) uncertain: Vec<Payload>,
}

impl Outbox {
    /// Decides what to send next in a lane that has long messages. `new_id` returns ever higher
    /// numbers. `claim` is asked before a piece of a request leaves, and may refuse it.
    pub(crate) fn next_turn(
        &self,
        lane: Lane,
        caps: &ConnCaps,
        new_id: impl Fn() -> u64,
        claim: impl Fn(u64) -> bool,
        now: Instant,
    ) -> (Turn, GivenUp) {
        let mut queues = self.lock();
        let queue = &mut queues[queues_of(lane)[0]];
        let limits = self.limits;
        let given_up = GivenUp::default();
        let mut scheduler =
            Scheduler { queue, caps, limits, new_id: &new_id, claim: &claim, given_up };
        let turn = scheduler.next_turn(now);
        let given_up = scheduler.given_up;
        self.on_taken(lane);
        (turn, given_up)
    }

    /// Notes that a piece has arrived. Returns its message if that is complete now.
    pub(crate) fn on_piece_acked(&self, lane: Lane, piece: SentPiece) -> Option<Payload> {
        let mut queues = self.lock();
        let slot = &mut queues[queues_of(lane)[0]].long;
        let long = slot.as_mut().filter(|it| it.last_conn.is_some_and(|it| it.1 == piece.conn))?;
        let first = long.messages.front_mut().filter(|first| first.id == piece.id)?;
        first.acked = first.acked.max(piece.end);
        long.resumptions = 0;
        debug_assert!(first.acked <= first.sent);
        if first.acked < first.total {
            return None;
        }
        let complete = long.messages.pop_front()?;
        slot.take_if(|long| long.messages.is_empty());
        self.on_taken(lane);
        complete.receipt.into_iter().for_each(Receipt::on_acked);
        Some(complete.payload)
    }

    /// Notes that the peer has restarted, and could not open a piece. Without its last one a message has not
    /// arrived, so the next session may get it.
    pub(crate) fn on_piece_unopened(&self, lane: Lane, piece: SentPiece) {
        let mut queues = self.lock();
        let mut messages =
            queues[queues_of(lane)[0]].long.iter_mut().flat_map(|long| &mut long.messages);
        if let Some(message) =
            messages.find(|message| (message.id, message.total) == (piece.id, piece.end))
        {
            message.ends_sent = message.ends_sent.saturating_sub(1);
        }
    }

    /// Removes the reply to the request `id`, unless it is short or its last piece has left. Returns whether it
    /// was there. The peer discards its earlier pieces when the next long message begins.
    pub(crate) fn withdraw_reply(&self, id: u64) -> bool {
        let mut queues = self.lock();
        let queue = &mut queues[queues_of(Lane::Bulk)[0]];
        let is_it = |payload: &Payload| payload.kind == Kind::Reply(id);
        let in_pieces = queue.long.as_mut().and_then(|long| {
            let is_unsent = |message: &LongMessage| message.ends_sent == 0;
            long.remove(long.messages.iter().position(|it| is_it(&it.payload) && is_unsent(it))?)
        });
        queue.long.take_if(|long| long.messages.is_empty());
        let was_found = in_pieces.is_some() || queue.remove_single(is_it);
        drop(queues);
        if was_found {
            self.on_taken(Lane::Bulk);
            self.wake(Lane::Bulk);
        }
        was_found
    }

    /// Removes and returns the long messages of a lane.
    pub(crate) fn take_long(&self, lane: Lane) -> GivenUp {
        let mut queues = self.lock();
        let given_up = queues[queues_of(lane)[0]].take_long();
        self.on_taken(lane);
        given_up
    }
}

impl Queue {
    /// Returns the number of long messages, and the bytes of them that are not sent yet.
    pub(super) fn long_size(&self) -> (usize, usize) {
        self.long.as_ref().map_or((0, 0), |long| (long.messages.len(), long.unsent))
    }

    /// Returns the bytes of a flow's long messages that are not sent yet.
    pub(super) fn unsent_long(&self, flow: Flow) -> usize {
        self.long_of(flow).map(|message| message.total - message.sent).sum()
    }

    /// Returns the unsent bytes of a flow's messages beyond `max_len`.
    pub(super) fn unsent_beyond(&self, flow: Flow, max_len: usize) -> usize {
        let in_pieces = self.long_of(flow).filter(|message| message.payload.bytes.len() > max_len);
        let waiting = self.singles_of(flow).map(Bytes::len).filter(|len| *len > max_len);
        in_pieces.map(|message| message.total - message.sent).chain(waiting).sum()
    }

    /// Whether the next message may be sent before the long ones are acked.
    pub(super) fn may_pass(&self, passing: Passing) -> bool {
        match passing {
            Passing::None => self.long.is_none(),
            Passing::OtherFlows
                if self.lateness != Lateness::Standing && self.first_flow() == Some(PASSING) =>
            {
                false
            }
            Passing::OtherFlows
                if self.first_flow() == Some(ADDRESSED) && self.unsent_long(PASSING) > 0 =>
            {
                false
            }
            Passing::OtherFlows => {
                self.first_flow().is_some_and(|flow| self.long_of(flow).next().is_none())
            }
            Passing::All => {
                self.long_of(TRANSFERS).next().is_none() || self.first_flow() != Some(TRANSFERS)
            }
        }
    }

    fn long_of(&self, flow: Flow) -> impl Iterator<Item = &LongMessage> {
        self.long.iter().flat_map(|long| &long.messages).filter(move |message| message.flow == flow)
    }

    fn take_long(&mut self) -> GivenUp {
        let mut given_up = GivenUp::default();
        for message in self.long.take().into_iter().flat_map(|long| long.messages) {
            let into =
                if message.ends_sent > 0 { &mut given_up.uncertain } else { &mut given_up.dropped };
            into.push(message.payload);
        }
        given_up
    }
}

/// Decides one turn.
struct Scheduler<'a> {
    queue: &'a mut Queue,
    caps: &'a ConnCaps,
    limits: QueueLimits,
    new_id: &'a dyn Fn() -> u64,
    claim: &'a dyn Fn(u64) -> bool,
    given_up: GivenUp,
}

impl Scheduler<'_> {
    fn next_turn(&mut self, now: Instant) -> Turn {
        let ConnCaps { session, max_whole, pieces, .. } = *self.caps;
        let earlier = self.queue.long.as_ref().and_then(|long| long.last_conn);
        if earlier.is_some_and(|(known, _)| known != session) {
            self.begin_again();
        }
        match pieces {
            // A longer datagram could need IP fragments, or exceed the queue of the link.
            Pieces::Datagrams(room) => self.turn_with_pieces(room, max_whole, now),
            Pieces::Room(room) => self.turn_with_pieces(room, self.caps.max_short, now),
        }
    }

    fn turn_with_pieces(&mut self, room: usize, max_short: usize, now: Instant) -> Turn {
        let ConnCaps { max_whole, round_trip, .. } = *self.caps;
        if let Some(long) = &mut self.queue.long {
            long.resume(self.caps, now);
        }
        while self.queue.long_size().1 == 0 {
            match (self.queue.first_len(), &mut self.queue.long) {
                (len, None) if len <= max_whole => return Turn::Whole(max_whole, Passing::All),
                (len, Some(long)) if len <= max_short.min(max_whole) => {
                    long.busy = if len == 0 { long.busy } else { Duration::ZERO };
                    return Turn::Whole(max_short.min(max_whole), Passing::All);
                }
                // Sent whole, it would overtake the pieces before it if they had to be sent again. So it follows them
                // in pieces. That costs its receiver a copy, which is worse than a wait only if their ack is near.
                (len, Some(_)) if len <= max_whole && round_trip <= MAX_ACK_WAIT => {
                    return Turn::Wait;
                }
                _ => (),
            }
            if !self.promote() {
                return Turn::Wait;
            }
        }
        // A short message in pieces is soon over, so those that would need pieces themselves wait for it.
        let is_cutting_short =
            self.queue.long.as_ref().is_some_and(|long| long.next_len() <= MAX_SHORT_MESSAGE);
        let max_short = if is_cutting_short { max_short.min(max_whole) } else { max_short };
        let is_slow =
            !is_cutting_short && self.queue.long.as_ref().is_some_and(|long| long.busy >= MAX_BUSY);
        while is_slow && self.queue.first_len() > max_short && self.promote() {}
        let passing = if is_slow { Passing::All } else { Passing::OtherFlows };
        self.piece_or_short(max_short, passing, room, now)
    }

    /// Lets pieces take turns with the messages that may pass them.
    fn piece_or_short(
        &mut self,
        max_short: usize,
        passing: Passing,
        room: usize,
        now: Instant,
    ) -> Turn {
        let may_pass = self.queue.len > 0
            && self.queue.first_len() <= max_short
            && self.queue.may_pass(passing);
        let Some(long) = &mut self.queue.long else { return Turn::Wait };
        if may_pass && long.is_shorts_turn {
            long.is_shorts_turn = false;
            return Turn::Whole(max_short, passing);
        }
        if let Some(request) = long.take_withdrawn(self.claim) {
            self.queue.long.take_if(|long| long.messages.is_empty());
            return Turn::Withdrawn(request);
        }
        long.cut(self.caps, room, self.new_id, now).unwrap_or(Turn::Wait)
    }

    /// Moves the next message to the long ones, or drops it if the peer accepts none so long. Returns
    /// false if there is no room.
    fn promote(&mut self) -> bool {
        let (count, unsent) = self.queue.long_size();
        if count > 0 && (count >= self.limits.messages || unsent >= self.limits.bytes) {
            return false;
        }
        let Some(flow) = self.queue.first_flow() else { return false };
        let receipt = self.queue.take_receipt();
        let Some(payload) = self.queue.pop() else { return false };
        if payload.bytes.len() > self.caps.max_message {
            self.given_up.dropped.push(payload);
            return true;
        }
        let total = PieceOf::total(&payload);
        let long = self.queue.long.get_or_insert_default();
        long.unsent += total;
        long.messages.push_back(LongMessage {
            payload,
            receipt,
            flow,
            id: 0,
            total,
            sent: 0,
            acked: 0,
            has_begun: false,
            ends_sent: 0,
        });
        true
    }

    /// Queues the long messages again for a session that has none of their pieces. Those that the session
    /// before may have received are not sent twice.
    fn begin_again(&mut self) {
        for message in self.queue.long.take().into_iter().flat_map(|long| long.messages).rev() {
            if message.ends_sent > 0 {
                self.given_up.uncertain.push(message.payload);
            } else {
                self.queue.push_front(message.flow, message.payload, message.receipt);
            }
        }
    }
}

impl LongMessages {
    /// Returns the length of the message whose piece is next; 0 if all are sent.
    pub(super) fn next_len(&self) -> usize {
        self.next_index().map_or(0, |index| self.messages[index].payload.bytes.len())
    }

    /// Returns the index of the message whose piece is next. Thousands before it may wait for their acks.
    fn next_index(&self) -> Option<usize> {
        let index = self.messages.partition_point(|message| message.sent == message.total);
        (index < self.messages.len()).then_some(index)
    }

    /// Goes back to the last ack if the conn is another one.
    fn resume(&mut self, caps: &ConnCaps, now: Instant) {
        if self.last_conn.is_none_or(|(_, conn)| conn == caps.conn) {
            return;
        }
        self.last_conn = Some((caps.session, caps.conn));
        self.resumptions = self.resumptions.saturating_add(1);
        // A peer that has discarded the beginning closes each conn that continues it.
        let is_refused = self.resumptions > MAX_RESUMPTIONS;
        let is_discarded =
            is_refused || self.last_piece.is_some_and(|last| now - last >= STALL_TIMEOUT / 2);
        for message in &mut self.messages {
            message.acked = if is_discarded { 0 } else { message.acked };
            self.unsent += message.sent - message.acked;
            message.sent = message.acked;
        }
    }

    /// Removes the message whose piece is next, if that is a request that `claim` refuses.
    fn take_withdrawn(&mut self, claim: &dyn Fn(u64) -> bool) -> Option<Payload> {
        let index = self.next_index()?;
        let LongMessage { payload, has_begun, ends_sent, .. } = &self.messages[index];
        // A call without its caller is of no use. Other requests may still be wanted for their effect.
        let may_stop =
            !has_begun || (payload.kind == Kind::Reply(NAMED_REQUEST) && *ends_sent == 0);
        if !may_stop || payload.kind.request_id(&payload.bytes).is_none_or(claim) {
            return None;
        }
        self.remove(index)
    }

    fn remove(&mut self, index: usize) -> Option<Payload> {
        let message = self.messages.remove(index)?;
        self.unsent -= message.total - message.sent;
        Some(message.payload)
    }

    /// Returns the next piece, of at most `room` bytes.
    fn cut(
        &mut self,
        caps: &ConnCaps,
        room: usize,
        new_id: &dyn Fn() -> u64,
        now: Instant,
    ) -> Option<Turn> {
        let index = self.next_index()?;
        let is_datagram = matches!(caps.pieces, Pieces::Datagrams(_));
        let previous =
            is_datagram.then(|| index.checked_sub(1).map_or(0, |before| self.messages[before].id));
        let message = &mut self.messages[index];
        if !message.has_begun {
            message.id = new_id();
        }
        let id = message.id;
        let end = message.total.min(message.sent + room);
        let range = message.sent..end;
        message.sent = end;
        message.has_begun = true;
        message.ends_sent = message.ends_sent.saturating_add(u8::from(end == message.total));
        self.unsent -= range.len();
        let pause = self.last_piece.replace(now).map_or(Duration::ZERO, |last| now - last);
        self.busy += pause.min(MAX_COUNTED_PAUSE);
        self.last_conn = Some((caps.session, caps.conn));
        self.is_shorts_turn = true;
        let piece = PieceOf { message: message.payload.clone(), id, range, previous };
        Some(Turn::Piece(piece, SentPiece { conn: caps.conn, id, end, is_datagram }))
    }
}

/// How many conns may continue a message without an ack, before it begins again. An outage can end one or two.
const MAX_RESUMPTIONS: u8 = 3;
/// The round trip up to which a conn stays idle so that it can send whole messages again.
const MAX_ACK_WAIT: Duration = Duration::from_micros(500);
/// How long short messages wait behind long ones. On a fast link that keeps all in their order.
const MAX_BUSY: Duration = Duration::from_millis(250);
/// How much of a pause between two pieces counts for that. Passing a stream that stands still gains
/// nothing.
const MAX_COUNTED_PAUSE: Duration = Duration::from_millis(90);
