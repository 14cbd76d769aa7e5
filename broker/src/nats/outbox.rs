//! What waits for the write loop of a NATS client, in order.
//!
//! A client has one queue, which publishers fill: NATS programs rely on the order of a publisher's
//! messages across subjects, and on a `PONG` coming after them. For its topic a queued message is
//! acked at once. Otherwise a client that lags behind many subjects would keep all their topics
//! alive.

use std::{
    borrow::Cow,
    collections::VecDeque,
    mem,
    sync::{
        Arc,
        atomic::{
            AtomicBool, AtomicU64, AtomicUsize,
            Ordering::{Relaxed, SeqCst},
        },
    },
};

use rumormill_primitives::sync::{Mutex, MutexGuard};
use tokio::sync::Notify;

use super::{encoder::Head, headers};
use crate::{
    TopicName,
    memory::{MemoryLimiter, MemoryPermit},
    server::{ClientConn, DirectMessage, Pushed},
    topic::TakenBlock,
    wire::encoded_len,
};

/// What waits for the write loop of a NATS client. `A` says what to do once messages are written.
pub(super) struct Outbox<A> {
    pub(super) conn: Arc<ClientConn>,
    /// The messages for the client, counted under the lock of the items.
    pub(super) sent: TrafficCounter,
    memory: MemoryLimiter,
    items: Mutex<VecDeque<Item<A>>>,
    /// The number of the items that are lines.
    lines: AtomicUsize,
    /// Whether the client gets headers.
    has_headers: AtomicBool,
    has_overflowed: AtomicBool,
    overflow: Notify,
    room: Notify,
}

pub(super) enum Item<A> {
    /// The same line so many times.
    Line(Cow<'static, str>, u64),
    Messages(Messages<A>),
}

/// Messages that follow each other.
pub(super) struct Messages<A> {
    /// Their topic. For encoded ones, it may be the pattern of the configuration that covers theirs.
    pub(super) topic: TopicName,
    pub(super) body: Body,
    pub(super) ack: Option<A>,
    /// The bytes that they count for in the backlog of the conn.
    pub(super) backlog_len: usize,
    /// For the item itself, and encoded messages. A block has its own.
    permit: MemoryPermit,
}

pub(super) enum Body {
    /// A block that all subscribers share.
    Block { sid: Arc<[u8]>, block: TakenBlock },
    /// Messages for any sids, as the client gets them.
    Encoded { bytes: Vec<u8>, count: u64 },
}

impl<A> Outbox<A> {
    pub(super) fn new(conn: &Arc<ClientConn>, memory: &MemoryLimiter) -> Self {
        Self {
            conn: conn.clone(),
            sent: TrafficCounter::default(),
            memory: memory.clone(),
            items: Mutex::default(),
            lines: AtomicUsize::new(0),
            has_headers: AtomicBool::new(false),
            has_overflowed: AtomicBool::new(false),
            overflow: Notify::new(),
            room: Notify::new(),
        }
    }

    /// Appends a line, and wakes the write loop.
    pub(super) fn push_line(&self, line: impl Into<Cow<'static, str>>) {
        let line = line.into();
        let mut items = self.items();
        match items.back_mut() {
            Some(Item::Line(last, times)) if *last == line => *times += 1,
            last => {
                let was_empty = last.is_none();
                self.lines.fetch_add(1, SeqCst);
                items.push_back(Item::Line(line, 1));
                drop(items);
                if was_empty {
                    self.conn.outbox.wake();
                }
            }
        }
    }

    /// Appends messages. If too much waits already, the conn is cut.
    pub(super) fn push_messages(
        &self,
        subject: &TopicName,
        sid: &Arc<[u8]>,
        block: TakenBlock,
        ack: Option<A>,
    ) -> Pushed {
        let annotation = block.annotation.as_ref().map_or(0, |it| it.stored_len());
        let backlog_len = MemoryLimiter::OVERHEAD + block.bytes.len() + annotation;
        let parts = block.annotation.as_deref().map(|it| headers::for_nats(it).1);
        let parts = parts.filter(|_| self.has_headers.load(SeqCst)).unwrap_or_default();
        let count = block.count as usize;
        let headers_len = parts.iter().map(|it| it.len()).sum::<usize>();
        let sent_len = block.bytes.len() - count * encoded_len(0) + count * headers_len;
        let topic = subject.clone();
        let body = Body::Block { sid: sid.clone(), block };
        let messages =
            Messages { topic, body, ack, backlog_len, permit: self.memory.acquire_copy(0) };
        let mut items = self.items();
        items.push_back(Item::Messages(messages));
        self.sent.add(count as u64, sent_len as u64);
        self.on_pushed(backlog_len, items.len() == 1)
    }

    /// Appends copies of messages. If too much waits already, or there is no memory, the conn is cut.
    pub(super) fn push_direct(
        &self,
        topic: &TopicName,
        sid: &[u8],
        messages: &[DirectMessage<'_>],
        ack: Option<A>,
    ) -> Pushed {
        let has_headers = self.has_headers.load(SeqCst);
        let mut max_len = 0;
        let mut sent_len = 0;
        for &DirectMessage { topic: subject, reply_to, headers, payload } in messages {
            let headers = if has_headers { headers } else { &[] };
            max_len += Head { subject, sid, reply_to, headers: &[headers] }.max_len();
            max_len += payload.len() + 2;
            sent_len += headers.len() + payload.len();
        }
        let mut items = self.items();
        let was_empty = items.is_empty();
        let appends =
            matches!(items.back(), Some(Item::Messages(last)) if last.has_room(topic, max_len));
        if !appends {
            let topic = topic.clone();
            let body = Body::Encoded { bytes: Vec::new(), count: 0 };
            let permit = self.memory.acquire_copy(0);
            items.push_back(Item::Messages(Messages {
                topic,
                body,
                ack: None,
                backlog_len: 0,
                permit,
            }));
        }
        let Some(Item::Messages(last)) = items.back_mut() else { return Pushed::default() };
        let Body::Encoded { bytes, count } = &mut last.body else { return Pushed::default() };
        *count += messages.len() as u64;
        let before = bytes.len();
        if !reserve(bytes, max_len, &mut last.permit, &self.memory) {
            self.overflow();
            return Pushed::default();
        }
        for &DirectMessage { topic: subject, reply_to, headers, payload } in messages {
            let headers = if has_headers { headers } else { &[] };
            Head { subject, sid, reply_to, headers: &[headers] }.encode(payload.len(), bytes);
            bytes.extend_from_slice(payload);
            bytes.extend_from_slice(b"\r\n");
        }
        self.sent.add(messages.len() as u64, sent_len as u64);
        let len = bytes.len() - before + if appends { 0 } else { MemoryLimiter::OVERHEAD };
        last.backlog_len += len;
        last.ack = ack;
        self.on_pushed(len, was_empty)
    }

    /// The caller holds the lock of the items, so that the write loop has not taken them yet.
    fn on_pushed(&self, backlog_len: usize, must_wake: bool) -> Pushed {
        let backlog = &self.conn.backlog;
        if backlog.is_excessive(&self.memory) {
            self.overflow();
        }
        backlog.add(backlog_len);
        Pushed { must_wake, must_wait: backlog.max_wait(&self.memory).is_some() }
    }

    fn overflow(&self) {
        self.has_overflowed.store(true, SeqCst);
        self.overflow.notify_one();
    }

    pub(super) fn set_has_headers(&self, has_headers: bool) {
        self.has_headers.store(has_headers, SeqCst);
    }

    /// Returns whether the conn is about to be cut, and takes no further messages.
    pub(super) fn has_overflowed(&self) -> bool {
        self.has_overflowed.load(SeqCst)
    }

    /// Exchanges all items for an empty queue.
    pub(super) fn take(&self, into: &mut VecDeque<Item<A>>) {
        let mut items = self.items();
        mem::swap(&mut *items, into);
        if self.lines.swap(0, SeqCst) != 0 {
            self.room.notify_one();
        }
    }

    /// Releases the memory of an idle conn.
    pub(super) fn shrink(&self) {
        self.items().shrink_to_fit();
    }

    /// Returns the bytes of the messages that are not written yet, or 0 if they are few.
    pub(super) fn waiting(&self) -> usize {
        self.conn.backlog.lag(&self.memory)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.items().is_empty()
    }

    /// Returns whether the client may send operations that are answered.
    pub(super) fn has_room(&self) -> bool {
        self.lines.load(SeqCst) < MAX_LINES
    }

    /// Waits until it may. Cancel-safe.
    pub(super) async fn room(&self) {
        while !self.has_room() {
            self.room.notified().await;
        }
    }

    /// Waits until the client is too slow. Cancel-safe.
    pub(super) async fn overflowed(&self) {
        self.overflow.notified().await;
    }

    fn items(&self) -> MutexGuard<'_, VecDeque<Item<A>>> {
        self.items.lock()
    }
}

impl<A> Messages<A> {
    /// Returns the number of the first message, or 0 if it has none, and how many there are.
    pub(super) fn numbers(&self) -> (u64, u64) {
        match &self.body {
            Body::Block { block, .. } => (block.first, block.count.into()),
            Body::Encoded { count, .. } => (0, *count),
        }
    }

    /// Returns whether further messages of `len` bytes may be encoded after these.
    fn has_room(&self, topic: &TopicName, len: usize) -> bool {
        let fits = matches!(&self.body, Body::Encoded { bytes, .. } if bytes.len() + len <= MAX_ENCODED_LEN);
        fits && self.ack.is_none() && self.topic == *topic
    }
}

/// The messages in one direction, and the bytes of their headers and payloads. One task or one lock
/// holder at a time counts, and any task may read.
#[derive(Default)]
pub(super) struct TrafficCounter {
    messages: AtomicU64,
    bytes: AtomicU64,
}

impl TrafficCounter {
    #[inline]
    pub(super) fn add(&self, messages: u64, bytes: u64) {
        // An atomic addition would cost more than the rest of a short message.
        self.messages.store(self.messages.load(Relaxed) + messages, Relaxed);
        self.bytes.store(self.bytes.load(Relaxed) + bytes, Relaxed);
    }

    /// Returns the messages and the bytes.
    pub(super) fn get(&self) -> [u64; 2] {
        [self.messages.load(Relaxed), self.bytes.load(Relaxed)]
    }
}

/// Makes room for `len` more bytes, and adds it to a permit. Returns whether there was the memory.
fn reserve(
    bytes: &mut Vec<u8>,
    len: usize,
    permit: &mut MemoryPermit,
    memory: &MemoryLimiter,
) -> bool {
    let needed = bytes.len() + len;
    if bytes.capacity() < needed {
        let capacity = needed.max((4 * bytes.capacity()).min(MAX_ENCODED_LEN));
        let Some(more) = memory.try_acquire(capacity - bytes.capacity()) else { return false };
        permit.merge(more);
        bytes.reserve_exact(capacity - bytes.len());
    }
    true
}

/// After so many bytes, encoded messages begin a new item.
const MAX_ENCODED_LEN: usize = 16 << 10;
/// While so many different lines wait, the client's operations are not read.
const MAX_LINES: usize = 512;
