//! Admits the calls of one protocol: a bounded number runs at a time, and the others wait in its queue.

mod pace;
mod queue;
pub(crate) mod task;
mod turns;

use std::{collections::BTreeMap, iter::from_fn, ops::Range, sync::Arc, time::Duration};

use bytes::Bytes;
use rumormill_compression::Compression;
use rumormill_primitives::{
    sync::{Mutex, MutexGuard},
    task::Boxed,
};
use rumormill_transport_api::NodeId;
use tokio::{sync::watch, time::Instant};

use self::{pace::Pace, queue::FairQueue, turns::Turns};
use crate::{
    call_queue::Timed,
    caller::{Caller, Registration, WeakProtocol},
    compression::Body,
    handlers::{Cancellation, Handlers, Key, Origin, Phase},
    link::ReplyTo,
    metadata::{Metadata, Propagation},
    overload::{Head, Overload, Remaining},
    send_queue::Backlog,
    stats::ProtocolStats,
    tasks::Tasks,
    wire::{LEAVING, LINK_FULL, RESERVED, Status},
};

/// Handles the body of a call. Returns the encoded reply.
pub(crate) type CallHandler = Box<dyn Fn(Caller, Bytes) -> Boxed<Bytes> + Send + Sync>;

/// A protocol of calls that is served.
pub(crate) struct Service {
    registration: Registration,
    pub(crate) name: Box<str>,
    handler: CallHandler,
    limits: Limits,
    pub(crate) tasks: Arc<Tasks>,
    propagation: Propagation,
    turns: Arc<Turns>,
    state: Mutex<State>,
}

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
    pub(crate) body: Body,
    pub(crate) arrival: Instant,
    pub(crate) deadline: Instant,
    pub(crate) reply_to: ReplyTo,
    pub(crate) reply_compression: Compression,
    pub(crate) may_queue: bool,
    pub(crate) earlier_hand_overs: u32,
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
    /// What each running handler counts for, if the link is saturated: the usual length of a reply.
    reserved: usize,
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
        let turns = Turns::new(&tasks.runtime);
        Arc::new_cyclic(|this| {
            let registration = Registration::new(WeakProtocol::Calls(this.clone()));
            Self { registration, name, handler, limits, tasks, propagation, turns, state }
        })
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
        let is_ready = is_ready(&state.handlers, &state.unsent, job.from);
        // Room for a turn belongs to the calls that wait for one.
        let can_start = is_ready && self.turns.room() > state.queue.len();
        if !can_start && !job.may_queue {
            state.stats.spilled += 1;
            drop(state);
            return job.reply_to.send_now(Status::Busy.encode());
        }
        if can_start {
            // It waits for no handler, but its reply may wait for the link.
            if matches!(&job.reply_to, ReplyTo::Remote(sender, _) if sender.is_saturated())
                && let head = self.head(&state, &job)
                && !head.remaining.wait.is_zero()
                && !state.overload.admits(head, job.arrival)
            {
                return state.refuse_late(job, head);
            }
            state.handlers.make_room(job.arrival);
            let key = state.handlers.add(job.from, job.id);
            return self.start(state, [(key, job)]);
        }
        // A short body would keep the whole frame in which it arrived.
        if job.body.bytes.len() < MAX_COPIED_BODY {
            job.body.bytes = Bytes::copy_from_slice(&job.body.bytes);
        }
        // Calls that wait only for a thread are within the concurrency, and take no room of the queue.
        let unused = if is_ready { state.handlers.unused() } else { 0 };
        state.queue.set_max_len(self.limits.queue.saturating_add(unused));
        // A compressed body counts as it is held. No link paces its expanded bytes, so a burst would fill the queue.
        let len = job.body.bytes.len() + job.metadata.encoded().len() + CALL_OVERHEAD;
        // Expansion makes handlers take turns, which must fail no call. Plain calls always count, or a handler that
        // computes would have as many long requests waiting as its concurrency.
        let cost = if job.body.is_compressed() && state.queue.len() < unused { 0 } else { len };
        self.shed(&mut state, from, job.arrival);
        let refused = state.queue.push(from, job.id, job, cost);
        Self::refuse(state, refused);
        if is_ready {
            self.start_queued(self.state.lock());
        }
    }

    /// Refuses the late calls of a peer during an overload. Behind slow handlers, their turn is seconds away.
    fn shed(&self, state: &mut State, peer: NodeId, now: Instant) {
        while state.overload.is_refusing()
            && let Some((id, head)) =
                state.queue.first_of(peer, now).map(|job| (job.id, self.head(state, job)))
            && !state.overload.admits(head, now)
            && let Some(job) = state.queue.remove(peer, id)
        {
            state.refuse_late(job, head);
        }
    }

    /// Describes a call whose turn it is.
    fn head(&self, state: &State, job: &Job) -> Head {
        Head {
            arrival: job.arrival,
            deadline: job.deadline,
            remaining: self.remaining(&state.pace, &state.handlers, job),
            followers: state.queue.len(),
        }
    }

    fn remaining(&self, pace: &Pace, handlers: &Handlers, job: &Job) -> Remaining {
        let backlog = self.backlog(pace, &job.reply_to);
        let running = backlog.map_or(0, |_| handlers.len_of(job.from));
        pace.remaining(job.reply_to.round_trip(), backlog, running)
    }

    fn backlog(&self, pace: &Pace, reply_to: &ReplyTo) -> Option<Backlog> {
        let ReplyTo::Remote(sender, _) = reply_to else { return None };
        self.tasks.send_queues.backlog(sender, pace.reply_len)
    }

    /// Removes a call from the queue, or notes that its handler has no caller any more. Returns whether it
    /// was there.
    pub(crate) fn cancel(self: &Arc<Self>, from: NodeId, id: u64) -> bool {
        let mut state = self.state.lock();
        let now = Instant::now();
        if state.queue.cancel(from, id, now) {
            state.stats.cancelled += 1;
            self.start_queued(state);
            return true;
        }
        let Some(key) = state.handlers.find(from, id) else { return false };
        state.handlers.orphan(key, now);
        self.start_queued(state);
        true
    }

    pub(crate) fn set_concurrency(self: &Arc<Self>, concurrency: usize) {
        let mut state = self.state.lock();
        state.handlers.set_limit(concurrency);
        self.start_queued(state);
    }

    /// Returns a receiver of the phase of a handler; `None` if it has ended.
    pub(crate) fn watch(&self, key: Key) -> Option<watch::Receiver<Phase>> {
        self.state.lock().handlers.watch(key)
    }

    pub(crate) fn with_handlers<T>(&self, access: impl FnOnce(&mut Handlers) -> T) -> T {
        access(&mut self.state.lock().handlers)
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
        let jobs = state.queue.remove_all(from.node, |job| job.from == from);
        state.stats.cancelled += jobs.len() as u64;
        self.start_queued(state);
        // A member that was taken for failed may still wait.
        jobs.into_iter().for_each(|job| job.reply_to.send_now(Status::Busy.encode()));
    }

    fn refuse_queued_in(&self, mut state: MutexGuard<'_, State>) {
        let jobs: Vec<_> =
            from_fn(|| state.queue.pop(|_| true, |_| Duration::ZERO, Instant::now())).collect();
        self.tasks.count_refused(&self.name, jobs.len());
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
            && let Some(job) = self.pop_ready(&mut state)
        {
            let now = Instant::now();
            let head = self.head(&state, &job);
            if job.deadline <= now {
                state.stats.expired += 1;
            } else if state.overload.admits(head, now) {
                state.handlers.make_room(now);
                jobs.push((state.handlers.add(job.from, job.id), job));
            } else {
                state.refuse_late(job, head);
            }
        }
        if !jobs.is_empty() {
            self.refuse_expiring(&mut state);
        }
        if state.handlers.len() == 0 {
            self.tasks.on_idle();
        } else if !jobs.is_empty() && !self.tasks.is_closed() {
            self.start(state, jobs);
        }
    }

    /// Refuses the calls that would expire behind those with more time, as retries do. After `Timeout`, their callers
    /// could not know that they have not run.
    fn refuse_expiring(&self, state: &mut State) {
        let now = Instant::now();
        while let Some(job) = state.queue.pop_expiring(now) {
            if job.deadline <= now {
                state.stats.expired += 1;
            } else {
                let head = self.head(state, &job);
                state.refuse_late(job, head);
            }
        }
    }

    /// Takes the next queued call for which there is a handler, and room for the reply.
    fn pop_ready(&self, state: &mut State) -> Option<Job> {
        let State { handlers, queue, unsent, pace, .. } = state;
        if queue.len() == 0 || !handlers.has_room() {
            return None;
        }
        queue.pop(
            |job| is_ready(handlers, unsent, job.from),
            |job| self.remaining(pace, handlers, job).total(),
            Instant::now(),
        )
    }
}

impl Timed for Job {
    fn lifetime(&self) -> Range<Instant> {
        self.arrival..self.deadline
    }
}

impl State {
    /// Whether the handlers are known to end so soon that a task for each would cost more than they do.
    fn is_quick(&self) -> bool {
        self.pace.handling_time < MAX_QUICK_TIME
            && self.stats.ok + self.stats.failed >= MIN_QUICK_CALLS
    }

    fn refuse_late(&mut self, job: Job, head: Head) {
        self.stats.busy += 1;
        let is_link_full =
            !head.remaining.wait.is_zero() || self.unsent.contains_key(&job.from.node);
        job.reply_to.send_now(Status::Busy.with_body(if is_link_full { LINK_FULL } else { b"" }));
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
        unsent.bytes += len + CALL_OVERHEAD;
        unsent.set_limit(&self.pace, backlog);
    }

    /// Notes that a reply waits no more. Returns whether it was the last one.
    fn on_sent(&mut self, peer: NodeId, len: usize, backlog: Option<Backlog>) -> bool {
        let unsent = self.unsent.get_mut(&peer).expect("invariant: the reply was added");
        unsent.bytes -= len + CALL_OVERHEAD;
        unsent.set_limit(&self.pace, backlog);
        unsent.bytes == 0
    }

    fn remove_unsent(&mut self, peer: NodeId) {
        let unsent = self.unsent.get_mut(&peer).expect("invariant: the reply was added");
        unsent.count -= 1;
        if unsent.count == 0 {
            self.unsent.remove(&peer);
        }
    }
}

impl Unsent {
    fn set_limit(&mut self, pace: &Pace, backlog: Option<Backlog>) {
        // The link must not run empty while the next handlers run.
        // More would delay new calls, and only a call that has not run can still be refused.
        let time = (2 * pace.handling_time).max(MIN_UNSENT_TIME).as_secs_f64();
        let meanwhile = backlog.map(|backlog| (backlog.bytes_per_second * time) as usize);
        self.max_bytes = meanwhile.unwrap_or(UNMEASURED_UNSENT_BYTES).min(MAX_QUEUED_BYTES);
        self.reserved = backlog.map_or(0, |_| pace.reply_len);
    }
}

/// Whether there is a handler for a call, and room for its reply.
fn is_ready(handlers: &Handlers, unsent: &BTreeMap<NodeId, Unsent>, from: Origin) -> bool {
    let has_room = |unsent: &Unsent| {
        let room = unsent.max_bytes.checked_sub(unsent.bytes);
        room.is_some_and(|room| {
            unsent.reserved == 0 || handlers.len_of(from) <= room / unsent.reserved
        })
    };
    handlers.has_room_for(from) && unsent.get(&from.node).is_none_or(has_room)
}

/// The bytes of the calls in one protocol's queue. Beyond it, the peer with most gets `Busy`.
const MAX_QUEUED_BYTES: usize = 64 << 20;
/// For how long the waiting replies keep a saturated link busy, at least.
const MIN_UNSENT_TIME: Duration = Duration::from_millis(50);
/// The bytes of replies that may wait for a link of unknown speed.
const UNMEASURED_UNSENT_BYTES: usize = 64 << 10;
/// What a waiting call or reply counts for beyond its length.
const CALL_OVERHEAD: usize = 256;
const MAX_COPIED_BODY: usize = 32 << 10;
const MAX_QUICK_TIME: Duration = Duration::from_micros(50);
const MIN_QUICK_CALLS: u64 = 32;
