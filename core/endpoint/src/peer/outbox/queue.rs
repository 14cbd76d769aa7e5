//! One queue of an outbox, in which flows take turns. It reads the clock only for the messages of `send_to`.
//!
//! The flow that was served the fewest bytes goes next, as in start-time fair queueing. So a message of an
//! idle flow passes the backlog of the others.

use std::{collections::VecDeque, mem::take, time::Duration};

use tokio::time::Instant;

use bytes::Bytes;
use rumormill_transport_api::Delivery;

use super::{
    Room,
    addressed::{ADDRESSED, Lateness, PASSING},
    cost,
    long::LongMessages,
};
use crate::{
    flow::{Flow, SIGNALS, queued::Queued, receipt::Receipt},
    frame::{
        Class, Kind, NAMED_MESSAGE, PAYLOAD_HEAD, Payload, encoded_payloads::EncodedPayloads,
        piece::MAX_SHORT_MESSAGE,
    },
    limits::queue::{OVERHEAD, QueueLimits},
};

/// The messages of one class.
#[derive(Debug, Default)]
pub(super) struct Queue {
    /// None of them is empty.
    flows: Vec<FlowQueue>,
    /// The memory of the last flow that has run empty.
    spare: VecDeque<Entry>,
    /// The bytes that a new flow counts as served: those of the last flow before its turn.
    clock: u64,
    /// The empty flows that are ahead of the clock, with their bytes. They must not return to the front.
    ahead: Vec<(Flow, u64)>,
    /// The number of messages.
    pub(super) len: usize,
    pub(super) cost: usize,
    /// The number of messages that were taken out so far.
    pub(super) taken: u64,
    /// How the messages of `send_to` fared when a conn last looked.
    pub(super) lateness: Lateness,
    /// Whether a message was ever pushed that is not of `send_to`.
    pub(super) has_had_others: bool,
    /// Long messages that were taken out of their flows, and are not acked yet.
    pub(super) long: Option<Box<LongMessages>>,
}

#[derive(Debug)]
struct FlowQueue {
    flow: Flow,
    waiting: VecDeque<Entry>,
    len: usize,
    cost: usize,
    served: u64,
    /// When the last of its messages becomes useless; `None` if one of them never does.
    expires: Option<Instant>,
}

#[derive(Debug)]
struct Entry {
    queued: Queued,
    /// The number of messages that were pushed before its first one, at least.
    position: u64,
    ends_frame: bool,
    /// When its first message was queued, if that is one of `send_to`.
    since: Option<Instant>,
}

impl Queue {
    pub(super) fn is_empty(&self) -> bool {
        self.len == 0 && self.long.is_none()
    }

    /// Returns the position behind the last message.
    pub(super) fn end(&self) -> u64 {
        self.taken + self.len as u64
    }

    /// Whether a message may be added. Nothing gives way to a bulk message, so a named flow has room for one
    /// short message even if another has filled the queue.
    pub(super) fn admits(&self, flow: Flow, class: Class, len: usize, limits: QueueLimits) -> bool {
        let is_entitled = class == Class::Bulk && flow != Flow::DEFAULT && len <= MAX_SHORT_MESSAGE;
        self.has_room(len + OVERHEAD, limits)
            || (is_entitled && self.flows.len() < MAX_EXTRA_FLOWS && self.index_of(flow).is_none())
            // Without its refusal, a caller could not know that its call has not run.
            || (flow == SIGNALS && self.size_of(flow).1 + len < MAX_SIGNAL_BYTES)
    }

    pub(super) fn has_room(&self, cost: usize, limits: QueueLimits) -> bool {
        self.has_room_for(1, cost, limits)
    }

    pub(super) fn has_room_for(&self, count: usize, cost: usize, limits: QueueLimits) -> bool {
        let (long_count, unsent) = self.long_size();
        // A long message whose last piece is sent makes room, as one that is sent whole does.
        let long_count = if unsent == 0 { 0 } else { long_count };
        self.len + long_count + count <= limits.messages
            && self.cost + unsent + cost <= limits.bytes
    }

    /// Returns the number of the messages of a flow, and their cost.
    pub(super) fn size_of(&self, flow: Flow) -> (usize, usize) {
        self.index_of(flow).map_or((0, 0), |index| (self.flows[index].len, self.flows[index].cost))
    }

    /// Returns the messages of a flow that were not copied.
    pub(super) fn singles_of(&self, flow: Flow) -> impl Iterator<Item = &Bytes> {
        let waiting = self.index_of(flow).into_iter().flat_map(|index| &self.flows[index].waiting);
        waiting.filter_map(|entry| entry.queued.single())
    }

    /// Removes a message that matches and was not copied. Returns whether there was one.
    pub(super) fn remove_single(&mut self, is_match: impl Fn(&Payload) -> bool) -> bool {
        let is_it = |entry: &Entry| matches!(&entry.queued, Queued::Single(it, _) if is_match(it));
        let found = self.flows.iter_mut().enumerate().find_map(|(index, flow)| {
            Some((index, flow.waiting.remove(flow.waiting.iter().position(is_it)?)?))
        });
        found.map(|(index, entry)| self.remove(index, 1, entry.queued.cost())).is_some()
    }

    /// Returns how many other flows have at least this much queued.
    pub(super) fn rivals_of(&self, flow: Flow, min_cost: usize) -> usize {
        self.flows.iter().filter(|other| other.flow != flow && other.cost >= min_cost).count()
    }

    pub(super) fn push_front(&mut self, flow: Flow, payload: Payload, receipt: Option<Receipt>) {
        self.taken = self.taken.saturating_sub(1);
        self.add(flow, 1, cost(&payload))
            .push_front(Entry::new(Queued::Single(payload, receipt), 0));
    }

    pub(super) fn push(&mut self, flow: Flow, payload: Payload, ends_frame: bool) {
        self.has_had_others = true;
        let Payload { class, kind, bytes } = &payload;
        if *class == Class::Bulk && bytes.len() <= MAX_COPIED_MESSAGE && !ends_frame {
            return self.push_encoded(flow, *kind, bytes.len(), [&bytes[..]]);
        }
        let position = self.end();
        let waiting = self.add(flow, 1, cost(&payload));
        waiting.push_back(Entry {
            queued: Queued::Single(payload, None),
            position,
            ends_frame,
            since: None,
        });
    }

    pub(super) fn push_with_receipt(&mut self, flow: Flow, payload: Payload, receipt: Receipt) {
        self.has_had_others = true;
        let position = self.end();
        let waiting = self.add(flow, 1, cost(&payload));
        waiting.push_back(Entry::new(Queued::Single(payload, Some(receipt)), position));
    }

    /// Removes the receipt of the next message.
    pub(super) fn take_receipt(&mut self) -> Option<Receipt> {
        let index = self.next()?;
        match &mut self.flows[index].waiting[0].queued {
            Queued::Encoded(_) => None,
            Queued::Single(_, receipt) => receipt.take(),
        }
    }

    /// Adds a message of `send_to`. Short ones that follow each other share a buffer.
    pub(super) fn push_addressed(&mut self, flow: Flow, message: Bytes) {
        let position = self.end();
        let len = PAYLOAD_HEAD + message.len();
        let waiting = self.add(flow, 1, message.len() + OVERHEAD);
        let mut capacity = len;
        let queued = if message.len() > MAX_COPIED_MESSAGE {
            Queued::Single(Payload::message(Class::Gossip, message), None)
        } else {
            // A buffer that is filled while a conn takes from it would grow and age for ever.
            if let Some(Entry { queued: Queued::Encoded(last), position: first, .. }) =
                waiting.back_mut()
                && *first + last.count() as u64 == position
                && last.is_whole()
            {
                if last.len() + len <= MAX_ENCODED_BYTES {
                    return last.push(Class::Gossip, Kind::Message, &message);
                }
                capacity = MAX_ENCODED_BYTES;
            }
            let mut encoded = EncodedPayloads::with_capacity(capacity);
            encoded.push(Class::Gossip, Kind::Message, &message);
            Queued::Encoded(encoded)
        };
        waiting.push_back(Entry { since: Some(Instant::now()), ..Entry::new(queued, position) });
    }

    /// Returns the flow of the oldest message of `send_to`.
    pub(super) fn first_addressed(&self) -> Option<Flow> {
        let addressed =
            self.flows.iter().filter(|queue| [ADDRESSED, PASSING].contains(&queue.flow));
        addressed.min_by_key(|queue| queue.waiting[0].position).map(|queue| queue.flow)
    }

    /// Returns how long the first message of a flow of `send_to` has waited.
    pub(super) fn wait_of(&self, flow: Flow, now: Instant) -> Duration {
        let since = self.index_of(flow).and_then(|index| self.flows[index].waiting[0].since);
        since.map_or(Duration::ZERO, |since| now - since)
    }

    pub(super) fn update_lateness(&mut self, delivery: Delivery) {
        self.lateness = self.first_addressed().map_or(Lateness::OnTime, |flow| {
            let now = Instant::now();
            self.lateness.after(self.wait_of(flow, now), delivery, now)
        });
    }

    /// Removes the first message of a flow.
    pub(super) fn pop_of(&mut self, flow: Flow) -> Option<Payload> {
        self.pop_at(self.index_of(flow)?)
    }

    /// Lets `push` add a message to a flow that is useless from `expires` on.
    pub(super) fn push_until(
        &mut self,
        flow: Flow,
        expires: Option<Instant>,
        push: impl FnOnce(&mut Self),
    ) {
        let earlier = self.index_of(flow).map_or(expires, |index| self.flows[index].expires);
        push(self);
        let index = self.index_of(flow).expect("invariant: a message was pushed");
        self.flows[index].expires = earlier.zip(expires).map(|(earlier, own)| earlier.max(own));
    }

    /// Adds a copy of a bulk message.
    pub(super) fn push_encoded<'a>(
        &mut self,
        flow: Flow,
        kind: Kind,
        len: usize,
        contents: impl IntoIterator<Item = &'a [u8]>,
    ) {
        let position = self.end();
        let waiting = self.add(flow, 1, len + OVERHEAD);
        let mut capacity = PAYLOAD_HEAD + len;
        if let Some(Entry { queued: Queued::Encoded(last), .. }) = waiting.back_mut() {
            if last.len() + capacity <= MAX_ENCODED_BYTES {
                return last.push_slices(Class::Bulk, kind, len, contents);
            }
            // Many messages are queued, so there will be more.
            capacity = capacity.max(MAX_ENCODED_BYTES);
        }
        let mut encoded = EncodedPayloads::with_capacity(capacity);
        encoded.push_slices(Class::Bulk, kind, len, contents);
        waiting.push_back(Entry::new(Queued::Encoded(encoded), position));
    }

    /// Adds bulk messages, whose number and cost are known. None is longer than a buffer, or it gets
    /// one of its own.
    pub(super) fn push_copies<'a>(
        &mut self,
        mut messages: impl Iterator<Item = &'a [u8]>,
        count: usize,
        cost: usize,
    ) {
        let position = self.end();
        let waiting = self.add(Flow::DEFAULT, count, cost);
        let mut next = match waiting.back_mut() {
            Some(Entry { queued: Queued::Encoded(last), .. }) => {
                last.push_messages(&mut messages, MAX_ENCODED_BYTES, cost)
            }
            _ => messages.next(),
        };
        while let Some(message) = next {
            let max = MAX_ENCODED_BYTES.max(PAYLOAD_HEAD + message.len());
            let mut encoded = EncodedPayloads::with_capacity(max.min(cost));
            encoded.push(Class::Bulk, Kind::Message, message);
            next = encoded.push_messages(&mut messages, MAX_ENCODED_BYTES, cost);
            waiting.push_back(Entry::new(Queued::Encoded(encoded), position));
        }
    }

    /// Removes the next message.
    pub(super) fn pop(&mut self) -> Option<Payload> {
        let index = self.next()?;
        self.serve(index, PAYLOAD_HEAD + self.first_len(), 1);
        self.pop_at(index)
    }

    /// Removes the oldest message of the flow that has most queued.
    pub(super) fn pop_of_longest(&mut self) -> Option<Payload> {
        self.pop_at((0..self.flows.len()).max_by_key(|index| self.flows[*index].cost)?)
    }

    /// Removes the first message of a flow if it is a request whose id matches. That costs the flow no turn.
    pub(super) fn pop_request(
        &mut self,
        flow: Flow,
        is_match: impl Fn(u64) -> bool,
    ) -> Option<Payload> {
        let index = self.index_of(flow)?;
        let id = match &self.flows[index].waiting[0].queued {
            Queued::Encoded(encoded) => encoded.first_request_id(),
            Queued::Single(payload, _) => payload.kind.request_id(&payload.bytes),
        };
        if is_match(id?) { self.pop_at(index) } else { None }
    }

    /// Removes the first message of a flow if all of them have expired.
    pub(super) fn pop_expired(&mut self, flow: Flow, now: Instant) -> Option<Payload> {
        let index = self.index_of(flow)?;
        if self.flows[index].expires? <= now { self.pop_at(index) } else { None }
    }

    /// Removes a message that was pushed before the queue had this [end](Self::end).
    pub(super) fn pop_before(&mut self, end: u64) -> Option<Payload> {
        self.pop_at(self.flows.iter().position(|flow| flow.waiting[0].position < end)?)
    }

    /// Removes the next messages if they fit a frame that has `gathered` so many bytes, or at least one if that is
    /// empty. Returns them with the length up to which their frame gathers.
    pub(super) fn take(&mut self, room: Room, gathered: usize) -> Option<(Queued, usize)> {
        let Room { bytes, count, max_len, .. } = room;
        let index = self.next()?;
        let waiting = &mut self.flows[index].waiting;
        let Entry { queued, position, ends_frame, .. } = waiting.front_mut()?;
        let max_gathered = if *ends_frame { 0 } else { queued.max_gathered() };
        let fits = queued.len() <= bytes
            && gathered + queued.len() <= queued.max_gathered()
            && queued.count() <= count;
        let may_exceed = gathered == 0 && count > 0;
        let next = match queued {
            Queued::Encoded(encoded)
                if encoded.count() > 1 && (!fits || encoded.largest() > max_len) =>
            {
                // A later message of the buffer may be too long.
                let count = if encoded.largest() > max_len { 1 } else { count };
                let first = may_exceed.then(|| encoded.take(bytes, count))?;
                *position += first.count() as u64;
                Queued::Encoded(first)
            }
            _ if fits || may_exceed => waiting.pop_front()?.queued,
            _ => return None,
        };
        self.serve(index, next.len(), next.count());
        self.remove(index, next.count(), next.cost());
        Some((next, max_gathered))
    }

    /// Returns the length of the next message; 0 if there is none.
    pub(super) fn first_len(&self) -> usize {
        match self.next().map(|index| &self.flows[index].waiting[0].queued) {
            None => 0,
            Some(Queued::Encoded(encoded)) => encoded.first_len(),
            Some(Queued::Single(payload, _)) => payload.bytes.len(),
        }
    }

    /// Returns the flow of the next message.
    pub(super) fn first_flow(&self) -> Option<Flow> {
        self.next().map(|index| self.flows[index].flow)
    }

    fn next(&self) -> Option<usize> {
        // A message that would wait for the pieces before it must not hide one that can pass them.
        let cut_len =
            self.long.as_ref().filter(|_| self.flows.len() > 1).map_or(0, |long| long.next_len());
        let is_cutting = cut_len > 0;
        let max_passing =
            if cut_len > MAX_SHORT_MESSAGE { MAX_SHORT_MESSAGE } else { MAX_COPIED_MESSAGE };
        (0..self.flows.len()).min_by_key(|index| {
            let FlowQueue { flow, waiting, served, .. } = &self.flows[*index];
            let can_pass =
                waiting[0].queued.single().is_none_or(|bytes| bytes.len() <= max_passing);
            // Longer messages of `send_to` never pass shorter ones.
            let keeps_order =
                *flow == ADDRESSED || (*flow == PASSING && self.lateness != Lateness::Standing);
            let is_behind = keeps_order && self.first_addressed() != Some(*flow);
            (is_behind, is_cutting && self.unsent_long(*flow) > 0, is_cutting && !can_pass, *served)
        })
    }

    fn index_of(&self, flow: Flow) -> Option<usize> {
        self.flows.iter().position(|queued| queued.flow == flow)
    }

    fn pop_at(&mut self, index: usize) -> Option<Payload> {
        let waiting = &mut self.flows[index].waiting;
        let Entry { queued, position, since, .. } = waiting.pop_front()?;
        let payload = match queued {
            Queued::Single(payload, _) => payload,
            Queued::Encoded(mut encoded) => {
                let payload = encoded.pop()?;
                if !encoded.is_empty() {
                    waiting.push_front(Entry {
                        since,
                        ..Entry::new(Queued::Encoded(encoded), position + 1)
                    });
                }
                payload
            }
        };
        self.remove(index, 1, cost(&payload));
        Some(payload)
    }

    /// Counts messages, and returns the queue to which the caller has to add them.
    fn add(&mut self, flow: Flow, count: usize, cost: usize) -> &mut VecDeque<Entry> {
        debug_assert!(count > 0, "a flow would stay empty");
        let index = self.index_of(flow).unwrap_or_else(|| {
            let waiting = take(&mut self.spare);
            self.flows.reserve_exact(1);
            let earlier = self.ahead.iter().position(|(other, _)| *other == flow);
            let served = earlier.map_or(self.clock, |index| self.ahead.remove(index).1);
            self.flows.push(FlowQueue { flow, waiting, len: 0, cost: 0, served, expires: None });
            self.flows.len() - 1
        });
        self.len += count;
        self.cost += cost;
        let queue = &mut self.flows[index];
        queue.len += count;
        queue.cost += cost;
        queue.expires = None;
        &mut queue.waiting
    }

    /// Counts the turn of a flow, before its messages are removed.
    fn serve(&mut self, index: usize, bytes: usize, count: usize) {
        let queue = &mut self.flows[index];
        self.clock = self.clock.max(queue.served);
        // Other flows pass the pieces of a long message, so it counts no more than a short one.
        queue.served += bytes.min(MAX_SHORT_MESSAGE) as u64;
        if self.len == count {
            // No flow waits, so none is owed a turn.
            return self.ahead.clear();
        }
        if queue.len == count {
            self.ahead.push((queue.flow, queue.served));
        }
        // Peers choose the names of reply flows. Beyond the limit, the clock takes over the oldest one's bytes.
        if self.ahead.len() > MAX_EXTRA_FLOWS {
            self.clock = self.clock.max(self.ahead[0].1);
        }
        self.ahead.retain(|(_, served)| *served > self.clock);
    }

    fn remove(&mut self, index: usize, count: usize, cost: usize) {
        self.len -= count;
        self.cost -= cost;
        self.taken += count as u64;
        let queue = &mut self.flows[index];
        queue.len -= count;
        queue.cost -= cost;
        debug_assert_eq!(queue.len == 0, queue.waiting.is_empty());
        if queue.len == 0 {
            self.spare = self.flows.remove(index).waiting;
            if self.first_addressed().is_none() {
                self.lateness = Lateness::OnTime;
            }
        }
    }
}

impl Entry {
    fn new(queued: Queued, position: u64) -> Self {
        Self { queued, position, ends_frame: false, since: None }
    }
}

impl Queued {
    /// Returns the bytes that a frame with these messages gathers, at most.
    fn max_gathered(&self) -> usize {
        match self {
            // Their frame is made in place, and copying many more to it would cost too much.
            Self::Encoded(_) => MAX_ENCODED_BYTES,
            Self::Single(payload, _) => match payload.kind {
                Kind::Reply(NAMED_MESSAGE) => usize::MAX,
                Kind::Reply(_) | Kind::Request(_) => MAX_CALL_BYTES,
                _ => usize::MAX,
            },
        }
    }

    fn cost(&self) -> usize {
        match self {
            Self::Encoded(encoded) => encoded.contents_len() + encoded.count() * OVERHEAD,
            Self::Single(payload, _) => cost(payload),
        }
    }
}

/// The length up to which a bulk message is copied when it is queued. Longer ones are copied once,
/// too, but when their frame is made.
pub(super) const MAX_COPIED_MESSAGE: usize = 4 << 10;
/// The length up to which messages are gathered in one buffer, which is a frame if the link is fast.
/// That frame fits a UDP datagram, so its messages survive a failover.
const MAX_ENCODED_BYTES: usize = 63 << 10;
/// The length up to which requests and replies share a frame. If one frame has most of the calls in flight, the
/// two nodes work in turns.
const MAX_CALL_BYTES: usize = 240 << 10;
/// The flows up to which a full queue takes a message of a new one. Further ones wait for room.
const MAX_EXTRA_FLOWS: usize = 64;
/// The refusals and cancels that a full queue still takes. Further refusals count as lost replies.
const MAX_SIGNAL_BYTES: usize = 16 << 20;
