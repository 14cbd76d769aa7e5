//! Runs the handlers of one protocol: a bounded number at a time, from a queue of its own.

mod queue;

use std::{
    collections::BTreeMap,
    future::poll_fn,
    panic::{AssertUnwindSafe, catch_unwind},
    pin::{Pin, pin},
    sync::Arc,
    task::Poll,
    time::Duration,
};

use bytes::Bytes;
use rumormill_transport_api::{NodeId, sync::Mutex};
use tokio::{
    sync::watch,
    time::{Instant, timeout_at},
};
use tracing::{Instrument, info_span, warn};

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
            drop(state);
            return self.spawn(job);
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
            let (from, len) = (job.from, job.body.len());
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

    /// Runs a job that is counted as running. Its task ends with its deadline, or with the node.
    fn spawn(self: &Arc<Self>, job: Job) {
        let span = info_span!("handle", protocol = &*self.name, from = %job.from, call = job.id);
        let (service, mut is_closed) = (self.clone(), self.is_closed.clone());
        let task = async move {
            tokio::select! {
                biased;
                () = service.run(job) => (),
                _ = is_closed.wait_for(|is_closed| *is_closed) => (),
            }
        };
        tokio::spawn(task.instrument(span));
    }

    async fn run(self: &Arc<Self>, job: Job) {
        let Job { from, body, arrival, deadline, reply_to, .. } = job;
        let start = Instant::now();
        let handling =
            catch_panic(&self.name, async { (self.handler)(from, deadline, body).await });
        let reply = timeout_at(deadline, handling).await.map(|reply| match reply {
            Some(reply) if reply_to.carries(reply.len()) => reply,
            Some(_) => Status::InvalidReply.encode(),
            None => Status::Panicked.encode(),
        });
        let status = reply.as_ref().ok().and_then(|reply| Status::decode(reply.clone()));
        let mut sending = pin!(async {
            if let Ok(reply) = reply {
                reply_to.send(reply).await;
            }
        });
        let is_blocked = poll_fn(|cx| Poll::Ready(sending.as_mut().poll(cx).is_pending())).await;
        self.update(|state| {
            state.on_handled(status.map(|(status, _)| status), arrival, start);
            if is_blocked {
                *state.blocked.entry(from).or_default() += 1;
            }
        });
        if is_blocked {
            let has_expired = timeout_at(deadline, sending).await.is_err();
            self.update(|state| state.on_unblocked(from, has_expired));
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
        drop(state);
        if !*self.is_closed.borrow() {
            jobs.into_iter().for_each(|job| self.spawn(job));
        }
    }
}

impl State {
    /// Counts the end of a handler; without a status, its deadline has passed.
    fn on_handled(&mut self, status: Option<Status>, arrival: Instant, start: Instant) {
        let now = Instant::now();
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

/// Runs a handler of the protocol `name`. Returns `None` if it panics.
pub(crate) async fn catch_panic<T>(name: &str, handler: impl Future<Output = T>) -> Option<T> {
    let mut handler = pin!(handler);
    poll_fn(|cx| {
        let polled = catch_unwind(AssertUnwindSafe(|| handler.as_mut().poll(cx).map(Some)));
        polled.unwrap_or_else(|_| {
            warn!(protocol = name, "a handler panicked");
            Poll::Ready(None)
        })
    })
    .await
}

/// The bytes of the calls in one protocol's queue. Beyond it, the peer with most gets `Busy`.
const MAX_QUEUED_BYTES: usize = 64 << 20;
const MAX_COPIED_BODY: usize = 32 << 10;
