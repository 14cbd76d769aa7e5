//! The messages that wait for the reader of a conn, and their limits.
//!
//! A full queue drops the newest message, as the kernel does: that is cheapest, and keeps the
//! order. Each connection has some room besides the limit of the whole socket, so those that are
//! not read cannot starve others.

use std::{
    collections::VecDeque,
    io,
    sync::{
        Arc,
        atomic::{AtomicU8, AtomicUsize, Ordering::Relaxed},
    },
    task::{Context, Poll, Waker},
};

use bytes::Bytes;
use rumormill_primitives::sync::{Mutex, MutexGuard};
use rumormill_transport_api::{Counters, Error, MAX_RECV, Result};

use crate::{Settings, recv_batch::Segments};

/// The queue of received messages of one conn, between the driver of its socket, which never waits,
/// and its reader.
pub(crate) struct Inbox {
    queue: Mutex<Queue>,
    /// Outside of the queue, so that the writer can read it without the lock.
    close_reason: AtomicU8,
    limits: Settings,
    limiter: Arc<InboxLimiter>,
}

#[derive(Default)]
struct Queue {
    messages: VecDeque<Bytes>,
    /// What the messages cost, as the limits count it.
    cost: usize,
    reader: Option<Waker>,
    /// Whether the reader is dropped.
    is_reader_dropped: bool,
}

/// The limit of all inboxes of a socket together, and the counters of dropped messages.
pub(crate) struct InboxLimiter {
    limit: usize,
    used: AtomicUsize,
    pub(crate) counters: Arc<Counters>,
}

/// The result of pushing messages.
pub(crate) enum Pushed {
    /// At least one message was queued. The waker is that of the reader, if it waits.
    Queued(Option<Waker>),
    /// All messages were dropped and counted.
    Dropped,
}

/// Why a conn has ended.
#[derive(Clone, Copy)]
#[repr(u8)]
pub(crate) enum CloseReason {
    /// The conn was evicted, or its socket failed.
    Lost = 1,
    /// The network reported that the port of the peer is closed.
    Refused,
}

impl Inbox {
    pub(crate) fn new(limits: Settings, limiter: Arc<InboxLimiter>) -> Self {
        Self { queue: Mutex::default(), close_reason: AtomicU8::new(OPEN), limits, limiter }
    }

    /// Copies `messages` to the end of the queue, into memory that they share. Messages that exceed
    /// a limit are dropped. Older ones are kept, as the kernel does it: that is cheapest and keeps
    /// the order.
    pub(crate) fn push(&self, messages: Segments<'_>) -> Pushed {
        let counters = &self.limiter.counters;
        let count = messages.count();
        let len = messages.len;
        let mut queue = self.queue();
        if queue.is_reader_dropped || self.limits.max_message < len {
            counters.messages_rejected.add(count as u64);
            return Pushed::Dropped;
        }
        let accepted = self.room(&queue, cost(len)).min(count);
        counters.messages_overflowed.add((count - accepted) as u64);
        if accepted == 0 {
            return Pushed::Dropped;
        }
        self.limiter.used.fetch_add(accepted * cost(len), Relaxed);
        queue.cost += accepted * cost(len);
        // Only messages that fit are copied, so that the memory in use is what the limits count.
        let mut copied = Bytes::copy_from_slice(messages.first(accepted));
        queue.messages.extend((1..accepted).map(|_| copied.split_to(len)));
        queue.messages.push_back(copied);
        Pushed::Queued(queue.reader.take())
    }

    /// Moves messages to `into`. If there are none, returns the error that ended the conn, or
    /// waits.
    pub(crate) fn poll_take(&self, cx: &Context<'_>, into: &mut Vec<Bytes>) -> Poll<Result<()>> {
        let mut queue = self.queue();
        if !queue.messages.is_empty() {
            self.take(&mut queue, into);
            return Poll::Ready(Ok(()));
        }
        if let Some(error) = self.ended() {
            return Poll::Ready(Err(error));
        }
        let before = queue.reader.replace(cx.waker().clone());
        // Like waking, dropping a waker may run code that takes the lock, so it is done without it.
        drop(queue);
        drop(before);
        Poll::Pending
    }

    /// Ends the conn. The reader learns of it after the last message. Returns the waker of the
    /// reader, if it waits.
    pub(crate) fn cut(&self, reason: CloseReason) -> Option<Waker> {
        let mut queue = self.queue();
        self.close_reason.store(reason as u8, Relaxed);
        queue.reader.take()
    }

    /// Whether the conn has ended because the port of the peer is closed.
    pub(crate) fn is_refused(&self) -> bool {
        self.close_reason.load(Relaxed) == CloseReason::Refused as u8
    }

    /// Returns the error that both halves report once the conn has ended.
    pub(crate) fn ended(&self) -> Option<Error> {
        let source = match self.close_reason.load(Relaxed) {
            OPEN => return None,
            reason if reason == CloseReason::Refused as u8 => {
                Some(io::ErrorKind::ConnectionRefused.into())
            }
            _ => None,
        };
        Some(Error::Cut { source })
    }

    /// Drops and counts all messages, now and in the future, because the reader is dropped.
    pub(crate) fn close_reader(&self) {
        let mut queue = self.queue();
        queue.is_reader_dropped = true;
        let unread = std::mem::take(&mut queue.messages);
        let reader = queue.reader.take();
        self.release(&mut queue, unread.iter());
        drop(queue);
        drop(reader);
        self.limiter.counters.messages_rejected.add(unread.len() as u64);
    }

    /// Returns how many messages there is room for if each costs `each`.
    fn room(&self, queue: &Queue, each: usize) -> usize {
        let messages = self.limits.conn_messages.saturating_sub(queue.messages.len());
        let bytes = self.limits.conn_bytes.saturating_sub(queue.cost);
        let shared = self.limiter.room().max(MIN_CONN_BYTES.saturating_sub(queue.cost));
        messages.min(bytes / each).min(shared / each)
    }

    fn take(&self, queue: &mut Queue, into: &mut Vec<Bytes>) {
        let count = queue.messages.len().min(MAX_RECV);
        let from = into.len();
        into.extend(queue.messages.drain(..count));
        self.release(queue, into[from..].iter());
        if queue.messages.is_empty() {
            // Releases the memory of a queue that was long.
            queue.messages.shrink_to(MIN_QUEUE_CAPACITY);
        }
    }

    fn release<'a>(&self, queue: &mut Queue, messages: impl Iterator<Item = &'a Bytes>) {
        let cost = messages.map(|message| cost(message.len())).sum();
        queue.cost -= cost;
        self.limiter.used.fetch_sub(cost, Relaxed);
    }

    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock()
    }
}

/// Messages also stay unread if a conn is evicted before it is accepted.
impl Drop for Inbox {
    fn drop(&mut self) {
        self.close_reader();
    }
}

impl InboxLimiter {
    pub(crate) fn new(limit: usize, counters: Arc<Counters>) -> Self {
        Self { limit, used: AtomicUsize::new(0), counters }
    }

    /// Returns how many bytes are free. Only the driver allocates, so they are still free when it
    /// does.
    fn room(&self) -> usize {
        self.limit.saturating_sub(self.used.load(Relaxed))
    }
}

/// Returns what a message costs: its length and a fixed overhead, so that empty ones are not free.
fn cost(len: usize) -> usize {
    len + OVERHEAD
}

/// The value before there is a [`CloseReason`].
const OPEN: u8 = 0;

/// The size of a `Bytes` in a queue, and what an allocator adds to its buffer, in bytes.
const OVERHEAD: usize = 64;
/// Bytes that every conn may hold, however much the others do, so that unread conns do not starve
/// others: room for a few packets.
const MIN_CONN_BYTES: usize = 4 << 10;
/// The capacity that an empty queue keeps, in messages.
const MIN_QUEUE_CAPACITY: usize = 8;

#[cfg(test)]
mod tests {
    use super::*;

    fn inbox(limiter: &Arc<InboxLimiter>, conn_messages: usize, conn_bytes: usize) -> Inbox {
        let limits = Settings { conn_messages, conn_bytes, ..Settings::default() };
        Inbox::new(limits, limiter.clone())
    }

    fn limiter(limit: usize) -> Arc<InboxLimiter> {
        Arc::new(InboxLimiter::new(limit, Arc::default()))
    }

    fn push(inbox: &Inbox, message: &[u8]) -> Pushed {
        inbox.push(Segments::one(message))
    }

    /// Pushes messages of `len` bytes until one is dropped. Returns how many were queued.
    fn fill(inbox: &Inbox, len: usize) -> usize {
        let message = vec![7; len];
        (0..10_000).take_while(|_| matches!(push(inbox, &message), Pushed::Queued(_))).count()
    }

    fn take(inbox: &Inbox) -> Poll<Result<Vec<Bytes>>> {
        let mut into = Vec::new();
        let result = inbox.poll_take(&Context::from_waker(Waker::noop()), &mut into);
        result.map_ok(|()| into)
    }

    fn take_count(inbox: &Inbox) -> Option<usize> {
        match take(inbox) {
            Poll::Ready(Ok(messages)) => Some(messages.len()),
            Poll::Ready(Err(_)) | Poll::Pending => None,
        }
    }

    #[test]
    fn one_conn_is_bounded_in_messages_and_in_bytes() {
        let limiter = limiter(1 << 20);
        assert_eq!(fill(&inbox(&limiter, 5, 1 << 19), 0), 5);
        assert_eq!(fill(&inbox(&limiter, 5000, 10 * 164), 100), 10);
        assert_eq!(limiter.counters.messages_overflowed.get(), 2);
        assert_eq!(limiter.used.load(Relaxed), 0, "dropped inboxes give back what they held");
        assert_eq!(limiter.counters.messages_rejected.get(), 15);
    }

    #[test]
    fn unread_conns_leave_room_for_others() {
        let limiter = limiter(1 << 20);
        let unread: Vec<Inbox> = (0..3).map(|_| inbox(&limiter, 5000, 1 << 19)).collect();
        let held: Vec<usize> = unread.iter().map(|inbox| fill(inbox, 960)).collect();
        assert_eq!(held, [512, 512, 4]);
        assert_eq!(fill(&inbox(&limiter, 5000, 1 << 19), 960), 4);
    }

    #[test]
    fn reading_makes_room_again() {
        let limiter = limiter(1 << 20);
        let inbox = inbox(&limiter, 2000, 1 << 19);
        assert_eq!(fill(&inbox, 0), 2000);
        assert_eq!(
            (take_count(&inbox), take_count(&inbox)),
            (Some(MAX_RECV), Some(2000 - MAX_RECV))
        );
        assert_eq!(limiter.used.load(Relaxed), 0);
        assert_eq!(fill(&inbox, 0), 2000);
    }

    #[test]
    fn of_a_batch_only_messages_that_fit_are_queued() {
        let (limiter, bytes) = (limiter(1 << 20), Vec::from_iter(0..60));
        let inbox = inbox(&limiter, 5, 1 << 19);
        assert!(matches!(inbox.push(Segments::cut(&bytes, 20)), Pushed::Queued(_)));
        assert!(matches!(inbox.push(Segments::cut(&bytes, 15)), Pushed::Queued(_)));
        assert!(matches!(inbox.push(Segments::cut(&bytes, 15)), Pushed::Dropped));
        assert_eq!(limiter.counters.messages_overflowed.get(), 2 + 4);
        assert_eq!(limiter.used.load(Relaxed), 3 * (20 + OVERHEAD) + 2 * (15 + OVERHEAD));
        let Poll::Ready(Ok(messages)) = take(&inbox) else { panic!("nothing waits") };
        let expected = [&bytes[..20], &bytes[20..40], &bytes[40..], &bytes[..15], &bytes[15..30]];
        assert_eq!(messages, expected);
        assert_eq!(limiter.used.load(Relaxed), 0);
    }

    #[test]
    fn a_cut_is_read_behind_the_last_message() {
        let inbox = inbox(&limiter(1 << 20), 10, 1 << 19);
        fill(&inbox, 1);
        inbox.cut(CloseReason::Lost);
        assert_eq!(take_count(&inbox), Some(10));
        assert!(matches!(take(&inbox), Poll::Ready(Err(Error::Cut { source: None }))));
    }

    #[test]
    fn messages_for_a_dropped_reader_are_dropped() {
        let limiter = limiter(1 << 20);
        let inbox = inbox(&limiter, 10, 1 << 19);
        fill(&inbox, 1);
        inbox.close_reader();
        assert!(matches!(push(&inbox, b"late"), Pushed::Dropped));
        assert_eq!(limiter.used.load(Relaxed), 0);
        assert_eq!(limiter.counters.messages_rejected.get(), 11);
    }
}
