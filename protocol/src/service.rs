//! Admits the calls of one protocol: a bounded number runs at a time, and the others wait in its queue.

mod queue;
pub(crate) mod task;

use std::{
    collections::BTreeMap,
    iter::from_fn,
    sync::{
        Arc, LazyLock, Weak,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

use bytes::Bytes;
use rumormill_transport_api::{
    NodeId,
    sync::{Mutex, MutexGuard},
    task::Boxed,
};
use tokio::{sync::watch, time::Instant};

use self::queue::FairQueue;
use crate::{
    caller::Caller,
    handlers::{Cancellation, Handlers, Key, Origin, Phase},
    link::ReplyTo,
    metadata::{Metadata, Propagation},
    stats::ProtocolStats,
    tasks::Tasks,
    wire::{RESERVED, Status},
};

/// Handles the body of a call. Returns the encoded reply.
pub(crate) type CallHandler = Box<dyn Fn(Caller, Bytes) -> Boxed<Bytes> + Send + Sync>;

/// A protocol of calls that is served.
pub(crate) struct Service {
    id: ServiceId,
    name: Box<str>,
    handler: CallHandler,
    limits: Limits,
    tasks: Arc<Tasks>,
    propagation: Propagation,
    state: Mutex<State>,
}

/// Names a service within this process. A [`Caller`] is `Copy`, so it cannot hold a reference to one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ServiceId(u64);

/// How many calls run and wait, and how long they run without a caller.
pub(crate) struct Limits {
    pub(crate) concurrency: usize,
    pub(crate) queue: usize,
    pub(crate) cancellation: Cancellation,
}

/// A call that has arrived.
pub(crate) struct Job {
    pub(crate) from: Origin,
    pub(crate) id: u64,
    pub(crate) metadata: Metadata,
    pub(crate) body: Bytes,
    pub(crate) arrival: Instant,
    pub(crate) deadline: Instant,
    pub(crate) reply_to: ReplyTo,
}

struct State {
    handlers: Handlers,
    queue: FairQueue<Job>,
    /// Peers whose replies wait for room, and how many. Their calls stay queued meanwhile, so a peer
    /// that does not read takes no handler from others, and its replies do not pile up.
    blocked: BTreeMap<NodeId, usize>,
    /// Jobs that count as running, and wait for the task that starts them together.
    batch: Vec<(Key, Job)>,
    /// The moving average of the time that a handler takes.
    handling_time: Duration,
    /// The time of the last handler that has replied. The average needs dozens of calls to follow a change.
    last_handling_time: Duration,
    stats: ProtocolStats,
}

/// Why the future of a handler was dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Dropped {
    /// Its caller has gone.
    Cancelled,
    /// Its deadline has passed.
    Expired,
}

impl Service {
    pub(crate) fn new(
        name: Box<str>,
        handler: CallHandler,
        limits: Limits,
        tasks: Arc<Tasks>,
        propagation: Propagation,
    ) -> Arc<Self> {
        let state = Mutex::new(State {
            handlers: Handlers::new(limits.concurrency, limits.concurrency, Duration::ZERO),
            queue: FairQueue::new(limits.queue, MAX_QUEUED_BYTES),
            blocked: BTreeMap::new(),
            batch: Vec::new(),
            handling_time: Duration::ZERO,
            last_handling_time: Duration::ZERO,
            stats: ProtocolStats::default(),
        });
        let id = ServiceId(NEXT_SERVICE.fetch_add(1, Relaxed));
        let service = Arc::new(Self { id, name, handler, limits, tasks, propagation, state });
        SERVICES.lock().insert(id, Arc::downgrade(&service));
        service
    }

    /// Runs, queues or refuses a call. Never waits.
    pub(crate) fn offer(self: &Arc<Self>, mut job: Job) {
        let mut state = self.state.lock();
        // Read under the lock, so that a drain either counts this call or has it refused. The node's own calls
        // pass, since the handlers that it waits for may make them.
        if self.tasks.is_draining()
            && matches!(job.reply_to, ReplyTo::Remote(..))
            && !self.name.starts_with(RESERVED)
        {
            return Self::refuse(state, vec![job]);
        }
        if state.handlers.has_room_for(job.from) && !state.blocked.contains_key(&job.from.node) {
            state.handlers.make_room(job.arrival);
            let key = state.handlers.add(job.from, job.id);
            return self.start(state, [(key, job)]);
        }
        // A call that would wait for most of its time is refused now, while its caller can still try
        // another node. Otherwise an overloaded node would finish each call just too late.
        let rounds = state.queue.ahead_of(job.from.node) / self.limits.concurrency;
        let wait = state.handling_time.saturating_mul(rounds.try_into().unwrap_or(u32::MAX));
        let refused = if wait > (job.deadline - job.arrival) / 2 {
            vec![job]
        } else {
            // A short body would keep the whole frame in which it arrived.
            if job.body.len() < MAX_COPIED_BODY {
                job.body = Bytes::copy_from_slice(&job.body);
            }
            let from = job.from.node;
            let len = job.body.len() + job.metadata.encoded().len();
            state.queue.push(from, job, len)
        };
        Self::refuse(state, refused);
    }

    /// Removes a call from the queue, or notes that its handler has no caller any more. Returns whether it
    /// was there.
    pub(crate) fn cancel(self: &Arc<Self>, from: NodeId, id: u64) -> bool {
        let mut state = self.state.lock();
        if state.queue.remove(from, |job| job.id == id).is_some() {
            state.stats.cancelled += 1;
            self.start_queued(state);
            return true;
        }
        let Some(key) = state.handlers.find(from, id) else { return false };
        state.handlers.orphan(key, Instant::now());
        self.start_queued(state);
        true
    }

    /// Returns a receiver of the phase of a handler; `None` if it has ended.
    pub(crate) fn watch(&self, key: Key) -> Option<watch::Receiver<Phase>> {
        self.state.lock().handlers.watch(key)
    }

    /// Returns the metadata of a handler's call, which are empty if it has ended.
    pub(crate) fn metadata(&self, key: Key) -> Metadata {
        self.state.lock().handlers.metadata(key).cloned().unwrap_or_default()
    }

    /// The calls that are queued, that run, or whose replies wait for room.
    pub(crate) fn unfinished(&self) -> usize {
        let state = self.state.lock();
        state.queue.len() + state.handlers.len() + state.blocked.values().sum::<usize>()
    }

    /// Refuses the queued calls, for which a drain has no time left.
    pub(crate) fn refuse_queued(&self) {
        self.refuse_queued_in(self.state.lock());
    }

    pub(crate) fn count(&self, status: Status) {
        self.state.lock().stats.count(status);
    }

    pub(crate) fn stats(&self) -> ProtocolStats {
        let state = self.state.lock();
        ProtocolStats {
            queued: state.queue.len(),
            running: state.handlers.len(),
            ..state.stats.clone()
        }
    }

    /// Notes that the node of a handler's caller has ended, and removes the calls that it has queued.
    fn on_caller_ended(self: &Arc<Self>, key: Key, from: Origin) {
        let mut state = self.state.lock();
        state.handlers.orphan(key, Instant::now());
        let jobs: Vec<_> =
            from_fn(|| state.queue.remove(from.node, |job| job.from == from)).collect();
        state.stats.cancelled += jobs.len() as u64;
        self.start_queued(state);
        // A member that was taken for failed may still wait.
        jobs.into_iter().for_each(|job| job.reply_to.send_now(Status::Busy.encode()));
    }

    fn refuse_queued_in(&self, mut state: MutexGuard<'_, State>) {
        let jobs: Vec<_> = from_fn(|| state.queue.pop(|_| true)).collect();
        self.tasks.refused_calls.fetch_add(jobs.len(), Relaxed);
        Self::refuse(state, jobs);
        self.tasks.on_idle();
    }

    /// Whether a handler that begins now would probably outlast the drain. Its call could not be repeated then.
    fn is_too_late(&self, state: &State) -> bool {
        let time = state.handling_time.max(state.last_handling_time);
        !self.name.starts_with(RESERVED)
            && self.tasks.drain_end().is_some_and(|end| Instant::now() + time > end)
    }

    fn refuse(mut state: MutexGuard<'_, State>, jobs: Vec<Job>) {
        state.stats.busy += jobs.len() as u64;
        drop(state);
        jobs.into_iter().for_each(|job| job.reply_to.send_now(Status::Busy.encode()));
    }

    /// Starts jobs that are counted as running.
    fn start(
        self: &Arc<Self>,
        mut state: MutexGuard<'_, State>,
        jobs: impl IntoIterator<Item = (Key, Job)>,
    ) {
        if !state.is_quick() {
            drop(state);
            return jobs.into_iter().for_each(|(key, job)| self.spawn(key, job));
        }
        let needs_task = state.batch.is_empty();
        state.batch.extend(jobs);
        drop(state);
        if needs_task {
            self.tasks.spawn(self.clone().run_batch());
        }
    }

    /// Starts the queued calls that can run after a change of the state.
    fn start_queued(self: &Arc<Self>, mut state: MutexGuard<'_, State>) {
        if state.queue.len() > 0 && self.is_too_late(&state) {
            return self.refuse_queued_in(state);
        }
        let mut jobs = Vec::new();
        let State { handlers, queue, blocked, stats, .. } = &mut *state;
        while handlers.has_room()
            && let Some(job) = queue
                .pop(|job| !blocked.contains_key(&job.from.node) && handlers.has_room_for(job.from))
        {
            let now = Instant::now();
            if job.deadline > now {
                handlers.make_room(now);
                jobs.push((handlers.add(job.from, job.id), job));
            } else {
                stats.expired += 1;
            }
        }
        if handlers.len() == 0 {
            self.tasks.on_idle();
        } else if !jobs.is_empty() && !self.tasks.is_closed() {
            self.start(state, jobs);
        }
    }
}

impl Drop for Service {
    fn drop(&mut self) {
        SERVICES.lock().remove(&self.id);
    }
}

impl ServiceId {
    /// Returns the service, while it is served or has work.
    pub(crate) fn get(self) -> Option<Arc<Service>> {
        SERVICES.lock().get(&self)?.upgrade()
    }
}

impl State {
    /// Whether the handlers are known to end so soon that a task for each would cost more than they do.
    fn is_quick(&self) -> bool {
        self.handling_time < MAX_QUICK_TIME && self.stats.ok + self.stats.failed >= MIN_QUICK_CALLS
    }

    /// Counts the end of a handler, with the status of its reply.
    fn on_handled(
        &mut self,
        key: Key,
        status: Result<Status, Dropped>,
        [arrival, start, now]: [Instant; 3],
    ) {
        self.handlers.remove(key);
        self.stats.latency.record(now - arrival);
        self.handling_time = (self.handling_time * 15 + (now - start)) / 16;
        match status {
            Ok(status) => {
                self.last_handling_time = now - start;
                self.stats.count(status);
            }
            Err(Dropped::Cancelled) => self.stats.cancelled += 1,
            Err(Dropped::Expired) => self.stats.expired += 1,
        }
    }

    fn on_unblocked(&mut self, peer: NodeId, has_expired: bool) {
        self.stats.expired += u64::from(has_expired);
        if let Some(count) = self.blocked.remove(&peer).filter(|count| *count > 1) {
            self.blocked.insert(peer, count - 1);
        }
    }
}

/// The services that exist in this process. Only a [`Caller`] reads this.
static SERVICES: LazyLock<Mutex<BTreeMap<ServiceId, Weak<Service>>>> =
    LazyLock::new(Mutex::default);
static NEXT_SERVICE: AtomicU64 = AtomicU64::new(0);

/// The bytes of the calls in one protocol's queue. Beyond it, the peer with most gets `Busy`.
const MAX_QUEUED_BYTES: usize = 64 << 20;
const MAX_COPIED_BODY: usize = 32 << 10;
const MAX_QUICK_TIME: Duration = Duration::from_micros(50);
const MIN_QUICK_CALLS: u64 = 32;
