//! The topic messages that the node has accepted, on their way to the driver.
//!
//! A publisher does not wait for the driver. So what gathers while the node is busy becomes one batch, and
//! no timer is needed for that.

use std::time::Duration;

use rumormill_endpoint::Clock;
use rumormill_primitives::sync::Mutex;
use tokio::{sync::Notify, task::yield_now, time::timeout};

use crate::{
    Exclusion, MAX_RUMOR, Time, TopicError,
    broadcast::{
        quota::{Quota, QuotaUsage},
        quota_config::QuotaConfig,
    },
    driver::now,
    signed::batch::Entry,
};

/// The queue, and the quota of this node's topics.
#[derive(Debug)]
pub(super) struct PublishQueue {
    clock: Clock,
    max_len: usize,
    high_quota: Quota,
    low_quota: Quota,
    queued: Mutex<Queued>,
    /// Publishers take turns, so that all that wait for room get it in order.
    turn: tokio::sync::Mutex<()>,
    /// Wakes the publisher whose turn it is.
    emptied: Notify,
    /// Wakes the driver.
    pub(super) wake: Notify,
}

#[derive(Debug, Default)]
struct Queued {
    entries: Vec<Entry>,
    bytes: usize,
    /// The bytes that the uplink takes at once.
    room: usize,
    usage: QuotaUsage,
    /// Whether the members of the last batch accept the high quota. The queue bounds what passes after a change.
    has_high_quota: bool,
    /// The number of all messages that were accepted.
    accepted: u64,
    /// When a publisher has last run.
    last_active: Option<Time>,
    exclusion: Option<Exclusion>,
    is_closed: bool,
}

/// What became of an attempt to queue a message.
enum Attempt {
    /// It is the first one after a pause.
    First,
    /// It follows others.
    Following,
    /// There is no room, for so long at most.
    Wait(Entry, Duration),
}

/// By how many bytes the longest topic message is shorter than the longest rumor. That is room for its
/// topic and the heads.
const TOPIC_OVERHEAD: usize = 128;
/// The messages and bytes in the queue at which publishers wait for the driver.
const MAX_QUEUED: usize = 1024;
const MAX_QUEUED_BYTES: usize = 256 << 10;
/// The bytes that are taken before anything is known of the uplink: one batch.
const INITIAL_ROOM: usize = 32 << 10;
/// How long a publisher waits for the driver before it looks again.
const ROOM_TIMEOUT: Duration = Duration::from_secs(1);
/// The shortest time between two messages that counts as a pause.
const MIN_PAUSE: Duration = Duration::from_millis(1);

impl PublishQueue {
    pub(super) fn new(quota: QuotaConfig, clock: Clock) -> Self {
        Self {
            clock,
            max_len: quota.max_len.min(MAX_RUMOR).saturating_sub(TOPIC_OVERHEAD),
            high_quota: Quota::new(quota.for_topics(), 1),
            low_quota: Quota::new(quota.low(), 1),
            queued: Mutex::new(Queued { room: INITIAL_ROOM, ..Queued::default() }),
            turn: tokio::sync::Mutex::default(),
            emptied: Notify::new(),
            wake: Notify::new(),
        }
    }

    /// Queues a message as soon as the quota and the queue have room for it.
    pub(super) async fn push(&self, mut entry: Entry) -> Result<(), TopicError> {
        let turn = self.turn.lock().await;
        let is_first = loop {
            match self.try_push(entry)? {
                Attempt::First => break true,
                Attempt::Following => break false,
                Attempt::Wait(refused, wait) => {
                    entry = refused;
                    _ = timeout(wait, self.emptied.notified()).await;
                }
            }
        };
        drop(turn);
        self.wake.notify_one();
        if is_first {
            // The driver may need this thread, and the program may keep that busy from now on.
            yield_now().await;
            self.queued.lock().last_active = Some(now(&self.clock));
        }
        Ok(())
    }

    /// Takes all messages.
    pub(super) fn take(&self) -> Vec<Entry> {
        let mut queued = self.queued.lock();
        let was_full = queued.is_full() && queued.room > 0;
        let entries = std::mem::take(&mut queued.entries);
        queued.bytes = 0;
        drop(queued);
        if was_full {
            self.emptied.notify_one();
        }
        entries
    }

    /// Sets how many bytes may be queued, and which quota applies. Without room, publishers wait.
    pub(super) fn set_limits(&self, room: usize, has_high_quota: bool) {
        let mut queued = self.queued.lock();
        let was_full = queued.is_full();
        queued.room = room;
        queued.has_high_quota = has_high_quota;
        if was_full && !queued.is_full() {
            self.emptied.notify_one();
        }
    }

    /// Refuses all further messages. Those in the queue can still be taken.
    pub(super) fn close(&self) {
        self.queued.lock().is_closed = true;
        self.emptied.notify_one();
    }

    /// Refuses messages for as long as the node is excluded, including those that wait for room.
    pub(super) fn set_exclusion(&self, exclusion: Option<Exclusion>) {
        self.queued.lock().exclusion = exclusion;
        self.emptied.notify_one();
    }

    /// The number of all messages that were accepted.
    pub(super) fn accepted(&self) -> u64 {
        self.queued.lock().accepted
    }

    fn try_push(&self, entry: Entry) -> Result<Attempt, TopicError> {
        let now = now(&self.clock);
        let mut queued = self.queued.lock();
        if queued.is_closed {
            return Err(TopicError::Ended);
        }
        if let Some(why) = queued.exclusion {
            return Err(TopicError::Excluded(why));
        }
        if entry.payload.len() > self.max_len {
            return Err(TopicError::TooLong { len: entry.payload.len(), max: self.max_len });
        }
        let len = entry.topic.len() + entry.payload.len();
        let quota = if queued.has_high_quota { self.high_quota } else { self.low_quota };
        let wait = if queued.is_full() { ROOM_TIMEOUT } else { queued.usage.wait(len, quota, now) };
        if !wait.is_zero() {
            return Ok(Attempt::Wait(entry, wait));
        }
        queued.usage.take(len, quota, now);
        queued.entries.push(entry);
        queued.bytes += len;
        queued.accepted += 1;
        let is_first = queued.last_active.replace(now).is_none_or(|at| now.since(at) >= MIN_PAUSE);
        Ok(if is_first { Attempt::First } else { Attempt::Following })
    }
}

impl Queued {
    fn is_full(&self) -> bool {
        self.entries.len() >= MAX_QUEUED || self.bytes >= self.room.min(MAX_QUEUED_BYTES)
    }
}
