//! The requests and replies that wait for room in the outbox of a peer.
//!
//! An outbox holds little of each protocol, and seldom drops any of it. The rest waits here, where its
//! deadline is known: what is [too late](crate::overload) is refused, and takes nothing from the link. A task of the queue
//! moves the messages on, so a caller that is not polled holds up no other.

use std::{
    collections::BTreeMap,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use rumormill_endpoint::{
    SendError,
    flow::Flow,
    frame::{PAYLOAD_HEAD, piece::MAX_SHORT_MESSAGE},
    named::{NamedKind, NamedSender, Unflushed},
};
use rumormill_primitives::{long_buffers, sync::Mutex};
use rumormill_transport_api::NodeId;
use tokio::{runtime::Handle, sync::oneshot, time::Instant};

use crate::{
    call_queue::{CallQueue, Timed},
    error::ErrorKind,
    overload::{Head, Overload, Remaining},
    wire::Request,
};

/// The queues of a node. Each message belongs to a call that waits, and goes with it.
pub(crate) struct SendQueues {
    runtime: Handle,
    /// The number of queues that have a task. While there is none, calls take no lock here.
    active: AtomicUsize,
    state: Mutex<State>,
}

/// A message, with the id of its call.
pub(crate) enum Outgoing {
    /// It gets its id and the time that is left when it leaves.
    Request(u64, Vec<u8>),
    /// With the time at which its call has arrived.
    Reply(u64, Bytes, Instant),
}

/// A message in its queue. Dropping this removes it.
pub(crate) struct Queued {
    queues: Arc<SendQueues>,
    key: Key,
    number: u64,
    /// The arrival and the deadline of a request whose caller waits.
    pending: Option<Range<Instant>>,
    sent_at: Option<Instant>,
    result: oneshot::Receiver<Result<(), ErrorKind>>,
}

/// What a saturated link has to carry for a protocol, and how fast it does.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Backlog {
    bytes: usize,
    round_trip: Duration,
    transit: Duration,
    pub(crate) bytes_per_second: f64,
}

#[derive(Default)]
struct State {
    queues: BTreeMap<Key, SendQueue>,
    last_number: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    destination: (NodeId, Flow),
    /// Short messages pass long ones in the outbox, so they do here while those have no room.
    is_long: bool,
}

#[derive(Default)]
struct SendQueue {
    waiting: CallQueue<u64, Waiting>,
    bytes: usize,
    overload: Overload,
    /// The moving average of the time from the turn of a request to its reply.
    reply_time: Duration,
    has_task: bool,
}

struct Waiting {
    sender: NamedSender,
    message: Outgoing,
    arrival: Instant,
    deadline: Instant,
    result: oneshot::Sender<Result<(), ErrorKind>>,
}

impl SendQueues {
    pub(crate) fn new(runtime: Handle) -> Arc<Self> {
        Arc::new(Self { runtime, active: AtomicUsize::new(0), state: Mutex::default() })
    }

    /// Puts a message into the outbox and adds it to `unflushed`, or else returns its place in the queue. Never
    /// waits.
    pub(crate) fn send(
        self: &Arc<Self>,
        sender: &NamedSender,
        mut message: Outgoing,
        deadline: Instant,
        unflushed: &mut Unflushed,
    ) -> Result<Option<Queued>, ErrorKind> {
        let len = message.len();
        let key = Key::new(sender, len);
        if sender.is_saturated() {
            sender.drop_abandoned();
        }
        let has_room = sender.has_room(len).map_err(ErrorKind::of_send)?;
        if has_room && self.bytes(key) == 0 {
            // A timeout may be shorter than the wait in the outbox and the window. The server has seen to that for
            // a reply when it started the handler.
            if let Outgoing::Request(..) = message
                && let Some(backlog) = Backlog::of_outbox(sender, len)
                && !self.admits(key, backlog.remaining(0, len), deadline)
            {
                return Err(ErrorKind::Busy);
            }
            match message.try_send(sender, deadline, unflushed)? {
                Some(refused) => message = refused,
                None => return Ok(None),
            }
        }

        let arrival = Instant::now();
        let State { queues, last_number } = &mut *self.state.lock();
        let queue = queues.entry(key).or_default();
        // Behind a long message, the turn of the late ones is seconds away.
        while queue.overload.is_refusing() && queue.refuse_first(arrival) {}
        *last_number += 1;
        let pending = matches!(message, Outgoing::Request(..)).then_some(arrival..deadline);
        let (result, receiver) = oneshot::channel();
        queue.insert(
            *last_number,
            Waiting { sender: sender.clone(), message, arrival, deadline, result },
        );
        if !std::mem::replace(&mut queue.has_task, true) {
            self.active.fetch_add(1, Relaxed);
            self.runtime.spawn(self.clone().run(key));
        }
        Ok(Some(Queued {
            queues: self.clone(),
            key,
            number: *last_number,
            pending,
            sent_at: None,
            result: receiver,
        }))
    }

    /// Returns what would be sent before a reply of this length; `None` unless the link is saturated.
    pub(crate) fn backlog(&self, sender: &NamedSender, len: usize) -> Option<Backlog> {
        if sender.is_saturated() {
            sender.drop_abandoned();
        }
        let backlog = Backlog::of_outbox(sender, len)?;
        let waiting = self.bytes(Key::new(sender, len));
        Some(Backlog { bytes: backlog.bytes + waiting, ..backlog })
    }

    fn admits(&self, key: Key, remaining: Remaining, deadline: Instant) -> bool {
        let now = Instant::now();
        let queues = &mut self.state.lock().queues;
        if !queues.contains_key(&key) {
            queues.retain(|_, queue| queue.has_task || !queue.overload.is_over(now));
        }
        let head = Head { arrival: now, deadline, remaining, followers: 0 };
        queues.entry(key).or_default().overload.admits(head, now)
    }

    fn bytes(&self, key: Key) -> usize {
        if self.active.load(Relaxed) == 0 {
            return 0;
        }
        self.state.lock().queues.get(&key).map_or(0, |queue| queue.bytes)
    }

    /// Moves messages to the outbox until none is left. A closed endpoint fails them all.
    async fn run(self: Arc<Self>, key: Key) {
        while let Some((sender, len)) = self.advance(key) {
            // The next attempt gets the same error.
            _ = sender.wait_for_room(len).await;
        }
    }

    /// Sends what has room. Returns the sender and the length of the next message.
    fn advance(&self, key: Key) -> Option<(NamedSender, usize)> {
        let queues = &mut self.state.lock().queues;
        let now = Instant::now();
        // Short and long messages wait for the same room. The older one gets it, whichever task has woken first.
        while let Some((_, oldest)) = queues
            .range_mut(Key { is_long: false, ..key }..=Key { is_long: true, ..key })
            .filter_map(|(_, queue)| Some((queue.first_with_room(now)?, queue)))
            .min_by_key(|(number, _)| *number)
        {
            oldest.send_first(now);
        }
        let queue = queues.get_mut(&key).expect("invariant: a queue outlives its task");
        let next =
            queue.waiting.first(now).map(|(_, first)| (first.sender.clone(), first.message.len()));
        if next.is_none() {
            debug_assert_eq!(queue.bytes, 0);
            queue.has_task = false;
            self.active.fetch_sub(1, Relaxed);
            if queue.overload.is_over(now) {
                queues.remove(&key);
            }
        }
        next
    }
}

impl SendQueue {
    /// Returns the number of the first message, unless it has to wait for the outbox.
    fn first_with_room(&mut self, now: Instant) -> Option<u64> {
        self.waiting.defer(|first| first.remaining().total().max(self.reply_time), now);
        let (&number, first) = self.waiting.first(now)?;
        (first.sender.has_room(first.message.len()) != Ok(false)).then_some(number)
    }

    /// Sends or refuses the first message.
    fn send_first(&mut self, now: Instant) {
        if self.refuse_first(now) {
            return;
        }
        let (&number, _) = self.waiting.first(now).expect("invariant: a message has room");
        let first = self.remove(number).expect("invariant: it was just found");
        match first.message.try_send(&first.sender, first.deadline, &mut Unflushed::default()) {
            // Another protocol has taken the room.
            Ok(Some(message)) => self.insert(number, Waiting { message, ..first }),
            sent => _ = first.result.send(sent.map(drop)),
        }
    }

    /// Removes the first message if it is too late. Returns whether it was.
    fn refuse_first(&mut self, now: Instant) -> bool {
        let Some((&number, first)) = self.waiting.first(now) else { return false };
        let Waiting { arrival, deadline, .. } = *first;
        let remaining = first.remaining();
        let is_late = match first.message {
            Outgoing::Request(..) => {
                let followers = self.waiting.len() - 1;
                !self.overload.admits(Head { arrival, deadline, remaining, followers }, now)
            }
            // Its handler has run, so no estimate drops it while its call has half of its time left.
            Outgoing::Reply(.., began) => deadline - now < remaining.total().min(now - began),
        };
        // The dropped sender of the result stands for `Busy`.
        is_late && self.remove(number).is_some()
    }

    fn insert(&mut self, number: u64, waiting: Waiting) {
        self.bytes += PAYLOAD_HEAD + waiting.message.len();
        self.waiting.insert(number, waiting);
    }

    fn remove(&mut self, number: u64) -> Option<Waiting> {
        self.waiting
            .remove(number)
            .inspect(|waiting| self.bytes -= PAYLOAD_HEAD + waiting.message.len())
    }
}

impl Waiting {
    fn remaining(&self) -> Remaining {
        let len = self.message.len();
        let backlog = Backlog::of_outbox(&self.sender, len);
        backlog.map(|backlog| backlog.remaining(0, len)).unwrap_or_default()
    }
}

impl Timed for Waiting {
    fn lifetime(&self) -> Range<Instant> {
        self.arrival..self.deadline
    }
}

impl Outgoing {
    fn len(&self) -> usize {
        match self {
            Self::Request(_, request) => request.len(),
            Self::Reply(_, reply, _) => reply.len(),
        }
    }

    /// Puts the message into the outbox. Returns it if that is full.
    fn try_send(
        self,
        sender: &NamedSender,
        deadline: Instant,
        unflushed: &mut Unflushed,
    ) -> Result<Option<Self>, ErrorKind> {
        let mut send = |kind, bytes: &Bytes| match sender
            .try_send_unflushed(kind, bytes, deadline, unflushed)
        {
            Ok(()) => Ok(true),
            Err(SendError::Full) => Ok(false),
            Err(error) => Err(ErrorKind::of_send(error)),
        };
        match self {
            Self::Request(id, mut request) => {
                Request::stamp(&mut request, id, time_left(deadline)?);
                let bytes = long_buffers::keep_after_use(request.into());
                let is_sent = send(NamedKind::Request, &bytes)?;
                Ok((!is_sent).then(|| Self::Request(id, bytes.into())))
            }
            Self::Reply(id, ref reply, _) => {
                let is_sent = send(NamedKind::Reply(id), reply)?;
                Ok((!is_sent).then_some(self))
            }
        }
    }
}

impl Queued {
    /// Waits until the message is in the outbox. `Busy` means that it would have been too late. Cancel-safe.
    pub(crate) async fn sent(&mut self) -> Result<(), ErrorKind> {
        (&mut self.result).await.unwrap_or(Err(ErrorKind::Busy))?;
        self.sent_at = Some(Instant::now());
        Ok(())
    }

    /// Notes that the call has its result. A request that is dropped before that counts as given up.
    pub(crate) fn complete(mut self) {
        self.pending = None;
    }
}

impl Drop for Queued {
    fn drop(&mut self) {
        if let Some(queue) = self.queues.state.lock().queues.get_mut(&self.key) {
            queue.remove(self.number);
            if let Some(call) = self.pending.take() {
                queue.waiting.on_given_up(call, Instant::now());
            } else if let Some(sent_at) = self.sent_at {
                queue.reply_time = (queue.reply_time * 7 + sent_at.elapsed()) / 8;
            }
        }
    }
}

impl Backlog {
    fn of_outbox(sender: &NamedSender, len: usize) -> Option<Self> {
        let status = sender.is_saturated().then(|| sender.status())??;
        // The queue that the last ack has shown may be gone, or that ack was only delayed.
        if status.queued == 0 && status.queue_delay.is_zero() {
            return None;
        }
        let passed = if len > MAX_SHORT_MESSAGE { 0 } else { status.queued_long };
        Some(Self {
            bytes: status.queued - passed,
            round_trip: status.round_trip,
            transit: status.queue_delay,
            bytes_per_second: status.capacity,
        })
    }

    /// Returns the time of a message of `len` bytes, with `ahead` more bytes before it.
    pub(crate) fn remaining(self, ahead: usize, len: usize) -> Remaining {
        let time =
            |bytes: usize| Duration::from_secs_f64(bytes as f64 / self.bytes_per_second.max(1.0));
        Remaining {
            wait: time(self.bytes.saturating_add(ahead)) + self.transit,
            work: self.round_trip + time(len),
        }
    }
}

impl Key {
    fn new(sender: &NamedSender, len: usize) -> Self {
        Self { destination: sender.destination(), is_long: len > MAX_SHORT_MESSAGE }
    }
}

/// Returns how much longer the caller of a request that is not sent yet waits.
pub(crate) fn time_left(deadline: Instant) -> Result<Duration, ErrorKind> {
    let left = deadline.checked_duration_since(Instant::now());
    left.filter(|left| !left.is_zero()).ok_or(ErrorKind::NotSent)
}
