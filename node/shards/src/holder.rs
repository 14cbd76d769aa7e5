//! What the handlers and the tasks of one member's shards share: the tokens and the keys.

use std::{
    collections::{BTreeMap, BTreeSet},
    error::Error,
    mem::take,
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, Weak},
    time::Duration,
};

use bytes::Bytes;
use rumormill_endpoint::{Clock, Endpoint, session::Moment};
use rumormill_primitives::{
    LogLimiter,
    sync::{Mutex, MutexGuard, RwLock},
    task::Boxed,
};
use rumormill_protocol::{Codec, Protocols};
use rumormill_state::{ClusterState, Member, Owners, Placement};
use rumormill_transport_api::{NodeId, excerpt};
use tokio::{
    runtime::Handle,
    sync::{Notify, Semaphore, watch},
    task::JoinHandle,
    time::Instant,
};
use tracing::{debug, warn};

use crate::{
    absences::Absences,
    event::{Event, Stats},
    history::History,
    key::{Cell, Lease, State},
    leftovers::Leftovers,
    shards::Value,
    source::Source,
    timers::Timers,
    tokens::Tokens,
    waits::Latch,
    wire::Version,
};

/// The shards of one placement at one member.
pub(crate) struct Holder<T> {
    pub(crate) name: Box<str>,
    pub(crate) own: NodeId,
    pub(crate) partitions: u32,
    /// Its selector matches only members that announce the shards.
    pub(crate) placement: Placement,
    pub(crate) endpoint: Weak<Endpoint>,
    pub(crate) runtime: Handle,
    pub(crate) clock: Clock,
    pub(crate) state: ClusterState,
    pub(crate) protocols: Protocols,
    pub(crate) owners: Owners,
    pub(crate) table: Mutex<Table<T>>,
    pub(crate) source: Source<T>,
    pub(crate) loads: Semaphore,
    pub(crate) checks: Semaphore,
    /// Starts the task that saves a key. A destructor cannot name it, since it cannot require `T: Send`.
    pub(crate) begin_save: fn(Lease<T>),
    pub(crate) merge: RwLock<Option<Arc<Merge<T>>>>,
    pub(crate) on_event: RwLock<Option<Arc<OnEvent<T>>>>,
    pub(crate) on_saved: RwLock<Option<Arc<OnSaved<T>>>>,
    pub(crate) evict_after: watch::Sender<Option<Duration>>,
    /// Notified when a partition arrives, is gone, closes, is doubted or can be frozen, and when the owners change.
    pub(crate) changed: Notify,
    /// Makes the member ask for the partitions that it owns and lacks.
    pub(crate) lacks: Notify,
    /// Makes it ask whether other members have the tokens that it doubts.
    pub(crate) doubts: Notify,
    /// Makes it save the values that were changed at a holder without a store.
    pub(crate) inherits: Notify,
    /// The member asks for one set of partitions at a time.
    pub(crate) asking: tokio::sync::Mutex<()>,
    /// Limits the memory of all senders. Each has a permit while it reads frozen values.
    pub(crate) batches: Semaphore,
    /// Each running handler of a timer has a permit, so that a leave can wait for all of them.
    pub(crate) timer_handlers: Semaphore,
    /// Set when a leave has no more time for the handlers that have their keys.
    pub(crate) handlers_cancelled: Latch,
    /// Set a little later, when it has none for saves.
    pub(crate) saves_cancelled: Latch,
    /// Set when the program waits for the remaining keys.
    pub(crate) awaited: Latch,
    /// Set when no further handler starts. The keys that are left are the program's.
    pub(crate) closed: Latch,
    /// Set when the node stops its tasks.
    pub(crate) stopped: Latch,
}

/// It is locked before the state of any key. No [`Lease`] and no value may be dropped while it is locked.
pub(crate) struct Table<T> {
    pub(crate) tokens: Tokens,
    pub(crate) partitions: Vec<Partition<T>>,
    pub(crate) has_store: bool,
    pub(crate) timers: Option<Timers<T>>,
    /// What the calls in the queues of all keys count for.
    pub(crate) queued_bytes: usize,
    /// When the tasks of the node were last known to run.
    pub(crate) awake_at: Moment,
    pub(crate) last_offer: u64,
    /// The offer of each member that is here, and waits for the end of its stream.
    pub(crate) arriving: BTreeMap<NodeId, (Version, Bytes)>,
    /// The owners to which partitions cannot move until an operator acts.
    pub(crate) stuck: BTreeSet<NodeId>,
    /// Whether the member has asked for the partitions that it lacks under the present owners.
    pub(crate) has_searched: bool,
    pub(crate) absences: Absences,
    pub(crate) leftovers: Leftovers<T>,
    /// Limits the warnings that name a key, by their text.
    warnings: LogLimiter<&'static str>,
    pub(crate) stats: Stats,
}

/// Only a member that has the token of a partition has keys in it.
pub(crate) struct Partition<T> {
    pub(crate) keys: Keys<T>,
    pub(crate) history: History,
    /// Rises when another member may have saved its keys. Values of an earlier era are loaded again.
    pub(crate) era: u32,
}

pub(crate) type Keys<T> = BTreeMap<Arc<str>, Arc<Cell<T>>>;
pub(crate) type BoxError = Box<dyn Error + Send + Sync>;
pub(crate) type Merge<T> = dyn Fn(&mut T, T) + Send + Sync;
type OnSaved<T> = dyn Fn(&str, &mut T) + Send + Sync;
type OnEvent<T> = dyn Fn(Event<T>) + Send + Sync;

impl<T> Holder<T> {
    pub(crate) fn has_store(&self) -> bool {
        self.source.store.is_some()
    }

    pub(crate) fn report(&self, event: Event<T>) {
        let on_event = self.on_event.read().clone();
        if let Some(on_event) = on_event {
            without_panic(|| on_event(event)).unwrap_or_default();
        }
    }

    /// Logs a problem of one key. Most of its repetitions are only counted, since all keys may have it.
    pub(crate) fn warn_of_key(&self, key: &str, problem: &'static str, reason: &str) {
        let unlogged = self.table.lock().warnings.admit(problem, Instant::now());
        let placement = &*self.name;
        match unlogged {
            Some(more) => warn!(placement, key = excerpt(key), reason, "{problem}{more}"),
            None => debug!(placement, key = excerpt(key), reason, "{problem}"),
        }
    }

    /// Says what becomes of the changes of a handler that has not ended.
    pub(crate) fn fate_of_changes(&self) -> &'static str {
        if self.has_store() { "its changes are not saved" } else { "what it has changed stays" }
    }

    pub(crate) fn count_cancelled(&self) {
        let mut table = self.table.lock();
        table.stats.cancelled_handlers += 1;
        table.leftovers.cancelled_work += usize::from(self.handlers_cancelled.is_set());
    }

    /// Returns the epoch of a live member.
    pub(crate) fn epoch_of(&self, member: NodeId) -> Option<u64> {
        self.state.view().get(member).map(Member::epoch)
    }

    /// Locks the table for a decision that relies on the tokens. After a pause, a call may be the first task to run,
    /// so it cannot wait for another one to notice that.
    pub(crate) fn table_at(&self, now: Instant) -> MutexGuard<'_, Table<T>> {
        let now = self.clock.moment_at(now);
        let mut table = self.table.lock();
        let Moment { monotonic, unix } = table.awake_at;
        // The monotonic clock stands still while the machine is suspended.
        if now.monotonic > monotonic + MAX_PAUSE || now.unix > unix + MAX_PAUSE {
            table.awake_at = now;
            self.doubt(&mut table, "it was paused");
        }
        table
    }

    /// Serves no key until the members have shown that they have not made its token again.
    pub(crate) fn doubt(&self, table: &mut Table<T>, reason: &str) {
        debug!(placement = &*self.name, reason, "this node may have lost its tokens");
        table.tokens.doubt_all();
        (0..self.partitions).for_each(|partition| table.outdate(partition));
        self.doubts.notify_one();
        self.changed.notify_waiters();
    }

    pub(crate) fn now_ms(&self) -> u64 {
        self.clock.unix_nanos() / 1_000_000
    }

    /// Waits until the handlers and saves of closed tokens have ended.
    pub(crate) async fn idle(&self) {
        loop {
            let changed = self.changed.notified();
            if self.table.lock().tokens.is_idle() {
                return;
            }
            changed.await;
        }
    }

    pub(crate) fn close(&self) {
        self.table.lock().tokens.close();
        self.handlers_cancelled.set();
        self.closed.set();
        self.changed.notify_waiters();
    }
}

impl<T: Send + 'static> Holder<T> {
    /// Runs a task to its end, or until the node stops.
    pub(crate) fn spawn<R: Send + 'static>(
        self: Arc<Self>,
        task: Boxed<R>,
    ) -> JoinHandle<Option<R>> {
        self.runtime.clone().spawn(async move {
            tokio::select! {
                biased;
                () = self.stopped.wait() => None,
                output = task => Some(output),
            }
        })
    }
}

impl<T> Table<T> {
    pub(crate) fn new(own: NodeId, partitions: u32, has_store: bool, awake_at: Moment) -> Self {
        let empty = |_| Partition { keys: Keys::new(), history: History::default(), era: 0 };
        Self {
            tokens: Tokens::new(own, partitions),
            partitions: (0..partitions).map(empty).collect(),
            has_store,
            timers: None,
            queued_bytes: 0,
            awake_at,
            last_offer: 0,
            arriving: BTreeMap::new(),
            stuck: BTreeSet::new(),
            has_searched: false,
            absences: Absences::default(),
            leftovers: Leftovers::default(),
            warnings: LogLimiter::new(MAX_WARNING_KINDS),
            stats: Stats::default(),
        }
    }

    /// Returns the cell of a key, which is added without a value if there is none.
    pub(crate) fn cell(&mut self, partition: u32, key: &str) -> Arc<Cell<T>> {
        let keys = &mut self.partitions[partition as usize].keys;
        keys.get(key).cloned().unwrap_or_else(|| {
            let cell = Cell::new(key, State::absent());
            keys.insert(cell.key.clone(), cell.clone());
            cell
        })
    }

    /// Ends the streams of a partition whose keys another member may have changed. If there is a store, the keys are
    /// loaded again.
    pub(crate) fn outdate(&mut self, partition: u32) {
        let era = &mut self.partitions[partition as usize].era;
        *era = era.wrapping_add(self.has_store.into());
        self.end_streams(partition);
        self.schedule_all(partition);
    }

    pub(crate) fn end_streams(&self, partition: u32) {
        let cells = self.partitions[partition as usize].keys.values();
        cells.for_each(|cell| cell.lock().end_streams());
    }

    /// Takes all keys out of a partition. Their loads, timers and streams end, and their queued calls look for the new
    /// holder.
    #[must_use = "the values have to be dropped without the lock"]
    pub(crate) fn clear(&mut self, number: u32) -> Keys<T> {
        let partition = &mut self.partitions[number as usize];
        partition.history.removed.clear();
        for cell in partition.keys.values() {
            cell.turn.close();
            let mut inner = cell.lock();
            inner.end_streams();
            if let Some(timers) = &mut self.timers {
                timers.update(number, &cell.key, &mut inner.state, State::unschedule);
            }
        }
        take(&mut partition.keys)
    }
}

/// Runs code of the program, whose panic must not cost other keys their move. The panic hook reports it.
pub(crate) fn without_panic<R>(code: impl FnOnce() -> R) -> Result<R, BoxError> {
    catch_unwind(AssertUnwindSafe(code)).map_err(|_| "the program has panicked".into())
}

/// Appends the encoding in which a value moves.
pub(crate) fn encode<T: Value>(value: &T, into: Vec<u8>) -> Result<Vec<u8>, BoxError> {
    Ok(without_panic(|| Codec::default().encode(value, into))??)
}

/// Returns the tag by which a member announces the shards with this name.
pub(crate) fn tag(name: &str) -> String {
    format!("shards/{name}")
}

/// No preset reports a member failed that was silent for only so long.
const MAX_PAUSE: Duration = Duration::from_secs(3);
/// More than the texts that `warn_of_key` gets.
const MAX_WARNING_KINDS: usize = 8;
