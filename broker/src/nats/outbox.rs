//! What waits for the write loop of a NATS client, in order.

use std::{
    borrow::Cow,
    collections::VecDeque,
    mem,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
    },
};

use tokio::sync::Notify;

use crate::{
    TopicName,
    memory::{MemoryLimiter, MemoryPermit},
    server::{ClientConn, Pushed},
    topic::TakenBlock,
};

/// What waits for the write loop of a NATS client. `A` says what to do once messages are written.
pub(super) struct Outbox<A> {
    conn: Arc<ClientConn>,
    memory: MemoryLimiter,
    items: Mutex<VecDeque<Item<A>>>,
    /// The number of the items that are lines.
    lines: AtomicUsize,
    has_overflowed: AtomicBool,
    overflow: Notify,
    room: Notify,
}

pub(super) enum Item<A> {
    /// The same line so many times.
    Line(Cow<'static, str>, u64),
    Messages(Messages<A>),
}

/// Messages of one topic for one subscription.
pub(super) struct Messages<A> {
    pub(super) subject: TopicName,
    pub(super) sid: Arc<[u8]>,
    pub(super) block: TakenBlock,
    pub(super) ack: Option<A>,
    /// The bytes that they count for in the backlog of the conn.
    pub(super) backlog_len: usize,
    /// For the item itself. The block has its own.
    _permit: MemoryPermit,
}

impl<A> Outbox<A> {
    pub(super) fn new(conn: &Arc<ClientConn>, memory: &MemoryLimiter) -> Self {
        Self {
            conn: conn.clone(),
            memory: memory.clone(),
            items: Mutex::default(),
            lines: AtomicUsize::new(0),
            has_overflowed: AtomicBool::new(false),
            overflow: Notify::new(),
            room: Notify::new(),
        }
    }

    /// Appends a line, and wakes the write loop.
    pub(super) fn push_line(&self, line: impl Into<Cow<'static, str>>) {
        let (line, mut items) = (line.into(), self.items());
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
        let backlog = &self.conn.backlog;
        if backlog.is_excessive(&self.memory) {
            self.has_overflowed.store(true, SeqCst);
            self.overflow.notify_one();
        }
        let (subject, sid, _permit) = (subject.clone(), sid.clone(), self.memory.acquire_copy(0));
        let annotation = block.annotation.as_ref().map_or(0, |it| it.stored_len());
        let backlog_len = MemoryLimiter::OVERHEAD + block.bytes.len() + annotation;
        let messages = Messages { subject, sid, block, ack, backlog_len, _permit };
        backlog.add(backlog_len);
        let mut items = self.items();
        items.push_back(Item::Messages(messages));
        Pushed { must_wake: items.len() == 1, must_wait: backlog.max_wait(&self.memory).is_some() }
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

    /// Returns the bytes of the messages that are not written yet.
    pub(super) fn waiting(&self) -> usize {
        self.conn.backlog.bytes()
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
        self.items.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// While so many different lines wait, the client's operations are not read.
const MAX_LINES: usize = 512;
