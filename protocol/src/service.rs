//! Admits the calls of one protocol: a bounded number runs at a time, and the others wait in its queue.

mod pace;
mod queue;
pub(crate) mod task;
mod turns;
mod unavailable;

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

use self::{pace::Pace, queue::FairQueue, turns::Turns};
use crate::{
    caller::Caller,
    handlers::{Cancellation, Handlers, Key, Origin, Phase},
    link::ReplyTo,
    metadata::{Metadata, Propagation},
    overload::{Forecast, Overload},
    send_queue::Backlog,
    stats::ProtocolStats,
    tasks::Tasks,
    wire::{LEAVING, RESERVED, Status},
};

/// Handles the body of a call. Returns the encoded reply.
pub(crate) type CallHandler = Box<dyn Fn(Caller, Bytes) -> Boxed<Bytes> + Send + Sync>;

/// A protocol of calls that is served.
pub(crate) struct Service {
    id: ServiceId,
    name: Box<str>,
    handler: CallHandler,
    limits: Limits,
    pub(crate) tasks: Arc<Tasks>,
    propagation: Propagation,
    turns: Turns,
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
    pub(crate) may_queue: bool,
}

struct State {
    handlers: Handlers,
    queue: FairQueue<Job>,
    unsent: BTreeMap<NodeId, Unsent>,
    /// Jobs that count as running, and wait for the task that starts them together.
    batch: Vec<(Key, Job)>,
    pace: Pace,
    overload: Overload,
    stats: ProtocolStats,
}

/// The replies to a peer that wait for room. Beyond a limit its calls stay queued, so a peer that does not
/// read takes no handler from others, and its replies do not pile up.
#[derive(Default)]
struct Unsent {
    count: usize,
    bytes: usize,
    max_bytes: usize,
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
            unsent: BTreeMap::new(),
            batch: Vec::new(),
            pace: Pace::default(),
            overload: Overload::default(),
            stats: ProtocolStats::default(),
        });
        let id = ServiceId(NEXT_SERVICE.fetch_add(1, Relaxed));
        let turns = Turns::new(&tasks.runtime);
        let service =
            Arc::new(Self { id, name, handler, limits, tasks, propagation, turns, state });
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
            return Self::refuse_with(state, vec![job], &Status::Busy.with_body(LEAVING));
        }
        let from = job.from.node;
        let is_ready = state.handlers.has_room_for(job.from) && !is_blocked(&state.unsent, from);
        // Room for a turn belongs to the calls that wait for one.
        let can_start = is_ready && self.turns.room() > state.queue.len();
        if !can_start && !job.may_queue {
            state.stats.spilled += 1;
            drop(state);
            return job.reply_to.send_now(Status::Busy.encode());
        }
        let ahead = if can_start { 0 } else { state.queue.ahead_of(from) };
        // A call that would wait too long is refused now, while its caller can still try another node.
        // Otherwise an overloaded node would finish each call just too late.
        let forecast = self.forecast(&state, &job, ahead);
        if !forecast.delay().is_zero()
            && !state.overload.admits(forecast, job.deadline - job.arrival, job.arrival)
        {
            return Self::refuse(state, vec![job]);
        }
        if can_start {
            state.handlers.make_room(job.arrival);
            let key = state.handlers.add(job.from, job.id);
            return self.start(state, [(key, job)]);
        }
        // A short body would keep the whole frame in which it arrived.
        if job.body.len() < MAX_COPIED_BODY {
            job.body = Bytes::copy_from_slice(&job.body);
        }
        // Calls that wait only for a thread are within the concurrency, and take no room of the queue.
        let unused =
            if is_ready { self.limits.concurrency.saturating_sub(state.handlers.len()) } else { 0 };
        state.queue.set_max_len(self.limits.queue.saturating_add(unused));
        let len = job.body.len() + job.metadata.encoded().len();
        let now = job.arrival;
        let refused = state.queue.push(from, job, len);
        if let Some(job) = refused.first() {
            state.overload.on_refused(forecast, job.deadline - job.arrival, now);
        }
        Self::refuse(state, refused);
        if is_ready {
            self.start_queued(self.state.lock());
        }
    }

    /// Returns what a call behind `ahead` queued ones has to expect: of the handlers, or of the link for its
    /// reply if that is slower.
    fn forecast(&self, state: &State, job: &Job, ahead: usize) -> Forecast {
        let of_handlers = state.pace.of_handlers(ahead, self.limits.concurrency);
        let Some(backlog) = self.backlog(state, &job.reply_to) else { return of_handlers };
        let replies =
            state.handlers.len_of(job.from) + ahead.min(state.queue.len_of(job.from.node));
        let of_link = state.pace.of_link(backlog, replies);
        if of_link.delay() > of_handlers.wait { of_link } else { of_handlers }
    }

    fn backlog(&self, state: &State, reply_to: &ReplyTo) -> Option<Backlog> {
        let ReplyTo::Remote(sender, _) = reply_to else { return None };
        self.tasks.send_queues.backlog(sender, state.pace.reply_len)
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
        state.queue.len()
            + state.handlers.len()
            + state.unsent.values().map(|unsent| unsent.count).sum::<usize>()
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
        Self::refuse_with(state, jobs, &Status::Busy.with_body(LEAVING));
        self.tasks.on_idle();
    }

    /// Whether a handler that begins now would probably outlast the drain. Its call could not be repeated then.
    fn is_too_late(&self, state: &State) -> bool {
        let time = state.pace.handling_time.max(state.pace.last_handling_time);
        !self.name.starts_with(RESERVED)
            && self.tasks.drain_end().is_some_and(|end| Instant::now() + time > end)
    }

    fn refuse(state: MutexGuard<'_, State>, jobs: Vec<Job>) {
        Self::refuse_with(state, jobs, &Status::Busy.encode());
    }

    fn refuse_with(mut state: MutexGuard<'_, State>, jobs: Vec<Job>, reply: &Bytes) {
        state.stats.busy += jobs.len() as u64;
        drop(state);
        jobs.into_iter().for_each(|job| job.reply_to.send_now(reply.clone()));
    }

    /// Starts jobs that are counted as running.
    fn start(
        self: &Arc<Self>,
        mut state: MutexGuard<'_, State>,
        jobs: impl IntoIterator<Item = (Key, Job)>,
    ) {
        if !state.is_quick() || self.turns.are_needed() {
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
        let room = self.turns.room();
        while jobs.len() < room
            && let Some(job) = state.pop_ready()
        {
            let now = Instant::now();
            let forecast = self.forecast(&state, &job, 0);
            // The time of other handlers is only a guess for this one, so it runs unless others need its place.
            let is_contended = !forecast.wait.is_zero()
                || (state.queue.len() > 0
                    && state.overload.is_standing(job.deadline - job.arrival, job.arrival));
            if job.deadline <= now {
                state.stats.expired += 1;
            } else if !is_contended
                || state.overload.keeps(forecast, job.arrival, job.deadline, now)
            {
                state.handlers.make_room(now);
                jobs.push((state.handlers.add(job.from, job.id), job));
                state.pace.on_dequeued(self.turns.are_needed(), now);
            } else {
                state.stats.busy += 1;
                job.reply_to.send_now(Status::Busy.encode());
            }
        }
        if jobs.len() < room {
            state.pace.on_drained();
        }
        if state.handlers.len() == 0 {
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
        self.pace.handling_time < MAX_QUICK_TIME
            && self.stats.ok + self.stats.failed >= MIN_QUICK_CALLS
    }

    /// Takes the next queued call for which there is a handler, and room for the reply.
    fn pop_ready(&mut self) -> Option<Job> {
        let Self { handlers, queue, unsent, .. } = self;
        let is_ready =
            |job: &Job| !is_blocked(unsent, job.from.node) && handlers.has_room_for(job.from);
        handlers.has_room().then(|| queue.pop(is_ready))?
    }

    /// Counts the end of a handler, with the status and the length of its reply.
    fn on_handled(
        &mut self,
        key: Key,
        reply: Result<(Status, usize), Dropped>,
        [arrival, start, now]: [Instant; 3],
    ) {
        self.handlers.remove(key);
        self.stats.latency.record(now - arrival);
        self.pace.on_handled(now - start, reply.ok().map(|(_, len)| len));
        match reply {
            Ok((status, _)) => self.stats.count(status),
            Err(Dropped::Cancelled) => self.stats.cancelled += 1,
            Err(Dropped::Expired) => self.stats.expired += 1,
        }
    }

    fn add_unsent(&mut self, peer: NodeId, len: usize, backlog: Option<Backlog>) {
        let unsent = self.unsent.entry(peer).or_default();
        unsent.count += 1;
        unsent.bytes += len + UNSENT_OVERHEAD;
        // The link must not run empty while the next handlers run.
        // More would delay new calls, and only a call that has not run can still be refused.
        let time = self.pace.handling_time.max(MIN_UNSENT_TIME).as_secs_f64();
        let meanwhile = backlog.map(|backlog| (backlog.bytes_per_second * time) as usize);
        unsent.max_bytes = meanwhile.unwrap_or(UNMEASURED_UNSENT_BYTES).min(MAX_QUEUED_BYTES);
    }

    fn remove_unsent(&mut self, peer: NodeId, len: usize) {
        let unsent = self.unsent.get_mut(&peer).expect("invariant: the reply was added");
        unsent.count -= 1;
        unsent.bytes -= len + UNSENT_OVERHEAD;
        if unsent.count == 0 {
            self.unsent.remove(&peer);
        }
    }
}

fn is_blocked(unsent: &BTreeMap<NodeId, Unsent>, peer: NodeId) -> bool {
    unsent.get(&peer).is_some_and(|unsent| unsent.bytes > unsent.max_bytes)
}

/// The services that exist in this process. Only a [`Caller`] reads this.
static SERVICES: LazyLock<Mutex<BTreeMap<ServiceId, Weak<Service>>>> =
    LazyLock::new(Mutex::default);
static NEXT_SERVICE: AtomicU64 = AtomicU64::new(0);

/// The bytes of the calls in one protocol's queue. Beyond it, the peer with most gets `Busy`.
const MAX_QUEUED_BYTES: usize = 64 << 20;
/// For how long the waiting replies keep a saturated link busy, at least.
const MIN_UNSENT_TIME: Duration = Duration::from_millis(50);
/// The bytes of replies that may wait for a link of unknown speed, and what each counts for beyond its length.
const UNMEASURED_UNSENT_BYTES: usize = 64 << 10;
const UNSENT_OVERHEAD: usize = 256;
const MAX_COPIED_BODY: usize = 32 << 10;
const MAX_QUICK_TIME: Duration = Duration::from_micros(50);
const MIN_QUICK_CALLS: u64 = 32;
