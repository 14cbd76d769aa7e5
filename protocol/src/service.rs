//! Admits the calls of one protocol: a bounded number runs at a time, and the others wait in its queue.

mod queue;
pub(crate) mod task;

use std::{collections::BTreeMap, pin::Pin, sync::Arc, time::Duration};

use bytes::Bytes;
use rumormill_transport_api::{
    NodeId,
    sync::{Mutex, MutexGuard},
};
use tokio::{sync::watch, time::Instant};

use self::queue::FairQueue;
use crate::{link::ReplyTo, stats::ProtocolStats, wire::Status};

/// A future that a handler returns.
pub(crate) type Boxed<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// Handles the body of a call from a node, until a deadline. Returns the encoded reply.
pub(crate) type CallHandler = Box<dyn Fn(NodeId, Instant, Bytes) -> Boxed<Bytes> + Send + Sync>;

/// A protocol of calls that is served.
pub(crate) struct Service {
    name: Box<str>,
    handler: CallHandler,
    concurrency: usize,
    is_closed: watch::Receiver<bool>,
    state: Mutex<State>,
}

/// A call that has arrived.
pub(crate) struct Job {
    pub(crate) from: NodeId,
    pub(crate) id: u64,
    pub(crate) body: Bytes,
    pub(crate) arrival: Instant,
    pub(crate) deadline: Instant,
    pub(crate) reply_to: ReplyTo,
}

struct State {
    queue: FairQueue<Job>,
    /// Peers whose replies wait for room, and how many. Their calls stay queued meanwhile, so a peer
    /// that does not read takes no handler from others, and its replies do not pile up.
    blocked: BTreeMap<NodeId, usize>,
    /// Jobs that count as running, and wait for the task that starts them together.
    batch: Vec<Job>,
    /// The moving average of the time that a handler takes.
    handling_time: Duration,
    stats: ProtocolStats,
}

impl Service {
    pub(crate) fn new(
        name: Box<str>,
        handler: CallHandler,
        (concurrency, max_queued): (usize, usize),
        is_closed: watch::Receiver<bool>,
    ) -> Self {
        let state = Mutex::new(State {
            queue: FairQueue::new(max_queued, MAX_QUEUED_BYTES),
            blocked: BTreeMap::new(),
            batch: Vec::new(),
            handling_time: Duration::ZERO,
            stats: ProtocolStats::default(),
        });
        Self { name, handler, concurrency, is_closed, state }
    }

    /// Runs, queues or refuses a call. Never waits.
    pub(crate) fn offer(self: &Arc<Self>, mut job: Job) {
        let mut state = self.state.lock();
        if state.stats.running < self.concurrency && !state.blocked.contains_key(&job.from) {
            state.stats.running += 1;
            return self.start(state, [job]);
        }
        // A call that would wait for most of its time is refused now, while its caller can still try
        // another node. Otherwise an overloaded node would finish each call just too late.
        let rounds = state.queue.ahead_of(job.from) / self.concurrency;
        let wait = state.handling_time.saturating_mul(rounds.try_into().unwrap_or(u32::MAX));
        let refused = if wait > (job.deadline - job.arrival) / 2 {
            vec![job]
        } else {
            // A short body would keep the whole frame in which it arrived.
            if job.body.len() < MAX_COPIED_BODY {
                job.body = Bytes::copy_from_slice(&job.body);
            }
            let from = job.from;
            let len = job.body.len();
            state.queue.push(from, job, len)
        };
        state.stats.busy += refused.len() as u64;
        drop(state);
        refused.into_iter().for_each(|job| job.reply_to.send_now(Status::Busy.encode()));
    }

    /// Removes a call from the queue. Returns whether it was there.
    pub(crate) fn cancel(&self, from: NodeId, id: u64) -> bool {
        let mut state = self.state.lock();
        let was_queued = state.queue.remove(from, |job| job.id == id).is_some();
        state.stats.cancelled += u64::from(was_queued);
        was_queued
    }

    pub(crate) fn count(&self, status: Status) {
        self.state.lock().stats.count(status);
    }

    pub(crate) fn stats(&self) -> ProtocolStats {
        let state = self.state.lock();
        ProtocolStats { queued: state.queue.len(), ..state.stats.clone() }
    }

    /// Starts jobs that are counted as running.
    fn start(
        self: &Arc<Self>,
        mut state: MutexGuard<'_, State>,
        jobs: impl IntoIterator<Item = Job>,
    ) {
        if !state.is_quick() {
            drop(state);
            return jobs.into_iter().for_each(|job| self.spawn(job));
        }
        let needs_task = state.batch.is_empty();
        state.batch.extend(jobs);
        drop(state);
        if needs_task {
            tokio::spawn(self.clone().run_batch());
        }
    }

    /// Changes the state, and starts the queued calls that can run then.
    fn update(self: &Arc<Self>, change: impl FnOnce(&mut State)) {
        let mut jobs = Vec::new();
        let mut state = self.state.lock();
        change(&mut state);
        let State { queue, blocked, stats, .. } = &mut *state;
        while stats.running < self.concurrency
            && let Some(job) = queue.pop(|peer| !blocked.contains_key(peer))
        {
            if job.deadline > Instant::now() {
                stats.running += 1;
                jobs.push(job);
            } else {
                stats.expired += 1;
            }
        }
        if !jobs.is_empty() && !*self.is_closed.borrow() {
            self.start(state, jobs);
        }
    }
}

impl State {
    /// Whether the handlers are known to end so soon that a task for each would cost more than they do.
    fn is_quick(&self) -> bool {
        self.handling_time < MAX_QUICK_TIME && self.stats.ok + self.stats.failed >= MIN_QUICK_CALLS
    }

    /// Counts the end of a handler; without a status, its deadline has passed.
    fn on_handled(&mut self, status: Option<Status>, [arrival, start, now]: [Instant; 3]) {
        self.stats.running -= 1;
        self.stats.latency.record(now - arrival);
        self.handling_time = (self.handling_time * 15 + (now - start)) / 16;
        match status {
            Some(status) => self.stats.count(status),
            None => self.stats.expired += 1,
        }
    }

    fn on_unblocked(&mut self, peer: NodeId, has_expired: bool) {
        self.stats.expired += u64::from(has_expired);
        if let Some(count) = self.blocked.remove(&peer).filter(|count| *count > 1) {
            self.blocked.insert(peer, count - 1);
        }
    }
}

/// The bytes of the calls in one protocol's queue. Beyond it, the peer with most gets `Busy`.
const MAX_QUEUED_BYTES: usize = 64 << 20;
const MAX_COPIED_BODY: usize = 32 << 10;
const MAX_QUICK_TIME: Duration = Duration::from_micros(50);
const MIN_QUICK_CALLS: u64 = 32;
