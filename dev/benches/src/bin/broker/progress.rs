//! The progress of a load, shared by its publisher and its subscribers.

use std::{
    sync::atomic::{
        AtomicBool, AtomicU64,
        Ordering::{Relaxed, SeqCst},
    },
    time::Duration,
};

use tokio::{sync::Notify, time::Instant};

use crate::workload::{Subscribers, Workload};

/// The progress of a run. The publisher is at most a window ahead of the slowest subscriber, so
/// that a server has no reason to drop messages, and all of them must arrive.
pub(crate) struct Progress {
    pub(crate) workload: Workload,
    began: Instant,
    subscribers: Box<[Subscriber]>,
    /// The number of messages that must have arrived before the publisher continues; `u64::MAX`
    /// while it does not wait.
    wanted_count: AtomicU64,
    room: Notify,
    has_ended: AtomicBool,
    closing: Notify,
}

/// The messages that a subscriber has received.
#[derive(Default)]
#[repr(align(128))]
struct Subscriber {
    count: AtomicU64,
    /// The sum of the fingerprints of all sequence numbers.
    sum: AtomicU64,
    /// The number of messages that were out of order or had the wrong content.
    errors: AtomicU64,
}

impl Progress {
    pub(crate) fn new(workload: Workload) -> Self {
        Self {
            workload,
            began: Instant::now(),
            subscribers: (0..workload.subscribers.count()).map(|_| Subscriber::default()).collect(),
            wanted_count: AtomicU64::new(u64::MAX),
            room: Notify::new(),
            has_ended: AtomicBool::new(false),
            closing: Notify::new(),
        }
    }

    /// Returns the time since the start.
    pub(crate) fn now(&self) -> Duration {
        self.began.elapsed()
    }

    /// Tells the publisher to end.
    pub(crate) fn end(&self) {
        self.has_ended.store(true, SeqCst);
    }

    /// Tells the subscribers to end.
    pub(crate) fn close(&self) {
        self.closing.notify_waiters();
    }

    /// Waits until the subscribers must end.
    pub(crate) async fn closed(&self) {
        self.closing.notified().await;
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.has_ended.load(Relaxed)
    }

    /// Waits until the next chunk may follow the first `sent` messages; returns false if the
    /// publisher must end.
    pub(crate) async fn wait_for_room(&self, sent: u64) -> bool {
        let wanted_count = (sent + self.workload.chunk()).saturating_sub(self.workload.window());
        while self.reached() < wanted_count {
            self.wanted_count.store(wanted_count, SeqCst);
            // A subscriber that gets there after the store wakes this task. One that was there
            // before is seen here.
            if self.reached() < wanted_count {
                self.room.notified().await;
            }
        }
        self.wanted_count.store(u64::MAX, Relaxed);
        !self.has_ended()
    }

    /// Returns how many messages have arrived at the slowest subscriber, or of a queue, at all
    /// together.
    pub(crate) fn reached(&self) -> u64 {
        let counts = self.subscribers.iter().map(|it| it.count.load(SeqCst));
        match self.workload.subscribers {
            Subscribers::Fanout(_) => counts.min().unwrap_or_default(),
            Subscribers::Queue(_) => counts.sum(),
        }
    }

    /// Returns the number of deliveries to all subscribers.
    pub(crate) fn deliveries(&self) -> u64 {
        self.subscribers.iter().map(|it| it.count.load(SeqCst)).sum()
    }

    /// Checks that the first `sent` messages have arrived, each of them once.
    pub(crate) fn check(&self, sent: u64) -> Result<(), String> {
        let fingerprints = (0..sent).map(fingerprint).fold(0, u64::wrapping_add);
        let sums = || self.subscribers.iter().map(|it| it.sum.load(Relaxed));
        let is_right = match self.workload.subscribers {
            Subscribers::Fanout(_) => sums().all(|sum| sum == fingerprints),
            Subscribers::Queue(_) => sums().fold(0, u64::wrapping_add) == fingerprints,
        };
        let errors: u64 = self.subscribers.iter().map(|it| it.errors.load(Relaxed)).sum();
        if is_right && errors == 0 {
            Ok(())
        } else {
            let reached = self.reached();
            Err(format!("{}: of {sent}, {reached} arrived, {errors} wrongly", self.workload))
        }
    }
}

/// Records the messages of one subscriber.
pub(crate) struct Consumer<'a> {
    progress: &'a Progress,
    subscriber: &'a Subscriber,
    count: u64,
    sum: u64,
    next: u64,
    is_timed: bool,
    /// The latency of each message since it was due, in nanoseconds, if it is measured.
    pub(crate) latencies: Vec<u64>,
}

impl<'a> Consumer<'a> {
    pub(crate) fn new(progress: &'a Progress, number: usize, is_timed: bool) -> Self {
        Self {
            progress,
            subscriber: &progress.subscribers[number],
            count: 0,
            sum: 0,
            next: 0,
            is_timed,
            latencies: Vec::new(),
        }
    }

    /// Checks and counts a message.
    pub(crate) fn record(&mut self, payload: &[u8]) {
        let seq = match parse_head(payload) {
            Some((seq, due)) if payload.len() == self.progress.workload.size => {
                if self.is_timed {
                    self.latencies
                        .push((self.progress.now().as_nanos() as u64).saturating_sub(due));
                }
                seq
            }
            _ => u64::MAX,
        };
        let is_expected = match self.progress.workload.subscribers {
            Subscribers::Fanout(_) => seq == self.next,
            // A consumer that is held up returns its messages, and another one gets them late.
            Subscribers::Queue(_) => seq != u64::MAX,
        };
        if !is_expected {
            self.add_error();
        }
        self.next = seq.wrapping_add(1);
        self.count += 1;
        self.sum = self.sum.wrapping_add(fingerprint(seq));
        self.subscriber.sum.store(self.sum, Relaxed);
        self.subscriber.count.store(self.count, SeqCst);
        self.wake();
    }

    /// Counts an error.
    pub(crate) fn add_error(&self) {
        self.subscriber.errors.fetch_add(1, Relaxed);
    }

    fn wake(&self) {
        let (progress, wanted_count) = (self.progress, self.progress.wanted_count.load(SeqCst));
        let may_suffice = match progress.workload.subscribers {
            // Each subscriber reaches this count once, and the last one wakes the publisher.
            Subscribers::Fanout(_) => wanted_count == self.count,
            Subscribers::Queue(_) => wanted_count != u64::MAX,
        };
        if may_suffice && wanted_count <= progress.reached() {
            progress.room.notify_one();
        }
    }
}

/// Writes the sequence number and the due time to the head of a message.
pub(crate) fn put_head(message: &mut [u8], seq: u64, due: u64) {
    message[..8].copy_from_slice(&seq.to_le_bytes());
    message[8..HEAD].copy_from_slice(&due.to_le_bytes());
}

fn parse_head(message: &[u8]) -> Option<(u64, u64)> {
    let (seq, rest) = message.split_first_chunk()?;
    let (due, _) = rest.split_first_chunk()?;
    Some((u64::from_le_bytes(*seq), u64::from_le_bytes(*due)))
}

/// Returns a fingerprint, so that a few wrong sequence numbers do not have the same sum as the
/// right ones.
fn fingerprint(seq: u64) -> u64 {
    let mixed = (seq ^ (seq >> 30)).wrapping_add(1).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb)
}

/// The length of a message's head.
const HEAD: usize = 16;
