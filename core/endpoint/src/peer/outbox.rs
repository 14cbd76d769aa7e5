//! The queues of messages to one peer.

mod addressed;
pub(crate) mod long;
mod queue;

use std::{
    ops::{Index, IndexMut},
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
};

use bytes::Bytes;
use rumormill_primitives::sync::{Mutex, MutexGuard};
use rumormill_transport_api::{Batch, Message};
use tokio::{
    sync::Notify,
    time::{Duration, Instant},
};

use self::queue::{MAX_COPIED_MESSAGE, Queue};
use crate::{
    error::SendError,
    flow::{Flow, queued::Queued, receipt::Receipt},
    frame::{Class, Kind, Lane, PAYLOAD_HEAD, Payload, piece::MAX_SHORT_MESSAGE},
    limits::queue::{OVERHEAD, QueueLimits},
    link::{
        Link,
        lanes::{AtomicLanes, Lanes},
        unflushed::Unflushed,
        window::SendWindow,
    },
};

/// The queues of messages to one peer: one for each class, and one for urgent messages that are too
/// long for packets. Pushing never waits.
#[derive(Debug)]
pub(crate) struct Outbox {
    queues: Mutex<Queues>,
    /// The lanes that may have messages. A conn takes no lock for the others.
    used_lanes: AtomicLanes,
    is_addressed: AtomicBool,
    is_over_datagrams: AtomicBool,
    /// How many urgent messages had left their queues when a conn last looked.
    urgent_taken: AtomicU64,
    /// Notified when bulk messages were taken, and there is room for [more](Outbox::wait_for_room).
    room: Notify,
    limits: QueueLimits,
    is_closed: AtomicBool,
    /// The bytes that a named protocol queues ahead of the conn: as many as that has in its window.
    ahead: AtomicUsize,
    /// The same for `send_to`.
    addressed_ahead: AtomicUsize,
    /// Whether the conn of bulk messages was saturated at its last ack.
    is_saturated: AtomicBool,
    /// Its round trip at that time, in microseconds.
    base_micros: AtomicU64,
}

/// The queues, by the indexes of [`queues_of`], and the conns that may carry them.
#[derive(Debug, Default)]
struct Queues {
    all: [Queue; 4],
    conns: Vec<Arc<Link>>,
}

/// What [`Outbox::take`] may take.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Room {
    /// The length of the messages with their heads. The first one is taken even if it is longer.
    pub(crate) bytes: usize,
    pub(crate) count: usize,
    /// The length of the longest message.
    pub(crate) max_len: usize,
    pub(crate) passing: Passing,
}

/// Which messages may pass long ones that are not acked yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Passing {
    None,
    /// Those of flows without a long message.
    OtherFlows,
    All,
}

/// What a flow has not sent yet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Backlog {
    pub(crate) bytes: usize,
    /// The part of them in long messages.
    pub(crate) long_bytes: usize,
    /// The other flows with which it shares the conn.
    pub(crate) rivals: usize,
}

/// The ends of all queues at one moment.
#[derive(Debug)]
pub(crate) struct QueuePositions([u64; 4]);

/// The outcome of [`Outbox::push`].
#[derive(Debug)]
pub(crate) struct Pushed {
    /// How many messages were queued.
    pub(crate) count: u64,
    /// How many older messages gave way.
    pub(crate) displaced: u64,
    /// Whether no other message was queued in the lane.
    pub(crate) is_first: bool,
    /// The cost of all messages in the queue.
    pub(crate) queued: usize,
    /// Wakes the conn of the lane; `None` if no conn carries it.
    pub(crate) unflushed: Option<Unflushed>,
}

impl Outbox {
    pub(crate) fn new(limits: QueueLimits) -> Self {
        Self {
            queues: Mutex::default(),
            used_lanes: AtomicLanes::default(),
            is_addressed: AtomicBool::new(false),
            urgent_taken: AtomicU64::new(0),
            room: Notify::new(),
            limits,
            is_over_datagrams: AtomicBool::new(false),
            is_closed: AtomicBool::new(false),
            ahead: AtomicUsize::new(MAX_AHEAD),
            addressed_ahead: AtomicUsize::new(MAX_AHEAD),
            is_saturated: AtomicBool::new(false),
            base_micros: AtomicU64::new(0),
        }
    }

    /// Adds a conn, which is woken for the messages of its [lanes](Link::lanes).
    pub(crate) fn add_conn(&self, link: &Arc<Link>) {
        self.lock().conns.push(link.clone());
    }

    pub(crate) fn remove_conn(&self, link: &Arc<Link>) {
        self.lock().conns.retain(|other| !Arc::ptr_eq(other, link));
    }

    /// Notes what the conn of bulk messages carries, or that there is none.
    pub(crate) fn follow(&self, window: Option<&SendWindow>) {
        self.ahead.store(window.map_or(MAX_AHEAD, SendWindow::size).min(MAX_AHEAD), Relaxed);
        self.is_saturated.store(window.is_some_and(SendWindow::has_queue), Relaxed);
        self.base_micros
            .store(window.map_or(0, |window| window.rtt().base().as_micros() as u64), Relaxed);
    }

    pub(crate) fn base_round_trip(&self) -> Duration {
        Duration::from_micros(self.base_micros.load(Relaxed))
    }

    pub(crate) fn is_saturated(&self) -> bool {
        self.is_saturated.load(Relaxed)
    }

    /// Adds `payload` to its queue in `lane`.
    ///
    /// Control and gossip messages lose their value with time, so the oldest ones are displaced.
    /// Bulk messages are not.
    ///
    /// # Errors
    /// [`SendError::Full`], or [`SendError::UnknownPeer`] after [`close`](Self::close).
    pub(crate) fn push(&self, lane: Lane, payload: Payload) -> Result<Pushed, SendError> {
        self.push_in(lane, Flow::DEFAULT, payload, false)
    }

    /// Like [`push`](Self::push), behind the messages of `flow` alone. `ends_frame` keeps later messages out
    /// of its frame.
    pub(crate) fn push_in(
        &self,
        lane: Lane,
        flow: Flow,
        payload: Payload,
        ends_frame: bool,
    ) -> Result<Pushed, SendError> {
        let class = payload.class;
        let len = payload.bytes.len();
        self.push_with(lane, flow, class, len, |queue| queue.push(flow, payload, ends_frame))
    }

    /// Like [`push_in`](Self::push_in). If there is room, the `receipt` is taken along.
    pub(crate) fn push_with_receipt(
        &self,
        lane: Lane,
        flow: Flow,
        payload: Payload,
        receipt: &mut Option<Receipt>,
    ) -> Result<Pushed, SendError> {
        self.push_with(lane, flow, payload.class, payload.bytes.len(), |queue| {
            match receipt.take() {
                Some(receipt) => queue.push_with_receipt(flow, payload, receipt),
                None => queue.push(flow, payload, false),
            }
        })
    }

    /// Like [`push_in`](Self::push_in) for a bulk payload that does not end its frame. A short one is copied, so
    /// its bytes need not be shared. It may be [dropped](Self::drop_abandoned) once it `expires`.
    pub(crate) fn push_borrowed(
        &self,
        flow: Flow,
        kind: Kind,
        bytes: &Bytes,
        expires: Option<Instant>,
    ) -> Result<Pushed, SendError> {
        let push = |queue: &mut Queue| {
            if bytes.len() <= MAX_COPIED_MESSAGE {
                queue.push_encoded(flow, kind, bytes.len(), [&bytes[..]]);
            } else {
                queue.push(flow, Payload { class: Class::Bulk, kind, bytes: bytes.clone() }, false);
            }
        };
        self.push_with(Lane::Bulk, flow, Class::Bulk, bytes.len(), |queue| {
            queue.push_until(flow, expires, push);
        })
    }

    /// Adds a copy of a bulk message.
    ///
    /// # Errors
    /// As for [`push`](Self::push).
    pub(crate) fn push_slice(&self, message: &[u8]) -> Result<Pushed, SendError> {
        self.push_with(Lane::Bulk, Flow::DEFAULT, Class::Bulk, message.len(), |queue| {
            queue.push_encoded(Flow::DEFAULT, Kind::Message, message.len(), [message]);
        })
    }

    /// Adds copies of bulk messages, in order, as long as there is room.
    ///
    /// # Errors
    /// [`SendError::Full`] if there is no room for the first one, and otherwise as for
    /// [`push`](Self::push).
    pub(crate) fn push_all(&self, messages: &Batch) -> Result<Pushed, SendError> {
        let mut queues = self.lock();
        if self.is_closed.load(Relaxed) {
            return Err(SendError::UnknownPeer);
        }
        let queue = &mut queues[Class::Bulk as usize];
        let before = queue.len;
        let is_first = queue.len == 0;
        let cost = messages.bytes() + messages.len() * OVERHEAD;
        let fits = queue.has_room_for(messages.len(), cost, self.limits);
        match messages.copies().filter(|_| fits) {
            Some(copies) => queue.push_copies(copies, messages.len(), cost),
            None => {
                let fits = |message: &Message<'_>, queue: &Queue| {
                    queue.has_room(message.len() + OVERHEAD, self.limits)
                };
                for message in messages.iter() {
                    if !fits(&message, queue) {
                        break;
                    }
                    let len = message.len();
                    let slices = message.slices();
                    queue.push_encoded(Flow::DEFAULT, Kind::Message, len, slices);
                }
            }
        }
        let count = (queue.len - before) as u64;
        if count == 0 {
            return Err(SendError::Full);
        }
        let queued = queue.cost;
        let unflushed = self.on_pushed(&queues, Lane::Bulk);
        Ok(Pushed { count, displaced: 0, is_first, queued, unflushed })
    }

    fn push_with(
        &self,
        lane: Lane,
        flow: Flow,
        class: Class,
        len: usize,
        push: impl FnOnce(&mut Queue),
    ) -> Result<Pushed, SendError> {
        let mut queues = self.lock();
        if self.is_closed.load(Relaxed) {
            return Err(SendError::UnknownPeer);
        }
        let is_first = queues_of(lane).iter().all(|queue| queues[*queue].len == 0);
        let queue = &mut queues[if lane == Lane::Heavy { URGENT_STREAM } else { class as usize }];
        let cost = len + OVERHEAD;
        let mut displaced = 0;
        if self.limits.bytes < cost {
            return Err(SendError::Full);
        }
        while !queue.admits(flow, class, len, self.limits) {
            if class == Class::Bulk || queue.pop_of_longest().is_none() {
                return Err(SendError::Full);
            }
            displaced += 1;
        }
        push(queue);
        let queued = queue.cost;
        let unflushed = self.on_pushed(&queues, lane);
        Ok(Pushed { count: 1, displaced, is_first, queued, unflushed })
    }

    /// Notes messages in `lane`, and returns what wakes its conn.
    fn on_pushed(&self, queues: &Queues, lane: Lane) -> Option<Unflushed> {
        // Set first: a conn that gets the lane just now either is found here, or finds the messages.
        self.used_lanes.insert(lane);
        queues.conns.iter().find(|link| link.lanes().has(lane)).map(Unflushed::of)
    }

    /// Refuses further messages: the peer was removed.
    pub(crate) fn close(&self) {
        // With the lock, no message is pushed after the return.
        let _queues = self.lock();
        self.is_closed.store(true, Relaxed);
        self.room.notify_waiters();
    }

    /// Returns the length of the longest message for which there can be room.
    pub(crate) fn max_message(&self) -> usize {
        self.limits.bytes.saturating_sub(OVERHEAD)
    }

    /// Waits until `flow` has little in the queue for bulk messages, and there is room for a message of `len`
    /// bytes. Cancel-safe.
    ///
    /// # Errors
    /// [`SendError::UnknownPeer`] after [`close`](Self::close).
    pub(crate) async fn wait_for_room(&self, flow: Flow, len: usize) -> Result<(), SendError> {
        loop {
            let mut taken = pin!(self.room.notified());
            // What is taken from here on is not missed.
            taken.as_mut().enable();
            if self.is_ready_for(flow, len)? {
                return Ok(());
            }
            taken.await;
        }
    }

    /// Whether [`wait_for_room`](Self::wait_for_room) would return at once, or its error.
    pub(crate) fn is_ready_for(&self, flow: Flow, len: usize) -> Result<bool, SendError> {
        let queue = &self.lock()[Class::Bulk as usize];
        if self.is_closed.load(Relaxed) {
            return Err(SendError::UnknownPeer);
        }
        // Short messages pass long ones, so they do not wait for them here either.
        let is_short = (1..=MAX_SHORT_MESSAGE).contains(&len);
        let long = if is_short { 0 } else { queue.unsent_long(flow) };
        let (count, cost) = queue.size_of(flow);
        // The deadline of a call is written when it is queued, and a late reply is sent while later ones follow it.
        let ahead = if flow == Flow::DEFAULT { MAX_AHEAD } else { self.ahead.load(Relaxed) };
        let is_relaxed =
            count <= self.limits.messages / 2 && cost + long <= ahead.min(self.limits.bytes / 2);
        Ok(is_relaxed && queue.admits(flow, Class::Bulk, len, self.limits))
    }

    /// Returns what a flow has queued. Its rivals have at least `min_cost` queued.
    pub(crate) fn backlog(&self, lane: Lane, flow: Flow, min_cost: usize) -> Backlog {
        let queue = &self.lock()[queues_of(lane)[0]];
        let (count, cost) = queue.size_of(flow);
        Backlog {
            bytes: cost - count * (OVERHEAD - PAYLOAD_HEAD) + queue.unsent_long(flow),
            long_bytes: queue.unsent_beyond(flow, MAX_SHORT_MESSAGE),
            rivals: queue.rivals_of(flow, min_cost),
        }
    }

    /// Removes the withdrawn requests with which a flow of bulk messages begins, or all its messages if they have
    /// expired. Returns their number.
    pub(crate) fn drop_abandoned(
        &self,
        flow: Flow,
        is_withdrawn: impl Fn(u64) -> bool,
        now: Instant,
    ) -> usize {
        let queue = &mut self.lock()[Class::Bulk as usize];
        let pop =
            || queue.pop_request(flow, &is_withdrawn).or_else(|| queue.pop_expired(flow, now));
        let count = std::iter::from_fn(pop).count();
        if count > 0 {
            self.on_taken(Lane::Bulk);
        }
        count
    }

    /// Returns the position behind the last bulk message.
    pub(crate) fn bulk_position(&self) -> u64 {
        self.lock()[Class::Bulk as usize].end()
    }

    /// Whether there are bulk messages, and so few that they are hardly worth a frame.
    pub(crate) fn has_little_bulk(&self) -> bool {
        self.used_lanes().has(Lane::Bulk)
            && (1..MIN_WORTHWHILE_BYTES).contains(&self.lock()[Class::Bulk as usize].cost)
    }

    /// Puts payloads that were taken before back to the front, even if there is no room.
    pub(crate) fn put_back(&self, payloads: Vec<Payload>) {
        let mut queues = self.lock();
        for payload in payloads.into_iter().rev() {
            queues[payload.class as usize].push_front(Flow::DEFAULT, payload, None);
        }
        drop(queues);
        self.wake(Lane::Urgent);
        self.wake(Lane::Bulk);
    }

    /// Has the conn that carries `lane` look for its messages.
    fn wake(&self, lane: Lane) {
        let unflushed = self.on_pushed(&self.lock(), lane);
        drop(unflushed);
    }

    /// Returns the lanes that may have messages. That takes no lock.
    pub(crate) fn used_lanes(&self) -> Lanes {
        self.used_lanes.get()
    }

    /// Moves messages of `lane` to `into`, the most urgent first, as long as there is room. Returns
    /// whether a long message was in the way.
    pub(crate) fn take(&self, lane: Lane, mut room: Room, into: &mut Vec<Queued>) -> bool {
        let mut queues = self.lock();
        let mut has_long = false;
        let mut gathered = into.iter().map(Queued::len).sum();
        for queue in queues_of(lane) {
            let queue = &mut queues[*queue];
            queue.update_lateness(self.delivery());
            let is_held_up =
                |queue: &Queue| !queue.may_pass(room.passing) || queue.first_len() > room.max_len;
            while !is_held_up(queue)
                && let Some((next, max_gathered)) = queue.take(room, gathered)
            {
                gathered += next.len();
                room.bytes = room
                    .bytes
                    .saturating_sub(next.len())
                    .min(max_gathered.saturating_sub(gathered));
                room.count -= next.count();
                into.push(next);
            }
            has_long |= is_held_up(queue);
        }
        if queues.is_empty(lane) {
            self.used_lanes.remove(lane);
        }
        if lane == Lane::Urgent {
            let taken = queues_of(lane).iter().map(|queue| queues[*queue].taken).sum();
            self.urgent_taken.store(taken, Relaxed);
        }
        if !into.is_empty() {
            self.on_taken(lane);
        }
        has_long
    }

    /// Wakes the tasks that wait for room.
    fn on_taken(&self, lane: Lane) {
        if lane != Lane::Urgent {
            self.room.notify_waiters();
        }
    }

    /// Removes and returns all messages of `lane`, the most urgent first.
    pub(crate) fn take_all(&self, lane: Lane) -> Vec<Payload> {
        let mut taken = Vec::new();
        let mut queues = self.lock();
        for queue in queues_of(lane) {
            taken.extend(std::iter::from_fn(|| queues[*queue].pop()));
        }
        self.on_taken(lane);
        taken
    }

    /// Moves messages longer than `max_len` from the front of [`Lane::Urgent`] to [`Lane::Heavy`].
    /// Returns whether there was any, and adds the messages that they displace to `displaced`.
    pub(crate) fn divert(&self, max_len: usize, displaced: &mut Vec<Payload>) -> bool {
        let mut queues = self.lock();
        let mut has_diverted = false;
        for queue in queues_of(Lane::Urgent) {
            while max_len < queues[*queue].first_len()
                && let Some(payload) = queues[*queue].pop()
            {
                while !queues[URGENT_STREAM].has_room(cost(&payload), self.limits)
                    && let Some(oldest) = queues[URGENT_STREAM].pop_of_longest()
                {
                    displaced.push(oldest);
                }
                queues[URGENT_STREAM].push(Flow::DEFAULT, payload, false);
                has_diverted = true;
            }
        }
        drop(queues);
        if has_diverted {
            self.wake(Lane::Heavy);
        }
        has_diverted
    }

    /// Returns the current ends of all queues.
    pub(crate) fn positions(&self) -> QueuePositions {
        QueuePositions(self.lock().all.each_ref().map(Queue::end))
    }

    /// Moves the messages of `lane` that were queued before `positions` was taken to `into`.
    pub(crate) fn take_until(
        &self,
        lane: Lane,
        positions: &QueuePositions,
        into: &mut Vec<Payload>,
    ) {
        let mut queues = self.lock();
        for queue in queues_of(lane) {
            let end = positions.0[*queue];
            into.extend(std::iter::from_fn(|| queues[*queue].pop_before(end)));
        }
        self.on_taken(lane);
    }

    /// Returns how many urgent messages were taken out so far. That takes no lock.
    pub(crate) fn urgent_taken(&self) -> u64 {
        self.urgent_taken.load(Relaxed)
    }

    /// Returns the length of the message that [`take`](Self::take) would return first; 0 if there is
    /// none.
    pub(crate) fn next_len(&self, lane: Lane) -> usize {
        let queues = self.lock();
        let mut queues = queues_of(lane).iter().map(|queue| &queues[*queue]);
        queues.find(|queue| queue.len > 0).map_or(0, Queue::first_len)
    }

    /// Whether no message is queued in `lane`.
    pub(crate) fn is_empty(&self, lane: Lane) -> bool {
        self.lock().is_empty(lane)
    }

    fn lock(&self) -> MutexGuard<'_, Queues> {
        self.queues.lock()
    }
}

impl Queues {
    fn is_empty(&self, lane: Lane) -> bool {
        queues_of(lane).iter().all(|queue| self[*queue].is_empty())
    }
}

impl Index<usize> for Queues {
    type Output = Queue;

    fn index(&self, index: usize) -> &Queue {
        &self.all[index]
    }
}

impl IndexMut<usize> for Queues {
    fn index_mut(&mut self, index: usize) -> &mut Queue {
        &mut self.all[index]
    }
}

/// Returns the indexes of the queues of `lane`, the most urgent first.
fn queues_of(lane: Lane) -> &'static [usize] {
    match lane {
        Lane::Urgent => &[Class::Control as usize, Class::Gossip as usize],
        Lane::Bulk => &[Class::Bulk as usize],
        Lane::Heavy => &[URGENT_STREAM],
    }
}

fn cost(payload: &Payload) -> usize {
    payload.bytes.len() + OVERHEAD
}

/// The bytes that senders which wait for room queue ahead of the conn. With more, messages leave the
/// processor's cache before they are encrypted.
const MAX_AHEAD: usize = 1 << 20;
/// The bytes from which the system call of a frame costs less than its encryption.
const MIN_WORTHWHILE_BYTES: usize = 96 << 10;
/// The index of the queue for urgent messages that are too long for packets.
const URGENT_STREAM: usize = 3;

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;
    use crate::frame::{NAMED_MESSAGE, encoded_payloads::EncodedPayloads};

    fn outbox() -> Outbox {
        Outbox::new(QueueLimits { messages: 3, bytes: 1000 })
    }

    fn push(outbox: &Outbox, class: Class, text: &'static str) -> Result<u64, SendError> {
        outbox.push(class.lane(), Payload::message(class, text)).map(|pushed| pushed.displaced)
    }

    fn room(bytes: usize, count: usize) -> Room {
        Room { bytes, count, max_len: usize::MAX, passing: Passing::None }
    }

    fn take(outbox: &Outbox, lane: Lane, bytes: usize, count: usize) -> Vec<String> {
        let mut taken = Vec::new();
        outbox.take(lane, room(bytes, count), &mut taken);
        let payloads = taken.into_iter().flat_map(|queued| match queued {
            Queued::Encoded(mut encoded) => std::iter::from_fn(|| encoded.pop()).collect(),
            Queued::Single(payload, _) => vec![payload],
        });
        payloads.map(|payload| String::from_utf8(payload.bytes.to_vec()).unwrap()).collect()
    }

    #[test]
    fn calls_get_shorter_frames_than_messages_and_streams() {
        let gathered = |kind| {
            let outbox = Outbox::new(QueueLimits { messages: 64, bytes: 1 << 20 });
            for _ in 0..30 {
                let payload = Payload { class: Class::Bulk, kind, bytes: vec![7; 16 << 10].into() };
                outbox.push(Lane::Bulk, payload).unwrap();
            }
            let room =
                Room { bytes: 512 << 10, count: 64, max_len: usize::MAX, passing: Passing::None };
            let mut taken = Vec::new();
            outbox.take(Lane::Bulk, room, &mut taken);
            taken.len()
        };
        assert_eq!([Kind::Request(1000), Kind::Reply(1000)].map(gathered), [14, 14]);
        assert_eq!([Kind::Message, Kind::Reply(NAMED_MESSAGE)].map(gathered), [30, 30]);
    }

    #[test]
    fn the_oldest_message_is_displaced_unless_it_is_bulk() {
        let outbox = outbox();
        for class in [Class::Control, Class::Gossip, Class::Bulk] {
            for text in ["a", "b", "c"] {
                assert_eq!(push(&outbox, class, text), Ok(0));
            }
        }
        assert_eq!(push(&outbox, Class::Gossip, "d"), Ok(1));
        assert_eq!(push(&outbox, Class::Bulk, "d"), Err(SendError::Full));
        assert_eq!(take(&outbox, Lane::Bulk, 9999, 99), ["a", "b", "c"]);
        assert_eq!(take(&outbox, Lane::Urgent, 9999, 99), ["a", "b", "c", "b", "c", "d"]);
        assert!(outbox.is_empty(Lane::Urgent) && outbox.is_empty(Lane::Bulk));
    }

    #[test]
    fn a_message_is_taken_however_long_it_is() {
        let outbox = outbox();
        let long = Payload::message(Class::Bulk, vec![0; 900]);
        outbox.push(long.class.lane(), long).unwrap();
        assert_eq!(push(&outbox, Class::Bulk, "x"), Err(SendError::Full), "bytes are bounded too");
        assert_eq!(take(&outbox, Lane::Bulk, 10, 99).len(), 1);
        push(&outbox, Class::Bulk, "a").unwrap();
        push(&outbox, Class::Bulk, "b").unwrap();
        assert_eq!(take(&outbox, Lane::Bulk, 10, 99), ["a"]);
        assert_eq!(take(&outbox, Lane::Bulk, 999, 0).len(), 0);
    }

    #[test]
    fn messages_of_all_lengths_stay_in_order() {
        let limits = QueueLimits { messages: 9999, bytes: 9 << 20 };
        let (outbox, mut waiting, mut random) = (Outbox::new(limits), VecDeque::new(), 7_usize);
        for round in 0_usize..2000 {
            // Knuth's linear congruential generator (MMIX).
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695);
            let len = [3, 60, 1000, MAX_COPIED_MESSAGE, MAX_COPIED_MESSAGE + 1][(random >> 33) % 5];
            let message = vec![round as u8; len];
            let mut batch = Batch::default();
            batch.push_slice(&message);
            match random >> 40 & 1 {
                0 => outbox.push_all(&batch).unwrap(),
                _ => {
                    outbox.push(Lane::Bulk, Payload::message(Class::Bulk, message.clone())).unwrap()
                }
            };
            waiting.push_back(message);
            if random >> 50 & 7 == 0 {
                let room = random >> 20 & 0xffff;
                let mut taken = Vec::new();
                outbox.take(Lane::Bulk, self::room(room, 1 + (room & 63)), &mut taken);
                let mut all = EncodedPayloads::default();
                for queued in taken {
                    match queued {
                        Queued::Encoded(encoded) => all.append(encoded),
                        Queued::Single(payload, _) => {
                            all.push(payload.class, payload.kind, &payload.bytes)
                        }
                    }
                }
                assert!(all.count() <= 64 && (all.count() == 1 || all.len() <= room));
                while let Some(payload) = all.pop() {
                    assert_eq!(Some(payload.bytes.to_vec()), waiting.pop_front());
                }
            }
        }
        let rest = outbox.take_all(Lane::Bulk).into_iter().map(|payload| payload.bytes.to_vec());
        assert!(rest.eq(waiting));
        let queue = &outbox.lock()[Class::Bulk as usize];
        assert_eq!((queue.len, queue.cost, queue.taken), (0, 0, 2000));
    }

    #[test]
    fn flows_take_turns_by_their_bytes_each_in_its_order() {
        let outbox = Outbox::new(QueueLimits { messages: 64, bytes: 1 << 20 });
        for (name, len, count) in [("a", 20_000, 3), ("b", 10_000, 5)] {
            for number in 0..count {
                let payload = Payload::message(Class::Bulk, format!("{name}{number:<len$}"));
                outbox.push_in(Lane::Bulk, Flow::named(name.as_bytes()), payload, false).unwrap();
            }
        }
        let taken = take(&outbox, Lane::Bulk, 1 << 20, 99);
        let order: Vec<_> = taken.iter().map(|text| text.trim()).collect();
        assert_eq!(order, ["a0", "b0", "b1", "a1", "b2", "b3", "a2", "b4"]);
    }

    #[test]
    fn an_idle_flow_does_not_wait_for_the_bytes_of_one_that_has_run_empty() {
        let outbox = Outbox::new(QueueLimits { messages: 64, bytes: 1 << 20 });
        let push = |name: &str, len: usize| {
            let payload = Payload::message(Class::Bulk, format!("{name:<len$}"));
            outbox.push_in(Lane::Bulk, Flow::named(name.as_bytes()), payload, false).unwrap();
        };
        let next = || take(&outbox, Lane::Bulk, 1, 1)[0].trim().to_owned();
        push("long", 60_000);
        (0..20).for_each(|_| push("busy", 5000));
        assert_eq!([next(), next()], ["long", "busy"]);
        push("long", 60_000);
        push("idle", 10);
        assert_eq!([next(), next()], ["idle", "busy"]);
    }

    #[test]
    fn replies_are_dropped_once_the_last_of_them_has_expired() {
        let outbox = Outbox::new(QueueLimits { messages: 8, bytes: 1 << 20 });
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let flow = Flow::named(b"replies");
        let push = |expires| outbox.push_borrowed(flow, Kind::Reply(1), &Bytes::new(), expires);
        let dropped = |seconds| outbox.drop_abandoned(flow, |_| false, at(seconds));
        [Some(at(5)), Some(at(3))].into_iter().for_each(|expires| drop(push(expires)));
        assert_eq!([dropped(4), dropped(5)], [0, 2]);
        [None, Some(at(3))].into_iter().for_each(|expires| drop(push(expires)));
        assert_eq!(dropped(100), 0, "one of them has no deadline");
    }

    #[test]
    fn withdrawn_requests_leave_the_backlog_of_their_flow() {
        let outbox = Outbox::new(QueueLimits { messages: 64, bytes: 1 << 20 });
        for (id, len) in [(11, 100), (12, 9000), (13, 100), (14, 100)] {
            let payload =
                Payload { class: Class::Bulk, kind: Kind::Request(id), bytes: vec![0; len].into() };
            outbox.push(Lane::Bulk, payload).unwrap();
        }
        assert_eq!(outbox.drop_abandoned(Flow::DEFAULT, |id| id != 13, Instant::now()), 2);
        assert_eq!(outbox.backlog(Lane::Bulk, Flow::DEFAULT, 0).bytes, 2 * (PAYLOAD_HEAD + 100));
    }

    #[test]
    fn a_full_queue_takes_one_message_of_another_flow() {
        let outbox = outbox();
        while push(&outbox, Class::Bulk, "a").is_ok() {}
        let other = || {
            outbox.push_in(Lane::Bulk, Flow::named(b"b"), Payload::message(Class::Bulk, "b"), false)
        };
        assert!(other().is_ok());
        assert_eq!(other().err(), Some(SendError::Full));
    }

    #[test]
    fn take_until_leaves_later_messages() {
        let outbox = outbox();
        for text in ["a", "b", "c"] {
            push(&outbox, Class::Gossip, text).unwrap();
        }
        let positions = outbox.positions();
        push(&outbox, Class::Gossip, "d").unwrap();
        push(&outbox, Class::Control, "e").unwrap();
        let mut before = Vec::new();
        outbox.take_until(Lane::Urgent, &positions, &mut before);
        assert_eq!(before, ["b", "c"].map(|text| Payload::message(Class::Gossip, text)));
        assert_eq!(take(&outbox, Lane::Urgent, 999, 9), ["e", "d"]);
    }

    #[test]
    fn messages_too_long_for_packets_are_diverted() {
        let outbox = outbox();
        for text in ["long one", "a", "long two", "b"] {
            push(&outbox, Class::Gossip, text).ok();
        }
        push(&outbox, Class::Control, "long three").unwrap();
        let mut displaced = Vec::new();
        assert!(outbox.divert(5, &mut displaced));
        assert_eq!(take(&outbox, Lane::Urgent, 1, 1), ["a"]);
        assert!(outbox.divert(5, &mut displaced));
        assert!(!outbox.divert(5, &mut displaced));
        assert_eq!(take(&outbox, Lane::Urgent, 999, 9), ["b"]);
        assert_eq!(take(&outbox, Lane::Heavy, 999, 9), ["long three", "long two"]);
        assert!(displaced.is_empty() && outbox.is_empty(Lane::Heavy));
    }

    #[test]
    fn a_message_that_can_never_fit_displaces_none() {
        let outbox = outbox();
        push(&outbox, Class::Gossip, "a").unwrap();
        let long = Payload::message(Class::Gossip, vec![0; 2000]);
        assert_eq!(outbox.push(long.class.lane(), long).err(), Some(SendError::Full));
        assert!(!outbox.is_empty(Lane::Urgent));
    }
}
