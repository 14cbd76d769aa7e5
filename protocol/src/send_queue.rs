//! The requests and replies that wait for room in the outbox of a peer.
//!
//! An outbox holds little of each protocol, and seldom drops any of it. The rest waits here, where its
//! deadline is known: what cannot meet it is refused, and takes nothing from the link. A task of the queue
//! moves the messages on, so a caller that is not polled holds up no other.

use std::{
    collections::BTreeMap,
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
use rumormill_transport_api::{NodeId, long_buffers, sync::Mutex};
use tokio::{runtime::Handle, sync::oneshot, time::Instant};

use crate::{
    error::ErrorKind,
    overload::{Forecast, Overload},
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
    Reply(u64, Bytes),
}

/// A message in its queue. Dropping this removes it.
pub(crate) struct Queued {
    queues: Arc<SendQueues>,
    key: Key,
    number: u64,
    result: oneshot::Receiver<Result<(), ErrorKind>>,
}

/// What a saturated link has to carry for a protocol, and how fast it does.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Backlog {
    bytes: usize,
    round_trip: Duration,
    transit: Duration,
    /// Whether any of the bytes are not in the outbox yet.
    pub(crate) has_waiting: bool,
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
    /// Short messages pass long ones in the outbox, so they do here.
    is_long: bool,
}

#[derive(Default)]
struct SendQueue {
    waiting: BTreeMap<u64, Waiting>,
    bytes: usize,
    overload: Overload,
    has_task: bool,
    /// The speed of the link by which the waiting messages were last judged.
    judged_at: Option<f64>,
    /// The length of the last request that has arrived while the link was saturated.
    last_len: usize,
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
        let passing = self.may_pass(sender, &message).then(|| sender.passing());
        let sender = passing.as_ref().unwrap_or(sender);
        let key = Key::new(sender, len);
        if sender.is_saturated() {
            sender.drop_abandoned();
        }
        let has_room = sender.has_room(len).map_err(ErrorKind::of_send)?;
        // The server has made room for a reply when it admitted the call.
        if let Outgoing::Request(..) = message
            && let Some(backlog) = Backlog::of_outbox(sender, len)
            && !self.admits(key, backlog, len, deadline)
        {
            return Err(ErrorKind::Busy);
        }
        if has_room && self.bytes(key) == 0 {
            match message.try_send(sender, deadline, unflushed)? {
                Some(refused) => message = refused,
                None => return Ok(None),
            }
        }

        let arrival = Instant::now();
        let State { queues, last_number } = &mut *self.state.lock();
        let queue = queues.entry(key).or_default();
        *last_number += 1;
        let (result, receiver) = oneshot::channel();
        queue.insert(
            *last_number,
            Waiting { sender: sender.clone(), message, arrival, deadline, result },
        );
        if !std::mem::replace(&mut queue.has_task, true) {
            self.active.fetch_add(1, Relaxed);
            self.runtime.spawn(self.clone().run(key));
        }
        Ok(Some(Queued { queues: self.clone(), key, number: *last_number, result: receiver }))
    }

    /// Returns what would be sent before a reply of this length; `None` unless the link is saturated.
    pub(crate) fn backlog(&self, sender: &NamedSender, len: usize) -> Option<Backlog> {
        let passing = is_tiny_on_full_link(sender, len).then(|| sender.passing());
        let sender = passing.as_ref().unwrap_or(sender);
        if sender.is_saturated() {
            sender.drop_abandoned();
        }
        let backlog = Backlog::of_outbox(sender, len)?;
        let waiting = self.bytes(Key::new(sender, len));
        Some(Backlog { bytes: backlog.bytes + waiting, has_waiting: waiting > 0, ..backlog })
    }

    /// Notes that the peer has refused a request of this length. If that goes on, its queue here is kept short:
    /// those behind it would wait for the link, only to be refused as well.
    pub(crate) fn on_busy(&self, sender: &NamedSender, len: usize) {
        if self.active.load(Relaxed) == 0 {
            return;
        }
        let queues = &mut self.state.lock().queues;
        let Some(queue) = queues.get_mut(&Key::new(sender, len)) else { return };
        let Some((_, first)) = queue.waiting.first_key_value() else { return };
        let now = Instant::now();
        queue.overload.on_refused(Forecast::default(), first.deadline - first.arrival, now);
        queue.refuse_oldest(Backlog::of_outbox(sender, len), now);
    }

    /// Whether a message passes the longer ones of its protocol. What an overload has left behind takes seconds if
    /// other traffic then takes most of the link. Requests keep their order until some of them are refused.
    fn may_pass(&self, sender: &NamedSender, message: &Outgoing) -> bool {
        let is_overloaded = || {
            let queues = &self.state.lock().queues;
            queues.get(&Key::new(sender, message.len())).is_some_and(|queue| {
                queue.last_len > MAX_TINY_MESSAGE && !queue.overload.is_over(Instant::now())
            })
        };
        is_tiny_on_full_link(sender, message.len())
            && (matches!(message, Outgoing::Reply(..)) || is_overloaded())
    }

    fn admits(&self, key: Key, backlog: Backlog, len: usize, deadline: Instant) -> bool {
        let now = Instant::now();
        let queues = &mut self.state.lock().queues;
        if !queues.contains_key(&key) {
            queues.retain(|_, queue| queue.has_task || !queue.overload.is_over(now));
        }
        let queue = queues.entry(key).or_default();
        queue.last_len = len;
        queue.refuse_oldest(Some(backlog), now);
        queue.overload.admits(backlog.forecast(queue.bytes, len), deadline - now, now)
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
        let queue = queues.get_mut(&key).expect("invariant: a queue outlives its task");
        let now = Instant::now();
        let next = queue.advance(now);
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
    fn advance(&mut self, now: Instant) -> Option<(NamedSender, usize)> {
        loop {
            let (&number, first) = self.waiting.first_key_value()?;
            let len = first.message.len();
            let backlog = Backlog::of_outbox(&first.sender, len);
            if let Some(backlog) = backlog
                && self.judged_at.replace(backlog.bytes_per_second)
                    != Some(backlog.bytes_per_second)
            {
                self.refuse_late(backlog, now);
                continue;
            }
            if first.sender.has_room(len) == Ok(false) {
                return Some((first.sender.clone(), len));
            }
            let first = self.remove(number)?;
            let forecast = backlog.map(|backlog| backlog.forecast(0, len)).unwrap_or_default();
            let sent = if first.is_in_time(&mut self.overload, forecast, now) {
                first.message.try_send(&first.sender, first.deadline, &mut Unflushed::default())
            } else {
                Err(ErrorKind::Busy)
            };
            match sent {
                // Another protocol has taken the room.
                Ok(Some(message)) => self.insert(number, Waiting { message, ..first }),
                sent => _ = first.result.send(sent.map(drop)),
            }
        }
    }

    /// Refuses the first messages while they are too late. On a slow link their turn is seconds away, and a new
    /// one must not be refused for them.
    fn refuse_oldest(&mut self, backlog: Option<Backlog>, now: Instant) {
        let forecast = |len| backlog.map(|backlog| backlog.forecast(0, len)).unwrap_or_default();
        while let Some((&number, first)) = self.waiting.first_key_value()
            && !first.is_in_time(&mut self.overload, forecast(first.message.len()), now)
        {
            self.remove(number);
        }
    }

    /// Refuses the messages that would be too late, while their callers can still try another member.
    fn refuse_late(&mut self, backlog: Backlog, now: Instant) {
        self.bytes = 0;
        // The dropped sender of the result stands for `Busy`.
        self.waiting.retain(|_, waiting| {
            let len = waiting.message.len();
            let is_kept =
                waiting.is_in_time(&mut self.overload, backlog.forecast(self.bytes, len), now);
            self.bytes += if is_kept { PAYLOAD_HEAD + len } else { 0 };
            is_kept
        });
    }

    fn insert(&mut self, number: u64, waiting: Waiting) {
        self.bytes += PAYLOAD_HEAD + waiting.message.len();
        self.waiting.insert(number, waiting);
    }

    fn remove(&mut self, number: u64) -> Option<Waiting> {
        self.waiting
            .remove(&number)
            .inspect(|waiting| self.bytes -= PAYLOAD_HEAD + waiting.message.len())
    }
}

impl Waiting {
    fn is_in_time(&self, overload: &mut Overload, forecast: Forecast, now: Instant) -> bool {
        match self.message {
            Outgoing::Request(..) => overload.keeps(forecast, self.arrival, self.deadline, now),
            Outgoing::Reply(..) => now + forecast.delay() + forecast.work < self.deadline,
        }
    }
}

impl Outgoing {
    fn len(&self) -> usize {
        match self {
            Self::Request(_, request) => request.len(),
            Self::Reply(_, reply) => reply.len(),
        }
    }

    /// Puts the message into the outbox. Returns it if that is full.
    fn try_send(
        self,
        sender: &NamedSender,
        deadline: Instant,
        unflushed: &mut Unflushed,
    ) -> Result<Option<Self>, ErrorKind> {
        let (id, kind, bytes) = match self {
            Self::Request(id, mut request) => {
                Request::stamp(&mut request, id, time_left(deadline)?);
                (id, NamedKind::Request, long_buffers::keep_after_use(request.into()))
            }
            Self::Reply(id, reply) => (id, NamedKind::Reply(id), reply),
        };
        match sender.try_send_unflushed(kind, &bytes, deadline, unflushed) {
            Ok(()) => Ok(None),
            Err(SendError::Full) if kind == NamedKind::Request => {
                Ok(Some(Self::Request(id, bytes.into())))
            }
            Err(SendError::Full) => Ok(Some(Self::Reply(id, bytes))),
            Err(error) => Err(ErrorKind::of_send(error)),
        }
    }
}

impl Queued {
    /// Waits until the message is in the outbox. `Busy` means that it would have been too late. Cancel-safe.
    pub(crate) async fn sent(&mut self) -> Result<(), ErrorKind> {
        (&mut self.result).await.unwrap_or(Err(ErrorKind::Busy))
    }
}

impl Drop for Queued {
    fn drop(&mut self) {
        if let Some(queue) = self.queues.state.lock().queues.get_mut(&self.key) {
            queue.remove(self.number);
        }
    }
}

impl Backlog {
    fn of_outbox(sender: &NamedSender, len: usize) -> Option<Self> {
        let status = sender.is_saturated().then(|| sender.status())??;
        let passed = if len > MAX_SHORT_MESSAGE { 0 } else { status.queued_long };
        Some(Self {
            bytes: status.queued - passed,
            round_trip: status.round_trip,
            transit: status.queue_delay,
            has_waiting: false,
            bytes_per_second: status.capacity?,
        })
    }

    /// Returns the forecast for a message of `len` bytes, with `ahead` more bytes before it.
    pub(crate) fn forecast(self, ahead: usize, len: usize) -> Forecast {
        let time =
            |bytes: usize| Duration::from_secs_f64(bytes as f64 / self.bytes_per_second.max(1.0));
        Forecast {
            wait: time(self.bytes.saturating_add(ahead)),
            transit: self.transit,
            work: self.round_trip + time(len),
            step: time(len),
        }
    }
}

impl Key {
    fn new(sender: &NamedSender, len: usize) -> Self {
        Self { destination: sender.destination(), is_long: len > MAX_SHORT_MESSAGE }
    }
}

fn is_tiny_on_full_link(sender: &NamedSender, len: usize) -> bool {
    len <= MAX_TINY_MESSAGE && sender.is_saturated()
}

/// Returns how much longer the caller of a request that is not sent yet waits.
pub(crate) fn time_left(deadline: Instant) -> Result<Duration, ErrorKind> {
    let left = deadline.checked_duration_since(Instant::now());
    left.filter(|left| !left.is_zero()).ok_or(ErrorKind::NotSent)
}

/// The length up to which a message takes next to nothing from those that it passes.
const MAX_TINY_MESSAGE: usize = 256;
